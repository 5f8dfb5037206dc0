//! Detects overload: this process lacks CPU time, so its wake-ups are persistently late. A single late wake-up is a stall instead
//! (see [`crate::observe::monitor`] and TILT).
//!
//! ```text
//! normal --late on average for LATE_WINDOWS seconds--> overloaded --punctual for CALM_WINDOWS seconds--> normal
//! ```
//!
//! Merely extending deadlines by the lag would delay every verdict without reducing the load. So an overloaded node reports its
//! state and probes healthy servers less often ([`crate::observe::monitor::Periods`]), which leaves time for the failing ones. A hang
//! is then detected within 1.25 times down-after instead of 1.08. Servers that are down are handled as usual.

use crate::time::MonoTime;

/// The window over which the lag of wake-ups is averaged.
const WINDOW_MS: u64 = 1_000;
/// A window with at least this mean lag is late.
const LATE_MS: u64 = 25;
/// A window with at most this mean lag is punctual. Timers are precise to a few milliseconds.
const PUNCTUAL_MS: u64 = 8;
/// Consecutive late windows that mean overload. Fewer are normal at startup, or when many masters fail at once.
const LATE_WINDOWS: u32 = 3;
/// Punctual windows that end overload. Many are needed, because throttling removes the lag at once. A window between the two
/// thresholds only subtracts one, because with thousands of servers a burst of replies delays a wake-up every few seconds.
const CALM_WINDOWS: u32 = 15;

/// The overload detector of one thread.
#[derive(Debug, Default)]
pub struct Load {
    window_until: Option<MonoTime>,
    wakes: u64,
    late_ms: u64,
    late_windows: u32,
    calm_windows: u32,
    is_overloaded: bool,
    lag_ms: u64,
}

impl Load {
    /// Records a wake-up that was scheduled for `due`. Returns whether overload began or ended.
    pub fn record_wake(&mut self, due: MonoTime, now: MonoTime) -> bool {
        self.wakes = self.wakes.saturating_add(1);
        self.late_ms = self.late_ms.saturating_add(now.ms_since(due));
        let until = *self.window_until.get_or_insert(now.plus(WINDOW_MS));
        if now < until {
            return false;
        }
        let mean = self.late_ms.checked_div(self.wakes).unwrap_or(0);
        self.window_until = Some(now.plus(WINDOW_MS));
        (self.wakes, self.late_ms, self.lag_ms) = (0, 0, mean);
        (self.late_windows, self.calm_windows) = match mean {
            ..=PUNCTUAL_MS => (0, self.calm_windows.saturating_add(1)),
            LATE_MS.. => (self.late_windows.saturating_add(1), 0),
            _ => (0, self.calm_windows.saturating_sub(1)),
        };
        let before = self.is_overloaded;
        self.is_overloaded = match before {
            true => self.calm_windows < CALM_WINDOWS,
            false => self.late_windows >= LATE_WINDOWS,
        };
        self.is_overloaded != before
    }

    /// Whether this process is overloaded.
    #[must_use]
    pub fn is_overloaded(&self) -> bool {
        self.is_overloaded
    }

    /// The mean lag of the wake-ups in the last second.
    #[must_use]
    pub fn lag_ms(&self) -> u64 {
        self.lag_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates ten wake-ups a second, each `late_ms` late. Returns when the verdict changed.
    fn wake(load: &mut Load, from: &mut u64, seconds: u64, late_ms: u64) -> Option<u64> {
        let mut changed = None;
        for _ in 0..seconds * 10 {
            *from += 100;
            if load.record_wake(MonoTime(*from), MonoTime(*from + late_ms)) {
                changed = Some(*from);
            }
        }
        changed
    }

    #[test]
    fn lateness_that_lasts_is_overload_and_a_stall_is_not() {
        let (mut load, mut at) = (Load::default(), 0);
        assert_eq!(wake(&mut load, &mut at, 5, 2), None);
        load.record_wake(MonoTime(at), MonoTime(at + 3_000));
        at += 3_000;
        assert_eq!(wake(&mut load, &mut at, 5, 2), None, "a stall of three seconds");
        let begin = at;
        let over = wake(&mut load, &mut at, 10, 40).unwrap();
        assert!((2_000..=5_000).contains(&(over - begin)) && load.is_overloaded());
        assert!((38..=40).contains(&load.lag_ms()));
    }

    #[test]
    fn overload_ends_once_wake_ups_are_punctual_for_a_while() {
        let (mut load, mut at) = (Load::default(), 0);
        wake(&mut load, &mut at, 5, 40).unwrap();
        assert_eq!(
            wake(&mut load, &mut at, 60, 12),
            None,
            "neither late nor punctual"
        );
        let begin = at;
        let over = wake(&mut load, &mut at, 30, 1).unwrap();
        assert!((14_000..=17_500).contains(&(over - begin)) && !load.is_overloaded());
    }

    #[test]
    fn occasional_lag_prolongs_overload_only_if_it_is_severe() {
        for (late_ms, stays) in [(12, false), (40, true)] {
            let (mut load, mut at) = (Load::default(), 0);
            wake(&mut load, &mut at, 5, 40).unwrap();
            for _ in 0..3 {
                wake(&mut load, &mut at, 8, 1);
                wake(&mut load, &mut at, 2, late_ms);
            }
            assert_eq!(load.is_overloaded(), stays, "{late_ms} ms");
        }
    }
}
