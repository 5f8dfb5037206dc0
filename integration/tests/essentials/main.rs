//! The scenarios of `make test`: each of the product's main promises, once, with real processes. They need only `redis-server`, and
//! assert no speed, so that they pass on a busy machine.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod crash;
mod proxy;
mod secured;
mod sentinels;
mod stored;
mod switchover;
mod sync;

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::proxy::Proxy;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, cli, data, http, scenario};

const TIMEOUT: Duration = Duration::from_secs(45);
/// How many keys the group has when a scenario begins.
const KEYS: i64 = 100;

/// The sample file's crash detection, and a `down-after-milliseconds` that a busy machine does not reach.
fn options() -> ClusterOptions {
    let mut options = cli::options();
    (
        options.settings.down_after_ms,
        options.settings.crash_down_after_ms,
    ) = (3_000, 100);
    options
}

/// Runs `body` with the master's port, once all three servers have the keys and a failover is possible.
fn with_group(options: ClusterOptions, body: impl FnOnce(&mut Cluster, u16) -> Result<()>) {
    scenario(
        std::thread::current().name().unwrap_or_default(),
        options,
        |cluster| {
            let master = cluster.master_port()?;
            data::write(cluster, master, "key", KEYS)?;
            await_calm(cluster)?;
            await_keys(cluster)?;
            body(cluster, master)
        },
    );
}

/// Waits until all servers are attached, and every running sentinel would fail over.
fn await_calm(cluster: &mut Cluster) -> Result<()> {
    cluster.wait_attached()?;
    for node in cluster.running() {
        let admin = cluster.node(node)?.admin_port();
        wait_for("a failover is possible", TIMEOUT, || {
            let why = http::get_json(admin, &format!("/v1/masters/{GROUP}/why"))?;
            let durability = why["durability"]["state"].as_str().unwrap_or("healthy");
            ensure!(
                why["state"] == "healthy" && why["can_fail_over"] == true && durability == "healthy",
                "{why}"
            );
            Ok(())
        })?;
    }
    Ok(())
}

fn await_keys(cluster: &Cluster) -> Result<()> {
    (cluster.servers.iter()).try_for_each(|server| data::wait_keys(cluster, server.port(), KEYS))
}

/// Runs `SENTINEL FAILOVER` with these options, and returns the new master's port.
fn switch_over(cluster: &mut Cluster, options: &[&str]) -> Result<u16> {
    await_calm(cluster)?;
    let old = cluster.master_port()?;
    let mut sentinel = cluster.node(0)?.client()?;
    sentinel.set_read_timeout(Some(TIMEOUT))?;
    let request = [&["SENTINEL", "FAILOVER", GROUP], options].concat();
    // It is refused until the previous failover has been closed.
    wait_for("the failover begins", TIMEOUT, || {
        sentinel.command(&request)?.text()
    })?;
    cluster.wait_new_master(old, TIMEOUT)
}

fn start_proxy(cluster: &Cluster, options: &str) -> Result<Proxy> {
    let sentinels: Vec<String> = cluster
        .sentinel_ports()
        .iter()
        .map(|port| format!("127.0.0.1:{port}"))
        .collect();
    let proxy = Proxy::start(&sentinels, options)?;
    proxy.await_metric("ready 1")?;
    Ok(proxy)
}
