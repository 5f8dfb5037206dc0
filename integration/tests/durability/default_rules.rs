//! Tests of the default rules with a restricted user, and with an old file.

use anyhow::{Result, ensure};
use integration::harness::sentinel::GROUP;

use crate::group::{Group, with_async, with_servers};
use crate::{contains, wait};

fn switches_without(command: &str) {
    with_async(|group| {
        group.await_ready()?;
        (0..3).try_for_each(|server| {
            group
                .server_cmd(server, &format!("ACL SETUSER default -{command}"))
                .map(drop)
        })?;
        group.server_cmd(0, "SET key value")?;
        group.sentinel_cmd("FAILOVER", "")?.text()?;
        let master = group.await_failover(0)?;
        group.world.wait_attached(master, 2)?;
        contains(group.server_cmd(master, "GET key")?, "value")
    });
}

#[test]
fn a_planned_failover_needs_no_multi() {
    switches_without("multi");
}

#[test]
fn a_planned_failover_needs_no_exec() {
    switches_without("exec");
}

/// Leaves the first master with a snapshot from before its first replica, whose history no sentinel can know.
fn save_before_replication(group: &mut Group) -> Result<()> {
    (0..3).try_for_each(|server| group.kill(server))?;
    group.start(0, None, "")?;
    group.server_cmd(0, "SET old data")?;
    group.server_cmd(0, "SAVE")?;
    (1..3).try_for_each(|server| group.start(server, Some(0), ""))?;
    group.world.wait_attached(0, 2)
}

#[test]
fn why_reports_a_replaced_master_that_returns_with_a_very_old_snapshot() {
    with_servers(|group| {
        save_before_replication(group)?;
        group.start_sentinels("async")?;
        group.await_ready()?;
        wait("the log knows the master", || {
            contains(
                &group.admin_json(&format!("/v1/masters/{GROUP}"))?["lineage"]["servers"],
                "run_id",
            )
        })?;
        group.kill(0)?;
        let master = group.await_failover(0)?;
        group.start(0, None, "")?;
        wait("why reports it", || {
            group.expect_cli("why", 2, "is a second master")
        })?;
        ensure!(group.server_cmd(0, "GET old")? == "data");
        group.server_cmd(0, &format!("REPLICAOF {}", group.host_port(master)))?;
        wait("the remedy works", || group.expect_cli("why", 0, ""))
    });
}
