//! Tests that `switchover` asks for confirmation before it changes anything, and that `topology` shows the result.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::cli::{cli, options};
use integration::harness::http::get_json;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, scenario};

const TIMEOUT: Duration = Duration::from_secs(20);

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// Waits until every sentinel has seen the switchover to `port` end. The command waits only for the sentinel that it asks.
fn wait_switched(cluster: &Cluster, port: u16) -> Result<()> {
    wait_for(&format!("all sentinels have switched to {port}"), TIMEOUT, || {
        for node in &cluster.nodes {
            let master = get_json(node.admin_port(), &format!("/v1/masters/{GROUP}"))?;
            ensure!(
                master["address"] == address(port) && master["plan"].is_null(),
                "{master}"
            );
            let tree = cli(cluster, node.index(), &["topology"], "")?;
            ensure!(tree.status == 0, "{tree:?}");
        }
        Ok(())
    })
}

#[test]
fn a_switchover_shows_its_effect_and_asks_first() {
    scenario(
        "a_switchover_shows_its_effect_and_asks_first",
        options(),
        |cluster| {
            cluster.require_ours();
            let old = cluster.master_port()?;
            let new = *cluster.ports_except(old).last().unwrap();
            for typed in ["", "\nno\n", "nonsense\n"] {
                let refused = cli(cluster, 0, &["switchover"], typed)?;
                ensure!(refused.status == 1, "{typed:?}: {refused:?}");
                ensure!(refused.errors.contains("nothing was changed"), "{refused:?}");
            }
            ensure!(cluster.master_port()? == old, "it did not wait for a yes");

            let dry = cli(cluster, 0, &["failover", GROUP, "--dry-run", "--json"], "")?;
            let predicted: serde_json::Value = serde_json::from_str(&dry.text)?;
            ensure!(
                predicted["from"] == address(old) && predicted["loss_bytes"] == 0,
                "{dry:?}"
            );

            let done = cli(cluster, 1, &["switchover"], &format!("{}\nyes\n", address(new)))?;
            ensure!(done.status == 0, "{done:?}");
            let effect = format!(
                "This demotes {}, and makes {} the master",
                address(old),
                address(new)
            );
            ensure!(done.text.contains(&effect), "{done:?}");
            ensure!(cluster.node(1)?.master_port()? == new, "another one");
            wait_switched(cluster, new)?;
            let (_, after) = done.text.rsplit_once(GROUP).unwrap();
            ensure!(after.contains(&format!("{}  master", address(new))), "{after}");
            ensure!(after.matches("behind").count() == 2, "{after}");

            let back = ["switchover", GROUP, "--yes", "--to", &address(old)];
            ensure!(cli(cluster, 2, &back, "")?.status == 0, "back");
            ensure!(cluster.node(2)?.master_port()? == old, "not back");
            wait_switched(cluster, old)?;
            // Accepting the suggested replica sends a command that names it explicitly.
            ensure!(
                cli(cluster, 0, &["switchover"], "\nyes\n")?.status == 0,
                "the best replica"
            );
            let named = format!("TO 127.0.0.1 {}", cluster.master_port()?);
            let audit = cli(cluster, 0, &["audit", "--limit", "1"], "")?;
            ensure!(audit.text.contains(&named), "{audit:?}");
            ensure!(cli(cluster, 0, &back, "")?.status == 0, "back again");
            ensure!(cli(cluster, 0, &["topology"], "")?.status == 0, "all is well");
            cluster.server_at_mut(new)?.process()?.kill9()?;
            wait_for("the tree shows the dead one", TIMEOUT, || {
                let tree = cli(cluster, 0, &["topology", GROUP], "")?;
                ensure!(tree.status == 2 && tree.text.contains("DOWN"), "{tree:?}");
                Ok(())
            })
        },
    );
}
