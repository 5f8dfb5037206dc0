//! Checks measured durations. Tests fail only at a generous deadline, while `make bench-latency` enforces the budget itself.

use std::fs::File;
use std::io::Write as _;

use anyhow::{Context, Result, ensure};

/// Fails if a duration exceeds its budget plus an allowance for busy machines: four times the budget, clamped to 2 to 10 s.
pub fn check(what: &str, took_ms: f64, budget_ms: f64) -> Result<()> {
    let allowance_ms = (4.0 * budget_ms).clamp(2_000.0, 10_000.0);
    check_within(what, took_ms, budget_ms, budget_ms + allowance_ms)
}

/// Fails after `deadline_ms`. Appends the duration to the file that `SENTINEL_TEST_LATENCY` names, if any.
pub fn check_within(what: &str, took_ms: f64, budget_ms: f64, deadline_ms: f64) -> Result<()> {
    println!("{what}: {took_ms:.1} ms");
    if let Some(path) = std::env::var_os("SENTINEL_TEST_LATENCY") {
        let row = format!("{what}\t{took_ms:.1}\t{budget_ms}\n");
        let file = File::options().create(true).append(true).open(path);
        file.and_then(|mut file| file.write_all(row.as_bytes()))
            .context("cannot write to SENTINEL_TEST_LATENCY")?;
    }
    // NaN means that the event came before the test could observe it.
    ensure!(
        took_ms.is_nan() || took_ms <= deadline_ms,
        "{what}: {took_ms:.0} ms, more than the deadline of {deadline_ms:.0} ms"
    );
    Ok(())
}
