//! The only clock that this crate reads. It is monotonic, and follows tokio's paused time in tests.

use std::time::Duration;

pub(crate) use tokio::time::Instant;

#[expect(
    clippy::disallowed_methods,
    reason = "the one place of this crate that reads the monotonic clock"
)]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Time left until `until`; zero when it has passed.
pub(crate) fn time_left(until: Instant) -> Duration {
    until.saturating_duration_since(now())
}
