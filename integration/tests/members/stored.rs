//! The data directories of every release open, and their group then fails over, although the third member never returns.
//! `tools/store-release` made them. They name fixed ports, so each test has a network namespace of its own.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_case;
use integration::harness::hosts::Hosts;
use integration::harness::redis::Access;
use integration::harness::resp::Value;
use integration::harness::time::now;
use integration::harness::wait::wait_for;

use super::files::{RECOVERY_TIMEOUT, TIMEOUT};

const NODES: [usize; 2] = [0, 1];

fn start(world: &mut Deployment, commit: &str) -> Result<()> {
    let master = world.server_on(17_003, Access::Open, "")?;
    for port in [17_001, 17_002] {
        world.server_on(port, Access::Open, "replicaof 127.0.0.1 17003\n")?;
    }
    world.wait_attached(master, 2)?;
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("stored").join(commit);
    for port in [17_101, 17_102] {
        let file = std::fs::read_to_string(stored.join(format!("{port}.conf")))?;
        let node = world.node(port, |_| {
            format!("{file}logfile process.log\nsentinel accept-moved-data yes\n")
        })?;
        let copied = Command::new("cp")
            .arg("-r")
            .arg(stored.join(format!("raft-{port}")))
            .arg(world.nodes[node].dir())
            .status()?;
        ensure!(copied.success());
    }
    world.start_nodes(&NODES)?;
    world.wait_enabled(&NODES, "m", now(), RECOVERY_TIMEOUT).map(drop)
}

fn opens_and_fails_over(world: &mut Deployment, commit: &str, has_sync: bool) -> Result<()> {
    start(world, commit)?;
    for node in &world.nodes {
        node.check_info("m", "address=127.0.0.1:17003,slaves=2")?;
        ensure!(
            node.master_number("m", "parallel-syncs")? == 7 && node.master_number("m", "config-epoch")? > 0
        );
        ensure!(
            node.master_of("s")?
                .get("durability")
                .is_some_and(|mode| mode == "sync")
                == has_sync
        );
    }
    // Only a log of the present version keeps the replicas in a reset, and lets edited files through.
    world.nodes[0].ask(&["SENTINEL", "RESET", "m"])?;
    world.nodes[0].check_info("m", "slaves=2")?;
    for node in NODES {
        world.nodes[node].stop()?;
        world.nodes[node].edit("milliseconds m 1000", "milliseconds m 1500")?;
        world.nodes[node].start()?;
    }
    wait_for("the edit applies", RECOVERY_TIMEOUT, || {
        ensure!(world.nodes[0].master_number("m", "down-after-milliseconds")? == 1500);
        Ok(())
    })?;
    let mut client = world.server_at(17_003)?.client()?;
    wait_for("both replicas have a write", TIMEOUT, || {
        client.command(&["SET", "key", "kept"])?.text()?;
        ensure!(client.command(&["WAIT", "2", "1000"])? == Value::Int(2));
        Ok(())
    })?;
    let (_, new) = world.fail_over(&NODES, "m", RECOVERY_TIMEOUT)?;
    ensure!(world.server_at(new)?.ask(&["GET", "key"])? == "kept");
    Ok(())
}

fn check(commit: &str, has_sync: bool) {
    run_case(&format!("stored::{commit}"), &|world| {
        let mut hosts = Hosts::new(world.base(), 0)?;
        let host = hosts.add()?;
        hosts.on(host, || opens_and_fails_over(world, commit, has_sync))
    });
}

mod needs_root {
    use super::check;

    #[test]
    fn release_0_1_0() {
        check("1247ca4", false);
    }

    #[test]
    fn release_0_2_0() {
        check("c481cb4", false);
    }

    #[test]
    fn release_0_3_0() {
        check("b786344", true);
    }

    #[test]
    fn release_0_4_0() {
        check("957bfe04", true);
    }

    #[test]
    fn release_0_5_0() {
        check("80dbce7d", true);
    }

    #[test]
    fn release_0_6_0() {
        check("ffc65577", true);
    }
}
