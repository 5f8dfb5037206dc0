//! What is complained about is said once, and not without end. Pure.

use std::collections::BTreeSet;

use sentinel_core::time::MonoTime;

/// Complaints remembered.
const MAX: usize = 256;
/// Everything may be said again after this long.
const FORGET_AFTER_MS: u64 = 600_000;

/// What was said already.
#[derive(Debug, Default)]
pub(super) struct Warnings {
    said: BTreeSet<(String, String)>,
    since: MonoTime,
    full: bool,
}

impl Warnings {
    /// The text to be logged about a place, if any.
    pub(super) fn say(&mut self, now: MonoTime, place: &str, text: &str) -> Option<String> {
        if now.ms_since(self.since) >= FORGET_AFTER_MS {
            *self = Self {
                since: now,
                ..Self::default()
            };
        }
        if self.said.contains(&(place.to_owned(), text.to_owned())) {
            return None;
        }
        if self.said.len() < MAX {
            self.said.insert((place.to_owned(), text.to_owned()));
            return Some(text.to_owned());
        }
        let last = (!self.full).then(|| "similar messages are suppressed for a few minutes".to_owned());
        self.full = true;
        last
    }

    /// That place is in order: it may be complained about again.
    pub(super) fn clear(&mut self, place: &str) {
        self.said.retain(|(about, _)| about != place);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: MonoTime = MonoTime(1_000);

    #[test]
    fn each_is_said_once_until_its_place_is_in_order() {
        let mut all = Warnings::default();
        assert_eq!(all.say(NOW, "a", "x").as_deref(), Some("x"));
        assert_eq!(all.say(NOW, "a", "y").as_deref(), Some("y"));
        assert_eq!(all.say(NOW, "a", "x"), None, "in turns with another");
        assert_eq!(all.say(NOW, "b", "x").as_deref(), Some("x"));
        all.clear("a");
        assert_eq!(all.say(NOW, "a", "x").as_deref(), Some("x"));
        assert_eq!(all.say(NOW, "b", "x"), None);
        assert!(all.say(NOW.plus(FORGET_AFTER_MS), "b", "x").is_some());
    }

    #[test]
    fn a_flood_of_different_ones_ends() {
        let mut all = Warnings::default();
        let said = (0..10_000).filter(|n| all.say(NOW, &format!("{n}"), "x").is_some());
        assert_eq!(said.count(), MAX + 1);
    }
}
