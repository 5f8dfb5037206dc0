//! Checks that sentinels that compete with busy loops for the CPU start no false failover, and still complete a real one.

use std::collections::BTreeSet;
use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{JoinHandle, spawn};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::models::SimulatedServers;
use super::run::EventTimes;
use super::sentinels::{SentinelConfig, Sentinels, name};
use crate::harness::sentinel::Program;
use crate::harness::time::{ms_between, ms_since, now, pause_ms};

/// The parameters of a CPU contention run.
#[derive(Debug, Clone)]
pub struct CpuContention {
    /// Masters, with two replicas each.
    pub masters: usize,
    /// `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// The number of busy threads.
    pub hogs: usize,
    /// How long all masters stay healthy before one is killed.
    pub length: Duration,
    /// The timeout for startup and for the final failover.
    pub timeout: Duration,
}

/// Threads that spin until this is dropped.
struct Hogs(Arc<AtomicBool>, Vec<JoinHandle<()>>);

impl Hogs {
    fn start(count: usize) -> Self {
        let is_running = Arc::new(AtomicBool::new(true));
        let hog = |is_running: Arc<AtomicBool>| {
            let mut sum = 0u64;
            while is_running.load(Ordering::Relaxed) {
                sum = black_box(sum.wrapping_add(1));
            }
        };
        let start = |_| {
            let is_running = Arc::clone(&is_running);
            spawn(move || hog(is_running))
        };
        let hogs = (0..count).map(start).collect();
        Self(is_running, hogs)
    }
}

impl Drop for Hogs {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
        for hog in self.1.drain(..) {
            // It cannot panic.
            let _ = hog.join();
        }
    }
}

/// Monitors healthy masters under CPU contention, then kills one. Returns the milliseconds until two of three sentinels
/// announce its replacement. `bench_scale` is the path of the binary that runs the simulated servers.
///
/// # Errors
/// Fails if a healthy master reaches ODOWN or is replaced, or if the killed master is not replaced.
pub fn fail_over_under_load(bench_scale: &Path, net: u8, plan: &CpuContention) -> Result<f64> {
    let mut models = SimulatedServers::start(bench_scale, net, plan.masters)?;
    let program = Program::Ours(Program::ours()?);
    let config = SentinelConfig {
        groups: plan.masters,
        down_after_ms: plan.down_after_ms,
        timeout: plan.timeout,
        skips_discovery: false,
        is_alone: false,
    };
    let sentinels = Sentinels::start(&program, &mut models, &config)?;
    sentinels
        .wait_ready(plan.timeout)
        .with_context(|| sentinels.tails())?;
    let (mut events, mut times) = (sentinels.events()?, EventTimes::default());
    let hogs = Hogs::start(plan.hogs);
    let since = now();
    while ms_since(since) < plan.length.as_secs_f64() * 1e3 {
        pause_ms(100);
        times.read(&mut events);
        ensure!(
            times.odown.is_empty() && times.switches.is_empty(),
            "after {:.0} ms healthy masters were called down: {:?}",
            ms_since(since),
            times.odown.keys()
        );
    }
    let doomed = BTreeSet::from([name(0)]);
    let died = now();
    models.kill_masters(&[0])?;
    while times.switched(&doomed).next().is_none() {
        ensure!(
            ms_since(died) < plan.timeout.as_secs_f64() * 1e3,
            "it was not replaced"
        );
        pause_ms(10);
        times.read(&mut events);
    }
    let replaced = times.switched(&doomed).next().map(|(_, at)| ms_between(died, at));
    drop(hogs);
    let others = times.odown.keys().filter(|name| !doomed.contains(*name));
    ensure!(
        others.count() == 0,
        "others were called down: {:?}",
        times.odown.keys()
    );
    replaced.context("it was replaced")
}
