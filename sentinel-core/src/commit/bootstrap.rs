//! Derives the state that a sentinel starts with when it bootstraps, rebuilds or leaves a cluster.
//!
//! A sentinel that has not joined a cluster keeps a local `State`, called its settings.
//! Two clusters are branches if an automatic recovery has left both running. A stamp names the log entry that last changed a setting.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::types::{MasterName, NodeId};

use super::apply_members::admit;
use super::provenance::{Departure, Provenance, Stamp};
use super::state::{Member, Membership, State, Suspension};

/// The maximum number of predecessor cluster IDs that a rebuilt cluster remembers.
const PREDECESSORS_KEPT: usize = 64;

/// The first state of a new cluster: the settings of an unjoined node, with that node as the only member.
#[must_use]
pub fn bootstrapped(settings: &State, cluster_id: u64, node: NodeId, member: &Member) -> State {
    let unjoined = &settings.membership;
    let mut state = settings.clone();
    state.members.clear();
    state.provenance = Arc::default();
    state.membership = Arc::new(Membership {
        cluster_id,
        expected: unjoined.expected.clone(),
        monitored_by_all: unjoined.monitored_by_all.clone(),
        ..Membership::default()
    });
    admit(&mut state, node, member);
    state
}

/// The first state of a cluster that a surviving member rebuilds from all its entries, committed or not. That node is the only
/// member, under its new Raft ID. Masters stay enabled or suspended as they were.
///
/// `committed` is the last index that is known to be committed. The old cluster may replace the entries after it.
#[must_use]
pub fn rebuilt(
    (survivor, committed): (&State, u64),
    cluster_id: u64,
    node: NodeId,
    member: &Member,
) -> State {
    let mut state = survivor.clone();
    state.members.clear();
    state.recovery.unstored_sync = None;
    Arc::make_mut(&mut state.provenance)
        .included
        .insert(survivor.membership.cluster_id, committed);
    restamp_tail(&mut state, (survivor.membership.cluster_id, committed));
    let membership = Arc::make_mut(&mut state.membership);
    membership.predecessors.push(membership.cluster_id);
    if membership.predecessors.len() > PREDECESSORS_KEPT {
        membership.predecessors.remove(0);
    }
    membership.cluster_id = cluster_id;
    membership.dissolved = None;
    membership.voter_history.clear();
    admit(&mut state, node, member);
    state
}

/// The old cluster may never commit the tail of its log, so those changes are stamped as inherited.
fn restamp_tail(state: &mut State, (old, committed): (u64, u64)) {
    let is_uncommitted = |stamp: &Stamp| stamp.cluster_id == old && stamp.index > committed;
    for group in state
        .groups
        .values_mut()
        .filter(|group| group.stamps.values().any(is_uncommitted))
    {
        let super::Group { name, stamps, .. } = Arc::make_mut(group);
        for (setting, stamp) in stamps.iter_mut().filter(|(_, stamp)| is_uncommitted(stamp)) {
            *stamp = stamp.inherited(name, setting);
            let included = &mut Arc::make_mut(&mut state.provenance).included;
            included.insert(stamp.cluster_id, stamp.index);
        }
    }
}

/// A sentinel's own settings, with the changes that a cluster acknowledged before it gave way to another.
#[must_use]
pub fn carried_over(mut settings: State, former: &State) -> State {
    for group in former.groups.values() {
        if let Some(own) = settings.groups.get_mut(&group.name) {
            Arc::make_mut(own).options = group.options.clone();
        } else if former.membership.monitored_by_all.contains(&group.name) {
            settings.groups.insert(
                group.name.clone(),
                Arc::new(super::Group {
                    ledger: None,
                    ..super::Group::clone(group)
                }),
            );
            Arc::make_mut(&mut settings.membership)
                .monitored_by_all
                .insert(group.name.clone());
        }
    }
    settings
}

/// The settings of a sentinel that leaves its cluster for another branch of it. They keep that cluster's masters, so that the
/// sentinel still reports them to clients, and can hand them over even after a restart.
#[must_use]
pub fn departed(mut settings: State, (former, committed): (&State, u64)) -> State {
    let (membership, groups) = (&former.membership, || former.groups.values());
    if former.is_unjoined() {
        return settings;
    }
    let unjoined = |group: &Arc<super::Group>| super::Group {
        plan: None,
        ledger: None,
        ..super::Group::clone(group)
    };
    // The cluster may not have imported this sentinel's file yet.
    let is_own = |own: &&Arc<super::Group>| {
        let is_newer = |group: &Arc<super::Group>| {
            own.config_epoch > group.config_epoch && !membership.enabled.contains(&own.name)
        };
        former.groups.get(&own.name).is_none_or(is_newer)
    };
    let file_masters: BTreeSet<MasterName> = settings
        .groups
        .values()
        .filter(is_own)
        .map(|group| group.name.clone())
        .collect();
    for group in groups().filter(|group| !file_masters.contains(&group.name)) {
        settings
            .groups
            .insert(group.name.clone(), Arc::new(unjoined(group)));
    }
    settings.current_epoch = former.current_epoch;
    Arc::make_mut(&mut settings.membership).monitored_by_all = membership.monitored_by_all.clone();
    let mut included: BTreeMap<u64, u64> = membership
        .predecessors
        .iter()
        .map(|cluster_id| (*cluster_id, 0))
        .collect();
    included.extend(&former.provenance.included);
    included.insert(membership.cluster_id, committed);
    let paused = membership
        .suspended
        .iter()
        .filter(|(_, suspended_for)| **suspended_for == Suspension::Paused);
    let departure = Some(Departure {
        cluster_id: membership.cluster_id,
        file_masters,
        sync_masters: groups()
            .filter(|group| group.ledger.is_some())
            .map(|group| group.name.clone())
            .collect(),
        paused: paused.map(|(name, _)| name.clone()).collect(),
    });
    settings.provenance = Arc::new(Provenance { included, departure });
    restamp_tail(&mut settings, (membership.cluster_id, committed));
    settings
}
