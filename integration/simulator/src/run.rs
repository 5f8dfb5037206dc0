//! Runs histories: one, many, until a mutant is noticed, and a failed one with as few events as possible.

use super::coverage::Coverage;
use super::mutants::AnyMutant;
use super::schedule::{Files, Schedule};
use super::search::first;
use super::world::World;

/// A history that broke something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// Its seed.
    pub seed: u64,
    /// What broke.
    pub what: String,
}

/// What a history came to.
#[derive(Debug)]
pub struct History {
    /// What broke.
    pub failure: Option<Failure>,
    /// A hash of all that happened.
    pub digest: u64,
    /// What occurred.
    pub coverage: Coverage,
    /// From the last start to acting, after a clean start: with complete peer lines (true), without lines (false).
    pub clean_start: Option<(bool, u64)>,
    /// From healing to acting, where that was reached.
    pub healing: Option<u64>,
    /// Virtual milliseconds.
    pub virtual_ms: u64,
}

/// Runs the history of a seed, without some of its events.
#[must_use]
pub fn run(seed: u64, without: &[usize], mutant: Option<AnyMutant>, trace: bool) -> History {
    let mut schedule = Schedule::of(seed);
    if trace {
        println!("{schedule:?}");
    }
    let mut number = 0;
    schedule.events.retain(|_| {
        number += 1;
        !without.contains(&(number - 1))
    });
    let several = schedule.nodes.len() > 1;
    let mut world = World::new(schedule, mutant, trace);
    world.run();
    let clean_start = world.clean_start().and_then(|(files, took)| match files {
        Files::Peers if several => Some((true, took)),
        Files::None => Some((false, took)),
        _ => None,
    });
    let healing = match (world.healed_at, world.watch.first, clean_start) {
        (Some(healed), Some(first), None) => Some(first.saturating_sub(healed)),
        _ => None,
    };
    History {
        failure: world.broken.map(|what| Failure { seed, what }),
        digest: world.digest.0,
        coverage: world.coverage,
        clean_start,
        healing,
        virtual_ms: world.now,
    }
}

/// Times of many histories, in milliseconds.
#[derive(Debug, Clone, Default)]
pub struct Times(Vec<u64>);

impl Times {
    /// Median, 99th of a hundred, longest.
    #[must_use]
    pub fn quantiles(&self) -> Option<(u64, u64, u64)> {
        let mut sorted = self.0.clone();
        sorted.sort_unstable();
        let at = |hundredths: usize| {
            sorted
                .get(sorted.len().saturating_sub(1) * hundredths / 100)
                .copied()
        };
        Some((at(50)?, at(99)?, at(100)?))
    }

    fn add(&mut self, other: &Self) {
        self.0.extend_from_slice(&other.0);
    }
}

/// Sums over many histories.
#[derive(Debug, Clone, Default)]
pub struct Many {
    /// How many.
    pub histories: u64,
    /// What broke, the first of them.
    pub failures: Vec<Failure>,
    /// How many broke something.
    pub failed: u64,
    /// What occurred.
    pub coverage: Coverage,
    /// From the last start to acting: complete peer lines.
    pub complete: Times,
    /// The same, without lines.
    pub plain: Times,
    /// From healing to acting.
    pub healing: Times,
    /// Virtual milliseconds.
    pub virtual_ms: u64,
}

/// Failures that are remembered with their text.
const KEPT: usize = 200;

impl Many {
    fn take(&mut self, history: History) {
        self.histories += 1;
        self.virtual_ms += history.virtual_ms;
        self.coverage.add(&history.coverage);
        match history.clean_start {
            Some((true, took)) => self.complete.0.push(took),
            Some((false, took)) => self.plain.0.push(took),
            None => {}
        }
        self.healing.0.extend(history.healing);
        if let Some(failure) = history.failure {
            self.failed += 1;
            if self.failures.len() < KEPT {
                self.failures.push(failure);
            }
        }
    }

    fn add(&mut self, other: Self) {
        self.histories += other.histories;
        self.failed += other.failed;
        self.virtual_ms += other.virtual_ms;
        self.coverage.add(&other.coverage);
        self.complete.add(&other.complete);
        self.plain.add(&other.plain);
        self.healing.add(&other.healing);
        self.failures.extend(other.failures);
        self.failures.sort_by_key(|failure| failure.seed);
        self.failures.truncate(KEPT);
    }
}

/// Runs the histories of all these seeds on so many threads.
#[must_use]
pub fn run_many(seeds: std::ops::Range<u64>, threads: u64, mutant: Option<AnyMutant>) -> Many {
    let threads = threads.max(1);
    let part = |nth: u64| {
        let mut many = Many::default();
        let mut seed = seeds.start + nth;
        while seed < seeds.end {
            many.take(run(seed, &[], mutant, false));
            seed += threads;
        }
        many
    };
    let mut sum = Many::default();
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|nth| scope.spawn(move || part(nth))).collect();
        for worker in workers {
            match worker.join() {
                Ok(many) => sum.add(many),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
    });
    sum
}

/// The first of these seeds in which a mutant is noticed, and what was noticed.
#[must_use]
pub fn first_caught(seeds: std::ops::Range<u64>, mutant: AnyMutant) -> Option<Failure> {
    first(seeds, |seed| run(seed, &[], Some(mutant), false).failure)
}

/// Events of a failed history without which it fails in the same way: those that are left explain it.
#[must_use]
pub fn shrink(seed: u64, mutant: Option<AnyMutant>) -> Option<(Vec<usize>, usize)> {
    let failure = run(seed, &[], mutant, false).failure?;
    let kind = kind_of(&failure.what);
    let count = Schedule::of(seed).events.len();
    let mut without = Vec::new();
    for event in (0..count).rev() {
        without.push(event);
        let fails = run(seed, &without, mutant, false).failure;
        if fails.is_none_or(|f| kind_of(&f.what) != kind) {
            without.pop();
        }
    }
    let left = count - without.len();
    without.sort_unstable();
    Some((without, left))
}

/// The text of a failure without what differs from history to history.
#[must_use]
pub fn kind_of(what: &str) -> String {
    let line = what.lines().next().unwrap_or_default();
    let words = line
        .split_whitespace()
        .filter(|word| !word.chars().any(|c| c.is_ascii_digit()));
    words.collect::<Vec<_>>().join(" ")
}
