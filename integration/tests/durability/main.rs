//! End-to-end tests of `durability sync` and the proxy. `make soak` runs the group tests on three server versions.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

#[expect(dead_code, reason = "shared with the TLS tests")]
#[path = "../tls/certs.rs"]
mod certs;
#[expect(dead_code, reason = "shared with the TLS tests")]
#[path = "../tls/world.rs"]
mod tls_world;

mod group;
mod network;

mod best_copy;
mod console;
mod default_rules;
mod enabling;
mod failover_leader;
mod health;
mod operations;
mod overrides;
mod plain_clients;
mod power_cuts;
mod proxy_access;
mod proxy_applications;
mod proxy_crashes;
mod proxy_differential;
mod proxy_errors;
mod proxy_lifecycle;
mod proxy_moves;
mod proxy_replicas;
mod proxy_restarts;
mod proxy_scans;
mod proxy_traffic;
mod server_faults;
mod write_fence;

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use integration::harness::Daemon;
use integration::harness::resp::{Client, Value};
use integration::harness::wait::wait_for_every;

const TIMEOUT: Duration = Duration::from_secs(45);

fn wait<T>(what: &str, check: impl FnMut() -> Result<T>) -> Result<T> {
    wait_for_every(Duration::from_millis(100), what, TIMEOUT, check)
}

fn contains(text: impl ToString, wanted: &str) -> Result<()> {
    let text = text.to_string();
    ensure!(text.contains(wanted), "expected {wanted:?} in: {text}");
    Ok(())
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Checks that the connection closes without a reply. A timeout does not count.
fn expect_closed(client: &mut Client) -> Result<()> {
    let error = match client.read() {
        Ok(reply) => bail!("expected a closed connection, but received {reply}"),
        Err(error) => error,
    };
    let kind = error
        .root_cause()
        .downcast_ref::<io::Error>()
        .context("a malformed reply")?
        .kind();
    ensure!(
        matches!(kind, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset),
        "the connection is still open: {error:#}"
    );
    Ok(())
}

/// Returns whether a replica confirms the master's state so far. `SPUBLISH` advances the offset that `WAIT` waits for.
fn barrier(client: &mut Client) -> Result<bool> {
    client
        .command(&["SPUBLISH", "__sentinel__:barrier", "x"])?
        .text()?;
    Ok(matches!(client.command(&["WAIT", "1", "300"])?, Value::Int(1..)))
}

fn expect_members(server: &Daemon, key: &str, numbers: impl Iterator<Item = u64>) -> Result<()> {
    let members: BTreeSet<String> = server
        .command(&["SMEMBERS", key])?
        .array()?
        .iter()
        .map(Value::text)
        .collect::<Result<_>>()?;
    let lost: Vec<u64> = numbers
        .filter(|number| !members.contains(&number.to_string()))
        .collect();
    ensure!(
        lost.is_empty(),
        "{} lacks confirmed writes to {key}: {lost:?}",
        server.name()
    );
    Ok(())
}
