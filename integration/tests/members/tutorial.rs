//! Follows a Redis Sentinel tutorial with its exact config files: one master, two replicas and two sentinels.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_case;
use integration::harness::daemon::Daemon;
use integration::harness::redis::Access;
use integration::harness::sentinel::Program;
use integration::harness::time::now;
use integration::harness::wait::{holds_for, wait_for};

use super::files::{RECOVERY_TIMEOUT, TIMEOUT};

const NAME: &str = "redis-master-node";

fn file(port: u16, dir: &Path, master: u16) -> String {
    format!(
        "port {port}\nsentinel monitor {NAME} 127.0.0.1 {master} 2\nsentinel auth-user {NAME} master_user\n\
         sentinel auth-pass {NAME} master_password\ndir \"{}\"\nlogfile \"process.log\"\n",
        dir.display()
    )
}

#[test]
fn the_tutorial_word_for_word() {
    run_case("tutorial::the_tutorial_word_for_word", &tutorial);
}

fn tutorial(world: &mut Deployment) -> Result<()> {
    let master_lines = "min-replicas-to-write 2\nmin-replicas-max-lag 15\n";
    let master = world.server(Access::Acl, master_lines)?;
    let old = world.servers[master].port();
    for _ in 0..2 {
        world.server(Access::Acl, &format!("slaveof 127.0.0.1 {old}\n"))?;
    }
    world.wait_attached(master, 2)?;
    let link = world.base().join("redis-sentinel");
    std::os::unix::fs::symlink(&Program::ours()?, &link)?;
    for _ in 0..2 {
        let port = world.port()?;
        let node = world.node(port, |dir| file(port, dir, old))?;
        world.nodes[node].set_program(&link, &[])?;
    }

    forms(world)?;
    check_edits_apply(world)?;
    let new = fails_over(world, old)?;
    old_master_returns(world, old, new)
}

fn forms(world: &mut Deployment) -> Result<()> {
    world.nodes[0].start()?;
    world.wait_info(&[0], NAME, "status=ok,slaves=2,sentinels=1", TIMEOUT)?;
    let members = world.nodes[0].members()?;
    ensure!(
        members.cluster_id.is_none(),
        "a lone node founded a group: {members:?}"
    );
    ensure!(
        !members.why(NAME).is_empty(),
        "it does not say why nothing acts: {members:?}"
    );

    world.nodes[1].start()?;
    let started = now();
    world.wait_info(&[0, 1], NAME, "sentinels=2", RECOVERY_TIMEOUT)?;
    println!(
        "sentinels=2 on both {:.1} s after the start of the second",
        started.elapsed().as_secs_f64()
    );
    world.wait_info(&[0, 1], NAME, "status=ok,slaves=2,sentinels=2", TIMEOUT)?;
    let took = world.wait_enabled(&[0, 1], NAME, started, RECOVERY_TIMEOUT)?;
    println!("acting {:.1} s after the start of the second", took.as_secs_f64());
    Ok(())
}

/// Edits the files as the tutorial does. Outside `make soak`, down-after is 2 s instead of a minute.
fn check_edits_apply(world: &mut Deployment) -> Result<()> {
    let (down_after, timeout) = match std::env::var_os("SENTINEL_TEST_SOAK") {
        Some(_) => ("60000", "180000"),
        None => ("2000", "180000"),
    };
    for index in 0..2 {
        world.nodes[index].stop()?;
        let text = world.nodes[index].text()?;
        world.nodes[index].write(&format!(
            "{text}sentinel down-after-milliseconds {NAME} {down_after}\nsentinel failover-timeout {NAME} {timeout}\n"
        ))?;
        world.nodes[index].start()?;
        world.wait_enabled(&[0, 1], NAME, now(), RECOVERY_TIMEOUT)?;
    }
    for index in 0..2 {
        wait_for("what was edited holds on both", TIMEOUT, || {
            let master = world.nodes[index].master_of(NAME)?;
            let field = |name: &str| master.get(name).map_or("", String::as_str);
            let actual = (field("down-after-milliseconds"), field("failover-timeout"));
            ensure!(actual == (down_after, timeout), "node {index}: {actual:?}");
            Ok(())
        })?;
    }
    world.wait_info(&[0, 1], NAME, "status=ok,slaves=2,sentinels=2", TIMEOUT)
}

fn fails_over(world: &mut Deployment, old: u16) -> Result<u16> {
    world.server_at_mut(old)?.process()?.kill9()?;
    let new = world.wait_new_master(&[0, 1], NAME, old, RECOVERY_TIMEOUT * 2)?;
    let wanted = format!("status=ok,address=127.0.0.1:{new},slaves=2,sentinels=2");
    world.wait_info(&[0, 1], NAME, &wanted, TIMEOUT)?;
    let other = world
        .servers
        .iter()
        .map(Daemon::port)
        .find(|port| ![old, new].contains(port));
    let other = other.context("no other replica")?;
    world.wait_replica(other, new, TIMEOUT)?;
    wait_for("the new master has one replica", TIMEOUT, || {
        let info = world.server_at(new)?.info("replication")?;
        let actual = ["role", "connected_slaves"].map(|name| info.get(name).map_or("", String::as_str));
        ensure!(actual == ["master", "1"], "{actual:?}");
        Ok(())
    })?;
    wait_for("the logs tell the failover", TIMEOUT, || {
        expect_failover_logs(world, old, new)
    })?;
    Ok(new)
}

/// Checks that the failover leader logs every step, and the other node only what it observes.
fn expect_failover_logs(world: &Deployment, old: u16, new: u16) -> Result<()> {
    let [was, is] = [old, new].map(|port| format!("master {NAME} 127.0.0.1 {port}"));
    let chosen = format!("slave 127.0.0.1:{new} 127.0.0.1 {new} @ {NAME} 127.0.0.1 {old}");
    let switch = format!("# +switch-master {NAME} 127.0.0.1 {old} 127.0.0.1 {new}");
    let failover_leader = [
        format!("# +sdown {was}"),
        format!("# +odown {was} #quorum 2/2"),
        "# +new-epoch 1".to_owned(),
        format!("# +try-failover {was}"),
        "# +vote-for-leader ".to_owned(),
        format!("# +elected-leader {was}"),
        format!("# +failover-state-select-slave {was}"),
        format!("# +selected-slave {chosen}"),
        format!("* +failover-state-send-slaveof-noone {chosen}"),
        format!("* +failover-state-wait-promotion {chosen}"),
        format!("# +promoted-slave {chosen}"),
        switch.clone(),
    ];
    // The switch is committed before the replicas are reconfigured, so later events name the new address.
    let ends = [
        switch.clone(),
        format!("# +failover-state-reconf-slaves {is}"),
        "* +slave-reconf-sent slave ".to_owned(),
        "* +slave-reconf-done slave ".to_owned(),
        format!("# +failover-end {is}"),
    ];
    let observer = [
        "# +new-epoch 1".to_owned(),
        "# +config-update-from sentinel ".to_owned(),
        switch,
    ];
    let mut failover_leaders = 0;
    for node in &world.nodes {
        let log = node.log();
        let has_led = log.contains("+try-failover");
        failover_leaders += usize::from(has_led);
        let orders: &[&[String]] = if has_led {
            &[&failover_leader, &ends]
        } else {
            &[&observer]
        };
        for order in orders {
            in_order(&log, order).with_context(|| format!("{} (executor: {has_led})", node.name()))?;
        }
        // `+monitor` is logged once per process start, and not again when the node bootstraps or joins.
        let (switches, monitors) = (node.logged("+switch-master"), node.logged("+monitor master"));
        ensure!(
            switches == 1,
            "{} logged +switch-master {switches} times",
            node.name()
        );
        ensure!(
            monitors <= 2,
            "{} logged +monitor {monitors} times in two runs",
            node.name()
        );
    }
    ensure!(
        failover_leaders == 1,
        "{failover_leaders} nodes executed the failover"
    );
    Ok(())
}

fn in_order(log: &str, wanted: &[String]) -> Result<()> {
    let mut lines = log.lines();
    for text in wanted {
        ensure!(
            lines.any(|line| line.contains(text)),
            "{text:?} is missing or too early"
        );
    }
    Ok(())
}

fn old_master_returns(world: &mut Deployment, old: u16, new: u16) -> Result<()> {
    world.return_as_replica(old, new, TIMEOUT)?;
    world.wait_attached_port(new, 2)?;
    let wanted = format!("status=ok,address=127.0.0.1:{new},slaves=2,sentinels=2");
    world.wait_info(&[0, 1], NAME, &wanted, TIMEOUT)?;
    holds_for("the new master stays", std::time::Duration::from_secs(3), || {
        [0, 1]
            .iter()
            .try_for_each(|index| world.nodes[*index].check_info(NAME, &wanted))
    })
}
