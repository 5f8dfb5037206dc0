//! Whether a rule out of force is noticed, and how soon.

use std::ops::Range;

use super::invariants::Kind;
use super::mutants::{DataMutant, Known};
use super::run::{Failure, Options, run};
use super::transcript::Scenario;
use crate::search::first;

/// Searches of which the median is taken.
const SEARCHES: usize = 5;
/// Each rule out of force is noticed within so many variations, on the median.
const SOON: u64 = 50;

/// What is broken with a rule out of force, and is not with all rules in force.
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

/// What a rule out of force breaks in a variation of the place where it is known to be noticed.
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

/// The first of these seeds in which a rule out of force is noticed.
#[must_use]
pub fn first_noticed(seeds: Range<u64>, mutant: DataMutant, kinds: &[Kind]) -> Option<Failure> {
    first(seeds, |seed| {
        noticed(mutant, kinds, 0, |options| run(seed, &[], options).failures)
    })
}

/// How many seeds it takes on the median to notice a rule out of force. `None` = more than `limit`.
#[must_use]
pub fn median_seeds(from: u64, limit: u64, mutant: DataMutant, kinds: &[Kind]) -> Option<u64> {
    median(from, limit, |seeds| {
        Some(first_noticed(seeds, mutant, kinds)?.seed)
    })
}

/// How many variations of the place where it is known it takes on the median, and what it breaks. `None` = more than 50.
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
