//! Tests replicas that an operator promotes with `REPLICAOF NO ONE`. Their writes must not be replaced by an older copy:
//! the server either becomes the master, or is protected from overwriting until `ACCEPT-LOSS` (see `docs/DATA.md`).

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::data::{keys, wait_keys, wait_protected, write};
use integration::harness::events::Events;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(40);
const KEYS: i64 = 300;

fn make_master(cluster: &Cluster, port: u16) -> Result<()> {
    let server = cluster.server_at(port)?;
    ensure!(server.command(&["REPLICAOF", "NO", "ONE"])?.is_ok());
    Ok(())
}

#[test]
fn a_manual_promotion_while_the_master_is_dead_is_adopted() {
    scenario(
        "a_manual_promotion_while_the_master_is_dead_is_adopted",
        ClusterOptions::default(),
        |cluster| {
            cluster.wait_ready()?;
            let old = cluster.master_port()?;
            write(cluster, old, "group", KEYS)?;
            let replicas = cluster.ports_except(old);
            for port in &replicas {
                wait_keys(cluster, *port, KEYS)?;
            }
            let promoted = *replicas.first().context("no replica")?;
            cluster.wait_recorded()?;
            // The sentinels are down, so an operator promotes a replica manually.
            let nodes = cluster.stop_sentinels()?;
            cluster.server_at_mut(old)?.process()?.kill9()?;
            make_master(cluster, promoted)?;
            write(cluster, promoted, "later", KEYS)?;
            cluster.start_sentinels(&nodes)?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            ensure!(
                new == promoted,
                "{new} was promoted, which lacks what {promoted} holds"
            );
            cluster.server_at_mut(old)?.restart()?;
            cluster.wait_ready()?;
            ensure!(
                keys(cluster, promoted)? == 2 * KEYS,
                "writes to the new master are gone"
            );
            Ok(())
        },
    );
}

#[test]
fn a_manually_promoted_replica_with_writes_is_protected() {
    scenario(
        "a_manually_promoted_replica_with_writes_is_protected",
        ClusterOptions::default(),
        |cluster| {
            cluster.wait_ready()?;
            let master = cluster.master_port()?;
            write(cluster, master, "group", KEYS)?;
            let promoted = *cluster.ports_except(master).first().context("no replica")?;
            wait_keys(cluster, promoted, KEYS)?;
            cluster.wait_recorded()?;
            let mut events = cluster.events()?;
            make_master(cluster, promoted)?;
            write(cluster, promoted, "own", KEYS)?;
            events.wait("+data-held", TIMEOUT, |e| {
                e.name == "+data-held" && e.payload.contains(&format!(":{promoted} "))
            })?;
            wait_protected(cluster, promoted)?;
            // The protection outlasts a restart, also as a master.
            integration::harness::data::save(cluster, promoted)?;
            make_master(cluster, promoted)?;
            cluster.server_at(promoted)?.command(&["CONFIG", "REWRITE"])?;
            cluster.server_at_mut(promoted)?.process()?.kill9()?;
            cluster.server_at_mut(promoted)?.restart()?;
            wait_protected(cluster, promoted)?;
            holds_for("its writes are there", Duration::from_secs(3), || {
                ensure!(keys(cluster, promoted)? == 2 * KEYS);
                Ok(())
            })?;
            // The operator discards the writes. Unless paused, the sentinels would park the server again before it has synced.
            ensure!(cluster.node(0)?.command(&["SENTINEL", "PAUSE", GROUP])?.is_ok());
            let server = cluster.server_at(promoted)?;
            server.command(&["REPLICAOF", "127.0.0.1", &master.to_string()])?;
            wait_for("it has the master's data", TIMEOUT, || {
                ensure!(keys(cluster, promoted)? == KEYS);
                Ok(())
            })?;
            ensure!(cluster.node(0)?.command(&["SENTINEL", "RESUME", GROUP])?.is_ok());
            cluster.wait_ready()?;
            events.wait("-data-held", TIMEOUT, |e| e.name == "-data-held")?;
            Ok(())
        },
    );
}

/// A replica is promoted and receives writes, and only later is the old master pointed at it.
#[test]
fn a_slow_manual_switchover_loses_nothing() {
    scenario(
        "a_slow_manual_switchover_loses_nothing",
        ClusterOptions::default(),
        |cluster| {
            cluster.wait_ready()?;
            let old = cluster.master_port()?;
            write(cluster, old, "group", KEYS)?;
            let promoted = *cluster.ports_except(old).first().context("no replica")?;
            wait_keys(cluster, promoted, KEYS)?;
            cluster.wait_recorded()?;
            make_master(cluster, promoted)?;
            write(cluster, promoted, "later", KEYS)?;
            holds_for("nobody is in the way", Duration::from_secs(1), || {
                ensure!(cluster.server_at(promoted)?.role()? == "master");
                Ok(())
            })?;
            let server = cluster.server_at(old)?;
            server.command(&["REPLICAOF", "127.0.0.1", &promoted.to_string()])?;
            wait_for("the sentinels name the one made by hand", TIMEOUT, || {
                ensure!(cluster.node(0)?.master_port()? == promoted);
                ensure!(
                    cluster
                        .node(0)?
                        .command(&["SENTINEL", "CKQUORUM", GROUP])?
                        .error()
                        .is_none()
                );
                Ok(())
            })?;
            cluster.wait_ready()?;
            ensure!(keys(cluster, promoted)? == 2 * KEYS);
            Ok(())
        },
    );
}

/// Promotes a replica manually, writes to it, and waits until it is protected. Returns the master's port, then its own.
fn promote_until_protected(cluster: &mut Cluster) -> Result<(u16, u16, Events)> {
    cluster.wait_ready()?;
    let master = cluster.master_port()?;
    write(cluster, master, "group", KEYS)?;
    let promoted = *cluster.ports_except(master).first().context("no replica")?;
    wait_keys(cluster, promoted, KEYS)?;
    cluster.wait_recorded()?;
    let mut events = cluster.events()?;
    make_master(cluster, promoted)?;
    write(cluster, promoted, "own", KEYS)?;
    events.wait("+data-held", TIMEOUT, |e| {
        e.name == "+data-held" && e.payload.contains(&format!(":{promoted} "))
    })?;
    Ok((master, promoted, events))
}

fn accept_loss(cluster: &Cluster, words: &[&str]) -> Result<()> {
    let words: Vec<&str> = ["SENTINEL", "ACCEPT-LOSS", GROUP]
        .iter()
        .chain(words)
        .copied()
        .collect();
    let reply = cluster.node(1)?.command(&words)?;
    ensure!(reply.is_ok(), "{words:?} was answered {reply}");
    Ok(())
}

#[test]
fn accept_loss_overwrites_the_protected_server() {
    scenario(
        "accept_loss_overwrites_the_protected_server",
        ClusterOptions::default(),
        |cluster| {
            let (master, promoted, mut events) = promote_until_protected(cluster)?;
            accept_loss(cluster, &[])?;
            events.wait("+loss-accepted", TIMEOUT, |e| e.name == "+loss-accepted")?;
            cluster.wait_ready()?;
            ensure!(cluster.node(0)?.master_port()? == master);
            ensure!(keys(cluster, master)? == KEYS);
            wait_keys(cluster, promoted, KEYS)?;
            // ACCEPT-LOSS covers only the data at that time, so a second manual promotion is protected again.
            cluster.wait_recorded()?;
            make_master(cluster, promoted)?;
            write(cluster, promoted, "again", KEYS)?;
            holds_for("its new writes are there", Duration::from_secs(10), || {
                ensure!(keys(cluster, promoted)? == 2 * KEYS);
                Ok(())
            })
        },
    );
}

#[test]
fn accept_loss_with_an_address_promotes_that_server() {
    scenario(
        "accept_loss_with_an_address_promotes_that_server",
        ClusterOptions::default(),
        |cluster| {
            let (master, promoted, _events) = promote_until_protected(cluster)?;
            write(cluster, master, "lost", 1)?;
            accept_loss(cluster, &["127.0.0.1", &promoted.to_string()])?;
            wait_for("the one that was named is master", TIMEOUT, || {
                let named = cluster.node(0)?.master_port()?;
                ensure!(named == promoted, "{named}");
                Ok(())
            })?;
            cluster.wait_ready()?;
            ensure!(keys(cluster, promoted)? == 2 * KEYS);
            wait_keys(cluster, master, 2 * KEYS)
        },
    );
}

#[test]
fn accept_loss_refuses_a_dead_or_unknown_server() {
    scenario(
        "accept_loss_refuses_a_dead_or_unknown_server",
        ClusterOptions::down_after(60_000),
        |cluster| {
            cluster.wait_ready()?;
            let master = cluster.master_port()?;
            cluster.server_at_mut(master)?.process()?.kill9()?;
            let ask = |words: &[&str]| -> Result<String> {
                let reply = cluster.node(0)?.command(words)?;
                Ok(reply.error().unwrap_or_default().to_owned())
            };
            wait_for("the dead master is no truth", TIMEOUT, || {
                let error = ask(&["SENTINEL", "ACCEPT-LOSS", GROUP])?;
                ensure!(error.contains("choose the server to keep"), "{error}");
                Ok(())
            })?;
            let error = ask(&["SENTINEL", "ACCEPT-LOSS", "nobody"])?;
            ensure!(error == "ERR No such master with that name", "{error}");
            let error = ask(&["SENTINEL", "ACCEPT-LOSS", GROUP, "127.0.0.1", "0"])?;
            ensure!(error.contains("port"), "{error}");
            let error = ask(&["SENTINEL", "ACCEPT-LOSS", GROUP, "127.0.0.1", "1"])?;
            ensure!(error.contains("is not a known replica"), "{error}");
            Ok(())
        },
    );
}

#[test]
fn a_planned_failover_keeps_the_writes_of_a_protected_server() {
    scenario(
        "a_planned_failover_keeps_the_writes_of_a_protected_server",
        ClusterOptions::default(),
        |cluster| {
            let (master, promoted, _events) = promote_until_protected(cluster)?;
            write(cluster, master, "beside", 1)?;
            wait_for("the writes beside it are seen", TIMEOUT, || {
                let words = [
                    "SENTINEL",
                    "FAILOVER",
                    GROUP,
                    "TO",
                    "127.0.0.1",
                    &promoted.to_string(),
                ];
                let reply = cluster.node(0)?.command(&words)?;
                ensure!(
                    reply.error().is_some_and(|e| e.contains("add ACCEPT-LOSS")),
                    "{reply}"
                );
                Ok(())
            })?;
            let _ = cluster.node(0)?.command(&["SENTINEL", "FAILOVER", GROUP])?;
            holds_for("its writes are there", Duration::from_secs(10), || {
                ensure!(keys(cluster, promoted)? == 2 * KEYS);
                Ok(())
            })
        },
    );
}

/// A sentinel may publish a hello on the server before it notices the promotion. That moves the offset, but is not a write.
#[test]
fn a_hello_after_a_manual_promotion_is_not_a_write() {
    scenario(
        "a_hello_after_a_manual_promotion_is_not_a_write",
        ClusterOptions::default(),
        |cluster| {
            cluster.wait_ready()?;
            cluster.wait_recorded()?;
            let master = cluster.master_port()?;
            let promoted = *cluster.ports_except(master).first().context("no replica")?;
            // Change the server's write counter from the value that the sentinels last saw.
            write(cluster, master, "group", KEYS)?;
            wait_keys(cluster, promoted, KEYS)?;
            let mut events = cluster.events()?;
            let mut client = cluster.server_at(promoted)?.client()?;
            client.command(&["REPLICAOF", "NO", "ONE"])?;
            wait_for("all have read its write counter", TIMEOUT, || {
                cluster.nodes.iter().try_for_each(|node| {
                    let cached = node.command(&["SENTINEL", "INFO-CACHE", GROUP])?.to_string();
                    ensure!(cached.matches("role:master").count() == 2);
                    Ok(())
                })
            })?;
            client.command(&["PUBLISH", "__sentinel__:hello", &"a".repeat(150)])?;
            let event = events.wait("it is judged", TIMEOUT, |e| {
                ["+data-held", "+convert-to-slave"].contains(&e.name.as_str())
            })?;
            ensure!(event.name == "+convert-to-slave", "{event:?}");
            cluster.wait_attached()
        },
    );
}

/// The target's offset is higher than the master's, but belongs to a different replication stream.
#[test]
fn a_target_that_replicates_from_another_server_is_not_caught_up() {
    scenario(
        "a_target_that_replicates_from_another_server_is_not_caught_up",
        ClusterOptions::default(),
        |cluster| {
            let (master, promoted, mut events) = promote_until_protected(cluster)?;
            let others = cluster.ports_except(master);
            let named = *others
                .iter()
                .find(|port| **port != promoted)
                .context("no replica")?;
            let server = cluster.server_at(named)?;
            server.command(&["REPLICAOF", "127.0.0.1", &promoted.to_string()])?;
            wait_keys(cluster, named, 2 * KEYS)?;
            write(cluster, master, "later", 1)?;
            let words = [
                "SENTINEL",
                "FAILOVER",
                GROUP,
                "TO",
                "127.0.0.1",
                &named.to_string(),
            ];
            let reply = cluster.node(0)?.command(&words)?;
            ensure!(reply.is_ok(), "{reply}");
            let end = events.wait("the failover ends", TIMEOUT, |e| {
                e.name == "+switch-master" || e.name.starts_with("-failover-abort")
            })?;
            ensure!(end.name != "+switch-master", "{end:?}");
            ensure!(keys(cluster, master)? == KEYS + 1);
            Ok(())
        },
    );
}

/// The manually promoted server dies while it is protected, which leaves its replica with the only copy of its writes.
#[test]
fn a_replica_of_a_manually_promoted_server_keeps_its_copy() {
    scenario(
        "a_replica_of_a_manually_promoted_server_keeps_its_copy",
        ClusterOptions::default(),
        |cluster| {
            cluster.wait_ready()?;
            let master = cluster.master_port()?;
            write(cluster, master, "group", KEYS)?;
            let [promoted, copy] = cluster.ports_except(master)[..] else {
                anyhow::bail!("not two replicas");
            };
            wait_keys(cluster, promoted, KEYS)?;
            cluster.wait_recorded()?;
            let mut events = cluster.events()?;
            make_master(cluster, promoted)?;
            write(cluster, promoted, "own", KEYS)?;
            let payload_of = |port: u16| format!("slave 127.0.0.1:{port} ");
            events.wait("+data-held", TIMEOUT, |e| {
                e.name == "+data-held" && e.payload.contains(&payload_of(promoted))
            })?;
            let server = cluster.server_at(copy)?;
            server.command(&["REPLICAOF", "127.0.0.1", &promoted.to_string()])?;
            wait_keys(cluster, copy, 2 * KEYS)?;
            cluster.server_at_mut(promoted)?.process()?.kill9()?;
            events.wait("+data-held of the copy", TIMEOUT, |e| {
                e.name == "+data-held" && e.payload.contains(&payload_of(copy))
            })?;
            holds_for("the copy is there", Duration::from_secs(5), || {
                ensure!(keys(cluster, copy)? == 2 * KEYS);
                Ok(())
            })
        },
    );
}
