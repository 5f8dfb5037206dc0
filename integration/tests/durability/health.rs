//! Tests the state that `durability sync` reports: it may be `healthy` only if a failover would work now.

use anyhow::{Result, ensure};
use integration::harness::proxy::Proxy;
use integration::harness::sentinel::GROUP;

use crate::group::{Group, with_sync};
use crate::{contains, wait};

/// Waits until the state is `degraded`, and `why` and the log name the server and the cause.
fn expect_degraded(group: &mut Group, server: usize, cause: &str) -> Result<()> {
    let address = group.relays[server].address();
    wait("why names the cause", || contains(group.why(0)?, cause))?;
    group.await_state("degraded")?;
    contains(&group.why(0)?["remarks"], &address)?;
    wait("the change is logged", || {
        contains(
            group.world.nodes[0].log(),
            &format!("#degraded; {address}: {cause}"),
        )
    })
}

#[test]
fn a_master_that_cannot_confirm_is_replaced() {
    with_sync(|group, [master, first, second]| {
        group.cut(master, first);
        group.cut(master, second);
        group.await_failover(master).map(drop)
    });
}

#[test]
fn a_silent_link_is_reported_and_the_working_replica_is_not_drained() {
    with_sync(|group, [master, silent, working]| {
        group.cut(master, silent);
        expect_degraded(group, silent, "its acknowledgements do not reach the master")?;
        wait("drain refuses", || {
            let reply = group.world.nodes[0].ask(&[
                "SENTINEL",
                "DRAIN",
                "127.0.0.1",
                &group.relays[working].port().to_string(),
            ])?;
            contains(reply, "TRYAGAIN")
        })?;
        ensure!(group.master()? == master);
        Ok(())
    });
}

#[test]
fn a_changed_password_is_reported_while_old_connections_still_work() {
    with_sync(|group, [_, replica, _]| {
        let mut open = group.world.servers[replica].client()?;
        open.command(&["CONFIG", "SET", "requirepass", "changed"])?
            .text()?;
        expect_degraded(group, replica, "it rejects new logins of the sentinels")?;
        open.command(&["AUTH", "changed"])?.text()?;
        open.command(&["CONFIG", "SET", "requirepass", ""])?
            .text()
            .map(drop)
    });
}

#[test]
fn reconnecting_a_replica_reveals_a_wrong_replication_password() {
    with_sync(|group, [master, replica, _]| {
        group.server_cmd(master, "ACL SETUSER replication on >right +psync +replconf +ping")?;
        group.server_cmd(replica, "CONFIG SET masteruser replication masterauth wrong")?;
        group.server_cmd(replica, "CLIENT KILL TYPE master")?;
        expect_degraded(group, replica, "this sync replica is not attached")?;
        group.server_cmd(replica, "CONFIG SET masterauth right").map(drop)
    });
}

#[test]
fn the_proxy_reports_that_its_password_no_longer_works() {
    with_sync(|group, [master, ..]| {
        group.server_cmd(master, "ACL SETUSER proxy on >first +@all ~* &*")?;
        let proxy = Proxy::start(&group.sentinels, "--user proxy --password first")?;
        proxy.session()?;
        proxy.await_metric("login_ok 1")?;
        group.server_cmd(master, "ACL SETUSER proxy resetpass >second")?;
        proxy.await_metric("login_ok 0")?;
        wait("it is logged", || {
            contains(proxy.log(), "rejects new logins of the proxy")
        })?;
        proxy.session().map(drop)
    });
}

#[test]
fn a_replica_that_cannot_save_is_reported_and_passed_over() {
    with_sync(|group, [master, failing, other]| {
        group.server_cmd(failing, "CONFIG SET replica-priority 1")?;
        let snapshot = group.world.servers[failing].dir().join("dump.rdb");
        let _ = std::fs::remove_file(&snapshot);
        std::fs::create_dir(&snapshot)?;
        group.server_cmd(failing, "BGSAVE")?;
        expect_degraded(group, failing, "it cannot save")?;
        wait("the switchover is accepted", || {
            group.sentinel_cmd("FAILOVER", "")?.text()
        })?;
        ensure!(group.await_failover(master)? == other);
        std::fs::remove_dir(&snapshot)?;
        wait("it saves again", || group.server_cmd(failing, "SAVE")).map(drop)
    });
}

#[test]
fn a_second_address_is_not_a_second_server() {
    with_sync(|group, [master, replica, _]| {
        let second = group.world.servers[replica].port();
        group.server_cmd(
            replica,
            &format!("CONFIG SET protected-mode no replica-priority 1 replica-announce-port {second}"),
        )?;
        group.server_cmd(replica, "CLIENT KILL TYPE master")?;
        wait("the second address is known", || {
            group.world.nodes[0].check_info(GROUP, "slaves=3")
        })?;
        group.recover()?;
        ensure!(
            group.why(0)?["durability"]["sync_replicas"]
                .as_array()
                .map(Vec::len)
                == Some(2)
        );
        group.kill(master)?;
        group.await_failover(master)?;
        group.start_parked(master)
    });
}

#[test]
fn a_role_change_works_over_maxmemory() {
    with_sync(|group, [master, first, second]| {
        let confirmed = group.confirmed();
        for server in [first, second, master] {
            group.server_cmd(server, "CONFIG SET maxmemory 1")?;
        }
        group.switch_to(first)?;
        group.expect_writes(first, &confirmed)?;
        (0..3).try_for_each(|server| group.server_cmd(server, "CONFIG SET maxmemory 0").map(drop))
    });
}

#[test]
fn the_guarantee_returns_after_a_recovery_without_one_server() {
    with_sync(|group, [master, destroyed, _]| {
        group.kill(destroyed)?;
        group.world.nodes[1].kill()?;
        group.world.nodes[2].kill()?;
        wait("the recovery is accepted", || {
            group.expect_cli("recover --yes", 0, "")
        })?;
        group.await_state("pending")?;
        let declare = format!("declare-destroyed {GROUP} {}", group.relays[destroyed].address());
        wait("the declaration is accepted", || {
            group.expect_cli(&declare, 0, "")
        })?;
        group.await_state("degraded")?;
        group.await_writes()?;
        group.expect_writes(master, &group.confirmed())?;
        // The new server has index 3, so it starts as a replica of itself, which parks it.
        group.add_server(Some(3))?;
        group.expect_cli(
            &format!("add-replica {GROUP} {}", group.relays[3].address()),
            0,
            "",
        )
    });
}

#[test]
fn after_a_restart_of_all_servers_why_does_not_ask_for_a_missing_one() {
    with_sync(|group, servers| {
        for server in servers {
            group.server_cmd(server, "CONFIG SET shutdown-on-sigterm save shutdown-timeout 1")?;
        }
        for server in servers.into_iter().rev() {
            group.world.servers[server].stop()?;
        }
        // Each takes its role from its own file.
        group.start(servers[0], None, "")?;
        servers[1..]
            .iter()
            .try_for_each(|replica| group.start(*replica, Some(servers[0]), ""))?;
        wait("why knows that all answer", || {
            let why = group.why(0)?;
            contains(&why["obstacle"]["remedy"], "all servers answer")?;
            let text = why.to_string();
            ensure!(
                ["unrelated", "bring back", "unreachable"]
                    .iter()
                    .all(|word| !text.contains(word)),
                "{why}"
            );
            Ok(())
        })?;
        group.expect_cli(&format!("accept-loss {GROUP}"), 0, "")?;
        wait("the alarm is cleared", || {
            group.sentinel_cmd("SET", "durability sync")?.text()
        })?;
        group.start_writers()
    });
}
