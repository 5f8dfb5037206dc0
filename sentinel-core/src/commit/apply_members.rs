//! Applies the commands and Raft configurations that change the sentinel cluster: its members, the sentinels that it still
//! expects, and the masters for which failover is enabled or suspended.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::types::{HostPort, MasterName, NodeId, PublicKey, SentinelId};

use super::change::Change;
use super::command::{Command, Rejection};
use super::state::{Expected, MAX_BANNED_KEYS, MAX_VOTER_HISTORY, Member, Membership, State, Suspension};

pub(super) fn apply_members(state: &mut State, command: &Command) -> Result<Vec<Change>, Rejection> {
    match command {
        Command::SetMember { node, myid, address } => {
            let member = Member::without_key(myid.clone(), address.clone());
            Ok(admit(state, *node, &member))
        }
        Command::Admit { node, member } => Ok(admit(state, *node, member)),
        Command::Expect { sentinels } => Ok(expect(state, sentinels)),
        Command::ExpectedArrived { sentinels } => {
            let met: BTreeSet<&Expected> = sentinels.iter().collect();
            stop_expecting(state, |e| met.contains(e));
            Ok(Vec::new())
        }
        Command::EnableFailover { master } => enable_failover(state, master),
        Command::Suspend { master, other } => suspend(state, master, *other),
        Command::Resume { master } => resume(state, master),
        Command::Dissolve { into } => dissolve(state, *into),
        Command::BanKey { node: _, key } => Ok(ban_key(state, *key)),
        Command::Unexpect { myid, address } => Ok(unexpect(state, myid.as_ref(), address)),
        Command::RaiseLogVersion { version } => {
            if state.log_version < super::PAUSE_SINCE && *version >= super::PAUSE_SINCE {
                super::write_fence::follow_upgrade(state);
            }
            state.log_version = state.log_version.max(*version);
            Ok(Vec::new())
        }
        Command::MonitorByAll { master } => monitor_by_all(state, master),
        Command::SyncStored(index) => {
            state.recovery.unstored_sync.take_if(|since| since == index);
            Ok(Vec::new())
        }
        _ => Err(Rejection::WrongPhase),
    }
}

fn membership_mut(state: &mut State) -> &mut Membership {
    Arc::make_mut(&mut state.membership)
}

/// Checks for a match first, to avoid copying the shared set needlessly.
pub(super) fn stop_expecting(state: &mut State, matches: impl Fn(&Expected) -> bool) {
    if state.membership.expected.iter().any(&matches) {
        Arc::make_mut(&mut membership_mut(state).expected).retain(|e| !matches(e));
    }
}

/// Records a member, and stops expecting any sentinel with its ID or address.
pub(super) fn admit(state: &mut State, node: NodeId, member: &Member) -> Vec<Change> {
    stop_expecting(state, |e| e.matches(&member.myid, &member.address));
    match state.members.insert(node, member.clone()) {
        None => vec![Change::MemberAdded(node, member.clone())],
        Some(before) if before.address != member.address => {
            vec![Change::MemberMoved(node, member.clone(), before.address)]
        }
        Some(_) => Vec::new(),
    }
}

fn expect(state: &mut State, sentinels: &[Expected]) -> Vec<Change> {
    let is_member = |e: &&Expected| state.members.values().any(|m| e.matches(&m.myid, &m.address));
    let known = |e: &&Expected| {
        let mut expected = state.membership.expected_for(&e.master);
        expected.any(|k| k.address == e.address || (k.myid.is_some() && k.myid == e.myid))
    };
    let mut added = BTreeSet::new();
    let new = sentinels.iter().filter(|e| !is_member(e) && !known(e));
    let new = new.filter(|e| added.insert((&e.master, &e.address)));
    let new: Vec<Expected> = new.cloned().collect();
    if !new.is_empty() {
        Arc::make_mut(&mut membership_mut(state).expected).extend(new);
    }
    Vec::new()
}

fn enable_failover(state: &mut State, master: &MasterName) -> Result<Vec<Change>, Rejection> {
    if !state.groups.contains_key(master) {
        return Err(Rejection::NoSuchMaster);
    }
    if state.membership.enabled.contains(master) {
        return Ok(Vec::new());
    }
    membership_mut(state).enabled.insert(master.clone());
    Ok(vec![Change::FailoverEnabled(master.clone())])
}

pub(super) fn suspend(
    state: &mut State,
    master: &MasterName,
    other: Suspension,
) -> Result<Vec<Change>, Rejection> {
    if !state.membership.enabled.contains(master) {
        return Err(Rejection::NotEnabled);
    }
    // Only an automatic recovery can leave a predecessor running.
    let is_ended = |cluster_id| {
        !state.supports(super::apply::RECOVERY_SINCE) && state.membership.predecessors.contains(&cluster_id)
    };
    if let Suspension::ForCluster(other) = other
        && (other == state.membership.cluster_id || is_ended(other))
    {
        return Err(Rejection::Stale(format!(
            "cluster {other:016x} is this cluster or its predecessor"
        )));
    }
    // A pause or a suspension outlasts the wait for a merge.
    if state
        .membership
        .suspended
        .get(master)
        .is_some_and(|suspended_for| *suspended_for != Suspension::Merging)
    {
        return Ok(Vec::new());
    }
    membership_mut(state).suspended.insert(master.clone(), other);
    Ok(vec![Change::Suspended(master.clone(), other)])
}

pub(super) fn resume(state: &mut State, master: &MasterName) -> Result<Vec<Change>, Rejection> {
    if !state.membership.suspended.contains_key(master) {
        return Err(Rejection::WrongPhase);
    }
    membership_mut(state).suspended.remove(master);
    Ok(vec![Change::Resumed(master.clone())])
}

fn dissolve(state: &mut State, into: u64) -> Result<Vec<Change>, Rejection> {
    if !state.membership.enabled.is_empty() {
        return Err(Rejection::FailoverEnabled);
    }
    membership_mut(state).dissolved = Some(into);
    Ok(vec![Change::Dissolved(into)])
}

/// Bans a key. The member's record stays until the Raft configuration drops it, so the removal can be retried.
fn ban_key(state: &mut State, key: PublicKey) -> Vec<Change> {
    let removed = &mut membership_mut(state).banned_keys;
    if !key.is_none() && !removed.contains(&key) {
        removed.push_back(key);
        while removed.len() > MAX_BANNED_KEYS {
            removed.pop_front();
        }
    }
    Vec::new()
}

fn unexpect(state: &mut State, myid: Option<&SentinelId>, address: &HostPort) -> Vec<Change> {
    let matches = |e: &Expected| (myid.is_some() && e.myid.as_ref() == myid) || e.address == *address;
    stop_expecting(state, matches);
    Vec::new()
}

fn monitor_by_all(state: &mut State, master: &MasterName) -> Result<Vec<Change>, Rejection> {
    if !state.groups.contains_key(master) {
        return Err(Rejection::NoSuchMaster);
    }
    if !state.membership.monitored_by_all.contains(master) {
        membership_mut(state).monitored_by_all.insert(master.clone());
    }
    Ok(Vec::new())
}

fn remove_members(state: &mut State, is_gone: impl Fn(NodeId) -> bool) -> Vec<Change> {
    let nodes: Vec<NodeId> = state
        .members
        .keys()
        .copied()
        .filter(|node| is_gone(*node))
        .collect();
    let removed = nodes
        .into_iter()
        .filter_map(|node| Some((node, state.members.remove(&node)?)));
    removed
        .map(|(node, member)| Change::MemberGone(node, member))
        .collect()
}

/// Applies a Raft configuration, and deletes the records of members that are not in it. In a joint configuration, `voters` is the
/// union of both halves.
pub fn apply_raft_config(
    state: &mut State,
    voters: &BTreeSet<NodeId>,
    learners: &BTreeSet<NodeId>,
) -> Vec<Change> {
    if state.membership.dissolved.is_some() {
        return Vec::new();
    }
    let history = &state.membership.voter_history;
    if !history.contains(voters) && history.len() < MAX_VOTER_HISTORY {
        membership_mut(state).voter_history.push(voters.clone());
    }
    remove_members(state, |node| !voters.contains(&node) && !learners.contains(&node))
}

#[cfg(test)]
#[path = "apply_members_tests.rs"]
mod tests;
