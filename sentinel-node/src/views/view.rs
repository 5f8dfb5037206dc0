//! Defines the immutable snapshots that client queries read. Each has one writer, which swaps it atomically.
//!
//! | Snapshot | Writer | Source |
//! |---|---|---|
//! | [`NodeView::state`] | gateway, the actor that receives applied Raft entries | applied log |
//! | [`NodeView::found_addresses`] | membership task | peers and probes, while there is no majority |
//! | [`NodeView::late_addresses`] | gateway | the found addresses, once their events are due |
//! | [`NodeView::instances`] | supervisor (the map), each monitor (its entry) | probes |
//! | [`NodeView::groups`], `NodeView::opinions_confirmed` | quorum actor | opinions, ODOWN, failovers that this node leads |
//! | [`NodeView::peers`] | peers | connections to the other sentinels |
//! | [`NodeView::members`] | membership task | the membership core, a few times a second |
//! | [`NodeView::unjoined_peers`] | membership task | connections to sentinels that are not members yet |
//! | [`NodeView::scripts`] | the script queue | scripts waiting and running |
//! | [`NodeView::script_paths`], [`NodeView::file_lines`], [`NodeView::edited_addresses`] | startup | the configuration file |
//! | `NodeView::resolver` | DNS task | lookups |

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use sentinel_core::clients::late_address::LateAddress;
use sentinel_core::clients::scripts::ScriptJob;
use sentinel_core::commit::files::FileLines;
use sentinel_core::commit::{Group, State};
use sentinel_core::decide::groups::Executing;
use sentinel_core::decide::groups::Reconf;
use sentinel_core::membership::ClusterSnapshot;
pub use sentinel_core::model::instance::ReportedRole;
use sentinel_core::model::lag::Offsets;
use sentinel_core::observe::odown::Opinions;
use sentinel_core::time::MonoTime;
use sentinel_proto::event::{Event, EventName};
use sentinel_proto::{EvidenceClass, HostPort, MasterName, NodeId, SentinelId, SmolStr};
use tokio::sync::watch;

use crate::config::ScriptPaths;
use crate::dns::Resolver;
use crate::redis::info_text::InfoText;
use crate::views::freshness::Freshness;
use crate::views::tuning::Tuning;

/// Key of an instance: its group and its address.
pub type InstanceKey = (MasterName, HostPort);

/// For each master, the `myid` and address of connected sentinels that are not members yet.
pub type UnjoinedPeers = BTreeMap<MasterName, Vec<(SentinelId, HostPort)>>;

/// The masters' addresses that this sentinel's log does not have yet.
pub type LateAddresses = BTreeMap<MasterName, LateAddress>;

/// All snapshots of this process. One exists; it is shared by `Arc`.
#[derive(Debug)]
pub struct NodeView {
    node: AtomicU64,
    published_index: watch::Sender<u64>,
    /// This node's `myid`.
    pub myid: SentinelId,
    /// Applied state.
    pub state: ArcSwap<State>,
    /// The newer addresses that peers or servers show, while there is no majority.
    pub found_addresses: watch::Sender<LateAddresses>,
    /// The addresses that clients get instead of those in [`Self::state`].
    pub late_addresses: ArcSwap<LateAddresses>,
    /// The option lines of this sentinel's file. Empty if the file is rewritten, because it then follows the log.
    pub file_lines: ArcSwap<FileLines>,
    /// The masters' addresses that were edited in the file, until a majority has applied or refused them.
    pub edited_addresses: ArcSwap<BTreeMap<MasterName, HostPort>>,
    /// Instances, as their monitors see them.
    pub instances: ArcSwap<BTreeMap<InstanceKey, Arc<ArcSwap<InstanceView>>>>,
    /// Observations per group. The map is swapped when masters are added or removed, and an entry when its group changes.
    pub groups: ArcSwap<BTreeMap<MasterName, Arc<ArcSwap<GroupView>>>>,
    /// When each sentinel last confirmed, with a digest, its opinions of healthy masters in [`Self::groups`].
    pub opinions_confirmed: ArcSwap<BTreeMap<NodeId, MonoTime>>,
    /// The other sentinels.
    pub peers: ArcSwap<BTreeMap<NodeId, Arc<PeerView>>>,
    /// Measured round trips and disk states, written together with `peers`.
    pub measured: ArcSwap<sentinel_core::observe::infrastructure::Measurements>,
    /// Why other sentinels refuse this one's connections, by address.
    pub refusals: ArcSwap<BTreeMap<HostPort, String>>,
    /// The cluster's membership, and any reasons why failover is disabled. Empty until the membership task starts.
    pub members: ArcSwap<ClusterSnapshot>,
    /// Scripts waiting and running, oldest first.
    pub scripts: ArcSwap<Vec<ScriptJob>>,
    /// Which scripts may be run here.
    pub script_paths: ArcSwap<ScriptPaths>,
    /// Trusted, connected sentinels that are not members yet, by the masters that both nodes monitor.
    pub unjoined_peers: ArcSwap<UnjoinedPeers>,
    /// Whether a majority has confirmed [`NodeView::state`] recently (see `sentinel stale-reads`). A node that has not joined
    /// is never fresh: see `instances::may_serve_address`.
    pub freshness: Freshness,
    /// When TILT was entered, in [`MonoTime`] milliseconds; 0 = not in TILT.
    pub tilt_since: AtomicU64,
    /// How often TILT was entered.
    pub total_tilt: AtomicU64,
    /// This process gets too little CPU for the servers that it monitors.
    pub is_overloaded: AtomicBool,
    /// How late the actors were woken in the last second, on average, in milliseconds.
    pub lag_ms: AtomicU64,
    /// The configuration file is not imported into the log yet. It may name another master, so no failover or repair begins.
    pub is_config_pending: AtomicBool,
    /// The parameters of `SENTINEL DEBUG`.
    pub tuning: Arc<Tuning>,
    /// Requests to proxies to hold their clients during a planned failover.
    pub holds: super::holds::Holds,
    /// The replicas that proxies send clients to.
    pub replica_users: super::replicas::ReplicaUsers,
    /// Resolves host names, and compares addresses that may be written in different forms.
    pub resolver: Resolver,
    /// The writes that this sentinel has set aside.
    pub copies: crate::set_aside::Files,
}

impl NodeView {
    /// [`Self::members`] for operators: it agrees with [`Self::state`] on the masters for which failover is enabled.
    #[must_use]
    pub fn cluster(&self) -> Arc<ClusterSnapshot> {
        let snapshot = self.members.load_full();
        snapshot
            .caught_up_with(&self.state.load())
            .map_or(snapshot, Arc::new)
    }

    /// Whether a majority has confirmed this node recently, and enough disks work for it to commit.
    #[must_use]
    pub fn has_majority(&self) -> bool {
        self.freshness.has_majority() && !self.members.load().is_stalled()
    }

    /// Whether a group's server belongs to another deployment: it is unrelated under rule 5 of docs/DATA.md, or it replicates
    /// from an outside server and shares none of the group's replication history.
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
            !group.lineage.chain.is_empty() && !ids.any(|id| group.lineage.knows(&id))
        };
        follows_outsider && *server != group.address && has_other_history()
            || self
                .groups
                .load()
                .get(name)
                .is_some_and(|view| view.load().unrelated.contains(server))
    }

    /// The address that replaces a group's stored one in answers to clients.
    #[must_use]
    pub fn late_address(&self, group: &Group) -> Option<LateAddress> {
        self.late_addresses
            .load()
            .get(&group.name)
            .filter(|late| late.is_ahead_of(group))
            .cloned()
    }

    /// A group as clients are shown it.
    #[must_use]
    pub fn shown<'a>(&self, group: &'a Group) -> Cow<'a, Group> {
        self.late_address(group)
            .map_or(Cow::Borrowed(group), |late| Cow::Owned(late.shown(group)))
    }

    /// Whether an event would report ODOWN for a master whose `+switch-master` is published. No later event would end it.
    #[must_use]
    pub fn is_outdated(&self, event: &Event) -> bool {
        let Some(master) = event.instance().filter(|_| event.name == EventName::Odown) else {
            return false;
        };
        let state = self.state.load();
        let group = state.groups.get(master.master_name());
        group.is_none_or(|group| self.shown(group).address != *master.address())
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
            published_index: watch::Sender::new(state.last_applied),
            myid,
            state: ArcSwap::new(state),
            found_addresses: watch::Sender::default(),
            copies: crate::set_aside::Files::default(),
            late_addresses: ArcSwap::default(),
            file_lines: ArcSwap::default(),
            edited_addresses: ArcSwap::default(),
            instances: ArcSwap::default(),
            groups: ArcSwap::default(),
            opinions_confirmed: ArcSwap::default(),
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
            is_config_pending: AtomicBool::new(false),
            tuning: Arc::default(),
            holds: Default::default(),
            replica_users: Default::default(),
            resolver: Resolver::default(),
        }
    }

    /// This node's Raft ID, which is different in each cluster that it joins.
    #[must_use]
    pub fn node(&self) -> NodeId {
        NodeId(self.node.load(Ordering::Acquire))
    }

    /// Called by the gateway before it publishes the first state that uses this ID.
    pub(crate) fn set_node(&self, node: NodeId) {
        self.node.store(node.0, Ordering::Release);
    }

    /// Publishes a state to clients. Called by the gateway.
    pub(crate) fn publish(&self, state: Arc<State>) {
        let index = state.last_applied;
        self.state.store(state);
        self.published_index.send_replace(index);
    }

    /// Index of the last entry in [`Self::state`].
    #[must_use]
    pub fn published_index(&self) -> watch::Receiver<u64> {
        self.published_index.subscribe()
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

/// The times of a healthy server's last probe and reply, and its offset. Usually nothing else changes between probes, so the
/// monitor updates these in place: a new snapshot would cost more than the probe.
#[derive(Debug, Default)]
pub struct LastAnswer {
    /// When the probe was sent, shifted left by `BITS`, and its round trip, both in milliseconds; 0 = not set.
    times: AtomicU64,
    offsets: ArcSwap<Offsets>,
}

impl LastAnswer {
    /// The number of low bits that hold the round-trip time.
    const BITS: u32 = 16;

    /// Called by the monitor. With `None`, readers use the times in the snapshot.
    pub fn set(&self, sent_and_answered: Option<(MonoTime, MonoTime)>, (offset, offset_at): (u64, MonoTime)) {
        let asked_at = sent_and_answered.map_or(offset_at, |(sent, _)| sent);
        let offsets = self.offsets.load().after(offset, asked_at, offset_at);
        offsets
            .into_iter()
            .for_each(|offsets| self.offsets.store(Arc::new(offsets)));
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

/// The assumed size of an update, for limits that are given in bytes.
const BYTES_PER_UPDATE: u64 = 1_024;

/// One instance as its monitor sees it. Times are monotonic; readers turn them into ages.
///
/// A healthy server's snapshot is not replaced after every probe, so read the probe times and the offset through the methods.
#[derive(Debug, Clone)]
pub struct InstanceView {
    /// The latest probe's results, updated in place.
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
    /// The latest evidence about the server's liveness.
    pub class: EvidenceClass,
    /// Since when the evidence has been of that class.
    pub class_since: MonoTime,
    /// Role last reported.
    pub role: ReportedRole,
    /// Since when that role is reported.
    pub role_since: MonoTime,
    /// The server has reported its state on the current connection.
    pub has_current_snapshot: bool,
    /// When the last INFO arrived; `None` = never.
    pub info_at: Option<MonoTime>,
    /// Raw text of that INFO.
    pub info_text: Option<InfoText>,
    /// `run_id`; empty until known.
    pub run_id: SmolStr,
    /// Replica: link to its master is up.
    pub master_link_up: bool,
    /// Replica: it is in a full sync, or waits for its master to begin one.
    pub is_syncing: bool,
    /// Replica: how long that link has been down, in milliseconds, as last reported.
    pub master_link_down_ms: u64,
    /// Replica: the master that it replicates from; `None` until known.
    pub follows: Option<HostPort>,
    /// Replica: `slave_priority`.
    pub priority: u32,
    /// See [`Self::offset()`].
    pub offset: u64,
    /// The offset counts updates instead of bytes, as on Kvrocks.
    pub counts_updates: bool,
    /// The recent peak growth of the offset, in bytes per second.
    pub rate: u64,
    /// Replica: `replica_announced`.
    pub announced: bool,
    /// Master: restarted and not yet ready (`master_reboot`).
    pub rebooting: bool,
    /// Told to kill its script (`script_kill_sent`).
    pub script_kill_sent: bool,
    /// Replica: `reconf_sent`, `reconf_inprog` or `reconf_done` during a failover. Set only on the failover leader.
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

    /// When the last acceptably answered probe was sent; `None` if there has been none in the current role.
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
        self.offsets().latest()
    }

    /// How many bytes this replica is behind its master. See [`sentinel_core::model::lag`].
    #[must_use]
    pub fn lag_behind(&self, master: &Self) -> u64 {
        let unit = if self.counts_updates { BYTES_PER_UPDATE } else { 1 };
        self.offsets().lag_behind(&master.offsets()).saturating_mul(unit)
    }

    fn offsets(&self) -> Offsets {
        match **self.last_answer.offsets.load() {
            offsets if offsets.latest() == 0 && self.offset > 0 => Offsets::only(self.offset),
            offsets => offsets,
        }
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

/// This node's observations of a group.
#[derive(Debug, Clone, Default)]
pub struct GroupView {
    /// Since when objectively down; `None` = not.
    pub odown_since: Option<MonoTime>,
    /// Why ODOWN does not lead to a failover now, for example a missing majority; `None` if nothing delays it.
    pub delay_reason: Option<String>,
    /// The failover that this node leads.
    pub executing: Option<Executing>,
    /// Last opinion of each sentinel, this one included, with the time it arrived.
    pub opinions: Opinions,
    /// The master's `replica-priority`, if known.
    pub master_priority: Option<u32>,
    /// The servers that are unrelated to the group, under rule 5 of docs/DATA.md.
    pub unrelated: Vec<HostPort>,
    /// The replicas that the master lists, and the log lacks.
    pub unrecorded_replicas: Vec<HostPort>,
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
    /// A connection has completed its handshake, and the peer answers pings.
    pub connected: bool,
    /// Its connection timed out. One that closed it, refuses a new one or was never seen has not fallen silent.
    pub has_fallen_silent: bool,
    /// Oldest unanswered ping; `None` = none pending.
    pub ping_pending_since: Option<MonoTime>,
    /// Last pong (or hello); starts at creation.
    pub last_ok: MonoTime,
    /// Last opinions frame: shown as `last-hello-message`.
    pub last_opinions: MonoTime,
    /// Since when it is subjectively down.
    pub sdown_since: Option<MonoTime>,
}
