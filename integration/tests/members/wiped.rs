//! A sentinel loses its disk, and restarts with the same config file and an empty data directory. The cluster must recover.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_cases;
use integration::harness::observer::Observer;
use integration::harness::runs;
use integration::harness::time::now;

use super::files::{self, NAME, RECOVERY_TIMEOUT, TIMEOUT};

/// How a node ends before its disk is lost.
#[derive(Clone, Copy)]
enum End {
    Killed,
    Stopped,
}

fn highest_epoch(world: &Deployment, nodes: &[usize]) -> Result<u64> {
    let epochs = nodes
        .iter()
        .map(|node| world.nodes[*node].master_number(NAME, "config-epoch"));
    Ok(epochs
        .collect::<Result<Vec<_>>>()?
        .into_iter()
        .max()
        .unwrap_or_default())
}

/// Wipes and restarts `victim`. Failover must be enabled again within a minute, with the same master and config epoch.
fn lose_disk(
    world: &mut Deployment,
    nodes: &[usize],
    victim: usize,
    end: End,
    observer: &Observer,
) -> Result<()> {
    let other = nodes
        .iter()
        .copied()
        .find(|node| *node != victim)
        .unwrap_or(victim);
    let (master, epoch) = (
        world.nodes[other].master_port_of(NAME)?,
        highest_epoch(world, nodes)?,
    );
    match end {
        End::Killed => world.nodes[victim].kill()?,
        End::Stopped => world.nodes[victim].stop()?,
    }
    observer.forget(victim);
    world.nodes[victim].wipe()?;
    world.nodes[victim].start()?;
    let took = world.wait_enabled(nodes, NAME, now(), RECOVERY_TIMEOUT)?;
    println!(
        "node {victim} of {} came back empty: acting after {:.1} s",
        nodes.len(),
        took.as_secs_f64()
    );
    let wanted = format!("address=127.0.0.1:{master},sentinels={}", nodes.len());
    world.wait_info(nodes, NAME, &wanted, TIMEOUT)?;
    let now_epoch = highest_epoch(world, nodes)?;
    ensure!(
        now_epoch == epoch,
        "the config epoch was {epoch} and is {now_epoch}"
    );
    Ok(())
}

/// Runs a failover, and checks that its epoch is higher than all earlier ones.
fn fail_over(world: &mut Deployment, nodes: &[usize]) -> Result<()> {
    let before = highest_epoch(world, nodes)?;
    let moved = files::fails_over_on_time(world, nodes)?;
    let after = highest_epoch(world, nodes)?;
    ensure!(
        after > before,
        "the epoch of this failover, {after}, is not above {before}"
    );
    files::restore_old_master(world, nodes, moved)
}

fn two_nodes(world: &mut Deployment) -> Result<()> {
    let nodes = files::start_cluster(world, 2)?;
    let observer = Observer::start(&ports(world), NAME);
    for round in 0..runs(1, 10) {
        println!("round {round}");
        for victim in [1, 0] {
            fail_over(world, &nodes)?;
            lose_disk(world, &nodes, victim, End::Killed, &observer)?;
        }
    }
    fail_over(world, &nodes)?;
    observer.end().map(drop)
}

fn three_nodes(world: &mut Deployment, end: End, victims: usize) -> Result<()> {
    let nodes = files::start_cluster(world, 3)?;
    let observer = Observer::start(&ports(world), NAME);
    fail_over(world, &nodes)?;
    for victim in 0..victims {
        lose_disk(world, &nodes, victim, end, &observer)?;
    }
    fail_over(world, &nodes)?;
    let summary = observer.end()?;
    println!(
        "longest time in which nobody led: {:?}",
        Duration::from_secs_f64(summary.longest_gap_ms / 1000.0)
    );
    Ok(())
}

fn ports(world: &Deployment) -> Vec<u16> {
    world.nodes.iter().map(|node| node.port()).collect()
}

#[test]
fn empty_disks() {
    let killed = |world: &mut Deployment| three_nodes(world, End::Killed, runs(2, 3));
    let stopped = |world: &mut Deployment| three_nodes(world, End::Stopped, runs(2, 3));
    run_cases(
        "wiped::empty_disks",
        &[
            ("each_of_two_in_turn", &two_nodes),
            ("each_of_three_in_turn", &killed),
            ("three_on_empty_volumes_restarted_after_a_failover", &stopped),
        ],
    );
}
