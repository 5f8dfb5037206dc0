//! The safety invariants of the membership simulation. Each has its own file, which names its source.

mod acts_when_enabled;
mod enable_or_dissolve;
mod epochs;
pub(crate) mod files_read;
mod fixed_address;
mod majority_kept;
pub(crate) mod merged;
mod nothing_lost;
mod one_acts;
mod one_enables;
mod one_log;
mod precedence;
pub(crate) mod succession;

use std::collections::BTreeMap;

use sentinel_core::commit::merge::MergeStep;
use sentinel_core::commit::payload::Import;
use sentinel_core::commit::{Command, Outcome, Rejection};
use sentinel_proto::types::{MasterName, NodeId};

use super::coverage::Coverage;
use super::node::Note;
use super::raft_log::Payload;
use super::raft_model::Applied;
use super::schedule::Schedule;

pub(crate) use one_acts::ActingLeader;

/// The state of all invariant checkers.
#[derive(Debug, Default)]
pub(crate) struct Invariants {
    one_log: one_log::OneLog,
    nothing_lost: nothing_lost::NothingLost,
    majority_kept: majority_kept::MajorityKept,
    one_enables: one_enables::OneEnables,
    precedence: precedence::Precedence,
    one_acts: one_acts::OneActs,
    pub(crate) succession: succession::Succession,
    pub(crate) merged: merged::Merged,
    /// The masters with failover enabled, by cluster ID.
    enabled: BTreeMap<u64, Vec<MasterName>>,
    broken: Option<String>,
}

impl Invariants {
    pub(crate) fn broken(&mut self) -> Option<String> {
        self.broken.take()
    }

    fn check(&mut self, result: Result<(), String>) {
        if let Err(broken) = result {
            self.broken.get_or_insert(broken);
        }
    }

    /// Checks one action of a node.
    pub(crate) fn note(&mut self, node: usize, note: Note, schedule: &Schedule, coverage: &mut Coverage) {
        match note {
            Note::Applied(applied) => self.applied(&applied, schedule, coverage),
            Note::Enters {
                raft_id,
                cluster_id,
                rank,
            } => {
                self.precedence.enters(cluster_id, rank);
                let result = self.one_log.enters(raft_id, cluster_id);
                self.check(result);
            }
            Note::Leaves {
                raft_id,
                cluster_id,
                half_formed,
            } => {
                if half_formed {
                    self.majority_kept.left_half_formed(raft_id, cluster_id);
                }
            }
            Note::Rebuilds { old, new: _, kept } => {
                let result = self.nothing_lost.rebuilds(old, &kept);
                self.check(result);
            }
            Note::Succeeds(event) => {
                let result = self
                    .succession
                    .succeeds(&event, self.majority_kept.votes(event.old));
                self.check(result);
            }
            Note::Deserts(cluster_id) => self.check(self.succession.deserts(cluster_id)),
            Note::Enables(_) | Note::Promotes(_) => {}
            Note::Broken(message) => self.check(Err(format!("{message} (n{node})"))),
        }
    }

    pub(crate) fn wiped(&mut self, raft_id: NodeId) {
        self.majority_kept.wiped(raft_id);
    }

    fn applied(&mut self, applied: &Applied, schedule: &Schedule, coverage: &mut Coverage) {
        let first = match self.one_log.applied(applied) {
            Ok(first) => first,
            Err(broken) => {
                self.check(Err(broken));
                return;
            }
        };
        // Every member applies the entry, but the remaining checks need it only once.
        if !first {
            return;
        }
        count(applied, coverage);
        if applied.before.recovery.unstored_sync.is_some() && applied.after.recovery.unstored_sync.is_none() {
            self.succession.confirmed_sync.insert(applied.cluster_id);
        }
        self.nothing_lost.applied(applied);
        self.majority_kept.applied(applied);
        let new: Vec<MasterName> = newly_enabled(applied);
        if !new.is_empty() {
            let enabled = self.enabled.entry(applied.cluster_id).or_default();
            enabled.extend(new.iter().cloned());
        }
        let is_base = matches!(applied.entry.payload, Payload::Base(_));
        for name in new.iter().filter(|_| !is_base) {
            let result = self.one_enables.enabled(name, applied.cluster_id, schedule);
            self.check(result);
        }
        let result = self.precedence.applied(applied, &self.enabled);
        self.check(result);
        self.check(epochs::applied(applied));
        self.check(fixed_address::applied(applied));
        self.check(enable_or_dissolve::applied(applied));
    }

    /// Checks the Raft leaders that may act now. Returns whether two clusters act on the same master.
    pub(crate) fn acting(
        &mut self,
        now: u64,
        actors: &[ActingLeader],
        hear: impl Fn(&ActingLeader, &ActingLeader) -> bool,
    ) -> bool {
        let result = acts_when_enabled::acting(&self.enabled, actors);
        self.check(result);
        let (side_by_side, result) = self.one_acts.acting(now, actors, hear);
        self.check(result);
        side_by_side
    }

    pub(crate) fn has_enabled(&self, cluster_id: u64) -> bool {
        self.enabled.contains_key(&cluster_id)
    }

    pub(crate) fn majority(&self) -> &majority_kept::MajorityKept {
        &self.majority_kept
    }
}

fn newly_enabled(applied: &Applied) -> Vec<MasterName> {
    let (before, after) = (
        &applied.before.membership.enabled,
        &applied.after.membership.enabled,
    );
    after.difference(before).cloned().collect()
}

fn count(applied: &Applied, coverage: &mut Coverage) {
    let Payload::Command(command) = &applied.entry.payload else {
        return;
    };
    let rejected = match &applied.outcome {
        Some(Outcome::Rejected(rejection)) => Some(rejection),
        _ => None,
    };
    match (command, rejected) {
        (Command::EnableFailover { .. }, None) => coverage.note("settle applied"),
        (Command::EnableFailover { .. }, Some(Rejection::Dissolved)) => {
            coverage.note("settle rejected: dissolved")
        }
        (Command::Dissolve { .. }, None) => coverage.note("dissolve applied"),
        (Command::Dissolve { .. }, Some(Rejection::FailoverEnabled)) => {
            coverage.note("dissolve rejected: settled")
        }
        (Command::Suspend { .. }, None) => coverage.note("suspend applied"),
        (Command::Merge(step), None) => merge_notes(step).for_each(|note| coverage.note(note)),
        (Command::CorrectAddress { .. }, None) => coverage.note("claim applied"),
        (Command::Import(Import { master, .. }), None) => {
            let address = |state: &sentinel_core::commit::State| {
                state.groups.get(master).map(|group| group.address.clone())
            };
            let before = address(&applied.before);
            if before.is_some() && before != address(&applied.after) {
                coverage.note("address moved by an import before settle");
            }
        }
        _ => {}
    }
}

fn merge_notes(step: &MergeStep) -> impl Iterator<Item = &'static str> {
    let notes = match step {
        MergeStep::Suspend(_) => vec![(true, "merge holds")],
        MergeStep::Lost(..) => vec![(true, "merge loses a change")],
        MergeStep::Master(merged) => vec![
            (merged.adopted.is_some(), "merge adopts a master"),
            (!merged.options.is_empty(), "merge takes an option"),
            (!merged.protected.is_empty(), "merge protects a server"),
        ],
        MergeStep::Done { .. } | MergeStep::Resume => Vec::new(),
    };
    notes
        .into_iter()
        .filter_map(|(applies, note)| applies.then_some(note))
}
