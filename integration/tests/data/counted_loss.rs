//! Once the old master becomes a replica, a failover's `loss_bound_bytes` must equal the bytes that were really lost.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::data::{wait_keys, write};
use integration::harness::http::get_json;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(40);
const KEYS: i64 = 200;
const LOST: i64 = 50;
/// Tolerance for four 14-byte PINGs in the replication stream.
const PING_TOLERANCE: u64 = 14 * 4;

fn info_number(cluster: &Cluster, port: u16, field: &str) -> Result<u64> {
    let info = cluster.server_at(port)?.info("replication")?;
    info.get(field)
        .with_context(|| format!("no {field}"))?
        .parse()
        .context("not a number")
}

fn recorded_loss(cluster: &Cluster) -> Result<Option<u64>> {
    let master = get_json(cluster.node(0)?.admin_port(), &format!("/v1/masters/{GROUP}"))?;
    let history = master["history"].as_array().context("no history")?;
    let last = history.last().context("no failover")?;
    Ok(last["loss_bound_bytes"].as_u64())
}

#[test]
fn the_loss_of_a_hung_master_is_counted_when_it_wakes() {
    let mut options = ClusterOptions::default();
    options.settings.extra = vec![format!("sentinel data-grace {GROUP} 3000")];
    scenario(
        "the_loss_of_a_hung_master_is_counted_when_it_wakes",
        options,
        |cluster| {
            cluster.wait_ready()?;
            let old = cluster.master_port()?;
            write(cluster, old, "group", KEYS)?;
            let replicas = cluster.ports_except(old);
            for port in &replicas {
                wait_keys(cluster, *port, KEYS)?;
            }
            cluster.wait_recorded()?;
            // Cut off the replicas, so that the master acknowledges writes that none of them receives.
            let mut client = cluster.server_at(old)?.client()?;
            for words in [
                &["ACL", "SETUSER", "default", "-psync", "-sync"][..],
                &["CLIENT", "KILL", "TYPE", "replica"],
            ] {
                let reply = client.command(words)?;
                ensure!(reply.error().is_none(), "{words:?} was answered {reply}");
            }
            wait_for("the replicas are gone", TIMEOUT, || {
                ensure!(info_number(cluster, old, "connected_slaves")? == 0);
                Ok(())
            })?;
            write(cluster, old, "lost", LOST)?;
            let end = info_number(cluster, old, "master_repl_offset")?;
            cluster.server_at_mut(old)?.process()?.freeze()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            let fork = info_number(cluster, new, "second_repl_offset")? - 1;
            let estimated = wait_for("the failover is over", TIMEOUT, || recorded_loss(cluster))?;
            cluster.server_at_mut(old)?.process()?.thaw()?;
            wait_keys(cluster, old, KEYS)?;
            let real = end - fork;
            ensure!(real > 0, "nothing was lost");
            wait_for("the loss is counted", TIMEOUT, || {
                let recorded = recorded_loss(cluster)?;
                let exact = recorded.is_some_and(|bytes| (real..=real + PING_TOLERANCE).contains(&bytes));
                ensure!(
                    exact,
                    "{recorded:?} is recorded, {real} bytes were lost; at first {estimated:?}"
                );
                Ok(())
            })
        },
    );
}
