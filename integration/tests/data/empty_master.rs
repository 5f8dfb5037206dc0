//! A master without persistence comes back empty from a quick restart, and its replicas would copy it within seconds.
//! The sentinels must promote a replica first. Redis Sentinel does not detect this case.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::resp::Value;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, runs, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);
const KEYS: i64 = 100;

#[test]
fn the_data_of_a_master_that_restarts_empty_is_kept() {
    scenario(
        "the_data_of_a_master_that_restarts_empty_is_kept",
        ClusterOptions::down_after(5_000),
        |cluster| {
            // Redis Sentinel would lose the data.
            if !cluster.is_ours() {
                return Ok(());
            }
            for round in 0..runs(1, 10) {
                restart_empty(cluster, round).with_context(|| format!("round {round}"))?;
            }
            Ok(())
        },
    );
}

fn restart_empty(cluster: &mut Cluster, round: usize) -> Result<()> {
    cluster.wait_ready()?;
    let old = cluster.master_port()?;
    stop_reading_info(cluster)?;
    // No sentinel sees these keys before the master dies.
    let mut client = cluster.server_at(old)?.client()?;
    for number in 0..KEYS {
        client.command(&["SET", &format!("data:{number}"), &format!("of round {round}")])?;
    }
    // Replicas copy from a restarted master 5 s later by default.
    client.command(&["CONFIG", "SET", "repl-diskless-sync-delay", "5"])?;
    client.command(&["CONFIG", "REWRITE"])?;
    for port in cluster.ports_except(old) {
        let replica = cluster.server_at(port)?;
        wait_for("each replica has the data", TIMEOUT, || {
            let size = replica.command(&["DBSIZE"])?;
            ensure!(matches!(size, Value::Int(KEYS)), "{size:?}");
            Ok(())
        })?;
    }
    cluster.server_at_mut(old)?.process()?.kill9()?;
    // Otherwise it would load the snapshot of an earlier full sync.
    let dump = cluster.server_at(old)?.file().with_file_name("dump.rdb");
    if dump.exists() {
        std::fs::remove_file(dump)?;
    }
    cluster.server_at_mut(old)?.restart()?;
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    let size = cluster.server_at(new)?.command(&["DBSIZE"])?;
    ensure!(
        matches!(size, Value::Int(keys) if keys == KEYS),
        "the new master has {size:?} keys, not {KEYS}"
    );
    cluster.wait_ready()
}

/// Stops the periodic INFO. The sentinels still send INFO when they detect a fault.
fn stop_reading_info(cluster: &mut Cluster) -> Result<()> {
    for node in cluster.running() {
        let mut client = cluster.node(node)?.client()?;
        for period in ["100", "3600000"] {
            client.command(&["SENTINEL", "DEBUG", "INFO-PERIOD", period])?;
        }
        wait_for("the last INFO is over", TIMEOUT, || {
            let reply = client.command(&["SENTINEL", "INFO-CACHE", GROUP])?;
            // The name, then age in milliseconds and text of each instance.
            let instances = reply.array()?.get(1).context("no instances")?.array()?;
            for instance in instances {
                let age = instance.array()?.first().context("no age")?.text()?;
                ensure!(age.parse::<u64>()? > 500, "one is {age} ms old");
            }
            Ok(())
        })?;
    }
    Ok(())
}
