//! What a sentinel says of itself to another, once both have proved their keys: the only ground for decisions about members.
//!
//! Sent first after the handshake, and again whenever anything in it changed. Ages are not in it: what was heard a moment ago
//! is a flag that its owner sets and clears, so that an unchanged situation sends nothing.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize};

use crate::types::{HostPort, KeyHash, MasterName, NodeId, SentinelId};

/// A generation that a node has left: its raft id takes part in nothing any more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Left {
    /// The raft id it had.
    pub raft_id: NodeId,
    /// The group it was in.
    pub cluster_id: u64,
    /// Why it left.
    pub why: LeftBecause,
    /// Where the other members of that group were reached: they may have to be told.
    pub others: Vec<HostPort>,
}

/// Why a generation was left.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LeftBecause {
    /// The group was dissolved by a commit.
    Dissolved,
    /// A half-made group in which nothing was settled and that could not go on.
    HalfMade,
    /// This node made the group anew, alone, with all that it held.
    Rebuilt,
    /// Another cluster took this one's place, through a rebuild or an automatic recovery.
    SuccessorSeen,
    /// An operator removed this node, or its store was damaged or rolled back.
    Removed,
    /// The files of an earlier build were taken over.
    Upgraded,
}

/// See the module's documentation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statement {
    /// What the speaker understands of the log: the `LOG_VERSION` of its build.
    pub version: u32,
    /// Identity shown to clients.
    pub myid: SentinelId,
    /// Raft identity of the present generation.
    pub raft_id: NodeId,
    /// Group of the present generation; 0 = none, the speaker is lone.
    pub cluster_id: u64,
    /// The group's place in the order of groups: smaller goes first.
    pub rank: u64,
    /// Generations left, oldest first.
    pub left: Vec<Left>,
    /// The speaker's file has `sentinel peer` lines: it watches all names of its group.
    pub monitors_all: bool,
    /// Names in the speaker's file, and, when it is in a group, those of the group.
    #[serde(deserialize_with = "packed")]
    pub names: BTreeMap<MasterName, MasterStatement>,
    /// About its group; `None` = it is lone, or has not got the group's log yet.
    pub group: Option<ClusterStatement>,
    /// The keys of everybody whom its file names, and its own; `None` = the file names nobody, or somebody did not answer yet.
    /// Those who all expect the same need not wait for anybody else.
    pub expects: Option<BTreeSet<KeyHash>>,
    /// What its file says is in the log of its group; until then the group may be about to learn of another master.
    pub lines_applied: bool,
    /// Keys that it heard on servers it watches, or knows as members', and for which names (empty = all): who trusts the
    /// speaker may trust them.
    pub vouches: BTreeMap<KeyHash, BTreeSet<MasterName>>,
}

/// A map that is filled in order, one by one, has half of its room empty; and each statement of thousands of names is kept. On the wire a
/// map is a list of pairs.
fn packed<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<MasterName, MasterStatement>, D::Error> {
    Vec::<(MasterName, MasterStatement)>::deserialize(from).map(BTreeMap::from_iter)
}

/// What a sentinel says about one name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterStatement {
    /// It watches the name: it probes the servers, and may be counted.
    pub monitored: bool,
    /// Its group may act on it.
    pub enabled: bool,
    /// The master's address, as the speaker's file, settings or group has it.
    pub address: HostPort,
    /// Epoch of that address.
    pub config_epoch: u64,
    /// The other servers that a lone speaker knows; empty for members, whose group knows them.
    pub replicas: BTreeSet<HostPort>,
    /// The server there says that it is a master.
    pub is_master: bool,
    /// Its own hello came back on a server of this name, for a second at least, or complete peer lines stand for that.
    pub hears_itself: bool,
    /// It hears hellos of another cluster that has enabled failover for this master.
    pub hears_cluster: bool,
    /// It hears hellos of anybody else about this name.
    pub hears_anybody: bool,
    /// It knows of a sentinel of this master that is unjoined, or in another cluster that has not enabled failover.
    pub meets_unjoined: bool,
    /// Classic sentinels that it hears about this name, and where they say that they are.
    pub redis_sentinel: BTreeMap<SentinelId, HostPort>,
}

/// What a member says about its group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatement {
    /// Its raft_term.
    pub term: u64,
    /// Term and index of its last log entry; zeros while it knows a raft_leader.
    pub last: (u64, u64),
    /// Index of the membership it uses, the last one in its log.
    pub config_index: u64,
    /// Voters and learners of that membership.
    pub members: BTreeSet<NodeId>,
    /// It is the raft_leader, with a fresh lease.
    pub leads: bool,
    /// Where the raft_leader is, if it knows one.
    pub raft_leader: Option<HostPort>,
    /// Fingerprint of the raft_leader's key, if it knows one.
    pub raft_leader_key: Option<KeyHash>,
    /// A name is settled in its log, perhaps not committed.
    pub enable_in_log: bool,
    /// The group was dissolved.
    pub dissolved: bool,
    /// Groups that this one was made anew from.
    pub predecessors: Vec<u64>,
    /// Other groups that the speaker met and trusts.
    pub met: Vec<KnownCluster>,
}

/// A group that a member met.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KnownCluster {
    /// Its rank.
    pub rank: u64,
    /// The group.
    pub cluster_id: u64,
    /// Its names, and whether each is settled.
    pub names: BTreeMap<MasterName, bool>,
    /// The member that met it could join it, if its own group was dissolved: without that it is not worth to dissolve it.
    pub joinable: bool,
}

/// The answer to a lone node that asks to join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinAnswer {
    /// Come: the asker stores the group and waits for its log.
    Yes {
        /// The group's rank.
        rank: u64,
    },
    /// Ask the raft_leader.
    See {
        /// Where it is.
        address: HostPort,
        /// Fingerprint of its key: trusted from now on, as the answerer is.
        key: KeyHash,
    },
    /// No.
    No(JoinRefusal),
}

/// Why a lone node may not join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum JoinRefusal {
    /// Neither a secret, nor a certificate, nor a key heard on a server.
    #[error(
        "it is not trusted: set the same requirepass (or sentinel-user and sentinel-pass) on all sentinels, or let it publish on __sentinel__:hello of the watched servers"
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
    /// The name means other data there.
    #[error(
        "its master of '{name}' is {theirs}, which is neither the cluster's master ({ours}) nor one of \
         its replicas: correct the 'sentinel monitor' line, or give one of the two data sets another name"
    )]
    OtherData {
        /// The name.
        name: MasterName,
        /// The asker's master.
        theirs: HostPort,
        /// The group's.
        ours: HostPort,
    },
    /// The group is being dissolved.
    #[error("its cluster is being dissolved")]
    Dissolving,
    /// Nobody leads the group now.
    #[error(
        "its cluster has no Raft leader at the moment. If the majority is lost for good, run \
         'sentinel-node recover' there"
    )]
    NoRaftLeader,
    /// No name in common.
    #[error("the two sentinels monitor no master in common")]
    NothingInCommon,
}
