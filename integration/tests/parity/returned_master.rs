//! Tests that no replica is promoted over a master that has restarted during the failover and accepted writes.
//!
//! The failover leader crashes once it has chosen a replica, and another sentinel is already down. The failover then stays open
//! without a majority, so the test can change the servers without a race.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::resp::Value;
use integration::harness::sentinel::GROUP;
use integration::parity::topology::Topology;

use crate::conditions::{deployed, setup};

/// What happens to the first choice before the failover continues.
type Change = fn(&mut Topology, usize) -> Result<()>;

const STAYS_HEALTHY: Change = |_, _| Ok(());

fn gets_priority_0(d: &mut Topology, replica: usize) -> Result<()> {
    d.exec(replica, &["CONFIG", "SET", "replica-priority", "0"])
}

fn restarts_empty(d: &mut Topology, replica: usize) -> Result<()> {
    d.kill(replica)?;
    d.wipe(replica)?;
    d.start_server(replica)
}

fn restarts_from_an_old_snapshot(d: &mut Topology, replica: usize) -> Result<()> {
    d.kill(replica)?;
    d.start_server(replica)
}

/// With a wrong password, a replica keeps its link but cannot make a new one, even after a restart.
fn set_masterauth(d: &Topology, replica: usize, password: &str) -> Result<()> {
    d.exec(replica, &["CONFIG", "SET", "masterauth", password])?;
    d.exec(replica, &["CONFIG", "REWRITE"])
}

fn has_failover_ended(d: &Topology, sentinel: usize) -> Result<bool> {
    let body = d.http(sentinel, &format!("/v1/masters/{GROUP}"))?.1;
    let master: serde_json::Value = serde_json::from_str(&body)?;
    Ok(master["history"]
        .as_array()
        .is_some_and(|ended| !ended.is_empty()))
}

/// Stops the master, and leaves a failover to `first` open. Returns the crashed leader and the other sentinel that is down.
fn interrupt_failover(d: &mut Topology, master: usize, first: usize) -> Result<[usize; 2]> {
    let follower = d.follower()?;
    d.kill_sentinels(&[follower]);
    let leader = d.raft_leader();
    let command = ["SENTINEL", "SIMULATE-FAILURE", "crash-after-choose"];
    ensure!(d.network.sentinel(leader)?.command(&command)?.is_ok());
    d.stop(master)?;
    let node = &mut d.deployment.nodes[leader];
    node.process()?.wait_exit(Duration::from_secs(60))?;
    let choice = format!("+selected-slave slave {}:", d.network.host(first));
    ensure!(node.logged(&choice) == 1, "server {first} was not chosen");
    d.kill_sentinels(&[leader]);
    Ok([leader, follower])
}

fn master_stays(conditions: &str, change: Change) -> Result<()> {
    deployed(setup(conditions)?, |d| {
        let [master, first, second] = d.roles()?;
        d.exec(first, &["CONFIG", "SET", "replica-priority", "1"])?;
        d.exec(first, &["SAVE"])?;
        // The client writes on, so the snapshot is out of date afterwards.
        d.await_stable();
        for replica in [first, second] {
            set_masterauth(d, replica, "wrong")?;
        }
        let [leader, follower] = interrupt_failover(d, master, first)?;

        change(d, first)?;
        d.start_server(master)?;
        d.exec(master, &["SET", "after-the-return", "1"])?;
        d.wait("the remaining sentinel has reached the master", || {
            d.running_sentinels().try_for_each(|sentinel| {
                let flags = &d.network.ask(sentinel, "MASTER", &[])?.pairs()?["flags"];
                ensure!(!flags.contains("s_down"), "{flags}");
                Ok(())
            })
        })?;
        d.start_sentinel(follower)?;
        d.wait("the failover has ended", || {
            ensure!(has_failover_ended(d, follower)?);
            Ok(())
        })?;

        d.start_sentinel(leader)?;
        for replica in [first, second] {
            set_masterauth(d, replica, "")?;
        }
        d.await_stable();
        let kept = d.connect(d.master()?)?.command(&["EXISTS", "after-the-return"])?;
        ensure!(kept == Value::Int(1), "the returned master's write is lost");
        Ok(())
    })
}

#[test]
fn the_first_choice_stays_healthy() -> Result<()> {
    master_stays("none", STAYS_HEALTHY)
}

#[test]
fn the_first_choice_gets_priority_0() -> Result<()> {
    master_stays("none", gets_priority_0)
}

#[test]
fn the_first_choice_restarts_empty() -> Result<()> {
    master_stays("none", restarts_empty)
}

#[test]
fn the_first_choice_restarts_from_an_old_snapshot_on_slow_disks() -> Result<()> {
    master_stays("fsync=200", restarts_from_an_old_snapshot)
}

mod needs_root {
    use super::*;

    #[test]
    fn the_first_choice_stays_healthy_across_a_slow_link_with_tls() -> Result<()> {
        master_stays("rtt=300,tls", STAYS_HEALTHY)
    }

    #[test]
    fn the_first_choice_restarts_empty_across_a_slow_link_with_tls() -> Result<()> {
        master_stays("rtt=300,tls", restarts_empty)
    }
}
