//! Checks that rare events have the outcome described in `docs/DATA.md`: a manual promotion while the sentinels are down
//! followed by a power loss, flushed data, restored backups, and a majority lost during a failover.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::data::{exec, keys, remove_snapshot, save, wait_keys, wait_protected, write};
use integration::harness::http::get_json;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(60);
const KEYS: i64 = 300;

/// Puts `KEYS` keys on each server, with AOF enabled if `has_aof`. Returns the ports of the master and its two replicas.
fn fill_group(cluster: &mut Cluster, has_aof: bool) -> Result<(u16, u16, u16)> {
    let master = cluster.master_port()?;
    if has_aof {
        for server in &cluster.servers {
            for words in [
                &["CONFIG", "SET", "appendfsync", "always"][..],
                &["CONFIG", "SET", "appendonly", "yes"],
                &["CONFIG", "REWRITE"],
            ] {
                exec(cluster, server.port(), words)?;
            }
        }
    }
    write(cluster, master, "group", KEYS)?;
    let replicas = cluster.ports_except(master);
    for port in &replicas {
        wait_keys(cluster, *port, KEYS)?;
    }
    cluster.wait_recorded()?;
    if has_aof {
        holds_for(
            "the sentinels see the files, too",
            Duration::from_secs(12),
            || Ok(()),
        )?;
    }
    let [second, third] = replicas.as_slice() else {
        anyhow::bail!("{replicas:?}")
    };
    Ok((master, *second, *third))
}

fn short_grace() -> ClusterOptions {
    let mut options = ClusterOptions::default();
    options.settings.extra = vec![format!("sentinel data-grace {GROUP} 8000")];
    options
}

/// When the stale replica restarts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StaleStart {
    First,
    Second,
    AfterTheFailover,
}

/// The master dies while the sentinels are down, and one replica is promoted manually and written to. After a power loss,
/// that server and the other, stale replica restart.
/// Data survives in AOFs if `has_aof`, otherwise in snapshots. With `is_rewritten`, `CONFIG REWRITE` saves the promotion.
fn manual_promotion(name: &str, has_aof: bool, is_rewritten: bool, stale_start: StaleStart) {
    scenario(name, short_grace(), |cluster| {
        let (old, manual, stale) = fill_group(cluster, has_aof)?;
        let nodes = cluster.stop_sentinels()?;
        cluster.server_at_mut(old)?.process()?.kill9()?;
        exec(cluster, manual, &["REPLICAOF", "NO", "ONE"])?;
        if is_rewritten {
            exec(cluster, manual, &["CONFIG", "REWRITE"])?;
        }
        write(cluster, manual, "later", KEYS)?;
        if !has_aof {
            save(cluster, manual)?;
            save(cluster, stale)?;
        }
        for port in [manual, stale] {
            cluster.server_at_mut(port)?.process()?.kill9()?;
        }
        cluster.start_sentinels(&nodes)?;
        let order = if stale_start == StaleStart::First {
            [stale, manual]
        } else {
            [manual, stale]
        };
        for port in order {
            if port == stale && stale_start == StaleStart::AfterTheFailover {
                cluster.wait_new_master(old, TIMEOUT)?;
                cluster.wait_recorded()?;
            }
            cluster.server_at_mut(port)?.restart()?;
            holds_for("they look", Duration::from_secs(3), || Ok(()))?;
        }
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        if is_rewritten && !has_aof {
            return promote_with_accept_loss(cluster, manual, stale);
        }
        let (of_manual, of_stale) = (keys(cluster, manual)?, keys(cluster, stale)?);
        ensure!(
            new == manual,
            "{new} is the master; {manual} holds {of_manual} keys, {stale} {of_stale}"
        );
        if stale_start == StaleStart::AfterTheFailover && !has_aof {
            // Rule 4 of `docs/DATA.md` protects the stale replica: the failover did not wait for it, and no sentinel saw the fork.
            wait_protected(cluster, stale)?;
            ensure!(
                cluster
                    .node(0)?
                    .command(&["SENTINEL", "ACCEPT-LOSS", GROUP])?
                    .is_ok()
            );
        }
        wait_keys(cluster, stale, 2 * KEYS)?;
        ensure!(keys(cluster, manual)? == 2 * KEYS);
        Ok(())
    });
}

/// A master whose snapshot has an unknown replication ID looks unrelated. It is left alone until `ACCEPT-LOSS` names it.
fn promote_with_accept_loss(cluster: &mut Cluster, manual: u16, stale: u16) -> Result<()> {
    holds_for("it keeps what it has", Duration::from_secs(5), || {
        let role = cluster.server_at(manual)?.role()?;
        ensure!(
            role == "master" && keys(cluster, manual)? == 2 * KEYS,
            "it is a {role}"
        );
        Ok(())
    })?;
    let words = ["SENTINEL", "ACCEPT-LOSS", GROUP, "127.0.0.1", &manual.to_string()];
    wait_for("an operator names it", TIMEOUT, || {
        let reply = cluster.node(0)?.command(&words)?;
        ensure!(reply.is_ok(), "{reply}");
        Ok(())
    })?;
    cluster.wait_new_master(stale, TIMEOUT)?;
    ensure!(keys(cluster, manual)? == 2 * KEYS);
    wait_keys(cluster, stale, 2 * KEYS)
}

#[test]
fn manual_promotion_with_a_late_stale_replica() {
    manual_promotion(
        "manual_promotion_with_a_late_stale_replica",
        false,
        false,
        StaleStart::AfterTheFailover,
    );
}

#[test]
fn manual_promotion_with_snapshots() {
    manual_promotion("manual_promotion_with_snapshots", false, false, StaleStart::First);
}

#[test]
fn manual_promotion_with_snapshots_and_config_rewrite() {
    manual_promotion(
        "manual_promotion_with_snapshots_and_config_rewrite",
        false,
        true,
        StaleStart::First,
    );
}

#[test]
fn manual_promotion_with_aof() {
    manual_promotion("manual_promotion_with_aof", true, false, StaleStart::First);
}

#[test]
fn manual_promotion_with_aof_and_config_rewrite() {
    manual_promotion(
        "manual_promotion_with_aof_and_config_rewrite",
        true,
        true,
        StaleStart::Second,
    );
}

/// Checks that no sentinel has logged `+data-held`.
fn expect_none_protected(cluster: &Cluster) -> Result<()> {
    for node in &cluster.nodes {
        let lines = node.log_messages()?;
        let held = lines.iter().find(|line| line.contains("+data-held"));
        ensure!(held.is_none(), "sentinel {}: {held:?}", node.index());
    }
    Ok(())
}

#[test]
fn an_accidental_replicaof_no_one_in_a_cache_is_reverted() {
    scenario(
        "an_accidental_replicaof_no_one_in_a_cache_is_reverted",
        ClusterOptions::default(),
        |cluster| {
            let (master, manual, _) = fill_group(cluster, false)?;
            let mut client = cluster.server_at(master)?.client()?;
            // One command, so that the keys expire after the promotion however long a round trip takes.
            let fill = "for n = 0, 2999 do redis.call('SET', 'session:' .. n, 'x', 'PX', n + 6000) end \
                        return redis.status_reply('OK')";
            ensure!(client.command(&["EVAL", fill, "0"])?.is_ok());
            ensure!(client.command(&["WAIT", "2", "0"])?.error().is_none());
            exec(cluster, manual, &["REPLICAOF", "NO", "ONE"])?;
            wait_for("it is attached again", TIMEOUT, || {
                let role = cluster.server_at(manual)?.role()?;
                ensure!(role == "slave", "it is a {role}");
                Ok(())
            })?;
            cluster.wait_ready()?;
            expect_none_protected(cluster)
        },
    );
}

#[test]
fn a_replica_that_missed_a_flush_comes_back() {
    scenario(
        "a_replica_that_missed_a_flush_comes_back",
        ClusterOptions::default(),
        |cluster| {
            let (master, offline, _) = fill_group(cluster, false)?;
            save(cluster, offline)?;
            cluster.server_at_mut(offline)?.process()?.kill9()?;
            exec(cluster, master, &["FLUSHALL"])?;
            holds_for("the sentinels see it", Duration::from_secs(3), || Ok(()))?;
            cluster.server_at_mut(offline)?.restart()?;
            cluster.wait_ready()?;
            wait_keys(cluster, offline, 0)?;
            ensure!(cluster.master_port()? == master, "the master was replaced");
            expect_none_protected(cluster)
        },
    );
}

/// Kills the master and replaces its snapshot with an older one. Returns the master and a replica.
fn restore_backup(cluster: &mut Cluster) -> Result<(u16, u16)> {
    let (master, other, _) = fill_group(cluster, false)?;
    save(cluster, master)?;
    let dump = cluster.server_at(master)?.file().with_file_name("dump.rdb");
    let backup = dump.with_file_name("backup.rdb");
    std::fs::copy(&dump, &backup)?;
    write(cluster, master, "later", KEYS)?;
    for port in cluster.ports_except(master) {
        wait_keys(cluster, port, 2 * KEYS)?;
        exec(cluster, port, &["CONFIG", "SET", "repl-diskless-sync-delay", "5"])?;
    }
    exec(
        cluster,
        master,
        &["CONFIG", "SET", "repl-diskless-sync-delay", "5"],
    )?;
    exec(cluster, master, &["CONFIG", "REWRITE"])?;
    cluster.wait_recorded()?;
    cluster.server_at_mut(master)?.process()?.kill9()?;
    std::fs::rename(&backup, &dump)?;
    Ok((master, other))
}

#[test]
fn a_backup_restored_on_the_master_does_not_replace_newer_data() {
    scenario(
        "a_backup_restored_on_the_master_does_not_replace_newer_data",
        ClusterOptions::down_after(10_000),
        |cluster| {
            let (old, _) = restore_backup(cluster)?;
            cluster.server_at_mut(old)?.restart()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            ensure!(keys(cluster, new)? == 2 * KEYS, "the backup won");
            cluster.wait_ready()?;
            wait_keys(cluster, old, 2 * KEYS)
        },
    );
}

/// Follows the procedure in `docs/OPERATIONS.md`.
#[test]
fn a_backup_is_restored_with_data_grace_0() {
    scenario(
        "a_backup_is_restored_with_data_grace_0",
        ClusterOptions::down_after(10_000),
        |cluster| {
            let grace = |cluster: &Cluster, ms: &str| -> Result<()> {
                let words = ["SENTINEL", "SET", GROUP, "data-grace", ms];
                let reply = cluster.node(0)?.command(&words)?;
                ensure!(reply.is_ok(), "{reply}");
                Ok(())
            };
            let (master, other) = restore_backup(cluster)?;
            grace(cluster, "0")?;
            cluster.server_at_mut(master)?.restart()?;
            wait_keys(cluster, other, KEYS)?;
            cluster.wait_ready()?;
            ensure!(cluster.master_port()? == master, "the master was replaced");
            grace(cluster, "30000")?;
            cluster.wait_recorded()?;
            holds_for("it stays like this", Duration::from_secs(5), || {
                ensure!(cluster.master_port()? == master && keys(cluster, other)? == KEYS);
                Ok(())
            })
        },
    );
}

/// Decisions after an outage rely on these positions. Nothing waits for their log entry, so its absence would go unnoticed.
#[test]
fn server_positions_are_recorded_in_the_log() {
    scenario(
        "server_positions_are_recorded_in_the_log",
        ClusterOptions::default(),
        |cluster| {
            let (master, ..) = fill_group(cluster, false)?;
            let admin = cluster.node(0)?.admin_port();
            let is_recorded = |keys: i64| {
                let lineage = get_json(admin, &format!("/v1/masters/{GROUP}"))?["lineage"].clone();
                let has_them =
                    |servers: &Vec<_>| servers.iter().all(|s: &serde_json::Value| s["keys"] == keys);
                ensure!(lineage["servers"].as_array().is_some_and(has_them), "{lineage}");
                Ok(())
            };
            // The change from empty to non-empty is recorded separately, so test later progress too.
            wait_for("the first keys are recorded", TIMEOUT, || is_recorded(KEYS))?;
            write(cluster, master, "later", KEYS)?;
            // Keep writing: the positions may have been recorded after the master's key count was read, but before a replica's.
            wait_for("the later ones are", 2 * TIMEOUT, || {
                exec(cluster, master, &["SET", "later:0", "again"])?;
                is_recorded(keys(cluster, master)?)
            })
        },
    );
}

/// A replication PING has 14 bytes, so one write in fourteen has the length of a whole number of PINGs.
#[test]
fn a_last_write_as_long_as_four_pings_is_kept() {
    scenario(
        "a_last_write_as_long_as_four_pings_is_kept",
        short_grace(),
        |cluster| {
            let (old, second, third) = fill_group(cluster, false)?;
            let nodes = cluster.stop_sentinels()?;
            write(cluster, old, "later", KEYS)?;
            for port in [second, third] {
                wait_keys(cluster, port, 2 * KEYS)?;
                save(cluster, port)?;
                cluster.server_at_mut(port)?.process()?.kill9()?;
            }
            exec(cluster, old, &["SET", "last", &"x".repeat(26)])?;
            save(cluster, old)?;
            cluster.server_at_mut(old)?.process()?.kill9()?;
            cluster.start_sentinels(&nodes)?;
            cluster.server_at_mut(second)?.restart()?;
            cluster.wait_new_master(old, TIMEOUT)?;
            cluster.server_at_mut(old)?.restart()?;
            wait_protected(cluster, old)?;
            wait_keys(cluster, old, 2 * KEYS + 1)
        },
    );
}

#[test]
fn a_master_that_was_not_waited_for_keeps_what_it_has() {
    let mut options = ClusterOptions::default();
    options.settings.extra = vec![format!("sentinel data-grace {GROUP} 3000")];
    scenario(
        "a_master_that_was_not_waited_for_keeps_what_it_has",
        options,
        |cluster| {
            let (old, second, third) = fill_group(cluster, true)?;
            for port in [old, second, third] {
                cluster.server_at_mut(port)?.process()?.kill9()?;
            }
            remove_snapshot(cluster, third)?;
            cluster.server_at_mut(third)?.restart()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            ensure!(new == third, "{new}");
            write(cluster, third, "new", KEYS)?;
            cluster.server_at_mut(old)?.restart()?;
            wait_for("an operator is asked", TIMEOUT, || {
                let is_protection =
                    |line: &String| line.contains("+data-held slave") && line.contains(&format!(":{old} "));
                let lines = cluster.node(0)?.log_messages()?;
                let others = cluster.node(1)?.log_messages()?;
                let third = cluster.node(2)?.log_messages()?;
                ensure!(
                    lines.iter().chain(&others).chain(&third).any(is_protection),
                    "nobody is"
                );
                Ok(())
            })?;
            wait_protected(cluster, old)?;
            holds_for("nothing is wiped", Duration::from_secs(8), || {
                ensure!(keys(cluster, old)? == KEYS);
                Ok(())
            })
        },
    );
}

/// Swaps the roles with Redis's own `FAILOVER` command while only one sentinel runs. Returns the other sentinels.
fn hand_over_without_a_majority(cluster: &mut Cluster, master: u16, replica: u16) -> Result<Vec<usize>> {
    let mut events = cluster.events()?;
    // Make the replica lag, so that the master waits for it.
    exec(cluster, replica, &["CLIENT", "PAUSE", "20000", "WRITE"])?;
    exec(cluster, master, &["SET", "last", "1"])?;
    exec(
        cluster,
        master,
        &["FAILOVER", "TO", "127.0.0.1", &replica.to_string()],
    )?;
    wait_for("the master hands over", TIMEOUT, || {
        let info = cluster.server_at(master)?.info("replication")?;
        ensure!(info["master_failover_state"] == "waiting-for-sync", "not yet");
        Ok(())
    })?;
    let others = vec![1, 2];
    for node in &others {
        cluster.node_mut(*node)?.process()?.kill9()?;
    }
    exec(cluster, replica, &["CLIENT", "UNPAUSE"])?;
    events.wait("the sentinel has seen the master turn", TIMEOUT, |event| {
        event.name == "-role-change" && event.payload.starts_with("master ") && event.node == 0
    })?;
    // The master demotes itself first, and then connects to the replica to promote it.
    wait_for("the replica is promoted", TIMEOUT, || {
        let role = cluster.server_at(replica)?.role()?;
        ensure!(role == "master", "it is a {role}");
        Ok(())
    })?;
    Ok(others)
}

#[test]
fn a_new_master_that_comes_back_with_less_before_the_switch_is_not_followed() {
    let options = ClusterOptions {
        replicas: 1,
        ..ClusterOptions::down_after(5_000)
    };
    let name = "a_new_master_that_comes_back_with_less_before_the_switch_is_not_followed";
    scenario(name, options, |cluster| {
        cluster.wait_ready()?;
        let master = cluster.master_port()?;
        let replica = cluster.ports_except(master)[0];
        write(cluster, master, "early", 10)?;
        wait_keys(cluster, replica, 10)?;
        cluster.wait_recorded()?;
        save(cluster, replica)?;
        write(cluster, master, "group", KEYS)?;
        wait_keys(cluster, replica, KEYS + 10)?;
        let others = hand_over_without_a_majority(cluster, master, replica)?;
        cluster.server_at_mut(replica)?.process()?.kill9()?;
        cluster.server_at_mut(replica)?.restart()?;
        wait_for("the executor has seen the restart", TIMEOUT, || {
            ensure!(cluster.node(0)?.log_count("+reboot")? > 0, "not yet");
            Ok(())
        })?;
        cluster.start_sentinels(&others)?;
        wait_keys(cluster, replica, KEYS + 11)?;
        wait_keys(cluster, master, KEYS + 11)
    });
}

/// The majority is lost between a promotion and its switch. The old master wakes, serves, and dies.
#[test]
fn a_promotion_that_another_replica_has_overtaken_is_not_switched_to() {
    let name = "a_promotion_that_another_replica_has_overtaken_is_not_switched_to";
    scenario(name, short_grace(), |cluster| {
        let (old, promoted, other) = fill_group(cluster, false)?;
        exec(cluster, promoted, &["CONFIG", "SET", "replica-priority", "1"])?;
        let failover_leader = cluster.raft_leader()?;
        let offline = (failover_leader + 1) % 3;
        cluster.node_mut(offline)?.process()?.kill9()?;
        let arm = ["SENTINEL", "SIMULATE-FAILURE", "crash-after-promotion"];
        cluster.node(failover_leader)?.command(&arm)?;
        cluster.server_at_mut(old)?.process()?.freeze()?;
        cluster.node_mut(failover_leader)?.process()?.wait_exit(TIMEOUT)?;
        cluster.server_at_mut(old)?.process()?.thaw()?;

        write(cluster, old, "later", KEYS)?;
        wait_keys(cluster, other, 2 * KEYS)?;
        ensure!(keys(cluster, promoted)? == KEYS, "{promoted} was not promoted");
        cluster.server_at_mut(old)?.process()?.kill9()?;
        cluster.start_sentinels(&[offline, failover_leader])?;
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        ensure!(new == other, "{new} is the master, and {other} has more");
        wait_keys(cluster, promoted, 2 * KEYS)
    });
}
