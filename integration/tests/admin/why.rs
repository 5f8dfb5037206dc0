//! Tests `sentinelctl why`: its forecast matches the failover that follows, and the obstacle it reports is the real one.

use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::http::get_json;
use integration::harness::resp;
use integration::harness::sentinel::{GROUP, Program};
use integration::harness::time::{ms_since, now};
use integration::harness::wait::wait_for;
use integration::harness::writer::Writer;
use integration::harness::{Cluster, ClusterOptions, latency, runs, scenario};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(20);
const TOKEN: &str = "operator-of-the-test";

fn options() -> ClusterOptions {
    let mut options = ClusterOptions::default();
    options.settings.extra = vec![format!("admin-token {TOKEN}")];
    options
}

fn why(cluster: &Cluster, index: usize) -> Result<Value> {
    let path = format!("/v1/masters/{GROUP}/why");
    get_json(cluster.node(index)?.admin_port(), &path)
}

/// Waits until all running sentinels report this obstacle, or no obstacle for `None`.
fn expect_reason(cluster: &mut Cluster, reason: Option<&str>) -> Result<()> {
    wait_for(&format!("the reason is {reason:?}"), TIMEOUT, || {
        for index in 0..cluster.nodes.len() {
            if cluster.node_mut(index)?.is_running() {
                let why = why(cluster, index)?;
                ensure!(
                    why["obstacle"]["reason"].as_str() == reason,
                    "node {index}: {why}"
                );
            }
        }
        Ok(())
    })?;
    println!("{}", why(cluster, 0)?["summary"]);
    Ok(())
}

fn cli(cluster: &Cluster, args: &[&str]) -> Result<Output> {
    let Program::Ours(program) = Program::from_environment()? else {
        anyhow::bail!("not ours");
    };
    let admin = format!("127.0.0.1:{}", cluster.node(0)?.admin_port());
    let mut command = Command::new(program);
    command
        .args(args)
        .args(["--admin", &admin])
        .env("SENTINEL_ADMIN_TOKEN", TOKEN);
    let output = command.output().context("the command line")?;
    println!("{args:?}: {}", String::from_utf8_lossy(&output.stdout));
    Ok(output)
}

/// Bytes of replication stream for each write of the [`Writer`].
const BYTES_PER_WRITE: u64 = 42;

/// The accuracy of the forecasts.
#[derive(Debug, Default)]
struct Tally {
    failovers: usize,
    targets_right: usize,
    /// Failovers that lost no more bytes than forecast.
    losses_within: usize,
    /// Failovers whose forecast gave no bound on the loss.
    losses_unknown: usize,
    writes_lost: usize,
    /// How much later than forecast the new address was announced.
    hangs_late_ms: Vec<i64>,
    crashes_late_ms: Vec<i64>,
}

#[test]
fn what_is_foretold_is_what_happens() {
    scenario("what_is_foretold_is_what_happens", options(), |cluster| {
        cluster.require_ours();
        for (server, priority) in cluster.servers.iter().zip(["10", "20", "30"]) {
            server.command(&["CONFIG", "SET", "replica-priority", priority])?;
            server.command(&["CONFIG", "REWRITE"])?;
        }
        // While the master is healthy, replica priorities are polled only every 10 s.
        let first = format!("127.0.0.1:{}", cluster.servers[1].port());
        wait_for("the priorities are known", TIMEOUT, || {
            let forecast = agreed_forecast(cluster)?;
            ensure!(forecast["target"] == first, "{forecast}");
            Ok(())
        })?;
        let mut tally = Tally::default();
        for round in 0..runs(2, 50) {
            check_forecast(cluster, round % 2 == 0, &mut tally).with_context(|| format!("round {round}"))?;
        }
        println!("{tally:?}");
        ensure!(
            tally.targets_right == tally.failovers,
            "another target: {tally:?}"
        );
        ensure!(
            tally.losses_within + tally.losses_unknown == tally.failovers,
            "more was lost: {tally:?}"
        );
        Ok(())
    });
}

/// Freezes or kills a master under write load, and compares the failover with the forecast.
fn check_forecast(cluster: &mut Cluster, hangs: bool, tally: &mut Tally) -> Result<()> {
    cluster.wait_ready()?;
    expect_reason(cluster, None)?;
    // A server that has just returned does not count until the Raft log has recorded it.
    cluster.wait_recorded()?;
    let old = cluster.master_port()?;
    cluster.server_at(old)?.command(&["DEL", "acknowledged"])?;
    let writer = Writer::start(cluster.sentinel_ports(), Duration::from_millis(2), None);
    writer.wait_more(200, TIMEOUT)?;
    // A replica can be up but behind: Redis streams to it only after it acknowledges its full sync, up to a second later.
    wait_for("both replicas receive what is written", TIMEOUT, || {
        let mut client = cluster.server_at(old)?.client()?;
        ensure!(client.command(&["SET", "received", "by all"])?.is_ok());
        let received = client.command(&["WAIT", "2", "1000"])?;
        ensure!(matches!(received, resp::Value::Int(2)), "{received}");
        Ok(())
    })?;
    let forecast = agreed_forecast(cluster)?;
    let process = cluster.server_at_mut(old)?.process()?;
    let start = now();
    if hangs {
        process.freeze()?;
    } else {
        process.kill9()?;
    }
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    let took = ms_since(start);
    let written = writer.stop()?;
    let lost = written.missing(new, None)?.len();
    tally.failovers += 1;
    tally.writes_lost += lost;
    tally.targets_right += usize::from(forecast["target"] == format!("127.0.0.1:{new}"));
    match forecast["loss_bytes"].as_u64() {
        Some(bytes) => tally.losses_within += usize::from(u64::try_from(lost)? * BYTES_PER_WRITE <= bytes),
        None => tally.losses_unknown += 1,
    }
    println!("hangs: {hangs}, {old} -> {new} after {took:.0} ms, {lost} writes lost; foretold: {forecast}");
    let master = get_json(cluster.node(0)?.admin_port(), &format!("/v1/masters/{GROUP}"))?;
    println!("refused: {}", master["history"][0]["refused"]);
    let notice_ms = forecast["notice_ms"].as_f64().context("no notice_ms")?;
    let late_ms = took - notice_ms - forecast["switch_ms"].as_f64().unwrap_or(0.0);
    ensure!(late_ms > -notice_ms / 2.0, "after {took:.0} ms: {forecast}");
    latency::check("failover later than forecast", late_ms, 1000.0)?;
    if hangs {
        tally.hangs_late_ms.push(late_ms as i64);
        return cluster.server_at_mut(old)?.process()?.thaw();
    }
    tally.crashes_late_ms.push(late_ms as i64);
    cluster.server_at_mut(old)?.restart()
}

/// Waits until all sentinels forecast the same target. The other figures change with each write.
fn agreed_forecast(cluster: &Cluster) -> Result<Value> {
    wait_for("all foretell the same", TIMEOUT, || {
        let mut forecasts = Vec::new();
        for index in 0..cluster.nodes.len() {
            forecasts.push(why(cluster, index)?["forecast"].clone());
        }
        let first = forecasts[0].clone();
        let is_same = |other: &Value| other["target"] == first["target"] && !other["target"].is_null();
        ensure!(forecasts.iter().all(is_same), "they differ: {forecasts:?}");
        Ok(first)
    })
}

#[test]
fn why_reports_the_real_cause() {
    scenario("why_reports_the_real_cause", options(), |cluster| {
        cluster.require_ours();
        let replicas: Vec<u16> = cluster
            .servers
            .iter()
            .skip(1)
            .map(|server| server.port())
            .collect();
        for port in &replicas {
            let server = cluster.server_at(*port)?;
            server.command(&["CONFIG", "SET", "replica-priority", "0"])?;
        }
        // Priorities come from INFO, which is polled every 10 s.
        expect_reason(cluster, Some("no-good-replica"))?;
        let output = cli(cluster, &["why"])?;
        ensure!(output.status.code() == Some(2), "{}", output.status);
        ensure!(
            String::from_utf8_lossy(&output.stdout).contains("its replica-priority is 0"),
            "no reason"
        );
        // A replica with priority 0 can still be promoted explicitly.
        let target = format!("127.0.0.1:{}", replicas[0]);
        let old = cluster.master_port()?;
        ensure!(
            cli(cluster, &["failover", GROUP, "--to", &target, "--dry-run"])?
                .status
                .success(),
            "dry"
        );
        ensure!(cluster.master_port()? == old, "a dry run did something");
        ensure!(
            cli(cluster, &["failover", GROUP, "--to", &target])?
                .status
                .success(),
            "to {target}"
        );
        ensure!(cluster.master_port()? == replicas[0], "another one");
        // The former master still has a non-zero priority.
        expect_reason(cluster, None)?;

        for index in 1..cluster.nodes.len() {
            cluster.node_mut(index)?.process()?.kill9()?;
        }
        expect_reason(cluster, Some("no-majority"))?;
        for index in 1..cluster.nodes.len() {
            cluster.node_mut(index)?.start()?;
        }
        expect_reason(cluster, None)
    });
}

#[test]
fn why_says_what_rules_out_an_early_failover() {
    let mut options = options();
    options.settings.down_after_ms = 30_000;
    options.settings.crash_down_after_ms = 100;
    scenario("why::early", options, |cluster| {
        let expect_delay = |cluster: &Cluster, cause: Option<&str>| {
            wait_for(&format!("the delay is {cause:?}"), TIMEOUT, || {
                let why = why(cluster, 0)?;
                let summary = why["summary"].as_str().context("no summary")?;
                let delay = summary
                    .split_once("waits for down-after-milliseconds")
                    .map(|(_, why)| why);
                ensure!(
                    delay.is_some() == cause.is_some()
                        && delay
                            .zip(cause)
                            .is_none_or(|(delay, cause)| delay.contains(cause)),
                    "{why}"
                );
                Ok(())
            })
        };
        cluster.wait_recorded()?;
        expect_delay(cluster, None)?;
        cluster.servers[0].kill()?;
        expect_delay(cluster, Some("gets up to a minute to be attached again"))?;
        cluster.servers[0].restart()?;
        expect_delay(cluster, None)?;
        // Once it is down again, only the log shows that it was attached.
        cluster.wait_recorded()?;
        cluster.servers[0].kill()?;
        expect_delay(cluster, Some("is the only current replica"))
    });
}
