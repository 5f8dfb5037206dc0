//! Compares `sentinel-node` with Redis Sentinel under random mishaps: configuration mistakes, resource shortages, operator
//! commands, and replaced hosts that return. A seed determines the mishaps, and each run also kills the master. Whenever Redis
//! Sentinel ends with a working master, `sentinel-node` must too.

mod dice;
pub mod plan;
pub mod restarts;
pub mod site;
pub mod steps;
mod verdict;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::harness::sentinel::Program;
use crate::harness::time::{now, pause};
use crate::harness::wait::wait_for_every;
pub use plan::Plan;
use plan::{Stage, Timed};
use site::Site;
use steps::StepState;
pub use verdict::{Comparison, Verdict, compare};
use verdict::{Forecast, RunResult};

/// Long enough for the sentinels of either implementation to discover each other and the replicas.
const FORMING: Duration = Duration::from_secs(12);
/// A master counts as working after accepting writes for this long, which gives returning hosts time to interfere.
const WORKING: Duration = Duration::from_secs(8);
/// A longer time without a write is an interruption.
const GAP: Duration = Duration::from_millis(1_500);

/// Applies a plan, kills the master after `calm`, and waits up to `timeout` for a new one.
/// Fails only if the steps cannot be carried out.
fn run(plan: &Plan, program: &Program, calm: Duration, timeout: Duration) -> Result<RunResult> {
    let mut site = Site::new(plan.setup, program)?;
    let mut state = StepState::default();
    let apply = |site: &mut Site, state: &mut StepState, timed: &Timed| {
        pause(Duration::from_secs(timed.after_s));
        timed
            .step
            .apply(site, state)
            .with_context(|| format!("{:?}", timed.step))
    };
    let (early, late): (Vec<_>, Vec<_>) = plan
        .during(Stage::Forming)
        .partition(|timed| timed.step.needs_no_process());
    early
        .into_iter()
        .try_for_each(|timed| apply(&mut site, &mut state, timed))?;
    site.start()?;
    late.into_iter()
        .try_for_each(|timed| apply(&mut site, &mut state, timed))?;
    pause(FORMING);
    plan.during(Stage::Running)
        .try_for_each(|timed| apply(&mut site, &mut state, timed))?;
    pause(calm);
    let forecasts = |site: &Site| -> Vec<Forecast> {
        let asked = site.roster.sentinels.iter().filter(|_| program.is_ours());
        asked.map(|sentinel| Forecast::of(site.why(*sentinel))).collect()
    };
    let (before, master) = (forecasts(&site), site.master());
    site.deployment.servers[master].discard();
    let killed_at = now();
    state.killed = site.roster.servers.iter().position(|server| *server == master);
    plan.during(Stage::Outage)
        .try_for_each(|timed| apply(&mut site, &mut state, timed))?;
    let last_step_at = now();
    let working = || working_since(&site, last_step_at);
    let since = wait_for_every(
        Duration::from_millis(200),
        "a master works",
        timeout + WORKING,
        working,
    )
    .ok();
    let written = site.client.finish()?;
    let lost = match since {
        Some(_) => written
            .lost(&mut site.deployment.servers[site.master()].client()?)?
            .len(),
        None => 0,
    };
    let crashed = (site.roster.sentinels.iter()).filter(|sentinel| {
        site.deployment.nodes[**sentinel].logged("because of SENTINEL simulate-failure") > 0
    });
    Ok(RunResult {
        has_recovered: site
            .deployment
            .nodes
            .iter()
            .any(|node| node.logged("automatic recovery: ") > 0),
        has_crashed_majority: crashed.count() * 2 > plan.setup.sentinels,
        outage: since.map(|since| since.saturating_duration_since(killed_at)),
        lost,
        before,
        afterwards: forecasts(&site),
        folder: site.deployment.base().to_owned(),
    })
}

/// When the client's current run of writes began. Fails until the run has lasted for `WORKING` after `from`.
fn working_since(site: &Site, from: Instant) -> Result<Instant> {
    let mut since = now();
    for write in site.client.written().acknowledged.iter().rev() {
        if since.saturating_duration_since(write.at) > GAP {
            break;
        }
        since = write.at;
    }
    ensure!(
        now().saturating_duration_since(since.max(from)) >= WORKING,
        "not yet"
    );
    Ok(since)
}
