//! The replicated state.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use litemap::LiteMap;
use sentinel_proto::peer::SIGNATURES_SINCE;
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

/// Finished plans kept per group.
pub const HISTORY_LENGTH: usize = 16;

/// Everything that the sentinels agree on. Cloning is cheap: groups are shared until changed.
///
/// How it is stored and sent is in `raft-store/src/layout.rs`: a new field needs a number there, and nothing else.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    /// Index of the last applied command.
    pub last_applied: u64,
    /// Sentinel's `current-epoch`: the highest failover or config epoch ever used.
    pub current_epoch: u64,
    /// Sentinels of this group by Raft identity.
    pub members: BTreeMap<NodeId, Member>,
    /// Monitored masters.
    pub groups: MasterMap<Arc<Group>>,
    /// Who these sentinels are to each other, and what they may do.
    pub membership: Arc<Membership>,
    /// The version of the log that all members understand, see [`sentinel_proto::peer::LOG_VERSION`]; 0 = of the first builds.
    pub understood: u32,
    /// Who changed what.
    pub audit: Arc<Audit>,
    /// What automatic recovery depends on, and when it ran.
    pub recovery: Recovery,
    /// Which other clusters' changes this state contains.
    pub provenance: Arc<Provenance>,
    /// What later builds keep here, by number, as they wrote it.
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

/// What is agreed on about the group of sentinels itself. See [`crate::membership`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// Identity of the group; 0 = none: the settings of a lone node.
    pub cluster_id: u64,
    /// Sentinels that a member's file names and that did not come yet. Shared: each Settle copies the rest.
    pub expected: Arc<BTreeSet<Expected>>,
    /// Names that this group may act on. Never taken back.
    pub enabled: MasterSet,
    /// Names on which another settled group acts, with its gid.
    pub suspended: BTreeMap<MasterName, u64>,
    /// The group that this one was dissolved for; nothing is applied any more.
    pub dissolved: Option<u64>,
    /// Groups that this one was made anew from, oldest first.
    pub predecessors: Vec<u64>,
    /// Names added by `SENTINEL MONITOR`: every member watches them.
    pub monitored_by_all: MasterSet,
    /// Keys of members that an operator removed, oldest first, at most [`REMOVED_KEPT`].
    pub removed: VecDeque<PublicKey>,
    /// Every set of voters that ever was in force, each once, in order of appearance; in a joint configuration both sets
    /// together. Asked for by the rules for groups of at most two, so more than [`HISTORY_OF_VOTERS`] are not kept.
    pub voters: Vec<BTreeSet<NodeId>>,
}

impl Membership {
    /// Who is expected for one name.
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

/// Removed keys that are remembered.
pub const REMOVED_KEPT: usize = 64;

/// Sets of voters that are remembered; once it is full the answer to "were there ever more than two" is known anyway.
pub const HISTORY_OF_VOTERS: usize = 64;

/// A sentinel that somebody's file names for a name, and that is counted until it comes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Expected {
    /// For this name.
    pub master: MasterName,
    /// Its `myid`, where the file says it (`known-sentinel`).
    pub myid: Option<SentinelId>,
    /// Where it is said to be.
    pub address: HostPort,
}

impl Expected {
    /// Whether that sentinel is meant.
    #[must_use]
    pub fn is_met_by(&self, myid: &SentinelId, address: &HostPort) -> bool {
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

    /// Whether this is the state of a lone node: settings, not decisions.
    #[must_use]
    pub fn is_unjoined(&self) -> bool {
        self.membership.cluster_id == 0
    }

    /// Whether changes can be signed. A lone node asks nobody; in a group that is being upgraded a member of an earlier build could
    /// not read them.
    #[must_use]
    pub fn takes_signatures(&self) -> bool {
        self.is_unjoined() || self.understood >= SIGNATURES_SINCE
    }

    /// Whether every member can read the entries of `durability sync`.
    #[must_use]
    pub fn takes_durability(&self) -> bool {
        self.is_unjoined() || self.understood >= sentinel_proto::peer::DURABILITY_SINCE
    }

    /// Whether a `Reset` entry leaves the replicas alone. Every member must apply an entry in the same way, so it forgets them
    /// until all are upgraded.
    #[must_use]
    pub fn reset_keeps_replicas(&self) -> bool {
        self.is_unjoined() || self.understood >= sentinel_proto::peer::RESET_KEEPS_SINCE
    }

    /// Whether any master uses `durability sync`, or is about to.
    #[must_use]
    pub fn has_sync(&self) -> bool {
        self.groups
            .values()
            .any(|group| group.options.is_sync || group.ledger.is_some())
    }

    /// The master to give a server in order to park it. Earlier releases recognise only the server's own address, although under
    /// TLS 1.3 a server that connects to itself freezes for seconds.
    #[must_use]
    pub fn parking_address(&self, server: &HostPort) -> HostPort {
        match self.understood >= sentinel_proto::peer::NOWHERE_SINCE {
            true => HostPort::nowhere(),
            false => server.clone(),
        }
    }

    /// Whether an order may be given, or a failover opened, for this name: the one permission to act.
    #[must_use]
    pub fn may_act(&self, master: &MasterName) -> bool {
        let membership = &self.membership;
        membership.cluster_id != 0
            && membership.dissolved.is_none()
            && membership.enabled.contains(master)
            && !membership.suspended.contains_key(master)
    }

    /// Whether a member watches a name: probes its servers, and is counted for it.
    #[must_use]
    pub fn monitors(&self, node: NodeId, master: &MasterName) -> bool {
        self.members.get(&node).is_some_and(|member| {
            member.monitors_all
                || member.monitors.contains(master)
                || self.membership.monitored_by_all.contains(master)
        })
    }

    /// Members that watch a name.
    pub fn watchers<'a>(&'a self, master: &'a MasterName) -> impl Iterator<Item = NodeId> + 'a {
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
    /// What it proves on every connection.
    pub key: PublicKey,
    /// Names in its file. Shared: each entry of the log begins with a copy of the state.
    pub monitors: Arc<BTreeSet<MasterName>>,
    /// Its file has `sentinel peer` lines: it watches all names of the group.
    pub monitors_all: bool,
}

impl Member {
    /// A member that watches everything, without a key: as earlier builds recorded it. Nobody can prove to be it.
    #[must_use]
    pub fn unproven(myid: SentinelId, address: HostPort) -> Self {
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
    /// The open failover, if any. Boxed: it is half of a group, and most have none.
    pub plan: Option<Box<Plan>>,
    /// Finished failovers, oldest first, at most [`HISTORY_LENGTH`].
    pub history: VecDeque<ClosedPlan>,
    /// How servers of this group are told from foreign ones.
    pub lineage: Arc<Lineage>,
    /// Servers on which somebody works, see [`Self::downtime`]: some may be over. Stored apart from the group.
    #[serde(skip)]
    pub downtimes: SparseMap<HostPort, Downtime>,
    /// Present while `durability sync` is in force. Stored apart from the group.
    #[serde(skip)]
    pub ledger: Option<Box<crate::model::durability::Ledger>>,
    /// The servers that are draining. Stored apart from the group.
    #[serde(skip)]
    pub draining: Option<Box<Draining>>,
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
    /// A plan is open, and has not switched yet.
    #[must_use]
    pub fn is_replacing_master(&self) -> bool {
        self.plan
            .as_deref()
            .is_some_and(|plan| !matches!(plan.phase, super::Phase::Switched { .. }))
    }

    /// Its durability, as clients are told.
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

    /// Of its master and its replicas, in their order.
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
        self.servers().any(|server| server == address)
    }

    /// Whether only more was learned of the group since `earlier`: who never hears of that misses no step.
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

/// In the place of a gid: an operator paused the name (`SENTINEL PAUSE`), for no other group. It is recorded as a suspension, so that
/// sentinels of earlier builds keep to it, and read and write the same log.
pub const BY_OPERATOR: u64 = u64::MAX;

/// In the place of a gid: nothing is reconfigured until the state of another cluster has been merged.
pub const FOR_MERGE: u64 = u64::MAX - 1;

/// Whether a suspension is for the cluster with this ID, rather than a pause or a merge.
#[must_use]
pub fn is_cluster(suspended_for: u64) -> bool {
    suspended_for < FOR_MERGE
}
