//! Failover must complete in time when the master and the Raft leader are killed at the same moment.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::time::{ms_since, now};
use integration::harness::{Cluster, ClusterOptions, latency, runs, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);
const DOWN_AFTER_MS: f64 = 1000.0;
const BUDGET_MS: f64 = 1500.0;

#[test]
fn master_and_raft_leader_die_together() {
    scenario(
        "master_and_raft_leader_die_together",
        ClusterOptions::default(),
        |cluster| {
            for round in 0..runs(3, 20) {
                both_die(cluster, round).with_context(|| format!("round {round}"))?;
            }
            Ok(())
        },
    );
}

fn both_die(cluster: &mut Cluster, round: usize) -> Result<()> {
    cluster.wait_ready()?;
    let old = cluster.master_port()?;
    // Redis Sentinel has no standing leader, so kill any one.
    let leader = if cluster.is_ours() {
        cluster.raft_leader()?
    } else {
        round % cluster.nodes.len()
    };
    let killed = now();
    cluster.server_at_mut(old)?.process()?.kill9_no_wait()?;
    cluster.node_mut(leader)?.process()?.kill9()?;
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    let took = ms_since(killed);
    println!("round {round}: new master on both survivors after {took:.0} ms");
    latency::check(
        "master and leading sentinel die, to new master",
        took,
        DOWN_AFTER_MS + BUDGET_MS,
    )?;
    ensure!(
        cluster.server_at(new)?.role()? == "master",
        "the named server is not a master"
    );
    cluster.node_mut(leader)?.start()?;
    cluster.server_at_mut(old)?.restart()?;
    cluster.wait_ready()
}
