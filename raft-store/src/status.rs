//! Describes a node's Raft role, log progress and membership, without exposing openraft's types.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub use sentinel_core::membership::Config;
use sentinel_proto::types::NodeId;

use crate::generation::Generation;

/// A node's role in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaftRole {
    /// Commits entries while a majority answers.
    Leader,
    /// Votes and stores entries.
    Follower,
    /// Stores entries but does not vote. A node that has joined and received no entry yet also has this role.
    Learner,
    /// Asks for votes.
    Candidate,
    /// Has not joined a cluster, so Raft is not running.
    Unjoined,
}

impl RaftRole {
    /// As shown by `SENTINEL RAFT STATUS` and the admin API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Learner => "learner",
            Self::Candidate => "candidate",
            Self::Unjoined => "lone",
        }
    }
}

impl fmt::Display for RaftRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A snapshot of one node's view; published on every change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftStatus {
    /// The number of the active generation: see `crate::generation`.
    pub generation: u64,
    /// The cluster ID; 0 = not joined.
    pub cluster_id: u64,
    /// The cluster's precedence over other clusters, smaller first; 0 = not joined.
    pub rank: u64,
    /// Role of this node.
    pub role: RaftRole,
    /// This node's current Raft ID.
    pub node: NodeId,
    /// The Raft leader as known here; `None` while there is none.
    pub raft_leader: Option<NodeId>,
    /// Raft's term; never shown as an epoch.
    pub raft_term: u64,
    /// Index of the last entry stored; 0 = none.
    pub last_log: u64,
    /// The term of the last entry; 0 = no entry, or a cluster's initial snapshot.
    pub last_log_term: u64,
    /// Index up to which entries are known to be committed; 0 = none.
    pub committed: u64,
    /// Index up to which entries are applied; 0 = none.
    pub applied: u64,
    /// Index up to which the last snapshot reaches; 0 = none.
    pub snapshot: u64,
    /// The last entry that was removed from the log; 0 = none.
    pub purged: u64,
    /// The voting members, from both sets of a joint configuration.
    pub voters: BTreeSet<NodeId>,
    /// The non-voting members.
    pub learners: BTreeSet<NodeId>,
    /// The membership in use: the last one in the log, committed or not. A change must name its index as a precondition.
    pub config: Config,
    /// Each member's match index. Empty except on the Raft leader.
    pub matched: BTreeMap<NodeId, u64>,
    /// On the Raft leader, the milliseconds since a majority last acknowledged it; `None` elsewhere, or if none has.
    pub quorum_ack_age_ms: Option<u64>,
    /// Milliseconds since a Raft leader was last heard; 0 on a leader with a majority. `None` = never since the engine started.
    pub leader_heard_ms: Option<u64>,
    /// Failover is enabled for some master, or the log has an unapplied `EnableFailover`, committed or not.
    pub enable_in_log: bool,
    /// An entry that is not applied yet asks for `durability sync`.
    pub has_unapplied_sync: bool,
    /// The cluster is dissolved (ended, so that its members can join another), or the log has an unapplied `Dissolve`,
    /// committed or not.
    pub dissolve_in_log: bool,
    /// The voters of each unapplied membership entry, from both sets of a joint one.
    pub unapplied_voters: Vec<BTreeSet<NodeId>>,
    /// A storage error. The node neither votes nor stores entries until the disk works again and its engine has restarted.
    pub failed: Option<String>,
    /// The time of the last `fsync` in microseconds, or of an unfinished one that has taken longer.
    pub fsync_us: u64,
    /// A write to the disk is long overdue.
    pub is_disk_stalled: bool,
    /// Recently in contact with a majority: a Raft leader by acknowledgements, and a follower by heartbeats. This is no guarantee.
    pub has_majority: bool,
    /// The Raft leader found that this node's log lacks entries which this node had acknowledged.
    pub is_reverted: bool,
    /// Voters that do not answer this node. A follower that hears from the Raft leader does not ask the others,
    /// so there it is empty.
    pub unreachable: BTreeSet<NodeId>,
}

impl Default for RaftStatus {
    /// A placeholder status for tests.
    fn default() -> Self {
        let placeholder = Generation {
            number: 0,
            raft_id: NodeId(0),
            cluster_id: 0,
            rank: 0,
            former_memberships: Vec::new(),
        };
        Self::without_engine(&placeholder, None)
    }
}

impl RaftStatus {
    /// The status of a generation in which Raft is not running.
    pub(crate) fn without_engine(generation: &Generation, failed: Option<String>) -> Self {
        Self {
            generation: generation.number,
            cluster_id: generation.cluster_id,
            rank: generation.rank,
            role: if generation.is_unjoined() {
                RaftRole::Unjoined
            } else {
                RaftRole::Learner
            },
            node: generation.raft_id,
            raft_leader: None,
            raft_term: 0,
            last_log: 0,
            last_log_term: 0,
            committed: 0,
            applied: 0,
            snapshot: 0,
            purged: 0,
            voters: BTreeSet::new(),
            learners: BTreeSet::new(),
            config: Config::default(),
            matched: BTreeMap::new(),
            quorum_ack_age_ms: None,
            leader_heard_ms: None,
            enable_in_log: false,
            has_unapplied_sync: false,
            dissolve_in_log: false,
            unapplied_voters: Vec::new(),
            failed,
            fsync_us: 0,
            is_disk_stalled: false,
            has_majority: false,
            is_reverted: false,
            unreachable: BTreeSet::new(),
        }
    }

    /// Term and index of the last entry stored.
    #[must_use]
    pub fn last_log_id(&self) -> (u64, u64) {
        (self.last_log_term, self.last_log)
    }

    /// The votes needed for a majority (of the larger set in a joint configuration), or 0 without a cluster.
    #[must_use]
    pub fn raft_majority(&self) -> usize {
        let voter_sets = self.config.old.iter().chain([&self.config.new]);
        let needed = voter_sets
            .filter(|voters| !voters.is_empty())
            .map(|voters| voters.len() / 2 + 1);
        needed.max().unwrap_or(0)
    }

    /// Whether the two differ in more than ages.
    pub(crate) fn differs_from(&self, last: &Self) -> bool {
        let with_same_ages = Self {
            quorum_ack_age_ms: last.quorum_ack_age_ms,
            leader_heard_ms: last.leader_heard_ms,
            fsync_us: last.fsync_us,
            ..self.clone()
        };
        with_same_ages != *last
    }
}
