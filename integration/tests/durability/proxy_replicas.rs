//! Tests the proxy's `--replica-listen` port, which spreads clients over the replicas and falls back to the master.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::proxy::Proxy;
use integration::harness::resp::{Client, Value};
use integration::harness::wait::holds_for;

use crate::group::{Group, with_async, with_each_durability, with_servers};
use crate::plain_clients::start_drivers_at;
use crate::proxy_moves::start_proxy;
use crate::{TIMEOUT, contains, expect_closed, wait, words};

/// A proxy that uses both replicas, and the port of its replica address.
fn start(group: &mut Group, options: &str) -> Result<(Proxy, u16)> {
    let port = group.world.port()?;
    let proxy = start_proxy(group, &format!("--replica-listen {port} {options}"))?;
    proxy.await_metric("replicas 2")?;
    Ok((proxy, port))
}

fn connect(port: u16, count: usize) -> Result<Vec<Client>> {
    (0..count).map(|_| Client::connect(port, TIMEOUT)).collect()
}

fn server_of(group: &Group, client: &mut Client) -> Result<usize> {
    let info = client.command(&["INFO", "server"])?.text()?;
    group
        .world
        .servers
        .iter()
        .position(|server| info.contains(&format!("tcp_port:{}\r", server.port())))
        .context("an unknown server")
}

/// Waits until each server has the wanted number of clients. No connection may be closed.
fn await_spread(group: &Group, clients: &mut [Client], wanted: [usize; 3]) -> Result<()> {
    wait("the clients are spread", || {
        let mut counts = [0; 3];
        for client in clients.iter_mut() {
            counts[server_of(group, client)?] += 1;
        }
        ensure!(counts == wanted, "{counts:?}");
        Ok(())
    })
}

#[test]
fn clients_leave_replicas_that_stop_qualifying_and_spread_out_again() {
    with_async(|group| {
        let (proxy, port) = start(group, "--replica-max-lag 10000")?;
        let mut clients = connect(port, 6)?;
        await_spread(group, &mut clients, [0, 3, 3])?;
        contains(clients[0].command(&words("SET key 1"))?, "READONLY")?;
        let script = clients[0].command(&words("SCRIPT LOAD return(7)"))?.text()?;
        let downtime = |seconds| {
            group.world.nodes[0].expect_ok(&words(&format!(
                "SENTINEL DOWNTIME {} {seconds}",
                group.host_port(1)
            )))
        };
        downtime(600)?;
        await_spread(group, &mut clients, [0, 0, 6])?;
        let mut subscriber = Client::connect(port, TIMEOUT)?;
        subscriber.command(&["SUBSCRIBE", "news"])?;
        group.cut(0, 2);
        group.server_cmd(0, &format!("SET large {}", "x".repeat(20_000)))?;
        await_spread(group, &mut clients, [6, 0, 0])?;
        expect_closed(&mut subscriber)?;
        ensure!(clients[0].command(&["EVALSHA", &script, "0"])? == Value::Int(7));
        group.relays.iter().for_each(|relay| relay.heal());
        downtime(0)?;
        await_spread(group, &mut clients, [0, 3, 3])?;
        proxy.await_metric("replica_fallbacks_total 6")?;
        ensure!(proxy.total("replica_connections")? == 6);
        Ok(())
    });
}

#[test]
fn replicas_that_keep_up_with_a_busy_master_stay_in_use() {
    with_async(|group| {
        let (proxy, port) = start(group, "--replica-max-lag 300000")?;
        let mut clients = connect(port, 2)?;
        await_spread(group, &mut clients, [0, 1, 1])?;
        let (mut master, value) = (group.world.servers[0].client()?, "x".repeat(200_000));
        master.set_read_timeout(Some(TIMEOUT))?;
        holds_for("no client is moved", Duration::from_secs(10), || {
            master.command(&["SET", "large", &value])?.text()?;
            ensure!(master.command(&["WAIT", "2", "0"])? == Value::Int(2));
            ensure!(proxy.total("moved_total")? == 0, "{}", proxy.log());
            Ok(())
        })
    });
}

#[test]
fn a_killed_replica_fails_only_its_own_requests_in_flight() {
    with_each_durability(|group| {
        let (proxy, port) = start(group, "")?;
        let mut clients = connect(port, 6)?;
        await_spread(group, &mut clients, [0, 3, 3])?;
        let mut waiting = clients.remove(0);
        let killed = server_of(group, &mut waiting)?;
        waiting.send(&words("XREAD BLOCK 0 STREAMS stream 0"))?;
        wait("it is blocked", || {
            contains(group.server_cmd(killed, "INFO clients")?, "blocked_clients:1")
        })?;
        group.kill(killed)?;
        expect_closed(&mut waiting)?;
        proxy.await_metric("moved_total 2")?;
        await_spread(
            group,
            &mut clients,
            if killed == 1 { [0, 0, 5] } else { [0, 5, 0] },
        )?;
        ensure!(proxy.total("dropped_total")? == 1);
        Ok(())
    });
}

#[test]
fn a_stalled_or_promoted_replica_gets_no_new_connections() {
    with_async(|group| {
        let (proxy, port) = start(group, "")?;
        group.world.servers[1].process()?.freeze()?;
        await_spread(group, &mut connect(port, 4)?, [0, 0, 4])?;
        group.world.servers[1].process()?.thaw()?;
        proxy.await_metric("replicas 2")?;
        group.server_cmd(1, "REPLICAOF NO ONE")?;
        connect(port, 4)?
            .iter_mut()
            .try_for_each(|client| contains(client.command(&["ROLE"])?, "slave"))
    });
}

#[test]
fn on_the_master_replies_are_still_confirmed() {
    with_servers(|group| {
        group.start_sentinels("sync")?;
        group.await_ready()?;
        let (proxy, port) = start(group, "")?;
        let mut client = Client::connect(port, TIMEOUT)?;
        contains(client.command(&["ROLE"])?, "slave")?;
        [1, 2].into_iter().try_for_each(|replica| group.kill(replica))?;
        proxy.await_metric("replica_fallbacks_total 1")?;
        client.send(&words("SET key 1"))?;
        expect_closed(&mut client)?;
        proxy.await_metric("dropped_total{reason=\"unconfirmed\"} 1")
    });
}

mod needs_python {
    use super::*;

    mod needs_node {
        use super::*;

        mod needs_clients {
            use super::*;

            #[test]
            fn libraries_read_without_an_error_while_all_servers_restart() {
                with_each_durability(|group| {
                    let (proxy, port) = start(group, "")?;
                    let mut readers = start_drivers_at(
                        port,
                        &[
                            ("redis-py", "reader_redis_py.py"),
                            ("ioredis", "reader_ioredis.js"),
                        ],
                    )?;
                    let mut await_reads = || {
                        readers.iter_mut().try_for_each(|reader| {
                            reader.poll_output()?;
                            let before = reader.reads();
                            wait("it reads from replicas", || {
                                reader.poll_output()?;
                                ensure!(reader.reads() > before + 50);
                                Ok(())
                            })?;
                            ensure!(reader.errors() == 0, "{}\n{}", reader.tail(), proxy.log());
                            Ok(())
                        })
                    };
                    for server in [1, 0, 2] {
                        await_reads()?;
                        let (status, text) =
                            group.cli(&format!("drain {}", group.relays[server].address()))?;
                        // Status 3 means done with warnings.
                        ensure!([0, 3].contains(&status), "{text}");
                        group.restart_from_snapshot(server)?;
                        group.await_ready()?;
                        proxy.await_metric("replicas 2")?;
                    }
                    await_reads()?;
                    ensure!(proxy.dropped()?.is_empty(), "{:?}", proxy.dropped());
                    Ok(())
                });
            }
        }
    }
}
