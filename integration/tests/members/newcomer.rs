//! A new sentinel's host is lost at a random step of joining. The existing sentinels must become usable again.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::{run_cases, seed};
use integration::harness::members::Members;
use integration::harness::redis::Access;
use integration::harness::runs;
use integration::harness::time::{now, pause};
use integration::harness::wait::wait_for;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::files::{self, NAME, RECOVERY_TIMEOUT, TIMEOUT};

/// How far the join has progressed, according to the surviving node. "Lone" means not joined, "founded" that the cluster is
/// bootstrapped, and "settled" that failover is enabled, as in the `+settled` event.
fn join_step(seen: &Members) -> &'static str {
    match (&seen.cluster_id, seen.count("voter"), seen.count("learner")) {
        (None, ..) => "both lone",
        (Some(_), 0 | 1, 0) => "founded",
        (Some(_), _, 1..) => "learner",
        (Some(_), ..) if seen.masters.get(NAME).is_some_and(|name| name.enabled) => "settled",
        (Some(_), ..) => "voter",
    }
}

fn random_moment(rng: &mut StdRng) -> Duration {
    // A cluster of two takes several seconds to form after the second node starts.
    Duration::from_millis(rng.random_range(600..6_500))
}

fn deployment(world: &mut Deployment) -> Result<u16> {
    let master = world.group(Access::Open, 1)?;
    Ok(world.servers[master].port())
}

fn add(world: &mut Deployment, master: u16) -> Result<usize> {
    let port = world.port()?;
    world.node(port, |dir| files::stock_config(port, dir, master, ""))
}

/// The second of two nodes is lost permanently at a random moment.
fn one_to_two(world: &mut Deployment, rng: &mut StdRng) -> Result<&'static str> {
    let master = deployment(world)?;
    let (first, second) = (add(world, master)?, add(world, master)?);
    world.start_nodes(&[first, second])?;
    pause(random_moment(rng));
    let before = world.nodes[first].members()?;
    world.nodes[second].kill()?;
    let lost = now();
    let lost_at = join_step(&before);
    // Failover may have been enabled just at the kill, so go by the survivor's log instead of its status.
    let enabled = world.nodes[first].logged("+settled") > 0;
    if enabled {
        // The cluster needs both voters. The survivor names the missing one, and a new node at that address replaces it.
        wait_for("it says what is missing", TIMEOUT, || {
            let seen = world.nodes[first].members()?;
            let lost = format!("127.0.0.1:{}", world.nodes[second].port());
            ensure!(
                seen.check_enabled(NAME).is_err() && seen.why(NAME).contains(&lost),
                "{seen:?}"
            );
            Ok(())
        })?;
        world.nodes[second].wipe()?;
        world.nodes[second].start()?;
        world.wait_enabled(&[first, second], NAME, now(), RECOVERY_TIMEOUT)?;
    } else {
        let third = add(world, master)?;
        world.nodes[third].start()?;
        world.wait_enabled(&[first, third], NAME, now(), RECOVERY_TIMEOUT)?;
    }
    println!(
        "1 -> 2, lost as {lost_at}: acting {:.1} s later",
        lost.elapsed().as_secs_f64()
    );
    let nodes: Vec<usize> = (0..world.nodes.len())
        .filter(|node| *node != second || enabled)
        .collect();
    world.fail_over(&nodes, NAME, TIMEOUT)?;
    Ok(lost_at)
}

/// A third node is lost permanently while it joins. The other two must keep working, and admit another one.
fn two_to_three(world: &mut Deployment, rng: &mut StdRng) -> Result<&'static str> {
    let master = deployment(world)?;
    let pair = [add(world, master)?, add(world, master)?];
    files::start_until_enabled(world, &pair)?;
    let third = add(world, master)?;
    world.nodes[third].start()?;
    pause(random_moment(rng) / 2);
    let lost_at = match world.nodes[pair[0]].members()?.count("voter") {
        3 => "voter",
        _ if world.nodes[pair[0]].members()?.count("learner") > 0 => "learner",
        _ => "lone",
    };
    world.nodes[third].kill()?;
    let lost = now();
    world.wait_enabled(&pair, NAME, lost, RECOVERY_TIMEOUT)?;
    let fourth = add(world, master)?;
    world.nodes[fourth].start()?;
    let all = [pair[0], pair[1], fourth];
    wait_for("another newcomer is a voter", RECOVERY_TIMEOUT, || {
        world.check_enabled_on(&all, NAME)?;
        let seen = world.nodes[pair[0]].members()?;
        let id = world.nodes[fourth].myid()?;
        ensure!(
            seen.roles_by_id().get(&id).map(String::as_str) == Some("voter"),
            "{seen:?}"
        );
        Ok(())
    })?;
    world.nodes[pair[0]].expect_ok(&["SENTINEL", "SET", NAME, "parallel-syncs", "2"])?;
    println!(
        "2 -> 3, lost as {lost_at}: another one is a voter {:.1} s later",
        lost.elapsed().as_secs_f64()
    );
    world.fail_over(&all, NAME, TIMEOUT)?;
    Ok(lost_at)
}

/// Runs `case` repeatedly, each time on a fresh deployment.
fn repeat(
    world: &mut Deployment,
    seed: u64,
    case: fn(&mut Deployment, &mut StdRng) -> Result<&'static str>,
) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut seen = std::collections::BTreeMap::new();
    for index in 0..runs(1, 15) {
        *world = Deployment::new()?;
        let lost_at =
            case(world, &mut rng).with_context(|| format!("try {index}, SENTINEL_TEST_SEED={seed}"))?;
        *seen.entry(lost_at).or_insert(0) += 1;
    }
    println!("lost as: {seen:?}");
    Ok(())
}

#[test]
fn a_newcomer_is_lost_at_any_step() {
    let seed = seed();
    println!("SENTINEL_TEST_SEED={seed}");
    run_cases(
        "newcomer::a_newcomer_is_lost_at_any_step",
        &[
            ("one_to_two", &|world| repeat(world, seed, one_to_two)),
            ("one_to_two_again", &|world| {
                repeat(world, seed.wrapping_add(1), one_to_two)
            }),
            ("two_to_three", &|world| repeat(world, seed, two_to_three)),
        ],
    );
}
