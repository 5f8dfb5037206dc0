//! Translates changes of the replicated state into Redis Sentinel's events, in Sentinel's order.
//!
//! A plan is the log's record of a failover in progress. It produces these events:
//!
//! ```text
//! change          every node                      failover leader only             others only
//! PlanOpened      +new-epoch, +vote-for-leader    +try-failover, +elected-leader,
//!                                                 +failover-state-select-slave
//! ReplicaChosen                                   +selected-slave,
//!                                                 +failover-state-send-slaveof-noone
//! Switched        +switch-master, +slave ...      +promoted-slave before,          +config-update-from
//!                                                 +failover-state-reconf-slaves    before
//!                                                 after
//! PlanClosed      +failover-summary               +failover-end, -failover-abort-...
//! ```
//!
//! * A node reports only on the masters that it monitors. The exceptions are `+switch-master` and the `+slave` events after it,
//!   which cover all masters of the cluster, because address queries do too.
//! * After a node moves to another cluster, it publishes only the difference from its previous state (`between_states`).
//! * The failover leader's log reads like that of Sentinel's leader, and the other nodes' logs like those of its followers.
//! * Each node publishes `+switch-master` once, when it applies the switch, followed at once by `+slave` for every replica.
//!   Clients depend on both.
//!
//! References: sentinel.c `sentinelStartFailover`, `sentinelVoteLeader`, `sentinelFailoverSelectSlave`,
//! `sentinelResetMasterAndChangeAddress`. Deviations from Sentinel: `+switch-master` comes when the switch is committed, not
//! after the last replica is reconfigured, so `+failover-state-reconf-slaves` and `+failover-end` name the new address. If the
//! master's return ends an attempt, the event is `-failover-abort-not-elected`, because Sentinel has none for that case.

mod servers;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::commit::Suspension;
use crate::commit::{Change, Group, Member, Phase, PlanOutcome, State};
use crate::observe::delegation::{changed_groups, is_counted, monitoring_changes, monitors_here};
use sentinel_proto::event::{Event, EventName, InstanceRef};
use sentinel_proto::{HostPort, MasterName, NodeId, SentinelId};

/// A replicated state from the point of view of one node.
#[derive(Debug, Clone, Copy)]
pub struct NodeState<'a> {
    /// The state.
    pub state: &'a State,
    /// This node's Raft ID in that state.
    pub me: NodeId,
}

impl<'a> NodeState<'a> {
    fn monitors(self, master: &MasterName) -> bool {
        monitors_here(self.state, self.me, master)
    }

    /// The other sentinels that monitor a master.
    fn sentinels(self, master: &'a MasterName) -> impl Iterator<Item = &'a Member> {
        let Self { state, me } = self;
        let others = state.members.iter().filter(move |(node, _)| **node != me);
        let monitoring = others.filter(move |(node, _)| state.monitors(**node, master));
        monitoring.map(|(_, member)| member)
    }
}

/// The events of a log entry, of a snapshot (`changes` is empty), or of this node's first state in another cluster.
#[must_use]
pub fn of_entry(changes: &[Change], before: NodeState<'_>, after: NodeState<'_>) -> Vec<Event> {
    let other_cluster = before.state.membership.cluster_id != after.state.membership.cluster_id;
    if changes.is_empty() || other_cluster {
        return between_states(before, after);
    }
    let mut events: Vec<Event> = changes
        .iter()
        .flat_map(|change| of_change(change, before.state, after.state, after.me))
        .collect();
    if monitoring_changes(before.state, after.state).is_none_or(|names| !names.is_empty()) {
        events.extend(monitoring_changed(before, after));
    }
    events
}

/// The events of one change. `before` and `after` are the states around the entry that caused it.
#[must_use]
pub fn of_change(change: &Change, before: &State, after: &State, me: NodeId) -> Vec<Event> {
    let view = NodeState { state: after, me };
    match change {
        Change::MemberAdded(..)
        | Change::MemberMoved(..)
        | Change::MemberGone(..)
        | Change::FailoverEnabled(_)
        | Change::Suspended(..)
        | Change::Resumed(_)
        | Change::Dissolved(_) => of_sentinels(change, NodeState { state: before, me }, view),
        Change::PlanOpened(_)
        | Change::ReplicaChosen(..)
        | Change::FailoverLeaderChanged { .. }
        | Change::Switched { .. }
        | Change::PlanClosed { .. } => of_plan(change, before, view),
        Change::Monitored(group) => about_monitored(view, &group.name, |_| monitored(group, view)),
        Change::Removed(group) => {
            let monitored = NodeState { state: before, me }.monitors(&group.name);
            let event = || Event::about(EventName::MonitorEnd, &master_of(group));
            monitored.then(event).into_iter().collect()
        }
        Change::OptionSet(master, option) => about_monitored(view, master, |group| {
            let text = option.event_text();
            let (name, value) = text.split_once(' ').unwrap_or((&text, ""));
            vec![Event::set(&master_of(group), name, &[value])]
        }),
        Change::Reset(master) => about_monitored(view, master, |group| {
            vec![Event::about(EventName::ResetMaster, &master_of(group))]
        }),
        Change::LossAccepted(_)
        | Change::Parked(_)
        | Change::Released(_)
        | Change::Downtime(..)
        | Change::SetAside(..) => servers::of_servers(change, view),
        Change::ReplicaAdded(master, replica) => about_monitored(view, master, |group| {
            vec![Event::about(EventName::Slave, &replica_of(group, replica))]
        }),
        // Epochs rise only with a plan, whose events begin with the new epoch.
        Change::EpochRaised(_) => Vec::new(),
        Change::AddressSet { master, from, to } => about_group(after, master, |group| moved(group, from, to)),
    }
}

/// Events about cluster membership, and about enabling or suspending failover.
fn of_sentinels(change: &Change, before: NodeState<'_>, view: NodeState<'_>) -> Vec<Event> {
    match change {
        Change::MemberAdded(node, member) => about_sentinel(EventName::Sentinel, *node, member, view),
        Change::MemberMoved(node, member, _) => member_moved(*node, member, view),
        Change::MemberGone(node, member) => about_sentinel(EventName::SentinelEnd, *node, member, before),
        Change::FailoverEnabled(master) => about_monitored(view, master, |_| {
            vec![Event::failover_enabled(master, view.state.membership.cluster_id)]
        }),
        // `true` gives the `+` event.
        Change::Suspended(master, Suspension::Paused) => {
            about_monitored(view, master, |_| vec![Event::paused(master, true)])
        }
        Change::Suspended(master, other) => about_monitored(view, master, |_| {
            vec![Event::suspended(master, (*other).into(), true)]
        }),
        Change::Resumed(master) => about_monitored(view, master, |_| {
            let other = before.state.membership.suspended.get(master).copied();
            match other {
                Some(Suspension::Paused) => vec![Event::paused(master, false)],
                other => vec![Event::suspended(master, other.map_or(0, u64::from), false)],
            }
        }),
        // `Dissolved` is not about a master: the node logs it in `actors/gateway.rs`.
        _ => Vec::new(),
    }
}

/// Events about the progress of a failover.
fn of_plan(change: &Change, before: &State, view: NodeState<'_>) -> Vec<Event> {
    let NodeState { state: after, me } = view;
    match change {
        Change::PlanOpened(master) => about_monitored(view, master, |group| plan_opened(group, after, me)),
        Change::ReplicaChosen(master, replica) => about_monitored(view, master, |group| {
            if group
                .plan
                .as_deref()
                .is_none_or(|plan| plan.failover_leader != me)
            {
                return Vec::new();
            }
            let replica = replica_of(group, replica);
            vec![
                Event::about(EventName::SelectedSlave, &replica),
                Event::about(EventName::FailoverStateSendSlaveofNoone, &replica),
            ]
        }),
        Change::FailoverLeaderChanged { master, to, .. } => about_monitored(view, master, |group| {
            failover_leader_changed(group, *to, after, me)
        }),
        Change::Switched {
            master,
            from,
            to,
            failover_leader,
            ..
        } => about_group(after, master, |group| {
            let mut events = match view.monitors(master) {
                true => before_switch(group, (from, to), *failover_leader, before, me),
                false => Vec::new(),
            };
            events.extend(moved(group, from, to));
            if *failover_leader == me {
                events.push(Event::about(
                    EventName::FailoverStateReconfSlaves,
                    &master_of(group),
                ));
            }
            events
        }),
        Change::PlanClosed {
            master,
            failover_leader,
            outcome,
            ..
        } => about_group(after, master, |group| {
            let is_leader = *failover_leader == me;
            let own = is_leader.then(|| plan_closed(group, outcome));
            let summary = summary(group, is_leader).filter(|_| is_leader || view.monitors(master));
            own.into_iter().flatten().chain(summary).collect()
        }),
        _ => Vec::new(),
    }
}

/// Events for the net difference between two states that are not one entry apart. Intermediate steps are not reported.
#[must_use]
pub fn between_states(before: NodeState<'_>, after: NodeState<'_>) -> Vec<Event> {
    let changed: Vec<&Arc<Group>> = match before.me == after.me {
        true => changed_groups(before.state, after.state),
        false => after.state.groups.values().collect(),
    };
    let is_new = |group: &&&Arc<Group>| !before.state.groups.contains_key(&group.name);
    let new = changed.iter().filter(is_new).count();
    let some_are_gone = before.state.groups.len().saturating_add(new) > after.state.groups.len();
    // Avoid scanning what may be hundreds of groups, because most entries produce no event.
    let mut events = match some_are_gone {
        true => no_longer_monitored(before.state.groups.values(), before, after),
        false => no_longer_monitored(as_in(before.state, &changed), before, after),
    };
    for group in changed {
        let name = &group.name;
        match before.state.groups.get(name) {
            Some(known) if before.monitors(name) && after.monitors(name) => {
                events.extend(difference(known, group, before, after));
            }
            _ if after.monitors(name) => events.extend(with_replicas(group, after)),
            Some(known) if known.address != group.address => {
                events.extend(moved(group, &known.address, &group.address));
            }
            _ => {}
        }
    }
    events
}

/// Events for the masters that exist in both states, and that this node has started or stopped monitoring.
fn monitoring_changed(before: NodeState<'_>, after: NodeState<'_>) -> Vec<Event> {
    let changed = changed_groups(before.state, after.state);
    let mut events = no_longer_monitored(as_in(before.state, &changed), before, after);
    for group in changed {
        let name = &group.name;
        if before.state.groups.contains_key(name) && !before.monitors(name) && after.monitors(name) {
            events.extend(with_replicas(group, after));
        }
    }
    events
}

/// The versions of these groups in another state.
fn as_in<'a>(state: &'a State, groups: &[&Arc<Group>]) -> impl Iterator<Item = &'a Arc<Group>> {
    groups.iter().filter_map(|group| state.groups.get(&group.name))
}

fn no_longer_monitored<'a>(
    groups: impl Iterator<Item = &'a Arc<Group>>,
    before: NodeState<'_>,
    after: NodeState<'_>,
) -> Vec<Event> {
    groups
        .filter(|group| before.monitors(&group.name) && !after.monitors(&group.name))
        .map(|group| Event::about(EventName::MonitorEnd, &master_of(group)))
        .collect()
}

/// Events for a master that this node monitors in both states.
fn difference(known: &Group, group: &Group, before: NodeState<'_>, after: NodeState<'_>) -> Vec<Event> {
    let mut events = match known.address == group.address {
        false => moved(group, &known.address, &group.address),
        true => {
            let new = group.replicas.keys().filter(|r| !known.replicas.contains_key(*r));
            new.map(|replica| Event::about(EventName::Slave, &replica_of(group, replica)))
                .collect()
        }
    };
    fn by_id<'a>(view: NodeState<'a>, group: &'a Group) -> BTreeMap<&'a SentinelId, &'a Member> {
        let sentinels = view.sentinels(&group.name);
        sentinels.map(|member| (&member.myid, member)).collect()
    }
    let (was, is) = (by_id(before, known), by_id(after, group));
    let gone = was.iter().filter(|(id, _)| !is.contains_key(*id));
    let added = is.iter().filter(|(id, _)| !was.contains_key(*id));
    let gone = gone.map(|(_, member)| (EventName::SentinelEnd, member));
    let added = added.map(|(_, member)| (EventName::Sentinel, member));
    events.extend(
        gone.chain(added)
            .map(|(name, member)| Event::about(name, &sentinel_of(group, member))),
    );
    events
}

/// The events of a start with state already in the log: `+monitor` for each master, as Sentinel does.
#[must_use]
pub fn startup_events(view: NodeState<'_>) -> Vec<Event> {
    let groups = view
        .state
        .groups
        .values()
        .filter(|group| view.monitors(&group.name));
    groups
        .map(|group| Event::monitor(&master_of(group), group.options.odown_quorum))
        .collect()
}

/// `+sdown` or `-sdown` for another sentinel, once for each master that both monitor, because Sentinel tracks peers per master.
#[must_use]
pub fn sentinel_sdown(member: &Member, down: bool, view: NodeState<'_>) -> Vec<Event> {
    let name = if down {
        EventName::Sdown
    } else {
        EventName::SdownEnd
    };
    let mut members = view.state.members.iter();
    let node = members.find(|(_, known)| known.myid == member.myid);
    node.map(|(node, _)| about_sentinel(name, *node, member, view))
        .unwrap_or_default()
}

/// Returns no events if a later change in the same entry removed the group.
fn about_group(state: &State, master: &MasterName, build: impl FnOnce(&Group) -> Vec<Event>) -> Vec<Event> {
    state
        .groups
        .get(master)
        .map(|group| build(group))
        .unwrap_or_default()
}

/// Like `about_group`, but only if this node monitors the master.
fn about_monitored(
    view: NodeState<'_>,
    master: &MasterName,
    build: impl FnOnce(&Group) -> Vec<Event>,
) -> Vec<Event> {
    match view.monitors(master) {
        true => about_group(view.state, master, build),
        false => Vec::new(),
    }
}

fn master_of(group: &Group) -> InstanceRef {
    InstanceRef::master(&group.name, &group.address)
}

fn replica_of(group: &Group, replica: &HostPort) -> InstanceRef {
    InstanceRef::replica(replica, &group.name, &group.address)
}

fn sentinel_of(group: &Group, member: &Member) -> InstanceRef {
    InstanceRef::sentinel(&member.myid, &member.address, &group.name, &group.address)
}

/// One event for each master that both this node and `member` monitor. The state in `view` must contain the member.
fn about_sentinel(name: EventName, node: NodeId, member: &Member, view: NodeState<'_>) -> Vec<Event> {
    let NodeState { state, me } = view;
    let groups = state.groups.values();
    groups
        .filter(|group| node != me && view.monitors(&group.name) && is_counted(state, me, node, &group.name))
        .map(|group| Event::about(name, &sentinel_of(group, member)))
        .collect()
}

fn member_moved(node: NodeId, member: &Member, view: NodeState<'_>) -> Vec<Event> {
    let NodeState { state, me } = view;
    let both = |group: &&Arc<Group>| view.monitors(&group.name) && is_counted(state, me, node, &group.name);
    let mut groups = state.groups.values().filter(both);
    let Some(first) = groups.next().filter(|_| node != me) else {
        return Vec::new();
    };
    let mut events = vec![Event::sentinel_address_switch(
        &master_of(first),
        &member.address,
        &member.myid,
    )];
    let others = groups.count();
    if others > 0 {
        events.push(Event::sentinel_address_update(
            &sentinel_of(first, member),
            others,
        ));
    }
    events
}

fn monitored(group: &Group, view: NodeState<'_>) -> Vec<Event> {
    let mut events = vec![Event::monitor(&master_of(group), group.options.odown_quorum)];
    let others = view.sentinels(&group.name);
    events.extend(others.map(|member| Event::about(EventName::Sentinel, &sentinel_of(group, member))));
    events
}

/// Events for a master that is new to this node, but already known to the cluster.
fn with_replicas(group: &Group, view: NodeState<'_>) -> Vec<Event> {
    let mut events = monitored(group, view);
    let replicas = group.replicas.keys();
    events.extend(replicas.map(|replica| Event::about(EventName::Slave, &replica_of(group, replica))));
    events
}

fn plan_opened(group: &Group, after: &State, me: NodeId) -> Vec<Event> {
    let Some(plan) = &group.plan else {
        return Vec::new();
    };
    let master = master_of(group);
    let mut events = vec![Event::new_epoch(&group.name, plan.failover_epoch)];
    let is_leader = plan.failover_leader == me;
    if is_leader {
        events.push(Event::about(EventName::TryFailover, &master));
    }
    if let Some(failover_leader) = after.members.get(&plan.failover_leader) {
        events.push(Event::vote_for_leader(
            &group.name,
            &failover_leader.myid,
            plan.failover_epoch,
        ));
    }
    if is_leader {
        events.push(Event::about(EventName::ElectedLeader, &master));
        events.push(Event::about(EventName::FailoverStateSelectSlave, &master));
    }
    events
}

/// The new failover leader reports the phase in which it takes over. The attempt is the same, so `+try-failover` is not repeated.
fn failover_leader_changed(group: &Group, to: NodeId, after: &State, me: NodeId) -> Vec<Event> {
    let Some(plan) = &group.plan else {
        return Vec::new();
    };
    let mut events = Vec::new();
    if let Some(failover_leader) = after.members.get(&to) {
        events.push(Event::vote_for_leader(
            &group.name,
            &failover_leader.myid,
            plan.failover_epoch,
        ));
    }
    if to == me {
        let master = master_of(group);
        events.push(Event::about(EventName::ElectedLeader, &master));
        events.push(match &plan.phase {
            Phase::Opened => Event::about(EventName::FailoverStateSelectSlave, &master),
            Phase::Chosen { replica } => Event::about(
                EventName::FailoverStateSendSlaveofNoone,
                &replica_of(group, replica),
            ),
            Phase::Switched { .. } => Event::about(EventName::FailoverStateReconfSlaves, &master),
        });
    }
    events
}

/// The events that precede `+switch-master`. As in Sentinel, they still name the old address.
fn before_switch(
    group: &Group,
    (from, to): (&HostPort, &HostPort),
    failover_leader: NodeId,
    before: &State,
    me: NodeId,
) -> Vec<Event> {
    if failover_leader == me {
        let promoted = InstanceRef::replica(to, &group.name, from);
        return vec![Event::about(EventName::PromotedSlave, &promoted)];
    }
    let Some(member) = before.members.get(&failover_leader) else {
        return Vec::new();
    };
    let sentinel = InstanceRef::sentinel(&member.myid, &member.address, &group.name, from);
    vec![Event::about(EventName::ConfigUpdateFrom, &sentinel)]
}

/// `+switch-master`, then `+slave` for each replica of the new master, the old one last.
fn moved(group: &Group, from: &HostPort, to: &HostPort) -> Vec<Event> {
    let mut events = vec![Event::switch_master(&group.name, from, to)];
    let others = group.replicas.keys().filter(|replica| *replica != from);
    let old = group.replicas.keys().filter(|replica| *replica == from);
    events.extend(
        others
            .chain(old)
            .map(|replica| Event::about(EventName::Slave, &replica_of(group, replica))),
    );
    events
}

fn plan_closed(group: &Group, outcome: &PlanOutcome) -> Vec<Event> {
    let names: &[EventName] = match outcome {
        PlanOutcome::Done => &[EventName::FailoverEnd],
        PlanOutcome::DoneForTimeout => &[EventName::FailoverEndForTimeout, EventName::FailoverEnd],
        PlanOutcome::NoGoodReplica => &[EventName::FailoverAbortNoGoodSlave],
        PlanOutcome::ReplicaTimeout => &[EventName::FailoverAbortSlaveTimeout],
        PlanOutcome::RevokeTimeout => &[EventName::FailoverAbortMasterTimeout],
        PlanOutcome::MasterReturned => &[EventName::FailoverAbortNotElected],
    };
    names
        .iter()
        .map(|name| Event::about(*name, &master_of(group)))
        .collect()
}

fn summary(group: &Group, is_leader: bool) -> Option<Event> {
    let closed = group.history.last()?;
    let (plan, number) = (&closed.plan, |value: Option<u64>| {
        value.map_or_else(|| "unknown".to_owned(), |value| value.to_string())
    });
    let lost = closed
        .loss_bound_bytes
        .or((!closed.outcome.switched()).then_some(0));
    let fields = format!(
        "epoch={} outcome={} cause={} from={} duration_ms={} loss_bytes={}",
        plan.failover_epoch,
        closed.outcome.name(),
        plan.cause.name(),
        plan.old_address,
        number(plan.duration_ms()),
        number(lost),
    );
    Some(Event::failover_summary(&master_of(group), &fields, is_leader))
}

#[cfg(test)]
#[path = "events_tests.rs"]
mod tests;
