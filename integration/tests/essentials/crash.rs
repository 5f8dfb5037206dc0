//! A master that dies or hangs is replaced.

use anyhow::ensure;
use integration::harness::data::exec;
use integration::harness::sentinel::GROUP;

use crate::{TIMEOUT, await_keys, options, with_group};

#[test]
fn a_killed_master_is_replaced_and_returns_as_a_replica() {
    with_group(options(), |cluster, _| {
        let mut events = cluster.events()?;
        let (old, new) = cluster.fail_over(&[0, 1, 2], GROUP, TIMEOUT)?;
        let switch = format!("{GROUP} 127.0.0.1 {old} 127.0.0.1 {new}");
        for node in 0..3 {
            events.wait("+switch-master", TIMEOUT, |event| {
                event.node == node && event.name == "+switch-master" && event.payload == switch
            })?;
        }
        cluster.return_as_replica(old, new, TIMEOUT)?;
        await_keys(cluster)
    });
}

#[test]
fn a_hung_master_is_replaced_and_demoted_when_it_wakes() {
    with_group(options(), |cluster, old| {
        cluster.server_at_mut(old)?.process()?.freeze()?;
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        cluster.server_at_mut(old)?.process()?.thaw()?;
        cluster.wait_replica(old, new, TIMEOUT)?;
        await_keys(cluster)
    });
}

#[test]
fn a_replica_with_priority_zero_is_not_promoted() {
    with_group(options(), |cluster, old| {
        let replicas = cluster.ports_except(old);
        exec(cluster, replicas[0], &["CONFIG", "SET", "replica-priority", "0"])?;
        let (_, new) = cluster.fail_over(&[0, 1, 2], GROUP, TIMEOUT)?;
        ensure!(new == replicas[1], "{new} was promoted");
        cluster.wait_replica(replicas[0], new, TIMEOUT)
    });
}

#[test]
fn a_master_that_restarts_empty_does_not_erase_its_replicas() {
    with_group(options(), |cluster, old| {
        cluster.wait_recorded()?;
        cluster.server_at_mut(old)?.kill()?;
        // Replicas copy a restarted master once its sync delay has passed.
        let delay = ["--repl-diskless-sync-delay", "30"].map(String::from);
        cluster.server_at_mut(old)?.launch_as(&delay)?;
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        cluster.wait_attached_port(new, 2)?;
        await_keys(cluster)
    });
}
