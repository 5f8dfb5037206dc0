//! Tests conflicting configurations: one master name for two data sets, overlapping sets of masters, and a duplicated `myid`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_cases;
use integration::harness::redis::Access;
use integration::harness::time::now;
use integration::harness::wait::{holds_for, wait_for};

use super::files::{self, NAME, RECOVERY_TIMEOUT, TIMEOUT};

/// Two data sets have the same master name. Both sides list one common server, so they receive each other's hellos.
fn one_name_for_two_data_sets(world: &mut Deployment) -> Result<()> {
    let first = world.group(Access::Open, 1)?;
    let first = world.servers[first].port();
    let shared = world.servers[1].port();
    let second = world.server(Access::Open, "")?;
    let second = world.servers[second].port();
    let ports = world.free_ports(3)?;
    let known = format!("sentinel known-replica {NAME} 127.0.0.1 {shared}\n");
    let mut nodes = Vec::new();
    for port in &ports[..2] {
        nodes.push(world.node(*port, |dir| files::stock_config(*port, dir, first, ""))?);
    }
    let outsider = world.node(ports[2], |dir| files::stock_config(ports[2], dir, second, &known))?;
    files::start_until_enabled(world, &nodes)?;
    world.nodes[outsider].start()?;
    wait_for("the stranger says why it is not let in", TIMEOUT, || {
        let actual = world.nodes[outsider].members()?;
        let why = actual.why(NAME);
        ensure!(actual.cluster_id.is_none(), "it joined: {actual:?}");
        ensure!(
            why.contains("neither the cluster's master") && why.contains(&second.to_string()),
            "it says: {why}"
        );
        Ok(())
    })?;
    wait_for("the group says why it does not let it in", TIMEOUT, || {
        let reported = nodes.iter().filter(|node| {
            let text = format!("127.0.0.1:{} may not join", ports[2]);
            world.nodes[**node].logged(&text) > 0
        });
        ensure!(reported.count() > 0, "no node of the group logged it");
        Ok(())
    })?;
    holds_for("both sides stay as they are", Duration::from_secs(5), || {
        world.check_enabled_on(&nodes, NAME)?;
        ensure!(
            world
                .members(&nodes)?
                .iter()
                .all(|actual| actual.count("voter") == 2),
            "the group grew"
        );
        let named = world.nodes[outsider].master_port_of(NAME)?;
        ensure!(named == second, "the stranger names {named}");
        for (port, role) in [(first, "master"), (shared, "slave"), (second, "master")] {
            let actual = world.server_at(port)?.role()?;
            ensure!(actual == role, "{port} is a {actual}");
        }
        Ok(())
    })
}

fn file_of(port: u16, dir: &std::path::Path, monitored: &[(&str, u16)]) -> String {
    let mut text = format!("port {port}\ndir {}\nlogfile process.log\n", dir.display());
    for (name, master) in monitored {
        text.push_str(&format!(
            "sentinel monitor {name} 127.0.0.1 {master} 2\nsentinel down-after-milliseconds {name} 1000\n\
             sentinel failover-timeout {name} 10000\n"
        ));
    }
    text
}

/// A and B monitor one master, and B and C another. They form one cluster, but only a master's monitors count for its quorum.
fn overlapping(world: &mut Deployment) -> Result<()> {
    let mut masters = Vec::new();
    for _ in 0..2 {
        let master = world.group(Access::Open, 1)?;
        masters.push(world.servers[master].port());
    }
    let (one, two) = (("m1", masters[0]), ("m2", masters[1]));
    let ports = world.free_ports(3)?;
    let mut nodes = Vec::new();
    for (port, monitored) in ports.iter().zip([&[one][..], &[one, two], &[two]]) {
        nodes.push(world.node(*port, |dir| file_of(*port, dir, monitored))?);
    }
    let [a, b, c] = [nodes[0], nodes[1], nodes[2]];
    world.start_nodes(&nodes)?;
    let started = now();
    world.wait_enabled(&[a, b], "m1", started, RECOVERY_TIMEOUT)?;
    world.wait_enabled(&[b, c], "m2", started, RECOVERY_TIMEOUT)?;
    world.wait_info(&[a, b], "m1", "status=ok,slaves=1,sentinels=2", TIMEOUT)?;
    world.wait_info(&[b, c], "m2", "status=ok,slaves=1,sentinels=2", TIMEOUT)?;
    wait_for("all three are voters of one group", RECOVERY_TIMEOUT, || {
        let actual = world.members(&nodes)?;
        ensure!(
            actual
                .iter()
                .all(|one| one.cluster_id == actual[0].cluster_id && one.count("voter") == 3),
            "{actual:?}"
        );
        Ok(())
    })?;

    world.nodes[b].process()?.freeze()?;
    world.server_at_mut(two.1)?.process()?.kill9()?;
    wait_for("C calls the master down", TIMEOUT, || {
        let flags = world.nodes[c]
            .master_of("m2")?
            .remove("flags")
            .context("no flags")?;
        ensure!(flags.contains("s_down"), "{flags}");
        Ok(())
    })?;
    let frozen = holds_for("one of two opinions is no quorum", Duration::from_secs(5), || {
        let flags = world.nodes[c]
            .master_of("m2")?
            .remove("flags")
            .context("no flags")?;
        ensure!(!flags.contains("o_down"), "{flags}");
        // If B was the Raft leader, C returns no address until another one is elected.
        let named = world.nodes[c].master_port_of("m2").ok();
        ensure!(named.is_none_or(|port| port == two.1), "C names {named:?}");
        Ok(())
    });
    world.nodes[b].process()?.thaw()?;
    frozen?;
    let new = world.wait_new_master(&[b, c], "m2", two.1, RECOVERY_TIMEOUT)?;
    ensure!(world.server_at(new)?.role()? == "master", "{new} is no master");
    ensure!(world.nodes[a].logged("+sdown master m2") == 0, "A watches m2");
    world.nodes[a].check_info("m1", "status=ok")
}

/// One file with its `myid`, copied to three hosts.
fn one_id_in_three_files(world: &mut Deployment) -> Result<()> {
    let id = format!("sentinel myid {}\n", "a".repeat(40));
    let nodes = files::prepare(world, 3, |_, _| id.clone())?;
    world.start_nodes(&nodes)?;
    for node in &nodes {
        wait_for("it says that another has its id", TIMEOUT, || {
            let why = world.nodes[*node].members()?.why(NAME);
            let reported = why.contains("same id") || world.nodes[*node].logged("same id") > 0;
            ensure!(reported, "node {node} says: {why}");
            Ok(())
        })?;
    }
    holds_for("none of them acts", Duration::from_secs(8), || {
        for node in &nodes {
            let actual = world.nodes[*node].members()?;
            ensure!(actual.check_enabled(NAME).is_err(), "node {node} acts");
            ensure!(!actual.why(NAME).is_empty(), "node {node} does not say why");
        }
        Ok(())
    })
}

#[test]
fn conflicting_and_overlapping_files() {
    run_cases(
        "unrelated::conflicting_and_overlapping_files",
        &[
            ("one_name_for_two_data_sets", &one_name_for_two_data_sets),
            ("overlapping", &overlapping),
            ("one_id_in_three_files", &one_id_in_three_files),
        ],
    );
}
