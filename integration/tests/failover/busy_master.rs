//! Kills a master with `min-replicas-to-write 1` under 50,000 writes a second, while its three replicas differ in offset and
//! priority. No server may become protected, all must reattach, and the reported loss must not be too low.

use std::fmt::Write as _;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use integration::harness::http::get_json;
use integration::harness::resp::{Client, encode};
use integration::harness::sentinel::GROUP;
use integration::harness::time::{now, pause};
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, runs, scenario};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of writes that are pipelined once per `BATCH_INTERVAL`.
const BATCH: u64 = 250;
const BATCH_INTERVAL: Duration = Duration::from_millis(5);
const KEY: &str = "last";
const PRIORITIES: [&str; 4] = ["100", "10", "50", "100"];

#[test]
fn a_master_that_dies_under_heavy_writes_is_replaced_automatically() {
    let options = ClusterOptions {
        replicas: 3,
        ..ClusterOptions::default()
    };
    scenario(
        "a_master_that_dies_under_heavy_writes_is_replaced_automatically",
        options,
        |cluster| {
            for (server, priority) in cluster.servers.iter().zip(PRIORITIES) {
                for (key, value) in [("replica-priority", priority), ("min-replicas-to-write", "1")] {
                    ensure!(server.command(&["CONFIG", "SET", key, value])?.is_ok(), "{key}");
                }
                ensure!(server.command(&["CONFIG", "REWRITE"])?.is_ok());
            }
            for round in 0..runs(2, 100) {
                kill_under_writes(cluster, round).with_context(|| format!("round {round}"))?;
            }
            Ok(())
        },
    );
}

fn kill_under_writes(cluster: &mut Cluster, round: usize) -> Result<()> {
    let old = cluster.master_port()?;
    wait_for("a replica is good enough to write", TIMEOUT, || {
        let info = cluster.server_at(old)?.info("replication")?;
        let good = info.get("min_slaves_good_slaves").map_or("none", String::as_str);
        ensure!(good == "3", "{good} good replicas");
        Ok(())
    })?;
    let flood = Flood::start(cluster.server_at(old)?.client()?);
    wait_for("writes came", TIMEOUT, || {
        ensure!(last_number(cluster, old)? >= 50_000);
        Ok(())
    })?;
    cluster.server_at_mut(old)?.process()?.kill9()?;
    let (acknowledged, took) = flood.end()?;
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    let lost = acknowledged.saturating_sub(last_number(cluster, new)?);
    cluster.server_at_mut(old)?.restart()?;
    cluster.wait_ready()?;
    let counted = wait_for("the failover is closed", TIMEOUT, || recorded_loss(cluster))?;
    println!(
        "round {round}: {acknowledged} writes in {} ms, {lost} of them lost, counted {counted:?} bytes",
        took.as_millis()
    );
    let size = u64::try_from(set_command(0).len())?;
    ensure!(
        counted.is_none_or(|bytes| bytes >= lost * size),
        "{lost} writes of {size} bytes were lost, and {counted:?} bytes are recorded"
    );
    for node in &cluster.nodes {
        let lines = node.log_messages()?;
        let held = lines.iter().find(|line| line.contains("+data-held"));
        ensure!(held.is_none(), "sentinel {}: {held:?}", node.index());
    }
    // The next round counts from zero.
    cluster.server_at(new)?.command(&["DEL", KEY])?;
    Ok(())
}

/// The command that writes a number; each has the same length.
fn set_command(number: u64) -> Vec<u8> {
    let mut text = String::new();
    let _ = write!(text, "{number:012}");
    encode(&["SET", KEY, &text])
}

/// The last number that a server has.
fn last_number(cluster: &Cluster, port: u16) -> Result<u64> {
    let reply = cluster.server_at(port)?.command(&["GET", KEY])?;
    Ok(reply.text().ok().and_then(|text| text.parse().ok()).unwrap_or(0))
}

fn recorded_loss(cluster: &Cluster) -> Result<Option<u64>> {
    let master = get_json(cluster.node(0)?.admin_port(), &format!("/v1/masters/{GROUP}"))?;
    let history = master["history"].as_array().context("no history")?;
    let is_last = |plan: &&serde_json::Value| plan["failover_epoch"] == master["config_epoch"];
    let last = history.iter().find(is_last).context("it is still open")?;
    Ok(last["loss_bound_bytes"].as_u64())
}

/// A thread that writes increasing numbers until the server dies.
struct Flood(JoinHandle<(u64, Duration)>);

impl Flood {
    fn start(mut client: Client) -> Self {
        Self(std::thread::spawn(move || {
            let (start, mut acknowledged) = (now(), 0);
            let mut due = start;
            loop {
                let batch: Vec<u8> = (1..=BATCH).flat_map(|n| set_command(acknowledged + n)).collect();
                if client.send_raw(&batch).is_err() {
                    return (acknowledged, start.elapsed());
                }
                for _ in 0..BATCH {
                    match client.read() {
                        Ok(reply) if reply.is_ok() => acknowledged += 1,
                        _ => return (acknowledged, start.elapsed()),
                    }
                }
                due += BATCH_INTERVAL;
                pause(due.saturating_duration_since(now()));
            }
        }))
    }

    /// Returns the number of acknowledged writes, and the time that they took.
    fn end(self) -> Result<(u64, Duration)> {
        self.0.join().map_err(|_| anyhow!("the writer panicked"))
    }
}
