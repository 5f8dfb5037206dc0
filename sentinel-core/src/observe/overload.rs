//! Overload: this process has more to do than it gets CPU for, so that it is woken late not once (that is a stall, see
//! [`crate::observe::monitor`] and TILT) but again and again.
//!
//! ```text
//! normal --late on average for LATE_WINDOWS seconds--> overloaded --punctual for CALM_WINDOWS seconds--> normal
//! ```
//!
//! Granting oneself one's own lateness alone makes a spiral: every verdict comes later, and nothing becomes less. So an
//! overloaded node asks the servers that are well less often ([`crate::observe::monitor::Periods`]), says so, and has the time that it
//! needs for those that are not. A hang is then noticed within 1.25 of down-after instead of 1.08; what is down is acted on as
//! ever.

use crate::time::MonoTime;

/// Wake-ups are judged by their mean in so many milliseconds.
const WINDOW_MS: u64 = 1_000;
/// Woken this much late on average is too late ...
const LATE_MS: u64 = 25;
/// ... and this much is punctual: timers are precise to a few milliseconds.
const PUNCTUAL_MS: u64 = 8;
/// So many windows in a row: a start, or many masters that fail at once, take a moment.
const LATE_WINDOWS: u32 = 3;
/// Longer than the other way round: with less to do it is punctual at once. One that is neither takes one back, not all: with thousands
/// of servers a burst of answers is ahead of a wake-up every few seconds.
const CALM_WINDOWS: u32 = 15;

/// See the module's description. One for each thread whose wake-ups count.
#[derive(Debug, Default)]
pub struct Load {
    window_until: Option<MonoTime>,
    wakes: u64,
    late_ms: u64,
    late_windows: u32,
    calm_windows: u32,
    is_over: bool,
    lag_ms: u64,
}

impl Load {
    /// Takes in a wake-up that was asked for at `due` and came at `now`; `true` = the verdict changed.
    pub fn woken(&mut self, due: MonoTime, now: MonoTime) -> bool {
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
        let before = self.is_over;
        self.is_over = match before {
            true => self.calm_windows < CALM_WINDOWS,
            false => self.late_windows >= LATE_WINDOWS,
        };
        self.is_over != before
    }

    /// Whether this process is overloaded.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// How late it was woken in the last second, on average, in milliseconds.
    #[must_use]
    pub fn lag_ms(&self) -> u64 {
        self.lag_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Wakes it ten times a second, each time so late; returns when the verdict changed.
    fn wake(load: &mut Load, from: &mut u64, seconds: u64, late_ms: u64) -> Option<u64> {
        let mut changed = None;
        for _ in 0..seconds * 10 {
            *from += 100;
            if load.woken(MonoTime(*from), MonoTime(*from + late_ms)) {
                changed = Some(*from);
            }
        }
        changed
    }

    #[test]
    fn lateness_that_lasts_is_overload_and_a_stall_is_not() {
        let (mut load, mut at) = (Load::default(), 0);
        assert_eq!(wake(&mut load, &mut at, 5, 2), None);
        load.woken(MonoTime(at), MonoTime(at + 3_000));
        at += 3_000;
        assert_eq!(wake(&mut load, &mut at, 5, 2), None, "a stall of three seconds");
        let begin = at;
        let over = wake(&mut load, &mut at, 10, 40).unwrap();
        assert!((2_000..=5_000).contains(&(over - begin)) && load.is_over());
        assert!((38..=40).contains(&load.lag_ms()));
    }

    #[test]
    fn it_is_over_once_wake_ups_are_punctual_for_a_while() {
        let (mut load, mut at) = (Load::default(), 0);
        wake(&mut load, &mut at, 5, 40).unwrap();
        assert_eq!(
            wake(&mut load, &mut at, 60, 12),
            None,
            "neither late nor punctual"
        );
        let begin = at;
        let over = wake(&mut load, &mut at, 30, 1).unwrap();
        assert!((14_000..=17_500).contains(&(over - begin)) && !load.is_over());
    }

    #[test]
    fn a_second_that_is_a_little_late_now_and_then_does_not_keep_it_but_a_late_one_does() {
        for (late_ms, stays) in [(12, false), (40, true)] {
            let (mut load, mut at) = (Load::default(), 0);
            wake(&mut load, &mut at, 5, 40).unwrap();
            for _ in 0..3 {
                wake(&mut load, &mut at, 8, 1);
                wake(&mut load, &mut at, 2, late_ms);
            }
            assert_eq!(load.is_over(), stays, "{late_ms} ms");
        }
    }
}
