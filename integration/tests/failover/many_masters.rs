//! With more than 32 masters, probes are spread over time slots. Failures must still be noticed.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::Daemon;
use integration::harness::data::{remove_snapshot, wait_keys, write};
use integration::harness::redis::Access;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(40);
/// The number of additional masters, which all point at one server.
const OTHERS: usize = 33;

/// Runs `body` once the sentinels monitor the other masters too.
fn with_many_masters(name: &str, down_after_ms: u64, body: impl Fn(&mut Cluster) -> Result<()>) {
    scenario(name, ClusterOptions::down_after(down_after_ms), |cluster| {
        let folder = cluster.base();
        let other = Daemon::start_server("other", folder, Access::Open, None)?;
        for number in 0..OTHERS {
            let (name, port) = (format!("other-{number}"), other.port().to_string());
            let reply = cluster
                .node(0)?
                .command(&["SENTINEL", "MONITOR", &name, "127.0.0.1", &port, "2"])?;
            ensure!(reply.is_ok(), "{reply}");
        }
        write(cluster, cluster.master_port()?, "key", 100)?;
        cluster.wait_recorded()?;
        body(cluster)
    });
}

#[test]
fn a_master_that_hangs_is_replaced() {
    with_many_masters("a_master_that_hangs_is_replaced", 1_000, |cluster| {
        let old = cluster.master_port()?;
        cluster.server_at_mut(old)?.process()?.freeze()?;
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        cluster.server_at_mut(old)?.process()?.thaw()?;
        wait_keys(cluster, new, 100)?;
        cluster.wait_attached()
    });
}

/// The master is back long before `down-after-milliseconds`, and its replicas would copy it within seconds.
#[test]
fn a_master_that_comes_back_empty_at_once_is_replaced() {
    with_many_masters(
        "a_master_that_comes_back_empty_at_once_is_replaced",
        60_000,
        |cluster| {
            let old = cluster.master_port()?;
            cluster.wait_recorded()?;
            cluster.server_at_mut(old)?.process()?.kill9()?;
            remove_snapshot(cluster, old)?;
            cluster
                .server_at_mut(old)?
                .launch_as(&["--repl-diskless-sync-delay".into(), "5".into()])?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            wait_keys(cluster, new, 100)
        },
    );
}

#[test]
fn priority_and_role_changes_are_noticed() {
    with_many_masters("priority_and_role_changes_are_noticed", 2_000, |cluster| {
        let replica = *cluster
            .ports_except(cluster.master_port()?)
            .first()
            .context("no replica")?;
        let server = cluster.server_at(replica)?;
        ensure!(
            server
                .command(&["CONFIG", "SET", "replica-priority", "77"])?
                .is_ok()
        );
        wait_for(
            "the priority is known, and the INFO that tells it",
            TIMEOUT,
            || {
                let node = cluster.node(1)?;
                let replicas = node.command(&["SENTINEL", "REPLICAS", GROUP])?.to_string();
                let cache = node.command(&["SENTINEL", "INFO-CACHE", GROUP])?.to_string();
                // `txt:` is the prefix of a RESP3 verbatim string, which must not reach the cache.
                ensure!(
                    cache.contains("slave_priority:77") && !cache.contains("txt:"),
                    "{replicas}"
                );
                Ok(())
            },
        )?;
        let mut events = cluster.events()?;
        ensure!(
            cluster
                .server_at(replica)?
                .command(&["REPLICAOF", "NO", "ONE"])?
                .is_ok()
        );
        events.wait("it is turned back", TIMEOUT, |event| {
            event.name == "+convert-to-slave"
        })?;
        cluster.wait_attached()
    });
}
