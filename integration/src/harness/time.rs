//! Wraps reading the clock and sleeping, which Clippy disallows elsewhere in this crate.

use std::time::{Duration, Instant, UNIX_EPOCH};

/// Monotonic time.
#[must_use]
#[expect(
    clippy::disallowed_methods,
    reason = "the harness measures real processes in real time"
)]
pub fn now() -> Instant {
    Instant::now()
}

/// The monotonic time of a past Unix time in milliseconds.
#[must_use]
pub fn from_unix_ms(ms: u64) -> Option<Instant> {
    now().checked_sub((UNIX_EPOCH + Duration::from_millis(ms)).elapsed().ok()?)
}

/// Sleeps. Use it only between polls or writes, or for a fault of a fixed duration.
#[expect(
    clippy::disallowed_methods,
    reason = "pollers pause, and faults such as SIGSTOP have a length"
)]
pub fn pause(gap: Duration) {
    std::thread::sleep(gap);
}

/// [`pause`] in milliseconds.
pub fn pause_ms(gap_ms: u64) {
    pause(Duration::from_millis(gap_ms));
}

/// Milliseconds from `since` until now, with fraction.
#[must_use]
pub fn ms_since(since: Instant) -> f64 {
    now().saturating_duration_since(since).as_secs_f64() * 1000.0
}

/// Milliseconds from `from` to `to`; negative when `to` is earlier.
#[must_use]
pub fn ms_between(from: Instant, to: Instant) -> f64 {
    if to >= from {
        to.duration_since(from).as_secs_f64() * 1000.0
    } else {
        -(from.duration_since(to).as_secs_f64() * 1000.0)
    }
}
