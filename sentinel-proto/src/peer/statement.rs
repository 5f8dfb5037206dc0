//! Defines the *statement*, in which a sentinel describes itself, its cluster and its masters to an authenticated peer, and the
//! answers to a join request. Membership decisions are based on statements: see `docs/dev/MEMBERSHIP.md`.
//!
//! A statement is sent after the handshake, and again whenever it changes. It describes recent contact with flags instead of
//! ages, so that nothing is sent while the situation is stable.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize};

use crate::types::{HostPort, KeyHash, MasterName, NodeId, SentinelId};

/// Records that a node has left a cluster, and will never use that Raft ID again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerMembership {
    /// The node's former Raft ID.
    pub raft_id: NodeId,
    /// The cluster that it left.
    pub cluster_id: u64,
    /// Why it left.
    pub why: LeaveReason,
    /// The addresses of that cluster's other members, which may need to be notified.
    pub others: Vec<HostPort>,
}

/// Why a node left a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LeaveReason {
    /// The cluster committed its own dissolution.
    Dissolved,
    /// The cluster stalled while forming, before it had enabled failover for any master.
    HalfFormed,
    /// This node rebuilt the cluster from its own log, as the only member.
    Rebuilt,
    /// Another cluster took this one's place, through a rebuild or an automatic recovery.
    SuccessorSeen,
    /// An operator removed this node, or its store was damaged or rolled back.
    Removed,
    /// The node converted the data directory of an earlier release.
    Upgraded,
}

/// A sentinel's description of itself to a peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statement {
    /// The sender's `LOG_VERSION`.
    pub version: u32,
    /// Identity shown to clients.
    pub myid: SentinelId,
    /// The sender's current Raft ID.
    pub raft_id: NodeId,
    /// The sender's cluster ID; 0 = not joined.
    pub cluster_id: u64,
    /// The cluster's precedence when two clusters meet: the smaller rank wins.
    pub rank: u64,
    /// The sender's former memberships, oldest first.
    pub former_memberships: Vec<FormerMembership>,
    /// The sender's configuration has `sentinel peer` lines, so it monitors all of its cluster's masters.
    pub monitors_all: bool,
    /// The masters in the sender's configuration file and, if it has joined a cluster, that cluster's masters.
    #[serde(deserialize_with = "packed")]
    pub masters: BTreeMap<MasterName, MasterStatement>,
    /// The sender's view of its cluster; `None` until it has joined one and received the log.
    pub cluster: Option<ClusterStatement>,
    /// The keys of the sender and of every sentinel in its configuration; `None` if that names none, or one has not replied yet.
    /// Sentinels that all expect the same set need not wait to discover others.
    pub expected_keys: Option<BTreeSet<KeyHash>>,
    /// The sender's configuration file has been applied to the cluster's log. Until then, it may still add a master.
    pub config_applied: bool,
    /// Keys that the sender has seen in hellos on its servers or knows as members', each with the masters concerned
    /// (empty = all). A peer that trusts the sender may trust these keys.
    pub vouched_keys: BTreeMap<KeyHash, BTreeSet<MasterName>>,
}

/// Decodes the map as a list of pairs, which has the same encoding, and builds it in bulk. Inserting sorted keys one by one
/// leaves a B-tree half empty, and every peer's statement, with up to thousands of masters, stays in memory.
fn packed<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<MasterName, MasterStatement>, D::Error> {
    Vec::<(MasterName, MasterStatement)>::deserialize(from).map(BTreeMap::from_iter)
}

/// The part of a statement that concerns one master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterStatement {
    /// The sender monitors this master, so its opinion counts.
    pub monitored: bool,
    /// The sender's cluster has enabled failover for this master.
    pub enabled: bool,
    /// The master's address according to the sender's configuration, local settings or cluster.
    pub address: HostPort,
    /// Epoch of that address.
    pub config_epoch: u64,
    /// The replicas that an unjoined sender knows. Empty for a member, because its cluster's log has them.
    pub replicas: BTreeSet<HostPort>,
    /// The server at `address` reports the master role.
    pub is_master: bool,
    /// The sender has received its own hellos on this master's servers for at least a second, which shows that discovery works.
    /// Also true if complete `sentinel peer` lines make hellos unnecessary.
    pub hears_own_hellos: bool,
    /// The sender receives hellos from another cluster that has enabled failover for this master.
    pub hears_other_cluster: bool,
    /// The sender receives hellos about this master from any other sentinel.
    pub hears_other_sentinels: bool,
    /// The sender knows a sentinel of this master that is unjoined, or in another cluster that has not enabled failover.
    pub knows_unjoined: bool,
    /// The Redis Sentinels whose hellos about this master the sender receives, with their announced addresses.
    pub redis_sentinels: BTreeMap<SentinelId, HostPort>,
}

/// The part of a statement that concerns the sender's cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatement {
    /// The sender's Raft term.
    pub term: u64,
    /// The term and index of its last log entry; zeros while it knows a Raft leader.
    pub last_log_id: (u64, u64),
    /// Index of the membership it uses, the last one in its log.
    pub config_index: u64,
    /// Voters and learners of that membership.
    pub members: BTreeSet<NodeId>,
    /// The sender is the Raft leader, with a valid lease.
    pub is_leader: bool,
    /// The Raft leader's address, if known.
    pub raft_leader: Option<HostPort>,
    /// The fingerprint of the Raft leader's key, if known.
    pub raft_leader_key: Option<KeyHash>,
    /// The sender's log enables failover for some master. The entry may be uncommitted.
    pub enable_in_log: bool,
    /// The cluster was ended, so that its members can join another.
    pub dissolved: bool,
    /// The clusters from which this one was rebuilt.
    pub predecessors: Vec<u64>,
    /// Other clusters that the sender has contacted and trusts.
    pub known_clusters: Vec<KnownCluster>,
}

/// Another cluster that a member has contacted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KnownCluster {
    /// Its rank.
    pub rank: u64,
    /// Its cluster ID.
    pub cluster_id: u64,
    /// Its masters, and whether failover is enabled for each.
    pub masters: BTreeMap<MasterName, bool>,
    /// The reporting member could join it. Otherwise, dissolving the member's own cluster would be pointless.
    pub joinable: bool,
}

/// The answer to a node that asks to join a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinAnswer {
    /// Accepted. The node stores the cluster ID and waits for the log.
    Accepted {
        /// The cluster's rank.
        rank: u64,
    },
    /// A redirect to the Raft leader.
    Redirect {
        /// The Raft leader's address.
        address: HostPort,
        /// The fingerprint of its key, which inherits the trust placed in the sender.
        key: KeyHash,
    },
    /// Refused.
    Refused(JoinRefusal),
}

/// Why a node may not join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum JoinRefusal {
    /// The node has no password or client certificate, and its key was not seen in a hello.
    #[error(
        "it is not trusted: set the same requirepass (or sentinel-user and sentinel-pass) on all sentinels. Without one, it needs the auth-pass of a master that they monitor, or to publish on __sentinel__:hello if none has one"
    )]
    Untrusted,
    /// A member with the same `myid` is alive under another key.
    #[error(
        "a member at {0} has the same id: remove the 'sentinel myid' line from one of the two configuration files, and that node's data directory"
    )]
    SameId(HostPort),
    /// The key belongs to a member that an operator removed.
    #[error(
        "it was removed from the cluster by SENTINEL RAFT REMOVE: to let it join as a new sentinel, stop \
         it and remove its data directory"
    )]
    Removed,
    /// The node monitors unrelated servers under the same master name.
    #[error(
        "its master of '{name}' is {theirs}, which is neither the cluster's master ({ours}) nor one of \
         its replicas: correct the 'sentinel monitor' line, or give one of the two data sets another name"
    )]
    UnrelatedMaster {
        /// The master's name.
        name: MasterName,
        /// The master's address according to the joining node.
        theirs: HostPort,
        /// The master's address according to the cluster.
        ours: HostPort,
    },
    /// The cluster is being dissolved.
    #[error("its cluster is being dissolved")]
    Dissolving,
    /// The cluster has no Raft leader.
    #[error(
        "its cluster has no Raft leader at the moment. If the majority is lost for good, run \
         'sentinelctl recover' there"
    )]
    NoRaftLeader,
    /// The node and the cluster monitor no master in common.
    #[error("the two sentinels monitor no master in common")]
    NothingInCommon,
}
