//! Tests connections that die silently, as when a firewall drops their state. The sentinel must reconnect, and must not
//! mark the server as down if it answers on the new connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::events::Events;
use integration::harness::relay::{Relay, Verdict};
use integration::harness::time::now;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn half_open_links_are_replaced_and_cost_no_failover() {
    let mut options = ClusterOptions {
        sentinels: 1,
        replicas: 0,
        ..ClusterOptions::default()
    };
    options.settings.odown_quorum = 1;
    scenario(
        "half_open_links_are_replaced_and_cost_no_failover",
        options,
        half_open,
    );
}

/// Checks that the new link has carried a reply. Losing two links without a reply in between would mean an unreachable server.
fn answered_within(since_reconnect: Duration, last_ok_ms: &str) -> Result<()> {
    let ago = Duration::from_millis(last_ok_ms.parse()?);
    ensure!(ago < since_reconnect, "the last answer came {ago:?} ago");
    Ok(())
}

/// Monitors the same server as a second master, which is reachable only through the relay.
fn monitor_through(cluster: &Cluster, relay: &Relay) -> Result<()> {
    let port = relay.port().to_string();
    for words in [
        &["SENTINEL", "MONITOR", "proxied", "127.0.0.1", &port, "1"][..],
        &["SENTINEL", "SET", "proxied", "down-after-milliseconds", "3000"],
    ] {
        cluster.node(0)?.expect_ok(words)?;
    }
    Ok(())
}

fn half_open(cluster: &mut Cluster) -> Result<()> {
    let server = cluster.master_port()?;
    // Connections with a lower number drop all data but stay open.
    let first_alive = Arc::new(AtomicUsize::new(0));
    let alive = Arc::clone(&first_alive);
    let relay = Relay::start(format!("127.0.0.1:{server}"), move |link, bytes| {
        if link.number < alive.load(Ordering::Relaxed) {
            bytes.clear();
        }
        Verdict::Forward(bytes.len())
    })?;
    monitor_through(cluster, &relay)?;
    let field = |name: &str| -> Result<String> {
        let reply = cluster.node(0)?.command(&["SENTINEL", "MASTER", "proxied"])?;
        reply.pairs()?.get(name).cloned().context("no such field")
    };
    let healthy = || -> Result<()> {
        ensure!(field("flags")? == "master", "flags are {}", field("flags")?);
        ensure!(!field("runid")?.is_empty(), "no INFO yet");
        Ok(())
    };
    wait_for("the server is reached through the proxy", TIMEOUT, healthy)?;
    let node = cluster.node(0)?;
    let (node_port, index) = (node.port(), node.index());
    let mut events = Events::new();
    events.subscribe(index, node_port)?;
    for round in 0..3 {
        // Without RESP3, hello messages need a third connection. It is made in the second round, and dies in the third.
        let expected = if round == 0 { 2 } else { 3 };
        if round == 1 {
            let words = ["SENTINEL", "SET", "proxied", "rename-command", "HELLO", "none"];
            cluster.node(0)?.expect_ok(&words)?;
        }
        let before = relay.accepted();
        first_alive.store(relay.accepted(), Ordering::Relaxed);
        wait_for(
            "probe and command links, and that for hellos, are made again",
            TIMEOUT,
            || {
                let links = relay.accepted() - before;
                ensure!(links >= expected, "{links} in round {round}");
                Ok(())
            },
        )?;
        let reconnected = now();
        wait_for("the new link carried an answer", TIMEOUT, || {
            answered_within(reconnected.elapsed(), &field("last-ok-ping-reply")?)
        })?;
        wait_for("it is healthy", TIMEOUT, healthy)?;
    }
    holds_for("it stays healthy", Duration::from_secs(2), healthy)?;
    let wrong = ["+sdown", "+odown", "+try-failover"];
    let unexpected = events.first(|e| wrong.contains(&e.name.as_str()) && e.payload.contains("proxied"));
    ensure!(
        unexpected.is_none(),
        "a dead connection was taken for a dead server: {unexpected:?}"
    );
    Ok(())
}
