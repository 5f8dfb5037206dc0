//! Holds the state that a monitor's parts share: the server's assignment from the log, and the facts about its process.

use std::sync::Arc;

use sentinel_proto::event::InstanceRef;
use sentinel_proto::info::{InstanceReport, ReportedRole};

use super::types::{Assignment, LinkFailure};
use crate::model::instance::{InstanceFacts, ServerSnapshot};
use crate::time::MonoTime;

#[derive(Debug)]
pub(super) struct Server {
    pub(super) facts: InstanceFacts,
    pub(super) assignment: Assignment,
}

impl Server {
    pub(super) fn instance_ref(&self) -> InstanceRef {
        let Assignment {
            master,
            master_address,
            role,
            ..
        } = &self.assignment;
        match role {
            ReportedRole::Master => InstanceRef::master(master, &self.facts.address),
            ReportedRole::Replica => InstanceRef::replica(&self.facts.address, master, master_address),
        }
    }

    /// A probe that is unanswered for this long makes the instance suspect.
    pub(super) fn suspicion_ms(&self) -> u64 {
        let usual_ms = self
            .assignment
            .period_ms()
            .saturating_add(self.facts.round_trip_ms);
        usual_ms.clamp(50, self.assignment.down_after_ms.max(50))
    }

    /// Whether the master is a different process from the recorded one. Its INFO decides whether it stays the master, and so must
    /// be as fresh as that of the replicas.
    pub(super) fn is_new_master(&self) -> bool {
        let recorded = self.assignment.lineage.servers.get(&self.facts.address);
        let is_other = recorded.is_some_and(|r| !r.run_id.is_empty() && r.run_id != self.facts.run_id);
        self.assignment.role == ReportedRole::Master && is_other
    }

    /// A master without a backlog gets a new replication ID when its first replica attaches. The log must record that ID before the
    /// master fails, or the ID cannot be linked to the group.
    pub(super) fn is_about_to_change_its_id(&self) -> bool {
        let snapshot = self.facts.snapshot.as_ref();
        let has_none = snapshot.is_some_and(|snapshot| snapshot.has_backlog == Some(false));
        self.assignment.role == ReportedRole::Master && has_none && self.assignment.group.len() > 1
    }

    pub(super) fn has_unfinished_aof(&self) -> bool {
        let snapshot = self.facts.snapshot.as_ref();
        snapshot.is_some_and(|snapshot| snapshot.has_unfinished_aof)
    }

    /// A server is never judged by what was seen of it in another role or config epoch.
    pub(super) fn reset_evidence(&mut self, now: MonoTime) {
        let facts = &mut self.facts;
        (facts.sdown_since, facts.silent_since, facts.rebooting_since) = (None, None, None);
        (facts.last_ok, facts.class_since) = (now, now);
        (facts.refused_count, facts.has_vanished) = (0, false);
        (facts.script_kill_sent, facts.is_unkillable) = (false, false);
        if let Some(report) = &mut facts.report {
            report.role_since = now;
        }
    }

    /// The server's side has closed the probe link.
    pub(super) fn note_close(&mut self) {
        let was_answering = self.facts.has_current_snapshot && self.facts.silent_since.is_none();
        if let Some(snapshot) = self.facts.snapshot.as_mut().filter(|_| was_answering) {
            Arc::make_mut(snapshot).memory.has_closed = true;
        }
    }

    /// Remembers whether the server's host vanished before its process gave any sign of ending.
    pub(super) fn note_failure(&mut self, failure: LinkFailure) {
        let snapshot = self.facts.snapshot.as_mut();
        if let Some(snapshot) = snapshot.filter(|last| last.memory.has_vanished.is_none()) {
            let is_silent = matches!(failure, LinkFailure::ConnectTimeout | LinkFailure::Unreachable);
            Arc::make_mut(snapshot).memory.has_vanished = Some(is_silent);
        }
    }

    /// Each new connection may lead to another process.
    pub(super) fn forget_process(&mut self) {
        let snapshot = self
            .facts
            .snapshot
            .as_mut()
            .filter(|_| self.facts.has_current_snapshot);
        if let Some((snapshot, report)) = snapshot.zip(self.facts.report.as_ref()) {
            let memory = &mut Arc::make_mut(snapshot).memory;
            (memory.answered_at, memory.answered_offset) = (report.at, report.offset);
        }
        self.facts.has_current_snapshot = false;
    }

    /// The address now leads to another server.
    pub(super) fn forget(&mut self) {
        (
            self.facts.snapshot,
            self.facts.has_current_snapshot,
            self.facts.report,
        ) = (None, false, None);
        self.facts.run_id = smol_str::SmolStr::default();
    }

    /// An operation's reply comes over another connection, and may be from before or after a restart. `INFO replication`
    /// has no `run_id`, but a master's offset never falls.
    pub(super) fn is_of_another_process(&self, info: &InstanceReport) -> bool {
        let offset = info
            .master_repl_offset
            .and_then(|offset| u64::try_from(offset).ok());
        let snapshot = self
            .facts
            .snapshot
            .as_ref()
            .filter(|_| self.facts.has_current_snapshot);
        let was_further = |snapshot: &Arc<ServerSnapshot>| {
            snapshot.role == ReportedRole::Master
                && offset < snapshot.offset
                && info.replid.as_ref() != Some(&snapshot.id)
        };
        let run_ids = info.run_id.as_ref().zip(snapshot);
        run_ids.is_some_and(|(run_id, snapshot)| *run_id != snapshot.run_id)
            || info.role == Some(ReportedRole::Master)
                && offset.is_some()
                && snapshot.is_some_and(was_further)
    }

    /// Reuses the allocations of strings that have not changed.
    pub(super) fn reuse_strings(&self, info: &mut InstanceReport) {
        let Some(snapshot) = &self.facts.snapshot else {
            return;
        };
        for (reported, known) in [
            (&mut info.run_id, &snapshot.run_id),
            (&mut info.replid, &snapshot.id),
            (&mut info.config_file, &snapshot.config_file),
        ] {
            if let Some(reported) = reported.as_mut().filter(|reported| *reported == known) {
                reported.clone_from(known);
            }
        }
    }
}
