//! Tests which connections the proxy moves to a new master, and which it closes. A switchover begins with a hold, in which
//! each proxy stops forwarding new requests and drains those in flight.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::proxy::Proxy;
use integration::harness::resp::{Client, Value};
use integration::harness::sentinel::GROUP;
use integration::harness::time::now;
use integration::harness::writer::Writer;

use crate::group::{Group, with_async, with_each_durability, with_servers};
use crate::{TIMEOUT, contains, expect_closed, wait, words};

pub(crate) fn start_proxy(group: &Group, options: &str) -> Result<Proxy> {
    let proxy = Proxy::start(&group.sentinels, options)?;
    group
        .world
        .nodes
        .iter()
        .try_for_each(|node| proxy.await_hold_polling(node, 1))?;
    Ok(proxy)
}

/// Opens a connection and runs these comma-separated commands on it.
pub(crate) fn client_after(proxy: &Proxy, lines: &str) -> Result<Client> {
    let mut client = proxy.connect()?;
    for line in lines.split(", ") {
        let reply = client.command(&words(line))?;
        ensure!(reply.error().is_none(), "{line}: {reply}");
    }
    Ok(client)
}

/// Opens a connection and sends these comma-separated commands without reading their replies.
pub(crate) fn blocked_client(proxy: &Proxy, lines: &str) -> Result<Client> {
    let mut client = proxy.session()?;
    lines.split(", ").try_for_each(|line| client.send(&words(line)))?;
    Ok(client)
}

pub(crate) fn await_blocked(group: &mut Group, count: usize) -> Result<()> {
    let master = group.master()?;
    await_blocked_at(group, master, count)
}

/// Takes the master's index, because asking the sentinels for it would block during a planned failover.
fn await_blocked_at(group: &mut Group, master: usize, count: usize) -> Result<()> {
    wait("the clients are blocked", || {
        contains(
            group.server_cmd(master, "INFO clients")?,
            &format!("blocked_clients:{count}\r"),
        )
    })
}

#[test]
fn a_connection_keeps_its_login_settings_and_scripts() {
    with_each_durability(|group| {
        (0..3).try_for_each(|server| {
            group
                .server_cmd(server, "ACL SETUSER app on >secret +@all ~*")
                .map(drop)
        })?;
        let proxy = start_proxy(group, "")?;
        let mut client = client_after(
            &proxy,
            "AUTH app secret, SELECT 2, CLIENT SETNAME worker, CLIENT NO-EVICT on, SET key 1",
        )?;
        let script = client
            .command(&["SCRIPT", "LOAD", "return redis.call('INCR', KEYS[1])"])?
            .text()?;
        let mut reset = client_after(&proxy, "SELECT 2, RESET")?;
        for count in 2..5 {
            let master = group.switch_over()?;
            ensure!(client.command(&["EVALSHA", &script, "1", "key"])? == Value::Int(count));
            let shown = client.command(&["CLIENT", "INFO"])?.text()?;
            let port = format!("laddr=127.0.0.1:{} ", group.world.servers[master].port());
            ["user=app", "db=2", "name=worker", "flags=e", &port]
                .iter()
                .try_for_each(|part| contains(&shown, part))?;
            contains(reset.command(&["CLIENT", "INFO"])?, "db=0")?;
        }
        proxy.await_metric("moved_total 6")?;
        proxy.await_metric("hold_seconds_count 3")?;
        ensure!(proxy.dropped()?.is_empty() && !proxy.log().contains("secret"));
        Ok(())
    });
}

#[test]
fn blocked_commands_continue_on_the_new_master() {
    with_each_durability(|group| {
        let proxy = start_proxy(group, "")?;
        let mut producer = client_after(&proxy, "XGROUP CREATE stream readers $ MKSTREAM")?;
        let waiting = [
            ("BLPOP list 0", "RPUSH list first"),
            ("BLMOVE from to LEFT LEFT 600", "RPUSH from first"),
            ("BZMPOP 600 1 sorted MIN", "ZADD sorted 1 first"),
            (
                "XREADGROUP GROUP readers one BLOCK 600000 STREAMS stream >",
                "XADD stream * first 1",
            ),
        ];
        let mut clients = waiting
            .iter()
            .map(|(line, _)| blocked_client(&proxy, line))
            .collect::<Result<Vec<_>>>()?;
        let (began, mut timed) = (now(), blocked_client(&proxy, "BLPOP nothing 4")?);
        await_blocked(group, 5)?;
        group.switch_over()?;
        group.switch_over()?;
        ensure!(timed.read()? == Value::Null && began.elapsed() >= Duration::from_secs(4));
        for (client, (_, push)) in clients.iter_mut().zip(waiting) {
            producer.command(&words(push))?.text()?;
            contains(client.read()?, "first")?;
        }
        ensure!(proxy.dropped()?.is_empty());
        Ok(())
    });
}

#[test]
fn connections_that_cannot_move_are_closed_and_counted() {
    with_each_durability(|group| {
        let proxy = start_proxy(group, "")?;
        group.server_cmd(0, "ACL SETUSER local on >secret +@all")?;
        let lines = [
            "SUBSCRIBE news",
            "WATCH key",
            "CLIENT TRACKING on",
            "WAIT 0 0",
            "AUTH local secret",
            "CLIENT REPLY ON",
        ];
        let mut closed = lines
            .iter()
            .map(|line| client_after(&proxy, line))
            .collect::<Result<Vec<_>>>()?;
        closed.push(blocked_client(&proxy, "XREAD BLOCK 0 STREAMS stream $")?);
        closed.push(blocked_client(&proxy, "BLPOP list 0, PING")?);
        await_blocked(group, 2)?;
        let mut moved = client_after(&proxy, "SET key 1")?;
        group.switch_over()?;
        closed.iter_mut().try_for_each(expect_closed)?;
        contains(moved.command(&["GET", "key"])?, "1")?;
        for reason in [
            "subscriber",
            "transaction",
            "tracking",
            "wait",
            "restore",
            "unsupported",
            "blocked",
            "master-lost",
        ] {
            proxy.await_metric(&format!("dropped_total{{reason=\"{reason}\"}} 1"))?;
        }
        moved.send(&["WAIT", "0", "0"])?;
        expect_closed(&mut moved)
    });
}

#[test]
fn without_rights_only_the_connections_that_need_them_are_closed() {
    with_async(|group| {
        (0..3).try_for_each(|server| {
            group
                .server_cmd(server, "ACL SETUSER proxy on >secret +role")
                .map(drop)
        })?;
        let proxy = start_proxy(group, "--user proxy --password secret")?;
        for _ in 0..2 {
            let (mut plain, mut scripted) = (proxy.session()?, client_after(&proxy, "EVAL return(1) 0")?);
            let mut waiting = blocked_client(&proxy, "BLPOP list 0")?;
            await_blocked(group, 1)?;
            group.switch_over()?;
            expect_closed(&mut scripted)?;
            expect_closed(&mut waiting)?;
            contains(plain.command(&["PING"])?, "PONG")?;
        }
        let log = proxy.log();
        ensure!(
            ["+client|unblock", "+script|load"]
                .iter()
                .all(|right| log.matches(right).count() == 1),
            "{log}"
        );
        Ok(())
    });
}

/// Registers with the first sentinel as a proxy that never drains, and starts a switchover. Returns when its hold has begun.
pub(crate) fn begin_slow_hold(group: &mut Group, target: usize) -> Result<Client> {
    let mut silent = group.world.nodes[0].client()?;
    silent.command(&["SENTINEL", "HOLD", GROUP, "0"])?;
    group
        .sentinel_cmd("FAILOVER", &format!("TO {}", group.host_port(target)))?
        .text()?;
    wait("the hold has begun", || {
        ensure!(silent.command(&["SENTINEL", "HOLD", GROUP, "0"])?.array()?[0] != Value::Int(0));
        Ok(())
    })?;
    Ok(silent)
}

#[test]
fn a_silent_proxy_does_not_block_a_switchover() {
    with_each_durability(|group| {
        let _silent = begin_slow_hold(group, 1)?;
        group.await_master(|master| master == 1).map(drop)
    });
}

#[test]
fn a_transaction_may_finish_and_the_commands_of_a_client_that_left_are_discarded() {
    with_async(|group| {
        let proxy = start_proxy(group, "")?;
        let (mut leaving, mut staying) = (proxy.session()?, proxy.session()?);
        let mut open = client_after(&proxy, "MULTI, INCR n")?;
        let mut waiting = blocked_client(&proxy, "BLPOP list 0")?;
        await_blocked(group, 1)?;
        group.await_ready()?;
        group.delay.arm(crate::network::RoleChange::Pause);
        group.sentinel_cmd("FAILOVER", "")?.text()?;
        await_blocked_at(group, 0, 0)?;
        leaving.send(&["INCR", "n"])?;
        drop(leaving);
        staying.send(&["INCR", "n"])?;
        contains(open.command(&["EXEC"])?, "[:1]")?;
        group.delay.deliver();
        ensure!(staying.read()? == Value::Int(2));
        contains(open.command(&["RPUSH", "list", "job"])?, ":1")?;
        contains(waiting.read()?, "job")?;
        let master = group.await_master(|master| master != 0)?;
        contains(group.server_cmd(master, "GET n")?, "2")
    });
}

#[test]
fn an_aborted_switchover_resumes_on_the_same_connections() {
    with_async(|group| {
        let proxy = start_proxy(group, "")?;
        let (mut client, mut waiting) = (proxy.session()?, blocked_client(&proxy, "BLPOP list 0")?);
        let id = client.command(&["CLIENT", "ID"])?;
        group.await_ready()?;
        group.cut(0, 1);
        client.command(&["SET", "unreplicated", "1"])?;
        group
            .sentinel_cmd("FAILOVER", &format!("TO {}", group.host_port(1)))?
            .text()?;
        proxy.await_metric("hold_seconds_count 1")?;
        client.command(&["RPUSH", "list", "job"])?.text()?;
        contains(waiting.read()?, "job")?;
        ensure!(client.command(&["CLIENT", "ID"])? == id && group.master()? == 0);
        Ok(())
    });
}

#[test]
fn idle_connections_survive_a_crash_but_not_a_kill() {
    with_each_durability(|group| {
        let proxy = start_proxy(group, "")?;
        let (mut idle, mut killed) = (client_after(&proxy, "SELECT 1, SET key kept")?, proxy.session()?);
        let id = killed.command(&["CLIENT", "ID"])?.text()?;
        group.server_cmd(0, &format!("CLIENT KILL ID {id}"))?;
        expect_closed(&mut killed)?;
        let mut waiting = blocked_client(&proxy, "BLPOP list 0")?;
        await_blocked(group, 1)?;
        for replica in [1, 2] {
            wait("the key is replicated", || {
                contains(group.server_cmd(replica, "INFO keyspace")?, "db1")
            })?;
        }
        group.kill(0)?;
        expect_closed(&mut waiting)?;
        proxy.await_metric("ready 0")?;
        contains(idle.command(&["GET", "key"])?, "kept")
    });
}

#[test]
fn close_on_switch_closes_idle_connections() {
    with_async(|group| {
        let proxy = Proxy::start(&group.sentinels, "--close-on-switch")?;
        let mut idle = proxy.session()?;
        group.switch_over()?;
        expect_closed(&mut idle)
    });
}

#[test]
#[ignore = "needs tools/build-releases; make upgrade-test runs it"]
fn mixed_versions_of_proxy_and_sentinels_work_together() {
    let earlier = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/releases/ffc65577");
    for (durability, is_proxy_older) in [("async", true), ("async", false), ("sync", true), ("sync", false)] {
        with_servers(|group| {
            let mut program = earlier.clone();
            if !is_proxy_older {
                std::mem::swap(&mut program, &mut group.sentinel_program);
            }
            group.start_sentinels(durability)?;
            let replica_port = group.world.port()?;
            let proxy = Proxy::start_program(
                &program,
                &group.sentinels,
                &format!("--replica-listen {replica_port}"),
            )?;
            wait("the replica port serves", || {
                contains(
                    Client::connect(replica_port, TIMEOUT)?.command(&["ROLE"])?,
                    "slave",
                )
            })?;
            let port = proxy.port();
            let writer = Writer::through(
                move || Client::connect(port, TIMEOUT),
                Duration::from_millis(5),
                |_| Ok(true),
            );
            for _ in 0..2 {
                writer.wait_more(20, TIMEOUT)?;
                group.switch_over()?;
            }
            writer.wait_more(20, TIMEOUT)?;
            let master = group.master()?;
            ensure!(
                writer
                    .stop()?
                    .lost(&mut group.world.servers[master].client()?)?
                    .is_empty()
            );
            ensure!(!proxy.log().contains("refuses SENTINEL"), "{}", proxy.log());
            Ok(())
        });
    }
}
