//! Data directories of release 1247ca4, which predates the membership protocol, must be migrated or refused with a remedy.
//! No file may be deleted.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_case;
use integration::harness::redis::Access;
use integration::harness::sentinel::Program;
use integration::harness::time::now;
use integration::harness::wait::wait_for;

use super::files::{self, NAME, RECOVERY_TIMEOUT, TIMEOUT};

const TEST: &str = "earlier_build::its_directories_are_taken_over";
/// The environment variable with the path of that release's `sentinel-node`.
const PROGRAM: &str = "SENTINEL_TEST_EARLIER";

#[test]
#[ignore = "needs SENTINEL_TEST_EARLIER, a sentinel-node of release 1247ca4"]
fn its_directories_are_taken_over() {
    let earlier = PathBuf::from(std::env::var_os(PROGRAM).expect(PROGRAM));
    run_case(TEST, &|world| check_migration(world, &earlier));
}

/// Collects the data files under `folder`, keyed by their contents, because the migration may move them.
fn contents(folder: &Path, into: &mut BTreeMap<Vec<u8>, PathBuf>) -> Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            contents(&path, into)?;
        } else if path.extension().is_none_or(|end| end != "log" && end != "conf") {
            into.insert(std::fs::read(&path)?, path);
        }
    }
    Ok(())
}

fn check_migration(world: &mut Deployment, earlier: &Path) -> Result<()> {
    let master = world.group(Access::Open, 2)?;
    let master = world.servers[master].port();
    let ports = world.free_ports(3)?;
    let mut nodes = Vec::new();
    for port in &ports {
        nodes.push(world.node(*port, |dir| {
            files::stock_config(*port, dir, master, &files::peers(&ports, *port))
        })?);
    }
    let ours = Program::ours()?;
    for node in &nodes {
        world.nodes[*node].set_program(earlier, &["--admin-port", "0"])?;
    }
    world.start_nodes(&nodes)?;
    world.wait_info(&nodes, NAME, "status=ok,slaves=2,sentinels=3", RECOVERY_TIMEOUT)?;
    let (old, new) = world.fail_over(&nodes, NAME, RECOVERY_TIMEOUT)?;
    world.return_as_replica(old, new, TIMEOUT)?;
    world.nodes[nodes[0]].expect_ok(&["SENTINEL", "SET", NAME, "parallel-syncs", "2"])?;
    let ids: Vec<String> = nodes
        .iter()
        .map(|node| world.nodes[*node].myid())
        .collect::<Result<_>>()?;
    let epoch = world.nodes[nodes[0]].master_number(NAME, "config-epoch")?;
    let mut before = BTreeMap::new();
    for node in &nodes {
        world.nodes[*node].stop()?;
        contents(world.nodes[*node].dir(), &mut before)?;
        world.nodes[*node].set_program(&ours, &["--admin-port", "0"])?;
    }
    for node in &nodes {
        world.nodes[*node].launch()?;
    }
    let refused = wait_for("each of them answers or ends", TIMEOUT, || {
        let mut ended = Vec::new();
        for node in &nodes {
            match world.nodes[*node].process()?.exit_status() {
                Some(_) => ended.push(*node),
                None => ensure!(world.nodes[*node].command(&["PING"])?.text()? == "PONG"),
            }
        }
        Ok(ended)
    })?;
    if refused.is_empty() {
        expect_state_preserved(world, &nodes, (new, epoch), &ids)?;
    } else {
        ensure!(refused.len() == nodes.len(), "only {refused:?} refuse");
        for node in refused {
            let output = world.nodes[node].tails(20);
            ensure!(
                output.contains("data directory") || output.contains("remove"),
                "no remedy: {output}"
            );
        }
    }
    let mut after = BTreeMap::new();
    for node in &nodes {
        contents(world.nodes[*node].dir(), &mut after)?;
    }
    let must_survive = |path: &Path| {
        path.file_name()
            .is_some_and(|name| name != "LOCK" && name != "boot")
    };
    for (bytes, path) in before.iter().filter(|(_, path)| must_survive(path)) {
        ensure!(after.contains_key(bytes), "{} is gone or changed", path.display());
    }
    Ok(())
}

/// Checks that IDs, master and options are preserved, and that epochs keep increasing.
fn expect_state_preserved(
    world: &mut Deployment,
    nodes: &[usize],
    (master, epoch): (u16, u64),
    ids: &[String],
) -> Result<()> {
    world.wait_enabled(nodes, NAME, now(), RECOVERY_TIMEOUT)?;
    let wanted = format!("address=127.0.0.1:{master},slaves=2,sentinels=3");
    world.wait_info(nodes, NAME, &wanted, TIMEOUT)?;
    for (node, id) in nodes.iter().zip(ids) {
        let fields = world.nodes[*node].master_of(NAME)?;
        let syncs = fields.get("parallel-syncs").context("no parallel-syncs")?;
        ensure!(syncs == "2", "node {node} has parallel-syncs {syncs}");
        ensure!(world.nodes[*node].myid()? == *id, "node {node} has another id");
        let now = world.nodes[*node].master_number(NAME, "config-epoch")?;
        ensure!(now >= epoch, "node {node}: epoch {now} after {epoch}");
    }
    world.fail_over(nodes, NAME, TIMEOUT)?;
    let after = world.nodes[nodes[0]].master_number(NAME, "config-epoch")?;
    ensure!(after > epoch, "the failover used epoch {after}");
    Ok(())
}
