//! Commands that fail, fully or partly, must not cause the proxy to return a wrong reply.

use anyhow::{Result, ensure};
use integration::harness::resp::{Client, Value, encode};

use crate::group::{Group, installed, with_async, with_each_durability, with_program};
use crate::proxy_moves::{await_blocked, blocked_client, client_after, start_proxy};
use crate::{contains, expect_closed, words};

const SCRIPT: &str = "if ARGV[1] then error('failed') end return redis.call('INCR', KEYS[1])";

fn send_transaction(client: &mut Client, digest: &str) -> Result<()> {
    let lines = ["MULTI", &format!("EVALSHA {digest} 1 a"), "INCR b", "EXEC"];
    client.send_raw(&lines.map(|line| encode(&words(line))).concat())
}

#[test]
fn a_paused_blocking_command_runs_once_when_the_switchover_aborts() {
    with_async(|group| {
        let proxy = start_proxy(group, "")?;
        group.await_ready()?;
        group.cut(0, 1);
        group.server_cmd(0, "RPUSH jobs first second")?;
        group.server_cmd(0, "CLIENT PAUSE 3000 WRITE")?;
        let mut worker = blocked_client(&proxy, "BLPOP jobs 0")?;
        await_blocked(group, 1)?;
        group
            .sentinel_cmd("FAILOVER", &format!("TO {}", group.host_port(1)))?
            .text()?;
        proxy.await_metric("hold_seconds_count 1")?;
        contains(worker.read()?, "first")?;
        contains(worker.command(&["PING"])?, "PONG")?;
        contains(group.server_cmd(0, "LLEN jobs")?, "1")
    });
}

#[test]
fn a_script_whose_first_run_failed_moves_too() {
    with_async(|group| {
        let proxy = start_proxy(group, "")?;
        let mut client = proxy.session()?;
        contains(client.command(&["EVAL", SCRIPT, "1", "a", "fail"])?, "failed")?;
        let digest = group.world.servers[0].ask(&["SCRIPT", "LOAD", SCRIPT])?;
        group.switch_over()?;
        send_transaction(&mut client, &digest)?;
        ["OK", "QUEUED", "QUEUED", "[:1, :1]"]
            .iter()
            .try_for_each(|reply| contains(client.read()?, reply))
    });
}

#[test]
fn an_unknown_script_does_not_cause_a_partial_transaction() {
    with_async(|group| {
        let proxy = start_proxy(group, "")?;
        let digest = group.world.servers[0].ask(&["SCRIPT", "LOAD", SCRIPT])?;
        let mut user = client_after(&proxy, &format!("EVALSHA {digest} 1 a"))?;
        let mut checker = client_after(&proxy, &format!("SCRIPT EXISTS {digest}"))?;
        let mut other = proxy.session()?;
        let master = group.switch_over()?;
        send_transaction(&mut other, &digest)?;
        contains(other.read()?, "OK")?;
        contains(other.read()?, "QUEUED")?;
        [&mut other, &mut user, &mut checker]
            .into_iter()
            .try_for_each(expect_closed)?;
        contains(group.server_cmd(master, "EXISTS b")?, "0")?;
        proxy.await_metric("dropped_total{reason=\"scripts\"} 3")
    });
}

#[test]
fn a_script_that_another_proxy_has_loaded_moves_too() {
    with_each_durability(|group| {
        let [loader, proxy] = [start_proxy(group, "")?, start_proxy(group, "")?];
        (group.world.nodes.iter()).try_for_each(|node| proxy.await_hold_polling(node, 2))?;
        let digest = loader.session()?.command(&["SCRIPT", "LOAD", SCRIPT])?.text()?;
        let mut client = client_after(&proxy, &format!("EVALSHA {digest} 1 a"))?;
        for count in ["2", "3", "4"] {
            group.switch_over()?;
            contains(client.command(&["EVALSHA", &digest, "1", "a"])?, count)?;
        }
        ensure!(proxy.dropped()?.is_empty(), "{:?}", proxy.dropped());
        Ok(())
    });
}

fn compare_bytes(group: &Group, port: u16, requests: &[u8]) -> Result<()> {
    let replies = |port| -> Result<String> {
        let mut client = Client::connect(port, crate::TIMEOUT)?;
        client.send_raw(requests)?;
        Ok(std::io::read_to_string(client.handle()?)?)
    };
    let (expected, proxied) = (replies(group.world.servers[0].port())?, replies(port)?);
    ensure!(
        !expected.is_empty() && proxied == expected,
        "{proxied:?} instead of {expected:?}"
    );
    Ok(())
}

#[test]
#[ignore = "needs tools/install-servers; make proxy-test runs it"]
fn a_line_feed_in_an_error_does_not_end_the_reply() {
    with_program(&installed("redis-8"), &|group| {
        group.start_sentinels("async")?;
        let proxy = start_proxy(group, "")?;
        ["error('a\\nb')", "error('a\\n-b')"]
            .iter()
            .try_for_each(|script| {
                let requests = [&["EVAL", script, "0"][..], &["BLPOP", "none", "0.01"], &["QUIT"]];
                compare_bytes(group, proxy.port(), &requests.map(encode).concat())
            })
    });
}

#[test]
#[ignore = "needs tools/install-servers; make proxy-test runs it"]
fn a_login_after_reset_that_the_new_master_rejects_closes_the_connection() {
    with_program(&installed("redis-8"), &|group| {
        group.start_sentinels("async")?;
        let proxy = start_proxy(group, "")?;
        group.server_cmd(0, "ACL SETUSER local on >secret +@all")?;
        let mut rejected = client_after(&proxy, "CLIENT NO-EVICT on, RESET, AUTH local secret")?;
        let mut moved = client_after(&proxy, "CLIENT NO-EVICT on, RESET, SELECT 2")?;
        group.switch_over()?;
        contains(moved.command(&["CLIENT", "INFO"])?, "db=2")?;
        expect_closed(&mut rejected)?;
        proxy.await_metric("dropped_total{reason=\"restore\"} 1")
    });
}

#[test]
fn a_connection_that_is_lost_before_its_quit_is_answered_is_counted() {
    with_async(|group| {
        let proxy = start_proxy(group, "")?;
        expect_closed(&mut client_after(&proxy, "QUIT")?)?;
        let mut waiting = blocked_client(&proxy, "BLPOP jobs 0, QUIT")?;
        await_blocked(group, 1)?;
        group.kill(0)?;
        expect_closed(&mut waiting)?;
        proxy.await_metric("dropped_total{reason=\"master-lost\"} 1")
    });
}

/// Otherwise a client that unsubscribes and writes before the switch would get `-READONLY`.
#[test]
fn a_master_closes_its_subscribers_when_it_steps_down() {
    with_async(|group| {
        let proxy = start_proxy(group, "")?;
        let mut subscriber = client_after(&proxy, "SUBSCRIBE news")?;
        group.server_cmd(0, "CONFIG SET slowlog-max-len 100000 slowlog-log-slower-than 0")?;
        group.switch_over()?;
        expect_closed(&mut subscriber)?;
        // The log lists the newest command first.
        let log = group.world.servers[0]
            .command(&words("SLOWLOG GET -1"))?
            .to_string();
        contains(log.rsplit_once("SLAVEOF").unwrap_or_default().1, "pubsub")
    });
}

#[test]
fn a_connection_whose_hello_half_failed_is_not_moved() {
    with_async(|group| {
        (0..3).try_for_each(|server| {
            group
                .server_cmd(server, "ACL SETUSER app on >secret +@all")
                .map(drop)
        })?;
        let proxy = start_proxy(group, "")?;
        let mut client = proxy.session()?;
        contains(
            client.command(&["HELLO", "2", "AUTH", "app", "secret", "SETNAME", "my app"])?,
            "-ERR",
        )?;
        group.switch_over()?;
        client.send(&["ACL", "WHOAMI"])?;
        expect_closed(&mut client)
    });
}

#[test]
fn an_invalid_script_in_a_transaction_does_not_affect_other_clients() {
    with_async(|group| {
        let proxy = start_proxy(group, "")?;
        let (mut careless, mut other) = (
            client_after(&proxy, "MULTI")?,
            client_after(&proxy, "EVAL return(1) 0")?,
        );
        careless.command(&["EVAL", "#!lua flags=nosuch\nreturn 1", "0"])?;
        contains(careless.command(&["EXEC"])?, "-ERR")?;
        group.switch_over()?;
        ensure!(other.command(&words("EVAL return(1) 0"))? == Value::Int(1));
        ensure!(!proxy.log().contains("+script|load"), "{}", proxy.log());
        Ok(())
    });
}

#[test]
fn a_header_that_redis_rejects_gets_its_error() {
    with_async(|group| {
        let proxy = start_proxy(group, "")?;
        compare_bytes(group, proxy.port(), b"*3000000000\r\n")?;
        group.server_cmd(0, "CONFIG SET requirepass secret")?;
        compare_bytes(group, proxy.port(), b"*11\r\n")
    });
}
