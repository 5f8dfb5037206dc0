//! Limits how many TLS handshakes the proxy starts on the master at once.
//!
//! Redis does handshakes on the thread that answers `PING`. A new master that gets all clients at once is silent for long
//! enough to be replaced, and so is its successor. The limit doubles while handshakes stay quick, and falls when they queue.

/// The minimum limit is one handshake per this many milliseconds of `down-after-milliseconds`.
const MS_PER_HANDSHAKE: u64 = 500;
/// Clients that are already connected wait behind the handshakes too.
const MAX_QUEUE_MS: u64 = 250;

/// An adaptive limit on concurrent handshakes, based on how long earlier ones took.
#[derive(Debug, Default, Clone, Copy)]
pub struct Pace {
    limit: u64,
    /// How long a handshake takes when there are few. The link and the server's other work account for this.
    quiet_ms: u64,
}

impl Pace {
    /// How many handshakes may be in progress.
    #[must_use]
    pub fn limit(self, down_after_ms: u64) -> u64 {
        self.limit.max(minimum(down_after_ms))
    }

    /// The pace after one of `concurrent` handshakes has succeeded.
    #[must_use]
    pub fn after(self, concurrent: u64, took_ms: u64, down_after_ms: u64) -> Self {
        let quiet_ms = match concurrent <= minimum(down_after_ms) {
            true => took_ms,
            false => took_ms.min(self.quiet_ms),
        };
        // The times of a slow link or a busy server also vary more.
        let allowed_ms = (down_after_ms / 10).min(MAX_QUEUE_MS).max(quiet_ms);
        let fitting = concurrent.saturating_mul(allowed_ms) / (took_ms - quiet_ms).max(1);
        Self {
            limit: fitting.min(self.limit.max(concurrent.saturating_mul(2))),
            quiet_ms,
        }
    }
}

fn minimum(down_after_ms: u64) -> u64 {
    (down_after_ms / MS_PER_HANDSHAKE).clamp(2, 64)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limit in each of 20 rounds that use all of it.
    fn rounds(pace: &mut Pace, took_ms: impl Fn(u64) -> u64) -> Vec<u64> {
        let round = |_| {
            let limit = pace.limit(1_000);
            *pace = pace.after(limit, took_ms(limit), 1_000);
            limit
        };
        (0..20).map(round).collect()
    }

    #[test]
    fn handshakes_keep_the_master_busy_but_never_for_long() {
        for cost_ms in [1, 2, 10, 50] {
            let limits = rounds(&mut Pace::default(), |count| count * cost_ms);
            assert!(limits.iter().all(|limit| limit * cost_ms <= 250), "{limits:?}");
            assert!(limits[19] * cost_ms >= 90, "{limits:?}");
        }
    }

    #[test]
    fn a_slow_link_is_not_taken_for_a_queue() {
        let limits = rounds(&mut Pace::default(), |count| 600 + count);
        assert_eq!(limits[..8], [2, 4, 8, 16, 32, 64, 128, 256]);
    }

    #[test]
    fn the_limit_recovers_on_a_master_that_has_become_slow_for_other_reasons() {
        let mut pace = Pace::default();
        rounds(&mut pace, |count| count);
        let limits = rounds(&mut pace, |count| 300 + count);
        assert!(limits[1] < limits[0] && limits[19] >= limits[0], "{limits:?}");
    }

    #[test]
    fn single_handshakes_do_not_raise_the_limit() {
        let pace = (0..100).fold(Pace::default(), |pace, _| pace.after(1, 1, 1_000));
        assert_eq!(pace.limit(1_000), 2);
        assert_eq!([0, 30_000, u64::MAX].map(|ms| pace.limit(ms)), [2, 60, 64]);
    }
}
