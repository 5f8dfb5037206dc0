//! Runs membership histories singly or in bulk, searches for one that detects a mutation, and shrinks failing ones.

use super::coverage::Coverage;
use super::mutants::AnyMutant;
use super::schedule::{PeerListing, Schedule};
use super::search::first;
use super::world::World;

/// A failed history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// Its seed.
    pub seed: u64,
    /// A description of the violation.
    pub message: String,
}

/// The result of one history.
#[derive(Debug)]
pub struct History {
    /// The first violation, if any.
    pub failure: Option<Failure>,
    /// A hash of all that happened.
    pub digest: u64,
    /// Event counts.
    pub coverage: Coverage,
    /// For a clean start: whether the files had complete `peer` lines or none, and the time from the last start to convergence.
    pub clean_start: Option<(bool, u64)>,
    /// The time from healing to convergence, if the history converged.
    pub healing: Option<u64>,
    /// The simulated duration.
    pub virtual_ms: u64,
}

/// Runs the history of a seed, omitting the events whose indexes are in `without`.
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
        PeerListing::Peers if several => Some((true, took)),
        PeerListing::None => Some((false, took)),
        _ => None,
    });
    let healing = match (world.healed_at, world.convergence.first, clean_start) {
        (Some(healed), Some(first), None) => Some(first.saturating_sub(healed)),
        _ => None,
    };
    History {
        failure: world.broken.map(|message| Failure { seed, message }),
        digest: world.digest.0,
        coverage: world.coverage,
        clean_start,
        healing,
        virtual_ms: world.now,
    }
}

/// Durations from many histories, in milliseconds.
#[derive(Debug, Clone, Default)]
pub struct Times(Vec<u64>);

impl Times {
    /// The median, the 99th percentile and the maximum.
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
pub struct Summary {
    /// The number of histories.
    pub histories: u64,
    /// The failures with the lowest seeds.
    pub failures: Vec<Failure>,
    /// The number of failed histories.
    pub failed: u64,
    /// Event counts.
    pub coverage: Coverage,
    /// The durations of clean starts with complete `peer` lines.
    pub starts_with_peers: Times,
    /// The durations of clean starts without `peer` lines.
    pub starts_without_peers: Times,
    /// The times from healing to convergence.
    pub healing: Times,
    /// The total simulated time.
    pub virtual_ms: u64,
}

/// How many failures are kept with their messages.
const MAX_FAILURES: usize = 200;

impl Summary {
    fn record(&mut self, history: History) {
        self.histories += 1;
        self.virtual_ms += history.virtual_ms;
        self.coverage.add(&history.coverage);
        match history.clean_start {
            Some((true, took)) => self.starts_with_peers.0.push(took),
            Some((false, took)) => self.starts_without_peers.0.push(took),
            None => {}
        }
        self.healing.0.extend(history.healing);
        if let Some(failure) = history.failure {
            self.failed += 1;
            if self.failures.len() < MAX_FAILURES {
                self.failures.push(failure);
            }
        }
    }

    fn add(&mut self, other: Self) {
        self.histories += other.histories;
        self.failed += other.failed;
        self.virtual_ms += other.virtual_ms;
        self.coverage.add(&other.coverage);
        self.starts_with_peers.add(&other.starts_with_peers);
        self.starts_without_peers.add(&other.starts_without_peers);
        self.healing.add(&other.healing);
        self.failures.extend(other.failures);
        self.failures.sort_by_key(|failure| failure.seed);
        self.failures.truncate(MAX_FAILURES);
    }
}

/// Runs the histories of these seeds in parallel.
#[must_use]
pub fn run_many(seeds: std::ops::Range<u64>, threads: u64, mutant: Option<AnyMutant>) -> Summary {
    let threads = threads.max(1);
    let part = |nth: u64| {
        let mut summary = Summary::default();
        let mut seed = seeds.start + nth;
        while seed < seeds.end {
            summary.record(run(seed, &[], mutant, false));
            seed += threads;
        }
        summary
    };
    let mut sum = Summary::default();
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|nth| scope.spawn(move || part(nth))).collect();
        for worker in workers {
            match worker.join() {
                Ok(summary) => sum.add(summary),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
    });
    sum
}

/// The failure of the lowest seed that detects the mutation.
#[must_use]
pub fn first_caught(seeds: std::ops::Range<u64>, mutant: AnyMutant) -> Option<Failure> {
    first(seeds, |seed| run(seed, &[], Some(mutant), false).failure)
}

/// Shrinks a failed history. Returns the events that are not needed for the failure, and the number that remain.
#[must_use]
pub fn shrink(seed: u64, mutant: Option<AnyMutant>) -> Option<(Vec<usize>, usize)> {
    let failure = run(seed, &[], mutant, false).failure?;
    let kind = kind_of(&failure.message);
    let count = Schedule::of(seed).events.len();
    let mut without = Vec::new();
    for event in (0..count).rev() {
        without.push(event);
        let fails = run(seed, &without, mutant, false).failure;
        if fails.is_none_or(|f| kind_of(&f.message) != kind) {
            without.pop();
        }
    }
    let remaining = count - without.len();
    without.sort_unstable();
    Some((without, remaining))
}

/// Reduces a failure message to its first line without numbers, so that failures of one kind compare equal.
#[must_use]
pub fn kind_of(message: &str) -> String {
    let line = message.lines().next().unwrap_or_default();
    let words = line
        .split_whitespace()
        .filter(|word| !word.chars().any(|c| c.is_ascii_digit()));
    words.collect::<Vec<_>>().join(" ")
}
