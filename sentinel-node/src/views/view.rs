//! What client queries read: immutable snapshots, each with one writer, swapped atomically.
//!
//! | Snapshot | Writer | Source |
//! |---|---|---|
//! | [`NodeView::state`] | gateway | applied log |
//! | [`NodeView::instances`] | supervisor (the map), each monitor (its entry) | probes |
//! | [`NodeView::groups`], [`NodeView::confirmed`] | quorum | opinions, ODOWN, what this node executes |
//! | [`NodeView::peers`] | peers | connections to the other sentinels |
//! | [`NodeView::members`] | members | the membership core, a few times a second |
//! | [`NodeView::unjoined_peers`] | the membership | connections to other lone sentinels |
//! | [`NodeView::scripts`] | the script queue | scripts waiting and running |
//! | [`NodeView::script_paths`] | the start of the process | the file |
//! | [`NodeView::names`] | the table of names | lookups |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use sentinel_core::clients::scripts::ScriptJob;
use sentinel_core::commit::State;
use sentinel_core::decide::groups::Reconf;
use sentinel_core::decide::groups::{Executing, Timeline};
use sentinel_core::membership::ClusterSnapshot;
pub use sentinel_core::model::instance::ReportedRole;
use sentinel_core::observe::odown::Opinions;
use sentinel_core::time::MonoTime;
use sentinel_proto::{EvidenceClass, HostPort, MasterName, NodeId, SentinelId, SmolStr};
use tokio::sync::watch;

use crate::config::ScriptPaths;
use crate::dns::Resolver;
use crate::redis::info_text::InfoText;
use crate::views::freshness::Freshness;
use crate::views::tuning::Tuning;

/// Key of an instance: its group and its address.
pub type InstanceKey = (MasterName, HostPort);

/// Other lone sentinels by name: `myid` and address.
pub type UnjoinedPeers = BTreeMap<MasterName, Vec<(SentinelId, HostPort)>>;

/// All snapshots of this process. One exists; it is shared by `Arc`.
#[derive(Debug)]
pub struct NodeView {
    node: AtomicU64,
    snapshot: watch::Sender<u64>,
    /// This node's `myid`.
    pub myid: SentinelId,
    /// Applied state.
    pub state: ArcSwap<State>,
    /// Instances, as their monitors see them.
    pub instances: ArcSwap<BTreeMap<InstanceKey, Arc<ArcSwap<InstanceView>>>>,
    /// Per-group soft state. The map is exchanged when names come or go, and an entry when that group changes.
    pub groups: ArcSwap<BTreeMap<MasterName, Arc<ArcSwap<GroupView>>>>,
    /// When each sentinel last said that its calm opinions in [`Self::groups`] still stand.
    pub confirmed: ArcSwap<BTreeMap<NodeId, MonoTime>>,
    /// The other sentinels.
    pub peers: ArcSwap<BTreeMap<NodeId, Arc<PeerView>>>,
    /// Round trips and disks, written with `peers`.
    pub measured: ArcSwap<sentinel_core::observe::infrastructure::Measurements>,
    /// Why other sentinels refuse this one's connections, by address.
    pub refusals: ArcSwap<BTreeMap<HostPort, String>>,
    /// The group of sentinels, and why it does not act where it does not. Empty until it is known for the first time.
    pub members: ArcSwap<ClusterSnapshot>,
    /// Scripts waiting and running, oldest first.
    pub scripts: ArcSwap<Vec<ScriptJob>>,
    /// Which scripts may be run here.
    pub script_paths: ArcSwap<ScriptPaths>,
    /// Trusted lone nodes that this one has met while it is lone, by the names that both watch.
    pub unjoined_peers: ArcSwap<UnjoinedPeers>,
    /// Until when [`NodeView::state`] is what a majority stands behind (see `sentinel stale-reads`). Of a lone node never: see
    /// `StaleReads::may_name`.
    pub freshness: Freshness,
    /// When TILT was entered, in [`MonoTime`] milliseconds; 0 = not in TILT.
    pub tilt_since: AtomicU64,
    /// Times that TILT was entered.
    pub total_tilt: AtomicU64,
    /// This process gets too little CPU for what it watches.
    pub is_overloaded: AtomicBool,
    /// How late the actors were woken in the last second, on average, in milliseconds.
    pub lag_ms: AtomicU64,
    /// The file's lines are not applied yet. One may name another master, so no failover or repair begins.
    pub is_seeding: AtomicBool,
    /// Times that SENTINEL DEBUG changes.
    pub tuning: Arc<Tuning>,
    /// What proxies are asked during a planned failover.
    pub holds: super::holds::Holds,
    /// The replicas that proxies send clients to.
    pub replica_users: super::replicas::ReplicaUsers,
    /// Host names.
    pub names: Resolver,
}

impl NodeView {
    /// Whether a majority has confirmed this node recently, and enough disks work for it to commit.
    #[must_use]
    pub fn has_majority(&self) -> bool {
        self.freshness.has_majority() && !self.members.load().is_stalled()
    }

    /// Whether the server at one of a group's addresses belongs to another deployment: it is unrelated under data rule 5, or it
    /// replicates from an outside server and shows nothing of the group's history.
    #[must_use]
    pub fn is_foreign(&self, name: &MasterName, server: &HostPort) -> bool {
        let (state, instance) = (self.state.load(), self.instance(name, server));
        let Some((group, instance)) = state.groups.get(name).zip(instance) else {
            return false;
        };
        let follows_outsider = instance
            .follows
            .as_ref()
            .is_some_and(|master| !group.has_server(master));
        let has_other_history = || {
            let report = instance
                .info_text
                .as_ref()
                .map(InfoText::report)
                .unwrap_or_default();
            let mut ids = [report.replid, report.replid2].into_iter().flatten();
            !group.lineage.line.is_empty() && !ids.any(|id| group.lineage.knows(&id))
        };
        follows_outsider && *server != group.address && has_other_history()
            || self
                .groups
                .load()
                .get(name)
                .is_some_and(|view| view.load().unrelated.contains(server))
    }

    /// Whether a member's disk has stalled.
    #[must_use]
    pub fn is_stalled(&self, node: NodeId) -> bool {
        self.measured
            .load()
            .get(&node)
            .is_some_and(|measured| measured.is_stalled())
    }
    /// An empty view.
    #[must_use]
    pub fn new(node: NodeId, myid: SentinelId, state: Arc<State>) -> Self {
        Self {
            node: AtomicU64::new(node.0),
            snapshot: watch::Sender::new(state.last_applied),
            myid,
            state: ArcSwap::new(state),
            instances: ArcSwap::default(),
            groups: ArcSwap::default(),
            confirmed: ArcSwap::default(),
            peers: ArcSwap::default(),
            measured: ArcSwap::default(),
            refusals: ArcSwap::default(),
            members: ArcSwap::default(),
            scripts: ArcSwap::default(),
            script_paths: ArcSwap::default(),
            unjoined_peers: ArcSwap::default(),
            freshness: Freshness::default(),
            tilt_since: AtomicU64::new(0),
            total_tilt: AtomicU64::new(0),
            is_overloaded: AtomicBool::new(false),
            lag_ms: AtomicU64::new(0),
            is_seeding: AtomicBool::new(false),
            tuning: Arc::default(),
            holds: Default::default(),
            replica_users: Default::default(),
            names: Resolver::default(),
        }
    }

    /// This node's Raft identity: another one in each group of sentinels that it enters.
    #[must_use]
    pub fn node(&self) -> NodeId {
        NodeId(self.node.load(Ordering::Acquire))
    }

    /// Written by the gateway, before the first state in which it is this one.
    pub(crate) fn set_node(&self, node: NodeId) {
        self.node.store(node.0, Ordering::Release);
    }

    /// Written by the gateway: clients read this state from now on.
    pub(crate) fn show(&self, state: Arc<State>) {
        let index = state.last_applied;
        self.state.store(state);
        self.snapshot.send_replace(index);
    }

    /// Index of the last entry in [`Self::state`].
    #[must_use]
    pub fn snapshot(&self) -> watch::Receiver<u64> {
        self.snapshot.subscribe()
    }

    /// Whether this node is in TILT.
    #[must_use]
    pub fn in_tilt(&self) -> bool {
        self.tilt_since.load(Ordering::Acquire) != 0
    }

    /// The snapshot of one instance, `None` while it has no monitor.
    #[must_use]
    pub fn instance(&self, master: &MasterName, address: &HostPort) -> Option<Arc<InstanceView>> {
        let map = self.instances.load();
        map.get(&(master.clone(), address.clone()))
            .map(|cell| cell.load_full())
    }
}

/// The last probe of a healthy instance and its answer, and its offset: all that changes of most instances from one second to the
/// next, so the monitor writes these numbers in place, where a new snapshot would cost more than the probe.
#[derive(Debug, Default)]
pub struct LastAnswer {
    times: AtomicU64,
    offset: AtomicU64,
}

impl LastAnswer {
    /// How many bits hold the time between the two.
    const BITS: u32 = 16;

    /// Written by the monitor; `None` = what its snapshot says is all there is.
    pub fn set(&self, sent_and_answered: Option<(MonoTime, MonoTime)>, offset: u64) {
        self.offset.store(offset, Ordering::Release);
        let packed = sent_and_answered.map_or(0, |(sent, answered)| {
            let longest = (1 << Self::BITS) - 1;
            (sent.0 << Self::BITS) | answered.ms_since(sent).min(longest)
        });
        self.times.store(packed, Ordering::Release);
    }

    fn get(&self) -> Option<(MonoTime, MonoTime)> {
        let packed = self.times.load(Ordering::Acquire);
        let sent = MonoTime(packed >> Self::BITS);
        (packed != 0).then(|| (sent, sent.plus(packed & ((1 << Self::BITS) - 1))))
    }
}

/// One instance as its monitor sees it. Times are monotonic; readers turn them into ages.
///
/// As long as an instance is well, its monitor makes a new snapshot only for what is new: the times of the last probe are read
/// by the methods.
#[derive(Debug, Clone)]
pub struct InstanceView {
    /// Written in place.
    pub last_answer: Arc<LastAnswer>,
    /// All needed links are up.
    pub connected: bool,
    /// See [`Self::unanswered`].
    pub pending: u32,
    /// See [`Self::unanswered`].
    pub ping_pending_since: Option<MonoTime>,
    /// See [`Self::last_ok()`].
    pub last_ok: MonoTime,
    /// See [`Self::answered_probe()`].
    pub answered_probe: Option<MonoTime>,
    /// See [`Self::last_reply()`].
    pub last_reply: MonoTime,
    /// Since when subjectively down; `None` = up.
    pub sdown_since: Option<MonoTime>,
    /// Last evidence.
    pub class: EvidenceClass,
    /// First of the present row of that class.
    pub class_since: MonoTime,
    /// Role last reported.
    pub role: ReportedRole,
    /// Since when that role is reported.
    pub role_since: MonoTime,
    /// It has told what it is on the present connection.
    pub has_current_snapshot: bool,
    /// Its last `INFO` was made after this time, and showed no `FAILOVER` command in progress.
    pub no_hand_over_after: Option<MonoTime>,
    /// When the last INFO arrived; `None` = never.
    pub info_at: Option<MonoTime>,
    /// Raw text of that INFO.
    pub info_text: Option<InfoText>,
    /// `run_id`; empty until known.
    pub run_id: SmolStr,
    /// Replica: link to its master is up.
    pub master_link_up: bool,
    /// Replica: how long that link has been down, in milliseconds, as last reported.
    pub master_link_down_ms: u64,
    /// Replica: the master it follows; `None` until known.
    pub follows: Option<HostPort>,
    /// Replica: `slave_priority`.
    pub priority: u32,
    /// See [`Self::offset()`].
    pub offset: u64,
    /// Bytes a second that it grew by lately, at most.
    pub rate: u64,
    /// Replica: `replica_announced`.
    pub announced: bool,
    /// Master: restarted and not yet ready (`master_reboot`).
    pub rebooting: bool,
    /// Told to kill its script (`script_kill_sent`).
    pub script_kill_sent: bool,
    /// Replica: `reconf_sent`, `reconf_inprog` or `reconf_done`, while a plan runs; executor only.
    pub reconf_flag: Option<Reconf>,
}

impl InstanceView {
    /// Last acceptable reply; starts as the time of creation, as in Sentinel.
    #[must_use]
    pub fn last_ok(&self) -> MonoTime {
        self.last_answer
            .get()
            .map_or(self.last_ok, |(_, answered)| answered)
    }

    /// Last reply of any kind.
    #[must_use]
    pub fn last_reply(&self) -> MonoTime {
        self.last_ok().max(self.last_reply)
    }

    /// When the last probe that was answered acceptably was sent; `None` = none in the present role.
    #[must_use]
    pub fn answered_probe(&self) -> Option<MonoTime> {
        self.last_answer
            .get()
            .map(|(sent, _)| sent)
            .or(self.answered_probe)
    }

    /// How long its last answer took, in milliseconds.
    #[must_use]
    pub fn round_trip_ms(&self) -> Option<u64> {
        let sent = self.answered_probe()?;
        Some(self.last_ok().ms_since(sent))
    }

    /// Replication offset (a replica's `slave_repl_offset`, a master's `master_repl_offset`).
    #[must_use]
    pub fn offset(&self) -> u64 {
        let newest = self.last_answer.offset.load(Ordering::Acquire);
        if newest == 0 { self.offset } else { newest }
    }

    /// When the oldest unanswered probe was sent, and the number of requests without a reply; `None` = all were answered.
    #[must_use]
    pub fn unanswered(&self) -> Option<(MonoTime, u32)> {
        let answered = self.last_answer.get();
        let since = self.ping_pending_since;
        let since = since.filter(|since| answered.is_none_or(|(sent, _)| sent < *since));
        since.map(|since| (since, self.pending))
    }
}

/// Soft state of a group at this node.
#[derive(Debug, Clone, Default)]
pub struct GroupView {
    /// Since when objectively down; `None` = not.
    pub odown_since: Option<MonoTime>,
    /// Why ODOWN does not lead to a failover right now (replica witness, no majority, ...); `None` = nothing holds.
    pub hold: Option<String>,
    /// The failover that this node executes.
    pub executing: Option<Executing>,
    /// Last opinion of each sentinel, this one included, with the time it arrived.
    pub opinions: Opinions,
    /// What this node saw of the failovers.
    pub timeline: Timeline,
    /// The servers that data rule 5 has found to be unrelated.
    pub unrelated: Vec<HostPort>,
}

/// Another sentinel.
#[derive(Debug, Clone)]
pub struct PeerView {
    /// Its Raft identity.
    pub node: NodeId,
    /// Its `myid`.
    pub myid: SentinelId,
    /// Where clients and peers reach it.
    pub address: HostPort,
    /// A connection is up, on which its key was proved, both sides said their statements, and pings are answered.
    pub connected: bool,
    /// Oldest unanswered ping; `None` = none pending.
    pub ping_pending_since: Option<MonoTime>,
    /// Last pong (or hello); starts at creation.
    pub last_ok: MonoTime,
    /// Last opinions frame: shown as `last-hello-message`.
    pub last_opinions: MonoTime,
    /// Subjectively down since.
    pub sdown_since: Option<MonoTime>,
}
