//! R6 and R8: when two clusters meet, one yields.

use sentinel_proto::peer::MetGroup;

use super::reports::Reports;
use crate::membership::knowledge::Knowledge;
use crate::membership::mutants::Mutant;
use crate::membership::output::Output;
use crate::membership::types::Topic;
use crate::replicated::Command;

/// R6: a cluster with nothing settled merges into one that is settled or has precedence. Returns whether it is doing so.
pub(super) fn dissolve(known: &Knowledge, reports: &Reports, out: &mut Output<'_>) -> bool {
    let raft = &known.raft;
    if raft.settle_in_log && !known.mutants.has(Mutant::DissolveSettled) {
        return false;
    }
    let target = reports.clusters.iter().find(|other| {
        let is_settled = other.names.values().any(|settled| *settled) && !raft.settle_in_log;
        // If no member could join the other cluster, the same nodes would bootstrap and dissolve forever.
        let is_joinable = other.joinable || known.mutants.has(Mutant::YieldsInVain);
        is_joinable && shares_a_master(known, other) && (is_settled || has_precedence(known, other))
    });
    if let Some(other) = target {
        out.propose(Topic::Dissolve, vec![Command::Dissolve { into: other.gid }]);
    }
    out.is_proposing(&Topic::Dissolve)
}

/// R8: suspends each master that a cluster with precedence has settled too.
pub(super) fn suspend(known: &Knowledge, reports: &Reports, out: &mut Output<'_>) {
    if reports.clusters.is_empty() {
        return;
    }
    let membership = &known.raft.state.membership;
    for master in membership
        .settled
        .iter()
        .filter(|name| !membership.suspended.contains_key(*name))
    {
        let mut clusters = reports.clusters.iter();
        if let Some(other) =
            clusters.find(|other| other.names.get(master) == Some(&true) && has_precedence(known, other))
        {
            let command = Command::Suspend {
                master: master.clone(),
                other: other.gid,
            };
            out.propose(Topic::Suspend(master.clone()), vec![command]);
        }
    }
}

fn has_precedence(known: &Knowledge, other: &MetGroup) -> bool {
    let raft = &known.raft;
    let wins_tie = other.gid < raft.gid && !known.mutants.has(Mutant::RankAlone);
    other.rank < raft.rank || other.rank == raft.rank && wins_tie || known.mutants.has(Mutant::NoOrder)
}

/// A cluster without masters was related by its `peer` lines.
fn shares_a_master(known: &Knowledge, other: &MetGroup) -> bool {
    let mut names = known
        .raft
        .state
        .groups
        .keys()
        .chain(&*known.local.watches)
        .peekable();
    other.names.is_empty() || names.peek().is_none() || names.any(|name| other.names.contains_key(name))
}
