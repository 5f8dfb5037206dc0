//! A master that restarts within 100 ms, empty or from an older snapshot, overwrites its replicas at their next full sync.
//! That takes 5 s by default, or milliseconds with disk-based or undelayed replication. The sentinels must promote a
//! replica first whenever there is time to.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::data::{holds, keys, remove_snapshot, save, write};
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, runs, scenario};

const PATIENCE: Duration = Duration::from_secs(40);
const KEYS: i64 = 100;

/// The master's full sync settings.
#[derive(Clone, Copy, Debug)]
struct Sync {
    name: &'static str,
    diskless: &'static str,
    delay_s: &'static str,
    /// The sync starts late enough that the sentinels always win the race.
    is_slow: bool,
}

const SYNCS: [Sync; 3] = [
    Sync {
        name: "diskless, 5 s delay",
        diskless: "yes",
        delay_s: "5",
        is_slow: true,
    },
    Sync {
        name: "diskless, no delay",
        diskless: "yes",
        delay_s: "0",
        is_slow: false,
    },
    Sync {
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
            let mut written = 0;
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
                        let kept = restart(cluster, is_empty, is_late, &mut written).context(case.clone())?;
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
fn restart(cluster: &mut Cluster, is_empty: bool, is_late: bool, written: &mut i64) -> Result<bool> {
    cluster.wait_ready()?;
    let old = cluster.master_port()?;
    let before = keys(cluster, old)?;
    let prefixes = [format!("{written}:a"), format!("{written}:b")];
    *written += 1;
    let [first, second] = &prefixes;
    write(cluster, old, first, KEYS)?;
    if !is_empty {
        save(cluster, old)?;
    }
    write(cluster, old, second, KEYS)?;
    let all = before + 2 * KEYS;
    for port in cluster.ports_but(old) {
        holds(cluster, port, all)?;
    }
    cluster.recorded()?;
    let replicas = cluster.ports_but(old);
    if is_late {
        set_masterauth(cluster, &replicas, "wrong")?;
    }
    cluster.server_at_mut(old)?.process()?.kill9()?;
    if is_empty {
        remove_snapshot(cluster, old)?;
    }
    cluster.server_at_mut(old)?.restart()?;
    if is_late {
        cluster.wait_new_master(old, PATIENCE)?;
        set_masterauth(cluster, &replicas, "")?;
        for port in replicas {
            ensure!(cluster.server_at(port)?.command(&["CONFIG", "REWRITE"])?.is_ok());
        }
    }
    wait_for("all have the same data again", PATIENCE, || {
        let master = cluster.master_server()?;
        let info = master.info("replication")?;
        ensure!(info.get("role").is_some_and(|role| role == "master"), "no master");
        ensure!(
            info.get("connected_slaves").is_some_and(|count| count == "2"),
            "not all are attached"
        );
        let held = keys(cluster, master.port())?;
        for port in cluster.ports_but(master.port()) {
            ensure!(keys(cluster, port)? == held, "{port} holds something else");
        }
        Ok(())
    })?;
    let held = keys(cluster, cluster.master_port()?)?;
    holds_for("the master keeps what it has", Duration::from_millis(500), || {
        let now = keys(cluster, cluster.master_port()?)?;
        ensure!(now >= held, "{now} keys, were {held}");
        Ok(())
    })?;
    let loaded = if is_empty { 0 } else { before + KEYS };
    ensure!(
        held == all || held == loaded,
        "{held} keys: neither all {all}, nor the {loaded} that the master loaded"
    );
    Ok(held == all)
}
