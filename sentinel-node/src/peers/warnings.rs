//! Suppresses repeated warnings about peers, and limits their total number.

use std::collections::BTreeSet;

use sentinel_core::time::MonoTime;

/// The maximum number of distinct warnings per period.
const MAX: usize = 256;
/// The period after which warnings may repeat.
const FORGET_AFTER_MS: u64 = 600_000;

/// The warnings already logged in this period.
#[derive(Debug, Default)]
pub(super) struct Warnings {
    logged: BTreeSet<(String, String)>,
    since: MonoTime,
    /// `MAX` was reached, and the notice about suppressed messages has been logged.
    full: bool,
}

impl Warnings {
    /// Returns the text to log about `address`, unless it is suppressed.
    pub(super) fn filter(&mut self, now: MonoTime, address: &str, text: &str) -> Option<String> {
        if now.ms_since(self.since) >= FORGET_AFTER_MS {
            *self = Self {
                since: now,
                ..Self::default()
            };
        }
        if self.logged.contains(&(address.to_owned(), text.to_owned())) {
            return None;
        }
        if self.logged.len() < MAX {
            self.logged.insert((address.to_owned(), text.to_owned()));
            return Some(text.to_owned());
        }
        let last = (!self.full).then(|| "similar messages are suppressed for a few minutes".to_owned());
        self.full = true;
        last
    }

    /// Forgets the warnings about an address that works again.
    pub(super) fn clear(&mut self, address: &str) {
        self.logged.retain(|(about, _)| about != address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: MonoTime = MonoTime(1_000);

    #[test]
    fn a_warning_repeats_only_after_its_address_is_cleared() {
        let mut all = Warnings::default();
        assert_eq!(all.filter(NOW, "a", "x").as_deref(), Some("x"));
        assert_eq!(all.filter(NOW, "a", "y").as_deref(), Some("y"));
        assert_eq!(all.filter(NOW, "a", "x"), None, "in turns with another");
        assert_eq!(all.filter(NOW, "b", "x").as_deref(), Some("x"));
        all.clear("a");
        assert_eq!(all.filter(NOW, "a", "x").as_deref(), Some("x"));
        assert_eq!(all.filter(NOW, "b", "x"), None);
        assert!(all.filter(NOW.plus(FORGET_AFTER_MS), "b", "x").is_some());
    }

    #[test]
    fn the_number_of_distinct_warnings_is_limited() {
        let mut all = Warnings::default();
        let logged = (0..10_000).filter(|n| all.filter(NOW, &format!("{n}"), "x").is_some());
        assert_eq!(logged.count(), MAX + 1);
    }
}
