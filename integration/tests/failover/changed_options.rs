//! Tests that `SENTINEL SET` keeps a working connection unless the login changes. The server may accept no new one.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn options_apply_to_a_master_that_accepts_no_new_connection() {
    let mut options = ClusterOptions {
        sentinels: 1,
        replicas: 0,
        ..ClusterOptions::default()
    };
    options.settings.odown_quorum = 1;
    let name = "options_apply_to_a_master_that_accepts_no_new_connection";
    scenario(name, options, |cluster| {
        let mut client = cluster.master_server()?.client()?;
        ensure!(client.command(&["CONFIG", "SET", "maxclients", "1"])?.is_ok());
        for change in [
            &["down-after-milliseconds", "3000"][..],
            &["rename-command", "CONFIG", "other"],
            &["rename-command", "HELLO", "other"],
            // The server does not know this name, so its flags show which name the connection uses.
            &["rename-command", "PING", "other"],
        ] {
            set(cluster, change)?;
        }
        wait_for_flags(cluster, "s_down,o_down,master")?;
        set(cluster, &["rename-command", "PING", "PING"])?;
        wait_for_flags(cluster, "master")
    });
}

fn set(cluster: &Cluster, change: &[&str]) -> Result<()> {
    let words = [&["SENTINEL", "SET", GROUP], change].concat();
    cluster.node(0)?.expect_ok(&words)
}

fn wait_for_flags(cluster: &Cluster, expected: &str) -> Result<()> {
    wait_for(&format!("the flags are {expected}"), TIMEOUT, || {
        let fields = cluster
            .node(0)?
            .command(&["SENTINEL", "MASTER", GROUP])?
            .pairs()?;
        let flags = fields.get("flags").context("no flags")?;
        ensure!(flags == expected, "{flags}");
        Ok(())
    })
}
