//! Tests that `durability sync` keeps confirmed writes through dead replicas, `accept-loss` and mixed server versions.
//! A stray is a replica that was dropped while unreachable, and may still be attached to a former master.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::sentinel::GROUP;
use integration::harness::wait::holds_for;

use crate::group::{Group, with_servers, with_sync};
use crate::network::SENTINELS;
use crate::{contains, wait};

fn with_four_servers(test: impl Fn(&mut Group) -> Result<()> + Sync) {
    with_servers(|group| {
        group.add_server(Some(0))?;
        group.world.wait_attached(0, 3)?;
        group.start_under_writes()?;
        test(group)
    });
}

#[test]
fn a_switchover_drops_a_dead_replica() {
    with_four_servers(|group| {
        group.kill(3)?;
        wait("why names the remedy", || {
            contains(group.why(0)?, "drop it with a switchover")
        })?;
        group.switch_to(1)?;
        group.recover()?;
        // Server 0 has a stray (the dead server 3), so server 2 takes over. The stray does not block the failover.
        group.kill(1)?;
        ensure!(group.await_failover(1)? == 2);
        group.start_parked(1)?;
        group.start_parked(3)?;
        group.recover()
    });
}

#[test]
fn a_stray_is_a_sync_replica_again_when_its_master_is_promoted() {
    with_four_servers(|group| {
        let stray = group.relays[3].address();
        let is_enrolled = |group: &Group| {
            Ok::<_, anyhow::Error>(contains(&group.why(0)?["durability"]["sync_replicas"], &stray).is_ok())
        };
        group.relays[3].cut(&SENTINELS);
        wait("the replica is missed", || {
            contains(group.why(0)?, "drop it with a switchover")
        })?;
        group.switch_to(1)?;
        group.await_writes()?;
        group.await_state("healthy")?;
        ensure!(!is_enrolled(group)?);
        group.switch_to(0)?;
        group.await_writes()?;
        ensure!(is_enrolled(group)?);
        group.recover()
    });
}

#[test]
fn writes_after_an_override_are_guaranteed_again() {
    with_sync(|group, [master, isolated, lagging]| {
        let unreachable = format!("{} is unreachable", group.relays[isolated].address());
        group.isolate(&[isolated]);
        group.restart_from_snapshot(master)?;
        group.expect_blocked(master, &unreachable)?;
        group
            .sentinel_cmd("ACCEPT-LOSS", &group.host_port(master))?
            .text()?;
        group.world.wait_attached(master, 1)?;
        // The isolated replica reaches the master again, but not the sentinels, and becomes the only one that acknowledges.
        group.relays[master].heal();
        group.world.wait_attached(master, 2)?;
        group.cut(master, lagging);
        group.start_writers()?;
        // A master without a backlog takes an unrelated ID when its first replica attaches. The floor is 0 once the log has that.
        let former_id = group.world.servers[master].info("replication")?["master_replid2"].clone();
        wait("the log has the master's ID", || {
            ensure!(
                former_id != "0".repeat(40) || group.why(0)?["durability"]["floor"] == 0,
                "not yet"
            );
            Ok(())
        })?;
        group.kill(master)?;
        group.expect_blocked(master, &unreachable)?;
        group.relays[isolated].heal();
        ensure!(group.await_failover(master)? == isolated);
        group.start_parked(master)
    });
}

/// Restarts all servers. Only server 0 has the new value of `key`.
fn restart_with_one_longer_aof(group: &mut Group) -> Result<()> {
    group.start_sentinels("sync")?;
    group.await_state("healthy")?;
    group.server_cmd(0, "SET key old")?;
    for server in 0..3 {
        wait("the key is replicated", || {
            contains(group.server_cmd(server, "GET key")?, "old")
        })?;
        group.server_cmd(server, "CONFIG SET appendfsync always appendonly yes")?;
        group.await_info(server, "aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0")?;
    }
    group.cut(0, 1);
    group.cut(0, 2);
    group.server_cmd(0, "SET key new")?;
    (0..3).try_for_each(|server| group.kill(server))?;
    (0..3).try_for_each(|server| group.start(server, Some(server), "--appendonly yes"))?;
    group.expect_blocked(0, "has restarted")
}

#[test]
fn accept_loss_sets_aside_what_it_gives_up() {
    with_servers(|group| {
        restart_with_one_longer_aof(group)?;
        group.await_state("held")?;
        group.sentinel_cmd("ACCEPT-LOSS", &group.host_port(1))?.text()?;
        group.recover()?;
        contains(group.server_cmd(1, "GET key")?, "old")?;
        let (_, copies) = group.cli(&format!("set-aside {GROUP}"))?;
        let last = group.relays[0].address();
        ensure!(
            (copies.lines()).any(|line| line.contains(&last) && line.contains("snapshot")),
            "{copies}"
        );
        Ok(())
    });
}

#[test]
fn accept_loss_keeps_the_last_master_when_offsets_are_lost() {
    with_servers(|group| {
        restart_with_one_longer_aof(group)?;
        let last = group.relays[0].address();
        let (_, predicted) = group.cli(&format!("accept-loss {GROUP} --dry-run"))?;
        group.await_state("held")?;
        let (_, done) = group.cli(&format!("accept-loss {GROUP}"))?;
        group.recover()?;
        let master = group.master()?;
        contains(group.server_cmd(master, "GET key")?, "new")?;
        contains(predicted, &format!("The data of {last} would be kept"))?;
        contains(done, &format!("Chose {last}"))
    });
}

#[test]
fn a_replica_that_was_removed_right_after_its_death_does_not_return() {
    crate::group::with_async(|group| {
        for (replica, verb, left) in [(2, "DECLARE-DESTROYED", "slaves=1"), (1, "RESET", "slaves=0")] {
            group.kill(replica)?;
            let address = if verb == "RESET" {
                String::new()
            } else {
                group.host_port(replica)
            };
            wait("the removal is accepted", || {
                group.sentinel_cmd(verb, &address)?.text()
            })?;
            holds_for("it stays removed", Duration::from_secs(3), || {
                group.world.nodes[0].check_info(GROUP, left)
            })?;
        }
        Ok(())
    });
}

#[test]
fn a_restarted_master_serves_again_although_it_may_not_be_replaced() {
    with_sync(|group, [master, ..]| {
        let downtime = |time| format!("downtime {} {time}", group.relays[master].address());
        for [on, off] in [
            [downtime("10m"), downtime("0")],
            ["no", "yes"].map(|word| format!("set {GROUP} auto-failover={word}")),
        ] {
            wait("the change is accepted", || group.expect_cli(&on, 0, ""))?;
            group.restart_from_snapshot(master)?;
            group.recover()?;
            ensure!(group.master()? == master);
            group.expect_cli(&off, 0, "")?;
        }
        Ok(())
    });
}

/// The path of a server that `tools/install-servers` installed.
fn version(name: &str) -> PathBuf {
    let program =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../target/servers/{name}/bin/redis-server"));
    assert!(program.is_file(), "run tools/install-servers first");
    program
}

/// Servers 0 and 1 are upgraded, and 0 is the master. Server 2 still runs Redis 7.0, and has the best priority.
fn during_an_upgrade(newer: &str, test: impl Fn(&mut Group) -> Result<()> + Sync) {
    crate::group::with_program(&version("redis-7.0"), &|group| {
        group.start_under_writes()?;
        group.server_program = version(newer);
        for server in [1, 0] {
            if server == 0 {
                group.switch_to(1)?;
                group.recover()?;
            }
            group.restart_from_snapshot(server)?;
            group.recover()?;
        }
        group.switch_to(0)?;
        group.recover()?;
        group.server_cmd(2, "CONFIG SET replica-priority 1")?;
        test(group)
    });
}

#[test]
#[ignore = "needs tools/install-servers; make upgrade-test runs it"]
fn mixed_versions_never_promote_a_replica_that_could_not_load() {
    for newer in ["redis-8", "valkey-9"] {
        during_an_upgrade(newer, |group| {
            group.kill(1)?;
            wait("the other replica is gone", || {
                group
                    .sentinel_cmd("DECLARE-DESTROYED", &group.host_port(1))?
                    .text()
            })?;
            wait("it is released", || {
                contains(group.why(0)?, "fewer than two sync replicas")
            })?;
            // The old replica needs a full copy, flushes, and cannot read the snapshot.
            group.server_cmd(0, "CLIENT PAUSE 60000 WRITE")?;
            group.server_cmd(0, "CONFIG SET repl-ping-replica-period 3600")?;
            let confirmed = group.confirmed();
            group.server_cmd(0, "DEBUG CHANGE-REPL-ID")?;
            group.server_cmd(0, "CLIENT KILL TYPE replica")?;
            wait("the old replica is empty", || {
                ensure!(group.server_cmd(2, "DBSIZE")? == "0");
                Ok(())
            })?;
            group.restart_from_snapshot(0)?;
            let master = wait("a master serves", || {
                let master = group.master()?;
                ensure!(group.world.servers[master].role()? == "master");
                Ok(master)
            })?;
            group.expect_writes(master, &confirmed)
        });
    }
}

#[test]
#[ignore = "needs tools/install-servers; make upgrade-test runs it"]
fn mixed_versions_report_and_pass_over_a_replica_that_could_not_apply_a_write() {
    for (newer, write) in [
        ("redis-8", "HINCRBYFLOAT hash field 1.5"),
        ("valkey-9", "HSETEX hash EX 600 FIELDS 1 field 1.5"),
    ] {
        during_an_upgrade(newer, |group| {
            group.server_cmd(0, write)?;
            group.await_state("void")?;
            contains(group.why(0)?, "could not apply")?;
            group.kill(0)?;
            ensure!(group.await_master(|master| master != 0)? == 1);
            contains(group.server_cmd(1, "HGET hash field")?, "1.5")
        });
    }
}

#[test]
#[ignore = "needs tools/install-servers; make upgrade-test runs it"]
fn mixed_versions_the_manuals_upgrade_loses_nothing() {
    for newer in ["redis-8", "valkey-9"] {
        crate::group::with_program(&version("redis-7.0"), &|group| {
            group.start_under_writes()?;
            group.server_program = version(newer);
            for server in [1, 2, 0] {
                if server == 0 {
                    group.expect_cli(&format!("failover {GROUP}"), 0, "")?;
                }
                group.restart_from_snapshot(server)?;
                group.recover()?;
            }
            let master = group.master()?;
            group.kill(master)?;
            group.await_failover(master).map(drop)
        });
    }
}
