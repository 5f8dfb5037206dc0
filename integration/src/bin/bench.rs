//! Implements `make bench`, which compares outages, failover phases, queries and idle cost with the `redis-sentinel` in `PATH`.
//! Exits with 1 if a budget is missed.
//!
//! | Option | Meaning |
//! |---|---|
//! | `--runs N`, `--down-after MS` | Failovers that are timed step by step, and their timeout: 10 and 1000 |
//! | `--outage-runs N` | Samples of each outage: 5. They need root |
//! | `--conditions LIST`, `--condition-runs N` | Adds a row such as `rtt=70,tls` or `none`, with 5 samples. May be repeated |
//! | `--only ours\|stock`, `--before PROGRAM` | Measures one side only, or also another build of ours |
//! | `--no-queries`, `--json FILE` | Skips queries and idle cost; names the report |

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use integration::bench::budgets::Budgets;
use integration::bench::failover::{self, Run, Summary, summarize};
use integration::bench::queries::{self, Queries};
use integration::bench::stats::percentile;
use integration::bench::{conditions, idle, outage};
use integration::harness::cluster::{Cluster, ClusterOptions};
use integration::harness::conditions::Conditions;
use integration::harness::firewall::Firewall;
use integration::harness::sentinel::{GROUP, Program};
use serde::Serialize;

const OURS: &str = "sentinel-node";
const STOCK: &str = "redis-sentinel";

struct Arguments {
    runs: usize,
    down_after_ms: u64,
    only: Option<String>,
    before: Option<PathBuf>,
    json: PathBuf,
    queries: bool,
    outage_runs: usize,
    conditions: Vec<Conditions>,
    condition_runs: usize,
}

#[derive(Serialize)]
struct Side {
    program: String,
    down_after_ms: u64,
    crash_down_after_ms: u64,
    failed_runs: usize,
    runs_with_a_second_failover: usize,
    summary: Vec<Summary>,
    runs: Vec<Run>,
}

#[derive(Serialize)]
struct QuerySide {
    program: String,
    queries: Vec<Queries>,
    /// `SENTINEL MASTERS`, with 1 and 50 connections.
    masters: Vec<Queries>,
    idle: idle::Idle,
}

#[derive(Serialize)]
struct Report {
    sentinels: usize,
    replicas: usize,
    outages: Vec<outage::Row>,
    failovers: Vec<Side>,
    address_queries: Vec<QuerySide>,
    by_condition: Vec<conditions::Row>,
}

fn main() -> ExitCode {
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(reason) => {
            eprintln!("bench: {reason:#}");
            ExitCode::FAILURE
        }
    }
}

fn arguments() -> Result<Arguments> {
    let mut parsed = Arguments {
        runs: 10,
        down_after_ms: 1000,
        only: None,
        before: None,
        json: PathBuf::from("target/bench/failover.json"),
        queries: true,
        outage_runs: 5,
        conditions: Vec::new(),
        condition_runs: 5,
    };
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        let mut value = || words.next().with_context(|| format!("{word} needs a value"));
        match word.as_str() {
            "--runs" => parsed.runs = value()?.parse().context("--runs")?,
            "--down-after" => parsed.down_after_ms = value()?.parse().context("--down-after")?,
            "--only" => parsed.only = Some(value()?),
            "--before" => parsed.before = Some(std::path::absolute(value()?).context("--before")?),
            "--json" => parsed.json = PathBuf::from(value()?),
            "--conditions" => parsed.conditions.push(value()?.parse()?),
            "--condition-runs" => parsed.condition_runs = value()?.parse().context("--condition-runs")?,
            "--no-queries" => parsed.queries = false,
            "--outage-runs" => parsed.outage_runs = value()?.parse().context("--outage-runs")?,
            // Budgets are always checked.
            "--check" => {}
            _ => bail!("unknown option {word}"),
        }
    }
    Ok(parsed)
}

/// Returns whether every budget was met, none of our runs failed, and none of our planned failovers lost a write.
fn run() -> Result<bool> {
    let arguments = arguments()?;
    // Each side is a label, a program and its `crash-down-after-milliseconds`, where 0 leaves that unset.
    let mut sides: Vec<(&str, Program, u64)> = Vec::new();
    let wanted = |name: &str| arguments.only.as_deref().is_none_or(|only| only == name);
    if wanted("ours") {
        let ours = Program::Ours(Program::ours()?);
        sides.push((OURS, ours.clone(), 0));
        sides.push(("sentinel-node, crash-down-after 100", ours, 100));
    }
    if let Some(before) = &arguments.before {
        sides.push(("the build of before", Program::Ours(before.clone()), 0));
    }
    if wanted("stock") {
        sides.push((STOCK, Program::Stock, 0));
    }
    let failovers = measure_failovers(&arguments, &sides);
    let address_queries = if arguments.queries {
        measure_queries(&sides)?
    } else {
        Vec::new()
    };
    let plain = sides.iter().filter(|(_, _, crash)| *crash == 0);
    let programs: Vec<_> = plain.map(|(name, program, _)| (*name, program)).collect();
    let under = |each: &Conditions| {
        conditions::measure(
            *each,
            arguments.down_after_ms,
            &programs,
            arguments.condition_runs,
        )
    };
    let report = Report {
        sentinels: 3,
        replicas: 2,
        outages: measure_outages(&arguments)?,
        failovers,
        address_queries,
        by_condition: arguments.conditions.iter().flat_map(under).collect(),
    };
    print_failovers(&report.failovers);
    print_queries(&report.address_queries);
    conditions::print(&report.by_condition);
    if let Some(folder) = arguments.json.parent() {
        std::fs::create_dir_all(folder).context("folder of the report")?;
    }
    let json = serde_json::to_string_pretty(&report).context("report")?;
    std::fs::write(&arguments.json, json).context("cannot write the report")?;
    println!("\nreport: {}", arguments.json.display());
    let failed = report.failovers.iter().filter(|side| side.program != STOCK);
    let failed: usize = failed.map(|side| side.failed_runs).sum();
    let is_good = |row: &conditions::Row| {
        row.program != OURS || row.failed_runs == 0 && row.runs.iter().all(|run| run.planned_lost == 0)
    };
    Ok(budgets(&report).print() && failed == 0 && report.by_condition.iter().all(is_good))
}

fn measure_outages(arguments: &Arguments) -> Result<Vec<outage::Row>> {
    if arguments.outage_runs == 0 || arguments.only.is_some() {
        return Ok(Vec::new());
    }
    if let Err(why) = Firewall::enter() {
        println!("SKIPPED for lack of root or nftables: the outages ({why:#})");
        return Ok(Vec::new());
    }
    outage::measure(&Program::Ours(Program::ours()?), arguments.outage_runs)
}

/// The implementations take turns, so that background load affects them equally.
fn measure_failovers(arguments: &Arguments, sides: &[(&str, Program, u64)]) -> Vec<Side> {
    let mut failovers: Vec<Side> = sides
        .iter()
        .map(|(name, _, crash)| Side {
            program: (*name).to_owned(),
            down_after_ms: arguments.down_after_ms,
            crash_down_after_ms: *crash,
            failed_runs: 0,
            runs_with_a_second_failover: 0,
            summary: Vec::new(),
            runs: Vec::new(),
        })
        .collect();
    for round in 1..=arguments.runs {
        for ((_, program, crash), side) in sides.iter().zip(&mut failovers) {
            let mut options = ClusterOptions::down_after(arguments.down_after_ms);
            options.program = Some(program.clone());
            options.settings.crash_down_after_ms = *crash;
            match failover::measure(options) {
                Ok(run) => {
                    eprintln!(
                        "round {round}/{}: {}: {:.1} ms from ODOWN, {:.1} ms from the kill",
                        arguments.runs, side.program, run.odown_to_all, run.total
                    );
                    side.runs_with_a_second_failover += usize::from(run.switches > 1);
                    side.runs.push(run);
                }
                Err(reason) => {
                    eprintln!("round {round}: {} failed: {reason:?}", side.program);
                    side.failed_runs += 1;
                }
            }
        }
    }
    for side in &mut failovers {
        side.summary = summarize(&side.runs);
    }
    failovers
}

fn measure_queries(sides: &[(&str, Program, u64)]) -> Result<Vec<QuerySide>> {
    let mut clusters = Vec::new();
    for (name, program, _) in sides.iter().filter(|(_, _, crash)| *crash == 0) {
        let options = ClusterOptions {
            program: Some(program.clone()),
            ..ClusterOptions::down_after(30_000)
        };
        let mut cluster = Cluster::start(options)?;
        cluster.wait_ready()?;
        clusters.push((*name, cluster));
    }
    let (mut servers, mut processes) = (Vec::new(), Vec::new());
    for (_, cluster) in &mut clusters {
        let pids = cluster
            .nodes
            .iter_mut()
            .map(|node| Ok(node.process()?.id()))
            .collect::<Result<Vec<_>>>()?;
        servers.push(queries::Server {
            port: cluster.node(0)?.port(),
            pid: pids[0],
        });
        processes.push(pids);
    }
    let idle = idle::measure(&processes)?;
    let addresses = queries::measure(
        &servers,
        &["SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP],
        &queries::SETTINGS,
    )?;
    let masters = queries::measure(&servers, &["SENTINEL", "MASTERS"], &queries::SETTINGS[..2])?;
    let side = |(at, (name, _)): (usize, &(&str, _))| QuerySide {
        program: (*name).to_owned(),
        queries: addresses[at].clone(),
        masters: masters[at].clone(),
        idle: idle[at],
    };
    Ok(clusters.iter().enumerate().map(side).collect())
}

fn print_failovers(sides: &[Side]) {
    for side in sides {
        println!(
            "\n{} (down-after {} ms): {} runs, {} failed, {} followed by a second failover",
            side.program,
            side.down_after_ms,
            side.runs.len(),
            side.failed_runs,
            side.runs_with_a_second_failover
        );
        println!(
            "  {:<26} {:>10} {:>10} {:>10} {:>10}",
            "ms", "median", "p99", "min", "max"
        );
        for line in &side.summary {
            println!(
                "  {:<26} {:>10.1} {:>10.1} {:>10.1} {:>10.1}",
                line.part, line.p50_ms, line.p99_ms, line.min_ms, line.max_ms
            );
        }
    }
}

fn print_queries(sides: &[QuerySide]) {
    if sides.is_empty() {
        return;
    }
    println!(
        "\nSENTINEL GET-MASTER-ADDR-BY-NAME: answers a second, CPU time of the server for one in microseconds"
    );
    print!("  {:<22}", "connections x pipeline");
    for (connections, pipeline, _) in queries::SETTINGS {
        print!(" {:>18}", format!("{connections} x {pipeline}"));
    }
    println!();
    for side in sides {
        print!("  {:<22}", side.program);
        for query in &side.queries {
            print!(
                " {:>18}",
                format!("{:.0} ({:.2})", query.per_second, query.cpu_us)
            );
        }
        println!();
    }
    for QuerySide {
        program,
        masters,
        idle,
        ..
    } in sides
    {
        let costs: Vec<f64> = masters.iter().map(|query| query.cpu_us).collect();
        println!(
            "{program}: SENTINEL MASTERS costs {costs:.2?} µs with 1 and 50 connections; idle, it wakes {:.0} times a second",
            idle.wakeups
        );
    }
}

/// Our side and Redis Sentinel's, if both were measured.
fn both<T>(sides: &[T], is: impl Fn(&T, &str) -> bool) -> Option<[&T; 2]> {
    let find = |program| sides.iter().find(|side| is(side, program));
    Some([find(OURS)?, find(STOCK)?])
}

fn budgets(report: &Report) -> Budgets {
    let mut budgets = Budgets::default();
    outage::report(&report.outages, &mut budgets);
    if let Some(sides) = both(&report.failovers, |side, program| {
        side.program == program && !side.runs.is_empty()
    }) {
        let [ours, stock] =
            sides.map(|side| percentile(&Vec::from_iter(side.runs.iter().map(|run| run.odown_to_all)), 50));
        budgets.judge("ODOWN to the new address on all sentinels, ms", ours, stock, 0.03);
    }
    for (conditions, what, budget) in [
        ("rtt=70", "The same with a round trip of 70 ms", 0.8),
        ("fsync=200", "The same with 200 ms per `fsync`", 0.8),
        ("none", "Master and Raft leader die: kill to new address, ms", 0.6),
    ] {
        if let Some(rows) = both(&report.by_condition, |row, program| {
            row.program == program && row.conditions == conditions
        }) {
            let [ours, stock] = rows.map(|row| {
                let times = row.runs.iter().map(|run| {
                    if conditions == "none" {
                        run.crash_with_leader
                    } else {
                        run.odown
                    }
                });
                percentile(&Vec::from_iter(times), 50)
            });
            budgets.judge(what, ours, stock, budget);
        }
    }
    if let Some([ours, stock]) = both(&report.address_queries, |side, program| side.program == program) {
        for (own, other) in ours.queries.iter().zip(&stock.queries) {
            let what = format!(
                "CPU per address query, {} connections, pipeline {}, µs",
                own.connections, own.pipeline
            );
            budgets.judge(&what, own.cpu_us, other.cpu_us, 1.0);
        }
        budgets.judge(
            "CPU with one master, ms a second",
            ours.idle.cpu_ms,
            stock.idle.cpu_ms,
            2.0,
        );
    }
    budgets
}
