//! The Raft leader's duties: yielding to other clusters, changing the configuration, enabling failover and raising the log version.

mod precedence;
mod reconfigure;
mod reports;
mod settle;

use sentinel_proto::peer::Statement;

use super::LOOKS_MS;
use super::knowledge::Knowledge;
use super::output::Output;
use super::presence::Absences;
use super::types::Topic;
use crate::replicated::Command;
use crate::time::MonoTime;
use reports::Reports;
use settle::Settling;

/// The state that only the Raft leader has.
#[derive(Debug, Default)]
pub(super) struct Leader {
    stepped_at: MonoTime,
    settling: Settling,
}

impl Leader {
    /// After a gap in its steps, a Raft leader cannot know that the cluster stayed quiet, and starts its waits again.
    pub(super) fn has_lapsed(&self, now: MonoTime) -> bool {
        now.ms_since(self.stepped_at) >= LOOKS_MS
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
        reconfigure::step(known, absences, &reports, out);
        self.settling.step(known, absences, &reports, out);
        raise_log_version(known, &reports, out);
    }
}

/// An older member cannot store entries that it does not know, so all members must be connected and report the new version.
fn raise_log_version(known: &Knowledge, reports: &Reports, out: &mut Output<'_>) {
    let version = known.understood_by_all(out.now);
    if known.raft.state.understood < version && known.raft.config.members().is_subset(&reports.connected) {
        out.propose(Topic::Understand, vec![Command::Understand { version }]);
    }
}
