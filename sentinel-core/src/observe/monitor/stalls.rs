//! Detects that this process was stopped or overloaded, so that its own delay is not blamed on the server.

use sentinel_proto::EvidenceClass;

use super::server::Server;
use crate::time::MonoTime;

/// A wake-up that is this late means that the process did not run, or is overloaded.
pub(super) const STALL_MS: u64 = 50;
/// A probe and its reply pass through this process's queues (link, socket, mailbox) this many times. A timer passes once.
const PASSES: u64 = 4;

#[derive(Debug)]
pub(super) struct Stalls {
    expected_wake: Option<MonoTime>,
    last_step: MonoTime,
    /// How late the recent wake-ups were.
    lag_ms: u64,
}

impl Stalls {
    pub(super) fn new(now: MonoTime) -> Self {
        Self {
            expected_wake: None,
            last_step: now,
            lag_ms: 0,
        }
    }

    pub(super) fn expected_wake(&self) -> Option<MonoTime> {
        self.expected_wake
    }

    pub(super) fn step_ended(&mut self, wake: Option<MonoTime>, now: MonoTime) {
        (self.expected_wake, self.last_step) = (wake, now);
    }

    /// If this step is late, returns the milliseconds that must not count as the server's silence.
    pub(super) fn step_began(
        &mut self,
        Server { facts, assignment }: &Server,
        is_timer: bool,
        now: MonoTime,
    ) -> Option<u64> {
        let gap = now.ms_since(self.expected_wake.filter(|at| is_timer || *at < now)?);
        let was_stopped = gap >= assignment.down_after_ms / 2;
        // A refusal is a reply, however late it is read. Otherwise hundreds of SDOWN states would flap with this node's load.
        let has_replied = assignment.conditions.many_are_unreachable && facts.class == EvidenceClass::Refused;
        let is_late = gap >= STALL_MS.max(assignment.period_ms() / 4) && (was_stopped || !has_replied);
        let lag = if is_late && !was_stopped { gap } else { 0 };
        self.lag_ms = lag.max(self.lag_ms / 2);
        // A stop may have begun at any time since the last step.
        is_late.then(|| {
            if was_stopped {
                now.ms_since(self.last_step)
            } else {
                gap
            }
        })
    }

    /// How long a reply may still wait in this process's queues. SDOWN and reconnecting are delayed by as much.
    /// It is 0 unless recent wake-ups were late, and at most `down-after-milliseconds`.
    pub(super) fn own_delay_ms(&self, server: &Server) -> u64 {
        let lag = if self.lag_ms < STALL_MS { 0 } else { self.lag_ms };
        lag.saturating_mul(PASSES).min(server.assignment.down_after_ms)
    }
}
