//! Defines the operations of the parity scenarios: crashes, restarts, upgrades, restores and operator commands.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use std::time::Instant;

use anyhow::{Result, ensure};

use super::stalls::stall;
use super::topology::{ALL, OUTSIDER, Persistence, Topology};
use crate::harness::time::{now, pause_ms};

pub(super) type Operation = fn(&mut Topology) -> Result<()>;

/// Operations that the random mode chains. Each leaves all processes running.
pub(super) const ORDINARY: [(&str, Operation); 14] = [
    ("master crashes", crash_master),
    ("master restarts", restart_master),
    ("master hangs", hang_master),
    ("master loses its volume", replace_master_volume),
    ("replica restarts as a master", restart_replica_as_master),
    ("replica loses its volume", replace_replica_volume),
    ("rolling restart", rolling_restart),
    ("SENTINEL FAILOVER", sentinel_failover),
    ("FAILOVER on the master", server_failover),
    ("accidental promotion", accidental_promotion),
    ("chained replica", chain_replicas),
    ("SENTINEL RESET", reset_sentinels),
    ("sentinels restart", restart_sentinels),
    ("everything restarts", restart_everything),
];

pub fn crash_master(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    d.kill(master)?;
    d.await_failover(master);
    d.start_server(master)
}

pub(super) fn restart_master(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    d.stop(master)?;
    let restarted = crate::harness::time::now();
    d.start_server(master)?;
    d.await_stable();
    if d.master().is_ok_and(|current| current != master) {
        d.replaced_restarts.push(restarted);
    }
    Ok(())
}

pub(super) fn hang_master(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    d.process(master)?.freeze()?;
    d.await_failover(master);
    d.process(master)?.thaw()
}

/// Blocks the master with a Lua script. `SCRIPT KILL` cannot stop it, because it has already written.
pub(super) fn run_endless_script(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    let mut client = d.connect(master)?;
    client.send(&["EVAL", "redis.call('set', 'x', 1) while true do end", "0"])?;
    d.await_failover(master);
    d.kill(master)?;
    d.start_server(master)
}

pub(super) fn restart_master_stale(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    d.exec(master, &["SAVE"])?;
    d.await_stable();
    d.kill(master)?;
    d.start_server(master)
}

pub(super) fn replace_master_volume(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    d.kill(master)?;
    d.wipe(master)?;
    d.start_from_template(master, None)
}

pub(super) fn replace_replica_volume(d: &mut Topology) -> Result<()> {
    let [master, replica, _] = d.roles()?;
    d.kill(replica)?;
    d.wipe(replica)?;
    d.start_from_template(replica, Some(master))
}

pub(super) fn restart_replica_as_master(d: &mut Topology) -> Result<()> {
    let [_, replica, _] = d.roles()?;
    d.stop(replica)?;
    d.start_from_template(replica, None)
}

pub(super) fn crash_loop(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    d.stop(master)?;
    d.await_failover(master);
    for _ in 0..3 {
        d.start_from_template(master, None)?;
        d.stop(master)?;
    }
    d.start_from_template(master, None)
}

pub(super) fn upgrade_master_to_valkey(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    d.stop(master)?;
    d.await_failover(master);
    d.setup.server = Some("valkey-9");
    d.start_server(master)
}

pub(super) fn rolling_restart(d: &mut Topology) -> Result<()> {
    for server in d.roles()?.into_iter().rev() {
        if server == d.master()? {
            sentinel_failover(d)?;
        }
        d.stop(server)?;
        d.start_from_template(server, Some(d.master()?))?;
        d.await_stable();
    }
    Ok(())
}

pub(super) fn rolling_upgrade(d: &mut Topology) -> Result<()> {
    d.setup.server = Some("redis-8");
    rolling_restart(d)
}

/// Reruns configuration management after a failover. Its inventory still names the first server as the master.
pub(super) fn rerun_playbook(d: &mut Topology) -> Result<()> {
    crash_master(d)?;
    for server in ALL {
        d.await_stable();
        d.stop(server)?;
        d.start_from_template(server, (server > 0).then_some(0))?;
    }
    Ok(())
}

/// Asks a follower if there is one, because it needs more round trips than the Raft leader.
pub(super) fn request_failover(d: &Topology) -> Result<()> {
    d.wait("the failover is accepted", || {
        d.sentinel_command(d.follower()?, "FAILOVER", &[])
    })
}

pub fn sentinel_failover(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    request_failover(d)?;
    d.await_failover(master);
    Ok(())
}

/// The request is made once, and must be accepted.
fn failover_while_stalled(d: &mut Topology, servers: &[usize]) -> Result<()> {
    let master = d.master()?;
    servers
        .iter()
        .try_for_each(|server| stall(&d.network, *server, 3_000))?;
    d.sentinel_command(d.follower()?, "FAILOVER", &[])?;
    d.await_failover(master);
    Ok(())
}

pub fn failover_while_replicas_stall(d: &mut Topology) -> Result<()> {
    failover_while_stalled(d, &d.roles()?[1..])
}

pub(super) fn failover_while_master_stalls(d: &mut Topology) -> Result<()> {
    failover_while_stalled(d, &[d.master()?])
}

/// Returns the sentinel that was killed, and when. If a disk hangs, its sentinel dies instead, so that a majority remains.
pub(super) fn kill_master_and_raft_leader(d: &mut Topology) -> Result<(usize, Instant)> {
    let (master, sentinel) = (d.master()?, d.hung.take().unwrap_or_else(|| d.raft_leader()));
    let killed = now();
    d.kill_sentinels(&[sentinel]);
    d.kill(master)?;
    Ok((sentinel, killed))
}

pub fn crash_master_and_raft_leader(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    let (sentinel, _) = kill_master_and_raft_leader(d)?;
    d.await_failover(master);
    d.start_sentinel(sentinel)?;
    d.start_server(master)
}

pub(super) fn server_failover(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    d.exec(master, &["FAILOVER"])?;
    d.await_failover(master);
    Ok(())
}

pub(super) fn stuck_server_failover(d: &mut Topology) -> Result<()> {
    let [master, replica, _] = d.roles()?;
    d.process(replica)?.freeze()?;
    d.exec(master, &["SET", "unreplicated", "1"])?;
    d.exec(
        master,
        &["FAILOVER", "TO", &d.network.host(replica), &d.network.port()],
    )?;
    d.kill(replica)?;
    // The operator needs a moment to notice.
    pause_ms(3_000);
    sentinel_failover(d)?;
    d.start_server(replica)
}

pub(super) fn manual_switchover(d: &mut Topology) -> Result<()> {
    let [master, new, other] = d.roles()?;
    d.exec(new, &["REPLICAOF", "NO", "ONE"])?;
    d.replicate(master, new)?;
    d.replicate(other, new)
}

pub(super) fn accidental_promotion(d: &mut Topology) -> Result<()> {
    d.exec(d.roles()?[1], &["REPLICAOF", "NO", "ONE"])
}

pub(super) fn promotion_with_writes(d: &mut Topology) -> Result<()> {
    accidental_promotion(d)?;
    d.exec(d.roles()?[1], &["SET", "only-here", "1"])
}

pub(super) fn chain_replicas(d: &mut Topology) -> Result<()> {
    let [_, one, other] = d.roles()?;
    d.replicate(other, one)
}

pub(super) fn reset_sentinels(d: &mut Topology) -> Result<()> {
    ALL.into_iter()
        .try_for_each(|sentinel| d.network.ask(sentinel, "RESET", &[]).map(drop))
}

pub(super) fn reset_during_outage(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    d.kill(master)?;
    d.wait("the sentinel has lost its connection", || {
        let flags = &d.network.ask(0, "MASTER", &[])?.pairs()?["flags"];
        ensure!(flags.contains("disconnected"), "{flags}");
        Ok(())
    })?;
    d.network.ask(0, "RESET", &[])?.text()?;
    d.await_failover(master);
    d.start_server(master)
}

pub(super) fn restart_sentinels(d: &mut Topology) -> Result<()> {
    d.kill_all_sentinels();
    ALL.into_iter()
        .try_for_each(|sentinel| d.start_sentinel(sentinel))
}

/// Stops everything and applies `change`. Then starts the master, the replicas and the sentinels, in that order.
fn while_stopped(d: &mut Topology, change: Operation) -> Result<()> {
    let servers = d.roles()?;
    d.kill_all_sentinels();
    servers.into_iter().try_for_each(|server| d.stop(server))?;
    if d.setup.persistence == Persistence::None {
        d.client.exempt_past_writes();
    }
    change(d)?;
    servers
        .into_iter()
        .try_for_each(|server| d.start_server(server))?;
    restart_sentinels(d)
}

pub(super) fn restart_everything(d: &mut Topology) -> Result<()> {
    while_stopped(d, |_| Ok(()))
}

pub(super) fn swap_ips(d: &mut Topology) -> Result<()> {
    while_stopped(d, |d| d.rotate_ips())
}

pub(super) fn swap_ips_under_sentinels(d: &mut Topology) -> Result<()> {
    ALL.into_iter().try_for_each(|server| d.stop(server))?;
    d.rotate_ips()?;
    ALL.into_iter().try_for_each(|server| d.start_server(server))
}

/// After a failover, everything is redeployed with a third server as the master.
pub(super) fn redeploy_with_another_master(d: &mut Topology) -> Result<()> {
    crash_master(d)?;
    d.await_stable();
    let old = d.master()?;
    // `old` is 1 or 2, so the first element is the server that has never been the master.
    let servers = [ALL.len() - old, 0, old];
    d.kill_all_sentinels();
    servers.into_iter().rev().try_for_each(|server| d.stop(server))?;
    for server in servers {
        d.start_from_template(server, (server != servers[0]).then_some(servers[0]))?;
        d.write_sentinel_file(server, servers[0])?;
    }
    restart_sentinels(d)
}

/// All servers lose power. The replica with the oldest snapshot returns long before the others.
pub(super) fn power_loss(d: &mut Topology) -> Result<()> {
    let [master, stale, other] = d.roles()?;
    d.exec(stale, &["SAVE"])?;
    d.await_stable();
    d.exec(master, &["SAVE"])?;
    [master, stale, other]
        .into_iter()
        .try_for_each(|server| d.kill(server))?;
    d.start_server(stale)?;
    pause_ms(10_000);
    d.start_server(master)?;
    d.start_server(other)
}

pub(super) fn lose_master_and_replica(d: &mut Topology) -> Result<()> {
    let [master, replica, _] = d.roles()?;
    d.kill(replica)?;
    crash_master(d)?;
    d.start_from_template(replica, Some(master))
}

/// Starts the unrelated server, and saves a snapshot of its data in its directory.
fn start_outsider(d: &mut Topology) -> Result<()> {
    d.start_from_template(OUTSIDER, None)?;
    d.exec(OUTSIDER, &["SET", "theirs", "1"])?;
    d.exec(OUTSIDER, &["SAVE"])
}

fn copy_outsiders_snapshot(d: &Topology, server: usize) -> Result<()> {
    std::fs::copy(d.dir(OUTSIDER).join("dump.rdb"), d.dir(server).join("dump.rdb"))?;
    Ok(())
}

pub(super) fn restore_everywhere(d: &mut Topology) -> Result<()> {
    start_outsider(d)?;
    let servers = d.roles()?;
    for server in servers.into_iter().rev() {
        d.stop(server)?;
        copy_outsiders_snapshot(d, server)?;
    }
    d.client.exempt_past_writes();
    servers
        .into_iter()
        .try_for_each(|server| d.start_server(server))?;
    d.await_stable();
    d.is_stuck |= d.master()? != servers[0];
    Ok(())
}

pub(super) fn import_by_replication(d: &mut Topology) -> Result<()> {
    start_outsider(d)?;
    let master = d.master()?;
    d.replicate(master, OUTSIDER)?;
    let is_imported = d
        .wait("the data is imported", || d.follows(master, OUTSIDER))
        .is_ok();
    d.is_stuck |= !is_imported || d.master()? != master;
    d.client.exempt_past_writes();
    d.exec(master, &["REPLICAOF", "NO", "ONE"])
}

/// An unrelated server takes the master's address. Too few sentinels run to agree, so an operator forces the failover.
pub(super) fn unrelated_server_at_master(d: &mut Topology) -> Result<()> {
    let set_quorum =
        |d: &Topology, value| (0..2).try_for_each(|s| d.network.ask(s, "SET", &["quorum", value]).map(drop));
    start_outsider(d)?;
    set_quorum(d, "3")?;
    d.kill_sentinels(&[2]);
    let master = d.master()?;
    d.kill(master)?;
    copy_outsiders_snapshot(d, master)?;
    pause_ms(2_000);
    d.unrelated = Some(master);
    d.start_from_template(master, None)?;
    sentinel_failover(d)?;
    d.exec(master, &["CLIENT", "KILL", "TYPE", "normal"])?;
    set_quorum(d, "2")
}

pub(super) fn fill_master_disk(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    d.wipe(master)?;
    // A directory in place of the RDB file makes every save fail, as a full disk would.
    std::fs::create_dir(d.dir(master).join("dump.rdb"))?;
    d.exec(master, &["BGSAVE"])?;
    d.await_failover(master);
    // A replica that cannot save exits at the first write, so the repair includes a restart.
    d.kill(master)?;
    d.wipe(master)?;
    d.start_server(master)
}

pub(super) fn hang_full_master(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    d.exec(master, &["CONFIG", "SET", "maxmemory", "1"])?;
    hang_master(d)?;
    d.await_stable();
    d.exec(master, &["CONFIG", "SET", "maxmemory", "0"])
}

/// Clients take every free connection of the replicas until the failover is over.
pub(super) fn crash_at_maxclients(d: &mut Topology) -> Result<()> {
    let [master, replicas @ ..] = d.roles()?;
    let network = std::sync::Arc::clone(&d.network);
    let mut held = Vec::new();
    let mut fill = || {
        for replica in replicas {
            let connections = std::iter::repeat_with(|| {
                let mut client = network.connect(replica, Duration::from_secs(1)).ok()?;
                client
                    .command(&["PING"])
                    .ok()?
                    .error()
                    .is_none()
                    .then_some(client)
            });
            held.extend(connections.take(40).map_while(|client| client));
        }
    };
    for replica in replicas {
        d.exec(replica, &["CONFIG", "SET", "maxclients", "32"])?;
    }
    fill();
    d.kill(master)?;
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::SeqCst) {
                fill();
                pause_ms(200);
            }
        });
        let replaced = d.wait("the master is replaced", || {
            ensure!(d.master()? != master, "not yet");
            Ok(())
        });
        d.is_stuck |= replaced.is_err();
        is_over.store(true, Ordering::SeqCst);
    });
    drop(held);
    d.start_server(master)
}

/// The manual's procedure for restoring an older snapshot on the master alone. Redis Sentinel rejects the two options.
pub(super) fn restore_on_master(d: &mut Topology) -> Result<()> {
    let master = d.master()?;
    d.exec(master, &["SAVE"])?;
    d.exec(master, &["SET", "mistake", "1"])?;
    d.await_stable();
    d.network
        .ask(0, "SET", &["data-grace", "0", "auto-failover", "no"])?;
    d.kill(master)?;
    d.client.exempt_past_writes();
    d.start_server(master)?;
    d.wait("the replicas have copied it", || {
        ALL.into_iter()
            .filter(|server| *server != master)
            .try_for_each(|server| d.follows(server, master))
    })?;
    d.network
        .ask(0, "SET", &["data-grace", "30000", "auto-failover", "yes"])?;
    d.await_stable();
    d.is_stuck |=
        d.master()? != master || d.connect(master)?.command(&["TYPE", "mistake"])?.text()? != "none";
    Ok(())
}
