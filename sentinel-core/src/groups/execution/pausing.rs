//! For how long writes may be held back, where a pause may be in force that this node knows nothing of.

use super::{Promoting, Revoke};
use crate::time::MonoTime;

/// Who comes this soon continues a pause that may be in force; later it is ended first, or waited for where that is denied.
const JOIN_WITHIN_MS: u64 = 2_000;
const REST_MS: u64 = 5_000;
/// Shorter ones are not worth it.
const MIN_PAUSE_MS: u64 = 2_000;

/// Whether an unknown pause is in force on the old master.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Unknown {
    /// No.
    #[default]
    No,
    /// Maybe, since nobody here knows when: this node, before it was started again, or a predecessor may have asked for it.
    Maybe,
    /// Asked for at this time, or later.
    Since(MonoTime),
    /// ... and it cannot be ended.
    Stays(MonoTime),
}

/// What is to be done about writes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Pausing {
    /// Hold them back, for so many milliseconds.
    For(u64),
    /// End the unknown pause.
    EndFirst,
    /// Not before this time.
    NotBefore(MonoTime),
}

pub(crate) fn pausing(unknown: Unknown, longest: u64, now: MonoTime) -> Pausing {
    let join = |age: u64| Pausing::For(longest.saturating_sub(age).max(MIN_PAUSE_MS.min(longest)));
    match unknown {
        Unknown::No => Pausing::For(longest),
        Unknown::Since(since) if now.ms_since(since) <= JOIN_WITHIN_MS => join(now.ms_since(since)),
        Unknown::Maybe | Unknown::Since(_) => Pausing::EndFirst,
        Unknown::Stays(since) if now.ms_since(since) < REST_MS => Pausing::NotBefore(since.plus(REST_MS)),
        Unknown::Stays(_) => Pausing::For(longest),
    }
}

impl Promoting {
    /// Nothing is compared any more. By the server's clock the pause may last a little longer than by this one's.
    pub(crate) fn forget_pause(&mut self) {
        if let Revoke::Paused(pause) = &self.old.revoke {
            self.old.unknown_pause = Unknown::Since(pause.sent);
        }
        self.old.revoke = Revoke::Idle;
    }

    /// The end of a pause was asked for.
    pub(crate) fn resumed(&mut self, refused: bool, now: MonoTime) {
        self.old.paused_until = None;
        self.old.revoke = Revoke::Idle;
        self.old.unknown_pause = match (self.old.unknown_pause, refused) {
            (Unknown::Since(since), true) => Unknown::Stays(since),
            (Unknown::Maybe, true) => Unknown::Stays(now),
            (same @ Unknown::Stays(_), true) => same,
            (_, _) => Unknown::No,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONGEST_MS: u64 = 4_500;

    fn at(age_ms: u64, unknown: Unknown) -> Pausing {
        pausing(unknown, LONGEST_MS, MonoTime(1_000 + age_ms))
    }

    #[test]
    fn a_pause_that_may_be_in_force_is_never_made_longer_than_one() {
        let since = MonoTime(1_000);
        for unknown in [Unknown::Maybe, Unknown::Since(since), Unknown::Stays(since)] {
            for age in 0..20_000 {
                let stays = matches!(unknown, Unknown::Stays(_));
                match at(age, unknown) {
                    Pausing::For(ms) => assert!(age + ms <= LONGEST_MS || stays && age >= REST_MS),
                    Pausing::EndFirst => assert!(!stays),
                    Pausing::NotBefore(time) => assert_eq!((time, stays), (MonoTime(1_000 + REST_MS), true)),
                }
            }
        }
        assert_eq!(at(0, Unknown::No), Pausing::For(LONGEST_MS));
    }
}
