//! Tests failovers around servers that run, but are paused or need long to sync.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(40);

/// Its periodic `PING` still reaches the replicas, and must not count as data.
#[test]
fn a_master_that_has_paused_all_clients_is_replaced() {
    scenario(
        "a_master_that_has_paused_all_clients_is_replaced",
        ClusterOptions::down_after(3_000),
        |cluster| {
            let (old, master) = (cluster.master_port()?, cluster.master_server()?);
            master.expect_ok(&["CONFIG", "SET", "repl-ping-replica-period", "1"])?;
            master.expect_ok(&["CLIENT", "PAUSE", "120000"])?;
            cluster.wait_new_master(old, TIMEOUT).map(drop)
        },
    );
}

#[test]
fn parallel_syncs_holds_during_a_long_full_sync() {
    let mut options = ClusterOptions {
        replicas: 3,
        ..ClusterOptions::default()
    };
    options.settings.failover_timeout_ms = 180_000;
    scenario(
        "parallel_syncs_holds_during_a_long_full_sync",
        options,
        |cluster| {
            let old = cluster.master_port()?;
            for (option, value) in [
                ("repl-backlog-size", "16384"),
                ("rdb-key-save-delay", "100000"),
                ("replica-priority", "1"),
            ] {
                cluster.servers[1].expect_ok(&["CONFIG", "SET", option, value])?;
            }
            // Two replicas miss more than the backlog of the third holds. Its 160 keys then take 16 s to send.
            cluster.servers[2].process()?.freeze()?;
            cluster.servers[3].process()?.freeze()?;
            let mut master = cluster.servers[0].client()?;
            master.command(&["CLIENT", "KILL", "TYPE", "replica"])?;
            cluster.wait_attached_port(old, 1)?;
            for key in 0..160 {
                master.command(&["SET", &key.to_string(), &"x".repeat(4_000)])?;
            }
            wait_for("the third has all keys", TIMEOUT, || {
                ensure!(
                    cluster.servers[1].command(&["EXISTS", "159"])?.text()? == "1",
                    "not yet"
                );
                Ok(())
            })?;
            cluster.servers[0].kill()?;
            cluster.servers[2].process()?.thaw()?;
            cluster.servers[3].process()?.thaw()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            let has_repointed = |wanted: usize| -> Result<()> {
                let masters = cluster.servers[2..]
                    .iter()
                    .map(|replica| Ok(replica.info("replication")?["master_port"].clone()));
                let masters: Vec<String> = masters.collect::<Result<_>>()?;
                let count = masters.iter().filter(|port| **port == new.to_string()).count();
                ensure!(count == wanted, "{count} replicas are repointed");
                Ok(())
            };
            wait_for("the first sync starts", TIMEOUT, || has_repointed(1))?;
            holds_for("the second waits", Duration::from_secs(13), || has_repointed(1))?;
            wait_for("the second sync starts", TIMEOUT, || has_repointed(2))
        },
    );
}
