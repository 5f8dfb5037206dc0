//! Measures the proxy in the shapes that `bench-proxy` leaves out.

use anyhow::{Result, ensure};

use super::site::TIMEOUT;
use crate::bench::haproxy;
use crate::bench::queries::{cpu_ns, requests_per_second};
use crate::bench::stats::percentile;
use crate::harness::proxy::Proxy;
use crate::harness::sentinel::{GROUP, Program};
use crate::harness::time::{ms_since, now, pause_ms};
use crate::harness::wait::wait_for;
use crate::harness::{Cluster, ClusterOptions};

pub(super) const RECONNECTING: &str = "proxy: 1,000 requests with a connection each";
pub(super) const PIPELINES: &str = "proxy: 1,000 requests in one pipeline";
pub(super) const PIPELINES_CPU: &str = "proxy: its CPU for those";
pub(super) const QUIET_SYNC: &str = "proxy: a write under sync, on a quiet server with io-threads 2";

const ROUNDS: usize = 7;

/// Each row's name, and the milliseconds of the proxy and of HAProxy.
pub(super) fn measure(program: &Program) -> Result<Vec<(&'static str, [f64; 2])>> {
    let (cluster, proxy) = start(program, "async", "")?;
    let mut haproxy = haproxy::start(&cluster)?;
    let sides = [
        (proxy.port(), proxy.process.id()),
        (haproxy.port(), haproxy.process()?.id()),
    ];
    let [reconnecting, _] = compare(sides, 1, 2_000, &["-k", "0", "-t", "set"])?;
    let [pipelines, cpu] = compare(sides, 1_000, 500_000, &["-t", "set"])?;
    drop((haproxy, proxy, cluster));
    let quiet = [quiet_sync(program)?, f64::NAN];
    Ok(vec![
        (RECONNECTING, reconnecting),
        (PIPELINES, pipelines),
        (PIPELINES_CPU, cpu),
        (QUIET_SYNC, quiet),
    ])
}

fn start(program: &Program, durability: &str, server_lines: &str) -> Result<(Cluster, Proxy)> {
    let mut options = ClusterOptions::down_after(5_000);
    options.program = Some(program.clone());
    options.settings.extra = vec![format!("sentinel durability {GROUP} {durability}")];
    let mut cluster = Cluster::start_servers(options)?;
    for server in &mut cluster.servers {
        server.stop()?;
        server.write(&(server.text()? + server_lines))?;
        server.start()?;
    }
    cluster.start_nodes(&[0, 1, 2])?;
    cluster.wait_ready()?;
    let sentinels = Vec::from_iter(
        cluster
            .sentinel_ports()
            .iter()
            .map(|port| format!("127.0.0.1:{port}")),
    );
    let options = if durability == "sync" {
        "--require-sync"
    } else {
        ""
    };
    let proxy = Proxy::start_program(&program.path()?, &sentinels, options)?;
    wait_for("the proxy serves", TIMEOUT, || proxy.session())?;
    Ok((cluster, proxy))
}

/// The median time and CPU time of 1,000 requests, for each port and process. They take turns.
fn compare(
    sides: [(u16, u32); 2],
    pipeline: u32,
    requests: u32,
    arguments: &[&str],
) -> Result<[[f64; 2]; 2]> {
    let mut samples = [[const { Vec::new() }; 2], [const { Vec::new() }; 2]];
    for _ in 0..ROUNDS {
        for (side, (port, pid)) in sides.into_iter().enumerate() {
            let before = cpu_ns(pid)?;
            samples[0][side].push(1e6 / requests_per_second(port, 10, pipeline, requests, arguments)?);
            samples[1][side].push((cpu_ns(pid)? - before) as f64 / 1e3 / f64::from(requests));
        }
    }
    Ok(samples.map(|sides| sides.map(|samples| percentile(&samples, 50))))
}

fn quiet_sync(program: &Program) -> Result<f64> {
    let (_cluster, proxy) = start(program, "sync", "io-threads 2\n")?;
    let (mut client, mut samples) = (proxy.session()?, Vec::new());
    for _ in 0..100 {
        pause_ms(23);
        let began = now();
        ensure!(
            client.command(&["SET", "key", "value"])?.is_ok(),
            "the write failed"
        );
        samples.push(ms_since(began));
    }
    Ok(percentile(&samples, 50))
}
