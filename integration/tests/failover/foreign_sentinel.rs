//! Runs a Redis Sentinel on the same master as our cluster. Our nodes warn about it, and accept its announcements only if
//! the servers' roles confirm them. Needs the system's `redis-sentinel`.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::Daemon;
use integration::harness::redis::Access;
use integration::harness::scenario::require;
use integration::harness::sentinel::{GROUP, Program, Settings};
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);

fn view(cluster: &Cluster) -> Result<Vec<BTreeMap<String, String>>> {
    let keys = ["ip", "port", "config-epoch", "num-other-sentinels", "num-slaves"];
    let mut views = Vec::new();
    for node in &cluster.nodes {
        let mut master = node.master()?;
        master.retain(|key, _| keys.contains(&key.as_str()));
        views.push(master);
    }
    Ok(views)
}

/// The master has stopped, and a Redis Sentinel has promoted a replica and moved the others, but has not announced it.
/// A start script that is told the old address would start a second master, so the switch must not wait for `down-after`.
fn follows_before_down_after(name: &str, replicas: usize, absent: &[usize]) {
    let options = ClusterOptions {
        replicas,
        ..ClusterOptions::down_after(600_000)
    };
    scenario(name, options, |cluster| {
        cluster.wait_recorded()?;
        let old = cluster.master_port()?;
        let others = cluster.ports_except(old);
        for node in absent {
            cluster.node_mut(*node)?.stop()?;
        }
        cluster.server_at_mut(old)?.stop()?;
        let (running, new) = (cluster.running(), others[0]);
        cluster.server_at(new)?.expect_ok(&["REPLICAOF", "NO", "ONE"])?;
        for replica in &others[1..] {
            let server = cluster.server_at(*replica)?;
            server.expect_ok(&["REPLICAOF", "127.0.0.1", &new.to_string()])?;
            cluster.wait_replica(*replica, new, TIMEOUT)?;
        }
        let all_report = |port| {
            running.iter().try_for_each(|node| {
                ensure!(
                    cluster.node(*node)?.master_port()? == port,
                    "node {node} does not"
                );
                Ok(())
            })
        };
        holds_for("a promotion alone moves nothing", Duration::from_secs(1), || {
            all_report(old)
        })?;
        let hello = format!("127.0.0.1,1,{},0,{GROUP},127.0.0.1,{old},0", "9".repeat(40));
        wait_for("all name the promoted replica", TIMEOUT, || {
            cluster
                .server_at(new)?
                .command(&["PUBLISH", "__sentinel__:hello", &hello])?;
            all_report(new)
        })
    });
}

#[test]
fn its_failover_is_followed_after_it_moved_the_other_replica() {
    follows_before_down_after(
        "its_failover_is_followed_after_it_moved_the_other_replica",
        2,
        &[],
    );
}

#[test]
fn its_failover_to_the_only_replica_is_followed() {
    follows_before_down_after("its_failover_to_the_only_replica_is_followed", 1, &[]);
}

#[test]
fn its_failover_is_followed_while_a_member_is_absent() {
    follows_before_down_after("its_failover_is_followed_while_a_member_is_absent", 2, &[2]);
}

fn check_reported_and_ignored(cluster: &mut Cluster, access: Access) -> Result<()> {
    let master = cluster.master_port()?;
    let before = view(cluster)?;
    let mut events = cluster.events()?;
    let folder = cluster.base().join("classic");
    let mut redis_sentinel = Daemon::sentinel(9, &Program::Stock, &folder)?;
    let settings = Settings {
        odown_quorum: 1,
        extra: vec![format!("sentinel config-epoch {GROUP} 1000")],
        ..cluster.options().settings.clone()
    };
    redis_sentinel.write_config(master, &[], access, &settings)?;
    redis_sentinel.start()?;
    let id = redis_sentinel.myid()?;
    let warning = events.wait("+foreign-sentinel", TIMEOUT, |e| e.name == "+foreign-sentinel")?;
    let expected = format!(
        "sentinel {id} 127.0.0.1 {} @ {GROUP} 127.0.0.1 {master} #",
        redis_sentinel.port()
    );
    ensure!(
        warning.payload.starts_with(&expected),
        "it says: {}",
        warning.payload
    );
    // Its hellos claim a much newer configuration, every 2 s.
    holds_for(
        "the classic sentinel changes nothing",
        Duration::from_secs(5),
        || {
            ensure!(
                view(cluster)? == before,
                "{:?} instead of {before:?}",
                view(cluster)?
            );
            Ok(())
        },
    )?;
    let hello = format!(
        "127.0.0.1,{},{},2000,{GROUP},127.0.0.1,1,2000",
        redis_sentinel.port(),
        "9".repeat(40)
    );
    for node in &cluster.nodes {
        let reply = node.command(&["PUBLISH", "__sentinel__:hello", &hello])?;
        ensure!(
            reply.text().is_ok() || reply.error().is_none(),
            "PUBLISH was answered {reply}"
        );
    }
    for node in cluster.running() {
        events.wait("+foreign-sentinel of the publisher", TIMEOUT, |e| {
            e.node == node && e.name == "+foreign-sentinel" && e.payload.contains(&"9".repeat(40))
        })?;
    }
    ensure!(view(cluster)? == before, "a published hello was believed");
    // Several nodes may receive the hellos, but each warns at most once.
    let all = events.all();
    for node in cluster.running() {
        let warnings = all.iter().filter(|e| e.node == node && e.payload.contains(&id));
        let count = warnings.count();
        ensure!(count <= 1, "node {node} warned {count} times of one sentinel");
    }
    redis_sentinel.process()?.terminate()?;
    wait_for("all is well", TIMEOUT, || cluster.is_ready(0))
}

mod needs_redis_sentinel {
    use super::*;

    #[test]
    fn a_redis_sentinel_on_the_same_master_is_reported_and_ignored() {
        require("redis-sentinel");
        for access in [Access::Open, Access::Acl] {
            let options = ClusterOptions {
                access,
                ..ClusterOptions::default()
            };
            scenario(
                "a_redis_sentinel_on_the_same_master_is_reported_and_ignored",
                options,
                |cluster| check_reported_and_ignored(cluster, access),
            );
        }
    }

    #[test]
    fn a_failover_by_a_redis_sentinel_is_followed() {
        require("redis-sentinel");
        scenario(
            "a_failover_by_a_redis_sentinel_is_followed",
            ClusterOptions::default(),
            |cluster| {
                cluster.wait_recorded()?;
                let old = cluster.master_port()?;
                let mut redis_sentinel =
                    Daemon::sentinel(9, &Program::Stock, &cluster.base().join("classic"))?;
                redis_sentinel.write_config(old, &[], Access::Open, &cluster.options().settings)?;
                redis_sentinel.start()?;
                wait_for("it accepts a failover", TIMEOUT, || {
                    redis_sentinel.expect_ok(&["SENTINEL", "FAILOVER", GROUP])
                })?;
                let new = wait_for("it names another master", TIMEOUT, || {
                    let named = redis_sentinel.master_port()?;
                    ensure!(named != old, "not yet");
                    Ok(named)
                })?;
                cluster.server_at(new)?.expect_ok(&["SET", "after", "1"])?;
                cluster.wait_new_master(old, TIMEOUT)?;
                cluster.wait_ready()?;
                ensure!(cluster.master_port()? == new, "another server is the master");
                wait_for("the old master has the write", TIMEOUT, || {
                    ensure!(cluster.server_at(old)?.ask(&["GET", "after"])? == "1");
                    Ok(())
                })
            },
        );
    }
}
