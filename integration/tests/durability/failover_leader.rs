//! Under `durability sync`, no confirmed write may be lost if the failover leader dies at any step or its commands arrive late.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::wait::holds_for;

use crate::group::{Group, with_sync};
use crate::network::RoleChange;
use crate::{TIMEOUT, wait};

/// Kills the master, and waits until the failover leader has crashed at this step. Returns that sentinel.
fn crash_at(group: &mut Group, master: usize, step: &str) -> Result<usize> {
    let node = wait("there is a Raft leader", || {
        let mut roles = group
            .world
            .nodes
            .iter()
            .map(|node| node.command(&["SENTINEL", "RAFT", "STATUS"])?.pairs());
        roles
            .position(|status| status.is_ok_and(|status| status["role"] == "leader"))
            .context("none")
    })?;
    group.world.nodes[node].expect_ok(&["SENTINEL", "SIMULATE-FAILURE", step])?;
    group.kill(master)?;
    ensure!(group.world.nodes[node].process()?.wait_exit(TIMEOUT)?.code() == Some(99));
    Ok(node)
}

fn crashes(step: &str) {
    with_sync(|group, [master, ..]| {
        let node = crash_at(group, master, step)?;
        group.await_failover(master)?;
        group.world.nodes[node].start()?;
        group.start_parked(master)
    });
}

/// The command arrives after a successor has finished the failover, and the master has moved again.
fn dies_while_sending(change: RoleChange) {
    with_sync(|group, [master, ..]| {
        group.delay.arm(change);
        group.kill(master)?;
        let node = wait("the command is sent", || {
            group.delay.sentinel().context("not yet")
        })?;
        group.world.nodes[node].kill()?;
        group.await_failover(master)?;
        group.start_parked(master)?;
        group.recover()?;
        group.switch_to(master)?;
        group.recover()?;
        let role_changes = || {
            group
                .world
                .servers
                .iter()
                .map(|server| server.calls("slaveof"))
                .collect::<Result<Vec<_>>>()
        };
        let before = role_changes()?;
        group.delay.deliver();
        holds_for("no server runs the late command", Duration::from_secs(1), || {
            ensure!(role_changes()? == before);
            Ok(())
        })
    });
}

#[test]
fn a_crash_after_the_election_loses_nothing() {
    crashes("crash-after-election");
}

#[test]
fn a_crash_after_the_choice_loses_nothing() {
    crashes("crash-after-choose");
}

#[test]
fn a_crash_after_the_promotion_loses_nothing() {
    crashes("crash-after-promotion");
}

#[test]
fn an_interrupted_promotion_of_the_only_current_replica_is_finished() {
    with_sync(|group, [master, current, behind]| {
        group.cut(master, behind);
        group.await_writes()?;
        let node = crash_at(group, master, "crash-after-promotion")?;
        ensure!(group.await_failover(master)? == current);
        group.world.nodes[node].start()?;
        group.start_parked(master)
    });
}

#[test]
fn a_crash_after_the_switch_loses_nothing() {
    crashes("crash-after-switch");
}

#[test]
fn a_late_command_to_park_is_cancelled() {
    dies_while_sending(RoleChange::Park);
}

#[test]
fn a_late_command_to_promote_is_cancelled() {
    dies_while_sending(RoleChange::Promote);
}

#[test]
fn a_late_command_to_attach_is_cancelled() {
    dies_while_sending(RoleChange::Attach);
}
