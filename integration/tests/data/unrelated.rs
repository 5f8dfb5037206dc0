//! An unrelated server, one with another group's data, takes over an address of the group. It must be neither adopted nor
//! overwritten, even if its config file has the same path or the sentinels have just restarted.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::data::{UnrelatedServer, keys, wait_keys, write};
use integration::harness::sentinel::GROUP;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, ports::Port, scenario};

const TIMEOUT: Duration = Duration::from_secs(40);
const KEYS: i64 = 300;
const UNRELATED_KEYS: i64 = 350;

/// Fills the group and waits until the Raft log records that. Returns the master, and a directory with an unrelated snapshot.
fn prepare(cluster: &mut Cluster) -> Result<(u16, std::path::PathBuf)> {
    cluster.wait_ready()?;
    let master = cluster.master_port()?;
    write(cluster, master, "group", KEYS)?;
    for port in cluster.ports_except(master) {
        wait_keys(cluster, port, KEYS)?;
    }
    cluster.wait_recorded()?;
    let dir = UnrelatedServer::prepare(cluster, "stranger", UNRELATED_KEYS)?;
    Ok((master, dir))
}

fn expect_replaced(cluster: &mut Cluster, old: u16, unrelated: &UnrelatedServer) -> Result<()> {
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    ensure!(keys(cluster, new)? == KEYS, "the group's data is gone");
    holds_for("the stranger is untouched", Duration::from_secs(3), || {
        unrelated.is_untouched(UNRELATED_KEYS)
    })
}

#[test]
fn the_same_config_path_does_not_make_a_server_related() {
    scenario(
        "the_same_config_path_does_not_make_a_server_related",
        ClusterOptions::down_after(5_000),
        |cluster| {
            let (old, dir) = prepare(cluster)?;
            let file = cluster.server_at(old)?.file();
            cluster.server_at_mut(old)?.process()?.kill9()?;
            let unrelated = UnrelatedServer::start(&dir, old, Some(&file))?;
            expect_replaced(cluster, old, &unrelated)
        },
    );
}

#[test]
fn restarted_sentinels_detect_an_unrelated_master() {
    scenario(
        "restarted_sentinels_detect_an_unrelated_master",
        ClusterOptions::default(),
        |cluster| {
            let (old, dir) = prepare(cluster)?;
            // Freeze the replicas, as in a partition, so that they cannot copy the unrelated server before the sentinels start.
            let nodes = cluster.stop_sentinels()?;
            let replicas = cluster.ports_except(old);
            for port in &replicas {
                cluster.server_at_mut(*port)?.process()?.freeze()?;
            }
            cluster.server_at_mut(old)?.process()?.kill9()?;
            let file = cluster.server_at(old)?.file();
            let unrelated = UnrelatedServer::start(&dir, old, Some(&file))?;
            let mut client = unrelated.client()?;
            client.command(&["CONFIG", "SET", "repl-diskless-sync-delay", "60"])?;
            cluster.start_sentinels(&nodes)?;
            for port in &replicas {
                cluster.server_at_mut(*port)?.process()?.thaw()?;
            }
            expect_replaced(cluster, old, &unrelated)
        },
    );
}

#[test]
fn a_forced_failover_leaves_an_unrelated_server_alone() {
    scenario(
        "a_forced_failover_leaves_an_unrelated_server_alone",
        ClusterOptions::down_after(20_000),
        |cluster| {
            let (old, dir) = prepare(cluster)?;
            cluster.server_at_mut(old)?.process()?.kill9()?;
            let unrelated = UnrelatedServer::start(&dir, old, None)?;
            // An automatic failover may start first, so ignore the reply.
            let _ = cluster.node(0)?.command(&["SENTINEL", "FAILOVER", GROUP])?;
            expect_replaced(cluster, old, &unrelated)
        },
    );
}

#[test]
fn an_unrelated_server_is_not_asked_to_hand_over() {
    scenario(
        "an_unrelated_server_is_not_asked_to_hand_over",
        ClusterOptions::default(),
        |cluster| {
            let (old, dir) = prepare(cluster)?;
            // Keep the sentinels from replacing the unrelated server automatically.
            ensure!(
                cluster
                    .node(0)?
                    .command(&["SENTINEL", "SET", GROUP, "auto-failover", "no"])?
                    .is_ok()
            );
            // Keep one replica from syncing: if all copied the unrelated server, the sentinels would accept its history.
            let replicas = cluster.ports_except(old);
            cluster
                .server_at(replicas[0])?
                .command(&["CONFIG", "SET", "masterauth", "wrong"])?;
            let nodes = cluster.stop_sentinels()?;
            cluster.server_at_mut(old)?.process()?.kill9()?;
            let unrelated = UnrelatedServer::start(&dir, old, None)?;
            wait_keys(cluster, replicas[1], UNRELATED_KEYS)?;
            cluster.start_sentinels(&nodes)?;
            wait_for("it is seen to be somebody else's", TIMEOUT, || {
                let lines = cluster.node(0)?.log_messages()?;
                ensure!(lines.iter().any(|line| line.contains("+foreign-instance master")));
                Ok(())
            })?;
            wait_for("the failover is accepted", TIMEOUT, || {
                cluster
                    .node(0)?
                    .expect_ok(&["SENTINEL", "FAILOVER", GROUP, "COORDINATED"])
            })?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            ensure!(new == replicas[0], "{new} has the unrelated server's data");
            unrelated.is_untouched(UNRELATED_KEYS)
        },
    );
}

#[test]
fn a_flushed_server_stays_unrelated_until_it_is_attached_manually() {
    scenario(
        "a_flushed_server_stays_unrelated_until_it_is_attached_manually",
        ClusterOptions::default(),
        |cluster| {
            let (master, dir) = prepare(cluster)?;
            let port = cluster.ports_except(master)[0];
            cluster.server_at_mut(port)?.process()?.kill9()?;
            let unrelated = UnrelatedServer::start(&dir, port, None)?;
            for node in &cluster.nodes {
                wait_for("it is warned of", TIMEOUT, || {
                    ensure!(node.log_count("+foreign-instance")? > 0, "not yet");
                    Ok(())
                })?;
            }
            let mut client = unrelated.client()?;
            client.command(&["FLUSHALL"])?;
            // Longer than from one INFO to the next.
            holds_for("it is left alone", Duration::from_secs(12), || {
                unrelated.is_untouched(0)
            })?;
            client.command(&["REPLICAOF", "127.0.0.1", &master.to_string()])?;
            wait_keys(cluster, port, KEYS)
        },
    );
}

#[test]
fn an_edited_monitor_line_leaves_the_previous_servers_alone() {
    scenario(
        "an_edited_monitor_line_leaves_the_previous_servers_alone",
        ClusterOptions::default(),
        |cluster| {
            let (old, dir) = prepare(cluster)?;
            let port = Port::reserve()?;
            let other = UnrelatedServer::start(&dir, port.number(), None)?;
            let nodes = cluster.stop_sentinels()?;
            for node in &nodes {
                let line = |port: u16| format!("monitor {GROUP} 127.0.0.1 {port}");
                cluster.node(*node)?.edit(&line(old), &line(port.number()))?;
            }
            cluster.start_sentinels(&nodes)?;
            wait_for("the edited address is named", TIMEOUT, || {
                let named = cluster.node(0)?.master_port()?;
                ensure!(named == port.number(), "{named}");
                Ok(())
            })?;
            wait_for("the servers of before are forgotten", TIMEOUT, || {
                let known = cluster.node(0)?.master()?;
                ensure!(known["num-slaves"] == "0", "{} replicas", known["num-slaves"]);
                Ok(())
            })?;
            holds_for(
                "the servers of before keep their data",
                Duration::from_secs(8),
                || {
                    for server in &cluster.servers {
                        let found = keys(cluster, server.port())?;
                        ensure!(found == KEYS, "{} has {found} keys", server.port());
                    }
                    other.is_untouched(UNRELATED_KEYS)
                },
            )?;
            other.kill().context("end").map(drop)
        },
    );
}

/// A master without replicas may have no backlog, and then its snapshots have no replication ID. A promoted one has a backlog.
#[test]
fn an_unrelated_server_is_not_mistaken_for_a_master_without_replicas() {
    let options = ClusterOptions {
        replicas: 1,
        ..ClusterOptions::default()
    };
    scenario(
        "an_unrelated_server_is_not_mistaken_for_a_master_without_replicas",
        options,
        |cluster| {
            let (old, dir) = prepare(cluster)?;
            cluster.server_at_mut(old)?.process()?.kill9()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            let file = cluster.server_at(new)?.file();
            cluster.server_at_mut(new)?.process()?.kill9()?;
            let unrelated = UnrelatedServer::start(&dir, new, Some(&file))?;
            for node in &cluster.nodes {
                wait_for("it is warned of", TIMEOUT, || {
                    ensure!(node.log_count("+foreign-instance")? > 0, "not yet");
                    Ok(())
                })?;
            }
            unrelated.is_untouched(UNRELATED_KEYS)
        },
    );
}
