//! Replaces three Redis Sentinels one by one while a client writes. At every stage, exactly one of the two systems fails over.
//! Uses the system's `redis-sentinel`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_cases;
use integration::harness::daemon::Daemon;
use integration::harness::process::find_program;
use integration::harness::scenario::require;
use integration::harness::sentinel::Program;
use integration::harness::time::now;
use integration::harness::wait::wait_for;
use integration::harness::writer::Writer;

use super::files::{self, NAME, RECOVERY_TIMEOUT, TIMEOUT};

const TEST: &str = "redis_sentinel::three_are_replaced_one_by_one";

/// The config file that our node starts on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum File {
    /// The file from before Redis Sentinel first started.
    Original,
    /// The file as Redis Sentinel rewrote it.
    Rewritten,
}

/// The number of `+selected-slave` events in all logs.
fn selection_count(world: &Deployment) -> usize {
    world
        .nodes
        .iter()
        .map(|node| node.logged("+selected-slave"))
        .sum()
}

/// The first stage in which our sentinels are the majority. In stage N, N of the Redis Sentinels have been replaced.
const MAJORITY_STAGE: usize = 2;

/// Waits until all sentinels and servers agree on a master, and returns it. Redis Sentinels sometimes replace the healthy
/// master that they have just promoted (in about 2% of their failovers after a `kill -9`).
fn wait_stable_master(world: &Deployment, nodes: &[usize]) -> Result<u16> {
    wait_for(
        "all servers follow the master that is named",
        RECOVERY_TIMEOUT,
        || {
            let named = nodes.iter().map(|node| world.nodes[*node].master_port_of(NAME));
            let named: Vec<u16> = named.collect::<Result<_>>()?;
            let master = *named.first().context("no node")?;
            ensure!(named.iter().all(|port| *port == master), "they name {named:?}");
            for server in &world.servers {
                let info = server.info("replication")?;
                let follows = info.get("master_port").map(String::as_str);
                let expected = (server.port() != master).then(|| master.to_string());
                ensure!(
                    follows == expected.as_deref(),
                    "{} follows {follows:?}",
                    server.port()
                );
            }
            Ok(master)
        },
    )
}

/// Kills the master. Exactly one sentinel must run the failover, and all `nodes` must report the new master.
fn one_failover(world: &mut Deployment, stage: usize, nodes: &[usize]) -> Result<()> {
    let before = selection_count(world);
    let killed = now();
    let (old, new) = world.fail_over(nodes, NAME, RECOVERY_TIMEOUT)?;
    println!(
        "stage {stage}: {old} -> {new} in {:.1} s",
        killed.elapsed().as_secs_f64()
    );
    world.server_at_mut(old)?.start()?;
    let last = if stage < MAJORITY_STAGE {
        wait_stable_master(world, nodes)?
    } else {
        world
            .wait_replica(old, new, RECOVERY_TIMEOUT)
            .with_context(|| String::from_iter(nodes.iter().map(|node| world.nodes[*node].tails(12))))?;
        new
    };
    let executed = selection_count(world) - before;
    // If the Redis Sentinels replaced their new master too, they selected more than one replica.
    ensure!(
        executed == 1 || last != new,
        "stage {stage}: {executed} sentinels chose a replica"
    );
    let new = last;
    world.wait_attached_port(new, 2)?;
    let masters = world
        .servers
        .iter()
        .filter(|server| server.role().is_ok_and(|role| role == "master"));
    let masters: Vec<u16> = masters.map(Daemon::port).collect();
    ensure!(masters == [new], "stage {stage}: the masters are {masters:?}");
    Ok(())
}

fn replace_one_by_one(
    world: &mut Deployment,
    file: File,
    nodes: &[usize],
    originals: &[String],
) -> Result<()> {
    let ours = Program::ours()?;
    one_failover(world, 0, nodes)?;
    for stage in 1..=3 {
        let node = nodes[stage - 1];
        // Let the Redis Sentinels record the returned master in their files.
        world.wait_info(&nodes[stage - 1..], NAME, "status=ok,slaves=2", RECOVERY_TIMEOUT)?;
        let stopped = now();
        world.nodes[node].stop()?;
        if file == File::Original {
            world.nodes[node].write(&originals[node])?;
        }
        world.nodes[node].set_program(&ours, &["--admin-port", "0"])?;
        world.nodes[node].start()?;
        let replaced = &nodes[..stage];
        if stage == 1 {
            // The two Redis Sentinels handle failovers. Our node only monitors, and reports why.
            world.wait_info(replaced, NAME, "status=ok,slaves=2", TIMEOUT)?;
            let status = world.nodes[node].members()?;
            ensure!(
                status.check_enabled(NAME).is_err() && !status.why(NAME).is_empty(),
                "{status:?}"
            );
            one_failover(world, stage, &nodes[1..])?;
            wait_for("ours follows the classic ones", TIMEOUT, || {
                let ports = nodes.iter().map(|node| world.nodes[*node].master_port_of(NAME));
                let ports: Vec<u16> = ports.collect::<Result<_>>()?;
                ensure!(ports.iter().all(|port| *port == ports[0]), "{ports:?}");
                Ok(())
            })?;
        } else {
            world.wait_enabled(replaced, NAME, stopped, RECOVERY_TIMEOUT)?;
            println!(
                "{file:?}, stage {stage}: ours act {:.1} s after the stop",
                stopped.elapsed().as_secs_f64()
            );
            one_failover(world, stage, replaced)?;
        }
    }
    world.wait_info(nodes, NAME, "status=ok,slaves=2,sentinels=3", TIMEOUT)
}

/// The client asks any sentinel, and must never lack a master for longer than a Redis Sentinel failover takes.
fn while_a_client_writes(world: &mut Deployment, file: File) -> Result<()> {
    let redis_sentinel: PathBuf = find_program("redis-sentinel").context("redis-sentinel")?;
    let nodes = files::prepare(world, 3, |_, _| {
        String::from("bind 127.0.0.1\nprotected-mode no\n")
    })?;
    let originals: Vec<String> = nodes
        .iter()
        .map(|node| world.nodes[*node].text())
        .collect::<Result<_>>()?;
    for node in &nodes {
        world.nodes[*node].set_program(&redis_sentinel, &[])?;
    }
    world.start_nodes(&nodes)?;
    world.wait_info(&nodes, NAME, "status=ok,slaves=2,sentinels=3", RECOVERY_TIMEOUT)?;
    let ports = world.nodes.iter().map(Daemon::port).collect();
    let writer = Writer::start(ports, Duration::from_millis(5), None);
    replace_one_by_one(world, file, &nodes, &originals)?;
    let written = writer.stop()?;
    let gap = written.longest_gap();
    println!(
        "{file:?}: {} writes, longest gap {:.1} s",
        written.acknowledged.len(),
        gap.as_secs_f64()
    );
    // Two remaining Redis Sentinels may each vote for themselves, and then retry after twice `failover-timeout`.
    integration::harness::latency::check(
        "longest write outage during a migration",
        gap.as_secs_f64() * 1000.0,
        30_000.0,
    )?;
    Ok(())
}

mod needs_redis_sentinel {
    use super::*;

    #[test]
    fn three_are_replaced_one_by_one() {
        require("redis-sentinel");
        run_cases(
            TEST,
            &[
                ("on_the_original_files", &|world| {
                    while_a_client_writes(world, File::Original)
                }),
                ("on_the_files_that_they_rewrote", &|world| {
                    while_a_client_writes(world, File::Rewritten)
                }),
            ],
        );
    }
}
