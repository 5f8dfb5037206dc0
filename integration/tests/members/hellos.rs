//! Hello messages, by which sentinels discover each other, must not advance the master's offset or block on a paused
//! master. If a server refuses them, the sentinel must report that.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_cases;
use integration::harness::daemon::Daemon;
use integration::harness::redis::Access;
use integration::harness::time::now;
use integration::harness::wait::{holds_for, wait_for};

use super::files::{self, NAME, RECOVERY_TIMEOUT, SECRET, TIMEOUT};

/// The number of PUBLISH calls on the master, and on all replicas together.
fn published(world: &Deployment, master: u16) -> Result<(u64, u64)> {
    let calls = |server: &Daemon| server.calls("publish");
    let replicas = world.servers.iter().filter(|server| server.port() != master);
    let replicas = replicas.map(calls).sum::<Result<u64>>()?;
    Ok((calls(world.server_at(master)?)?, replicas))
}

/// While replicas are reachable, no hello is published on the master, not even at startup.
fn none_on_a_master_with_replicas(world: &mut Deployment) -> Result<()> {
    let nodes = files::start_cluster(world, 3)?;
    let master = world.nodes[nodes[0]].master_port_of(NAME)?;
    let (on_master, on_replicas) = published(world, master)?;
    ensure!(on_replicas > 0, "no hello was published on the replicas");
    println!("until the group acts: {on_master} hellos on the master, {on_replicas} on replicas");
    wait_for("the raft_leader goes on publishing", TIMEOUT, || {
        ensure!(published(world, master)?.1 > on_replicas + 1, "not yet");
        Ok(())
    })?;
    let (later, _) = published(world, master)?;
    ensure!(
        later == on_master,
        "{} hellos on a master with replicas",
        later - on_master
    );
    ensure!(
        on_master == 0,
        "{on_master} hellos on the master before the replicas were known"
    );

    // Nor during a write pause, or a forced failover, which also pauses writes.
    world
        .server_at(master)?
        .expect_ok(&["CLIENT", "PAUSE", "6000", "WRITE"])?;
    holds_for("none on a paused master", Duration::from_secs(6), || {
        let (now, _) = published(world, master)?;
        ensure!(now == later, "{} hellos on a paused master", now - later);
        Ok(())
    })?;
    world.nodes[nodes[0]].expect_ok(&["SENTINEL", "FAILOVER", NAME])?;
    world.wait_new_master(&nodes, NAME, master, TIMEOUT)?;
    let (now, _) = published(world, master)?;
    ensure!(now == later, "{} hellos on the master in a plan", now - later);
    Ok(())
}

/// An idle master's offset grows by its own PING to the replicas, one every ten seconds, and by nothing else.
fn an_idle_masters_offset_rests(world: &mut Deployment) -> Result<()> {
    let nodes = files::start_cluster(world, 2)?;
    let master = world.nodes[nodes[0]].master_port_of(NAME)?;
    let offset = |world: &Deployment| -> Result<u64> {
        let info = world.server_at(master)?.info("replication")?;
        Ok(info
            .get("master_repl_offset")
            .map_or("0", String::as_str)
            .parse()?)
    };
    world
        .server_at(master)?
        .expect_ok(&["CONFIG", "SET", "repl-ping-replica-period", "3600"])?;
    let before = offset(world)?;
    holds_for("the offset rests", Duration::from_secs(12), || {
        let now = offset(world)?;
        // One ping may have been due already.
        ensure!(now <= before + 14, "it grew by {}", now - before);
        Ok(())
    })
}

/// The sentinels' ACL user may not use the hello channel.
/// With `peer_lines`, the files name all peers and share a password, so the cluster must form even without hellos.
fn refused_hellos(world: &mut Deployment, rights: &str, peer_lines: bool) -> Result<()> {
    let base = "~* +multi +slaveof +replicaof +ping +exec +subscribe +config|rewrite +role +publish +info +hello \
                +client|setname +client|kill +client|list +client|pause +script|kill +psync +replconf";
    let user = format!("user sentinel on >s {base} {rights}\n");
    let master = world.server(Access::Open, &user)?;
    let port = world.servers[master].port();
    for _ in 0..2 {
        world.server(Access::Open, &format!("{user}replicaof 127.0.0.1 {port}\n"))?;
    }
    world.wait_attached(master, 2)?;
    let ports = world.free_ports(2)?;
    let login = format!("sentinel auth-user {NAME} sentinel\nsentinel auth-pass {NAME} s\n");
    let mut nodes = Vec::new();
    for own in &ports {
        let peers = if peer_lines {
            files::peers(&ports, *own) + SECRET
        } else {
            String::new()
        };
        nodes.push(world.node(*own, |dir| {
            files::stock_config(*own, dir, port, &(login.clone() + &peers))
        })?);
        if peer_lines {
            world.nodes[nodes.len() - 1].set_credentials(files::secret());
        }
    }
    world.start_nodes(&nodes)?;
    let started = now();
    if peer_lines {
        world.wait_enabled(&nodes, NAME, started, RECOVERY_TIMEOUT)?;
        world.wait_info(&nodes, NAME, "status=ok,slaves=2,sentinels=2", TIMEOUT)?;
        return world.fail_over(&nodes, NAME, TIMEOUT).map(drop);
    }
    for node in &nodes {
        wait_for("it says that hellos are refused", TIMEOUT, || {
            let why = world.nodes[*node].members()?.why(NAME);
            ensure!(why.contains("__sentinel__:hello"), "node {node} says: {why}");
            Ok(())
        })?;
        // A sentinel logs why failover is disabled only if the reason persists, as this one does.
        wait_for("it logs that hellos are refused", TIMEOUT, || {
            ensure!(world.nodes[*node].logged("__sentinel__:hello") > 0, "not yet");
            Ok(())
        })?;
        // Monitoring continues.
        world.nodes[*node].check_info(NAME, "status=ok,slaves=2")?;
    }
    ensure!(
        world.check_enabled_on(&nodes, NAME).is_err(),
        "they act, and nobody could notice another group"
    );
    Ok(())
}

#[test]
fn hellos_leave_the_data_alone() {
    run_cases(
        "hellos::hellos_leave_the_data_alone",
        &[
            ("none_on_a_master_with_replicas", &none_on_a_master_with_replicas),
            ("an_idle_masters_offset_rests", &an_idle_masters_offset_rests),
            ("no_right_to_the_channel", &|world| {
                refused_hellos(world, "resetchannels", false)
            }),
            ("no_right_to_publish", &|world| {
                refused_hellos(world, "allchannels -publish", false)
            }),
            ("refused_but_all_peers_are_named", &|world| {
                refused_hellos(world, "resetchannels", true)
            }),
        ],
    );
}
