//! Schedules a monitor's next probe and next `INFO`, and decides whether they include `ROLE` and all sections.

use sentinel_proto::info::ReportedRole;

use super::server::Server;
use super::types::{MonitorEffect, SUSPECT_PROBE_PERIOD_MS};
use crate::model::instance::{ReplicationLink, Report, ServerSnapshot};
use crate::time::MonoTime;

/// INFO period of a replica whose link is down, or of an instance that refuses ROLE (Sentinel's fast INFO).
const FAST_INFO_PERIOD_MS: u64 = 1_000;
/// A throttled node requests all sections of a healthy server's INFO only after this many normal periods.
const THROTTLED_INFO_PERIODS: u64 = 5;

#[derive(Debug)]
pub(super) struct Schedule {
    next_probe: MonoTime,
    next_info: MonoTime,
    /// When all sections of `INFO` last arrived.
    info_at: Option<MonoTime>,
    /// The next `INFO` asks for all sections: the process may have changed, or a decision depends on this server's data.
    wants_full_info: bool,
    /// The server refuses `ROLE`, so `INFO` replaces it.
    role_refused: bool,
}

impl Schedule {
    pub(super) fn new(now: MonoTime) -> Self {
        Self {
            next_probe: now,
            next_info: now,
            info_at: None,
            wants_full_info: true,
            role_refused: false,
        }
    }

    pub(super) fn next_probe(&self) -> MonoTime {
        self.next_probe
    }

    pub(super) fn next_info(&self) -> MonoTime {
        self.next_info
    }

    pub(super) fn info_at(&self) -> Option<MonoTime> {
        self.info_at
    }

    pub(super) fn is_role_refused(&self) -> bool {
        self.role_refused
    }

    pub(super) fn role_was_refused(&mut self) {
        self.role_refused = true;
    }

    /// Asks for everything at once, including a `ROLE` that was refused.
    pub(super) fn start_over(&mut self, now: MonoTime) {
        self.role_refused = false;
        self.ask_everything(now);
    }

    pub(super) fn want_full_info(&mut self) {
        self.wants_full_info = true;
    }

    pub(super) fn ask_info(&mut self, now: MonoTime) {
        self.next_info = now;
    }

    pub(super) fn ask_full_info(&mut self, now: MonoTime) {
        (self.wants_full_info, self.next_info) = (true, now);
    }

    pub(super) fn ask_everything(&mut self, now: MonoTime) {
        self.next_probe = now;
        self.ask_full_info(now);
    }

    pub(super) fn full_info_arrived(&mut self, now: MonoTime) {
        (self.info_at, self.wants_full_info) = (Some(now), false);
    }

    pub(super) fn periods_changed(&mut self, server: &Server, now: MonoTime) {
        let at = server.assignment.retimed_info(self.info_period_ms(server), now);
        self.next_info = self.next_info.min(at);
    }

    pub(super) fn shorten_info_period(&mut self, server: &Server, now: MonoTime) {
        self.next_info = self.next_info.min(now.plus(self.info_period_ms(server)));
    }

    pub(super) fn probe_sent(&mut self, server: &Server, now: MonoTime) {
        self.next_probe = server.assignment.slots().next_probe(now);
    }

    /// The request for `INFO`, if it is due.
    pub(super) fn take_info(&mut self, server: &Server, now: MonoTime) -> Option<MonitorEffect> {
        if self.next_info > now {
            return None;
        }
        // What may be done about a promoted replica depends on whether clients write to it.
        let is_promoted = server.assignment.role == ReportedRole::Replica
            && server.facts.role() == Some(ReportedRole::Master);
        let full = self.is_full_info_due(server, now)
            || self.wants_full_info
            || !server.facts.is_identified()
            || is_promoted
            || server.is_new_master();
        self.next_info = server.assignment.info_within(self.info_period_ms(server), now);
        Some(MonitorEffect::SendInfo { full })
    }

    /// Whether a full INFO is due because of its age.
    pub(super) fn is_full_info_due(&self, server: &Server, now: MonoTime) -> bool {
        let usual_ms = server.assignment.conditions.periods.info_ms;
        // Only a full INFO shows that loading has finished or that keys exist, and decisions wait for both.
        let is_filled = |snapshot: &ServerSnapshot| !snapshot.is_loading && snapshot.keys != Some(0);
        let can_wait = server.assignment.conditions.is_throttled
            && server.facts.snapshot.as_deref().is_some_and(is_filled);
        // A failover may compare the candidates' key counts, which only a full INFO refreshes. A replica that has lost its link
        // receives no more writes, so one immediate INFO gives its final count.
        let uncounted = server
            .facts
            .snapshot
            .as_deref()
            .filter(|snapshot| server.assignment.is_probing_fast() && snapshot.has_stale_key_count());
        let period_ms = match (server.assignment.is_probing_fast() || self.role_refused, can_wait) {
            _ if uncounted.is_some_and(|snapshot| !snapshot.is_linked) => return true,
            _ if uncounted.is_some() => usual_ms.min(FAST_INFO_PERIOD_MS),
            (true, _) => usual_ms,
            (false, true) => usual_ms.saturating_mul(THROTTLED_INFO_PERIODS),
            (false, false) => return true,
        };
        self.info_at.is_none_or(|at| now.ms_since(at) >= period_ms)
    }

    /// Whether the next probe includes `ROLE`.
    pub(super) fn wants_role(&self, server: &Server, is_silent: bool, now: MonoTime) -> bool {
        let is_recent = |report: &&Report| now.ms_since(report.at) < server.assignment.repeat_ms();
        let recent = server.facts.report.as_ref().filter(is_recent);
        let is_steady = recent.is_some_and(|report| {
            let as_assigned = report.role == server.assignment.role;
            as_assigned && (report.role == ReportedRole::Master || report.link == ReplicationLink::Up)
        });
        // An early failover compares the replicas with the master's last offset, which must be no older than one probe.
        let needs_offset =
            server.assignment.crash_down_after_ms > 0 && server.assignment.role == ReportedRole::Master;
        let is_calm = !server.assignment.is_probing_fast() && !is_silent && is_steady && !needs_offset;
        !self.is_role_refused() && !is_calm
    }

    fn info_period_ms(&self, server: &Server) -> u64 {
        let replica = server.assignment.role == ReportedRole::Replica;
        let link_down = replica
            && server
                .facts
                .report
                .as_ref()
                .is_none_or(|r| r.link != ReplicationLink::Up);
        // An unlinked replica's offset cannot change, and ROLE shows when its link is back.
        let has_final_offset = server.facts.has_current_snapshot
            && server
                .facts
                .snapshot
                .as_ref()
                .is_some_and(|s| !s.is_linked && !s.is_loading);
        let link_down = link_down && !(server.assignment.conditions.many_are_unreachable && has_final_offset);
        if server.assignment.is_probing_fast() && replica {
            SUSPECT_PROBE_PERIOD_MS
        } else if link_down
            || self.role_refused
            || !server.facts.is_identified()
            || server.is_new_master()
            || server.is_about_to_change_its_id()
            || server.has_unfinished_aof()
        {
            FAST_INFO_PERIOD_MS
        } else if server.assignment.conditions.is_throttled {
            server.assignment.conditions.periods.info_ms.saturating_mul(2)
        } else {
            server.assignment.conditions.periods.info_ms
        }
    }
}
