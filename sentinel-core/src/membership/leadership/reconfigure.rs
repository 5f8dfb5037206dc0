//! Adds, promotes, replaces and retires members, one Raft configuration change at a time (R3, R9 and R15 in docs/dev/MEMBERSHIP.md).

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::types::{NodeId, PublicKey};

use super::reports::Reports;
use crate::commit::{Command, Member};
use crate::membership::knowledge::Knowledge;
use crate::membership::output::Output;
use crate::membership::peers::Peer;
use crate::membership::presence::Absences;
use crate::membership::types::{ConfigChange, Dialled, Topic};
use crate::membership::{GONE_MS, IN_FLIGHT_ENTRIES, MAX_MEMBERS, MAX_VOTERS, REPLACE_MS, admission};
use crate::time::MonoTime;

/// A learner is connected for this long before it becomes a voter.
const PROMOTE_MS: u64 = 1_000;
/// An even number of voters drops one that has been unreachable for this long.
const DEMOTE_MS: u64 = 5_000;
/// A learner that has been unreachable for this long is forgotten.
const FORGET_MS: u64 = 3_600_000;

pub(super) fn step(known: &Knowledge, absences: &Absences, reports: &Reports, out: &mut Output<'_>) {
    let (raft, config, now) = (&known.raft, &known.raft.config, out.now);
    // Without a majority, a change would hang and block the next one.
    if out.pending.change.is_some() || !config.committed || !config.is_majority(&reports.connected) {
        return;
    }
    // Applying a configuration deletes the records of newcomers that are not in it.
    if raft.state.last_applied < config.index {
        return;
    }
    let change = if config.old.is_some() {
        // Normally the change that began the joint configuration also ends it.
        (known.config_age_ms(now) >= PROMOTE_MS).then_some(ConfigChange::FinishJoint)
    } else if let Some(voter) = voter_to_demote(known, absences, now) {
        Some(ConfigChange::Demote(voter))
    } else if let Some((key, peer)) = newcomer(known, now) {
        admit(known, key, peer, out)
    } else {
        config
            .learners
            .iter()
            .find_map(|learner| change_for(known, absences, *learner, now))
    };
    if let Some(change) = change {
        out.change(change, config.index);
    }
}

/// An absent voter out of an even number of voters, once it refuses connections or has been unreachable for a while.
fn voter_to_demote(known: &Knowledge, absences: &Absences, now: MonoTime) -> Option<NodeId> {
    let voter = absences.surplus_voter(&known.raft.config)?;
    let dialled = known
        .raft
        .state
        .members
        .get(&voter)
        .and_then(|member| known.peers.dialled(&member.address));
    (matches!(dialled, Some(Dialled::Failed(_))) || now.ms_since(absences.since(voter)?) >= DEMOTE_MS)
        .then_some(voter)
}

/// A node that has entered this cluster, but lacks a member record or a place in the configuration.
fn newcomer(known: &Knowledge, now: MonoTime) -> Option<(PublicKey, &Peer)> {
    let raft = &known.raft;
    if raft.config.members().len() >= MAX_MEMBERS {
        return None;
    }
    known.trusted(now).find(|(key, peer)| {
        let (statement, node) = (&peer.statement, peer.statement.raft_id);
        let record = raft.state.members.get(&node);
        statement.cluster_id == raft.cluster_id
            && node != raft.raft_id
            && !(raft.config.has(node) && record.is_some())
            // An older release could not read the log.
            && statement.version >= raft.state.log_version
            // A peer can claim to have entered without being admitted, or claim another member's Raft ID.
            && admission::objection(known, *key, peer, now).is_none()
            && record.is_none_or(|member| member.key == *key)
    })
}

/// Commits the newcomer's record first, so that all members know its key, and then adds it as a learner.
fn admit(known: &Knowledge, key: PublicKey, peer: &Peer, out: &mut Output<'_>) -> Option<ConfigChange> {
    let (statement, node) = (&peer.statement, peer.statement.raft_id);
    if known.raft.state.members.contains_key(&node) {
        return Some(ConfigChange::AddLearner(node));
    }
    let monitored = statement.masters.iter().filter(|(_, about)| about.monitored);
    let member = Box::new(Member {
        myid: statement.myid.clone(),
        address: peer.address.clone(),
        key,
        monitors: Arc::new(monitored.map(|(name, _)| name.clone()).collect()),
        monitors_all: statement.monitors_all,
    });
    out.propose(Topic::Admit(node), vec![Command::Admit { node, member }]);
    None
}

fn change_for(
    known: &Knowledge,
    absences: &Absences,
    learner: NodeId,
    now: MonoTime,
) -> Option<ConfigChange> {
    let raft = &known.raft;
    // A learner without a record cannot be reached. If it still runs, it joins again.
    let is_wanted = |member: &&Member| {
        known.gone(learner, now).is_none() && !should_forget(known, absences.since(learner), member, now)
    };
    let Some(member) = raft.state.members.get(&learner).filter(is_wanted) else {
        return Some(ConfigChange::RemoveLearner(learner));
    };
    let peer = known.peers.get(&member.key)?;
    let is_stable = (peer.statement.cluster_id, peer.statement.raft_id) == (raft.cluster_id, learner)
        && now.ms_since(peer.since) >= PROMOTE_MS;
    let is_caught_up = |at: &u64| {
        *at >= raft.committed
            || *at >= raft.config.index && at.saturating_add(IN_FLIGHT_ENTRIES) >= raft.committed
    };
    // The sentinel that it was to replace has answered again, so the two files share a `myid`.
    let has_same_myid = |voter: &Member| {
        voter.myid == member.myid
            && voter.key != member.key
            && (voter.key == known.local.key || known.peers.contains(&voter.key))
    };
    let has_duplicate_id = raft
        .config
        .new
        .iter()
        .filter_map(|node| raft.state.members.get(node))
        .any(has_same_myid);
    if !is_stable || has_duplicate_id || !raft.matched.get(&learner).is_some_and(is_caught_up) {
        return None;
    }
    let (replaced, doubtful) = predecessors(known, member, now);
    // A promotion would make the number of voters odd, and the absent one would stay.
    if let Some(absent) = absences
        .surplus_voter(&raft.config)
        .filter(|_| replaced.is_empty())
    {
        return Some(ConfigChange::Demote(absent));
    }
    let has_room = raft.config.new.len() < MAX_VOTERS || !replaced.is_empty();
    (has_room && doubtful.is_empty()).then_some(ConfigChange::Promote(learner, replaced))
}

/// Whether an absent learner has been absent for an hour, has a successor, or takes the last free place.
fn should_forget(known: &Knowledge, absent_since: Option<MonoTime>, learner: &Member, now: MonoTime) -> bool {
    let members = &known.raft.state.members;
    absent_since.is_some_and(|since| {
        let mut present = known
            .connected_members()
            .into_iter()
            .filter_map(|node| members.get(&node));
        now.ms_since(since) >= FORGET_MS
            || members.len() >= MAX_MEMBERS
            || present.any(|member| {
                member.key == learner.key || member.address == learner.address || member.myid == learner.myid
            })
    })
}

/// R9: the voters that a newcomer replaces, and those that it will replace if they stay silent.
///
/// This waits much less than R7 and R10 do. A majority commits the change, so a mistake only makes a moved voter join again.
/// A longer wait would lose the majority in a rolling restart on empty volumes.
fn predecessors(known: &Knowledge, newcomer: &Member, now: MonoTime) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
    let raft = &known.raft;
    let (mut replaced, mut doubtful) = (BTreeSet::new(), BTreeSet::new());
    let voters = raft.config.new.iter().filter(|node| **node != raft.raft_id);
    for (node, voter) in voters.filter_map(|node| Some((*node, raft.state.members.get(node)?))) {
        let shares_identity = voter.address == newcomer.address || voter.myid == newcomer.myid;
        let silent_ms = known.silent_ms(voter.key, now);
        let answers_for_it = voter.myid == newcomer.myid
            || known.peers.dialled(&voter.address) == Some(&Dialled::Key(newcomer.key));
        if voter.key == newcomer.key {
            replaced.insert(node);
        } else if shares_identity && !known.peers.contains(&voter.key) {
            match silent_ms >= GONE_MS || answers_for_it && silent_ms >= REPLACE_MS {
                true => replaced.insert(node),
                false => doubtful.insert(node),
            };
        }
    }
    (replaced, doubtful)
}
