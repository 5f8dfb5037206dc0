//! A sentinel that has not joined a cluster must not change any server, and a new member's file must not override the cluster.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_cases;
use integration::harness::redis::Access;
use integration::harness::runs;
use integration::harness::time::now;
use integration::harness::wait::{holds_for, wait_for};

use super::files::{self, NAME, RECOVERY_TIMEOUT, TIMEOUT};

/// The commands that change a server.
const MUTATING_COMMANDS: [&str; 8] = [
    "replicaof",
    "slaveof",
    "config|set",
    "config|rewrite",
    "client|kill",
    "client|pause",
    "exec",
    "failover",
];

fn no_command_was_sent(world: &Deployment) -> Result<()> {
    for server in &world.servers {
        for name in MUTATING_COMMANDS {
            let calls = server.calls(name)?;
            ensure!(calls == 0, "{} was told {name} {calls} times", server.name());
        }
        let role = server.role()?;
        ensure!(role == "master", "{} is a {role}", server.name());
    }
    Ok(())
}

/// One sentinel starts on a file from Redis Sentinel. Its two peers are gone, and both servers report the master role.
fn two_masters(world: &mut Deployment) -> Result<()> {
    for _ in 0..2 {
        world.server(Access::Open, "")?;
    }
    let [first, second] = [world.servers[0].port(), world.servers[1].port()];
    let ports = world.free_ports(3)?;
    let node = world.node(ports[0], |dir| {
        let learned = format!(
            "sentinel myid {}\nsentinel config-epoch {NAME} 7\nsentinel leader-epoch {NAME} 7\n\
             sentinel current-epoch 7\nsentinel known-replica {NAME} 127.0.0.1 {second}\n\
             sentinel known-sentinel {NAME} 127.0.0.1 {} {}\nsentinel known-sentinel {NAME} 127.0.0.1 {} {}\n",
            "1".repeat(40),
            ports[1],
            "2".repeat(40),
            ports[2],
            "3".repeat(40),
        );
        files::stock_config(ports[0], dir, first, &learned)
    })?;
    world.nodes[node].start()?;
    wait_for("it probes both servers", TIMEOUT, || {
        let pings = world.servers.iter().map(|server| server.calls("ping"));
        let pings: Vec<u64> = pings.collect::<Result<_>>()?;
        ensure!(
            pings.iter().all(|calls| *calls > 0),
            "PING was called {pings:?} times"
        );
        Ok(())
    })?;
    let quiet = Duration::from_secs(u64::try_from(runs(12, 300))?);
    holds_for("nothing is ordered", quiet, || no_command_was_sent(world))?;

    let reply = world.nodes[node].command(&["SENTINEL", "FAILOVER", NAME])?;
    let text = reply.error().unwrap_or_default();
    ensure!(text.starts_with("NOQUORUM"), "FAILOVER was answered {reply}");
    holds_for(
        "nothing is ordered after FAILOVER",
        Duration::from_secs(3),
        || no_command_was_sent(world),
    )?;

    world.nodes[node].expect_ok(&["SENTINEL", "SET", NAME, "quorum", "1"])?;
    let reply = world.nodes[node].command(&["SENTINEL", "FAILOVER", NAME])?;
    ensure!(reply.error().is_some(), "FAILOVER was answered {reply}");
    holds_for("nothing is ordered with quorum 1", quiet / 2, || {
        no_command_was_sent(world)
    })?;
    let members = world.nodes[node].members()?;
    ensure!(members.cluster_id.is_none(), "it founded a group: {members:?}");
    ensure!(
        !members.why(NAME).is_empty(),
        "it does not say why nothing acts: {members:?}"
    );
    world.nodes[node].check_info(NAME, &format!("address=127.0.0.1:{first}"))
}

/// A new sentinel's file has a different master address and a far higher config epoch.
fn a_newcomer_from_the_future(world: &mut Deployment) -> Result<()> {
    const EPOCH: u64 = 1 << 62;
    let pair = files::start_cluster(world, 2)?;
    let master = world.nodes[pair[0]].master_port_of(NAME)?;
    let replica = world
        .servers
        .iter()
        .map(|server| server.port())
        .find(|port| *port != master);
    let replica = replica.unwrap_or_default();
    let port = world.port()?;
    let third = world.node(port, |dir| {
        let epochs = format!("sentinel config-epoch {NAME} {EPOCH}\nsentinel current-epoch {EPOCH}\n");
        files::stock_config(port, dir, replica, &epochs)
    })?;
    world.nodes[third].start()?;
    let nodes = [pair[0], pair[1], third];
    world.wait_enabled(&nodes, NAME, now(), RECOVERY_TIMEOUT)?;
    // It is a member once it has the cluster's log. Its replies to clients catch up shortly afterwards.
    wait_for("the newcomer names the group's master", RECOVERY_TIMEOUT, || {
        let named = world.nodes[third].master_port_of(NAME)?;
        ensure!(named == master, "{named}");
        Ok(())
    })?;
    holds_for("the group's address stays", Duration::from_secs(3), || {
        for node in nodes {
            let named = world.nodes[node].master_port_of(NAME)?;
            ensure!(named == master, "node {node} names {named}");
        }
        ensure!(
            world.server_at(replica)?.role()? == "slave",
            "the replica is promoted"
        );
        Ok(())
    })?;
    let warnings: Vec<String> = world
        .nodes
        .iter()
        .flat_map(|node| node.log().lines().map(str::to_owned).collect::<Vec<_>>())
        .filter(|line| line.contains(" # ") && line.contains(&format!("{replica}")) && line.contains("epoch"))
        .filter(|line| !line.contains("# +"))
        .collect();
    // It learns that its address is wrong from the replica, from the cluster, or from both at once.
    ensure!((1..=2).contains(&warnings.len()), "{warnings:?}");
    // The next failover uses an epoch above the new sentinel's.
    let (_, new) = files::fails_over_on_time(world, &nodes)?;
    let epoch = world.nodes[pair[0]].master_number(NAME, "config-epoch")?;
    ensure!(epoch > EPOCH, "the failover to {new} has epoch {epoch}");
    Ok(())
}

#[test]
fn one_node_cannot_act_or_override_a_cluster() {
    run_cases(
        "unjoined::one_node_cannot_act_or_override_a_cluster",
        &[
            ("two_masters", &two_masters),
            ("a_newcomer_from_the_future", &a_newcomer_from_the_future),
        ],
    );
}
