//! Manages the connection on which a server is probed: when to reconnect, and whether its failures indicate a crash.

use sentinel_proto::event::Event;
use sentinel_proto::info::ReportedRole;

use super::crash::{CrashEvidence, Limit};
use super::server::Server;
use super::types::{LinkFailure, MAX_PROBE_PERIOD_MS, MonitorEffect};
use super::unanswered::Unanswered;
use crate::observe::infrastructure::{RoundTrip, coarse_ms};
use crate::time::MonoTime;

/// The pause between connection attempts to a server that has been unreachable for less than a minute.
pub(super) const RECONNECT_MS: u64 = 100;
/// The pause after that minute.
const RECONNECT_SLOW_MS: u64 = 250;
const RECONNECT_SLOW_AFTER_MS: u64 = 60_000;
/// Retrying quickly does not help with a wrong password.
const RECONNECT_AUTH_MS: u64 = 1_000;

/// The pause between connection attempts to a server that has just become unreachable.
pub(super) fn refusal_period_ms(crash_down_after_ms: u64) -> u64 {
    match crash_down_after_ms {
        0 => RECONNECT_MS,
        crash => (crash / 4).clamp(10, RECONNECT_MS),
    }
}

/// A link whose probe is late. Either the link is dead or the server is slow, so it stays open while another is tried.
/// A slow server answers here first: a new link needs several replies before its first PING.
#[derive(Debug, Clone, Copy)]
struct Overdue {
    generation: u64,
    sent: MonoTime,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Waiting {
        retry_at: MonoTime,
    },
    Connecting,
    /// `in_flight` is when the unanswered probe was sent.
    Up {
        in_flight: Option<MonoTime>,
    },
}

#[derive(Debug)]
pub(super) struct Link {
    state: State,
    /// Numbers the connection, so that inputs from an earlier one are ignored.
    generation: u64,
    /// The highest generation so far. An overdue link that replies takes its own generation back.
    newest_generation: u64,
    overdue: Option<Overdue>,
    /// Failures since a probe was last answered.
    failures: u32,
    /// `-cmd-link-reconnection` was published since the link was last up.
    is_failure_published: bool,
    round_trip: RoundTrip,
    crash: CrashEvidence,
    unanswered: Unanswered,
}

impl Link {
    pub(super) fn new(now: MonoTime) -> Self {
        Self {
            state: State::Waiting { retry_at: now },
            generation: 0,
            newest_generation: 0,
            overdue: None,
            failures: 0,
            is_failure_published: false,
            round_trip: RoundTrip::default(),
            crash: CrashEvidence::None,
            unanswered: Unanswered::default(),
        }
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    pub(super) fn unanswered(&self) -> &Unanswered {
        &self.unanswered
    }

    pub(super) fn is_up(&self) -> bool {
        matches!(self.state, State::Up { .. })
    }

    pub(super) fn is_connecting(&self) -> bool {
        self.state == State::Connecting
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failures > 0
    }

    pub(super) fn in_flight(&self) -> Option<MonoTime> {
        match self.state {
            State::Up { in_flight } => in_flight,
            State::Waiting { .. } | State::Connecting => None,
        }
    }

    /// Whether an answer on this link still counts.
    pub(super) fn is_open(&self, generation: u64) -> bool {
        generation == self.overdue.map_or(self.generation, |link| link.generation)
    }

    /// When to reconnect, to probe, or to give up on a probe.
    pub(super) fn due_at(&self, next_probe: MonoTime, overdue_ms: u64, now: MonoTime) -> Option<MonoTime> {
        Some(match self.state {
            State::Waiting { retry_at } => retry_at,
            State::Connecting => return None,
            State::Up { in_flight: None } => next_probe,
            State::Up {
                in_flight: Some(sent),
            } if next_probe <= now => sent.plus(overdue_ms),
            // The timer is set for the next probe already, so that the reply need not move it.
            State::Up {
                in_flight: Some(sent),
            } => sent.plus(overdue_ms).min(next_probe),
        })
    }

    pub(super) fn reset_evidence(&mut self, now: MonoTime) {
        self.crash = CrashEvidence::None;
        self.unanswered.begin_again(now);
    }

    pub(super) fn reconnect_soon(&mut self, now: MonoTime) {
        if let State::Waiting { retry_at } = &mut self.state {
            *retry_at = (*retry_at).min(now.plus(RECONNECT_MS));
        }
    }

    pub(super) fn send_probe(&mut self, with_role: bool, now: MonoTime) -> MonitorEffect {
        self.state = State::Up { in_flight: Some(now) };
        self.unanswered.asked(u32::from(with_role), now);
        MonitorEffect::SendProbe {
            generation: self.generation,
            with_role,
        }
    }

    /// A probe was answered, on the current link or on the overdue one, which then stays. Returns when the probe was sent.
    pub(super) fn replied(
        &mut self,
        server: &mut Server,
        is_acceptable: bool,
        now: MonoTime,
    ) -> Option<MonoTime> {
        self.failures = 0;
        self.unanswered.answered(is_acceptable);
        let sent = if let Some(sent) = self.in_flight() {
            self.round_trip.measured(now.ms_since(sent));
            server.facts.round_trip_ms = coarse_ms(self.round_trip.get());
            sent
        } else {
            let Overdue { generation, sent } = self.overdue.take()?;
            (self.generation, self.is_failure_published, server.facts.connected) = (generation, false, true);
            sent
        };
        self.state = State::Up { in_flight: None };
        Some(sent)
    }

    /// Sets the link aside if its probe is late, and returns whether it did.
    pub(super) fn give_up_if_overdue(&mut self, overdue_ms: u64, now: MonoTime) -> bool {
        let Some(sent) = self.in_flight().filter(|sent| now >= sent.plus(overdue_ms)) else {
            return false;
        };
        self.overdue = Some(Overdue {
            generation: self.generation,
            sent,
        });
        self.state = State::Waiting { retry_at: now };
        true
    }

    pub(super) fn connect_if_due(
        &mut self,
        server: &Server,
        overdue_ms: u64,
        now: MonoTime,
        effects: &mut Vec<MonitorEffect>,
    ) {
        if !matches!(self.state, State::Waiting { retry_at } if retry_at <= now) {
            return;
        }
        // After SDOWN, a reply on the old link could be too old to say anything about the server.
        let is_down = server.facts.sdown_since.is_some();
        let down_after_ms = server.assignment.down_after_ms;
        let is_too_old = |link: &mut Overdue| is_down && now.ms_since(link.sent) >= down_after_ms;
        if self.overdue.take_if(is_too_old).is_some() {
            effects.push(MonitorEffect::Disconnect);
        }
        self.state = State::Connecting;
        self.unanswered.connecting(now);
        self.newest_generation = self.newest_generation.saturating_add(1);
        self.generation = self.newest_generation;
        let usual_ms = overdue_ms.clamp(100, crate::deadlines::LONGEST_CONNECT_MS);
        let timeout_ms = self
            .crash
            .connecting(crash_limit(server), now)
            .map_or(usual_ms, |ms| ms.min(usual_ms));
        effects.push(MonitorEffect::Connect {
            generation: self.generation,
            timeout_ms,
        });
    }

    /// Our own promotion closes connections too, so a close counts only once a replica has streamed from this master.
    pub(super) fn update_crash_evidence(
        &mut self,
        server: &mut Server,
        lists_replicas: bool,
        failure: LinkFailure,
        now: MonoTime,
    ) {
        let has_replicas = server.facts.role() == Some(ReportedRole::Master) && lists_replicas;
        if !self.is_up() {
            self.crash.failed(failure, crash_limit(server), now);
        } else if matches!(failure, LinkFailure::Closed | LinkFailure::Reset)
            && has_replicas
            && server.assignment.crash_down_after_ms > 0
        {
            self.crash = CrashEvidence::Closed;
        }
        server.facts.has_vanished = self.crash == CrashEvidence::Complete;
    }

    pub(super) fn connected(&mut self, server: &mut Server) {
        self.state = State::Up { in_flight: None };
        (self.crash, self.overdue, self.is_failure_published) = (CrashEvidence::None, None, false);
        (server.facts.connected, server.facts.has_vanished) = (true, false);
        self.unanswered.connected();
    }

    pub(super) fn failed(&mut self, server: &mut Server, failure: LinkFailure, now: MonoTime) {
        server.facts.connected = false;
        self.failures = self.failures.saturating_add(1);
        let pause = match failure {
            // The first attempt after a loss is immediate, so that a closed link costs no detection time.
            LinkFailure::Closed | LinkFailure::Reset if self.is_up() && self.failures <= 1 => 0,
            LinkFailure::Auth => RECONNECT_AUTH_MS,
            _ => reconnect_ms(server, now),
        };
        self.state = State::Waiting {
            retry_at: now.plus(pause),
        };
    }

    /// Emits Redis Sentinel's debug event `-cmd-link-reconnection`, once until the link is up again.
    pub(super) fn announce_failure(
        &mut self,
        server: &Server,
        failure: LinkFailure,
        effects: &mut Vec<MonitorEffect>,
    ) {
        if let Some(reason) = failure.os_error_text().filter(|_| !self.is_failure_published) {
            self.is_failure_published = true;
            // `false` selects the event of the command link, not that of the Pub/Sub link.
            let event = Event::link_failed(&server.instance_ref(), false, reason);
            effects.push(MonitorEffect::Event(event));
        }
    }
}

fn crash_limit(server: &Server) -> Limit {
    Limit {
        crash_down_after_ms: server.assignment.crash_down_after_ms,
        round_trip_ms: server.facts.round_trip_ms,
    }
}

fn reconnect_ms(server: &Server, now: MonoTime) -> u64 {
    let is_master = server.assignment.role == ReportedRole::Master;
    if server.assignment.conditions.many_are_unreachable && !server.assignment.is_probing_fast() {
        match (
            is_master && server.facts.sdown_since.is_none(),
            server.assignment.crash_down_after_ms,
        ) {
            (false, _) => return MAX_PROBE_PERIOD_MS,
            // Keep trying at the probe rate, because the master may return before SDOWN.
            (true, 0) => return server.assignment.period_ms().max(RECONNECT_MS),
            // Crash detection counts refused connections, so it needs the full rate.
            (true, _) => {}
        }
    }
    if now.ms_since(server.facts.last_ok) > RECONNECT_SLOW_AFTER_MS {
        return RECONNECT_SLOW_MS;
    }
    refusal_period_ms(server.assignment.crash_down_after_ms)
}
