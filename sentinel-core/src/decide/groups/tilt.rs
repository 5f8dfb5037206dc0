//! Detects TILT: this process did not run for a while, so its observations are out of date.
//!
//! TILT begins when a wake-up is more than [`TiltTimes::trigger_ms`] late, and each further late wake-up restarts the period.
//! Meanwhile this node marks no server down, changes no verdict and opens no failover.
//!
//! Redis Sentinel stays in TILT for 30 s. Here the default is only long enough for every monitor to probe again.

use sentinel_proto::event::Event;

use super::types::GroupsEffect;
use crate::time::MonoTime;

/// When TILT begins and ends, in milliseconds (`SENTINEL DEBUG TILT-TRIGGER`, `TILT-PERIOD`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TiltTimes {
    /// A wake-up that is later than this triggers TILT.
    pub trigger_ms: u64,
    /// TILT ends this long after the last trigger.
    pub period_ms: u64,
}

impl Default for TiltTimes {
    fn default() -> Self {
        Self {
            trigger_ms: 2_000,
            // Probes are at most 1 s apart.
            period_ms: 2_000,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Tilt {
    expected_wake: Option<MonoTime>,
    until: Option<MonoTime>,
}

impl Tilt {
    pub(crate) fn is_on(&self) -> bool {
        self.until.is_some()
    }

    pub(crate) fn until(&self) -> Option<MonoTime> {
        self.until
    }

    pub(crate) fn expect_wake(&mut self, wake: MonoTime) {
        self.expected_wake = Some(wake);
    }

    /// Returns whether TILT began or ended just now.
    pub(crate) fn check(&mut self, times: TiltTimes, now: MonoTime, effects: &mut Vec<GroupsEffect>) -> bool {
        let TiltTimes {
            trigger_ms,
            period_ms,
        } = times;
        let late = |expected: MonoTime| now.ms_since(expected) > trigger_ms;
        let was_on = self.is_on();
        if self.expected_wake.is_some_and(late) {
            self.until = Some(now.plus(period_ms));
        } else if self.until.is_some_and(|until| now >= until) {
            self.until = None;
        }
        let on = self.is_on();
        if on == was_on {
            return false;
        }
        effects.push(GroupsEffect::Tilt(on.then_some(now)));
        effects.push(GroupsEffect::Event(if on {
            Event::tilt_entered()
        } else {
            Event::tilt_exited()
        }));
        true
    }
}
