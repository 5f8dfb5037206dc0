//! A master that restarts within 100 ms, empty or from an older snapshot, overwrites its replicas at their next full sync.
//! That takes 5 s by default, or milliseconds with disk-based or undelayed replication. The sentinels must promote a
//! replica first whenever there is time to.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::data::{keys, remove_snapshot, save, wait_keys, write};
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, runs, scenario};

const TIMEOUT: Duration = Duration::from_secs(40);
const KEYS: i64 = 100;

/// The master's full sync settings.
#[derive(Clone, Copy, Debug)]
struct SyncSettings {
    name: &'static str,
    diskless: &'static str,
    delay_s: &'static str,
    /// The sync starts late enough that the sentinels always win the race.
    is_slow: bool,
}

const SYNCS: [SyncSettings; 3] = [
    SyncSettings {
        name: "diskless, 5 s delay",
        diskless: "yes",
        delay_s: "5",
        is_slow: true,
    },
    SyncSettings {
        name: "diskless, no delay",
        diskless: "yes",
        delay_s: "0",
        is_slow: false,
    },
    SyncSettings {
        name: "over the disk",
        diskless: "no",
        delay_s: "5",
        is_slow: false,
    },
];

#[test]
fn replicas_keep_their_keys_if_there_is_time_to_fail_over() {
    scenario(
        "replicas_keep_their_keys_if_there_is_time_to_fail_over",
        ClusterOptions::down_after(5_000),
        |cluster| {
            let mut round = 0;
            for sync in SYNCS {
                for server in &cluster.servers {
                    for (key, value) in [
                        ("repl-diskless-sync", sync.diskless),
                        ("repl-diskless-sync-delay", sync.delay_s),
                    ] {
                        ensure!(server.command(&["CONFIG", "SET", key, value])?.is_ok());
                    }
                    ensure!(server.command(&["CONFIG", "REWRITE"])?.is_ok());
                }
                for is_empty in [true, false] {
                    let how = if is_empty {
                        "empty"
                    } else {
                        "with an older snapshot"
                    };
                    // Where the replicas copy at once, the race can be lost. They get a second round in which they reconnect late.
                    let rounds = (0..runs(1, 20))
                        .map(|_| false)
                        .chain((!sync.is_slow).then_some(true));
                    for is_late in rounds {
                        let case = format!("{}, {how}, replicas late: {is_late}", sync.name);
                        let kept = restart(cluster, is_empty, is_late, &mut round).context(case.clone())?;
                        println!("{case}: data kept: {kept}");
                        ensure!(kept || !sync.is_slow && !is_late, "{case}: data was lost");
                    }
                }
            }
            Ok(())
        },
    );
}

/// With a wrong password, replicas keep an established link but cannot make a new one.
fn set_masterauth(cluster: &Cluster, ports: &[u16], password: &str) -> Result<()> {
    for port in ports {
        let server = cluster.server_at(*port)?;
        ensure!(
            server
                .command(&["CONFIG", "SET", "masterauth", password])?
                .is_ok()
        );
    }
    Ok(())
}

/// Returns whether all data survived. If not, the group must hold exactly what the master loaded.
/// The master restarts empty or from an older snapshot. With `is_late`, its replicas cannot reconnect until it is replaced.
fn restart(cluster: &mut Cluster, is_empty: bool, is_late: bool, round: &mut i64) -> Result<bool> {
    cluster.wait_ready()?;
    let old = cluster.master_port()?;
    let before = keys(cluster, old)?;
    let prefixes = [format!("{round}:a"), format!("{round}:b")];
    *round += 1;
    let [first, second] = &prefixes;
    write(cluster, old, first, KEYS)?;
    if !is_empty {
        save(cluster, old)?;
    }
    write(cluster, old, second, KEYS)?;
    let all = before + 2 * KEYS;
    for port in cluster.ports_except(old) {
        wait_keys(cluster, port, all)?;
    }
    cluster.wait_recorded()?;
    let replicas = cluster.ports_except(old);
    if is_late {
        set_masterauth(cluster, &replicas, "wrong")?;
    }
    cluster.server_at_mut(old)?.process()?.kill9()?;
    if is_empty {
        remove_snapshot(cluster, old)?;
    }
    cluster.server_at_mut(old)?.restart()?;
    if is_late {
        cluster.wait_new_master(old, TIMEOUT)?;
        set_masterauth(cluster, &replicas, "")?;
        for port in replicas {
            ensure!(cluster.server_at(port)?.command(&["CONFIG", "REWRITE"])?.is_ok());
        }
    }
    wait_for("all have the same data again", TIMEOUT, || {
        let master = cluster.master_server()?;
        let info = master.info("replication")?;
        ensure!(info.get("role").is_some_and(|role| role == "master"), "no master");
        ensure!(
            info.get("connected_slaves").is_some_and(|count| count == "2"),
            "not all are attached"
        );
        let key_count = keys(cluster, master.port())?;
        for port in cluster.ports_except(master.port()) {
            ensure!(keys(cluster, port)? == key_count, "{port} holds something else");
        }
        Ok(())
    })?;
    let key_count = keys(cluster, cluster.master_port()?)?;
    holds_for("the master keeps what it has", Duration::from_millis(500), || {
        let now = keys(cluster, cluster.master_port()?)?;
        ensure!(now >= key_count, "{now} keys, were {key_count}");
        Ok(())
    })?;
    let loaded = if is_empty { 0 } else { before + KEYS };
    ensure!(
        key_count == all || key_count == loaded,
        "{key_count} keys: neither all {all}, nor the {loaded} that the master loaded"
    );
    Ok(key_count == all)
}
