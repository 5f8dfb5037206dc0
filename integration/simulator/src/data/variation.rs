//! Derives variations of a history, which have the same faults at slightly different times and with different message delays.
//!
//! A bug that fails one history in 100,000 fails many of its variations. They therefore show whether a fix covers the whole class
//! of failure, or only changes the timing of that one history.

use super::super::rng::Rng;
use super::schedule::Schedule;

/// All faults are delayed by up to one probe interval.
const SHIFT_MS: u64 = 1_000;
/// In half of the variations, the gaps between faults also change by up to a tenth.
const GAP_PARTS: u64 = 10;

impl Schedule {
    /// Returns the varied schedule and the seed for its world. Variation 0 is the original.
    pub(crate) fn varied(mut self, seed: u64, variation: u64) -> (Self, u64) {
        if variation == 0 {
            return (self, seed);
        }
        let mut rng = Rng::new(seed ^ variation.rotate_right(24));
        let stretches = rng.chance(5_000);
        let (mut before, mut moved) = (None, rng.range(0, SHIFT_MS));
        self.events.sort_by_key(|(at, _)| *at);
        for (at, _) in &mut self.events {
            let gap = *at - before.unwrap_or(0);
            let jitter = if stretches && before.is_some() {
                gap / GAP_PARTS
            } else {
                0
            };
            before = Some(*at);
            moved += rng.range(gap - jitter, gap + jitter + 1);
            *at = moved;
        }
        for end in self.ends_at.iter_mut().chain([&mut self.heal_at]) {
            *end = (*end + moved).saturating_sub(before.unwrap_or(0));
        }
        (self, rng.next())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variation_has_the_same_faults_in_the_same_order_at_other_times() {
        for seed in 1..50 {
            let original = Schedule::draw(seed);
            let (varied, world) = original.clone().varied(seed, 7);
            let faults = |of: &Schedule| of.events.iter().map(|(_, fault)| *fault).collect::<Vec<_>>();
            assert_eq!(faults(&varied), faults(&original));
            assert!(varied.events.is_sorted_by_key(|(at, _)| *at));
            assert!(varied.events.iter().all(|(at, _)| *at < varied.heal_at));
            assert_ne!(world, seed);
            assert_eq!(original.clone().varied(seed, 0).0.events, original.events);
        }
    }
}
