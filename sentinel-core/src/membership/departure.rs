//! Decides when a member leaves or rebuilds a cluster that has ended, has removed it, or cannot elect a Raft leader.
//!
//! These are R7, R10 and R16 in docs/dev/MEMBERSHIP.md. A cluster is half-formed if it has never enabled failover.
//! A statement is the description of itself that a peer sends. Of two clusters, the one with the smaller rank has precedence.
//! Each `Mutant` check is a deliberate fault for the simulator to detect, and is false in production.

use std::collections::BTreeSet;

use sentinel_proto::peer::{LeaveReason, Statement};
use sentinel_proto::types::NodeId;

use super::knowledge::Knowledge;
use super::mutants::Mutant;
use super::phase::Transition;
use super::presence::Gone;
use super::succession::member_knows_leader;
use super::{GONE_MS, MAX_STEP_GAP_MS, OUTSIDER_WAIT_MS};
use crate::time::MonoTime;

/// A half-formed cluster is left when a connected majority elects nobody for this long.
pub(super) const STALEMATE_MS: u64 = 60_000;

/// Measures for how long a majority has been connected without a Raft leader. A lost disk can cause this, if it held a vote that
/// another member's log makes necessary.
#[derive(Debug, Default)]
pub(super) struct Stalemate {
    since: Option<MonoTime>,
    checked_at: MonoTime,
}

impl Stalemate {
    fn has_lasted(&mut self, known: &Knowledge, now: MonoTime) -> bool {
        let holds =
            known.raft.raft_leader.is_none() && known.raft.config.is_majority(&known.connected_members());
        let unbroken = self
            .since
            .filter(|_| now.ms_since(self.checked_at) < MAX_STEP_GAP_MS);
        (self.since, self.checked_at) = (holds.then(|| unbroken.unwrap_or(now)), now);
        self.since
            .is_some_and(|since| now.ms_since(since) >= STALEMATE_MS)
            && !known.mutants.has(Mutant::NeverStuck)
    }
}

/// Leaves if the cluster has ended, or this node has been removed or has lost log entries.
pub(super) fn if_ended_or_removed(known: &Knowledge, now: MonoTime) -> Option<Transition> {
    let raft = &known.raft;
    // R16: a node whose log was rolled back may have forgotten a vote.
    if raft.is_reverted || raft.state.membership.banned_keys.contains(&known.local.key) {
        return Some(Transition::Leave(LeaveReason::Removed));
    }
    // Knowing the password must not be enough to end a working cluster.
    let believes_anybody = !raft.has_log || known.leaderless_ms(now) >= GONE_MS;
    let believed = known
        .trusted(now)
        .filter(|(key, _)| believes_anybody || raft.state.members.values().any(|member| member.key == *key));
    let reasons = believed.filter_map(|(_, peer)| {
        let statement = &peer.statement;
        let has_left = |why| {
            statement
                .former_memberships
                .iter()
                .any(|left| left.cluster_id == raft.cluster_id && left.why == why)
        };
        // An automatic successor has a larger rank, and R19 decides between the two.
        let is_successor = succeeds(statement, raft.cluster_id)
            && (statement.rank <= raft.rank || !raft.has_log && !member_knows_leader(known, now));
        if is_successor || has_left(LeaveReason::Rebuilt) {
            return Some(LeaveReason::SuccessorSeen);
        }
        (has_left(LeaveReason::Dissolved) && raft.state.membership.dissolved.is_none())
            .then_some(LeaveReason::Dissolved)
    });
    reasons.last().map(Transition::Leave)
}

fn succeeds(statement: &Statement, cluster_id: u64) -> bool {
    statement
        .cluster
        .as_ref()
        .is_some_and(|cluster| cluster.predecessors.contains(&cluster_id))
}

/// R10: rebuilds the cluster if the other of two voters is gone.
pub(super) fn if_partner_is_gone(known: &Knowledge, now: MonoTime) -> Option<Transition> {
    let (raft, voters) = (&known.raft, known.raft.config.voters());
    if known.mutants.has(Mutant::NoRebuild) || !voters.contains(&raft.raft_id) || voters.len() != 2 {
        return None;
    }
    if known
        .trusted(now)
        .any(|(_, peer)| succeeds(&peer.statement, raft.cluster_id))
    {
        return None;
    }
    let partner = *voters.iter().find(|node| **node != raft.raft_id)?;
    // If the partner never voted beside a third node, every committed entry is in this log.
    if !known
        .voter_history()
        .all(|set| !set.contains(&partner) || set.is_subset(&voters))
    {
        return None;
    }
    let address = &raft.state.members.get(&partner)?.address;
    // A living partner must not be able to reach the same conclusion, as it could if the two had swapped addresses.
    let is_certain = |gone: &Gone| {
        *gone != Gone::Replaced || (!known.is_own_address(address) && known.would_hear(partner, now))
    };
    let gone = known.gone(partner, now).filter(is_certain)?;
    let never_acted = raft.dissolve_in_log && !raft.enable_in_log
        || gone == Gone::Left(LeaveReason::HalfFormed) && raft.state.membership.enabled.is_empty();
    Some(match never_acted {
        true => Transition::Leave(LeaveReason::HalfFormed),
        false => Transition::Rebuild(address.clone()),
    })
}

/// R7: leaves a cluster that never enabled failover and cannot continue.
pub(super) fn if_half_formed(
    known: &Knowledge,
    stalemate: &mut Stalemate,
    now: MonoTime,
) -> Option<Transition> {
    let (raft, is_stalemate) = (&known.raft, stalemate.has_lasted(known, now));
    let may_be_slow = raft.config.is_majority(&known.connected_members()) || member_knows_leader(known, now);
    let timeout_ms = if may_be_slow { GONE_MS } else { OUTSIDER_WAIT_MS };
    if known.leaderless_ms(now) < timeout_ms || known.mutants.has(Mutant::NeverLeave) {
        return None;
    }
    let members = || {
        known
            .peers
            .statements()
            .filter(|statement| statement.cluster_id == raft.cluster_id)
    };
    let has_enabled = |statement: &Statement| statement.masters.values().any(|about| about.enabled);
    let has_enable_in_log = |statement: &Statement| {
        statement
            .cluster
            .as_ref()
            .is_some_and(|cluster| cluster.enable_in_log)
    };
    let is_enabled = !raft.state.membership.enabled.is_empty() || members().any(has_enabled);
    let may_be_enabled = raft.enable_in_log
        || members().any(|statement| has_enable_in_log(statement) || has_enabled(statement));
    let leaves = !may_be_enabled
        && (is_stalemate || never_had_three_voters(known) || survivors_are_no_majority(known, now))
        || !is_enabled && is_abandoned(known, now)
        || known.mutants.has(Mutant::LeaveAny);
    leaves.then_some(Transition::Leave(LeaveReason::HalfFormed))
}

/// Whether every configuration has at most two voters, counting this node.
fn never_had_three_voters(known: &Knowledge) -> bool {
    known.voter_history().all(|mut voters| {
        voters.insert(known.raft.raft_id);
        voters.len() <= 2
    })
}

/// Whether so many voters have left under R7 that no majority remains. None of them had an `EnableFailover`, so none was committed.
fn is_abandoned(known: &Knowledge, now: MonoTime) -> bool {
    let voters = known.raft.config.voters();
    let remains = |node: &NodeId| known.gone(*node, now) != Some(Gone::Left(LeaveReason::HalfFormed));
    !voters.is_empty()
        && !known
            .raft
            .config
            .is_majority(&voters.iter().copied().filter(remains).collect())
}

/// Whether the connected voters are no majority, and the others cannot commit anything: they are gone, or were lost during a
/// change of voters that needs both sides. A connected voter with a newer log decides first.
fn survivors_are_no_majority(known: &Knowledge, now: MonoTime) -> bool {
    let raft = &known.raft;
    let is_survivor = |node: &NodeId| *node == raft.raft_id || known.gone(*node, now).is_none();
    let survivors: BTreeSet<NodeId> = raft.config.voters().into_iter().filter(is_survivor).collect();
    let is_here = |node: &NodeId| {
        let peer = raft
            .state
            .members
            .get(node)
            .and_then(|member| known.peers.get(&member.key));
        peer.map(|peer| &peer.statement).is_some_and(|statement| {
            let is_newer = statement
                .cluster
                .as_ref()
                .is_some_and(|cluster| cluster.last_log_id > raft.last_entry);
            statement.cluster_id == raft.cluster_id && statement.raft_id == *node && !is_newer
        })
    };
    let (here, others): (BTreeSet<NodeId>, BTreeSet<NodeId>) =
        (raft.config.voters().into_iter()).partition(|node| *node == raft.raft_id || is_here(node));
    let is_lost = others.is_disjoint(&survivors) && !raft.config.is_majority(&survivors);
    let is_stuck = raft.config.old.as_ref().is_some_and(|old| {
        old.intersection(&others).count() * 2 <= old.len() && others.is_disjoint(&known.connected_members())
    });
    is_lost || is_stuck && !raft.config.is_majority(&here)
}
