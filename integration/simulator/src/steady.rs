//! Models links and disks that are slow for a whole history, even after its faults have healed.

/// Histories from this seed on have slow links or disks.
pub const SLOW_SEEDS: u64 = 1_000_000_000;

/// Constant latencies, in milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct BaseLatency {
    pub(crate) round_trip: u64,
    pub(crate) fsync: u64,
}

impl BaseLatency {
    pub(crate) fn of(seed: u64) -> Self {
        const KINDS: [(u64, u64); 6] = [(70, 0), (150, 0), (300, 0), (0, 200), (0, 500), (150, 200)];
        let (round_trip, fsync) = match seed.checked_sub(SLOW_SEEDS) {
            Some(nth) => KINDS[(nth % 6) as usize],
            None => (0, 0),
        };
        Self { round_trip, fsync }
    }

    pub(crate) fn is_slow(self) -> bool {
        self != Self::default()
    }

    /// The time to open a connection, including TLS and authentication.
    pub(crate) fn connecting(self) -> u64 {
        4 * self.round_trip
    }

    /// From a follower's proposal until the follower has applied it, at worst.
    pub(crate) fn commit(self) -> u64 {
        2 * (self.round_trip + self.fsync)
    }
}
