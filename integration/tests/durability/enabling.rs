//! Tests turning `durability sync` on and off, and the alarms for a group that breaks its requirements (`docs/DURABILITY.md`).
//!
//! The reported state is `pending` until the group qualifies, `held` while a failover is blocked, and `void` if the guarantee is
//! broken. An enrolled replica is one that the ledger lists as a sync replica.

use anyhow::ensure;
use integration::harness::sentinel::GROUP;

use crate::expect_closed;
use crate::group::{with_async, with_servers, with_sync};
use crate::{contains, wait};
use integration::harness::proxy::Proxy;

#[test]
fn the_directive_is_pending_until_the_group_is_suitable() {
    with_servers(|group| {
        group.server_cmd(2, "CONFIG SET replica-priority 0")?;
        group.start_sentinels("sync")?;
        group.await_state("pending")?;
        ensure!(group.sentinel_cmd("MASTER", "")?.pairs()?["durability"] == "pending");
        wait("why names the cause", || {
            contains(&group.why(0)?["remarks"], "priority 0")
        })?;
        contains(group.cli("check")?.1, "priority 0")?;
        let proxy = Proxy::start(&group.sentinels, "--require-sync")?;
        proxy.await_page("/readyz", 503, "--require-sync")?;
        group.server_cmd(2, "CONFIG SET replica-priority 100")?;
        group.await_state("healthy")?;
        ensure!(group.sentinel_cmd("MASTER", "")?.pairs()?["durability"] == "sync");
        proxy.session().map(drop)
    });
}

#[test]
fn an_unsuitable_group_is_refused_with_the_reason_and_the_remedy() {
    with_async(|group| {
        for (command, bad, good, reason) in [
            (
                "CONFIG SET",
                "replica-priority 0",
                "replica-priority 100",
                "priority 0",
            ),
            (
                "CONFIG SET",
                "replica-read-only no",
                "replica-read-only yes",
                "is no",
            ),
            (
                "CONFIG SET",
                "repl-diskless-load swapdb",
                "repl-diskless-load disabled",
                "is swapdb",
            ),
            (
                "ACL SETUSER default",
                "-client|kill",
                "+client|kill",
                "refuses CLIENT KILL",
            ),
            (
                "ACL SETUSER default",
                "-config|get",
                "+config|get",
                "cannot be read",
            ),
        ] {
            group.server_cmd(1, &format!("{command} {bad}"))?;
            contains(group.sentinel_cmd("SET", "durability sync")?, reason)?;
            group.expect_cli(&format!("set {GROUP} durability=sync"), 1, good)?;
            group.server_cmd(1, &format!("{command} {good}"))?;
        }
        group.add_server(Some(1))?;
        group.await_info(3, "master_link_status:up")?;
        contains(group.sentinel_cmd("SET", "durability sync")?, "chained")?;
        group.kill(2)?;
        contains(group.sentinel_cmd("SET", "durability sync")?, "does not answer")?;
        group.await_state("async")
    });
}

#[test]
fn proxies_follow_a_change_to_sync_and_back() {
    with_async(|group| {
        let plain = Proxy::start(&group.sentinels, "")?;
        let strict = Proxy::start(&group.sentinels, "--require-sync")?;
        let mut without_barriers = plain.session()?;
        strict.await_page("/readyz", 503, "--require-sync")?;
        group.expect_cli(&format!("set {GROUP} durability=sync"), 0, "")?;
        group.await_state("healthy")?;
        expect_closed(&mut without_barriers)?;
        plain.await_metric("barriers_enabled 1")?;
        let mut with_barriers = strict.session()?;
        group.sentinel_cmd("SET", "durability async")?.text()?;
        group.await_state("async")?;
        ensure!(
            !group
                .sentinel_cmd("MASTER", "")?
                .pairs()?
                .contains_key("durability")
        );
        expect_closed(&mut with_barriers)?;
        strict.await_page("/readyz", 503, "--require-sync")?;
        plain.await_metric("barriers_enabled 0")?;
        plain.session().map(drop)
    });
}

#[test]
fn a_change_to_async_ends_a_hold() {
    with_servers(|group| {
        group.start_sentinels("sync")?;
        group.await_state("healthy")?;
        group.kill(1)?;
        group.kill(0)?;
        group.await_state("held")?;
        group.sentinel_cmd("SET", "durability async")?.text()?;
        group.await_master(|master| master == 2)?;
        group.server_cmd(2, "SET writable 1")?;
        group.expect_cli("audit", 0, "durability")
    });
}

#[test]
fn an_unknown_replica_raises_an_alarm_until_it_is_cleared() {
    with_sync(|group, [master, ..]| {
        group.add_server(Some(master))?;
        group.await_state("void")?;
        contains(&group.why(0)?["remarks"], "sync-void")?;
        contains(group.cli("check")?.1, "did not start parked")?;
        wait("the replica is enrolled", || {
            contains(
                &group.why(0)?["durability"]["sync_replicas"],
                &group.relays[3].address(),
            )
        })?;
        group.await_info(3, "master_link_status:up")?;
        group.await_state("void")?;
        wait("the alarm is cleared", || {
            group.sentinel_cmd("SET", "durability sync")?.text()
        })
        .map(drop)
    });
}

#[test]
fn a_replica_that_starts_unparked_raises_an_alarm() {
    with_sync(|group, [master, replica, _]| {
        group.kill(replica)?;
        group.start(replica, Some(master), "")?;
        group.await_state("void")?;
        wait("the alarm is cleared", || {
            group.sentinel_cmd("SET", "durability sync")?.text()
        })
        .map(drop)
    });
}

#[test]
fn settings_that_go_bad_later_are_reported() {
    with_sync(|group, [_, replica, _]| {
        group.server_cmd(replica, "CONFIG SET replica-priority 0")?;
        wait("why names the priority", || {
            contains(&group.why(0)?["remarks"], "priority 0")
        })?;
        group.server_cmd(replica, "CONFIG SET replica-priority 100")?;
        group.server_cmd(replica, "ACL SETUSER default -client|kill")?;
        group.await_state("void")?;
        contains(&group.why(0)?["remarks"], "refuses CLIENT KILL")?;
        group
            .server_cmd(replica, "ACL SETUSER default +client|kill")
            .map(drop)
    });
}
