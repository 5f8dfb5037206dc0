//! When no replica can be promoted, `SENTINEL FAILOVER` must fail at once, and a dead master must not cause repeated attempts.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::sentinel::GROUP;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);

fn set_on(cluster: &Cluster, ports: &[u16], name: &str, value: &str) -> Result<()> {
    for port in ports {
        let server = cluster.server_at(*port)?;
        ensure!(server.command(&["CONFIG", "SET", name, value])?.is_ok());
    }
    Ok(())
}

fn count(cluster: &Cluster, line: &str) -> Result<usize> {
    let counts = cluster.nodes.iter().map(|node| node.log_count(line));
    counts.sum()
}

/// Waits until both replicas satisfy `condition` on every node.
fn wait_replicas_match(
    cluster: &Cluster,
    condition: impl Fn(&BTreeMap<String, String>) -> bool,
) -> Result<()> {
    for node in &cluster.nodes {
        wait_for("the replicas are known as they are", TIMEOUT, || {
            let reply = node.command(&["SENTINEL", "REPLICAS", GROUP])?;
            for replica in reply.array()? {
                let fields = replica.pairs()?;
                ensure!(condition(&fields), "{fields:?}");
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// Checks that every node refuses a failover with `NOGOODSLAVE`.
fn refused_at_once(cluster: &Cluster) -> Result<()> {
    for node in &cluster.nodes {
        let reply = node.command(&["SENTINEL", "FAILOVER", GROUP])?;
        let text = reply.error().unwrap_or_default();
        ensure!(text.starts_with("NOGOODSLAVE"), "FAILOVER was answered {reply}");
    }
    Ok(())
}

#[test]
fn with_priority_zero_everywhere_nothing_is_tried_until_a_replica_may_be_promoted() {
    let name = "with_priority_zero_everywhere_nothing_is_tried_until_a_replica_may_be_promoted";
    scenario(name, ClusterOptions::default(), |cluster| {
        let master = cluster.master_port()?;
        let replicas = cluster.ports_except(master);
        set_on(cluster, &replicas, "replica-priority", "0")?;
        wait_replicas_match(cluster, |fields| fields["slave-priority"] == "0")?;
        refused_at_once(cluster)?;
        ensure!(count(cluster, "Executing user requested FAILOVER")? == 0);

        cluster.server_at_mut(master)?.process()?.kill9()?;
        wait_for("it is said why nothing is done", TIMEOUT, || {
            ensure!(count(cluster, "-failover-abort-no-good-slave")? > 0);
            Ok(())
        })?;
        holds_for("nothing is tried", Duration::from_secs(5), || {
            ensure!(count(cluster, "+try-failover")? == 0, "a failover was tried");
            // Each Raft leader logs it once, and a busy machine may elect several.
            let logged = count(cluster, "-failover-abort-no-good-slave")?;
            ensure!(logged <= cluster.nodes.len(), "said {logged} times");
            Ok(())
        })?;
        set_on(cluster, &replicas[..1], "replica-priority", "100")?;
        let new = cluster.wait_new_master(master, TIMEOUT)?;
        ensure!(new == replicas[0], "{new} was promoted");
        cluster.server_at_mut(master)?.restart()?;
        cluster.wait_ready()
    });
}

#[test]
fn replicas_that_were_cut_off_for_too_long_are_no_candidates() {
    let name = "replicas_that_were_cut_off_for_too_long_are_no_candidates";
    scenario(name, ClusterOptions::down_after(300), |cluster| {
        let master = cluster.master_port()?;
        let replicas = cluster.ports_except(master);
        // A wrong password keeps the replicas from reconnecting.
        set_on(cluster, &replicas, "masterauth", "wrong")?;
        let mut client = cluster.server_at(master)?.client()?;
        client.command(&["CLIENT", "KILL", "TYPE", "replica"])?;
        // A replica is no candidate once its link has been down for ten times `down-after-milliseconds`.
        wait_replicas_match(cluster, |fields| {
            fields["master-link-down-time"]
                .parse::<u64>()
                .is_ok_and(|ms| ms > 3_000)
        })?;
        refused_at_once(cluster)?;
        set_on(cluster, &replicas, "masterauth", "")?;
        cluster.wait_ready()?;
        wait_for("FAILOVER is accepted again", TIMEOUT, || {
            let reply = cluster.node(0)?.command(&["SENTINEL", "FAILOVER", GROUP])?;
            ensure!(reply.is_ok(), "{reply}");
            Ok(())
        })?;
        cluster.wait_new_master(master, TIMEOUT)?;
        cluster.wait_ready()
    });
}
