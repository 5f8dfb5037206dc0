//! Three sentinels must form one cluster within a time limit, whether they start together or minutes apart, in any order.

use std::time::Duration;

use anyhow::Result;
use integration::harness::Deployment;
use integration::harness::cases::{Case, run_case, run_cases};
use integration::harness::runs;
use integration::harness::time::{now, pause};

use super::files::{self, NAME, RECOVERY_TIMEOUT, SECRET, TIMEOUT};

/// Seconds allowed from the last start until failover is enabled, if the files name no peers.
const LIMIT_NO_PEERS_S: f64 = 10.0;
/// The same limit if every file names all peers.
const LIMIT_PEERS_S: f64 = 3.0;

/// Checks that one cluster enables failover within `limit` seconds, and that all nodes become voters.
fn expect_formed(world: &Deployment, label: &str, nodes: &[usize], limit: f64) -> Result<()> {
    let started = now();
    let took = world.wait_enabled(nodes, NAME, started, RECOVERY_TIMEOUT)?;
    integration::harness::latency::check(
        &format!("cluster forms (budget {limit} s)"),
        took.as_secs_f64() * 1000.0,
        limit * 1000.0,
    )?;
    let wanted = format!("status=ok,slaves=2,sentinels={}", nodes.len());
    world.wait_info(nodes, NAME, &wanted, TIMEOUT)?;
    println!(
        "{label}: {:.1} s from the last start to acting",
        took.as_secs_f64()
    );
    files::wait_all_voters(world, nodes)?;
    println!("{label}: {:.1} s to all votes", started.elapsed().as_secs_f64());
    Ok(())
}

#[test]
fn three_files_at_once() {
    run_case("forming::three_files_at_once", &|world| {
        let nodes = files::prepare(world, 3, |_, _| String::new())?;
        world.start_nodes(&nodes)?;
        expect_formed(world, "three files at once", &nodes, LIMIT_NO_PEERS_S)?;
        let moved = files::fails_over_on_time(world, &nodes)?;
        files::restore_old_master(world, &nodes, moved)
    });
}

#[test]
fn three_files_with_a_password() {
    run_case("forming::three_files_with_a_password", &|world| {
        let nodes = files::prepare(world, 3, |_, _| SECRET.to_owned())?;
        for node in &nodes {
            world.nodes[*node].set_credentials(files::secret());
        }
        world.start_nodes(&nodes)?;
        expect_formed(world, "three files with one password", &nodes, LIMIT_NO_PEERS_S)
    });
}

#[test]
fn three_files_that_name_all_peers() {
    run_case("forming::three_files_that_name_all_peers", &|world| {
        let nodes = files::prepare(world, 3, files::peers)?;
        world.start_nodes(&nodes)?;
        expect_formed(world, "complete peer lines", &nodes, LIMIT_PEERS_S)
    });
}

/// The smallest ID bootstraps the cluster, so fixed IDs make the start order meaningful.
fn with_id(index: usize) -> String {
    format!("sentinel myid {}\n", (index + 1).to_string().repeat(40))
}

fn in_order(world: &mut Deployment, order: [usize; 3], gap: Duration) -> Result<()> {
    let nodes = files::prepare(world, 3, |ports, own| {
        let index = ports.iter().position(|port| *port == own).unwrap_or_default();
        with_id(index)
    })?;
    for index in order {
        world.nodes[index].start()?;
        if index != order[2] {
            pause(gap);
        }
    }
    expect_formed(
        world,
        &format!("order {order:?}, {gap:?} apart"),
        &nodes,
        LIMIT_NO_PEERS_S,
    )
}

/// Starts the nodes up to a minute apart, and restarts the first one after the second has started.
fn apart_with_a_restart(world: &mut Deployment) -> Result<()> {
    let gap = Duration::from_secs(u64::try_from(runs(8, 60))?);
    let nodes = files::prepare(world, 3, |_, _| String::new())?;
    world.nodes[0].start()?;
    pause(gap);
    world.nodes[1].start()?;
    pause(gap / 2);
    world.nodes[0].stop()?;
    world.nodes[0].start()?;
    pause(gap / 2);
    world.nodes[2].start()?;
    expect_formed(
        world,
        &format!("{gap:?} apart, with a restart"),
        &nodes,
        LIMIT_NO_PEERS_S,
    )
}

#[test]
fn three_files_apart_and_in_any_order() {
    const ORDERS: [[usize; 3]; 6] = [[2, 1, 0], [0, 2, 1], [1, 0, 2], [2, 0, 1], [1, 2, 0], [0, 1, 2]];
    let test = "forming::three_files_apart_and_in_any_order";
    let gap = Duration::from_secs(2);
    let orders: Vec<_> = ORDERS
        .map(|order| {
            (format!("{order:?}"), move |world: &mut Deployment| {
                in_order(world, order, gap)
            })
        })
        .into();
    let mut cases: Vec<Case<'_>> = vec![("apart_with_a_restart", &apart_with_a_restart)];
    cases.extend(
        orders
            .iter()
            .take(runs(2, 6))
            .map(|(name, run)| (name.as_str(), run as _)),
    );
    // Run at most three deployments at once, because each has time limits to meet.
    for some in cases.chunks(3) {
        run_cases(test, some);
    }
}
