//! The failover leader crashes at each step of a failover. The other sentinels must finish the same plan, the failover's
//! record in the Raft log, instead of starting another.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::http::get_json;
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_since, now};
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, latency, runs, scenario};

const TIMEOUT: Duration = Duration::from_secs(20);

fn takeover(name: &str, mode: &'static str) {
    let mut options = ClusterOptions::default();
    // Long enough that the takeover cannot rely on this timeout.
    options.settings.failover_timeout_ms = 120_000;
    scenario(name, options, |cluster| {
        cluster.require_ours();
        for round in 0..runs(1, 10) {
            one_takeover(cluster, mode).with_context(|| format!("round {round} of {mode}"))?;
        }
        Ok(())
    });
}

fn one_takeover(cluster: &mut Cluster, mode: &str) -> Result<()> {
    cluster.wait_ready()?;
    let old = cluster.master_port()?;
    let failover_leader = cluster.raft_leader()?;
    let reply = cluster
        .node(failover_leader)?
        .command(&["SENTINEL", "SIMULATE-FAILURE", mode])?;
    ensure!(reply.is_ok(), "SIMULATE-FAILURE {mode} was answered {reply}");
    let selected_before = cluster.node(failover_leader)?.log_count("+selected-slave")?;
    let switches_before = switches(cluster)?;
    let plans_before = history(cluster, failover_leader)?;
    let mut events = cluster.events()?;
    cluster.server_at_mut(old)?.process()?.kill9()?;

    let status = cluster.node_mut(failover_leader)?.process()?.wait_exit(TIMEOUT)?;
    let crashed = now();
    ensure!(
        status.code() == Some(99),
        "the executor ended with {status}, not 99"
    );
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    let took = ms_since(crashed);
    println!("{mode}: new master on both survivors {took:.0} ms after the executor's end");
    latency::check("failover leader dies, to new master", took, 2000.0)?;
    ensure!(
        cluster.server_at(new)?.role()? == "master",
        "the named server is not a master"
    );

    let chosen = selected(cluster, failover_leader, selected_before)?;
    if let Some(chosen) = chosen {
        ensure!(
            chosen == new,
            "the dead executor had chosen {chosen}, but {new} was promoted"
        );
    }
    for node in cluster.running() {
        events.wait("+switch-master of a survivor", TIMEOUT, |event| {
            event.node == node && event.name == "+switch-master"
        })?;
        let epochs = events.count_at(node, "+new-epoch");
        ensure!(
            epochs == 1,
            "node {node} published +new-epoch {epochs} times: more than one plan"
        );
        wait_for("one more plan is in the history", TIMEOUT, || {
            let plans = history(cluster, node)?;
            ensure!(plans == plans_before + 1, "{plans} plans, {plans_before} before");
            Ok(())
        })?;
    }
    expect_recovery(cluster, failover_leader, old, new, &switches_before)
}

/// Restarts the dead node and the old master. All nodes must agree, and none may publish the switch twice.
fn expect_recovery(
    cluster: &mut Cluster,
    failover_leader: usize,
    old: u16,
    new: u16,
    switches_before: &[usize],
) -> Result<()> {
    cluster.node_mut(failover_leader)?.start()?;
    wait_for("the node that died agrees", TIMEOUT, || {
        let port = cluster.node(failover_leader)?.master_port()?;
        ensure!(port == new, "it names {port}, not {new}");
        Ok(())
    })?;
    cluster.server_at_mut(old)?.restart()?;
    cluster.wait_ready()?;
    holds_for("no second switch", Duration::from_secs(2), || {
        ensure!(cluster.master_port()? == new, "the master changed again");
        Ok(())
    })?;
    for (node, (before, after)) in switches_before.iter().zip(switches(cluster)?).enumerate() {
        let published = after - before;
        // The failover leader may have crashed before it logged the switch.
        let wanted = if node == failover_leader { 0..=1 } else { 1..=1 };
        ensure!(
            wanted.contains(&published),
            "node {node} logged +switch-master {published} times"
        );
    }
    Ok(())
}

/// The number of finished failovers that the node reports.
fn history(cluster: &Cluster, node: usize) -> Result<usize> {
    let path = format!("/v1/masters/{GROUP}");
    let master = get_json(cluster.node(node)?.admin_port(), &path)?;
    Ok(master["history"].as_array().context("no history")?.len())
}

fn switches(cluster: &Cluster) -> Result<Vec<usize>> {
    cluster
        .nodes
        .iter()
        .map(|node| node.log_count("+switch-master"))
        .collect()
}

/// The port of the replica that the dead failover leader chose, if it logged one.
fn selected(cluster: &Cluster, failover_leader: usize, before: usize) -> Result<Option<u16>> {
    let messages = cluster.node(failover_leader)?.log_messages()?;
    let line = messages
        .iter()
        .filter(|message| message.starts_with("+selected-slave"))
        .nth(before);
    let Some(line) = line else { return Ok(None) };
    // +selected-slave slave IP:PORT IP PORT @ ...
    let port = line.split(' ').nth(4).context("no port in +selected-slave")?;
    Ok(Some(port.parse().with_context(|| line.clone())?))
}

#[test]
fn failover_leader_dies_after_open() {
    takeover("failover_leader_dies_after_open", "crash-after-open");
}

#[test]
fn failover_leader_dies_after_election() {
    takeover("failover_leader_dies_after_election", "crash-after-election");
}

#[test]
fn failover_leader_dies_after_choose() {
    takeover("failover_leader_dies_after_choose", "crash-after-choose");
}

#[test]
fn failover_leader_dies_after_promotion() {
    takeover("failover_leader_dies_after_promotion", "crash-after-promotion");
}

#[test]
fn failover_leader_dies_after_switch() {
    takeover("failover_leader_dies_after_switch", "crash-after-switch");
}
