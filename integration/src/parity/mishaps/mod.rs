//! Compares `sentinel-node` with Redis Sentinel under random mishaps: configuration mistakes, resource shortages, operator
//! commands, changed files, and replaced hosts that return. A seed determines the mishaps, and each run also kills the master.
//! Whenever Redis Sentinel ends with a working master, `sentinel-node` must too.

mod changes;
pub mod clients;
mod dice;
pub mod plan;
pub mod restarts;
pub mod site;
pub mod steps;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::harness::sentinel::Program;
use crate::harness::time::{now, pause};
use crate::harness::wait::wait_for_every;
use clients::{Habit, SmallClient};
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

/// How long the small clients get to follow the main one.
const FOLLOWING: Duration = Duration::from_secs(10);
/// The options that `SENTINEL MASTER` shows.
const OPTIONS: [&str; 4] = [
    "quorum",
    "down-after-milliseconds",
    "failover-timeout",
    "parallel-syncs",
];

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
    let small_clients = site.small_clients(plan.first_sentinel);
    late.into_iter()
        .try_for_each(|timed| apply(&mut site, &mut state, timed))?;
    pause(FORMING);
    plan.during(Stage::Running)
        .try_for_each(|timed| apply(&mut site, &mut state, timed))?;
    pause(calm);

    let (before, options, master) = (
        forecasts(&site, &state),
        options_in_force(&site, &state),
        site.master(),
    );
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
    let stranded = stranded(&site, &small_clients, since.is_some());
    let misled = misled(&site, &state, &small_clients);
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
        has_recovered: (site.deployment.nodes.iter()).any(|node| node.logged("automatic recovery: ") > 0),
        pauses: site.pauses(),
        has_crashed_majority: crashed.count() * 2 > plan.setup.sentinels,
        outage: since.map(|since| since.saturating_duration_since(killed_at)),
        lost,
        stranded,
        misled,
        options,
        before,
        afterwards: forecasts(&site, &state),
        folder: site.deployment.base().to_owned(),
    })
}

/// What `why` predicts on each sentinel that manages the master.
fn forecasts(site: &Site, state: &StepState) -> Vec<Forecast> {
    let ask = |sentinels: &[usize]| -> Vec<Forecast> {
        let asked = sentinels.iter().filter(|_| site.program.is_ours());
        asked.map(|sentinel| Forecast::of(site.why(*sentinel))).collect()
    };
    // A suspended cluster refers to the one that manages the master, which the returned sentinels form.
    let own = ask(&site.roster.sentinels);
    let refers = !state.returned.is_empty() && own.iter().all(|forecast| forecast.is_blocked_by("suspended"));
    if refers { ask(&state.returned) } else { own }
}

/// The small clients that do not reach the working master in time.
fn stranded(site: &Site, clients: &[SmallClient], has_master: bool) -> Vec<Habit> {
    let stranded = || {
        let stranded = clients
            .iter()
            .filter(|client| !has_master || !client.writes_to(site.master()));
        stranded.map(|client| client.habit).collect::<Vec<_>>()
    };
    let have_followed = || {
        (!has_master || stranded().is_empty())
            .then(stranded)
            .context("not yet")
    };
    wait_for_every(
        Duration::from_millis(200),
        "the small clients follow",
        FOLLOWING,
        have_followed,
    )
    .unwrap_or_else(|_| stranded())
}

/// The values that the sentinels report for each option. One of ours that has no majority cannot learn a change, nor act on it.
///
/// Replaced sentinels return with their old files. They count unless they are a minority, because an edit needs most sentinels.
fn options_in_force(site: &Site, state: &StepState) -> BTreeMap<&'static str, BTreeSet<String>> {
    let is_cut_off = |sentinel: usize| {
        site.program.is_ours() && Forecast::of(site.why(sentinel)).is_blocked_by("no-majority")
    };
    let current = &site.roster.sentinels;
    let returned = state
        .returned
        .iter()
        .filter(|_| state.returned.len() >= current.len());
    let sentinels = current
        .iter()
        .chain(returned)
        .filter(|sentinel| !is_cut_off(**sentinel));
    let replies: Vec<_> = sentinels
        .filter_map(|sentinel| site.deployment.nodes[*sentinel].master().ok())
        .collect();
    let values = |option| {
        replies
            .iter()
            .filter_map(|reply| reply.get(option).cloned())
            .collect()
    };
    OPTIONS
        .into_iter()
        .map(|option| (option, values(option)))
        .collect()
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

/// The small clients that are connected to the second deployment.
fn misled(site: &Site, state: &StepState, clients: &[SmallClient]) -> Vec<Habit> {
    let is_misled = |client: &&SmallClient| {
        client
            .server()
            .is_some_and(|server| state.is_reused(site, server))
    };
    clients
        .iter()
        .filter(is_misled)
        .map(|client| client.habit)
        .collect()
}
