//! Tests that an operator's command keeps the best copy of the data: `FAILOVER TO`, and `accept-loss` under `durability sync`.

use anyhow::{Result, ensure};
use integration::harness::sentinel::GROUP;

use crate::group::{Group, with_async, with_servers};
use crate::{contains, wait};

fn push(group: &Group, count: usize) -> Result<()> {
    group
        .server_cmd(0, &format!("RPUSH list{}", " element".repeat(count)))
        .map(drop)
}

fn await_length(group: &Group, servers: &[usize], length: usize) -> Result<()> {
    servers.iter().try_for_each(|server| {
        wait(&format!("server {server} has {length} elements"), || {
            let found = group.server_cmd(*server, "LLEN list")?;
            ensure!(found == length.to_string(), "{found}");
            Ok(())
        })
    })
}

#[test]
fn a_named_replica_that_copies_an_emptied_master_is_not_promoted() {
    with_async(|group| {
        group.sentinel_cmd("SET", "data-grace 30000")?.text()?;
        group.await_ready()?;
        // The named replica is behind, so the failover waits for it. The other cannot copy the restarted master.
        group.server_cmd(0, "SET early write")?;
        wait("it has some data", || {
            contains(group.server_cmd(1, "GET early")?, "write")
        })?;
        group.server_cmd(1, "CONFIG SET masterauth mistyped")?;
        group.server_cmd(1, "CLIENT KILL TYPE master")?;
        push(group, 500)?;
        await_length(group, &[2], 500)?;
        group.server_cmd(2, "CONFIG SET masterauth mistyped")?;
        group
            .sentinel_cmd("FAILOVER", &format!("TO {}", group.host_port(1)))?
            .text()?;
        wait("writes are paused", || {
            contains(group.server_cmd(0, "INFO commandstats")?, "client|pause")
        })?;

        // The sentinels are frozen meanwhile, so that they cannot win the race.
        group.freeze_sentinels()?;
        group.kill(0)?;
        group.start(0, None, "")?;
        group.world.servers[1].expect_ok(&["CONFIG", "SET", "masterauth", ""])?;
        group.server_cmd(1, "REPLICAOF 127.0.0.1 0")?;
        group.server_cmd(1, &format!("REPLICAOF {}", group.host_port(0)))?;
        group.await_info(1, "master_link_status:up")?;
        group.server_cmd(0, &format!("PUBLISH filler {}", "x".repeat(100_000)))?;
        group.thaw_sentinels()?;

        let master = group.await_failover(0)?;
        ensure!(master == 2, "server {master} was promoted");
        await_length(group, &[0, 1, 2], 500)
    });
}

/// Starts a group under `sync` with a list of 50 elements. Server 2 is then cut off from the master, or stays `is_linked`.
fn start_with_list(group: &mut Group, config: &str, is_linked: bool) -> Result<()> {
    for server in 0..3 {
        group.server_cmd(server, &format!("CONFIG SET shutdown-timeout 0 {config}"))?;
        group.await_info(server, "aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0")?;
    }
    group.start_sentinels("sync")?;
    group.await_state("healthy")?;
    push(group, 50)?;
    await_length(group, &[1, 2], 50)?;
    if !is_linked {
        group.cut(0, 2);
    }
    Ok(())
}

fn restart(group: &mut Group, servers: &[usize], options: &str) -> Result<()> {
    servers
        .iter()
        .try_for_each(|server| group.world.servers[*server].stop())?;
    servers
        .iter()
        .try_for_each(|server| group.start(*server, Some(*server), options))?;
    group.await_state("held")
}

fn accept_loss(group: &mut Group, length: usize) -> Result<()> {
    group.expect_cli(&format!("accept-loss {GROUP}"), 0, "Chose")?;
    group.relays.iter().for_each(|relay| relay.heal());
    group.await_state("healthy")?;
    await_length(group, &[0, 1, 2], length)
}

#[test]
fn accept_loss_keeps_a_later_copy_that_is_empty() {
    for (config, options) in [
        ("shutdown-on-sigterm save", ""),
        ("appendonly yes", "--appendonly yes"),
    ] {
        with_servers(|group| {
            start_with_list(group, config, false)?;
            group.server_cmd(0, "DEL list")?;
            await_length(group, &[1], 0)?;
            restart(group, &[2, 1, 0], options)?;
            accept_loss(group, 0)
        });
    }
}

const ALWAYS: (&str, &str) = (
    "appendfsync always appendonly yes",
    "--appendonly yes --appendfsync always",
);

/// Adds 50 elements, and waits until the sentinel that gets the command has seen the master's new offset.
fn push_more(group: &mut Group) -> Result<()> {
    push(group, 50)?;
    let offset: u64 = group.world.servers[0].info("replication")?["master_repl_offset"].parse()?;
    wait("the sentinel has seen the writes", || {
        let (_, json) = group.cli(&format!("topology {GROUP} --json"))?;
        let seen = serde_json::from_str::<serde_json::Value>(&json)?;
        let seen = seen.pointer("/0/instances/0/offset");
        ensure!(seen.and_then(serde_json::Value::as_u64) >= Some(offset), "{json}");
        Ok(())
    })
}

#[test]
fn accept_loss_prefers_a_complete_aof_to_a_survivor_that_is_behind() {
    with_servers(|group| {
        start_with_list(group, ALWAYS.0, false)?;
        push_more(group)?;
        restart(group, &[1, 0], ALWAYS.1)?;
        accept_loss(group, 100)
    });
}

#[test]
fn accept_loss_prefers_a_current_survivor_to_an_aof() {
    with_servers(|group| {
        start_with_list(group, ALWAYS.0, true)?;
        push_more(group)?;
        group.world.servers[1].process()?.freeze()?;
        group.kill(0)?;
        group.kill(1)?;
        (0..2).try_for_each(|server| group.start(server, Some(server), ALWAYS.1))?;
        group.await_state("held")?;
        accept_loss(group, 100)?;
        ensure!(group.master()? == 2);
        Ok(())
    });
}

#[test]
fn accept_loss_asks_for_a_name_if_it_cannot_compare_an_aof_with_a_survivor() {
    with_servers(|group| {
        start_with_list(group, ALWAYS.0, false)?;
        // No sentinel sees the last writes.
        group.freeze_sentinels()?;
        push(group, 50)?;
        (0..2).try_for_each(|server| group.kill(server))?;
        group.thaw_sentinels()?;
        (0..2).try_for_each(|server| group.start(server, Some(server), ALWAYS.1))?;
        group.await_state("held")?;
        let (status, text) = group.cli(&format!("accept-loss {GROUP}"))?;
        ensure!(status != 0, "{text}");
        contains(text, "name the server to keep")?;
        group.expect_cli(
            &format!("accept-loss {GROUP} {}", group.relays[0].address()),
            0,
            "",
        )?;
        group.relays.iter().for_each(|relay| relay.heal());
        await_length(group, &[0, 1, 2], 100)
    });
}

#[test]
fn accept_loss_does_not_keep_a_master_whose_aof_was_unfinished() {
    with_servers(|group| {
        start_with_list(group, "appendonly yes", true)?;
        // Server 1 returns with a full sync, and the rewrite after it takes 40 s.
        group.world.servers[1].stop()?;
        push(group, 50)?;
        group.start(1, Some(1), "--appendonly yes --rdb-key-save-delay 40000000")?;
        await_length(group, &[0, 1, 2], 100)?;
        group.await_state("healthy")?;
        group.switch_to(1)?;
        group.await_state("healthy")?;
        [1, 0, 2]
            .into_iter()
            .try_for_each(|server| group.world.servers[server].process()?.freeze())?;
        (0..3).try_for_each(|server| group.kill(server))?;
        (0..3).try_for_each(|server| group.start(server, Some(server), "--appendonly yes"))?;
        group.await_state("held")?;
        accept_loss(group, 100)
    });
}
