//! A master that is started again within 100 ms, empty or with an older snapshot, wipes its replicas as soon as they have
//! copied it: after 5 s by default, after some milliseconds with snapshots over the disk or without a delay. One of the
//! replicas is promoted before, where that can be done at all.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::data::{holds, keys, remove_snapshot, save, write};
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, ClusterOptions, runs, scenario};

const PATIENCE: Duration = Duration::from_secs(40);
const KEYS: i64 = 100;

/// How a master feeds its replicas.
#[derive(Clone, Copy, Debug)]
struct Sync {
    name: &'static str,
    diskless: &'static str,
    delay_s: &'static str,
    /// There is time enough, always.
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
fn replicas_keep_their_keys_as_often_as_there_is_time() {
    scenario(
        "replicas_keep_their_keys_as_often_as_there_is_time",
        ClusterOptions::down_after(5_000),
        |cluster| {
            let mut written = 0;
            for sync in SYNCS {
                for server in &cluster.servers {
                    let mut client = server.client()?;
                    for (key, value) in [
                        ("repl-diskless-sync", sync.diskless),
                        ("repl-diskless-sync-delay", sync.delay_s),
                    ] {
                        ensure!(client.command(&["CONFIG", "SET", key, value])?.is_ok());
                    }
                    ensure!(client.command(&["CONFIG", "REWRITE"])?.is_ok());
                }
                for is_empty in [true, false] {
                    let (mut kept, rounds) = (0, runs(1, 20));
                    for round in 0..rounds {
                        let told = || format!("{}, empty {is_empty}, round {round}", sync.name);
                        kept += usize::from(restart(cluster, is_empty, &mut written).with_context(told)?);
                    }
                    let how = if is_empty {
                        "empty"
                    } else {
                        "with an older snapshot"
                    };
                    println!(
                        "{}: a master comes back {how}: {kept} of {rounds} kept the data",
                        sync.name
                    );
                    ensure!(
                        !sync.is_slow || kept == rounds,
                        "{}: {how}: {kept} of {rounds}",
                        sync.name
                    );
                }
            }
            Ok(())
        },
    );
}

/// Whether the data survived.
fn restart(cluster: &mut Cluster, is_empty: bool, written: &mut i64) -> Result<bool> {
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
    cluster.server_at_mut(old)?.process()?.kill9()?;
    if is_empty {
        remove_snapshot(cluster, old)?;
    }
    cluster.server_at_mut(old)?.restart()?;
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
    Ok(keys(cluster, cluster.master_port()?)? == all)
}
