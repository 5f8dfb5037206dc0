//! Taking in what an instance says about itself.

use std::sync::Arc;

use sentinel_proto::EvidenceClass;
use sentinel_proto::event::{Event, EventName};
use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::role::{ReplicaLink, RoleReport};
use sentinel_proto::types::HostPort;

use super::core::MonitorCore;
use super::types::{MonitorEffect, MonitorInput, PingAnswer, RoleAnswer};
use crate::model::instance::{ReplicationLink, Report, Shown};
use crate::operation::{Operation, OperationResult};
use crate::time::MonoTime;

impl MonitorInput {
    /// What a monitor learns from the reply to an operation.
    #[must_use]
    pub fn from_reply(what: &Operation, result: &OperationResult) -> Vec<Self> {
        let (role, mut report) = match (what, result) {
            // Its reply describes the role that the server has just left.
            (Operation::StepDown { .. }, _) => (None, None),
            (_, OperationResult::Done { role, report }) => (role.clone(), report.clone()),
            _ => (None, None),
        };
        // The process was checked on the connection that carried the operation.
        if let Some(report) = report.as_mut().filter(|report| report.run_id.is_none()) {
            report.run_id = what.recheck().and_then(|recheck| recheck.run_id.clone());
        }
        report
            .map(Self::Info)
            .into_iter()
            .chain(role.map(Self::RoleSeen))
            .collect()
    }
}

impl MonitorCore {
    /// Whether an input may say more than that time passes, that somebody answers, and how far a stream has come.
    pub(super) fn may_be_news(&self, input: &MonitorInput) -> bool {
        let MonitorInput::Probed { role, .. } = input else {
            return !matches!(input, MonitorInput::Timer);
        };
        match role {
            RoleAnswer::NotAsked => false,
            RoleAnswer::Role(role) => self.offset_if_the_same(role).is_none(),
            RoleAnswer::Refused | RoleAnswer::Unusable => true,
        }
    }

    /// The offset in a ROLE that says what the last one said, of a server of the group that is in its place.
    fn offset_if_the_same(&self, role: &RoleReport) -> Option<u64> {
        let last = self.report_in_place()?;
        let (is_same, offset) = match role {
            RoleReport::Master { offset, replicas } => {
                let is_listed = |replica| replicas.iter().any(|(address, _)| address == replica);
                let same = replicas.len() == self.listed_raw.len() && self.listed_raw.iter().all(is_listed);
                (last.role == ReportedRole::Master && same, offset)
            }
            RoleReport::Replica { master, link, offset } => {
                let streams = *link == ReplicaLink::Connected && last.role == ReportedRole::Replica;
                (streams && self.followed_raw.as_ref() == Some(master), offset)
            }
            RoleReport::Sentinel { .. } => return None,
        };
        u64::try_from(*offset).ok().filter(|_| is_same)
    }

    /// The last report, if nothing follows from hearing it again. Host names that the log does not have are never the same: they are
    /// looked up again when they are reported.
    pub(super) fn report_in_place(&self) -> Option<&Report> {
        let last = self.facts.report.as_ref()?;
        let is_at_rest = match last.role {
            ReportedRole::Master => self.listed.is_some() || self.listed_raw.is_empty(),
            ReportedRole::Replica => last.link == ReplicationLink::Up,
        };
        let is_in_place = self.facts.is_identified() && last.role == self.assignment.role;
        (is_at_rest && is_in_place && !self.reports_a_host).then_some(last)
    }

    /// What came with a probe.
    pub(super) fn take_role(
        &mut self,
        answer: RoleAnswer,
        may_be_news: bool,
        now: MonoTime,
        effects: &mut Vec<MonitorEffect>,
    ) {
        match answer {
            RoleAnswer::Role(role) if may_be_news => self.role_seen(role, now, effects),
            RoleAnswer::Role(role) => {
                if let Some(offset) = self.offset_if_the_same(&role) {
                    let (mut progress, asked) = (self.facts.progress(), self.next_report());
                    let receives = matches!(role, RoleReport::Replica { .. });
                    progress.reported(offset, receives.then_some(asked), now);
                    self.facts.go_on(progress);
                }
            }
            RoleAnswer::Refused => self.role_refused = true,
            RoleAnswer::NotAsked | RoleAnswer::Unusable => {}
        }
    }

    /// A report has come: the server made it after it had the last probe that it answered. Returns that time of the one before.
    fn next_report(&mut self) -> MonoTime {
        let asked = self.answered_probe.unwrap_or(self.report_asked);
        std::mem::replace(&mut self.report_asked, asked)
    }

    /// ROLE.
    pub(super) fn role_seen(&mut self, role: RoleReport, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        match role {
            RoleReport::Master { offset, replicas } => {
                self.report(ReportedRole::Master, None, ReplicationLink::Down, offset, now);
                self.list(
                    replicas.into_iter().map(|(address, _)| address).collect(),
                    effects,
                );
            }
            RoleReport::Replica { master, link, offset } => {
                let link = match link {
                    ReplicaLink::Connected => ReplicationLink::Up,
                    ReplicaLink::Sync => ReplicationLink::Syncing,
                    ReplicaLink::Connect | ReplicaLink::Connecting => ReplicationLink::Down,
                };
                self.report(ReportedRole::Replica, Some(master), link, offset, now);
            }
            RoleReport::Sentinel { .. } => self.observe(EvidenceClass::ErrorReply, now),
        }
    }

    /// INFO.
    pub(super) fn informed(
        &mut self,
        info: &InstanceReport,
        now: MonoTime,
        effects: &mut Vec<MonitorEffect>,
    ) {
        if let Some(run_id) = info.run_id.as_ref().filter(|id| **id != self.facts.run_id) {
            if !self.facts.run_id.is_empty() {
                effects.push(MonitorEffect::Event(Event::about(
                    EventName::Reboot,
                    &self.instance_ref(),
                )));
                let watched =
                    self.assignment.role == ReportedRole::Master && self.assignment.reboot_down_after_ms > 0;
                self.facts.rebooting_since = watched.then_some(now);
            }
            self.facts.run_id.clone_from(run_id);
            self.schedule.next_info = self.schedule.next_info.min(now.plus(self.info_period_ms()));
        }
        match info.role {
            Some(ReportedRole::Master) => {
                let offset = info.master_repl_offset.unwrap_or(0);
                self.report(ReportedRole::Master, None, ReplicationLink::Down, offset, now);
            }
            Some(ReportedRole::Replica) => self.informed_replica(info, now),
            None => {}
        }
        // Whatever it says that it is (a replica of its own replica, after a change by hand; `active-replica` of other
        // servers): who replicates from the committed master may replace it (sentinel.c `sentinelRefreshInstanceInfo`).
        self.list(info.replicas.clone(), effects);
    }

    fn informed_replica(&mut self, info: &InstanceReport, now: MonoTime) {
        let link = match (info.master_sync_in_progress, info.master_link_up) {
            (Some(true), _) => ReplicationLink::Syncing,
            (_, Some(true)) => ReplicationLink::Up,
            _ => ReplicationLink::Down,
        };
        let follows = match (&info.master_host, info.master_port) {
            (Some(host), Some(port)) => Some(HostPort::new(host.clone(), port)),
            _ => None,
        };
        // What a server does not say excludes it from nothing (Pika, Redis 2.6): it is compared by the rest.
        let offset = info.slave_repl_offset.or(info.master_repl_offset).unwrap_or(0);
        self.report(ReportedRole::Replica, follows, link, offset, now);
        self.facts.priority = info
            .slave_priority
            .and_then(|p| u32::try_from(p).ok())
            .unwrap_or(100);
        if let Some(report) = &mut self.facts.report {
            let seconds = |s: Option<i64>| s.and_then(|s| u64::try_from(s).ok());
            report.link_down_ms = match report.link {
                ReplicationLink::Up => Some(0),
                _ => seconds(info.master_link_down_since_s).map(|s| s.saturating_mul(1_000)),
            };
            report.last_io_s = seconds(info.master_last_io_s);
            report.last_io_at = now;
        }
    }

    fn report(
        &mut self,
        role: ReportedRole,
        follows: Option<HostPort>,
        link: ReplicationLink,
        offset: i64,
        now: MonoTime,
    ) {
        self.reports_a_host = false;
        let asked = self.next_report();
        let follows = self.followed(follows);
        let offset = u64::try_from(offset).ok();
        let before = self.facts.report.as_ref();
        let same = before.filter(|r| r.role == role);
        if same.is_none_or(|r| r.follows != follows) {
            // What it holds is to be known before anything is done about it.
            self.wants_all = true;
            self.schedule.next_info = now;
        }
        let streams = |r: &&Report| {
            r.link == ReplicationLink::Up && link == ReplicationLink::Up && r.follows == follows
        };
        let moved = same
            .filter(streams)
            .filter(|r| offset.is_some_and(|o| o > r.offset));
        // A link that has come up was made with a master that lives.
        let up = |r: &&Report| {
            r.link != ReplicationLink::Up && link == ReplicationLink::Up && r.follows == follows
        };
        if same.is_some_and(|r| (r.link == ReplicationLink::Up) != (link == ReplicationLink::Up)) {
            // Only INFO tells the ID that it has now, and its offset while the link is down.
            self.schedule.next_info = now;
        }
        let received_after = moved
            .or(same.filter(up))
            .map(|_| asked)
            .or_else(|| same.filter(streams).and_then(|r| r.received_after));
        let offset_at = match (offset, same) {
            (Some(_), _) => now,
            // What was known while the link was up is not the last word.
            (None, Some(r)) if r.link == link => r.offset_at,
            (None, _) => MonoTime::default(),
        };
        self.facts.report = Some(Report {
            role,
            role_since: same.map_or(now, |r| r.role_since),
            follows,
            link,
            link_down_ms: before
                .filter(|_| link != ReplicationLink::Up)
                .map_or(Some(0), |r| r.link_down_ms),
            received_after,
            last_io_s: before.and_then(|r| r.last_io_s),
            last_io_at: before.map_or(now, |r| r.last_io_at),
            offset: offset.unwrap_or_else(|| same.map_or(0, |r| r.offset)),
            offset_at,
            at: now,
        });
    }
}

/// sentinel.c `sentinelPingReplyCallback`: PONG, LOADING and MASTERDOWN are acceptable, all else counts as silence.
pub(super) fn classify(ping: &PingAnswer) -> EvidenceClass {
    match ping {
        Ok(text) if text.starts_with("PONG") => EvidenceClass::Alive,
        Ok(_) => EvidenceClass::ErrorReply,
        Err(text) => match text.split([' ', ':']).next().unwrap_or_default() {
            "LOADING" => EvidenceClass::Loading,
            "MASTERDOWN" => EvidenceClass::Alive,
            "BUSY" => EvidenceClass::Busy,
            "MISCONF" => EvidenceClass::PersistFail,
            "NOAUTH" | "WRONGPASS" | "NOPERM" => EvidenceClass::Auth,
            _ => EvidenceClass::ErrorReply,
        },
    }
}

/// Which process answers at the address. Each new connection may lead to another one.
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

    /// An operation's reply comes over another connection, and may be from before or after a restart. `INFO replication`
    /// has no `run_id`, but a master's offset never falls.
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
        let run_ids = info.run_id.as_ref().zip(shown);
        run_ids.is_some_and(|(run_id, shown)| *run_id != shown.run_id)
            || info.role == Some(ReportedRole::Master) && offset.is_some() && shown.is_some_and(was_further)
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
        self.no_hand_over_after = self.answered_probe.filter(|_| !info.is_handing_over());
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
