//! `durability sync` and the proxy, with real servers. `make soak` runs the group tests on three server versions.
#![allow(clippy::unwrap_used, clippy::expect_used)]

#[expect(dead_code, reason = "shared with the TLS tests")]
#[path = "../tls/certs.rs"]
mod certs;
#[expect(dead_code, reason = "shared with the TLS tests")]
#[path = "../tls/world.rs"]
mod tls_world;

mod group;
mod network;
mod proxy;
mod writer;

mod enabling;
mod failover_leader;
mod operations;
mod plain_clients;
mod proxy_access;
mod proxy_lifecycle;
mod proxy_traffic;
mod server_faults;

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::wait::wait_for_every;

const PATIENCE: Duration = Duration::from_secs(45);

fn wait<T>(what: &str, look: impl FnMut() -> Result<T>) -> Result<T> {
    wait_for_every(Duration::from_millis(100), what, PATIENCE, look)
}

fn contains(text: impl ToString, wanted: &str) -> Result<()> {
    let text = text.to_string();
    ensure!(text.contains(wanted), "expected {wanted:?} in: {text}");
    Ok(())
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}
