//! Runs a test against a new cluster, and prints diagnostics if it fails.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use anyhow::Result;

use super::cluster::{Cluster, ClusterOptions};
use super::process::find_program;

/// Starts a cluster, runs `body` once it is ready, and stops it. On failure, prints the tails of all logs and a command that
/// reproduces the run.
///
/// # Panics
///
/// Panics if the cluster does not start or `body` fails.
pub fn scenario(name: &str, options: ClusterOptions, body: impl FnOnce(&mut Cluster) -> Result<()>) {
    let mut cluster = match Cluster::start(options) {
        Ok(cluster) => cluster,
        Err(reason) => fail(name, None, &reason),
    };
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        cluster.wait_ready().and_then(|()| body(&mut cluster))
    }));
    match outcome {
        Ok(Ok(())) => {}
        Ok(Err(reason)) => fail(name, Some(&cluster), &reason),
        Err(panic) => {
            report(name, Some(&cluster), &panic_text(&*panic));
            resume_unwind(panic);
        }
    }
}

/// The path of a program that the test needs. `tools/run-tests` decides beforehand which tests to skip.
///
/// # Panics
///
/// When the program is not installed.
pub fn require(program: &str) -> std::path::PathBuf {
    find_program(program).unwrap_or_else(|| panic!("{program} is not installed: `make test-all` installs it"))
}

fn panic_text(panic: &(dyn Any + Send)) -> String {
    panic
        .downcast_ref::<String>()
        .cloned()
        .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
        .unwrap_or_else(|| String::from("panic"))
}

fn fail(name: &str, cluster: Option<&Cluster>, reason: &anyhow::Error) -> ! {
    let text = format!("{reason:#}");
    report(name, cluster, &text);
    panic!("{name}: {text}");
}

fn report(name: &str, cluster: Option<&Cluster>, reason: &str) {
    if let Some(cluster) = cluster {
        eprintln!("{}", cluster.tails(60));
    }
    let short = name.rsplit("::").next().unwrap_or(name);
    let variables: String = ["SENTINEL_PROGRAM", "SENTINEL_TEST_RUNS"]
        .iter()
        .filter_map(|key| std::env::var(key).ok().map(|value| format!("{key}={value} ")))
        .collect();
    eprintln!("FAILED: {reason}");
    eprintln!("REPRODUCE WITH: {variables}cargo test --workspace -- --nocapture {short}");
}

/// Repetitions of a test: `SENTINEL_TEST_RUNS`, else `full` under `make soak`, else `few`.
#[must_use]
pub fn runs(few: usize, full: usize) -> usize {
    let asked = std::env::var("SENTINEL_TEST_RUNS")
        .ok()
        .and_then(|text| text.parse().ok());
    let default = if std::env::var_os("SENTINEL_TEST_SOAK").is_some() {
        full
    } else {
        few
    };
    asked.unwrap_or(default)
}
