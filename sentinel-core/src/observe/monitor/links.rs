//! The probe link comes and goes: when it is made again, and what its failing says of the server.

use sentinel_proto::EvidenceClass;
use sentinel_proto::event::Event;
use sentinel_proto::info::ReportedRole;

use super::core::{Link, MonitorCore};
use super::crash::{CrashEvidence, Limit};
use super::types::{LinkFailure, MAX_PROBE_PERIOD_MS, MonitorEffect, Schedule};
use crate::time::MonoTime;

/// Pause between connects to an instance that went away less than a minute ago.
pub(super) const RECONNECT_MS: u64 = 100;
/// ... and to one that has been away for longer.
const RECONNECT_SLOW_MS: u64 = 250;
const RECONNECT_SLOW_AFTER_MS: u64 = 60_000;
/// A wrong password does not become right by hurry.
const RECONNECT_AUTH_MS: u64 = 1_000;

/// Between two connects to an instance that went away a moment ago.
pub(super) fn refusal_period_ms(crash_down_after_ms: u64) -> u64 {
    match crash_down_after_ms {
        0 => RECONNECT_MS,
        crash => (crash / 4).clamp(10, RECONNECT_MS),
    }
}

/// A link whose probe is late. Either the link is dead or the server is slow, so it stays open while another is tried.
/// A slow server answers here first: a new link needs several replies before its first PING.
#[derive(Debug, Clone, Copy)]
pub(super) struct Overdue {
    generation: u64,
    sent: MonoTime,
}

impl MonitorCore {
    pub(super) fn doubt_link(&mut self, now: MonoTime) {
        let (generation, limit_ms) = (self.generation, self.overdue_after_ms());
        if let Some(sent) = self.in_flight.take_if(|sent| now >= sent.plus(limit_ms)) {
            self.observe(EvidenceClass::Hung, now);
            self.facts.connected = false;
            self.overdue = Some(Overdue { generation, sent });
            self.link = Link::Waiting { retry_at: now };
        }
    }

    /// Whether an answer on this link still counts.
    pub(super) fn is_open(&self, generation: u64) -> bool {
        generation == self.overdue.map_or(self.generation, |link| link.generation)
    }

    /// The overdue link has answered. Returns when its probe was sent.
    pub(super) fn keep_overdue_link(&mut self) -> Option<MonoTime> {
        let Overdue { generation, sent } = self.overdue.take()?;
        (self.link, self.generation, self.facts.connected) = (Link::Up, generation, true);
        (self.blind_since, self.said_failing) = (None, false);
        Some(sent)
    }

    pub(super) fn connect(&mut self, now: MonoTime, effects: &mut Vec<MonitorEffect>) {
        // After the verdict, an answer could be too old to say anything about the server.
        let is_down = self.facts.sdown_since.is_some();
        let down_after_ms = self.assignment.down_after_ms;
        let is_too_old = |link: &mut Overdue| is_down && now.ms_since(link.sent) >= down_after_ms;
        if self.overdue.take_if(is_too_old).is_some() {
            effects.push(MonitorEffect::Disconnect);
        }
        self.link = Link::Connecting;
        self.unanswered.connecting(now);
        self.newest_generation = self.newest_generation.saturating_add(1);
        self.generation = self.newest_generation;
        let usual_ms = self.overdue_after_ms().clamp(100, 2_000);
        let timeout_ms = self
            .crash
            .connecting(self.crash_limit(), now)
            .map_or(usual_ms, |ms| ms.min(usual_ms));
        effects.push(MonitorEffect::Connect {
            generation: self.generation,
            timeout_ms,
        });
    }

    fn crash_limit(&self) -> Limit {
        Limit {
            crash_down_after_ms: self.assignment.crash_down_after_ms,
            round_trip_ms: self.facts.round_trip_ms,
        }
    }

    /// Our own promotion closes connections too, so a close counts only once a replica has streamed from this master.
    pub(super) fn weigh_crash(&mut self, failure: LinkFailure, now: MonoTime) {
        let has_replicas = self.facts.role() == Some(ReportedRole::Master)
            && self.listed.is_some()
            && !self.listed_raw.is_empty();
        if self.link != Link::Up {
            self.crash.failed(failure, self.crash_limit(), now);
        } else if failure == LinkFailure::Closed && has_replicas && self.assignment.crash_down_after_ms > 0 {
            self.crash = CrashEvidence::Closed;
        }
        self.facts.has_vanished = self.crash == CrashEvidence::Complete;
    }

    pub(super) fn link_up(&mut self, now: MonoTime) {
        (self.crash, self.facts.has_vanished) = (CrashEvidence::None, false);
        self.see_again(now);
        self.overdue = None;
        self.link = Link::Up;
        self.unanswered.connected();
        self.facts.connected = true;
        self.said_failing = false;
        self.in_flight = None;
        self.role_refused = false;
        self.forget_process();
        self.wants_all = true;
        self.schedule = Schedule {
            next_probe: now,
            next_info: now,
        };
    }

    pub(super) fn link_failed(&mut self, failure: LinkFailure, now: MonoTime) {
        let was_up = self.link == Link::Up;
        self.facts.connected = false;
        self.in_flight = None;
        if failure == LinkFailure::OurFault {
            self.go_blind(now);
        } else {
            self.see_again(now);
            if !was_up || failure != LinkFailure::Closed {
                self.observe(failure.class(), now);
            }
        }
        if was_up && failure == LinkFailure::Closed {
            self.last_sign = now;
        }
        if failure == LinkFailure::Refused {
            self.facts.refused_count = self.facts.refused_count.saturating_add(1);
        }
        if failure == LinkFailure::Auth {
            self.pending_since = None;
            self.last_reply = now;
        }
        self.failures = self.failures.saturating_add(1);
        let pause = match failure {
            // The first try after a loss is made at once: a restarted or killed link costs no detection time.
            LinkFailure::Closed if was_up && self.failures <= 1 => 0,
            LinkFailure::Auth => RECONNECT_AUTH_MS,
            _ => self.reconnect_ms(now),
        };
        self.link = Link::Waiting {
            retry_at: now.plus(pause),
        };
    }

    /// Sentinel's debug event, once until the link is up again.
    pub(super) fn announce_failure(&mut self, failure: LinkFailure, effects: &mut Vec<MonitorEffect>) {
        if let Some(reason) = failure.at_once().filter(|_| !self.said_failing) {
            self.said_failing = true;
            let event = Event::link_failed(&self.instance_ref(), false, reason);
            effects.push(MonitorEffect::Event(event));
        }
    }

    fn reconnect_ms(&self, now: MonoTime) -> u64 {
        let is_master = self.assignment.role == ReportedRole::Master;
        if self.conditions().many_are_away && !self.is_attentive() {
            match (
                is_master && self.facts.sdown_since.is_none(),
                self.assignment.crash_down_after_ms,
            ) {
                (false, _) => return MAX_PROBE_PERIOD_MS,
                // It may be back before it is called down.
                (true, 0) => return self.period_ms().max(RECONNECT_MS),
                // Its verdict counts the refusals.
                (true, _) => {}
            }
        }
        if now.ms_since(self.facts.last_ok) > RECONNECT_SLOW_AFTER_MS {
            return RECONNECT_SLOW_MS;
        }
        refusal_period_ms(self.assignment.crash_down_after_ms)
    }

    /// No connection can be made by fault of this host. Of a server that is down already nothing is learned at all.
    fn go_blind(&mut self, now: MonoTime) {
        if self.facts.sdown_since.is_none() && self.blind_since.is_none() {
            self.blind_since = Some(now);
            self.observe(LinkFailure::OurFault.class(), now);
        }
    }

    /// The time in which it could not be asked is not silence.
    fn see_again(&mut self, now: MonoTime) {
        if let Some(since) = self.blind_since.take() {
            self.observe(EvidenceClass::Unknown, now);
            self.forgive(now.ms_since(since), now);
        }
    }
}
