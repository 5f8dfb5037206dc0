//! Tests `sentinelctl apply`, `auto` and `set`, including the undo commands that `apply` prints.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::cli::{cli, options};
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, scenario};

const TIMEOUT: Duration = Duration::from_secs(20);

fn expect_option(cluster: &Cluster, name: &str, expected: &str) -> Result<()> {
    wait_for(&format!("{name} is {expected} everywhere"), TIMEOUT, || {
        for node in &cluster.nodes {
            let value = node.master()?.remove(name).context("no such field")?;
            ensure!(value == expected, "node {}: {value}", node.index());
        }
        Ok(())
    })
}

#[test]
fn apply_configures_the_masters_and_can_be_undone() {
    scenario(
        "apply_configures_the_masters_and_can_be_undone",
        options(),
        |cluster| {
            cluster.require_ours();
            let master = cluster.master_port()?;
            let before = cluster.node(0)?.master()?["failover-timeout"].clone();
            let file = cluster.base().join("declared.conf");
            let text = format!(
                "sentinel monitor {GROUP} 127.0.0.1 {master} 2\nsentinel failover-timeout {GROUP} 77777\n\
                 sentinel monitor other 127.0.0.1 {master} 1\n"
            );
            std::fs::write(&file, text.replace("77777", "77s"))?;
            let misread = cli(cluster, 0, &["apply", &file.to_string_lossy()], "")?;
            ensure!(
                misread.status == 1 && misread.errors.contains("line 2: '77s'"),
                "{misread:?}"
            );
            std::fs::write(&file, [b"# caf\xe9\n", text.as_bytes()].concat())?;
            let file = file.to_str().context("a path without text")?;

            let dry = cli(cluster, 0, &["apply", file, "--dry-run"], "")?;
            ensure!(dry.status == 2 && dry.text.contains("-> 77777"), "{dry:?}");
            expect_option(cluster, "failover-timeout", &before)?;
            let done = cli(cluster, 1, &["apply", file], "")?;
            ensure!(done.status == 0, "{done:?}");
            expect_option(cluster, "failover-timeout", "77777")?;
            for node in &cluster.nodes {
                wait_for("it knows the added master", TIMEOUT, || node.master_of("other"))?;
            }
            let again = cli(cluster, 2, &["apply", file, "--dry-run"], "")?;
            ensure!(again.status == 0, "{again:?}");

            let undo = done
                .text
                .lines()
                .filter_map(|line| line.trim().strip_prefix("SENTINEL "));
            for command in undo {
                let words: Vec<&str> = std::iter::once("SENTINEL").chain(command.split(' ')).collect();
                let reply = cluster.node(0)?.command(&words)?;
                ensure!(reply.is_ok(), "{command}: {reply}");
            }
            expect_option(cluster, "failover-timeout", &before)?;
            let masters = cluster.node(0)?.command(&["SENTINEL", "MASTERS"])?;
            ensure!(masters.array()?.len() == 1, "{masters}");

            let off = cli(cluster, 0, &["auto", "off", GROUP], "")?;
            ensure!(off.status == 0, "{off:?}");
            let why = cli(cluster, 0, &["why", GROUP], "")?;
            ensure!(why.text.contains("auto-failover"), "{why:?}");
            ensure!(cli(cluster, 0, &["auto", "on", GROUP], "")?.status == 0, "on");
            let set = cli(cluster, 0, &["set", GROUP, "failover-timeout=x"], "")?;
            ensure!(
                set.status == 1 && set.errors.contains("failover-timeout"),
                "{set:?}"
            );
            Ok(())
        },
    );
}
