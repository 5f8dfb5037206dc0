//! Runs a failover on the deployment of a Redis Sentinel tutorial (ACL users, quorum 2), with three sentinels.
//! `members/tutorial.rs` uses the tutorial's exact files and its two sentinels.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::events::Events;
use integration::harness::redis::Access;
use integration::harness::sentinel::GROUP;
use integration::harness::time::ms_between;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::watch;
use integration::harness::{Cluster, ClusterOptions, latency, scenario};

const TIMEOUT: Duration = Duration::from_secs(20);

fn options() -> ClusterOptions {
    let mut options = ClusterOptions {
        sentinels: 3,
        access: Access::Acl,
        ..ClusterOptions::default()
    };
    options.settings.down_after_ms = 60_000;
    options.settings.failover_timeout_ms = 180_000;
    options
}

#[test]
fn tutorial_with_three_sentinels() {
    scenario("tutorial_with_three_sentinels", options(), tutorial);
}

fn tutorial(cluster: &mut Cluster) -> Result<()> {
    let old = cluster.master_port()?;
    expect_info(cluster, "ok", old)?;
    change_down_after_in_the_files(cluster)?;
    expect_info(cluster, "ok", old)?;

    let mut events = cluster.events()?;
    cluster.server_at_mut(old)?.process()?.kill9()?;
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    for index in cluster.running() {
        let at = format!("+switch-master of node {index}");
        events.wait(&at, TIMEOUT, |event| {
            event.node == index && event.name == "+switch-master"
        })?;
    }
    expect_odown(cluster, &mut events)?;
    wait_for("INFO sentinel is ok again on every node", TIMEOUT, || {
        expect_info(cluster, "ok", new)
    })?;
    expect_replication(cluster, old, new)?;
    wait_for("the logs tell the failover in order", TIMEOUT, || {
        expect_log_order(cluster)
    })?;
    expect_old_master_demoted(cluster, old)?;
    holds_for("the new master stays", Duration::from_secs(3), || {
        expect_info(cluster, "ok", new)
    })
}

/// Checks the exact `master0` line of `INFO sentinel` on every node.
fn expect_info(cluster: &Cluster, status: &str, port: u16) -> Result<()> {
    for node in &cluster.nodes {
        let wanted = format!(
            "name={GROUP},status={status},address=127.0.0.1:{port},slaves=2,sentinels={}",
            cluster.nodes.len()
        );
        let line = node.info_line()?;
        ensure!(
            line == wanted,
            "node {}: master0:{line} instead of {wanted}",
            node.index()
        );
    }
    Ok(())
}

/// Edits each file and restarts its node, and expects the change on all.
fn change_down_after_in_the_files(cluster: &mut Cluster) -> Result<()> {
    for index in 0..cluster.nodes.len() {
        let node = cluster.node_mut(index)?;
        let status = node.process()?.terminate()?;
        ensure!(
            status.code() == Some(0),
            "an orderly end has exit status 0, not {status}"
        );
        node.edit(
            &format!("down-after-milliseconds {GROUP} 60000"),
            &format!("down-after-milliseconds {GROUP} 1500"),
        )?;
        node.start()?;
    }
    for index in 0..cluster.nodes.len() {
        let what = format!("node {index} has the edited down-after");
        wait_for(&what, TIMEOUT, || {
            let master = cluster.node(index)?.master()?;
            let value = master.get("down-after-milliseconds").context("no such field")?;
            ensure!(value == "1500", "it is {value}");
            Ok(())
        })?;
    }
    cluster.wait_ready()
}

/// Checks that at least `quorum` nodes published `+odown`. A slower node may learn of the new master before it considers
/// the old one down, and then publishes none.
fn expect_odown(cluster: &mut Cluster, events: &mut Events) -> Result<()> {
    let nodes = cluster.running();
    let count = nodes
        .iter()
        .filter(|node| events.count_at(**node, "+odown") > 0)
        .count();
    println!("+odown on {count} of {} nodes", nodes.len());
    ensure!(count >= 2, "only {count} nodes published +odown");
    Ok(())
}

/// Checks `INFO replication` on the new master and on the remaining replica.
fn expect_replication(cluster: &Cluster, old: u16, new: u16) -> Result<()> {
    wait_for("the remaining replica follows the new master", TIMEOUT, || {
        let master = cluster.server_at(new)?.info("replication")?;
        ensure!(
            master.get("role").map(String::as_str) == Some("master"),
            "new master: {master:?}"
        );
        ensure!(
            master.get("connected_slaves").map(String::as_str) == Some("1"),
            "new master: {master:?}"
        );
        let other = cluster
            .ports_except(new)
            .into_iter()
            .find(|port| *port != old)
            .context("no other replica")?;
        let replica = cluster.server_at(other)?.info("replication")?;
        ensure!(
            replica.get("role").map(String::as_str) == Some("slave"),
            "replica: {replica:?}"
        );
        ensure!(
            replica.get("master_port") == Some(&new.to_string()),
            "replica: {replica:?}"
        );
        ensure!(
            replica.get("master_link_status").map(String::as_str) == Some("up"),
            "replica: {replica:?}"
        );
        Ok(())
    })
}

/// Checks the order of events in each log. The failover leader logs every step, and the others only what they observe.
fn expect_log_order(cluster: &Cluster) -> Result<()> {
    const FAILOVER_LEADER: [&str; 10] = [
        "+sdown master",
        "+odown master",
        "+new-epoch",
        "+try-failover master",
        "+elected-leader master",
        "+failover-state-select-slave master",
        "+selected-slave slave",
        "+failover-state-send-slaveof-noone slave",
        "+failover-state-wait-promotion slave",
        "+promoted-slave slave",
    ];
    // Redis Sentinel switches at the end of the failover. Our node switches as soon as the promotion is committed.
    const AFTER_PROMOTION: [[&str; 3]; 2] = [
        [
            "+promoted-slave slave",
            "+failover-state-reconf-slaves master",
            "+failover-end master",
        ],
        ["+promoted-slave slave", "+switch-master", "+slave slave"],
    ];
    const OBSERVER: [&str; 3] = ["+new-epoch", "+config-update-from sentinel", "+switch-master"];
    let mut failover_leaders = 0;
    for node in &cluster.nodes {
        let messages = node.log_messages()?;
        let has_led = messages
            .iter()
            .any(|message| message.starts_with("+try-failover"));
        failover_leaders += usize::from(has_led);
        let wanted: Vec<&[&str]> = if has_led {
            vec![&FAILOVER_LEADER, &AFTER_PROMOTION[0], &AFTER_PROMOTION[1]]
        } else {
            vec![&OBSERVER]
        };
        for order in wanted {
            expect_order(&messages, order)
                .with_context(|| format!("node {} (executor: {has_led})", node.index()))?;
        }
        let switches = node.log_count("+switch-master")?;
        ensure!(
            switches == 1,
            "node {} logged +switch-master {switches} times",
            node.index()
        );
    }
    ensure!(
        failover_leaders == 1,
        "{failover_leaders} nodes executed the failover"
    );
    Ok(())
}

fn expect_order(messages: &[String], order: &[&str]) -> Result<()> {
    let mut rest = messages.iter();
    for prefix in order {
        ensure!(
            rest.any(|message| message.starts_with(prefix)),
            "{prefix} is missing or too early in the log; wanted {order:?}"
        );
    }
    Ok(())
}

/// Restarts the old master from its own file. It must be a replica within 100 ms of a sentinel's first contact.
fn expect_old_master_demoted(cluster: &mut Cluster, old: u16) -> Result<()> {
    let credentials = cluster.options().access.credentials();
    let observer = watch::demotion(old, credentials);
    cluster.server_at_mut(old)?.launch()?;
    let demotion = observer.wait("the old master is a replica", Duration::from_secs(30))?;
    let after_contact = ms_between(demotion.first_contact, demotion.role_slave);
    let after_start = ms_between(demotion.first_answer, demotion.role_slave);
    println!(
        "old master demoted {after_contact:.1} ms after first contact, {after_start:.1} ms after its first answer"
    );
    latency::check("restarted master demoted", after_contact, 100.0)?;
    cluster.wait_attached()
}
