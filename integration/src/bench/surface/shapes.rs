//! Measures what no single request shows: failovers, memory, disk writes, and requests that wait for each other.

use std::io::Read as _;
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::site::{Axis, DOWN_AFTER_MS, Servers, Site, TIMEOUT};
use super::walk::send_command;
use crate::bench::queries::cpu_ns;
use crate::bench::scale::kill_masters;
use crate::bench::stats::percentile;
use crate::harness::http;
use crate::harness::sentinel::GROUP;
use crate::harness::time::{ms_since, now, pause};
use crate::harness::wait::{wait_for, wait_for_every};

pub(super) const CRASH: &str = "kill to new address, with crash detection";
pub(super) const KILL: &str = "kill to new address";
pub(super) const WHY: &str = "slowest why during a failover";
pub(super) const ALL_DIE: &str = "all masters die: ODOWN to the last switch";
pub(super) const FALSE_EVENTS: &str = "all masters die: false -odown (count)";
pub(super) const BEHIND_SCRAPE: &str = "slowest role check beside scrapes";
pub(super) const DISK: &str = "idle disk writes (MiB a day)";
pub(super) const CONNECTION: &str = "memory per connection (KiB)";
pub(super) const DOCS: &str = "peak memory after COMMAND DOCS with 4,000 names (MiB)";

/// Positions are recorded at least once in this time.
const DISK_SAMPLE: Duration = Duration::from_secs(60);

pub(super) type Figures = Vec<(&'static str, f64)>;

/// Completes the deployment, and takes the measurements that leave it healthy.
pub(super) fn before_walk(site: &mut Site, axis: Axis, size: usize) -> Result<Figures> {
    match axis {
        Axis::Masters if site.program.is_ours() => Ok(vec![
            (DISK, disk_writes(site)?),
            (BEHIND_SCRAPE, check_beside_scrapes(site)?),
        ]),
        Axis::Clients => Ok(vec![(CONNECTION, connect(site, size, &["PING"])?)]),
        Axis::Subscribers => {
            let each = connect(site, size, &["SUBSCRIBE", "+set"])?;
            Ok(vec![
                (CONNECTION, each),
                ("an event reaches all subscribers", fan_out(site)?),
            ])
        }
        _ => Ok(Vec::new()),
    }
}

/// Takes the measurements that kill servers or leave memory behind.
pub(super) fn after_walk(site: &mut Site, axis: Axis) -> Result<Figures> {
    let (is_ours, admin) = (site.program.is_ours(), site.node().admin_port());
    match (&mut site.servers, axis) {
        (Servers::Models(sentinels, servers), _) if is_ours => {
            sentinels.wait_ready(TIMEOUT)?;
            let tenth = Vec::from_iter((0..sentinels.groups).step_by(10));
            let mut figures = super::console::measure(admin, || {
                kill_masters(sentinels, servers, &tenth, TIMEOUT).map(drop)
            })?;
            servers.revive()?;
            wait_for_every(
                Duration::from_secs(1),
                "the old masters are replicas",
                TIMEOUT,
                || {
                    let all = http::get_json(admin, "/v1/masters")?;
                    ensure!(
                        all.as_array()
                            .context("no list")?
                            .iter()
                            .all(|master| master["replicas_attached"] == 2)
                    );
                    Ok(())
                },
            )?;
            let deaths = kill_masters(sentinels, servers, &Vec::from_iter(0..sentinels.groups), TIMEOUT)?;
            ensure!(deaths.left == 0, "{} masters were not replaced", deaths.left);
            let after_odown_ms = deaths.last_ms - DOWN_AFTER_MS as f64;
            figures.extend([
                (ALL_DIE, deaths.after_odown_ms.max(after_odown_ms)),
                (FALSE_EVENTS, deaths.false_recoveries as f64),
            ]);
            Ok(figures)
        }
        (_, Axis::Replicas | Axis::Sentinels) => {
            let mut figures = Vec::new();
            if is_ours {
                site.node()
                    .expect_ok(&["SENTINEL", "SET", GROUP, "crash-down-after-milliseconds", "100"])?;
                figures.push((CRASH, fail_over(site)?[0].1));
                site.wait_healthy()?;
                site.node()
                    .expect_ok(&["SENTINEL", "SET", GROUP, "crash-down-after-milliseconds", "0"])?;
            }
            figures.extend(fail_over(site)?);
            Ok(figures)
        }
        (_, Axis::Clients) => Ok(vec![(DOCS, command_docs(site)?)]),
        _ => Ok(Vec::new()),
    }
}

/// A field of a file in `/proc` about the measured sentinel.
fn statistic(site: &mut Site, file: &str, field: &str) -> Result<f64> {
    let text = std::fs::read_to_string(format!("/proc/{}/{file}", site.nodes_mut()[0].process()?.id()))?;
    let line = text.lines().find_map(|line| line.strip_prefix(field));
    Ok(line
        .and_then(|line| line.split_whitespace().next())
        .context("no such field")?
        .parse()?)
}

fn disk_writes(site: &mut Site) -> Result<f64> {
    let before = statistic(site, "io", "write_bytes:")?;
    pause(DISK_SAMPLE);
    let bytes = statistic(site, "io", "write_bytes:")? - before;
    Ok(bytes / 1_048_576.0 * 86_400.0 / DISK_SAMPLE.as_secs_f64())
}

/// The slowest of the requests that are sent until `work` has ended, in milliseconds.
fn slowest_during<T: Send>(
    port: u16,
    line: &str,
    work: impl FnOnce() -> Result<T> + Send,
) -> Result<(f64, T)> {
    std::thread::scope(|scope| {
        let (work, mut slowest) = (scope.spawn(work), 0.0_f64);
        while !work.is_finished() {
            let began = now();
            let (head, _) = http::send(port, line, "", "", TIMEOUT)?;
            ensure!(head.starts_with("HTTP/1.1 200"), "{line}: {head}");
            slowest = slowest.max(ms_since(began));
            pause(Duration::from_millis(50));
        }
        Ok((slowest, work.join().ok().context("a panic")??))
    })
}

/// The median over five scrapes.
fn check_beside_scrapes(site: &Site) -> Result<f64> {
    let (port, name) = (site.node().admin_port(), &site.name);
    let check = format!(
        "GET /primary/{name}/{}",
        site.node().master_address(name)?.replace(' ', ":")
    );
    let scrape = || http::send(port, "GET /metrics", "Accept-Encoding: gzip\r\n", "", TIMEOUT);
    let waits = (0..5).map(|_| Ok(slowest_during(port, &check, scrape)?.0));
    Ok(percentile(&waits.collect::<Result<Vec<_>>>()?, 50))
}

/// Returns the KiB that each connection adds.
fn connect(site: &mut Site, count: usize, words: &[&str]) -> Result<f64> {
    let before = statistic(site, "status", "VmRSS:")?;
    site.connect(count, words)?;
    Ok((statistic(site, "status", "VmRSS:")? - before) / count as f64)
}

fn fan_out(site: &mut Site) -> Result<f64> {
    let (mut samples, mut client) = (Vec::new(), site.node().client()?);
    for timeout in ["11000", "12000", "13000", "14000", "10000"] {
        let began = now();
        client.command(&["SENTINEL", "SET", GROUP, "failover-timeout", timeout])?;
        for connection in &mut site.connections {
            ensure!(connection.read(&mut [0; 1024])? > 0, "a subscriber was closed");
        }
        samples.push(ms_since(began));
    }
    Ok(percentile(&samples, 50))
}

fn command_docs(site: &mut Site) -> Result<f64> {
    let mut connection = TcpStream::connect(("127.0.0.1", site.node().port()))?;
    send_command(
        &mut connection,
        &format!("COMMAND DOCS{}", " sentinel".repeat(4_000)),
    )?;
    Ok(statistic(site, "status", "VmHWM:")? / 1_024.0)
}

/// Kills the master, and starts it again as a replica. The first figure is the time until the measured sentinel names another.
fn fail_over(site: &mut Site) -> Result<Figures> {
    site.wait_healthy()?;
    let (is_ours, admin) = (site.program.is_ours(), site.node().admin_port());
    let cluster = site.cluster()?;
    let pids = (cluster.nodes.iter_mut()).map(|node| Ok(node.process()?.id()));
    let pids = pids.collect::<Result<Vec<u32>>>()?;
    let cpu_ms =
        || Ok::<_, anyhow::Error>(pids.iter().map(|pid| cpu_ns(*pid)).sum::<Result<u64>>()? as f64 / 1e6);
    let (old, cpu_before, began) = (cluster.master_port()?, cpu_ms()?, now());
    cluster.server_at_mut(old)?.kill()?;
    let node = cluster.node(0)?;
    let await_switch = || {
        wait_for("the master is replaced", Duration::from_secs(60), || {
            let new = node.master_port()?;
            ensure!(new != old, "still {old}");
            Ok((new, ms_since(began)))
        })
    };
    let (why_ms, (new, ms)) = match is_ours {
        true => slowest_during(admin, &format!("GET /v1/masters/{GROUP}/why"), await_switch)?,
        false => (f64::NAN, await_switch()?),
    };
    let cpu_ms = cpu_ms()? - cpu_before;
    let options = ["--replicaof", "127.0.0.1", &new.to_string()].map(str::to_owned);
    cluster.server_at_mut(old)?.launch_as(&options)?;
    Ok(vec![
        (KILL, ms),
        ("CPU of all sentinels until then", cpu_ms),
        (WHY, why_ms),
    ])
}
