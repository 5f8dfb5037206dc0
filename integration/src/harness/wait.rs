//! Polling helpers that let tests wait for a condition instead of sleeping for a fixed time.

use std::time::Duration;

use anyhow::{Result, bail};

use super::time::{now, pause};

/// The default polling interval.
const GAP: Duration = Duration::from_millis(25);

/// Polls until `check` succeeds. After `deadline`, fails with the description `what` and the last error.
pub fn wait_for<T>(what: &str, deadline: Duration, look: impl FnMut() -> Result<T>) -> Result<T> {
    wait_for_every(GAP, what, deadline, look)
}

/// [`wait_for`] with a custom polling interval.
pub fn wait_for_every<T>(
    gap: Duration,
    what: &str,
    deadline: Duration,
    mut look: impl FnMut() -> Result<T>,
) -> Result<T> {
    let start = now();
    loop {
        let reason = match look() {
            Ok(value) => return Ok(value),
            Err(reason) => reason,
        };
        if now().saturating_duration_since(start) > deadline {
            bail!("after {deadline:?} still not: {what} (last look: {reason:#})");
        }
        pause(gap);
    }
}

/// Requires `check` to succeed on every poll for the duration `length`.
pub fn holds_for(what: &str, length: Duration, mut look: impl FnMut() -> Result<()>) -> Result<()> {
    let start = now();
    while now().saturating_duration_since(start) < length {
        if let Err(reason) = look() {
            bail!("did not hold: {what} ({reason:#})");
        }
        pause(GAP);
    }
    Ok(())
}
