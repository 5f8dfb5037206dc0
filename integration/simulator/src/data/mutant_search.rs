//! Measures whether the failover simulation detects a mutation, and how many seeds or variations that takes.

use std::ops::Range;

use super::invariants::Kind;
use super::mutants::{DataMutant, Known};
use super::run::{Failure, Options, run};
use super::transcript::Scenario;
use crate::search::first;

/// The number of searches over which the median is taken.
const SEARCHES: usize = 5;
/// The limit on the median number of variations needed to detect a mutation.
const SOON: u64 = 50;

/// A violation that occurs with the mutation, but not without it.
fn noticed(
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
fn noticed_in(variation: u64, mutant: DataMutant) -> Option<String> {
    let known = mutant.known()?;
    let broken = |options: &Options| match known {
        Known::Seed(seed) => run(seed, &[], options).failures,
        Known::Scenario(text) => {
            let scenario = Scenario::parse(text).unwrap_or_else(|why| panic!("{mutant:?}: {why}"));
            scenario.play(options).1
        }
    };
    noticed(mutant, mutant.noticed_by(), variation, broken).map(|failure| failure.what)
}

/// The failure of the lowest seed that detects the mutation.
#[must_use]
pub fn first_noticed(seeds: Range<u64>, mutant: DataMutant, kinds: &[Kind]) -> Option<Failure> {
    first(seeds, |seed| {
        noticed(mutant, kinds, 0, |options| run(seed, &[], options).failures)
    })
}

/// The median number of seeds needed to detect a mutation, or `None` if it exceeds `limit`.
#[must_use]
pub fn median_seeds(from: u64, limit: u64, mutant: DataMutant, kinds: &[Kind]) -> Option<u64> {
    median(from, limit, |seeds| {
        Some(first_noticed(seeds, mutant, kinds)?.seed)
    })
}

/// The median number of variations of its known case needed to detect a mutation, and the violation. `None` if it exceeds 50.
///
/// # Panics
///
/// If a scenario cannot be read.
#[must_use]
pub fn noticed_where_known(mutant: DataMutant) -> Option<(u64, String)> {
    let mut what = String::new();
    let took = median(1, SOON, |variations| {
        let (variation, broken) = first(variations, |variation| {
            Some((variation, noticed_in(variation, mutant)?))
        })?;
        what = broken;
        Some(variation)
    })?;
    Some((took, what))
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
