//! Determines which sentinels monitor a master, and which of them acts for a Raft leader that does not.
//!
//! Discovery, repairs and leading a failover need a sentinel's own probes. The Raft leader does this work for the masters that it
//! monitors, and a monitoring sentinel does it for the others. Two sentinels with different connectivity may both take it on,
//! which is safe because each of these tasks may be done twice.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::EvidenceClass;
use sentinel_proto::types::{MasterName, NodeId};

use crate::commit::{Group, Membership, State};
use crate::observe::odown::Opinions;

/// Whether `me` counts the opinion of `node`, which must be a member that monitors the master. Before joining, only `me` counts.
#[must_use]
pub fn is_counted(state: &State, me: NodeId, node: NodeId, master: &MasterName) -> bool {
    if state.is_unjoined() {
        // A node that has not joined monitors every master in its configuration.
        return node == me;
    }
    state.monitors(node, master)
}

/// Whether this node monitors a master.
#[must_use]
pub fn monitors_here(state: &State, me: NodeId, master: &MasterName) -> bool {
    state.groups.contains_key(master) && is_counted(state, me, me, master)
}

/// The masters that other sentinels may monitor in one state than in the other; `None` means all.
#[must_use]
pub fn monitoring_changes(one: &State, other: &State) -> Option<BTreeSet<MasterName>> {
    let key = |m: &Membership| (m.cluster_id, m.dissolved);
    let (of_one, of_other) = (&one.membership, &other.membership);
    let same = key(of_one) == key(of_other) && one.members == other.members;
    let differing = (of_one.monitored_by_all).symmetric_difference(&of_other.monitored_by_all);
    same.then(|| differing.cloned().collect())
}

/// The groups of `after` that differ from `before`, or that other sentinels monitor now.
#[must_use]
pub fn changed_groups<'a>(before: &State, after: &'a State) -> Vec<&'a Arc<Group>> {
    let Some(mut names) = monitoring_changes(before, after) else {
        return after.groups.values().collect();
    };
    names.extend(after.groups_changed_since(before).map(|group| group.name.clone()));
    names.iter().filter_map(|name| after.groups.get(name)).collect()
}

/// The masters affected by the membership differences between two states; `None` means all. Adding, enabling or pausing a master
/// affects only that master.
#[must_use]
pub fn affected_masters(one: &State, other: &State) -> Option<BTreeSet<MasterName>> {
    let mut names = monitoring_changes(one, other)?;
    if Arc::ptr_eq(&one.membership, &other.membership) {
        return Some(names);
    }
    // Destructured in full, so that a new field cannot be overlooked.
    let Membership {
        cluster_id: _,
        dissolved: _,
        monitored_by_all: _,
        expected,
        enabled,
        suspended,
        predecessors,
        banned_keys,
        voter_history,
    } = &*one.membership;
    let of = &other.membership;
    names.extend(enabled.symmetric_difference(&of.enabled).cloned());
    let ever_suspended = suspended.keys().chain(of.suspended.keys());
    names.extend(
        ever_suspended
            .filter(|name| suspended.get(*name) != of.suspended.get(*name))
            .cloned(),
    );
    let same = (expected, predecessors) == (&of.expected, &of.predecessors)
        && (banned_keys, voter_history) == (&of.banned_keys, &of.voter_history);
    same.then_some(names)
}

/// The sentinel that repairs a group between failovers: the Raft leader, or else the first monitoring one that `me` can reach.
#[must_use]
pub fn repairer(
    state: &State,
    me: NodeId,
    raft_leader: Option<NodeId>,
    connected: &BTreeSet<NodeId>,
    master: &MasterName,
) -> Option<NodeId> {
    let raft_leader = raft_leader?;
    if is_counted(state, me, raft_leader, master) {
        return Some(raft_leader);
    }
    state
        .monitoring_members(master)
        .find(|node| *node == me || connected.contains(node))
}

/// The sentinel that also does the repairer's work while the repairer cannot reach the master: the first one that can.
#[must_use]
pub fn stand_in(
    opinions: &Opinions,
    repairer: NodeId,
    me: NodeId,
    connected: &BTreeSet<NodeId>,
) -> Option<NodeId> {
    let (of_repairer, _) = opinions.get(&repairer)?;
    // `Foreign` means that the repairer does reach the master's address, and wants the server there replaced.
    if !of_repairer.down || of_repairer.class == EvidenceClass::Foreign {
        return None;
    }
    let mut in_contact = opinions
        .iter()
        .filter(|(_, (opinion, _))| !opinion.down && opinion.config_epoch == of_repairer.config_epoch);
    in_contact.find_map(|(node, _)| (*node == me || connected.contains(node)).then_some(*node))
}

/// The sentinel to which the Raft leader `me` reassigns a failover: itself, or else the next connected one that monitors the
/// master. They rotate, so one that made no progress is tried again only after all others.
#[must_use]
pub fn successor(
    state: &State,
    me: NodeId,
    failover_leader: NodeId,
    connected: &BTreeSet<NodeId>,
    master: &MasterName,
) -> Option<NodeId> {
    if is_counted(state, me, me, master) {
        return Some(me);
    }
    let reached = |node: &NodeId| connected.contains(node) && *node != failover_leader;
    let later = state
        .monitoring_members(master)
        .find(|node| reached(node) && *node > failover_leader);
    later.or_else(|| state.monitoring_members(master).find(reached))
}

/// The eligible sentinel that sees the most promotable replicas, and their number; `None` if none sees any.
#[must_use]
pub fn sentinel_with_most_candidates(
    opinions: &Opinions,
    is_eligible: impl Fn(NodeId) -> bool,
) -> Option<(NodeId, u32)> {
    let candidates = opinions
        .iter()
        .map(|(node, (opinion, _))| (*node, opinion.promotable_replicas));
    let useful = candidates.filter(|(node, candidates)| *candidates > 0 && is_eligible(*node));
    useful.max_by_key(|(node, candidates)| (*candidates, std::cmp::Reverse(*node)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{monitored_by, name, options, three_nodes};

    fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn an_unjoined_node_monitors_its_configured_masters_and_counts_no_peer() {
        let mut state = three_nodes(options());
        state.membership = Arc::new(Membership::default());
        let me = NodeId(77);
        assert!(monitors_here(&state, me, &name()));
        assert!(!is_counted(&state, me, NodeId(1), &name()));
        assert_eq!(repairer(&state, me, Some(me), &nodes(&[]), &name()), Some(me));
        state.groups = Default::default();
        assert!(!monitors_here(&state, me, &name()));
    }

    #[test]
    fn adding_enabling_or_pausing_affects_one_master_and_changing_members_affects_all() {
        let state = three_nodes(options());
        let changed = |change: fn(&mut State)| {
            let mut other = state.clone();
            change(&mut other);
            (
                affected_masters(&state, &other),
                monitoring_changes(&state, &other).is_none(),
            )
        };
        assert_eq!(changed(|_| {}), (Some(BTreeSet::new()), false));
        let enabled = changed(|s| {
            let enabled = &mut Arc::make_mut(&mut s.membership).enabled;
            if !enabled.insert(name()) {
                *enabled = Default::default();
            }
        });
        assert_eq!(enabled, (Some(BTreeSet::from([name()])), false));
        let paused = changed(|s| {
            (Arc::make_mut(&mut s.membership).suspended).insert(name(), crate::commit::Suspension::Paused);
        });
        let added = changed(|s| {
            Arc::make_mut(&mut s.membership).monitored_by_all.insert(name());
        });
        assert_eq!((&paused, &added), (&enabled, &enabled));
        let voters = changed(|s| Arc::make_mut(&mut s.membership).voter_history.clear());
        let cluster_id = changed(|s| Arc::make_mut(&mut s.membership).cluster_id = 99);
        let members = changed(|s| s.members.clear());
        assert_eq!((cluster_id, members), ((None, true), (None, true)));
        assert!(!voters.1);
    }

    #[test]
    fn the_repairer_is_the_raft_leader_or_the_first_reachable_monitoring_sentinel() {
        let mut state = three_nodes(options());
        let (me, all) = (NodeId(3), nodes(&[1, 2]));
        let of = |state: &State, raft_leader: u64, connected: &BTreeSet<NodeId>| {
            repairer(state, me, Some(NodeId(raft_leader)), connected, &name())
        };
        assert_eq!(
            of(&state, 1, &nodes(&[])),
            Some(NodeId(1)),
            "a leader needs no link"
        );
        monitored_by(&mut state, &[2, 3]);
        assert_eq!(of(&state, 1, &all), Some(NodeId(2)));
        assert_eq!(of(&state, 1, &nodes(&[1])), Some(me));
        assert_eq!(repairer(&state, me, None, &all, &name()), None);
        monitored_by(&mut state, &[]);
        assert_eq!(of(&state, 1, &all), None);
    }

    #[test]
    fn failover_leaders_rotate() {
        let mut state = three_nodes(options());
        let (me, all) = (NodeId(1), nodes(&[2, 3]));
        assert_eq!(successor(&state, me, NodeId(2), &all, &name()), Some(me));
        monitored_by(&mut state, &[2, 3]);
        assert_eq!(successor(&state, me, NodeId(2), &all, &name()), Some(NodeId(3)));
        assert_eq!(successor(&state, me, NodeId(3), &all, &name()), Some(NodeId(2)));
        assert_eq!(successor(&state, me, NodeId(2), &nodes(&[2]), &name()), None);
    }
}
