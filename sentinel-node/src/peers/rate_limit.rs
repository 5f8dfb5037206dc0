//! Limits how much work peers can cause in the tasks that they share.

use sentinel_core::time::MonoTime;

/// A token bucket that holds `burst` tokens and gains one every `ms_each`.
#[derive(Debug)]
pub(super) struct RateLimit {
    burst: u64,
    ms_each: u64,
    tokens: u64,
    /// The time up to which tokens have been added.
    refilled_at: MonoTime,
}

impl RateLimit {
    /// Creates a full bucket. `ms_each` is raised to at least 1.
    pub(super) fn new(burst: u64, ms_each: u64, now: MonoTime) -> Self {
        Self {
            burst,
            ms_each: ms_each.max(1),
            tokens: burst,
            refilled_at: now,
        }
    }

    /// Takes a token. Returns false if none is left.
    pub(super) fn take(&mut self, now: MonoTime) -> bool {
        let earned = now.ms_since(self.refilled_at) / self.ms_each;
        self.refilled_at = self.refilled_at.plus(earned.saturating_mul(self.ms_each));
        self.tokens = self.tokens.saturating_add(earned).min(self.burst);
        let has_token = self.tokens > 0;
        self.tokens = self.tokens.saturating_sub(1);
        has_token
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_a_burst_and_then_refills_over_time() {
        let mut all = RateLimit::new(100, 20, MonoTime(5));
        assert_eq!((0..200).filter(|_| all.take(MonoTime(5))).count(), 100);
        assert_eq!((0..200).filter(|_| all.take(MonoTime(5 + 59))).count(), 2);
        assert_eq!((0..200).filter(|_| all.take(MonoTime(5 + 60))).count(), 1);
        assert_eq!((0..200).filter(|_| all.take(MonoTime(999_999))).count(), 100);
    }
}
