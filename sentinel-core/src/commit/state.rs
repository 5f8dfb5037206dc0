//! Defines the state that Raft replicates: the cluster's members, and each monitored master with its replicas and failovers.
//!
//! A node that has not joined a cluster keeps its local settings in the same type, with cluster ID 0.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use litemap::LiteMap;
use sentinel_proto::types::{HostPort, MasterName, NodeId, PublicKey, SentinelId, WallTime};
use serde::{Deserialize, Serialize};

use super::audit::Audit;
use super::downtime::Downtime;
use super::draining::Draining;
use super::master_map::{MasterMap, MasterSet};
use super::options::GroupOptions;
use super::plan::{ClosedPlan, Plan};
use super::provenance::{Provenance, Stamps};
use super::sparse_map::SparseMap;
use crate::model::durability::Mode;
use crate::model::history::Lineage;

/// The number of finished failovers that each group keeps.
pub const HISTORY_LENGTH: usize = 16;

/// Everything that the sentinels agree on. Cloning is cheap: groups are shared until changed.
///
/// `raft-store/src/layout.rs` defines the encoding. A new field only needs a number there.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    /// Index of the last applied command.
    pub last_applied: u64,
    /// Sentinel's `current-epoch`: the highest failover or config epoch ever used.
    pub current_epoch: u64,
    /// The cluster's sentinels, by Raft ID.
    pub members: BTreeMap<NodeId, Member>,
    /// Monitored masters.
    pub groups: MasterMap<Arc<Group>>,
    /// The cluster's identity, and the masters that it may fail over.
    pub membership: Arc<Membership>,
    /// The log version that all members support, or 0 for the earliest releases. See [`sentinel_proto::peer::LOG_VERSION`].
    pub log_version: u32,
    /// The audit log.
    pub audit: Arc<Audit>,
    /// What automatic recovery depends on, and when it ran.
    pub recovery: Recovery,
    /// Which other clusters' changes this state contains.
    pub provenance: Arc<Provenance>,
    /// The options in each member's file.
    pub files: Arc<super::files::Files>,
    /// Fields from later releases, by field number, preserved as they were encoded.
    pub unknown: Arc<BTreeMap<u32, Vec<u8>>>,
}

/// The state of automatic recovery.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// When an automatic recovery started this cluster.
    pub recovered_at: Option<WallTime>,
    /// The index of the entry that enabled `durability sync`, until every voter has stored it. A voter without that entry could
    /// still recover automatically.
    pub unstored_sync: Option<u64>,
}

/// The replicated state of the sentinel cluster itself. See [`crate::membership`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The cluster's ID, or 0 in the settings of a node that has not joined one.
    pub cluster_id: u64,
    /// Sentinels that a member's file lists and that have not joined yet. Shared, because each `EnableFailover` copies this struct.
    pub expected: Arc<BTreeSet<Expected>>,
    /// The masters for which failover is enabled. Entries are never removed.
    pub enabled: MasterSet,
    /// The masters whose failover is suspended.
    pub suspended: BTreeMap<MasterName, Suspension>,
    /// The cluster in whose favour this one was dissolved. Once it is set, no command is applied.
    pub dissolved: Option<u64>,
    /// The clusters from which this one was rebuilt, oldest first.
    pub predecessors: Vec<u64>,
    /// The masters added by `SENTINEL MONITOR`, which every member monitors.
    pub monitored_by_all: MasterSet,
    /// Keys of members that an operator removed, oldest first, at most [`MAX_BANNED_KEYS`].
    pub banned_keys: VecDeque<PublicKey>,
    /// Each distinct set of voters, in order of appearance. A joint configuration counts as the union of its halves. Only the rules
    /// for clusters of at most two voters need this, so at most [`MAX_VOTER_HISTORY`] sets are kept.
    pub voter_history: Vec<BTreeSet<NodeId>>,
}

impl Membership {
    /// The sentinels that are expected for one master.
    pub fn expected_for<'a>(&'a self, master: &'a MasterName) -> impl Iterator<Item = &'a Expected> {
        let least = Expected {
            master: master.clone(),
            myid: None,
            address: HostPort::new("", 0),
        };
        let from_there = self.expected.range(least..);
        from_there.take_while(move |e| e.master == *master)
    }
}

/// The maximum number of banned keys that are remembered.
pub const MAX_BANNED_KEYS: usize = 64;

/// The maximum number of voter sets that are remembered. This many suffice to tell whether there were ever more than two voters.
pub const MAX_VOTER_HISTORY: usize = 64;

/// A sentinel that a member's file lists for a master. It counts as one of that master's sentinels before it joins.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Expected {
    /// The master that it should monitor.
    pub master: MasterName,
    /// Its `myid`, if the file gives one (`known-sentinel`).
    pub myid: Option<SentinelId>,
    /// Its address in the file.
    pub address: HostPort,
}

impl Expected {
    /// Whether a sentinel matches this entry by ID or by address.
    #[must_use]
    pub fn matches(&self, myid: &SentinelId, address: &HostPort) -> bool {
        self.myid.as_ref() == Some(myid) || self.address == *address
    }
}

impl State {
    /// The groups that differ from those of an earlier state. Groups are shared until changed, so this compares pointers:
    /// an equal one that was rebuilt (a snapshot) counts as changed.
    pub fn groups_changed_since(&self, before: &Self) -> impl Iterator<Item = &Arc<Group>> {
        let unshared = self.groups.unshared(&before.groups);
        unshared.filter_map(|(_, group, old)| old.is_none_or(|old| !Arc::ptr_eq(old, group)).then_some(group))
    }

    /// Whether this state holds the local settings of a node that has not joined a cluster.
    #[must_use]
    pub fn is_unjoined(&self) -> bool {
        self.membership.cluster_id == 0
    }

    /// Whether every member has reached a [log version](sentinel_proto::peer::LOG_VERSION). Local settings have no other reader.
    #[must_use]
    pub fn supports(&self, version: u32) -> bool {
        self.is_unjoined() || self.log_version >= version
    }

    /// Whether any master uses `durability sync`, or is about to.
    #[must_use]
    pub fn has_sync(&self) -> bool {
        self.groups
            .values()
            .any(|group| group.options.is_sync || group.ledger.is_some())
    }

    /// Whether this cluster may reconfigure a master's servers or open a failover. Every such action depends on this check.
    #[must_use]
    pub fn may_act(&self, master: &MasterName) -> bool {
        let membership = &self.membership;
        membership.cluster_id != 0
            && membership.dissolved.is_none()
            && membership.enabled.contains(master)
            && !membership.suspended.contains_key(master)
    }

    /// Whether a member monitors a master, which means that it probes the servers and its opinion counts.
    #[must_use]
    pub fn monitors(&self, node: NodeId, master: &MasterName) -> bool {
        self.members.get(&node).is_some_and(|member| {
            member.monitors_all
                || member.monitors.contains(master)
                || self.membership.monitored_by_all.contains(master)
        })
    }

    /// The members that monitor a master.
    pub fn monitoring_members<'a>(&'a self, master: &'a MasterName) -> impl Iterator<Item = NodeId> + 'a {
        let members = self.members.keys().copied();
        members.filter(|node| self.monitors(*node, master))
    }
}

/// A sentinel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Identity shown to clients.
    pub myid: SentinelId,
    /// Where clients and peers reach it.
    pub address: HostPort,
    /// The public key with which it authenticates every connection.
    pub key: PublicKey,
    /// The masters in its file. Shared, because applying each log entry starts with a copy of the state.
    pub monitors: Arc<BTreeSet<MasterName>>,
    /// Its file has `sentinel peer` lines, so it monitors all of the cluster's masters.
    pub monitors_all: bool,
}

impl Member {
    /// A member as earlier releases recorded it. It monitors all masters and has no key, so no peer can authenticate as it.
    #[must_use]
    pub fn without_key(myid: SentinelId, address: HostPort) -> Self {
        Self {
            myid,
            address,
            key: PublicKey::default(),
            monitors: Arc::default(),
            monitors_all: true,
        }
    }
}

/// A master with its replicas and options.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Its name.
    pub name: MasterName,
    /// Log index of the `Monitor` command: tells a group that was removed and added again from the first one.
    pub incarnation: u64,
    /// Options as set by the file and `SENTINEL SET`.
    pub options: GroupOptions,
    /// The committed master address: what `get-master-addr-by-name` answers.
    pub address: HostPort,
    /// Epoch of that address; 0 = as configured, never failed over.
    pub config_epoch: u64,
    /// Known replicas by address; never contains `address`.
    #[serde(with = "crate::model::small_map")]
    pub replicas: LiteMap<HostPort, KnownReplica>,
    /// The failover in progress, if any. Boxed, because it would be half of the struct's size and most groups have none.
    pub plan: Option<Box<Plan>>,
    /// Finished failovers, oldest first, at most [`HISTORY_LENGTH`].
    pub history: Vec<ClosedPlan>,
    /// The replication history and server records, which distinguish the group's servers from unrelated ones.
    pub lineage: Arc<Lineage>,
    /// Planned maintenance by server, possibly expired; see [`Self::downtime`]. Stored apart from the group.
    #[serde(skip)]
    pub downtimes: SparseMap<HostPort, Downtime>,
    /// The replicas that may have confirmed a write, while `durability sync` is in force. Stored apart from the group.
    #[serde(skip)]
    pub ledger: Option<Box<crate::model::durability::Ledger>>,
    /// The servers that the `drain` command is preparing for shutdown. Stored apart from the group.
    #[serde(skip)]
    pub draining: Option<Box<Draining>>,
    /// The servers at the end of `fence-isolated-master` that have not been reset since. Stored apart from the group.
    #[serde(skip)]
    pub left_fenced: SparseMap<HostPort, ()>,
    /// The attempts to copy a server before it was overwritten, by number. Stored apart from the group.
    #[serde(skip)]
    pub set_aside: SparseMap<u64, crate::model::set_aside::SetAside>,
    /// Which entry last changed each setting. Stored apart from the group.
    #[serde(skip)]
    pub stamps: Stamps,
}

/// What is replicated about a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownReplica {
    /// When it was committed, by the proposer's clock.
    pub since: WallTime,
}

impl Group {
    /// Whether a failover is in progress and has not switched the address yet.
    #[must_use]
    pub fn is_replacing_master(&self) -> bool {
        self.plan
            .as_deref()
            .is_some_and(|plan| !matches!(plan.phase, super::Phase::Switched { .. }))
    }

    /// The durability mode that is reported to clients.
    #[must_use]
    pub fn mode(&self) -> Mode {
        match (&self.ledger, self.options.is_sync) {
            (Some(_), _) => Mode::Sync,
            (None, true) => Mode::Pending,
            (None, false) => Mode::Async,
        }
    }

    /// Its master, then its replicas.
    pub fn servers(&self) -> impl Iterator<Item = &HostPort> + Clone {
        std::iter::once(&self.address).chain(self.replicas.keys())
    }

    /// The addresses of the master and its replicas, sorted.
    #[must_use]
    pub fn addresses(&self) -> Vec<HostPort> {
        let mut all: Vec<HostPort> = self.servers().cloned().collect();
        all.sort();
        all.dedup();
        all
    }

    /// Whether the master or a replica has this address.
    #[must_use]
    pub fn has_server(&self, address: &HostPort) -> bool {
        self.address == *address || self.replicas.contains_key(address)
    }

    /// Whether the group has only gained information since `earlier`, so that a reader can skip that version and miss no transition.
    #[must_use]
    pub fn only_adds_to(&self, earlier: &Self) -> bool {
        let same = self.incarnation == earlier.incarnation
            && (&self.address, self.config_epoch) == (&earlier.address, earlier.config_epoch)
            && self.options == earlier.options
            && self.plan == earlier.plan;
        let mut replicas = earlier.replicas.keys();
        same && replicas.all(|replica| self.replicas.contains_key(replica))
    }
}

/// Why failover is suspended for a master. It is stored as a cluster ID, of which the two highest are reserved, so that earlier
/// releases honour a pause and can share the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "u64", into = "u64")]
pub enum Suspension {
    /// The cluster with this ID manages the master.
    ForCluster(u64),
    /// The state of another cluster is about to be merged.
    Merging,
    /// An operator ran `SENTINEL PAUSE`.
    Paused,
}

impl Suspension {
    const PAUSED: u64 = u64::MAX;
    const MERGING: u64 = u64::MAX - 1;

    /// The ID of the cluster that manages the master, if that is the cause.
    #[must_use]
    pub fn cluster_id(self) -> Option<u64> {
        match self {
            Self::ForCluster(cluster_id) => Some(cluster_id),
            Self::Merging | Self::Paused => None,
        }
    }
}

impl From<u64> for Suspension {
    fn from(stored: u64) -> Self {
        match stored {
            Self::PAUSED => Self::Paused,
            Self::MERGING => Self::Merging,
            cluster_id => Self::ForCluster(cluster_id),
        }
    }
}

impl From<Suspension> for u64 {
    fn from(suspension: Suspension) -> Self {
        match suspension {
            Suspension::ForCluster(cluster_id) => cluster_id,
            Suspension::Merging => Suspension::MERGING,
            Suspension::Paused => Suspension::PAUSED,
        }
    }
}
