//! Kills all sentinels during a failover. After a restart they must finish its plan, the failover's record in the Raft log.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::time::pause_ms;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, runs, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn all_nodes_killed_at_odown_finish_the_plan() {
    scenario(
        "all_nodes_killed_at_odown_finish_the_plan",
        ClusterOptions::default(),
        |cluster| {
            for round in 0..runs(3, 20) {
                let delay_ms = [0, 4, 10, 20, 40][round % 5];
                kill_all_after_odown(cluster, delay_ms)
                    .with_context(|| format!("{delay_ms} ms after +odown"))?;
            }
            Ok(())
        },
    );
}

fn kill_all_after_odown(cluster: &mut Cluster, delay_ms: u64) -> Result<()> {
    cluster.wait_ready()?;
    let old = cluster.master_port()?;
    let before = switches(cluster)?;
    let mut events = cluster.events()?;
    cluster.server_at_mut(old)?.process()?.kill9()?;
    events.wait("+odown", TIMEOUT, |event| event.name == "+odown")?;
    pause_ms(delay_ms);
    kill_all(cluster)?;
    start_all(cluster)?;
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    println!("killed {delay_ms} ms after +odown: {new} is the master");
    finish(cluster, old, new, &before)
}

/// The replica is chosen but not yet promoted when the nodes die. The failover must finish with the same replica.
#[test]
fn a_committed_choice_survives_the_death_of_all_nodes() {
    scenario(
        "a_committed_choice_survives_the_death_of_all_nodes",
        ClusterOptions::default(),
        |cluster| {
            cluster.require_ours();
            let old = cluster.master_port()?;
            let before = switches(cluster)?;
            let failover_leader = cluster.raft_leader()?;
            let reply = cluster.node(failover_leader)?.command(&[
                "SENTINEL",
                "SIMULATE-FAILURE",
                "crash-after-choose",
            ])?;
            ensure!(reply.is_ok(), "SIMULATE-FAILURE was answered {reply}");
            cluster.server_at_mut(old)?.process()?.kill9()?;
            let status = cluster.node_mut(failover_leader)?.process()?.wait_exit(TIMEOUT)?;
            kill_all(cluster)?;
            ensure!(
                status.code() == Some(99),
                "the executor ended with {status}, not 99"
            );
            start_all(cluster)?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            finish(cluster, old, new, &before)
        },
    );
}

fn kill_all(cluster: &mut Cluster) -> Result<()> {
    for index in cluster.running() {
        cluster.node_mut(index)?.process()?.kill9_no_wait()?;
    }
    for node in &mut cluster.nodes {
        node.process()?.wait_exit(TIMEOUT)?;
    }
    Ok(())
}

fn start_all(cluster: &mut Cluster) -> Result<()> {
    for node in &mut cluster.nodes {
        node.launch()?;
    }
    for node in &mut cluster.nodes {
        node.wait_ping()?;
    }
    Ok(())
}

fn switches(cluster: &Cluster) -> Result<Vec<usize>> {
    cluster
        .nodes
        .iter()
        .map(|node| node.log_count("+switch-master"))
        .collect()
}

/// Checks that the result survives another restart of all nodes, and that no node logs the switch twice.
fn finish(cluster: &mut Cluster, old: u16, new: u16, before: &[usize]) -> Result<()> {
    ensure!(
        cluster.server_at(new)?.role()? == "master",
        "the named server is not a master"
    );
    let epoch = epochs(cluster)?;
    cluster.server_at_mut(old)?.restart()?;
    cluster.wait_ready()?;
    kill_all(cluster)?;
    start_all(cluster)?;
    cluster.wait_ready()?;
    holds_for(
        "the same master after one more restart of all",
        Duration::from_secs(1),
        || {
            for node in &cluster.nodes {
                let port = node.master_port()?;
                ensure!(port == new, "node {} names {port}, not {new}", node.index());
            }
            Ok(())
        },
    )?;
    wait_for("no config epoch is forgotten", TIMEOUT, || {
        let now = epochs(cluster)?;
        ensure!(now == epoch, "config epochs were {epoch:?} and are {now:?}");
        Ok(())
    })?;
    for (node, (before, after)) in before.iter().zip(switches(cluster)?).enumerate() {
        let published = after - before;
        ensure!(
            published <= 1,
            "node {node} logged +switch-master {published} times for one switch"
        );
    }
    Ok(())
}

fn epochs(cluster: &Cluster) -> Result<Vec<String>> {
    cluster
        .nodes
        .iter()
        .map(|node| node.master()?.get("config-epoch").cloned().context("no epoch"))
        .collect()
}
