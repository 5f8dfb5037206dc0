//! Whether the process that answers belongs to the group: judged anew for each connection, from its first full INFO.

use std::sync::Arc;

use sentinel_proto::event::Event;
use sentinel_proto::info::{InstanceReport, ReportedRole};

use super::core::MonitorCore;
use super::types::{Assignment, MonitorEffect, MonitorInput};
use crate::data::Shown;
use crate::instance::{ReplicationLink, Report};
use crate::lineage::{Evidence, Kinship, Origin, judge};
use crate::time::MonoTime;

/// A server is left alone at once; said is it after this long: a node that just started may not have applied yet what
/// made the server one of the group, milliseconds.
const WARN_AFTER_MS: u64 = 1_000;

impl MonitorCore {
    /// A new connection: it may lead to another process than the last.
    pub(super) fn forget_origin(&mut self) {
        if let Some(shown) = self.facts.shown.as_mut().filter(|_| self.facts.is_shown) {
            let report = self
                .facts
                .report
                .as_ref()
                .filter(|r| r.link == ReplicationLink::Up);
            Arc::make_mut(shown).leave(report.map(|r| r.offset));
        }
        self.facts.origin = None;
        self.facts.is_shown = false;
        self.facts.kinship = Kinship::Unknown;
    }

    /// `INFO replication` does not say who answers, and has a connection of its own. No master goes back in its stream.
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

    /// Whoever answers is taken for a member as long as the log remembers nobody. A node that has just started may only not have applied
    /// that yet: with the first record it is judged like any other process.
    pub(super) fn doubt_adopted(&mut self, next: &Assignment) {
        let is_recorded = |of: &Assignment| of.lineage.servers.contains_key(&self.facts.address);
        if !is_recorded(&self.assignment) && is_recorded(next) {
            self.member_run = None;
        }
    }

    pub(super) fn ask_who_it_is(&mut self, now: MonoTime) {
        self.forget_origin();
        self.wants_all = true;
        self.schedule.next_info = now;
    }

    /// What INFO says again is the text that is there: a dozen places keep each id, and compare it without reading it.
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

    /// INFO; `full` = with all sections.
    pub(super) fn note_origin(&mut self, info: &InstanceReport, full: bool) {
        if full {
            let origin = Origin::of(info, self.assignment.role);
            if origin.as_ref() != self.facts.origin.as_deref() {
                self.facts.origin = origin.map(Arc::new);
            }
        } else if let Some(origin) = &mut self.facts.origin {
            let mut newer = Origin::clone(origin);
            newer.update(info);
            if newer != **origin {
                *origin = Arc::new(newer);
            }
        }
    }

    /// INFO, once role and master were taken from it.
    pub(super) fn note_shown(&mut self, info: &InstanceReport, full: bool, now: MonoTime) {
        let follows = self.facts.report.as_ref().and_then(|r| r.follows.clone());
        let before = self.facts.shown.as_deref();
        if full {
            self.facts.shown = Shown::of(info, before, follows, now).map(Arc::new);
            self.facts.is_shown = self.facts.shown.is_some();
        } else if let Some(before) = before.filter(|_| self.facts.is_shown) {
            let mut newer = before.clone();
            newer.update(info, follows, now);
            self.facts.shown = Some(Arc::new(newer));
        }
    }

    /// Whether [`MonitorInput::HelloHeard`] is to come before this input: a replica says that it is a master, and its stream may
    /// have a hello in it.
    #[must_use]
    pub fn needs_hello_for(&self, input: &MonitorInput) -> bool {
        let says_master =
            matches!(input, MonitorInput::FullInfo(info) if info.role == Some(ReportedRole::Master));
        says_master && self.assignment.role == ReportedRole::Replica
    }

    pub(super) fn note_hello(&mut self, length: u16) {
        if let Some(shown) = self
            .facts
            .shown
            .as_mut()
            .filter(|s| s.memory.hello_length != length)
        {
            Arc::make_mut(shown).memory.hello_length = length;
        }
    }

    /// Judges by what is known now, remembers members, and warns of a foreign server, once per process.
    /// It follows from what the server and the log say: without news (`is_told`) only a warning may be due.
    pub(super) fn review_kinship(&mut self, is_told: bool, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        if !is_told && self.foreign_since.is_none() {
            return;
        }
        let Some(origin) = self.facts.origin.clone() else {
            self.facts.kinship = Kinship::Unknown;
            self.foreign_since = None;
            return;
        };
        let is_master = self.assignment.role == ReportedRole::Master;
        let record = self.assignment.lineage.servers.get(&self.facts.address);
        // A committed master that the log remembers nothing of is what the group made it.
        let adopted = is_master && self.member_run.is_none() && record.is_none();
        self.facts.is_taken_on_trust = is_master && record.is_none();
        let recorded = record.is_some_and(|r| r.run_id == origin.run_id);
        let known = recorded || self.member_run.as_ref() == Some(&origin.run_id);
        let in_sync = !is_master && self.is_in_sync();
        self.facts.kinship = judge(&Evidence {
            origin: &origin,
            shown: self.facts.shown.as_deref().filter(|_| self.facts.is_shown),
            report: self.facts.report.as_ref(),
            record,
            is_member: adopted || known || in_sync,
            was_foreign: !is_master && self.warned_run.as_ref() == Some(&origin.run_id),
            group: &self.assignment.group,
            lineage: &self.assignment.lineage,
            names: &self.names,
        });
        if let Some(shown) = &mut self.facts.shown {
            Shown::note_stranger(shown, matches!(self.facts.kinship, Kinship::Foreign(_)));
        }
        // A master that follows one of the group may be told to serve again, and has another id from then on.
        let is_at_home = |report: &Report| {
            let follows = report
                .follows
                .as_ref()
                .filter(|followed| **followed != self.facts.address);
            report.role == ReportedRole::Master
                || follows.is_some_and(|followed| self.assignment.group.contains(followed))
        };
        let in_place = in_sync || is_master && self.facts.report.as_ref().is_some_and(is_at_home);
        if in_place && self.facts.kinship == Kinship::Ours && !known {
            self.member_run = Some(origin.run_id.clone());
        }
        let Kinship::Foreign(sign) = self.facts.kinship else {
            self.foreign_since = None;
            return;
        };
        let since = *self.foreign_since.get_or_insert(now);
        if now.ms_since(since) >= WARN_AFTER_MS && self.warned_run.as_ref() != Some(&origin.run_id) {
            self.warned_run = Some(origin.run_id.clone());
            let event = Event::foreign_instance(&self.instance_ref(), sign.text());
            effects.push(MonitorEffect::Event(event));
        }
    }

    /// When a foreign process is to be warned of; `None` = there is none, or it was done.
    pub(super) fn warning_at(&self) -> Option<MonoTime> {
        let run = self.facts.origin.as_ref().map(|origin| &origin.run_id);
        let since = self.foreign_since.filter(|_| self.warned_run.as_ref() != run)?;
        Some(since.plus(WARN_AFTER_MS))
    }

    fn is_in_sync(&self) -> bool {
        let master = &self.assignment.master_address;
        self.facts.report.as_ref().is_some_and(|report| {
            let follows = report.role == ReportedRole::Replica && report.follows.as_ref() == Some(master);
            follows && report.link == ReplicationLink::Up
        })
    }
}
