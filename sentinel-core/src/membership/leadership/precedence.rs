//! Decides which of two clusters yields when both monitor the same master (R6 and R8 in docs/dev/MEMBERSHIP.md).
//!
//! The smaller rank, a number drawn at bootstrap, has precedence. The cluster ID breaks a tie.

use sentinel_proto::peer::KnownCluster;
use sentinel_proto::types::MasterName;

use super::reports::Reports;
use crate::commit::{Command, Suspension};
use crate::membership::knowledge::Knowledge;
use crate::membership::mutants::Mutant;
use crate::membership::output::Output;
use crate::membership::succession::ConditionTimer;
use crate::membership::types::Topic;

/// R6: a cluster that has not enabled failover dissolves into one that has, or that has precedence. Returns whether it is doing so.
pub(super) fn dissolve(known: &Knowledge, reports: &Reports, out: &mut Output<'_>) -> bool {
    let raft = &known.raft;
    if raft.enable_in_log && !known.mutants.has(Mutant::DissolveEnabled) {
        return false;
    }
    let target = reports.clusters.iter().find(|other| {
        let is_enabled = other.masters.values().any(|enabled| *enabled) && !raft.enable_in_log;
        // If no member could join the other cluster, the same nodes would bootstrap and dissolve forever.
        let is_joinable = other.joinable || known.mutants.has(Mutant::YieldsInVain);
        is_joinable && shares_a_master(known, other) && (is_enabled || has_precedence(known, other))
    });
    if let Some(other) = target {
        out.propose(
            Topic::Dissolve,
            vec![Command::Dissolve {
                into: other.cluster_id,
            }],
        );
    }
    out.is_proposing(&Topic::Dissolve)
}

/// R8: suspends each master for which a cluster with precedence has also enabled failover.
pub(super) fn suspend(known: &Knowledge, reports: &Reports, out: &mut Output<'_>) {
    if reports.clusters.is_empty() {
        return;
    }
    let membership = &known.raft.state.membership;
    let is_active = |name: &&MasterName| {
        membership
            .suspended
            .get(*name)
            .is_none_or(|suspended_for| *suspended_for == Suspension::Merging)
    };
    for master in membership.enabled.iter().filter(is_active) {
        if let Some(other) = manager(known, reports, master) {
            let command = Command::Suspend {
                master: master.clone(),
                other: other.cluster_id.into(),
            };
            out.propose(Topic::Suspend(master.clone()), vec![command]);
        }
    }
}

/// The cluster with precedence that has enabled failover for a master, which is what `true` in its `masters` means.
fn manager<'a>(known: &Knowledge, reports: &'a Reports, master: &MasterName) -> Option<&'a KnownCluster> {
    let mut clusters = reports.clusters.iter();
    clusters.find(|other| other.masters.get(master) == Some(&true) && has_precedence(known, other))
}

/// R8: ends the suspensions whose cause has been gone for ten seconds.
#[derive(Debug, Default)]
pub(super) struct Resumption(ConditionTimer);

impl Resumption {
    pub(super) fn step(&mut self, known: &Knowledge, reports: &Reports, out: &mut Output<'_>) {
        let suspended = known.raft.state.membership.suspended.iter();
        let orphaned = suspended.filter(|(master, suspension)| {
            // Members that cannot be reached count only if they are enough to fail over.
            let heard = known.hellos.senders().filter(|(name, key, sender)| {
                name == master
                    && Some(sender.cluster_id) == suspension.cluster_id()
                    && sender.is_shared
                    && known.peers.find(**key).is_none()
            });
            let odown_quorum = known
                .raft
                .state
                .groups
                .get(*master)
                .map_or(1, |group| group.options.odown_quorum);
            suspension.cluster_id().is_some()
                && manager(known, reports, master).is_none()
                && heard.count() < odown_quorum as usize
        });
        let orphaned: Vec<MasterName> = orphaned.map(|(master, _)| master.clone()).collect();
        if self.0.has_lasted(!orphaned.is_empty(), out.now) {
            for master in orphaned {
                out.propose(Topic::Suspend(master.clone()), vec![Command::Resume { master }]);
            }
        }
    }
}

fn has_precedence(known: &Knowledge, other: &KnownCluster) -> bool {
    let raft = &known.raft;
    let wins_tie = other.cluster_id < raft.cluster_id && !known.mutants.has(Mutant::RankAlone);
    other.rank < raft.rank || other.rank == raft.rank && wins_tie || known.mutants.has(Mutant::NoOrder)
}

/// A cluster without masters was related by its `peer` lines.
fn shares_a_master(known: &Knowledge, other: &KnownCluster) -> bool {
    let mut masters = known
        .raft
        .state
        .groups
        .keys()
        .chain(&*known.local.monitors)
        .peekable();
    other.masters.is_empty()
        || masters.peek().is_none()
        || masters.any(|name| other.masters.contains_key(name))
}
