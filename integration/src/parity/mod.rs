//! Implements `make parity`, which runs the same operations on real servers under `sentinel-node` and under Redis Sentinel, and
//! compares the outcomes. Some differences are intended: see the numbered data rules in `docs/DATA.md`.
//!
//! A planned failover that loses nothing may stop writes for 4.5 seconds more; its verdict is then "write pause". A master that
//! restarts during an early failover can lose the writes of its first 0.8 seconds, which is a stated limit in
//! `docs/COMPARISON.md`. The verdict is then "early failover".

pub mod jobs;
pub mod mishaps;
pub mod operations;
pub mod outage;
mod scenarios;
pub mod sidecars;
pub mod stalls;
mod timing;
pub mod topology;
pub mod upkeep;

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::harness::conditions::Conditions;
use crate::harness::sentinel::Program;
pub use jobs::{JOB_SCENARIOS, JobOutcome, JobScenario, run_jobs};
pub use scenarios::{SCENARIOS, Scenario};
pub use sidecars::{Chart, Scripts};
pub use timing::{Timing, time_failovers};
use topology::Topology;
pub use topology::{Persistence, Setup};

/// Asynchronous replication can lose this many writes in flight under either sentinel.
pub const IN_FLIGHT: usize = 3;
/// Outages that differ by less, in seconds, count as equal: servers reconnect once a second.
const OUTAGE_NOISE_S: f64 = 2.0;

/// The longest write pause of a planned failover, in seconds.
const PAUSE_S: f64 = 4.5;
/// How much later than under Redis Sentinel a master may come after a recovery or a mishap. It is also the default `data-grace`.
const MAX_EXTRA_OUTAGE: Duration = Duration::from_secs(30);
/// The client's writes in a second.
const WRITES_PER_S: u64 = 50;
/// A server that came back with the wrong data may accept writes for this long on loopback, before a data rule replaces it.
pub const RULE_REACTION_MS: u64 = 800;

/// How one run ended.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Outcome {
    /// The group's servers that accept writes at the end.
    pub masters: usize,
    /// Acknowledged writes that the final master lacks.
    pub lost: usize,
    /// Those of them that a replaced master accepted just after its restart, with crash detection on.
    pub lost_after_restart: usize,
    /// The steps of a sequence that lost more than the writes in flight.
    pub lossy_steps: usize,
    /// Seconds in which the client could not write.
    pub outage_s: f64,
    /// The group did not return to one master with all replicas attached.
    pub needs_operator: bool,
    /// Killing the master afterwards led to a failover.
    pub fails_over: bool,
}

impl Outcome {
    /// One master, no operator, and a working failover.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        self.masters == 1 && !self.needs_operator && self.fails_over
    }

    /// Whether nothing was lost, and only the write pause of a planned failover is worse than in `other`.
    #[must_use]
    pub fn only_pauses_more_than(&self, other: &Self) -> bool {
        self.is_healthy() && self.lost == 0 && self.outage_s <= other.outage_s + OUTAGE_NOISE_S + PAUSE_S
    }

    /// Whether the only disadvantage is a stated limit: a master that restarts during an early failover accepts writes until it
    /// is demoted. Chance decides whether a restart takes that long.
    #[must_use]
    pub fn only_loses_after_a_restart(&self, other: &Self) -> bool {
        let lost = self.lost - self.lost_after_restart;
        self.is_healthy() && !Self { lost, ..*self }.is_worse_than(other)
    }

    /// Whether data rule `rule` kept the loss and the outage within bounds. Only rule 2, which awaits an unreachable server that
    /// was in sync, may wait for `data-grace`. Only rule 4, which protects a server from being overwritten, may need an operator.
    #[must_use]
    pub fn follows_rule(&self, rule: u8, other: &Self, conditions: Conditions) -> bool {
        let slowness_ms = 8 * (conditions.rtt_ms + conditions.fsync_ms) + conditions.stall_ms;
        let exposed = (RULE_REACTION_MS + slowness_ms) * WRITES_PER_S / 1_000;
        let wait = match rule {
            2 => MAX_EXTRA_OUTAGE,
            _ => Duration::from_millis(2 * RULE_REACTION_MS + slowness_ms),
        };
        self.masters == 1
            && self.fails_over
            && (rule == 4 || !self.needs_operator)
            && self.lost as u64 <= exposed
            && self.lost <= other.lost + IN_FLIGHT
            && self.outage_s <= other.outage_s + OUTAGE_NOISE_S + wait.as_secs_f64()
    }

    /// Whether a run in which the sentinels had to recover their majority ends worse than `other`. A pod without a volume can
    /// lose everything under either implementation, and the longer run then loses more writes. It may therefore lose twice as
    /// many writes, but must not have more lossy steps.
    #[must_use]
    pub fn ends_worse_than(&self, other: &Self) -> bool {
        self.masters.abs_diff(1) > other.masters.abs_diff(1)
            || self.lossy_steps > other.lossy_steps
            || self.lossy_steps > 0 && self.lost > 2 * other.lost
            || self.outage_s > other.outage_s + MAX_EXTRA_OUTAGE.as_secs_f64()
            || self.needs_operator && !other.needs_operator
            || !self.fails_over && other.fails_over
    }

    /// Whether any column is worse than in `other`.
    #[must_use]
    pub fn is_worse_than(&self, other: &Self) -> bool {
        self.masters.abs_diff(1) > other.masters.abs_diff(1)
            || self.lost > other.lost + IN_FLIGHT
            || self.outage_s > other.outage_s + OUTAGE_NOISE_S
            || self.needs_operator && !other.needs_operator
            || !self.fails_over && other.fails_over
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let yes_no = |yes: bool| if yes { "yes" } else { "no" };
        write!(
            f,
            "{}, {}, {:.1}, {}, {}",
            self.masters,
            self.lost,
            self.outage_s,
            yes_no(self.needs_operator),
            yes_no(self.fails_over)
        )
    }
}

/// Runs one scenario. An error means that its steps could not be carried out.
pub fn run(scenario: &Scenario, program: &Program) -> Result<Outcome> {
    measure(scenario.setup, program, scenario.operation)
}

/// Runs `count` random ordinary operations, each after the group has recovered from the last.
pub fn run_random(setup: Setup, program: &Program, seed: u64, count: usize) -> Result<Outcome> {
    let mut rng = StdRng::seed_from_u64(seed);
    let choices: &[_] = match setup.chart {
        Some(_) => &sidecars::ROUTINE,
        None => &operations::ORDINARY,
    };
    measure(setup, program, |deployment| {
        for step in 1..=count {
            let (name, operation) = choices.choose(&mut rng).context("no operations")?;
            eprintln!("seed {seed}, step {step}: {name}");
            operation(deployment).context(*name)?;
            deployment.await_stable();
            deployment.step_ends.push(crate::harness::time::now());
            if deployment.is_stuck {
                break;
            }
        }
        Ok(())
    })
}

fn measure(
    setup: Setup,
    program: &Program,
    operation: impl FnOnce(&mut Topology) -> Result<()>,
) -> Result<Outcome> {
    let mut deployment = Topology::start(setup, program)?;
    operation(&mut deployment).with_context(|| deployment.logs())?;
    deployment.await_stable();
    let needs_operator = deployment.is_stuck;
    let written = deployment.client.finish()?;
    // Sentinels that still disagree are a result, which `needs_operator` records.
    let master = deployment.master().or_else(|_| deployment.network.master_at(0))?;
    let masters = deployment.writable_masters();
    // The number of lost writes, by the step during which they were acknowledged.
    let mut missing = std::collections::BTreeMap::<usize, usize>::new();
    let lost = written.lost(&mut deployment.connect(master)?)?;
    let follows_a_restart = |at| {
        let window = Duration::from_millis(RULE_REACTION_MS);
        setup.has_crash_detection
            && (deployment.replaced_restarts.iter()).any(|start| (*start..*start + window).contains(at))
    };
    let lost_after_restart = lost.iter().filter(|write| follows_a_restart(&write.at)).count();
    for write in lost {
        *missing
            .entry(deployment.step_ends.partition_point(|end| *end < write.at))
            .or_default() += 1;
    }
    deployment.kill(master)?;
    let fails_over = deployment.await_failover(master);
    Ok(Outcome {
        masters,
        lost: missing.values().sum(),
        lost_after_restart,
        lossy_steps: missing.values().filter(|lost| **lost > IN_FLIGHT).count(),
        outage_s: written.outage(Duration::from_millis(250)).as_secs_f64(),
        needs_operator,
        fails_over,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn outcome(lost: usize, outage_s: f64) -> Outcome {
        Outcome {
            masters: 1,
            lost,
            lost_after_restart: 0,
            lossy_steps: (lost > IN_FLIGHT) as usize,
            outage_s,
            needs_operator: false,
            fails_over: true,
        }
    }

    #[test]
    fn a_data_rule_excuses_neither_a_loss_nor_an_outage() {
        let follows = |rule, ours: Outcome| ours.follows_rule(rule, &outcome(184, 1.0), Conditions::NONE);
        assert!(follows(1, outcome(12, 2.4)));
        assert!(
            !follows(1, outcome(184, 1.0)),
            "it lost everything, as Redis Sentinel did"
        );
        assert!(!follows(1, outcome(0, 20.0)));
        assert!(follows(2, outcome(0, 20.0)));
        assert!(!follows(2, outcome(0, 40.0)));
    }

    #[test]
    fn a_restart_excuses_only_the_writes_just_after_it() {
        let is_excused = |lost, outage_s| {
            let ours = Outcome {
                lost_after_restart: 7,
                ..outcome(lost, outage_s)
            };
            ours.only_loses_after_a_restart(&outcome(0, 1.0))
        };
        assert!(is_excused(7, 1.2));
        assert!(!is_excused(11, 1.2));
        assert!(!is_excused(7, 5.0));
    }

    #[test]
    fn a_recovery_excuses_neither_a_loss_nor_an_outage() {
        assert!(!outcome(0, 23.0).ends_worse_than(&outcome(0, 11.0)));
        assert!(outcome(0, 42.0).ends_worse_than(&outcome(0, 11.0)));
        assert!(outcome(10, 11.0).ends_worse_than(&outcome(0, 11.0)));
        assert!(outcome(900, 11.0).ends_worse_than(&outcome(10, 11.0)));
    }
}
