//! Answers MASTERS, MASTER, REPLICAS and address queries from the snapshots. [`super::sentinels`] handles SENTINELS.
//!
//! - As in Redis Sentinel, lists contain only the masters that this node monitors. A query by name works for every master in the
//!   cluster, but servers that this node does not monitor show `disconnected`.
//! - A healthy, connected master shows exactly `master`.
//! - Only the failover leader shows `failover_in_progress` and `failover-state`, because node-redis refuses a sentinel
//!   that shows them.
//! - An instance whose monitor has not published anything yet shows `disconnected`.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use sentinel_core::clients::stale_reads::ServerObservation;
use sentinel_core::commit::{Group, Phase, State};
use sentinel_core::decide::groups::Reconf;
use sentinel_core::time::MonoTime;
use sentinel_proto::info::ReportedRole as WireRole;
use sentinel_proto::reply::{Flags, InstanceKind, InstanceSummary, MasterDescription, ReplicaDescription};
use sentinel_proto::{HostPort, MasterName, NodeId};

use crate::config::ScriptKind;
use crate::config::StaleReads;
use crate::views::view::{
    GroupView, InstanceKey, InstanceView, NodeView, PeerView, ReportedRole, UnjoinedPeers,
};

/// Redis's default `replica-priority`, shown until the first report.
const DEFAULT_PRIORITY: i64 = 100;

/// The snapshots, loaded once per request so that the reply is consistent.
pub(crate) struct Reader<'a> {
    pub(crate) view: &'a NodeView,
    pub(crate) state: Guard<Arc<State>>,
    /// This node's Raft identity.
    pub(crate) me: NodeId,
    pub(super) unjoined_peers: Guard<Arc<UnjoinedPeers>>,
    instances: Guard<Arc<BTreeMap<InstanceKey, Arc<ArcSwap<InstanceView>>>>>,
    groups: Guard<Arc<BTreeMap<MasterName, Arc<ArcSwap<GroupView>>>>>,
    peers: Guard<Arc<BTreeMap<NodeId, Arc<PeerView>>>>,
    pub(crate) now: MonoTime,
    /// A majority has confirmed `state` recently enough for it to be served as current.
    is_fresh: bool,
    has_majority: bool,
    stale_reads: StaleReads,
}

/// Whether clients may be given the master's address. `is_fresh` must have been read before `state`.
///
/// If the state is not fresh, `stale_reads` decides: `Known` serves the committed address unless the servers show that the master
/// was replaced, and `Auto` serves it only if this node can verify it.
pub(crate) fn may_serve_address(
    view: &NodeView,
    (is_fresh, state): (bool, &State),
    group: &Group,
    stale_reads: StaleReads,
    now: impl FnOnce() -> MonoTime,
) -> bool {
    let is_enabled = state.membership.enabled.contains(&group.name);
    if is_enabled && is_fresh {
        return true;
    }
    let instances: BTreeMap<&HostPort, Arc<InstanceView>> = group
        .servers()
        .filter_map(|server| Some((server, view.instance(&group.name, server)?)))
        .collect();
    let observe = |server: &HostPort| instances.get(server).map(|instance| observation(instance));
    // Until failover is enabled, the address comes from a file that may be out of date.
    let is_outdated = !is_enabled
        && observe(&group.address).is_some_and(|master| {
            master.follows_another(&group.address) && (master.is_linked || stale_reads != StaleReads::Known)
        });
    // What the monitors last saw may predate a suspension of this process.
    let rule = match stale_reads {
        StaleReads::Known if view.freshness.is_catching_up() => StaleReads::Auto,
        other => other,
    };
    !is_outdated && (is_fresh || state.is_unjoined() || rule.may_return_address(group, observe, now()))
}

pub(crate) fn observation(view: &InstanceView) -> ServerObservation<'_> {
    ServerObservation {
        answered_probe: view.answered_probe(),
        is_up: view.connected && view.sdown_since.is_none(),
        role: view.has_current_snapshot.then_some(view.role),
        follows: view.follows.as_ref(),
        is_linked: view.master_link_up,
        run_id: &view.run_id,
    }
}

impl<'a> Reader<'a> {
    pub(crate) fn new(view: &'a NodeView, now: MonoTime, stale_reads: StaleReads) -> Self {
        let is_fresh = view.freshness.is_fresh();
        Self {
            view,
            is_fresh,
            state: view.state.load(),
            me: view.node(),
            unjoined_peers: view.unjoined_peers.load(),
            instances: view.instances.load(),
            groups: view.groups.load(),
            peers: view.peers.load(),
            now,
            has_majority: view.has_majority(),
            stale_reads,
        }
    }

    pub(crate) fn has_majority(&self) -> bool {
        self.has_majority
    }

    /// Looks up a group by the name that a client sent.
    pub(crate) fn group(&self, name: &str) -> Option<&Arc<Group>> {
        self.state.groups.get(name)
    }

    /// The server's group, and the recorded form of its address.
    pub(crate) fn group_of_server(&self, server: &HostPort) -> Option<(&Arc<Group>, HostPort)> {
        self.state.groups.values().find_map(|group| {
            let mut all = group.servers();
            let address = all.find(|address| self.view.resolver.same(address, server))?;
            Some((group, address.clone()))
        })
    }

    /// The groups that this node shows in lists.
    pub(crate) fn monitored_groups(&self) -> impl Iterator<Item = &Arc<Group>> {
        self.state.groups.values().filter(|group| self.monitors(group))
    }

    pub(crate) fn group_view(&self, group: &Group) -> Option<Arc<GroupView>> {
        self.groups.get(&group.name).map(|cell| cell.load_full())
    }

    pub(crate) fn peer(&self, node: NodeId) -> Option<&Arc<PeerView>> {
        self.peers.get(&node)
    }

    pub(crate) fn instance(&self, group: &Group, address: &HostPort) -> Option<Arc<InstanceView>> {
        self.instances
            .get(&(group.name.clone(), address.clone()))
            .map(|cell| cell.load_full())
    }

    pub(super) fn age(&self, since: MonoTime) -> u64 {
        self.now.ms_since(since)
    }

    /// Whether clients may be given the master's address. See `StaleReads::may_return_address`.
    pub(crate) fn may_serve_address(&self, group: &Group) -> bool {
        may_serve_address(
            self.view,
            (self.is_fresh, &self.state),
            group,
            self.stale_reads,
            || self.now,
        )
    }

    /// Whether a load balancer may send clients to the master. Unlike a client library, it does not check the server's role.
    pub(crate) fn may_route(&self, group: &Group) -> bool {
        self.may_serve_address(group)
            && (self.stale_reads != StaleReads::Known
                || may_serve_address(
                    self.view,
                    (self.is_fresh, &self.state),
                    group,
                    StaleReads::Auto,
                    || self.now,
                ))
    }

    /// The form of an address that clients are given.
    pub(crate) fn announced(&self, address: &HostPort) -> HostPort {
        self.view.resolver.announced(address)
    }

    fn summary(
        &self,
        kind: InstanceKind,
        name: String,
        group: &Group,
        address: &HostPort,
    ) -> InstanceSummary {
        let view = self.instance(group, address);
        let mut flags = Flags::of(kind);
        flags.disconnected = view.as_ref().is_none_or(|view| !view.connected);
        flags.s_down = view.as_ref().is_some_and(|view| view.sdown_since.is_some());
        flags.script_kill_sent = view.as_ref().is_some_and(|view| view.script_kill_sent);
        flags.master_reboot = view.as_ref().is_some_and(|view| view.rebooting);
        let unanswered = view.as_ref().and_then(|view| view.unanswered());
        InstanceSummary {
            name,
            address: self.announced(address),
            run_id: view
                .as_ref()
                .map_or_else(String::new, |view| view.run_id.to_string()),
            flags,
            link_pending_commands: unanswered.map_or(0, |(_, count)| u64::from(count)),
            link_refcount: 1,
            last_ping_sent_ms: unanswered.map_or(0, |(since, _)| self.age(since)),
            last_ok_ping_reply_ms: view.as_ref().map_or(0, |view| self.age(view.last_ok())),
            last_ping_reply_ms: view.as_ref().map_or(0, |view| self.age(view.last_reply())),
            s_down_ms: view
                .as_ref()
                .and_then(|view| view.sdown_since)
                .map(|since| self.age(since)),
            down_after_ms: group.options.down_after_ms,
        }
    }

    /// The path of the script on this node.
    fn script(&self, kind: ScriptKind, group: &Group) -> Option<String> {
        let paths = self.view.script_paths.load();
        paths.path(kind, &group.name, &self.state)
    }

    /// The observations about a group's master. There are none for a late address.
    pub(crate) fn master_observations(&self, group: &Group) -> Option<Arc<GroupView>> {
        let is_stored = self
            .state
            .groups
            .get(&group.name)
            .is_none_or(|stored| stored.address == group.address);
        self.group_view(group).filter(|_| is_stored)
    }

    /// The master as clients are shown it.
    pub(crate) fn shown_master(&self, group: &Group) -> MasterDescription {
        match self.view.late_address(group) {
            Some(late) => MasterDescription {
                is_inferred: late.is_inferred,
                ..self.master(&late.shown(group))
            },
            None => self.master(group),
        }
    }

    pub(crate) fn master(&self, group: &Group) -> MasterDescription {
        let view = self.instance(group, &group.address);
        let observations = self.master_observations(group).unwrap_or_default();
        let mut summary = self.summary(
            InstanceKind::Master,
            group.name.to_string(),
            group,
            &group.address,
        );
        summary.flags.s_down |= !self.may_serve_address(group);
        let failover_state = observations.executing.map(|executing| executing.state);
        summary.flags.o_down = observations.odown_since.is_some();
        summary.flags.failover_in_progress = observations.executing.is_some();
        summary.flags.force_failover = observations.executing.is_some_and(|executing| executing.forced);
        let (role_reported, role_reported_ms) = self.role(view.as_deref(), WireRole::Master);
        MasterDescription {
            summary,
            failover_state,
            o_down_ms: observations.odown_since.map(|since| self.age(since)),
            info_refresh_ms: self.info_age(view.as_deref()),
            role_reported,
            role_reported_ms,
            config_epoch: group.config_epoch,
            durability: group.mode().field(),
            is_inferred: false,
            num_replicas: group.replicas.len(),
            num_other_sentinels: self.other_sentinels(group),
            odown_quorum: group.options.odown_quorum,
            failover_timeout_ms: group.options.failover_timeout_ms,
            parallel_syncs: group.options.parallel_syncs,
            notification_script: self.script(ScriptKind::Notification, group),
            client_reconfig_script: self.script(ScriptKind::ClientReconfig, group),
        }
    }

    /// Replicas that announce themselves (`replica-announced yes`), by address.
    pub(crate) fn replicas(&self, group: &Group) -> Vec<ReplicaDescription> {
        let announced = |address: &&HostPort| self.instance(group, address).is_none_or(|view| view.announced);
        let addresses = group.replicas.keys().filter(announced);
        addresses.map(|address| self.replica(group, address)).collect()
    }

    /// Whether this node is promoting the replica. As in Redis Sentinel, only the failover leader shows the `promoted` flag.
    fn promotes(&self, group: &Group, address: &HostPort) -> bool {
        let plan = group
            .plan
            .as_deref()
            .filter(|plan| plan.failover_leader == self.me);
        plan.is_some_and(|plan| matches!(&plan.phase, Phase::Chosen { replica } if replica == address))
    }

    pub(crate) fn replica(&self, group: &Group, address: &HostPort) -> ReplicaDescription {
        let view = self.instance(group, address);
        let view = view.as_deref();
        let mut summary = self.summary(
            InstanceKind::Replica,
            self.announced(address).to_string(),
            group,
            address,
        );
        // Under a late address, the monitor still takes the former master's new role for a failure.
        let was_master = self
            .group(group.name.as_str())
            .is_some_and(|stored| stored.address == *address);
        let answers =
            |view: &InstanceView| view.connected && self.age(view.last_ok()) < group.options.down_after_ms;
        if was_master && view.is_some_and(answers) {
            (summary.flags.s_down, summary.s_down_ms) = (false, None);
        }
        let reconf = view.and_then(|view| view.reconf_flag);
        summary.flags.promoted = self.promotes(group, address);
        summary.flags.reconf_sent = reconf == Some(Reconf::Sent);
        summary.flags.reconf_inprog = reconf == Some(Reconf::InProgress);
        summary.flags.reconf_done = reconf == Some(Reconf::Done);
        let (role_reported, role_reported_ms) = self.role(view, WireRole::Replica);
        ReplicaDescription {
            summary,
            info_refresh_ms: self.info_age(view),
            role_reported,
            role_reported_ms,
            master_link_down_ms: view.map_or(0, |view| view.master_link_down_ms),
            master_link_up: view.is_some_and(|view| view.master_link_up),
            master: view.and_then(|view| view.follows.clone()),
            priority: view.map_or(DEFAULT_PRIORITY, |view| i64::from(view.priority)),
            repl_offset: view.map_or(0, |view| view.offset()),
            announced: true,
        }
    }

    fn role(&self, view: Option<&InstanceView>, expected: WireRole) -> (WireRole, u64) {
        view.map_or((expected, 0), |view| {
            let role = match view.role {
                ReportedRole::Master => WireRole::Master,
                ReportedRole::Replica => WireRole::Replica,
            };
            (role, self.age(view.role_since))
        })
    }

    fn info_age(&self, view: Option<&InstanceView>) -> u64 {
        view.and_then(|view| view.info_at).map_or(0, |at| self.age(at))
    }
}
