//! Represents monotonic time as a plain value, so that the caller controls the clock.

use serde::{Deserialize, Serialize};

pub use sentinel_proto::types::WallTime;

/// Milliseconds on a process's monotonic clock. Never compared between processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct MonoTime(pub u64);

impl MonoTime {
    /// This instant plus `ms` milliseconds.
    #[must_use]
    pub fn plus(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Milliseconds from `earlier` to `self`; 0 when `earlier` is later.
    #[must_use]
    pub fn ms_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// Hashes a master's name to one of `slots`, to spread the periodic work for many groups over time.
pub(crate) fn spread(name: &sentinel_proto::MasterName, slots: u64) -> u64 {
    let mix = |sum: u64, byte: u8| sum.wrapping_mul(31).wrapping_add(u64::from(byte));
    name.as_str().bytes().fold(7, mix).checked_rem(slots).unwrap_or(0)
}
