//! After an outage, servers return one by one, some empty or with older data. The one with the best data must be promoted.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::data::{exec, keys, remove_snapshot, save, wait_keys, write};
use integration::harness::redis::info_fields;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(60);
const KEYS: i64 = 300;

/// A group with `KEYS` keys on each server. Returns the master and its replicas.
fn fill_group(cluster: &mut Cluster) -> Result<(u16, Vec<u16>)> {
    cluster.wait_ready()?;
    let master = cluster.master_port()?;
    write(cluster, master, "group", KEYS)?;
    let replicas = cluster.ports_except(master);
    for port in &replicas {
        wait_keys(cluster, *port, KEYS)?;
    }
    cluster.wait_recorded()?;
    Ok((master, replicas))
}

/// Gives the sentinels time to observe the latest writes.
fn let_sentinels_observe() -> Result<()> {
    holds_for("the sentinels look", Duration::from_secs(2), || Ok(()))
}

/// Gives one replica a snapshot of `KEYS` keys and the other one of all `2 * KEYS`. Returns the master and these two.
fn save_old_and_new_snapshots(cluster: &mut Cluster) -> Result<(u16, u16, u16)> {
    let (old, replicas) = fill_group(cluster)?;
    let stale = *replicas.first().context("no replica")?;
    let best = *replicas.get(1).context("no other replica")?;
    save(cluster, stale)?;
    write(cluster, old, "later", KEYS)?;
    wait_keys(cluster, best, 2 * KEYS)?;
    save(cluster, best)?;
    let_sentinels_observe()?;
    Ok((old, stale, best))
}

fn kill(cluster: &mut Cluster, port: u16) -> Result<()> {
    cluster.server_at_mut(port)?.process()?.kill9()
}

#[test]
fn a_master_that_returns_empty_is_replaced_by_a_server_that_came_back_as_a_master() {
    scenario(
        "a_master_that_returns_empty_is_replaced_by_a_server_that_came_back_as_a_master",
        ClusterOptions::down_after(10_000),
        |cluster| {
            let (old, replicas) = fill_group(cluster)?;
            let full = *replicas.first().context("no replica")?;
            save(cluster, full)?;
            for port in replicas.iter().chain([&old]) {
                kill(cluster, *port)?;
            }
            remove_snapshot(cluster, old)?;
            // Remove `replicaof` from its file, so that it starts as a master.
            let path = cluster.server_at(full)?.file();
            let text = std::fs::read_to_string(&path)?;
            let kept: String = text
                .lines()
                .filter(|l| !l.starts_with("replicaof"))
                .map(|l| format!("{l}\n"))
                .collect();
            std::fs::write(&path, kept)?;
            cluster.server_at_mut(full)?.restart()?;
            cluster.server_at_mut(old)?.restart()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            ensure!(new == full, "{new} was promoted");
            holds_for("the data stays", Duration::from_secs(5), || {
                let found = keys(cluster, full)?;
                ensure!(found == KEYS, "{found} keys");
                Ok(())
            })?;
            wait_keys(cluster, old, KEYS)
        },
    );
}

#[test]
fn a_replica_that_came_back_empty_is_not_promoted_whatever_its_priority() {
    scenario(
        "a_replica_that_came_back_empty_is_not_promoted_whatever_its_priority",
        ClusterOptions::default(),
        |cluster| {
            let (old, replicas) = fill_group(cluster)?;
            let empty = *replicas.first().context("no replica")?;
            let full = *replicas.get(1).context("no other replica")?;
            let server = cluster.server_at(empty)?;
            server.command(&["CONFIG", "SET", "replica-priority", "1"])?;
            server.command(&["CONFIG", "REWRITE"])?;
            kill(cluster, empty)?;
            remove_snapshot(cluster, empty)?;
            // Freeze the master, so that the empty replica cannot sync.
            cluster.server_at_mut(old)?.process()?.freeze()?;
            cluster.server_at_mut(empty)?.restart()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            ensure!(new == full, "the empty one was promoted");
            ensure!(keys(cluster, new)? == KEYS, "the data is gone");
            cluster.server_at_mut(old)?.process()?.thaw()
        },
    );
}

#[test]
fn after_a_power_loss_the_first_to_return_does_not_win_with_an_older_copy() {
    scenario(
        "after_a_power_loss_the_first_to_return_does_not_win_with_an_older_copy",
        ClusterOptions::default(),
        |cluster| {
            let (old, replicas) = fill_group(cluster)?;
            let stale = *replicas.first().context("no replica")?;
            let best = *replicas.get(1).context("no other replica")?;
            save(cluster, stale)?;
            write(cluster, old, "later", KEYS)?;
            for port in &replicas {
                wait_keys(cluster, *port, 2 * KEYS)?;
            }
            save(cluster, best)?;
            let_sentinels_observe()?;
            let mut events = cluster.events()?;
            for port in [old, stale, best] {
                kill(cluster, port)?;
            }
            cluster.server_at_mut(stale)?.restart()?;
            events.wait("+data-held", TIMEOUT, |e| e.name == "+data-held")?;
            holds_for("it is held", Duration::from_secs(5), || {
                ensure!(cluster.server_at(stale)?.role()? == "slave", "it was promoted");
                Ok(())
            })?;
            cluster.server_at_mut(best)?.restart()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            ensure!(new == best, "the older copy won");
            wait_keys(cluster, stale, 2 * KEYS)?;
            cluster.server_at_mut(old)?.restart()?;
            cluster.wait_ready()?;
            ensure!(keys(cluster, best)? == 2 * KEYS);
            Ok(())
        },
    );
}

#[test]
fn an_older_copy_is_promoted_when_data_grace_expires() {
    let mut options = ClusterOptions::default();
    options.settings.extra = vec![format!("sentinel data-grace {GROUP} 6000")];
    scenario(
        "an_older_copy_is_promoted_when_data_grace_expires",
        options,
        |cluster| {
            let (old, stale, best) = save_old_and_new_snapshots(cluster)?;
            for port in [old, stale, best] {
                kill(cluster, port)?;
            }
            cluster.server_at_mut(stale)?.restart()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            ensure!(new == stale);
            // A server that returns too late keeps its data, so that an operator can still choose it.
            write(cluster, new, "new", 10)?;
            cluster.server_at_mut(best)?.restart()?;
            holds_for("nobody wipes the better data", Duration::from_secs(5), || {
                let found = keys(cluster, best)?;
                ensure!(found == 2 * KEYS, "{found} keys");
                Ok(())
            })
        },
    );
}

#[test]
fn a_late_replica_that_copied_an_emptied_master_rejoins_without_an_operator() {
    let mut options = ClusterOptions::default();
    options.settings.extra = vec![format!("sentinel data-grace {GROUP} 1000")];
    scenario(
        "a_late_replica_that_copied_an_emptied_master_rejoins_without_an_operator",
        options,
        |cluster| {
            let (old, late, best) = save_old_and_new_snapshots(cluster)?;
            for port in [late, best, old] {
                kill(cluster, port)?;
            }
            let mut events = cluster.events()?;
            cluster.server_at_mut(best)?.restart()?;
            events.wait("+failover-end", TIMEOUT, |e| e.name == "+failover-end")?;
            // The pause lets the replica copy the old master before either is reconfigured.
            wait_for(
                "this sentinel has applied the end of the failover",
                TIMEOUT,
                || cluster.node(0)?.expect_ok(&["SENTINEL", "PAUSE", GROUP]),
            )?;
            remove_snapshot(cluster, old)?;
            cluster.server_at_mut(old)?.restart()?;
            cluster.server_at_mut(late)?.restart()?;
            wait_keys(cluster, late, 0)?;
            let_sentinels_observe()?;
            write(cluster, old, "since", 5)?;
            wait_keys(cluster, late, 5)?;
            exec(cluster, late, &["REPLICAOF", "127.0.0.1", "0"])?;
            exec(cluster, old, &["REPLICAOF", "127.0.0.1", &best.to_string()])?;
            wait_keys(cluster, old, 2 * KEYS)?;
            let_sentinels_observe()?;
            ensure!(cluster.node(0)?.command(&["SENTINEL", "RESUME", GROUP])?.is_ok());
            wait_keys(cluster, late, 2 * KEYS)
        },
    );
}

#[test]
fn after_an_outage_longer_than_data_grace_the_first_to_return_does_not_win() {
    let mut options = ClusterOptions::default();
    options.settings.extra = vec![format!("sentinel data-grace {GROUP} 6000")];
    scenario(
        "after_an_outage_longer_than_data_grace_the_first_to_return_does_not_win",
        options,
        |cluster| {
            let (old, stale, best) = save_old_and_new_snapshots(cluster)?;
            let mut events = cluster.events()?;
            for port in [old, stale, best] {
                kill(cluster, port)?;
            }
            holds_for("nobody is there", Duration::from_secs(9), || Ok(()))?;
            cluster.server_at_mut(stale)?.restart()?;
            events.wait("+data-held", TIMEOUT, |e| e.name == "+data-held")?;
            cluster.server_at_mut(best)?.restart()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            ensure!(new == best, "the older copy won");
            wait_keys(cluster, stale, 2 * KEYS)
        },
    );
}

#[test]
fn after_a_long_time_without_sentinels_a_replica_is_promoted() {
    scenario(
        "after_a_long_time_without_sentinels_a_replica_is_promoted",
        ClusterOptions::default(),
        |cluster| {
            let (old, replicas) = fill_group(cluster)?;
            let nodes = cluster.stop_sentinels()?;
            kill(cluster, old)?;
            // More than ten times down-after.
            wait_for("the links have been down for long", TIMEOUT, || {
                for port in &replicas {
                    let mut client = cluster.server_at(*port)?.client()?;
                    let info = info_fields(&mut client, "replication")?;
                    let down = info.get("master_link_down_since_seconds").context("not down")?;
                    ensure!(down.parse::<u64>()? >= 14, "{down} s");
                }
                Ok(())
            })?;
            cluster.start_sentinels(&nodes)?;
            // Redis Sentinel refuses these replicas, so they are promoted only after the 30 s of `data-grace`.
            let new = cluster.wait_new_master(old, Duration::from_secs(50))?;
            ensure!(keys(cluster, new)? == KEYS);
            Ok(())
        },
    );
}

#[test]
fn a_cache_whose_replicas_come_back_empty_gets_a_master() {
    let name = "a_cache_whose_replicas_come_back_empty_gets_a_master";
    scenario(name, ClusterOptions::default(), |cluster| {
        let (old, replicas) = fill_group(cluster)?;
        for port in replicas.iter().chain([&old]) {
            kill(cluster, *port)?;
            remove_snapshot(cluster, *port)?;
        }
        for port in &replicas {
            cluster.server_at_mut(*port)?.restart()?;
        }
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        write(cluster, new, "anew", 1)?;
        replicas.iter().try_for_each(|port| wait_keys(cluster, *port, 1))
    });
}

#[test]
fn a_chosen_replica_that_restarts_empty_is_not_promoted() {
    let name = "a_chosen_replica_that_restarts_empty_is_not_promoted";
    scenario(name, ClusterOptions::default(), |cluster| {
        let (old, replicas) = fill_group(cluster)?;
        let (chosen, full) = (replicas[0], replicas[1]);
        exec(cluster, chosen, &["CONFIG", "SET", "replica-priority", "1"])?;
        let failover_leader = cluster.raft_leader()?;
        wait_for("the executor knows of that priority", TIMEOUT, || {
            let known = cluster
                .node(failover_leader)?
                .command(&["SENTINEL", "REPLICAS", GROUP])?;
            let mut known = known.array()?.iter().filter_map(|replica| replica.pairs().ok());
            ensure!(known.any(|replica| replica["slave-priority"] == "1"));
            Ok(())
        })?;
        // Without a majority, no other sentinel can take over the failover.
        let away = (failover_leader + 1) % 3;
        cluster.node_mut(away)?.process()?.kill9()?;
        let arm = ["SENTINEL", "SIMULATE-FAILURE", "crash-after-choose"];
        ensure!(cluster.node(failover_leader)?.command(&arm)?.is_ok());
        kill(cluster, old)?;
        cluster.node_mut(failover_leader)?.process()?.wait_exit(TIMEOUT)?;
        kill(cluster, chosen)?;
        remove_snapshot(cluster, chosen)?;
        cluster.server_at_mut(chosen)?.restart()?;
        cluster.start_sentinels(&[away, failover_leader])?;
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        ensure!(new == full, "the empty one was promoted");
        wait_keys(cluster, chosen, KEYS)
    });
}
