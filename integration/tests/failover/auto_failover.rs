//! Tests `auto-failover no`, which leaves the failover of a dead master to an operator, and `forget-replicas-after`.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::http::get_json;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(20);

fn set(cluster: &Cluster, option: &str, value: &str) -> Result<()> {
    let reply = cluster
        .node(0)?
        .command(&["SENTINEL", "SET", GROUP, option, value])?;
    ensure!(reply.is_ok(), "SET {option} {value}: {reply}");
    Ok(())
}

fn wait_replica_listed(cluster: &Cluster, replica: u16, expected: bool) -> Result<()> {
    wait_for(&format!("all know {replica}: {expected}"), TIMEOUT, || {
        for node in &cluster.nodes {
            let mut known = false;
            for listed in node.command(&["SENTINEL", "REPLICAS", GROUP])?.array()? {
                known |= listed.pairs()?["port"] == replica.to_string();
            }
            ensure!(known == expected, "node {} knows it: {known}", node.index());
        }
        Ok(())
    })
}

#[test]
fn failover_waits_for_an_operator_and_dead_replicas_are_forgotten() {
    let name = "failover_waits_for_an_operator_and_dead_replicas_are_forgotten";
    scenario(name, ClusterOptions::default(), |cluster| {
        cluster.require_ours();
        let old = cluster.master_port()?;
        set(cluster, "auto-failover", "no")?;
        let mut events = cluster.events()?;
        cluster.server_at_mut(old)?.process()?.kill9()?;
        events.wait("+odown", TIMEOUT, |event| event.name == "+odown")?;
        wait_for("each sentinel says what it waits for", TIMEOUT, || {
            for node in &cluster.nodes {
                let why = get_json(node.admin_port(), &format!("/v1/masters/{GROUP}/why"))?;
                ensure!(why["obstacle"]["reason"] == "auto-failover-off", "{why}");
            }
            Ok(())
        })?;
        ensure!(cluster.master_port()? == old, "it was replaced");
        let reply = cluster.node(1)?.command(&["SENTINEL", "FAILOVER", GROUP])?;
        ensure!(reply.is_ok(), "FAILOVER: {reply}");
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        ensure!(new != old, "the master is still {old}");

        set(cluster, "forget-replicas-after", "1500")?;
        events.wait("+replica-forgotten", TIMEOUT, |event| {
            event.name == "+replica-forgotten" && event.payload.contains(&old.to_string())
        })?;
        wait_replica_listed(cluster, old, false)?;
        // The sentinels have forgotten the old master, so it must be attached manually.
        cluster.server_at_mut(old)?.restart()?;
        let port = new.to_string();
        let reply = cluster
            .server_at(old)?
            .command(&["REPLICAOF", "127.0.0.1", &port])?;
        ensure!(reply.is_ok(), "{reply}");
        wait_replica_listed(cluster, old, true)
    });
}
