//! The state that a group of one begins with.

use std::sync::Arc;

use sentinel_proto::types::NodeId;

use super::apply_members::admit;
use super::state::{Member, Membership, State};

/// Groups that one was made anew from, remembered.
const PREDECESSORS_KEPT: usize = 64;

/// The first state of a new group: the settings of a lone node, with that node as the only member.
#[must_use]
pub fn founded(settings: &State, gid: u64, node: NodeId, member: &Member) -> State {
    let lone = &settings.membership;
    let mut state = settings.clone();
    state.members.clear();
    state.membership = Arc::new(Membership {
        gid,
        expected: lone.expected.clone(),
        watched_by_all: lone.watched_by_all.clone(),
        ..Membership::default()
    });
    admit(&mut state, node, member);
    state
}

/// The first state of a group that is made anew by one of its two voters: everything that it held, also what is not known to
/// be committed, with that node under its new raft id as the only member. What was settled and suspended stays so.
#[must_use]
pub fn refounded(held: &State, gid: u64, node: NodeId, member: &Member) -> State {
    let mut state = held.clone();
    state.members.clear();
    state.recovery.unstored_sync = None;
    let membership = Arc::make_mut(&mut state.membership);
    membership.predecessors.push(membership.gid);
    if membership.predecessors.len() > PREDECESSORS_KEPT {
        membership.predecessors.remove(0);
    }
    membership.gid = gid;
    membership.dissolved = None;
    membership.voters.clear();
    admit(&mut state, node, member);
    state
}

/// A sentinel's own settings, with the changes that a cluster acknowledged before it gave way to another.
#[must_use]
pub fn carried_over(mut settings: State, left: &State) -> State {
    for group in left.groups.values() {
        if let Some(own) = settings.groups.get_mut(&group.name) {
            Arc::make_mut(own).options = group.options.clone();
        } else if left.membership.watched_by_all.contains(&group.name) {
            settings.groups.insert(
                group.name.clone(),
                Arc::new(super::Group {
                    ledger: None,
                    ..super::Group::clone(group)
                }),
            );
            Arc::make_mut(&mut settings.membership)
                .watched_by_all
                .insert(group.name.clone());
        }
    }
    settings
}
