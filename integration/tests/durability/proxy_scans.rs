//! Tests scans, and commands that the proxy does not know, across failovers.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use integration::harness::Cluster;
use integration::harness::cli::{self, sentinelctl};
use integration::harness::proxy::Proxy;
use integration::harness::resp::Value;
use integration::harness::sentinel::GROUP;

use crate::group::with_async;
use crate::proxy_moves::{blocked_client, client_after, start_proxy};
use crate::{TIMEOUT, contains, expect_closed, wait, words};

const ELEMENTS: usize = 2_000;

/// A client's state, which it keeps across connections. Its integers are doubles.
struct Scan {
    command: &'static str,
    cursor: Option<f64>,
    found: BTreeSet<String>,
}

/// Gets the next page of each unfinished scan, in one pipeline on a new connection.
fn next_pages(proxy: &Proxy, scans: &mut [Scan]) -> Result<()> {
    let mut client = proxy.connect()?;
    for scan in scans.iter() {
        if let Some(cursor) = scan.cursor {
            client.send(&words(&format!("{} {cursor} MATCH e* COUNT 100", scan.command)))?;
        }
    }
    for scan in scans.iter_mut().filter(|scan| scan.cursor.is_some()) {
        let reply = client.read()?;
        let page = reply.array()?;
        scan.cursor = Some(page[0].text()?.parse()?).filter(|cursor| *cursor != 0.0);
        let texts: Vec<String> = page[1].array()?.iter().map(Value::text).collect::<Result<_>>()?;
        scan.found
            .extend(texts.into_iter().filter(|text| text.starts_with('e')));
    }
    Ok(())
}

#[test]
fn scans_through_two_proxies_return_every_element_across_failovers() {
    with_async(|group| {
        let proxies = [start_proxy(group, "")?, start_proxy(group, "")?];
        let fill = format!(
            "for i = 1, {ELEMENTS} do local e = 'e' .. i; redis.call('SET', e, 1); redis.call('HSET', 'h', e, 1); \
             redis.call('SADD', 's', e); redis.call('ZADD', 'z', 1, e) end"
        );
        ensure!(proxies[0].connect()?.command(&["EVAL", &fill, "0"])? == Value::Null);
        for failover in 0..10 {
            let mut scans = ["SCAN", "HSCAN h", "SSCAN s", "ZSCAN z"].map(|command| Scan {
                command,
                cursor: Some(0.0),
                found: BTreeSet::new(),
            });
            let mut turns = proxies.iter().cycle();
            turns
                .by_ref()
                .take(8)
                .try_for_each(|proxy| next_pages(proxy, &mut scans))?;
            group.switch_over()?;
            wait("the scans end", || {
                turns
                    .by_ref()
                    .take(25)
                    .try_for_each(|proxy| next_pages(proxy, &mut scans))?;
                ensure!(scans.iter().all(|scan| scan.cursor.is_none()), "not yet");
                Ok(())
            })?;
            for Scan { command, found, .. } in scans {
                ensure!(
                    found.len() == ELEMENTS,
                    "failover {failover}: {command} found {}",
                    found.len()
                );
            }
        }
        Ok(())
    });
}

/// Renamed commands stand in for those of newer servers.
#[test]
fn newer_commands_pass_safely() -> Result<()> {
    let mut cluster = Cluster::start_servers(cli::options())?;
    for server in &mut cluster.servers {
        server.kill()?;
        server.write(&format!(
            "{}\nrename-command BLMOVE BLMOVEM\nrename-command SELECT HIMPORT\n",
            server.text()?
        ))?;
        server.start()?;
    }
    cluster.start_nodes(&[0, 1, 2])?;
    cluster.wait_ready()?;
    let sentinels: Vec<String> = cluster
        .sentinel_ports()
        .iter()
        .map(|port| format!("127.0.0.1:{port}"))
        .collect();
    let proxy = Proxy::start(&sentinels, "")?;
    cluster
        .nodes
        .iter()
        .try_for_each(|node| proxy.await_hold_polling(node, 1))?;
    let mut stateful = client_after(&proxy, "HIMPORT 1")?;
    let mut blocked = blocked_client(&proxy, "BLMOVEM from to LEFT LEFT 0")?;
    let old = cluster.master_port()?;
    wait("it is blocked", || {
        contains(
            cluster.server_at(old)?.ask(&["INFO", "clients"])?,
            "blocked_clients:1\r",
        )
    })?;
    ensure!(sentinelctl(&cluster, 0, &["failover", GROUP])?.status == 0);
    cluster.wait_new_master(old, TIMEOUT)?;
    expect_closed(&mut stateful)?;
    client_after(&proxy, "RPUSH from job")?;
    contains(blocked.read()?, "job")
}
