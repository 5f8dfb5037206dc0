//! Polling helpers that let tests wait for a condition instead of sleeping for a fixed time.

use std::time::Duration;

use anyhow::{Result, bail};

use super::time::{now, pause};

/// The default polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Polls until `check` succeeds. After `deadline`, fails with the description `what` and the last error.
pub fn wait_for<T>(what: &str, deadline: Duration, check: impl FnMut() -> Result<T>) -> Result<T> {
    wait_for_every(POLL_INTERVAL, what, deadline, check)
}

/// [`wait_for`] with a custom polling interval.
pub fn wait_for_every<T>(
    interval: Duration,
    what: &str,
    deadline: Duration,
    mut check: impl FnMut() -> Result<T>,
) -> Result<T> {
    let start = now();
    loop {
        let reason = match check() {
            Ok(value) => return Ok(value),
            Err(reason) => reason,
        };
        if now().saturating_duration_since(start) > deadline {
            bail!("after {deadline:?} still not: {what} (last look: {reason:#})");
        }
        pause(interval);
    }
}

/// Requires `check` to succeed on every poll for the duration `length`.
pub fn holds_for(what: &str, length: Duration, mut check: impl FnMut() -> Result<()>) -> Result<()> {
    let start = now();
    while now().saturating_duration_since(start) < length {
        if let Err(reason) = check() {
            bail!("did not hold: {what} ({reason:#})");
        }
        pause(POLL_INTERVAL);
    }
    Ok(())
}
