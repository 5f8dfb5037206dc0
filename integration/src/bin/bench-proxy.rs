//! Compares the proxy with direct connections and HAProxy. Exits with 1 if a measurement misses its budget.
//!
//! Compared cases take turns, so that noise affects them alike.

use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use integration::bench::haproxy;
use integration::bench::queries::requests_per_second;
use integration::bench::stats::percentile;
use integration::harness::proxy::Proxy;
use integration::harness::resp::{Client, Value};
use integration::harness::sentinel::{GROUP, Program};
use integration::harness::wait::wait_for;
use integration::harness::writer::Writer;
use integration::harness::{Cluster, ClusterOptions, http};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

const TIMEOUT: Duration = Duration::from_secs(40);
/// The proxy's minimum throughput under `durability async`, relative to HAProxy's.
const HAPROXY_BUDGET: f64 = 0.85;
/// Connections, pipeline depth, and the least throughput of `sync` relative to a direct connection.
const CASES: [(u32, u32, Option<f64>); 4] = [
    (1, 1, Some(0.15)),
    (50, 1, Some(0.30)),
    (1, 16, None),
    (50, 16, None),
];
const SAMPLE_SECONDS: f64 = 0.4;
const IDLE_CONNECTIONS: u64 = 10_000;
const IDLE_DURING_SWITCHOVER: u64 = 2_000;
/// Clients that write every millisecond during a switchover. `PAUSE_BUDGET` limits their pause relative to the `--before` build.
const BUSY_CLIENTS: usize = 50;
const PAUSE_BUDGET: f64 = 3.0;
/// The proxy's memory budget with `IDLE_CONNECTIONS` clients.
const IDLE_MIB: f64 = 200.0;
/// The proxy keeps 256 file descriptors for itself, and earlier connections may still be closing.
const RESERVED_DESCRIPTORS: u64 = 280;

#[derive(Parser)]
struct Args {
    /// A release build of sentinel-node [default: the one beside this program]
    #[arg(long)]
    node: Option<PathBuf>,
    /// Redis 7.0 or later, or Valkey [default: redis-server]
    #[arg(long)]
    server: Option<PathBuf>,
    /// Another sentinel-node, with whose switchover pause this one's is compared
    #[arg(long)]
    before: Option<PathBuf>,
    /// Samples per median
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
}

struct Group {
    cluster: Cluster,
    proxy: Proxy,
    is_sync: bool,
}

impl Group {
    fn start(program: &Program, is_sync: bool) -> Result<Self> {
        let mut options = ClusterOptions {
            program: Some(program.clone()),
            ..ClusterOptions::default()
        };
        options
            .settings
            .extra
            .extend(is_sync.then(|| format!("sentinel durability {GROUP} sync")));
        let cluster = Cluster::start(options)?;
        let sentinels: Vec<String> = cluster
            .sentinel_ports()
            .iter()
            .map(|port| format!("127.0.0.1:{port}"))
            .collect();
        let proxy = Proxy::start_program(
            &program.path()?,
            &sentinels,
            if is_sync { "--require-sync" } else { "" },
        )?;
        let mut group = Self {
            cluster,
            proxy,
            is_sync,
        };
        group.wait_healthy()?;
        Ok(group)
    }

    /// Waits until the group is healthy. Returns the master's port.
    fn wait_healthy(&mut self) -> Result<u16> {
        self.cluster.wait_ready()?;
        wait_for("the group is healthy", TIMEOUT, || {
            for node in &self.cluster.nodes {
                let why = http::get_json(node.admin_port(), &format!("/v1/masters/{GROUP}/why"))?;
                ensure!(why["state"] == "healthy" && why["can_fail_over"] == true, "{why}");
                ensure!(!self.is_sync || why["durability"]["state"] == "healthy", "{why}");
            }
            let mut master = self.cluster.master_server()?.client()?;
            master
                .command(&["CONFIG", "SET", "maxclients", "11000"])?
                .text()?;
            master.command(&["SET", "probe", "1"])?.text()?;
            ensure!(
                matches!(master.command(&["WAIT", "2", "100"])?, Value::Int(2)),
                "a replica is behind"
            );
            self.proxy.session()?;
            self.cluster.master_port()
        })
    }

    /// The median of the longest gaps, in milliseconds, of clients that write through the proxy every millisecond.
    /// Meanwhile the master is killed if `is_crash`, and otherwise replaced by a planned failover.
    fn interruption(&mut self, is_crash: bool, clients: usize) -> Result<f64> {
        let (old, port) = (self.wait_healthy()?, self.proxy.port());
        let writer = |_| {
            Writer::through(
                move || Client::connect(port, TIMEOUT),
                Duration::from_millis(1),
                |_| Ok(true),
            )
        };
        let writers: Vec<Writer> = (0..clients).map(writer).collect();
        writers
            .iter()
            .try_for_each(|writer| writer.wait_more(if clients == 1 { 50 } else { 1 }, TIMEOUT))?;
        match is_crash {
            true => self.cluster.server_at_mut(old)?.kill()?,
            false => self
                .cluster
                .node(0)?
                .expect_ok(&["SENTINEL", "FAILOVER", GROUP])?,
        }
        let new = self.cluster.wait_new_master(old, TIMEOUT)?;
        writers
            .iter()
            .try_for_each(|writer| writer.wait_more(if clients == 1 { 100 } else { 2 }, TIMEOUT))?;
        let gaps = writers
            .into_iter()
            .map(|writer| Ok(writer.stop()?.longest_gap().as_secs_f64() * 1_000.0));
        let gaps = gaps.collect::<Result<Vec<_>>>()?;
        if is_crash {
            // Under `durability sync`, a server must restart as a replica that reaches no master, here of its own address.
            let source = if self.is_sync { old } else { new };
            self.cluster
                .server_at_mut(old)?
                .launch_as(&["--replicaof", "127.0.0.1", &source.to_string()].map(str::to_owned))?;
        }
        Ok(percentile(&gaps, 50))
    }

    fn sessions(&mut self, count: u64) -> Result<Vec<std::net::TcpStream>> {
        self.wait_healthy()?;
        (0..count).map(|_| self.proxy.session()?.handle()).collect()
    }

    fn pause_with_idle(&mut self, count: u64) -> Result<f64> {
        let _sockets = self.sessions(count)?;
        self.interruption(false, 1)
    }

    /// The proxy's resident MiB, with connections that have each been served one command.
    fn idle_memory(&mut self, count: u64) -> Result<f64> {
        let _sockets = self.sessions(count)?;
        Ok(self.proxy.process.resident_bytes().context("no /proc")? as f64 / 1_048_576.0)
    }
}

/// The median `SET`s per second for each port. An uncounted first run sizes the samples.
fn throughput(ports: [u16; 4], connections: u32, pipeline: u32, rounds: u16) -> Result<[f64; 4]> {
    let batch = connections * pipeline;
    let rate = |port, requests: f64| {
        requests_per_second(
            port,
            connections,
            pipeline,
            (requests as u32 / batch).max(1) * batch,
            &["-t", "set"],
        )
    };
    let mut rates = [const { Vec::new() }; 4];
    for turn in 0..=usize::from(rounds) {
        for nth in (0..4).map(|step| (turn + step) % 4) {
            let requests = match turn {
                0 => f64::from((500 + 50 * connections) * pipeline),
                _ => percentile(&rates[nth], 50) * SAMPLE_SECONDS,
            };
            rates[nth].push(rate(ports[nth], requests)?);
        }
    }
    Ok(rates.map(|rates| percentile(&rates[1..], 50)))
}

/// Counts the missed budgets.
#[derive(Default)]
struct Verdicts(u32);

impl Verdicts {
    fn judge(&mut self, value: f64, sign: &str, budget: f64) -> String {
        let is_met = if sign == "<=" {
            value <= budget
        } else {
            value >= budget
        };
        self.0 += u32::from(!is_met);
        format!(
            "{value:.2} ({sign} {budget}: {})",
            if is_met { "met" } else { "MISSED" }
        )
    }
}

fn row(title: &str, values: &[impl std::fmt::Display], ratios: &[impl std::fmt::Display]) {
    let values: String = values.iter().map(|value| format!("{value:>11}")).collect();
    let ratios: String = ratios.iter().map(|ratio| format!("   {ratio:23}")).collect();
    println!("{title:28}{values}{}", ratios.trim_end());
}

fn main() -> Result<ExitCode> {
    let args = Args::parse();
    // The harness takes the server from the environment.
    if let Some(server) = args
        .server
        .filter(|server| std::env::var_os("REDIS_SERVER").as_deref() != Some(server.as_os_str()))
    {
        let status = Command::new(std::env::current_exe()?)
            .args(std::env::args_os().skip(1))
            .env("REDIS_SERVER", server)
            .status()?;
        return Ok(ExitCode::from(u8::from(!status.success())));
    }
    let program = match args.node {
        Some(node) => Program::Ours(std::path::absolute(node)?),
        None => Program::Ours(Program::ours()?),
    };
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    )?;
    let mut groups = [Group::start(&program, false)?, Group::start(&program, true)?];
    let mut verdicts = Verdicts::default();
    println!("Medians of {}, with two replicas\n", args.rounds);
    report_throughput(&mut groups, args.rounds, &mut verdicts)?;
    report_interruptions(&mut groups, args.rounds, &mut verdicts)?;
    let before = args
        .before
        .map(std::path::absolute)
        .transpose()?
        .map(Program::Ours);
    report_busy_pause(&mut groups, before.as_ref(), args.rounds, &mut verdicts)?;
    report_idle(&mut groups, maximum, &mut verdicts)?;
    Ok(ExitCode::from(u8::from(verdicts.0 > 0)))
}

fn report_throughput([plain, sync]: &mut [Group; 2], rounds: u16, verdicts: &mut Verdicts) -> Result<()> {
    let haproxy = haproxy::start(&plain.cluster)?;
    let ports = [
        plain.wait_healthy()?,
        haproxy.port(),
        plain.proxy.port(),
        sync.proxy.port(),
    ];
    row(
        "SET per second",
        &["direct", "HAProxy", "async", "sync"],
        &["async / HAProxy", "sync / direct"],
    );
    for (connections, pipeline, budget) in CASES {
        let rates @ [direct, haproxy, plain, sync] = throughput(ports, connections, pipeline, rounds)?;
        let ratios = [
            verdicts.judge(plain / haproxy, ">=", HAPROXY_BUDGET),
            budget.map_or(format!("{:.2}", sync / direct), |budget| {
                verdicts.judge(sync / direct, ">=", budget)
            }),
        ];
        row(
            &format!("connections {connections}, pipeline {pipeline}"),
            &rates.map(f64::round),
            &ratios,
        );
    }

    Ok(())
}

fn report_interruptions([plain, sync]: &mut [Group; 2], rounds: u16, verdicts: &mut Verdicts) -> Result<()> {
    row("\nMilliseconds", &[" async", " sync"], &["sync / async"]);
    for (title, is_crash, budget) in [
        ("Switchover pause", false, 5.0),
        ("Outage after a crash", true, 1.2),
    ] {
        let mut gaps = [Vec::new(), Vec::new()];
        for _ in 0..rounds {
            gaps[0].push(plain.interruption(is_crash, 1)?);
            gaps[1].push(sync.interruption(is_crash, 1)?);
        }
        let medians = gaps.each_ref().map(|gaps| percentile(gaps, 50));
        row(
            title,
            &medians.map(|ms| format!("{ms:.1}")),
            &[verdicts.judge(medians[1] / medians[0], "<=", budget)],
        );
        row(
            "  range",
            &gaps.map(|gaps| format!("{:.0}-{:.0}", percentile(&gaps, 1), percentile(&gaps, 100))),
            &[""],
        );
    }

    Ok(())
}

fn report_busy_pause(
    groups: &mut [Group; 2],
    before: Option<&Program>,
    rounds: u16,
    verdicts: &mut Verdicts,
) -> Result<()> {
    let (mut pauses, mut ratios) = (Vec::new(), Vec::new());
    for group in groups {
        let mut earlier = before
            .map(|program| Group::start(program, group.is_sync))
            .transpose()?;
        let (mut own, mut other) = (Vec::new(), Vec::new());
        for _ in 0..rounds {
            own.push(group.interruption(false, BUSY_CLIENTS)?);
            other.extend(
                earlier
                    .as_mut()
                    .map(|earlier| earlier.interruption(false, BUSY_CLIENTS))
                    .transpose()?,
            );
        }
        pauses.push(format!("{:.1}", percentile(&own, 50)));
        if earlier.is_some() {
            let verdict = verdicts.judge(percentile(&own, 50) / percentile(&other, 50), "<=", PAUSE_BUDGET);
            ratios.push(format!("/ {:.1}: {verdict}", percentile(&other, 50)));
        }
    }
    row(&format!("Switchover, {BUSY_CLIENTS} busy"), &pauses, &ratios);
    Ok(())
}

fn report_idle(
    [plain, sync]: &mut [Group; 2],
    descriptors: Option<u64>,
    verdicts: &mut Verdicts,
) -> Result<()> {
    let idle = IDLE_DURING_SWITCHOVER.min(
        descriptors
            .unwrap_or(u64::MAX)
            .saturating_sub(RESERVED_DESCRIPTORS)
            / 2,
    );
    let pauses = [plain.pause_with_idle(idle)?, sync.pause_with_idle(idle)?];
    row(
        &format!("Switchover, {idle} idle"),
        &pauses.map(|ms| format!("{ms:.1}")),
        &[""],
    );

    // Each connection needs two of the proxy's descriptors.
    let count = IDLE_CONNECTIONS.min(
        descriptors
            .unwrap_or(u64::MAX)
            .saturating_sub(RESERVED_DESCRIPTORS)
            / 2,
    );
    let sizes = [plain.idle_memory(count)?, sync.idle_memory(count)?];
    row(
        "\nResident MiB",
        &[" async", " sync"],
        &[format!("larger, per {IDLE_CONNECTIONS}")],
    );
    let verdict = verdicts.judge(
        sizes[0].max(sizes[1]) * IDLE_CONNECTIONS as f64 / count as f64,
        "<=",
        IDLE_MIB,
    );
    row(
        &format!("{count} idle connections"),
        &sizes.map(|size| format!("{size:.1}")),
        &[verdict],
    );
    Ok(())
}
