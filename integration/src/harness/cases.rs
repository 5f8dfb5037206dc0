//! Runs several cases concurrently within one test. Cluster tests mostly wait, so that saves time.

use std::any::Any;
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, anyhow};

use super::Deployment;
use super::time::{ms_since, now};

/// A case's name and body. Each case gets its own deployment.
pub type Case<'a> = (&'a str, &'a (dyn Fn(&mut Deployment) -> Result<()> + Sync));

/// Runs a single case in a new deployment.
///
/// # Panics
///
/// Panics if the case fails.
pub fn run_case(test: &str, body: &(dyn Fn(&mut Deployment) -> Result<()> + Sync)) {
    run_cases(test, &[(test, body)]);
}

/// Runs all cases, two for each core at a time, or only the one that `SENTINEL_TEST_ONLY` names. For each failure, prints the log tails and
/// a command that reproduces it.
///
/// # Panics
///
/// Panics if any case fails.
pub fn run_cases(test: &str, cases: &[Case<'_>]) {
    let only = std::env::var("SENTINEL_TEST_ONLY").ok();
    let next = AtomicUsize::new(0);
    let work = || -> Vec<String> {
        std::iter::from_fn(|| cases.get(next.fetch_add(1, Ordering::Relaxed)))
            .filter(|(name, _)| only.as_ref().is_none_or(|only| name == only))
            .filter_map(|case| Some(format!("{}: {:#}", case.0, run(test, *case).err()?)))
            .collect()
    };
    let workers = std::thread::available_parallelism().map_or(1, usize::from) * 2;
    let failed: Vec<String> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..workers.min(cases.len())).map(|_| scope.spawn(work)).collect();
        let ends = threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| vec![panic_text(&*panic)]));
        ends.flatten().collect()
    });
    assert!(failed.is_empty(), "{test}: {}", failed.join("; "));
}

fn run(test: &str, (name, body): Case<'_>) -> Result<()> {
    let start = now();
    let mut world = Deployment::new()?;
    let outcome = catch_unwind(AssertUnwindSafe(|| body(&mut world)))
        .unwrap_or_else(|panic| Err(anyhow!("{}", panic_text(&*panic))));
    let took = ms_since(start) / 1000.0;
    match &outcome {
        Ok(()) => println!("{name}: {took:.1} s"),
        Err(reason) => {
            let report = format!(
                "{}FAILED: {name} after {took:.1} s: {reason:#}\nREPRODUCE WITH: {}SENTINEL_TEST_ONLY={name} \
                 cargo test --workspace --test {} -- --nocapture {}\n",
                world.tails(60),
                variables(),
                program(),
                test.rsplit("::").next().unwrap_or(test),
            );
            // A single write keeps concurrent reports from interleaving.
            let _ = std::io::stderr().write_all(report.as_bytes());
        }
    }
    outcome
}

/// The name of the test binary, without Cargo's hash suffix.
fn program() -> String {
    let path = std::env::current_exe().unwrap_or_default();
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    stem.rsplit_once('-')
        .map_or_else(|| stem.to_string(), |(name, _)| name.to_owned())
}

fn variables() -> String {
    let keys = ["SENTINEL_PROGRAM", "SENTINEL_TEST_SEED", "SENTINEL_TEST_RUNS"];
    keys.iter()
        .filter_map(|key| std::env::var(key).ok().map(|value| format!("{key}={value} ")))
        .collect()
}

/// The first seed of a randomized test: `SENTINEL_TEST_SEED`, or 1. The caller should print it.
#[must_use]
pub fn seed() -> u64 {
    let asked = std::env::var("SENTINEL_TEST_SEED").ok();
    asked.and_then(|text| text.parse().ok()).unwrap_or(1)
}

fn panic_text(panic: &(dyn Any + Send)) -> String {
    panic
        .downcast_ref::<String>()
        .cloned()
        .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
        .unwrap_or_else(|| String::from("panic"))
}
