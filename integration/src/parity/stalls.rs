//! Stalls servers with `DEBUG SLEEP`, to imitate a slow fork.

use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

use anyhow::Result;

use super::topology::{ALL, Network};

/// Between the starts of two stalls.
const EVERY: Duration = Duration::from_secs(11);

/// Begins a stall, and does not wait for its end.
pub fn stall(network: &Network, server: usize, ms: u64) -> Result<()> {
    let seconds = Duration::from_millis(ms).as_secs_f64().to_string();
    let mut client = network.connect(server, Duration::from_secs(10))?;
    client.command(&["PING"])?;
    client.send(&["DEBUG", "SLEEP", &seconds])
}

/// Stalls the servers in turn until the result is dropped.
pub(super) fn take_turns(network: Arc<Network>, ms: u64) -> Sender<()> {
    let (running, stopped) = channel();
    std::thread::spawn(move || {
        for server in ALL.into_iter().cycle() {
            if stopped.recv_timeout(EVERY) != Err(RecvTimeoutError::Timeout) {
                return;
            }
            // The scenario may have stopped this server.
            let _ = stall(&network, server, ms);
        }
    });
    running
}
