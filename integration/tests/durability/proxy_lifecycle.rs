//! Tests when the proxy accepts connections, holds them until there is a master, and closes them.

use anyhow::ensure;
use integration::harness::daemon::Daemon;
use rustix::process::Signal;

use crate::expect_closed;
use crate::group::{with_async, with_servers, with_sync};
use crate::{TIMEOUT, contains, wait, words};
use integration::harness::names::PrivateNames;
use integration::harness::proxy::Proxy;
use integration::harness::resp::Client;
use integration::harness::sentinel::{GROUP, Program};
use integration::harness::{Deployment, redis};

#[test]
fn new_connections_are_held_during_a_failover() {
    with_async(|group| {
        let proxy = Proxy::start(&group.sentinels, "--close-on-switch")?;
        let mut earlier = proxy.session()?;
        proxy.await_page("/readyz", 200, &group.relays[0].address())?;
        // Without sentinels, the failover cannot finish before the clients have connected.
        group.freeze_sentinels()?;
        group.kill(0)?;
        expect_closed(&mut earlier)?;
        proxy.await_metric("ready 0")?;
        proxy.await_page("/readyz", 503, "cannot use")?;
        proxy.await_page("/healthz", 200, "ok")?;
        // This client gives up, so its command must never run.
        proxy.connect()?.send(&["INCR", "held"])?;
        let mut held = proxy.connect()?;
        held.send(&["INCR", "held"])?;
        proxy.await_metric("connections_total 3")?;
        proxy.await_metric("connections 1")?;
        group.thaw_sentinels()?;
        contains(held.read()?, ":1")?;
        let new = group.await_failover(0)?;
        ensure!(group.server_cmd(new, "GET held")? == "1");
        proxy.await_page("/readyz", 200, &group.relays[new].address())
    });
}

#[test]
fn a_switch_closes_connections_to_an_old_master_that_still_runs() {
    with_async(|group| {
        let proxy = Proxy::start(&group.sentinels, "")?;
        let mut client = proxy.session()?;
        client.command(&["MULTI"])?;
        group.isolate(&[0]);
        expect_closed(&mut client)?;
        proxy.session()?.command(&["SET", "key", "new"])?;
        let new = group.await_failover(0)?;
        contains(group.server_cmd(new, "GET key")?, "new")
    });
}

#[test]
fn without_sentinels_only_a_proxy_that_knows_the_master_serves() {
    with_async(|group| {
        let informed = Proxy::start(&group.sentinels, "")?;
        let mut client = informed.session()?;
        group.world.nodes.iter_mut().try_for_each(Daemon::kill)?;
        for address in &group.sentinels {
            informed.await_metric(&format!("sentinel_up{{sentinel=\"{address}\"}} 0"))?;
        }
        let late = Proxy::start(&group.sentinels, "--hold 1")?;
        late.await_page("/readyz", 503, "no sentinel")?;
        expect_closed(&mut late.connect()?)?;
        late.await_metric("dropped_total{reason=\"no-master\"} 1")?;
        contains(client.command(&["PING"])?, "PONG")?;
        informed.session()?;
        group.world.start_nodes(&[0, 1, 2])?;
        wait("the late proxy serves", || late.session()).map(drop)
    });
}

#[test]
fn connections_beyond_the_limit_are_refused() {
    with_async(|group| {
        let proxy = Proxy::start(&group.sentinels, "--max-connections 2")?;
        let (first, mut second) = (proxy.session()?, proxy.session()?);
        let mut refused = proxy.connect()?;
        contains(refused.command(&["PING"])?, "ERR max number of clients reached")?;
        expect_closed(&mut refused)?;
        wait("it is logged", || contains(proxy.log(), "--max-connections"))?;
        proxy.await_metric("dropped_total{reason=\"limit\"} 1")?;
        proxy.await_metric("connections 2")?;
        drop(first);
        proxy.await_metric("connections 1")?;
        proxy.session()?;
        contains(second.command(&["PING"])?, "PONG")
    });
}

#[test]
fn shutdown_serves_open_connections_for_the_grace_period() {
    with_async(|group| {
        let mut proxy = Proxy::start(&group.sentinels, "--grace 600")?;
        let mut client = proxy.session()?;
        client.send(&["BLPOP", "jobs", "0"])?;
        proxy.process.signal(Signal::TERM)?;
        proxy.await_page("/readyz", 503, "shutting down")?;
        wait("the listener is closed", || {
            ensure!(proxy.connect().is_err());
            Ok(())
        })?;
        group.server_cmd(0, "RPUSH jobs last")?;
        contains(client.read()?, "last")?;
        drop(client);
        ensure!(proxy.process.wait_exit(TIMEOUT)?.success());

        // An idle client does not delay a restart, and a blocked one only for the grace period.
        for (grace, line) in [("600", "PING"), ("1", "BLPOP jobs 0")] {
            let mut proxy = Proxy::start(&group.sentinels, &format!("--grace {grace}"))?;
            let mut client = proxy.session()?;
            client.send(&words(line))?;
            if line == "PING" {
                client.read()?;
            }
            ensure!(proxy.process.terminate()?.success());
            expect_closed(&mut client)?;
        }
        Ok(())
    });
}

#[test]
fn a_busy_script_can_be_seen_and_killed_under_sync() {
    with_servers(|group| {
        group.start_sentinels("sync")?;
        let master = group.await_ready()?;
        group
            .sentinel_cmd("SET", "down-after-milliseconds 60000")?
            .text()?;
        let proxy = Proxy::start(&group.sentinels, "--require-sync")?;
        let mut earlier = proxy.session()?;
        group.server_cmd(master, "ACL SETUSER operator on >secret +@all")?;
        group.server_cmd(master, "CONFIG SET busy-reply-threshold 100")?;
        let mut running = proxy.session()?;
        running.send(&["EVAL", "while true do end", "0"])?;
        wait("the server is busy", || {
            contains(group.world.servers[master].command(&["PING"])?, "BUSY")
        })?;
        contains(earlier.command(&["GET", "key"])?, "BUSY")?;
        let mut operator = proxy.connect()?;
        contains(operator.command(&["AUTH", "operator", "secret"])?, "OK")?;
        contains(operator.command(&["SCRIPT", "KILL"])?, "OK")?;
        contains(running.read()?, "killed")
    });
}

#[test]
fn a_proxy_suspended_while_the_master_moves_away_and_back_releases_nothing() {
    with_sync(|group, [master, ..]| {
        let mut proxy = Proxy::start(&group.sentinels, "")?;
        let mut client = proxy.session()?;
        group.isolate(&[master]);
        client.send(&["SET", "unconfirmed", "1"])?;
        wait("the master has run the command", || {
            group.server_cmd(master, "GET unconfirmed")
        })?;
        proxy.process.freeze()?;
        group.await_failover(master)?;
        group.recover()?;
        group.switch_to(master)?;
        group.recover()?;
        ensure!(group.server_cmd(master, "EXISTS unconfirmed")? == "0");
        proxy.process.thaw()?;
        expect_closed(&mut client)?;
        wait("the proxy serves again", || proxy.session()).map(drop)
    });
}

mod needs_root {
    use super::*;

    #[test]
    fn clients_are_closed_when_the_masters_name_leaves_a_silent_host() -> anyhow::Result<()> {
        let mut world = Deployment::new()?;
        let (names, port) = (PrivateNames::new(world.base())?, world.port()?);
        names.set_hosts("127.0.0.11 db\n")?;
        for ip in ["127.0.0.11", "127.0.0.12"] {
            let mut server = Daemon::prepare(ip, world.base(), &redis::program()?, (ip, port))?;
            server.write(&format!("bind {ip}\nport {port}\nsave \"\"\n"))?;
            server.start()?;
            world.servers.push(server);
        }
        let (sentinel_port, proxy_port) = (world.port()?, world.port()?);
        let prepare = |name, port| {
            Daemon::prepare(name, world.base(), &Program::ours()?, ("127.0.0.1", port))
                .map(|daemon| daemon.with_names(Some(&names)))
        };
        let (mut sentinel, mut proxy) = (prepare("sentinel", sentinel_port)?, prepare("proxy", proxy_port)?);
        sentinel.write(&format!(
        "port {sentinel_port}\nadmin-port 0\nsentinel resolve-hostnames yes\nsentinel announce-hostnames yes\n\
         sentinel monitor {GROUP} db {port} 1\nsentinel down-after-milliseconds {GROUP} 1000\n"
    ))?;
        sentinel.start()?;
        let line = format!("proxy {GROUP} {proxy_port} --sentinel 127.0.0.1:{sentinel_port}");
        proxy.launch_command(
            &Program::ours()?,
            &line.split(' ').map(str::to_owned).collect::<Vec<_>>(),
        )?;
        wait("the proxy serves", || proxy.command(&["PING"]))?;
        let mut client = Client::connect(proxy_port, TIMEOUT)?;
        client.command(&["PING"])?;
        world.servers[0].process()?.freeze()?;
        names.set_hosts("127.0.0.12 db\n")?;
        client.send(&["PING"])?;
        expect_closed(&mut client)?;
        proxy.expect_ok(&["SET", "key", "moved"])?;
        contains(world.servers[1].ask(&["GET", "key"])?, "moved")
    }
}
