//! Tests `SENTINEL DOWNTIME`, which announces planned work on a server. Until the downtime ends, the server is not
//! promoted, not reported as a fault when unreachable, and not failed over if it is the master.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::cli::{cli, options};
use integration::harness::http::get_json;
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_since, now};
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);
/// Long enough for all sentinels to see the downtime, and longer than a failover takes here.
const DOWNTIME_S: u32 = 8;

fn set_downtime(cluster: &Cluster, port: u16, time: &str) -> Result<()> {
    let server = format!("127.0.0.1:{port}");
    // A newly bootstrapped cluster does not yet know that all its members support downtimes.
    wait_for("the downtime is taken", TIMEOUT, || {
        let args = ["downtime", &server, time, "--reason", "a new disk"];
        let answer = cli(cluster, 0, &args, "")?;
        ensure!(answer.status == 0, "{answer:?}");
        Ok(())
    })?;
    let refused = cli(
        cluster,
        0,
        &["downtime", &server, time, "--reason", "disk\n+switch-master"],
        "",
    )?;
    ensure!(
        time == "0" || format!("{refused:?}").contains("control character"),
        "{refused:?}"
    );
    wait_for("all sentinels know it", TIMEOUT, || {
        for node in &cluster.nodes {
            let master = get_json(node.admin_port(), &format!("/v1/masters/{GROUP}"))?;
            let known = master["downtimes"].to_string().contains(&server);
            ensure!(
                known == (time != "0"),
                "node {}: {}",
                node.index(),
                master["downtimes"]
            );
        }
        Ok(())
    })
}

/// Waits until every sentinel predicts that the server at `port` would be promoted.
fn expect_successor(cluster: &Cluster, port: u16) -> Result<()> {
    wait_for(&format!("{port} would take over"), TIMEOUT, || {
        for node in &cluster.nodes {
            let why = get_json(node.admin_port(), &format!("/v1/masters/{GROUP}/why"))?;
            let target = why["forecast"]["target"].as_str().unwrap_or_default();
            ensure!(
                target == format!("127.0.0.1:{port}"),
                "node {}: {why}",
                node.index()
            );
        }
        Ok(())
    })
}

#[test]
fn a_downtime_suppresses_failover_until_it_expires() {
    let name = "a_downtime_suppresses_failover_until_it_expires";
    scenario(name, options(), |cluster| {
        cluster.require_ours();
        let master = cluster.master_port()?;
        let replicas = cluster.ports_except(master);
        let (first, other) = (replicas[0], replicas[1]);
        set_downtime(cluster, first, "1h")?;
        expect_successor(cluster, other)?;
        set_downtime(cluster, first, "0")?;
        set_downtime(cluster, other, "1h")?;
        expect_successor(cluster, first)?;

        // `topology` shows the server as down, but does not count that as a fault.
        cluster.server_at_mut(other)?.process()?.kill9()?;
        let tree = wait_for("it is down", TIMEOUT, || {
            let tree = cli(cluster, 1, &["topology", GROUP], "")?;
            ensure!(tree.text.contains("DOWN for"), "{tree:?}");
            Ok(tree)
        })?;
        ensure!(tree.status == 0 && tree.text.contains("a new disk"), "{tree:?}");
        let found = cli(cluster, 1, &["check", GROUP], "")?;
        ensure!(!found.text.contains("unreachable"), "{found:?}");
        let (_, metrics) = integration::harness::http::get(cluster.node(0)?.admin_port(), "/metrics")?;
        let line = format!("sentinel_instance_downtime{{master=\"{GROUP}\",server=\"127.0.0.1:{other}\"}} 1");
        ensure!(metrics.contains(&line), "no line {line}");
        let listed = cluster.node(2)?.command(&["SENTINEL", "DOWNTIME"])?;
        let listed = listed.array()?.first().context("none")?.pairs()?;
        ensure!(listed["port"] == other.to_string(), "{listed:?}");
        cluster.server_at_mut(other)?.restart()?;
        set_downtime(cluster, other, "0")?;
        cluster.wait_attached()?;

        // The master is failed over only after its downtime has ended.
        set_downtime(cluster, master, &format!("{DOWNTIME_S}s"))?;
        let start = now();
        cluster.server_at_mut(master)?.process()?.kill9()?;
        wait_for("the failover is held for the downtime", TIMEOUT, || {
            let admin = cluster.node(0)?.admin_port();
            let why = get_json(admin, &format!("/v1/masters/{GROUP}/why"))?;
            ensure!(
                why["state"] == "down" && why["obstacle"]["reason"] == "downtime",
                "{why}"
            );
            let until = why["obstacle"]["until_ms"].as_u64().context("no end")?;
            ensure!(until <= u64::from(DOWNTIME_S) * 1_000, "{why}");
            Ok(())
        })?;
        cluster.wait_new_master(master, TIMEOUT)?;
        // The downtime began shortly before `start`.
        let waited = ms_since(start);
        let least = f64::from(DOWNTIME_S) * 1_000.0 - 2_000.0;
        ensure!(waited >= least, "replaced after {waited} ms");
        Ok(())
    });
}
