//! Tests maintenance under `durability sync`: switchovers, replacing a replica, and restarting the sentinels.
//! The ledger is the replicated record of which replicas may have confirmed a write.

use anyhow::ensure;
use integration::harness::{daemon::Daemon, sentinel::GROUP};

use crate::group::with_sync;
use crate::{contains, wait};

#[test]
fn every_kind_of_switchover_works() {
    with_sync(|group, [master, first, second]| {
        group.expect_cli(
            &format!("failover {GROUP} --to {}", group.relays[first].address()),
            0,
            "",
        )?;
        ensure!(group.await_failover(master)? == first);
        for next in [second, master] {
            group.recover()?;
            group.switch_to(next)?;
        }
        group.recover()?;
        contains(group.sentinel_cmd("FAILOVER", "COORDINATED")?, "OK")?;
        group.await_failover(master).map(drop)
    });
}

#[test]
fn a_missing_replica_is_reported() {
    with_sync(|group, [master, replica, _]| {
        let address = group.relays[replica].address();
        group.expect_cli("why", 0, "the guarantee holds")?;
        group.kill(replica)?;
        group.await_state("degraded")?;
        contains(&group.why(0)?["remarks"], "sync-degraded")?;
        for command in ["why", "check"] {
            wait("the remedy is shown", || {
                let (status, text) = group.cli(command)?;
                ensure!(status != 0, "{command} reports no problem: {text}");
                ensure!(!text.contains("RESET"), "{text}");
                contains(text, "declare-destroyed")
            })?;
        }
        group.sentinel_cmd("RESET", "")?.text()?;
        contains(&group.why(0)?["durability"]["sync_replicas"], &address)?;

        group.await_writes()?;
        ensure!(group.master()? == master);
        group.expect_cli(&format!("boot-role {address}"), 0, "replicaof 127.0.0.1 0")?;
        group.start_parked(replica)
    });
}

#[test]
fn a_destroyed_replica_is_replaced_at_another_address() {
    with_sync(|group, [master, replica, _]| {
        ensure!(
            group
                .sentinel_cmd("DECLARE-DESTROYED", &group.host_port(replica))?
                .error()
                .is_some()
        );
        group.kill(replica)?;
        let declare = format!("declare-destroyed {GROUP} {}", group.relays[replica].address());
        wait("the declaration is accepted", || {
            group.expect_cli(&declare, 0, "")
        })?;
        wait("the replica is released", || {
            contains(group.why(0)?, "fewer than two sync replicas")
        })?;
        // The new server has index 3, so it starts as a replica of itself, which parks it.
        group.add_server(Some(3))?;
        group.expect_cli(
            &format!("add-replica {GROUP} {}", group.relays[3].address()),
            0,
            "",
        )?;
        group.recover()?;
        group.kill(master)?;
        group.await_failover(master)?;
        group.start_parked(master)
    });
}

#[test]
fn the_ledger_survives_a_restart_of_all_sentinels() {
    with_sync(|group, [old, master, replica]| {
        group.switch_to(master)?;
        group.recover()?;
        let before = group.why(0)?["durability"].clone();
        ensure!(before["floor"].as_u64() > Some(0));
        group.world.nodes.iter_mut().try_for_each(Daemon::kill)?;
        group.cut(master, old);
        group.await_writes()?;
        group.kill(master)?;
        group.isolate(&[replica]);
        group.world.start_nodes(&[0, 1, 2])?;
        group.expect_blocked(master, &group.relays[replica].address())?;
        for field in ["floor", "sync_replicas"] {
            ensure!(group.why(0)?["durability"][field] == before[field]);
        }
        group.relays[replica].heal();
        ensure!(group.await_failover(master)? == replica);
        group.start_parked(master)
    });
}

#[test]
fn replicas_do_not_wait_for_an_old_master_that_cannot_synchronise() {
    crate::group::with_async(|group| {
        group.await_ready()?;
        group.server_cmd(0, "CONFIG SET masterauth wrong")?;
        group.sentinel_cmd("SET", "failover-timeout 180000")?.text()?;
        group.switch_to(1)?;
        group.world.wait_attached(1, 1)?;
        let has_timed_out = group
            .world
            .nodes
            .iter()
            .any(|node| node.logged("-slave-reconf-sent-timeout") > 0);
        ensure!(
            !has_timed_out,
            "the replica was attached only after the old master's turn had expired"
        );
        Ok(())
    });
}
