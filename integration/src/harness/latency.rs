//! Durations that tests observe. Tests never fail on them; `make bench-latency` compares them with their budgets.

use std::fs::File;
use std::io::Write as _;

use anyhow::{Context, Result};

/// Prints a duration, and appends it to the file that `SENTINEL_TEST_LATENCY` names, if any.
pub fn record(what: &str, took_ms: f64, budget_ms: f64) -> Result<()> {
    println!("{what}: {took_ms:.1} ms");
    let Some(path) = std::env::var_os("SENTINEL_TEST_LATENCY") else {
        return Ok(());
    };
    let row = format!("{what}\t{took_ms:.1}\t{budget_ms}\n");
    let file = File::options().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(row.as_bytes()))
        .context("cannot write to SENTINEL_TEST_LATENCY")
}
