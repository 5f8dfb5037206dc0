//! What the membership core is told, what it asks for, and what it says to operators.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::hello::{GroupHello, Hello};
use sentinel_proto::peer::{JoinAnswer, Left, LeftBecause, Statement};
use sentinel_proto::types::{HostPort, MasterName, NodeId, PublicKey, SentinelId};

use crate::names::Names;
use crate::replicated::{Command, Member, State};

/// What does not change while the process runs.
#[derive(Debug, Clone)]
pub struct Own {
    /// The node's key.
    pub key: PublicKey,
    /// Identity shown to clients.
    pub myid: SentinelId,
    /// Names in the configuration file.
    pub watches: Arc<BTreeSet<MasterName>>,
    /// Those of them whose line says that one sentinel is enough (`quorum` 1).
    pub enough: BTreeSet<MasterName>,
    /// `sentinel peer` lines, in the order of the file; may name ourselves.
    pub peers: Vec<HostPort>,
    /// `sentinel alone yes`: this node is all there will be.
    pub alone: bool,
    /// What was set while this node was lone: the file's masters, and what SET and MONITOR made of them.
    pub settings: Arc<State>,
    /// The group of whose log this node last said what its file holds; 0 = none.
    pub lines_gid: u64,
    /// The options in the file when it was first read, to tell which of `settings` were set or edited since.
    pub file_options: Arc<BTreeMap<MasterName, crate::replicated::GroupOptions>>,
}

/// A membership as Raft uses it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Config {
    /// Voters before the change; `Some` in a joint configuration.
    pub old: Option<BTreeSet<NodeId>>,
    /// Voters.
    pub new: BTreeSet<NodeId>,
    /// Everybody else who gets the log.
    pub learners: BTreeSet<NodeId>,
    /// Index of the entry.
    pub index: u64,
    /// Whether that entry is committed.
    pub committed: bool,
}

impl Config {
    /// Voters of both halves.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<NodeId> {
        let old = self.old.iter().flatten();
        self.new.iter().chain(old).copied().collect()
    }

    /// Whether it is a voter in either half.
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.new.contains(&node) || self.old.as_ref().is_some_and(|old| old.contains(&node))
    }

    /// Voter or learner.
    #[must_use]
    pub fn has(&self, node: NodeId) -> bool {
        self.is_voter(node) || self.learners.contains(&node)
    }

    /// Whether these are a majority, in a joint configuration of both halves.
    #[must_use]
    pub fn is_majority(&self, of: &BTreeSet<NodeId>) -> bool {
        let majority = |voters: &BTreeSet<NodeId>| voters.intersection(of).count() * 2 > voters.len();
        majority(&self.new) && self.old.as_ref().is_none_or(majority)
    }
}

/// What Raft on this node says. Taken over as a whole whenever something in it changed.
#[derive(Debug, Clone, Default)]
pub struct RaftFacts {
    /// Raft identity of the present generation.
    pub raft_id: NodeId,
    /// Its group; 0 = lone.
    pub gid: u64,
    /// The group's rank.
    pub rank: u64,
    /// Generations left.
    pub left: Vec<Left>,
    /// An entry, or a snapshot, of the group is here; false for a lone node.
    pub has_log: bool,
    /// The Raft leader found that this log lacks entries which it had acknowledged.
    pub is_reverted: bool,
    /// raft_term.
    pub term: u64,
    /// Term and index of the last entry.
    pub last: (u64, u64),
    /// Index up to which entries are known to be committed.
    pub committed: u64,
    /// The membership in use: the last one in the log.
    pub config: Config,
    /// Voters of memberships in the log that are not applied yet.
    pub unapplied_voters: Vec<BTreeSet<NodeId>>,
    /// A `Settle` is in the log, applied or not.
    pub settle_in_log: bool,
    /// A `Dissolve` is in the log, applied or not.
    pub dissolve_in_log: bool,
    /// This node is the raft_leader, a majority confirmed it a moment ago, and it has applied an entry of its term.
    pub leads: bool,
    /// The raft_leader, if one was heard a moment ago, or this node is it.
    pub raft_leader: Option<NodeId>,
    /// On the raft_leader: up to where each node has the log.
    pub matched: BTreeMap<NodeId, u64>,
    /// Applied state; of a lone node its settings.
    pub state: Arc<State>,
}

/// What was found at an address that was dialled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LineIs {
    /// Nobody who could prove a key; why.
    Nobody(String),
    /// This node itself.
    Myself,
    /// Whoever has this key.
    Key(PublicKey),
}

/// A connection that was made: both sides proved their keys and said their statements.
#[derive(Debug, Clone)]
pub struct Met {
    /// Its key.
    pub key: PublicKey,
    /// Run of its process.
    pub boot: u64,
    /// Where clients and peers reach it: as announced, else as seen.
    pub address: HostPort,
    /// It presented the group's secret, or a client certificate where those are asked for.
    pub secret: bool,
    /// What it says of itself.
    pub statement: Arc<Statement>,
}

/// A word of an operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Word {
    /// `SENTINEL RAFT FOUND`.
    Found,
    /// `sentinel-node recover`.
    Recover,
}

/// What became of a PUBLISH.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Published {
    /// Sent.
    Sent,
    /// The server refuses it.
    Refused(String),
}

/// What the core is told.
#[derive(Debug, Clone)]
pub enum Input {
    /// Time passed; to be given every [`super::TICK_MS`].
    Tick,
    /// In place of a tick, while [`super::MembershipCore::is_resting`].
    Hellos,
    /// Raft's view.
    Raft(Box<RaftFacts>),
    /// Where this node is reached.
    Address(HostPort),
    /// Host names as they resolve.
    Names(Arc<Names>),
    /// Servers that say that they are masters, by the names they were watched for.
    Masters(BTreeMap<MasterName, Vec<HostPort>>),
    /// The supposed master of a name (the first address) streams from another server (the second).
    Replicates(MasterName, HostPort, HostPort),
    /// A connection.
    Met(Box<Met>),
    /// The other side says something new of itself.
    Stated(PublicKey, Arc<Statement>),
    /// The last connection to it ended.
    Lost(PublicKey),
    /// What was found at an address that we dialled.
    Line(HostPort, LineIs),
    /// A hello of ours was heard on a server of this name.
    Heard(MasterName, GroupHello),
    /// A hello of a classic sentinel was heard on a server of this name.
    Classic(MasterName, Hello),
    /// A hello was published on a server of this name.
    Published(MasterName, Published),
    /// Somebody asks to join.
    AskedJoin(PublicKey, u64),
    /// The answer to our question, by whom and of which group.
    JoinAnswer(PublicKey, u64, JoinAnswer),
    /// A proposal ended; whether it was applied.
    Proposed(Topic, bool),
    /// A change of the membership ended; whether it was committed.
    Changed(bool),
    /// A change of the generation failed: why.
    ExchangeFailed(String),
    /// Another process has our key.
    Copied(HostPort),
    /// The round trips and disks of the members.
    Measured(Arc<crate::infrastructure::Measurements>),
    /// An operator's word.
    Word(Word),
}

/// What a proposal is about: one of each kind is on its way at a time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// Settle.
    Settle(MasterName),
    /// Suspend.
    Suspend(MasterName),
    /// Dissolve.
    Dissolve,
    /// This node's own entry.
    Own,
    /// What this node's file says.
    Lines,
    /// A newcomer's entry, before it becomes a learner.
    Admit(NodeId),
    /// What classic sentinels did.
    Follow(MasterName),
    /// What all members understand.
    Understand,
}

/// Why a group is founded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FoundedBy {
    /// Others were met, and this node's id is the smallest.
    Meeting,
    /// The same, without the wait: everybody expected is there.
    Complete,
    /// Quorum 1, and nobody else to be heard.
    Silence,
    /// An operator's word, or line.
    Word,
}

/// A change of the membership, to be made by the raft_leader against the membership at `index`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigChange {
    /// Adds a learner.
    AddLearner(NodeId),
    /// Makes a learner a voter, and voters that are gone no members.
    Promote(NodeId, BTreeSet<NodeId>),
    /// Removes a learner that is gone.
    RemoveLearner(NodeId),
    /// Makes an absent voter a learner.
    Demote(NodeId),
    /// Ends a joint configuration.
    FinishJoint,
}

/// What the core asks for.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Publish this hello on the servers of its name.
    Publish {
        /// The text.
        hello: GroupHello,
        /// On the master, if no replica can be reached.
        allow_master: bool,
        /// On all replicas, else on one in turn.
        everywhere: bool,
    },
    /// Say this on all connections, and first on new ones.
    Say(Arc<Statement>),
    /// Keep a connection to each of these.
    Dial(BTreeSet<HostPort>),
    /// End the connections to somebody; the text is for its log.
    Close(PublicKey, String),
    /// Ask this group, there, to let us in.
    AskJoin(PublicKey, u64),
    /// Answer somebody who asked.
    AnswerJoin(PublicKey, u64, JoinAnswer),
    /// A new group of this node alone: new gid and rank (a random number), this state with this node as its member.
    Found {
        /// Why.
        by: FoundedBy,
        /// What it begins with; `gid` and `members` are to be filled in.
        base: Box<State>,
        /// This node.
        member: Box<Member>,
    },
    /// Join: durable before anything of that group is answered.
    Enter {
        /// The group.
        gid: u64,
        /// Its rank.
        rank: u64,
    },
    /// Leave: lone again, under a new raft id.
    Leave {
        /// Why.
        why: LeftBecause,
        /// Where the other members were.
        others: Vec<HostPort>,
    },
    /// The group is made anew by this node alone: new gid and raft id, the same rank, all entries that it holds.
    Refound {
        /// This node.
        member: Box<Member>,
        /// Where the other members were.
        others: Vec<HostPort>,
        /// An operator asked for it, and the state may be out of date: see [`super::recovery::correct`].
        is_recovery: bool,
    },
    /// Propose; answer with [`Input::Proposed`]. Several are proposed in order, none after one that failed.
    Propose(Topic, Vec<Command>),
    /// Change the membership, if it is still the one at that index; answer with [`Input::Changed`].
    Change(ConfigChange, u64),
    /// The file's lines are in the log of this group: durable.
    LinesApplied(u64),
    /// For the log of the process.
    Log(String),
}

/// How sure it is that a voter will never be back under its raft id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gone {
    /// Its own key says that it left, and why.
    Left(LeftBecause),
    /// Another key answers at its address, and its own was not heard for [`super::GONE_MS`].
    Replaced,
}
