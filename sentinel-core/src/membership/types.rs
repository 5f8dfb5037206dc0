//! Defines the inputs and effects of the membership state machine.
//!
//! A hello is a discovery message that is published on a monitored server. A statement is the description of itself that a sentinel
//! sends to connected peers. Rule numbers refer to docs/dev/MEMBERSHIP.md.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::hello::{ClusterHello, Hello};
use sentinel_proto::peer::{FormerMembership, JoinAnswer, LeaveReason, Statement, Support};
use sentinel_proto::types::{HostPort, MasterName, NodeId, PublicKey, SentinelId};

use super::offer::Offer;
use crate::commit::{Command, Member, State};
use crate::model::hostnames::Hostnames;

/// This node's identity and configuration file.
#[derive(Debug, Clone)]
pub struct Local {
    /// The node's key.
    pub key: PublicKey,
    /// The identity shown to clients.
    pub myid: SentinelId,
    /// The masters in the file.
    pub monitors: Arc<BTreeSet<MasterName>>,
    /// The masters with an `auth-pass` in the file.
    pub with_password: BTreeSet<MasterName>,
    /// The masters with quorum 1 in the file.
    pub quorum_one_masters: BTreeSet<MasterName>,
    /// The `sentinel peer` lines, which may include this node.
    pub peers: Vec<HostPort>,
    /// `sentinel alone yes`.
    pub alone: bool,
    /// `sentinel auto-recover`.
    pub auto_recover: bool,
    /// The file has `durability sync` for a master.
    pub has_sync: bool,
    /// The file's masters, with the changes that were made before joining.
    pub settings: Arc<State>,
    /// The cluster that last imported the file, or 0.
    pub imported_by: u64,
    /// The options in the file when it was first read, to tell which of `settings` were changed since.
    pub file_options: Arc<BTreeMap<MasterName, crate::commit::GroupOptions>>,
}

/// A Raft configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Config {
    /// The previous voters, in a joint configuration.
    pub old: Option<BTreeSet<NodeId>>,
    /// The voters.
    pub new: BTreeSet<NodeId>,
    /// The members that receive the log but do not vote.
    pub learners: BTreeSet<NodeId>,
    /// The index of its log entry.
    pub index: u64,
    /// Whether that entry is committed.
    pub committed: bool,
}

impl Config {
    /// Whether this is the intermediate configuration of a change.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        self.old.is_some()
    }

    /// The voters of both halves.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<NodeId> {
        let old = self.old.iter().flatten();
        self.new.iter().chain(old).copied().collect()
    }

    /// The voters and the learners.
    #[must_use]
    pub fn members(&self) -> BTreeSet<NodeId> {
        &self.voters() | &self.learners
    }

    /// Whether a node votes in either half.
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.new.contains(&node) || self.old.as_ref().is_some_and(|old| old.contains(&node))
    }

    /// Whether a node is a voter or a learner.
    #[must_use]
    pub fn has(&self, node: NodeId) -> bool {
        self.is_voter(node) || self.learners.contains(&node)
    }

    /// Whether these nodes are a majority. A joint configuration needs one in both halves.
    #[must_use]
    pub fn is_majority(&self, of: &BTreeSet<NodeId>) -> bool {
        let majority = |voters: &BTreeSet<NodeId>| voters.intersection(of).count() * 2 > voters.len();
        majority(&self.new) && self.old.as_ref().is_none_or(majority)
    }
}

/// The status of Raft on this node.
#[derive(Debug, Clone, Default)]
pub struct RaftFacts {
    /// This node's current Raft ID.
    pub raft_id: NodeId,
    /// The cluster's ID, or 0 if the node has not joined one.
    pub cluster_id: u64,
    /// The cluster's rank. When two clusters meet, the smaller rank has precedence.
    pub rank: u64,
    /// The clusters that this node has left.
    pub left: Vec<FormerMembership>,
    /// An entry or a snapshot of the cluster has arrived.
    pub has_log: bool,
    /// The Raft leader found that this log lacks entries which it had acknowledged.
    pub is_reverted: bool,
    /// The Raft term.
    pub term: u64,
    /// The term and index of the last entry.
    pub last_entry: (u64, u64),
    /// The highest index that is known to be committed.
    pub committed: u64,
    /// The last configuration in the log.
    pub config: Config,
    /// The voters of the configurations that are not applied yet.
    pub unapplied_voters: Vec<BTreeSet<NodeId>>,
    /// The log has an `EnableFailover`, applied or not.
    pub enable_in_log: bool,
    /// The log has a `Dissolve`, applied or not.
    pub dissolve_in_log: bool,
    /// An entry that is not applied yet asks for `durability sync`.
    pub has_unapplied_sync: bool,
    /// This node is the Raft leader, was confirmed recently, and has applied an entry of its term.
    pub leads: bool,
    /// The Raft leader, if it was heard recently or is this node.
    pub raft_leader: Option<NodeId>,
    /// On the Raft leader, the last index that each member has stored.
    pub matched: BTreeMap<NodeId, u64>,
    /// The applied state, or the settings of an unjoined node.
    pub state: Arc<State>,
}

/// The result of dialling an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Dialled {
    /// No sentinel was authenticated, for this reason.
    Failed(String),
    /// The address is this node's own.
    Myself,
    /// The sentinel with this key answered.
    Key(PublicKey),
}

/// A new connection on which both sides have proved their keys and sent their statements.
#[derive(Debug, Clone)]
pub struct PeerConnected {
    /// The peer's key.
    pub key: PublicKey,
    /// A random number that identifies the peer's process.
    pub boot_id: u64,
    /// The peer's announced address, or else the one that it connected from.
    pub address: HostPort,
    /// The peer has proved this node's secret: the sentinel password or a certificate, or without those an `auth-pass`.
    pub has_credentials: bool,
    /// This node has a sentinel password, or asks for certificates.
    pub needs_credentials: bool,
    /// The peer's statement.
    pub statement: Arc<Statement>,
}

/// An operator's request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// `SENTINEL RAFT FOUND`.
    Bootstrap,
    /// `sentinelctl recover`.
    Recover,
}

/// The result of publishing a hello.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Published {
    /// The server accepted it.
    Sent,
    /// The server refused it with this error.
    Refused(String),
}

/// An input of the core.
#[derive(Debug, Clone)]
pub enum Input {
    /// Sent every [`super::TICK_MS`].
    Tick,
    /// Sent instead of a tick while [`super::MembershipCore::is_idle`].
    HelloTick,
    /// Raft's status has changed.
    Raft(Box<RaftFacts>),
    /// This node's address has changed.
    Address(HostPort),
    /// Host names were resolved.
    Hostnames(Arc<Hostnames>),
    /// The servers of each group that report the master role.
    Masters(BTreeMap<MasterName, Vec<HostPort>>),
    /// The servers at a group's addresses that belong to another deployment.
    Foreign(BTreeSet<(MasterName, HostPort)>),
    /// The roles and processes of all reachable servers, while [`super::MembershipCore::wants_roles`].
    Roles(
        BTreeMap<MasterName, super::recovery::Roles>,
        super::recovery::Processes,
    ),
    /// The supposed master (the first address) replicates from another server (the second).
    Replicates(MasterName, HostPort, HostPort),
    /// A peer has connected.
    PeerConnected(Box<PeerConnected>),
    /// A peer has sent a new statement.
    Statement(PublicKey, Arc<Statement>),
    /// The last connection to a peer has closed.
    Disconnected(PublicKey),
    /// An address was dialled.
    Dialled(HostPort, Dialled),
    /// A server of this group delivered a hello in this implementation's format, possibly this node's own.
    Hello(MasterName, ClusterHello),
    /// Like `Hello`, but from an unrelated server, so it does not show that the sender monitors the same data.
    ForeignHello(MasterName, ClusterHello),
    /// A server of this group delivered a Redis Sentinel's hello.
    RedisSentinel(MasterName, Hello),
    /// A hello was published on a server of this group.
    Published(MasterName, Published),
    /// A peer asks to join the cluster with this ID.
    AskedJoin(PublicKey, u64),
    /// A peer answers our request to join the cluster with this ID.
    JoinAnswer(PublicKey, u64, JoinAnswer),
    /// A peer supports an automatic recovery by this node, or objects to it.
    Supported(PublicKey, Support),
    /// A peer hands over part of the state of the cluster that it has left.
    Offered(PublicKey, Offer),
    /// A peer has merged the part with this number.
    OfferAcked(PublicKey, u32),
    /// A proposal has ended, and was applied or not.
    Proposed(Topic, bool),
    /// A configuration change has ended, and was committed or not.
    ConfigChanged(bool),
    /// The store could not change its cluster, for this reason.
    StoreFailed(String),
    /// The process at this address has our key.
    DuplicateKey(HostPort),
    /// The members' measured round-trip times and disk latencies.
    Measured(Arc<crate::observe::infrastructure::Measurements>),
    /// These votes for Redis Sentinels are on disk.
    Voted(super::Votes),
    /// An operator's request.
    Operator(Request),
}

/// The subject of a proposal. At most one proposal per topic is in flight.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// Enabling failover.
    EnableFailover(MasterName),
    /// Yielding a master to another cluster.
    Suspend(MasterName),
    /// Merging into another cluster.
    Dissolve,
    /// This node's member record.
    OwnRecord,
    /// This node's configuration file.
    File,
    /// A newcomer's member record.
    Admit(NodeId),
    /// A change of master before failover is enabled.
    Follow(MasterName),
    /// The log version that all members understand.
    RaiseLogVersion,
    /// All voters have stored `durability sync`.
    SyncStored,
    /// Suspending masters for a merge, or resuming them.
    SuspendForMerge,
    /// Taking over another cluster's changes.
    Merge,
    /// Concluding this part of a peer's offer.
    Merged(PublicKey, u32),
}

/// Why a successor cluster is started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RebuildCause {
    /// R10: the other of two voters is gone, so this node has every committed entry.
    PartnerGone,
    /// R17: an operator ran `recover`. See [`super::recovery::prepare_manual`].
    Operator,
    /// R18: the successor takes the next rank. See [`super::recovery::prepare_automatic`].
    Automatic,
}

/// Why a cluster is bootstrapped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum BootstrapCause {
    /// Other unjoined nodes are connected, and this one has the smallest `myid`.
    Meeting,
    /// Like `Meeting`, but without waiting, because all expected sentinels are connected.
    Complete,
    /// The quorum is 1 and no other sentinel was heard.
    Silence,
    /// `SENTINEL RAFT FOUND` or `sentinel alone yes`.
    Operator,
}

/// A change of the Raft configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigChange {
    /// Adds a learner.
    AddLearner(NodeId),
    /// Makes a learner a voter, and removes the voters that it replaces.
    Promote(NodeId, BTreeSet<NodeId>),
    /// Removes a learner.
    RemoveLearner(NodeId),
    /// Makes an absent voter a learner.
    Demote(NodeId),
    /// Ends a joint configuration.
    FinishJoint,
}

impl ConfigChange {
    /// The log message for the completed change. `state` is from before the change.
    #[must_use]
    pub fn describe(&self, state: &State) -> String {
        let name = |node: &NodeId| {
            state
                .members
                .get(node)
                .map_or_else(|| node.to_string(), |member| member.address.to_string())
        };
        match self {
            Self::AddLearner(node) => format!("Sentinel {} has joined as a learner", name(node)),
            Self::Promote(node, replaced) => {
                let replaced: String = replaced
                    .iter()
                    .map(|old| format!(", in place of {}", name(old)))
                    .collect();
                format!("Sentinel {} is now a voter{replaced}", name(node))
            }
            Self::RemoveLearner(node) => format!("Sentinel {} has been removed from the cluster", name(node)),
            Self::Demote(node) => format!("Sentinel {} is no longer a voter", name(node)),
            Self::FinishJoint => "An interrupted membership change is complete".to_owned(),
        }
    }
}

/// An action for the caller of the state machine to perform.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Publish a hello on the servers of its group.
    Publish {
        /// The message.
        hello: ClusterHello,
        /// Use the master if no replica is reachable.
        master_as_fallback: bool,
        /// Use all replicas instead of one in turn.
        on_all_replicas: bool,
        /// Use the master as well, whose replicas may be unknown here.
        on_master: bool,
    },
    /// Tell the Redis Sentinels of a group about its new master.
    AnnounceSwitch(Hello),
    /// Support an automatic recovery by this peer, or object to it.
    SendSupport(PublicKey, Support),
    /// Hand part of this node's former state to a Raft leader.
    Offer(PublicKey, Offer),
    /// Tell a peer that the part with this number is merged.
    AckOffer(PublicKey, u32),
    /// Send this statement on all connections, including future ones.
    SendStatement(Arc<Statement>),
    /// Keep a connection to each of these addresses.
    Dial(BTreeSet<HostPort>),
    /// Close the connections to a peer, with a reason for its log.
    Close(PublicKey, String),
    /// Ask a peer for admission to the cluster with this ID.
    AskJoin(PublicKey, u64),
    /// Answer a peer's request to join.
    AnswerJoin(PublicKey, u64, JoinAnswer),
    /// Start a cluster with a random ID and rank, and this node as its only member.
    Bootstrap {
        /// The cause.
        by: BootstrapCause,
        /// The first state, without its cluster ID and members.
        base: Box<State>,
        /// This node.
        member: Box<Member>,
    },
    /// Join a cluster. The store records it before any of its messages is answered.
    Enter {
        /// The cluster's ID.
        cluster_id: u64,
        /// The cluster's rank.
        rank: u64,
    },
    /// Leave the cluster and take a new Raft ID.
    Leave {
        /// The cause.
        why: LeaveReason,
        /// The addresses of the other members.
        others: Vec<HostPort>,
    },
    /// Start a successor cluster from all of this node's entries, with a new cluster ID and Raft ID.
    Rebuild {
        /// This node.
        member: Box<Member>,
        /// The addresses of the other members.
        others: Vec<HostPort>,
        /// The cause.
        cause: RebuildCause,
    },
    /// Propose these commands in order until one fails, and answer with [`Input::Proposed`].
    Propose(Topic, Vec<Command>),
    /// Change the configuration if it still has this index, and answer with [`Input::ConfigChanged`].
    Change(ConfigChange, u64),
    /// Record on disk that the cluster with this ID has imported the file.
    FileImported(u64),
    /// Log a warning.
    Log(String),
}
