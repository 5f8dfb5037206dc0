//! Sentinels that are cut off from a working master, or from each other, must not promote a replica.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::data::{exec, wait_keys, write};
use integration::harness::resp::Client;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(60);

fn nobody_is_promoted(cluster: &Cluster, master: u16) -> Result<()> {
    for port in cluster.ports_except(master) {
        ensure!(cluster.server_at(port)?.role()? == "slave", "{port} was promoted");
    }
    Ok(())
}

fn close_connections_of(myid: &str, server: &mut Client) -> Result<()> {
    let name = format!(" name=sentinel-{}", &myid[..8]);
    let clients = server.command(&["CLIENT", "LIST"])?.text()?;
    let own = clients.lines().filter(|line| line.contains(&name));
    for id in own.filter_map(|line| line.strip_prefix("id=")?.split(' ').next()) {
        server.command(&["CLIENT", "KILL", "ID", id])?;
    }
    Ok(())
}

#[test]
fn two_of_three_that_lose_a_serving_master_do_not_replace_it() {
    let name = "two_of_three_that_lose_a_serving_master_do_not_replace_it";
    // The sentinel that still reaches the master is first the Raft leader, then a follower.
    for after_raft_leader in [0, 1] {
        scenario(name, ClusterOptions::default(), |cluster| {
            let master = cluster.master_port()?;
            let mut client = cluster.server_at(master)?.client()?;
            client.command(&["INCR", "writes"])?;
            for port in cluster.ports_except(master) {
                wait_keys(cluster, port, 1)?;
            }
            let connected = (cluster.raft_leader()? + after_raft_leader) % 3;
            ensure!(client.command(&["CONFIG", "SET", "maxclients", "1"])?.is_ok());
            let cut = || cluster.nodes.iter().filter(|node| node.index() != connected);
            for node in cut() {
                close_connections_of(&node.myid()?, &mut client)?;
            }
            wait_for("both call it down", TIMEOUT, || {
                client.command(&["INCR", "writes"])?;
                for node in cut() {
                    ensure!(node.log_count("+sdown master")? > 0, "not {}", node.index());
                }
                Ok(())
            })?;
            holds_for("it stays the master", Duration::from_secs(4), || {
                client.command(&["INCR", "writes"])?;
                nobody_is_promoted(cluster, master)
            })?;
            cluster.server_at_mut(master)?.process()?.kill9()?;
            cluster.wait_new_master(master, TIMEOUT).map(drop)
        });
    }
}

/// The promotion becomes due within the Raft leader's lease, so only a fresh majority check reveals the loss.
#[test]
fn a_failover_leader_that_just_lost_its_majority_does_not_promote() {
    let name = "a_failover_leader_that_just_lost_its_majority_does_not_promote";
    let options = ClusterOptions {
        replicas: 1,
        ..ClusterOptions::down_after(10_000)
    };
    scenario(name, options, |cluster| {
        let master = cluster.master_port()?;
        let replica = cluster.ports_except(master)[0];
        write(cluster, master, "early", 1)?;
        wait_keys(cluster, replica, 1)?;
        // Make the replica lag, so that the failover leader waits for it.
        exec(cluster, replica, &["CLIENT", "PAUSE", "20000", "WRITE"])?;
        exec(cluster, master, &["SET", "last", "1"])?;
        let failover_leader = cluster.raft_leader()?;
        let reply = cluster
            .node(failover_leader)?
            .command(&["SENTINEL", "FAILOVER", GROUP])?;
        ensure!(reply.is_ok(), "{reply}");
        wait_for("writes are held back", TIMEOUT, || {
            let calls = cluster.server_at(master)?.info("commandstats")?;
            let is_pause = |name: &String| name == "cmdstat_client|pause";
            ensure!(calls.keys().any(is_pause), "not yet");
            Ok(())
        })?;
        let others = [(failover_leader + 1) % 3, (failover_leader + 2) % 3];
        for node in others {
            cluster.node_mut(node)?.process()?.freeze()?;
        }
        let unchanged = || nobody_is_promoted(cluster, master);
        holds_for("their last word runs out", Duration::from_millis(30), unchanged)?;
        exec(cluster, replica, &["CLIENT", "UNPAUSE"])?;
        wait_keys(cluster, replica, 2)?;
        holds_for("no order is sent", Duration::from_secs(2), unchanged)?;
        for node in others {
            cluster.node_mut(node)?.process()?.thaw()?;
        }
        wait_for("a master takes writes", TIMEOUT, || {
            exec(cluster, cluster.master_port()?, &["SET", "after", "1"])
        })?;
        [master, replica]
            .into_iter()
            .try_for_each(|port| wait_keys(cluster, port, 3))
    });
}
