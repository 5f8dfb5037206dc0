//! With `down-after-milliseconds 200`, a failover must not trigger a second one.
//!
//! On a busy machine, a server can really be silent for that long. The test therefore probes the servers itself, and
//! repeats any round in which one was silent for more than half of that time.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use integration::harness::time::{ms_since, now};
use integration::harness::wait::holds_for;
use integration::harness::watch::{self, Watch};
use integration::harness::{Cluster, ClusterOptions, runs, scenario};

const DOWN_AFTER: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(30);

/// Runs one round, and returns whether it was conclusive.
fn one_failover(cluster: &mut Cluster) -> Result<bool> {
    cluster.wait_ready()?;
    let old = cluster.master_port()?;
    let mut events = cluster.events()?;
    let others = cluster.ports_except(old);
    let probers: Vec<_> = others
        .into_iter()
        .map(|port| watch::longest_silence(port, None))
        .collect();
    let killed = now();
    cluster.server_at_mut(old)?.process()?.kill9()?;
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    println!("new master everywhere {:.0} ms after the kill", ms_since(killed));
    let stayed = holds_for(
        "the new master stays the master",
        Duration::from_millis(1500),
        || expect_master(cluster, new),
    );
    cluster.server_at_mut(old)?.restart()?;
    cluster.wait_ready()?;
    let silences = probers.into_iter().filter_map(Watch::end);
    let silence = silences.max().context("no witness")?;
    if silence > DOWN_AFTER / 2 {
        println!("a server was silent for {silence:?}: nothing can be said");
        return Ok(false);
    }
    stayed?;
    expect_master(cluster, new)?;
    for node in cluster.running() {
        for (name, wanted) in [("+switch-master", 1..=1), ("+odown", 0..=1)] {
            let count = events.count_at(node, name);
            ensure!(
                wanted.contains(&count),
                "node {node} published {name} {count} times:\n{}",
                events.describe(killed)
            );
        }
    }
    Ok(true)
}

fn expect_master(cluster: &Cluster, port: u16) -> Result<()> {
    let named = cluster.master_port()?;
    ensure!(named == port, "{named} is the master now, not {port}");
    Ok(())
}

mod needs_idle_machine {
    use super::*;

    #[test]
    fn failovers_with_a_down_after_of_200_ms_are_single() {
        let options = ClusterOptions::down_after(200);
        scenario(
            "failovers_with_a_down_after_of_200_ms_are_single",
            options,
            |cluster| {
                let wanted = runs(6, 50);
                let mut conclusive = 0;
                for round in 0..wanted.saturating_mul(8) {
                    if one_failover(cluster).with_context(|| format!("round {round}"))? {
                        conclusive += 1;
                    }
                    if conclusive == wanted {
                        return Ok(());
                    }
                }
                bail!(
                    "only {conclusive} of {wanted} rounds were conclusive: this machine is too busy for 200 ms"
                )
            },
        );
    }
}
