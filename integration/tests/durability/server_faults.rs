//! Under `durability sync`, crashes, partitions and restarts of servers must lose no confirmed write. The floor is the
//! recorded offset that a server must have reached to be promoted.

use anyhow::{Result, ensure};

use crate::barrier;
use crate::expect_closed;
use crate::group::{Group, with_sync};
use crate::network::{CLIENTS, SENTINELS};
use crate::{contains, wait, words};
use integration::harness::proxy::Proxy;

#[test]
fn a_killed_master_is_replaced() {
    with_sync(|group, [master, ..]| {
        group.kill(master)?;
        group.await_failover(master)?;
        group.start_parked(master)
    });
}

/// `replace` must leave the old master running as a master.
fn a_replaced_master_confirms_nothing(replace: impl Fn(&mut Group, usize) -> Result<()> + Sync) {
    with_sync(|group, [old, ..]| {
        let sentinel = crate::network::relay(group.sentinels[0].clone(), &group.delay)?;
        let stale = Proxy::start(&[sentinel.address()], "")?;
        stale.session()?;
        sentinel.cut(&[CLIENTS]);
        replace(group, old)?;
        let mut proxied = Vec::new();
        for line in ["SADD late 1", "SADD late 1", "SCARD late"] {
            let mut direct = group.world.servers[old].client()?;
            direct.command(&words(line))?.text()?;
            ensure!(!barrier(&mut direct)?, "the old master confirmed {line}");
            let mut client = stale.connect()?;
            client.send(&words(line))?;
            proxied.push(client);
        }
        proxied.iter_mut().try_for_each(expect_closed)
    });
}

#[test]
fn an_isolated_master_confirms_nothing() {
    a_replaced_master_confirms_nothing(|group, old| {
        group.isolate(&[old]);
        group.await_failover(old).map(drop)
    });
}

#[test]
fn a_suspended_master_confirms_nothing_when_it_wakes() {
    a_replaced_master_confirms_nothing(|group, old| {
        group.world.servers[old].process()?.freeze()?;
        group.relays[old].cut(&SENTINELS);
        group.await_failover(old)?;
        group.world.servers[old].process()?.thaw()
    });
}

#[test]
fn a_preferred_replica_that_lacks_a_write_is_passed_over() {
    with_sync(|group, [master, preferred, complete]| {
        group.server_cmd(preferred, "CONFIG SET replica-priority 1")?;
        group.cut(master, preferred);
        group.await_writes()?;
        group.kill(master)?;
        ensure!(group.await_failover(master)? == complete);
        group.start_parked(master)
    });
}

/// Restarts the master at once, from the files that `save` leaves.
fn a_stale_master_is_not_copied(options: &str, save: impl Fn(&Group, usize) -> Result<()> + Sync) {
    with_sync(|group, [master, ..]| {
        save(group, master)?;
        group.await_writes()?;
        group.kill(master)?;
        group.start(master, Some(master), options)?;
        group.await_failover(master).map(drop)
    });
}

#[test]
fn a_master_that_restarts_empty_is_not_copied() {
    a_stale_master_is_not_copied("--dbfilename absent.rdb", |_, _| Ok(()));
}

#[test]
fn a_master_that_restarts_from_a_snapshot_is_not_copied() {
    a_stale_master_is_not_copied("", |group, master| group.server_cmd(master, "SAVE").map(drop));
}

#[test]
fn a_master_that_restarts_from_an_append_only_file_is_not_copied() {
    a_stale_master_is_not_copied("--appendonly yes", |group, master| {
        group.server_cmd(master, "CONFIG SET appendonly yes")?;
        group.await_info(master, "aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0")?;
        group.await_writes()?;
        group.server_cmd(master, "CONFIG SET appendonly no").map(drop)
    });
}

#[test]
fn losing_both_copies_holds_the_failover_until_the_loss_is_accepted() {
    with_sync(|group, [master, behind, acknowledging]| {
        let early = group.confirmed();
        wait("the replica has the early writes", || {
            group.expect_writes(behind, &early)
        })?;
        group.cut(master, behind);
        group.await_writes()?;
        group.kill(acknowledging)?;
        group.kill(master)?;
        group.start_parked(acknowledging)?;
        group.expect_blocked(
            master,
            &format!("{} has restarted", group.relays[acknowledging].address()),
        )?;
        ensure!(group.sentinel_cmd("FAILOVER", "")?.error().is_some());
        group.sentinel_cmd("ACCEPT-LOSS", "")?.text()?;
        group.await_master(|new| new == behind)?;
        group.expect_writes(behind, &early)?;
        contains(
            group.expect_writes(behind, &group.confirmed()).unwrap_err(),
            "lacks confirmed writes",
        )?;
        contains(group.cli("audit")?.1.to_lowercase(), "loss")?;
        group.start_writers()?;
        group.start_parked(master)
    });
}

#[test]
fn a_master_isolated_with_one_replica_keeps_confirming() {
    with_sync(|group, [master, replica, _]| {
        group.isolate(&[master, replica]);
        group.expect_blocked(
            master,
            &format!("{} is unreachable", group.relays[replica].address()),
        )?;
        group.await_writes()
    });
}

#[test]
fn a_replica_below_the_floor_is_not_promoted() {
    with_sync(|group, [old, behind, new]| {
        group.cut(behind, old);
        group.cut(behind, new);
        group.await_writes()?;
        group.kill(old)?;
        group.await_master(|master| master == new)?;
        group.server_cmd(new, "SAVE")?;
        group.kill(new)?;
        group.expect_blocked(new, "has reached offset")?;
        // The snapshot is at the floor, so restarting from it unblocks the failover.
        group.start_parked(new)?;
        group.start_parked(old)
    });
}

#[test]
fn the_higher_offset_of_a_diverged_server_does_not_win() {
    with_sync(|group, [diverged, ..]| {
        group.isolate(&[diverged]);
        group.server_cmd(diverged, "CONFIG SET replica-priority 1")?;
        group.server_cmd(diverged, &format!("SET unconfirmed {}", "x".repeat(1 << 20)))?;
        let second = group.await_failover(diverged)?;
        group.kill(second)?;
        group.relays[diverged].heal();
        ensure!(group.await_master(|master| master != second)? != diverged);
        group.start_parked(second)
    });
}

#[test]
fn a_replica_keeps_its_data_when_the_master_dies_during_a_full_copy() {
    with_sync(|group, [master, copying, complete]| {
        let early = group.confirmed();
        wait("the replica has the early writes", || {
            group.expect_writes(copying, &early)
        })?;
        group.cut(copying, master);
        group.cut(copying, complete);
        group.server_cmd(master, "CLIENT KILL TYPE replica")?;
        group.await_writes()?;
        group.server_cmd(
            master,
            "CONFIG SET repl-backlog-size 16384 rdbcompression no rdb-key-save-delay 200000",
        )?;
        for key in 0..100 {
            group.server_cmd(master, &format!("SET {key} {}", "x".repeat(20_000)))?;
        }
        group.await_writes()?;
        group.relays[master].heal();
        group.await_info(copying, "master_sync_in_progress:1")?;
        group.kill(master)?;
        group.await_master(|new| new == complete)?;
        // Retry, because reconfiguring the replica closes its connections. It is still cut off, so it cannot have resynced.
        wait("the replica has kept the early writes", || {
            group.expect_writes(copying, &early)
        })?;
        group.start_parked(master)
    });
}
