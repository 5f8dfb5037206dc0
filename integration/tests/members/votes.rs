//! Tests failovers while Redis Sentinels and ours monitor one master together. Host N has server N and sentinel N.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::harness::cases::run_cases;
use integration::harness::firewall::Firewall;
use integration::harness::scenario::{require, runs};
use integration::harness::sentinel::Program;
use integration::harness::time::now;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Daemon, Deployment};

use super::files::{self, NAME, RECOVERY_TIMEOUT as TIMEOUT};

fn all_are_known(world: &Deployment) -> Result<()> {
    let nodes: Vec<usize> = (0..world.nodes.len()).collect();
    world.wait_info(&nodes, NAME, "status=ok,slaves=2", TIMEOUT)?;
    wait_for("the Redis Sentinels know all others", TIMEOUT, || {
        for node in world.nodes.iter().filter(|node| !is_ours(node)) {
            let others = node.instances("SENTINELS", NAME)?;
            let usable = others.iter().filter(|other| other["flags"] == "sentinel");
            ensure!(usable.count() == nodes.len() - 1, "{others:?}");
        }
        Ok(())
    })
}

fn is_ours(node: &Daemon) -> bool {
    !node.program().ends_with("redis-sentinel")
}

fn start_redis_sentinels(
    world: &mut Deployment,
    count: usize,
    lines: impl Fn(usize) -> String,
) -> Result<()> {
    let nodes = files::prepare(world, count, |ports, own| {
        let index = ports.iter().position(|port| *port == own).unwrap_or(0);
        // After a switch, Redis Sentinel connects to the new master up to 1 s late, and still counts the opinions of the old one.
        // Unless `down-after-milliseconds` is longer, it can replace that master too.
        format!(
            "protected-mode no\nsentinel down-after-milliseconds {NAME} 2000\nsentinel failover-timeout {NAME} 4000\n{}",
            lines(index)
        )
    })?;
    for server in &world.servers {
        // Otherwise it serves only 127.0.0.1.
        server.expect_ok(&["CONFIG", "SET", "protected-mode", "no"])?;
    }
    for node in &mut world.nodes {
        node.set_program(&require("redis-sentinel"), &[])?;
    }
    world.start_nodes(&nodes)?;
    all_are_known(world)
}

/// Restarts a sentinel as the other program, with the file that it has rewritten. Returns our admin port.
fn swap(world: &mut Deployment, node: usize) -> Result<u16> {
    let admin = world.port()?;
    let node = &mut world.nodes[node];
    node.stop()?;
    match is_ours(node) {
        true => node.set_program(&require("redis-sentinel"), &[])?,
        false => node.set_program(&Program::ours()?, &["--admin-port", &admin.to_string()])?,
    }
    node.start()?;
    all_are_known(world).map(|()| admin)
}

fn promotions(world: &Deployment) -> usize {
    world
        .servers
        .iter()
        .map(|server| server.logged("MASTER MODE enabled"))
        .sum()
}

/// Makes the next host's server the only candidate, so that three failovers take the master to every host.
fn prefer(world: &Deployment, host: usize) -> Result<()> {
    for (index, server) in world.servers.iter().enumerate() {
        server.expect_ok(&[
            "CONFIG",
            "SET",
            "replica-priority",
            if index == host { "7" } else { "100" },
        ])?;
    }
    wait_for("all know the priorities", TIMEOUT, || {
        for replica in world
            .nodes
            .iter()
            .map(|node| node.instances("REPLICAS", NAME))
            .collect::<Result<Vec<_>>>()?
            .concat()
        {
            let is_next = replica["port"] == world.servers[host].port().to_string();
            ensure!(
                replica["flags"] == "slave" && (replica["slave-priority"] == "7") == is_next,
                "{replica:?}"
            );
        }
        Ok(())
    })
}

fn lose_each_host(world: &mut Deployment) -> Result<()> {
    for host in 0..3 {
        let others = [(host + 1) % 3, (host + 2) % 3];
        prefer(world, others[0])?;
        let (before, old, killed) = (promotions(world), world.servers[host].port(), now());
        world.nodes[host].kill()?;
        world.servers[host].kill()?;
        let new = world.servers[others[0]].port();
        wait_for(&format!("the master of host {host} is replaced"), TIMEOUT, || {
            // Without a majority, one of ours names nothing if the servers contradict its log. Clients then ask the next.
            let named: Vec<u16> = others
                .iter()
                .filter_map(|node| world.nodes[*node].master_port_of(NAME).ok())
                .collect();
            ensure!(
                !named.is_empty() && named.iter().all(|port| *port == new),
                "{named:?}"
            );
            Ok(())
        })?;
        println!(
            "host {host}: replaced after {:.1} s",
            killed.elapsed().as_secs_f64()
        );
        world.wait_replica(world.servers[others[1]].port(), new, TIMEOUT)?;
        let switches = |world: &Deployment| {
            others.map(|node| world.nodes[node].logged(&format!(" {new} 127.0.0.1 {old}")))
        };
        let back = switches(world);
        world.nodes[host].start()?;
        world.return_as_replica(old, new, TIMEOUT)?;
        world.wait_new_master(&[0, 1, 2], NAME, old, TIMEOUT)?;
        all_are_known(world)?;
        ensure!(switches(world) == back, "a sentinel named the old master again");
        let count = promotions(world) - before;
        ensure!(count == 1, "host {host}: {count} promotions");
    }
    Ok(())
}

fn at_stage(world: &mut Deployment, swaps: &[usize]) -> Result<()> {
    start_redis_sentinels(world, 3, |_| String::new())?;
    for (step, node) in swaps.iter().enumerate() {
        let admin = swap(world, *node)?;
        match step {
            0 => names_the_next_step(admin)?,
            1 | 2 => drop(world.wait_enabled(&swaps[..=step], NAME, now(), TIMEOUT)?),
            _ => {}
        }
    }
    lose_each_host(world)
}

fn names_the_next_step(admin: u16) -> Result<()> {
    wait_for("check and why name the next step", TIMEOUT, || {
        for path in ["/v1/check", "/v1/why"] {
            let (_, text) = integration::harness::http::get(admin, path)?;
            let misleads = text.contains("quorum=1") || text.contains("sentinelctl found");
            ensure!(text.contains("continue the migration") && !misleads, "{text}");
        }
        Ok(())
    })
}

/// Of five sentinels, the first three are cut off from the others. Both sides reach both replicas, and the ODOWN quorum.
fn partition(ours: &[usize]) -> Result<()> {
    let (firewall, ip) = (Firewall::enter()?, |node: usize| format!("127.0.1.{}", node + 1));
    let mut world = Deployment::new()?;
    let mut run = || {
        start_redis_sentinels(&mut world, 5, |node| {
            format!("bind-source-addr {0}\nsentinel announce-ip {0}\n", ip(node))
        })?;
        ours.iter()
            .try_for_each(|node| swap(&mut world, *node).map(drop))?;
        if ours.len() > 2 {
            world.wait_enabled(ours, NAME, now(), TIMEOUT)?;
        }
        let (three, two) = ("127.0.1.1-127.0.1.3", "127.0.1.4-127.0.1.5");
        firewall.set(
            &[(three, two), (two, three)].map(|(from, to)| format!("ip saddr {from} ip daddr {to} drop")),
        )?;
        world.servers[0].kill()?;
        // Four of ours that are divided in halves have no majority, and are too many to vote.
        let expected = usize::from(ours != [0, 1, 3, 4]);
        wait_for("a replica is promoted", TIMEOUT, || {
            (promotions(&world) >= expected).then_some(()).context("none")
        })?;
        // Redis Sentinel tries again after twice failover-timeout.
        holds_for("no other is promoted", Duration::from_secs(12), || {
            ensure!(
                promotions(&world) == expected,
                "{} promotions",
                promotions(&world)
            );
            Ok(())
        })
    };
    run().with_context(|| format!("ours are {ours:?}\n{}", world.tails(30)))
}

mod needs_redis_sentinel {
    use super::*;

    #[test]
    fn each_host_may_die_at_each_stage_of_a_migration_and_its_rollback() {
        run_cases(
            "votes::each_host_may_die_at_each_stage_of_a_migration_and_its_rollback",
            &[
                ("one_migrated", &|world| at_stage(world, &[0])),
                ("two_migrated", &|world| at_stage(world, &[0, 1])),
                ("one_rolled_back", &|world| at_stage(world, &[0, 1, 2, 2])),
                ("two_rolled_back", &|world| at_stage(world, &[0, 1, 2, 2, 1])),
            ],
        );
    }

    mod needs_root {
        use super::*;

        #[test]
        fn no_partition_of_five_gives_two_promotions() -> Result<()> {
            let all: [&[usize]; 10] = [
                &[0, 3, 4],
                &[3, 4],
                &[0, 3],
                &[0],
                &[3],
                &[0, 1],
                &[0, 1, 3],
                &[0, 1, 2],
                &[0, 1, 3, 4],
                &[0, 1, 2, 3],
            ];
            std::thread::scope(|scope| {
                let cases = all.into_iter().take(runs(3, 10));
                let running: Vec<_> = cases.map(|ours| scope.spawn(move || partition(ours))).collect();
                running.into_iter().try_for_each(|case| case.join().unwrap())
            })
        }
    }
}
