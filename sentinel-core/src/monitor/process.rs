//! Which process answers at the address. Each new connection may lead to another one.

use std::sync::Arc;

use sentinel_proto::info::{InstanceReport, ReportedRole};

use super::core::MonitorCore;
use crate::instance::Shown;
use crate::time::MonoTime;

impl MonitorCore {
    pub(super) fn forget_process(&mut self) {
        let shown = self.facts.shown.as_mut().filter(|_| self.facts.is_shown);
        if let Some((shown, report)) = shown.zip(self.facts.report.as_ref()) {
            Arc::make_mut(shown).memory.answered_at = report.at;
        }
        self.facts.is_shown = false;
    }

    pub(super) fn forget_server(&mut self, now: MonoTime) {
        (self.facts.shown, self.facts.is_shown, self.facts.report) = (None, false, None);
        self.facts.run_id = smol_str::SmolStr::default();
        self.link_failed(super::LinkFailure::Closed, now);
    }

    /// `INFO replication` has no `run_id` and may come over another connection, but a master's offset never falls.
    pub(super) fn is_of_another_process(&self, info: &InstanceReport) -> bool {
        let offset = info
            .master_repl_offset
            .and_then(|offset| u64::try_from(offset).ok());
        let shown = self.facts.shown.as_ref().filter(|_| self.facts.is_shown);
        let was_further = |shown: &Arc<Shown>| {
            shown.role == ReportedRole::Master
                && offset < shown.offset
                && info.replid.as_ref() != Some(&shown.id)
        };
        info.role == Some(ReportedRole::Master) && offset.is_some() && shown.is_some_and(was_further)
    }

    pub(super) fn ask_who_it_is(&mut self, now: MonoTime) {
        self.forget_process();
        self.wants_all = true;
        self.schedule.next_info = now;
    }

    /// Reuses the allocations of strings that have not changed.
    pub(super) fn share_texts(&self, info: &mut InstanceReport) {
        let Some(shown) = &self.facts.shown else { return };
        for (said, known) in [
            (&mut info.run_id, &shown.run_id),
            (&mut info.replid, &shown.id),
            (&mut info.config_file, &shown.config_file),
            (&mut info.executable, &shown.executable),
        ] {
            if let Some(said) = said.as_mut().filter(|said| *said == known) {
                said.clone_from(known);
            }
        }
    }

    /// Takes the data fields of an `INFO`, after its role and master have been taken.
    pub(super) fn note_shown(&mut self, info: &InstanceReport, full: bool, now: MonoTime) {
        let follows = self.facts.report.as_ref().and_then(|r| r.follows.clone());
        if full {
            self.facts.shown = Shown::of(info, self.facts.shown.as_deref(), follows, now).map(Arc::new);
            self.facts.is_shown = self.facts.shown.is_some();
        } else if let Some(shown) = self.facts.shown.as_mut().filter(|_| self.facts.is_shown) {
            // After a full sync, the key count is out of date.
            self.wants_all |= info.replid.as_ref().is_some_and(|id| *id != shown.id);
            Arc::make_mut(shown).update(info, follows, now);
        }
    }
}
