//! Runs failover histories singly or in bulk, and shrinks failing ones.

use std::collections::BTreeMap;

use super::coverage::DataCoverage;
use super::invariants::Kind;
use super::mutants::DataMutant;
use super::schedule::Schedule;
use super::world::World;

/// How histories are run.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The invariants to report. Empty means all.
    pub kinds: Vec<Kind>,
    /// The mutation to apply.
    pub mutant: Option<DataMutant>,
    /// Print what happens.
    pub trace: bool,
    /// The timing variation to run. 0 is the original history.
    pub variation: u64,
    /// `data-grace` in milliseconds, if not the default.
    pub data_grace: Option<u64>,
    /// The durability mode.
    pub durability: super::Durability,
    /// Turn on `fence-isolated-master`, or `trust-aof` under `sync`.
    pub has_safeguard: bool,
}

impl Options {
    /// Keeps the violations of the selected invariants.
    pub(super) fn failures(&self, seed: u64, broken: BTreeMap<Kind, String>) -> Vec<Failure> {
        let counts = |kind: &Kind| self.kinds.is_empty() || self.kinds.contains(kind);
        let broken = broken.into_iter().filter(|(kind, _)| counts(kind));
        broken
            .map(|(kind, message)| Failure { seed, kind, message })
            .collect()
    }
}

/// An invariant violation in one history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// Its seed.
    pub seed: u64,
    /// The violated invariant.
    pub kind: Kind,
    /// A description of the violation.
    pub message: String,
}

/// The result of one history.
#[derive(Debug)]
pub struct History {
    /// The first violation of each selected invariant.
    pub failures: Vec<Failure>,
    /// A hash of all that happened.
    pub digest: u64,
    /// Event counts.
    pub coverage: DataCoverage,
    /// The simulated duration.
    pub virtual_ms: u64,
    /// Data loss and downtime.
    pub outcomes: super::Outcomes,
}

fn schedule(seed: u64, options: &Options) -> Schedule {
    let mut schedule = Schedule::draw(seed);
    schedule.data_grace = options.data_grace;
    schedule.durability = options.durability;
    if options.durability != super::Durability::Async {
        schedule.adapt_to_sync(seed);
    }
    if options.has_safeguard {
        schedule.adapt_to_safeguard(seed);
    }
    schedule
}

/// Runs the history of a seed, omitting the events whose indexes are in `without`.
#[must_use]
pub fn run(seed: u64, without: &[usize], options: &Options) -> History {
    let mut schedule = schedule(seed, options);
    let mut number = 0;
    schedule.events.retain(|_| {
        number += 1;
        !without.contains(&(number - 1))
    });
    let (schedule, world_seed) = schedule.varied(seed, options.variation);
    if options.trace {
        println!("{schedule:?}");
    }
    let mut world = World::new(schedule, world_seed, options.mutant, options.trace);
    let broken = world.run();
    History {
        failures: options.failures(seed, broken),
        digest: world.digest.0,
        outcomes: world.outcomes(),
        coverage: world.coverage,
        virtual_ms: world.now,
    }
}

/// Sums over many histories.
#[derive(Debug, Clone, Default)]
pub struct Summary {
    /// The number of histories.
    pub histories: u64,
    /// The number of histories that violated each invariant.
    pub broken: BTreeMap<Kind, u64>,
    /// For each invariant, the failures with the lowest seeds.
    pub failures: Vec<Failure>,
    /// Event counts.
    pub coverage: DataCoverage,
    /// The total simulated time.
    pub virtual_ms: u64,
    /// Total data loss and downtime.
    pub outcomes: super::Outcomes,
    /// The XOR of all digests, which changes if any history does.
    pub digest: u64,
}

/// How many failures of each invariant are kept with their messages.
const MAX_FAILURES: usize = 40;

impl Summary {
    /// Fails if the default `async` rules lost a larger share of the acknowledged writes than they are known to. The histories
    /// overlap many faults, so the share is high; without the data rules it is half as high again.
    ///
    /// # Errors
    /// The share and its ceiling.
    pub fn check_loss(&self, first_seed: u64) -> Result<(), String> {
        let ceiling = if first_seed >= crate::SLOW_SEEDS { 14 } else { 10 };
        let percent = self.outcomes.lost * 100 / self.outcomes.acknowledged.max(1);
        // The share varies too much in shorter runs.
        match self.histories < 2_000 || percent < ceiling {
            true => Ok(()),
            false => Err(format!(
                "{percent} % of the writes were lost; the ceiling is {ceiling} %"
            )),
        }
    }
    fn record(&mut self, history: History) {
        self.histories += 1;
        self.virtual_ms += history.virtual_ms;
        self.digest ^= history.digest;
        self.outcomes.add(history.outcomes);
        self.coverage.add(&history.coverage);
        for failure in history.failures {
            *self.broken.entry(failure.kind).or_insert(0) += 1;
            self.failures.push(failure);
        }
        self.trim_failures();
    }

    fn trim_failures(&mut self) {
        self.failures.sort_by_key(|failure| (failure.kind, failure.seed));
        let mut seen: BTreeMap<Kind, usize> = BTreeMap::new();
        self.failures.retain(|failure| {
            let count = seen.entry(failure.kind).or_insert(0);
            *count += 1;
            *count <= MAX_FAILURES
        });
    }

    fn add(&mut self, other: Self) {
        self.histories += other.histories;
        self.virtual_ms += other.virtual_ms;
        self.digest ^= other.digest;
        self.outcomes.add(other.outcomes);
        self.coverage.add(&other.coverage);
        for (kind, count) in other.broken {
            *self.broken.entry(kind).or_insert(0) += count;
        }
        self.failures.extend(other.failures);
        self.trim_failures();
    }
}

/// Runs the histories of these seeds in parallel.
#[must_use]
pub fn run_many(seeds: std::ops::Range<u64>, threads: u64, options: &Options) -> Summary {
    let threads = threads.max(1);
    let part = |nth: u64| {
        let mut summary = Summary::default();
        let mut seed = seeds.start + nth;
        while seed < seeds.end {
            summary.record(run(seed, &[], options));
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

/// Shrinks a failed history. Returns the events that are not needed to violate `kind`, and the number that remain.
#[must_use]
pub fn shrink(seed: u64, kind: Kind, options: &Options) -> (Vec<usize>, usize) {
    let quiet = Options {
        kinds: vec![kind],
        trace: false,
        ..options.clone()
    };
    let count = schedule(seed, options).events.len();
    let mut without = Vec::new();
    for event in (0..count).rev() {
        without.push(event);
        if run(seed, &without, &quiet).failures.is_empty() {
            without.pop();
        }
    }
    let remaining = count - without.len();
    without.sort_unstable();
    (without, remaining)
}
