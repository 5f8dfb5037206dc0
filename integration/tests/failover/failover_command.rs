//! Tests `SENTINEL FAILOVER`: which replica it promotes, which sentinel leads it, and its errors.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, runs, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);

fn set(cluster: &Cluster, port: u16, name: &str, value: &str) -> Result<()> {
    let reply = cluster
        .server_at(port)?
        .command(&["CONFIG", "SET", name, value])?;
    ensure!(reply.is_ok(), "CONFIG SET {name} {value}: {reply}");
    Ok(())
}

fn replicas(cluster: &Cluster) -> Result<(u16, [u16; 2])> {
    let master = cluster.master_port()?;
    let others: [u16; 2] = cluster
        .ports_except(master)
        .try_into()
        .ok()
        .context("two replicas")?;
    Ok((master, others))
}

#[test]
fn a_priority_that_was_just_set_to_zero_is_honoured() {
    let name = "a_priority_that_was_just_set_to_zero_is_honoured";
    scenario(name, ClusterOptions::default(), |cluster| {
        for round in 0..runs(2, 20) {
            cluster.wait_ready()?;
            let (master, [preferred, other]) = replicas(cluster)?;
            set(cluster, preferred, "replica-priority", "10")?;
            set(cluster, other, "replica-priority", "100")?;
            wait_for("the priorities are known", TIMEOUT, || {
                let reply = cluster
                    .node(round % 3)?
                    .command(&["SENTINEL", "REPLICAS", GROUP])?;
                for replica in reply.array()? {
                    let fields = replica.pairs()?;
                    let wanted = if fields["port"] == preferred.to_string() {
                        "10"
                    } else {
                        "100"
                    };
                    ensure!(fields["slave-priority"] == wanted, "{fields:?}");
                }
                Ok(())
            })?;
            set(cluster, preferred, "replica-priority", "0")?;
            let reply = cluster
                .node(round % 3)?
                .command(&["SENTINEL", "FAILOVER", GROUP])?;
            ensure!(reply.is_ok(), "{reply}");
            let new = cluster.wait_new_master(master, TIMEOUT)?;
            ensure!(new == other, "{new} was promoted, whose priority is 0");
            set(cluster, preferred, "replica-priority", "100")?;
        }
        Ok(())
    });
}

#[test]
fn without_a_candidate_the_reply_is_nogoodslave() {
    let name = "without_a_candidate_the_reply_is_nogoodslave";
    scenario(name, ClusterOptions::default(), |cluster| {
        let (_, ports) = replicas(cluster)?;
        for port in ports {
            set(cluster, port, "replica-priority", "0")?;
        }
        for node in &cluster.nodes {
            let reply = node.command(&["SENTINEL", "FAILOVER", GROUP])?;
            let text = reply.error().unwrap_or_default();
            ensure!(text == "NOGOODSLAVE No suitable replica to promote", "{reply}");
        }
        Ok(())
    });
}

#[test]
fn the_receiving_sentinel_leads_the_failover() {
    let name = "the_receiving_sentinel_leads_the_failover";
    scenario(name, ClusterOptions::default(), |cluster| {
        let leader = cluster.raft_leader()?;
        let asked = (0..cluster.nodes.len())
            .find(|node| *node != leader)
            .context("a follower")?;
        let crash = ["SENTINEL", "SIMULATE-FAILURE", "crash-after-promotion"];
        ensure!(cluster.node(asked)?.command(&crash)?.is_ok());
        let master = cluster.master_port()?;
        // It may die before it answers.
        let _ = cluster.node(asked)?.command(&["SENTINEL", "FAILOVER", GROUP]);
        let status = cluster.node_mut(asked)?.process()?.wait_exit(TIMEOUT)?;
        ensure!(status.code() == Some(99), "it ended with {status}");
        let others: Vec<usize> = (0..cluster.nodes.len()).filter(|node| *node != asked).collect();
        cluster.wait_new_master_at(&others, master, TIMEOUT)?;
        cluster.node_mut(asked)?.start()?;
        cluster.wait_ready()
    });
}

#[test]
fn an_operator_names_the_replica() {
    let name = "an_operator_names_the_replica";
    scenario(name, ClusterOptions::default(), |cluster| {
        let (master, [best, named]) = replicas(cluster)?;
        set(cluster, best, "replica-priority", "1")?;
        set(cluster, named, "replica-priority", "0")?;
        let to = |port: &str| {
            let words = ["SENTINEL", "FAILOVER", GROUP, "TO", "127.0.0.1", port];
            cluster.node(0)?.command(&words)
        };
        let unknown = to("1")?;
        let text = unknown.error().unwrap_or_default().to_owned();
        ensure!(text.contains("is not a known replica"), "{unknown}");
        let reply = to(&named.to_string())?;
        ensure!(reply.is_ok(), "{reply}");
        let new = cluster.wait_new_master(master, TIMEOUT)?;
        ensure!(new == named, "{new} was promoted, not {named}");
        cluster.wait_ready()
    });
}
