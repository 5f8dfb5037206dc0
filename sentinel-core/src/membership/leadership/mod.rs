//! Runs the Raft leader's membership duties: yielding to other clusters or merging them, changing the Raft configuration, enabling
//! failover and raising the log version.

mod enable_failover;
mod merging;
mod precedence;
mod reconfigure;
mod reports;

use sentinel_proto::peer::Statement;
use sentinel_proto::types::NodeId;

use super::MAX_STEP_GAP_MS;
use super::knowledge::Knowledge;
use super::output::Output;
use super::presence::Absences;
use super::types::{RaftFacts, Topic};
use crate::commit::Command;
use crate::time::MonoTime;
use enable_failover::EnableWaits;
use reports::Reports;

/// The state that only the Raft leader has.
#[derive(Debug, Default)]
pub(super) struct Leader {
    stepped_at: MonoTime,
    enable_waits: EnableWaits,
    resumption: precedence::Resumption,
    merging: merging::Merging,
}

impl Leader {
    /// After a gap in its steps, a Raft leader cannot know that the cluster stayed quiet, and starts its waits again.
    pub(super) fn has_lapsed(&self, now: MonoTime) -> bool {
        now.ms_since(self.stepped_at) >= MAX_STEP_GAP_MS
    }

    pub(super) fn step(
        &mut self,
        known: &Knowledge,
        absences: &Absences,
        statement: &Statement,
        out: &mut Output<'_>,
    ) {
        self.stepped_at = out.now;
        let reports = Reports::collect(known, statement, out.now);
        if precedence::dissolve(known, &reports, out) {
            return;
        }
        precedence::suspend(known, &reports, out);
        self.resumption.step(known, &reports, out);
        self.merging.step(known, out);
        reconfigure::step(known, absences, &reports, out);
        self.enable_waits.step(known, absences, &reports, out);
        raise_log_version(known, &reports, out);
        confirm_sync(&known.raft, out);
    }
}

/// Records that every voter has stored `durability sync`, so that none can recover automatically.
fn confirm_sync(raft: &RaftFacts, out: &mut Output<'_>) {
    let Some(index) = raft.state.recovery.unstored_sync else {
        return;
    };
    let has_stored =
        |node: &NodeId| *node == raft.raft_id || raft.matched.get(node).is_some_and(|at| *at >= index);
    if raft.config.voters().iter().all(has_stored) {
        out.propose(Topic::SyncStored, vec![Command::SyncStored(index)]);
    }
}

/// An older member cannot store entries that it does not know, so all members must be connected and report the new version.
fn raise_log_version(known: &Knowledge, reports: &Reports, out: &mut Output<'_>) {
    let version = known.common_log_version(out.now);
    if known.raft.state.log_version < version && known.raft.config.members().is_subset(&reports.connected) {
        out.propose(Topic::RaiseLogVersion, vec![Command::RaiseLogVersion { version }]);
    }
}
