//! Measures whether the failover simulation detects a mutation, and how many seeds or variations that takes.

use std::ops::Range;

use super::invariants::Kind;
use super::mutants::{DataMutant, KnownCase};
use super::run::{Failure, Options, run};
use super::transcript::Scenario;
use crate::search::first;

/// The number of searches over which the median is taken.
const SEARCHES: usize = 5;
/// The limit on the median number of variations needed to detect a mutation.
const MAX_VARIATIONS: u64 = 50;

/// A violation that occurs with the mutation, but not without it.
fn detected(
    mutant: DataMutant,
    kinds: &[Kind],
    variation: u64,
    broken: impl Fn(&Options) -> Vec<Failure>,
) -> Option<Failure> {
    let mut options = Options {
        kinds: kinds.to_vec(),
        mutant: Some(mutant),
        variation,
        ..Options::default()
    };
    let failures = Some(broken(&options)).filter(|failures| !failures.is_empty())?;
    options.mutant = None;
    let without = broken(&options);
    let is_new = |failure: &Failure| without.iter().all(|other| other.kind != failure.kind);
    failures.into_iter().find(is_new)
}

/// The violation that a mutation causes in one variation of its known seed or scenario.
fn detected_in(variation: u64, mutant: DataMutant) -> Option<String> {
    let known = mutant.known_case()?;
    let broken = |options: &Options| match known {
        KnownCase::Seed(seed) => run(seed, &[], options).failures,
        KnownCase::Scenario(text) => {
            let scenario = Scenario::parse(text).unwrap_or_else(|why| panic!("{mutant:?}: {why}"));
            scenario.play(options).1
        }
    };
    detected(mutant, mutant.detected_by(), variation, broken).map(|failure| failure.message)
}

/// The failure of the lowest seed that detects the mutation.
#[must_use]
pub fn first_detected(seeds: Range<u64>, mutant: DataMutant, kinds: &[Kind]) -> Option<Failure> {
    first(seeds, |seed| {
        detected(mutant, kinds, 0, |options| run(seed, &[], options).failures)
    })
}

/// The median number of seeds needed to detect a mutation, or `None` if it exceeds `limit`.
#[must_use]
pub fn median_seeds(from: u64, limit: u64, mutant: DataMutant, kinds: &[Kind]) -> Option<u64> {
    median(from, limit, |seeds| {
        Some(first_detected(seeds, mutant, kinds)?.seed)
    })
}

/// The median number of variations of its known case needed to detect a mutation, and the violation. `None` if it exceeds 50.
///
/// # Panics
///
/// If a scenario cannot be read.
#[must_use]
pub fn detect_in_known_case(mutant: DataMutant) -> Option<(u64, String)> {
    let mut message = String::new();
    let took = median(1, MAX_VARIATIONS, |variations| {
        let (variation, broken) = first(variations, |variation| {
            Some((variation, detected_in(variation, mutant)?))
        })?;
        message = broken;
        Some(variation)
    })?;
    Some((took, message))
}

/// Each search begins where the last one ended.
fn median(from: u64, limit: u64, mut search: impl FnMut(Range<u64>) -> Option<u64>) -> Option<u64> {
    let (mut took, mut next) = (Vec::new(), from);
    for done in 0..SEARCHES {
        if done - took.len() > SEARCHES / 2 {
            return None;
        }
        let tries = search(next..next + limit).map(|found| found + 1 - next);
        took.extend(tries);
        next += tries.unwrap_or(limit);
    }
    took.sort_unstable();
    took.get(SEARCHES / 2).copied()
}
