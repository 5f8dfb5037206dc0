//! Provides monotonic and wall-clock time. No other module of this crate reads a clock; `raft-store` has its own.

use std::sync::Arc;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use sentinel_core::time::{MonoTime, WallTime};

/// Monotonic and wall time. Read once per message and passed down.
pub trait Clock: Send + Sync + std::fmt::Debug + 'static {
    /// Milliseconds on the monotonic clock of this process; starts well above 0.
    fn mono(&self) -> MonoTime;
    /// Milliseconds since the Unix epoch.
    fn wall(&self) -> WallTime;
}

/// Shared clock.
pub type SharedClock = Arc<dyn Clock>;

/// The operating system's clocks. Monotonic time is tokio's, so that paused test time moves it.
#[derive(Debug, Clone, Copy)]
pub struct SystemClock {
    start: tokio::time::Instant,
}

/// Monotonic time at process start: leaves room for "long ago" without underflow.
const MONO_ORIGIN_MS: u64 = 1_000_000_000;

impl SystemClock {
    /// A clock that starts now.
    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "this is the clock")]
    pub fn start() -> Self {
        Self {
            start: tokio::time::Instant::now(),
        }
    }
}

impl Clock for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "this is the clock")]
    fn mono(&self) -> MonoTime {
        let elapsed = tokio::time::Instant::now().saturating_duration_since(self.start);
        MonoTime(MONO_ORIGIN_MS.saturating_add(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)))
    }

    #[expect(clippy::disallowed_methods, reason = "this is the clock")]
    fn wall(&self) -> WallTime {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        WallTime(since.map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX)))
    }
}

/// Stops the whole thread. Only for the command line, which waits for nothing else.
#[expect(clippy::disallowed_methods, reason = "this is the clock")]
pub(crate) fn pause(time: Duration) {
    std::thread::sleep(time);
}

/// Ticks at once, and then every `period`. All such timers of a thread share one origin, so that they wake it together.
#[must_use]
pub fn ticks(period: Duration) -> tokio::time::Interval {
    thread_local!(static ORIGIN: tokio::time::Instant = Moment::now().mono);
    let origin = ORIGIN.with(|origin| Moment::now().mono.min(*origin));
    let mut ticks = tokio::time::interval_at(origin, period);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    ticks
}

/// Reads the system clock that keeps running while the machine is suspended.
fn since_boot() -> Duration {
    let boot = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(boot.tv_sec).unwrap_or_default();
    let nanos = u32::try_from(boot.tv_nsec).unwrap_or_default();
    Duration::new(seconds, nanos)
}

/// A point in time on two clocks, for deadlines that must never be overrun: tokio's clock, which tests can advance, and the
/// system's boot clock, which keeps running while the machine is suspended.
#[derive(Debug, Clone, Copy)]
pub struct Moment {
    mono: tokio::time::Instant,
    boot: Duration,
}

impl Moment {
    /// The time since then, by the monotonic clock.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        Self::now().mono.saturating_duration_since(self.mono)
    }
    /// The current time.
    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "this is the clock")]
    pub fn now() -> Self {
        Self {
            mono: tokio::time::Instant::now(),
            boot: since_boot(),
        }
    }

    /// This moment plus `time`.
    #[must_use]
    pub fn plus(self, time: Duration) -> Self {
        Self {
            mono: self.mono.checked_add(time).unwrap_or(self.mono),
            boot: self.boot.saturating_add(time),
        }
    }

    /// Whether this moment is in the future on both clocks.
    #[must_use]
    pub fn is_future(&self) -> bool {
        let now = Self::now();
        now.mono < self.mono && now.boot < self.boot
    }
}
