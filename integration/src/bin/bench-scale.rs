//! Implements `make bench-scale`. Three sentinels monitor hundreds of simulated masters with two replicas each. `sentinel-node`
//! and the `redis-sentinel` in `PATH` take turns with the same settings. Exits with 1 if a median at 500 masters misses its budget.
//!
//! | Option | Default | Meaning |
//! |---|---|---|
//! | `--masters N,...` | 10,100,500,1000,2000 | The sizes to measure. Repeat a size for more samples |
//! | `--only ours\|stock` | both | Measures one implementation only |
//! | `--down-after MS` | 2000 | `down-after-milliseconds` |
//! | `--rest S` | 10 | How long idle cost is measured |
//! | `--deaths one,tenth,all\|none` | all three | How many masters to kill at once |
//! | `--patience S` | 120 | The timeout for startup and for failovers |
//! | `--json FILE` | `target/bench/scale.json` | The report |
//! | `--known yes\|no` | yes | Lists all replicas and sentinels in Redis Sentinel's files, since discovery takes minutes |
//! | `--alone-from N` | 2000 | From this size on, runs only one Redis Sentinel |
//!
//! `--alone-from` exists because three Redis Sentinels and their servers need more than two cores at that size. The other two
//! sentinels are then simulated, only idle cost is measured, and the rows are marked `*`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use integration::bench::budgets::Budgets;
use integration::bench::scale::{Figures, Plan, measure, serve_if_asked};
use integration::bench::stats::percentile;
use integration::harness::sentinel::Program;

const OURS: &str = "sentinel-node";

struct Arguments {
    masters: Vec<usize>,
    only: Option<String>,
    plan: Plan,
    json: PathBuf,
}

fn main() -> ExitCode {
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(reason) => {
            eprintln!("bench-scale: {reason:#}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether every run succeeded and every budget was met.
fn run() -> Result<bool> {
    if serve_if_asked()? {
        return Ok(true);
    }
    let arguments = arguments(std::env::args().skip(1).collect())?;
    let mut sides = Vec::new();
    let wanted = |name: &str| arguments.only.as_deref().is_none_or(|only| only == name);
    if wanted("ours") {
        sides.push((OURS, Program::Ours(Program::ours()?)));
    }
    if wanted("stock") {
        sides.push(("redis-sentinel", Program::Stock));
    }
    // Each run gets its own subnet, because connections from the previous run may still be closing.
    let mut net = u8::try_from(std::process::id() % 100).unwrap_or(0) + 100;
    let (mut figures, mut failed) = (Vec::new(), false);
    for masters in arguments.masters {
        for (label, program) in &sides {
            eprintln!("{label}, {masters} masters");
            let plan = Plan {
                masters,
                ..arguments.plan.clone()
            };
            net += 1;
            match measure(label, program, net, &plan) {
                Ok(measured) => figures.push(measured),
                Err(reason) => {
                    eprintln!("failed: {reason:#}");
                    failed = true;
                }
            }
        }
    }
    print(&figures);
    print_ratios(&figures);
    if let Some(folder) = arguments.json.parent() {
        std::fs::create_dir_all(folder).context("folder of the report")?;
    }
    let json = serde_json::to_string_pretty(&figures).context("report")?;
    std::fs::write(&arguments.json, json).context("cannot write the report")?;
    println!("\nreport: {}", arguments.json.display());
    Ok(budgets(&figures).print() && !failed)
}

fn budgets(all: &[Figures]) -> Budgets {
    let mut budgets = Budgets::default();
    let mut judge = |what, budget, figure: fn(&Figures) -> Option<f64>| {
        let [ours, stock] = [true, false].map(|is_ours| {
            let runs = all
                .iter()
                .filter(|run| run.masters == 500 && (run.program == OURS) == is_ours);
            Vec::from_iter(runs.filter_map(figure))
        });
        if !ours.is_empty() && !stock.is_empty() {
            budgets.judge(what, percentile(&ours, 50), percentile(&stock, 50), budget);
        }
    };
    judge("CPU with 500 masters, % of a core", 0.65, |run| {
        Some(run.rest.cpu_percent)
    });
    judge("Memory with 500 masters, MiB", 0.85, |run| {
        Some(run.rest.memory_mib)
    });
    judge(
        "50 of 500 masters die: ODOWN to the last switch, ms",
        0.2,
        |run| Some(run.deaths.get("tenth")?.after_odown_ms),
    );
    budgets
}

fn arguments(words: Vec<String>) -> Result<Arguments> {
    let names = |list: &str| list.split(',').map(str::to_owned).collect();
    let mut parsed = Arguments {
        masters: vec![10, 100, 500, 1_000, 2_000],
        only: None,
        plan: Plan {
            masters: 0,
            down_after_ms: 2_000,
            idle_time: Duration::from_secs(10),
            timeout: Duration::from_secs(120),
            skips_discovery: true,
            alone_from: 2_000,
            deaths: names("one,tenth,all"),
        },
        json: PathBuf::from("target/bench/scale.json"),
    };
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        let value = words.next().with_context(|| format!("{word} needs a value"))?;
        let number = || value.parse::<u64>().with_context(|| word.clone());
        match word.as_str() {
            "--masters" => {
                let sizes = value.split(',').map(str::parse);
                parsed.masters = sizes.collect::<Result<_, _>>().context("--masters")?;
            }
            "--only" => parsed.only = Some(value),
            "--down-after" => parsed.plan.down_after_ms = number()?,
            "--rest" => parsed.plan.idle_time = Duration::from_secs(number()?),
            "--patience" => parsed.plan.timeout = Duration::from_secs(number()?),
            "--deaths" => parsed.plan.deaths = names(&value),
            "--known" => parsed.plan.skips_discovery = value == "yes",
            "--alone-from" => parsed.plan.alone_from = usize::try_from(number()?).context("--alone-from")?,
            "--json" => parsed.json = PathBuf::from(value),
            _ => bail!("unknown option {word}"),
        }
    }
    Ok(parsed)
}

fn print(all: &[Figures]) {
    println!(
        "\n{:<15} {:>7} {:>7} {:>7} {:>8} {:>8} {:>10} {:>8} {:>8}",
        "", "masters", "ready s", "CPU %", "RSS MiB", "descr.", "commands/s", "PINGs/s", "us/PING"
    );
    for Figures {
        program,
        masters,
        ready_s,
        rest,
        ..
    } in all
    {
        println!(
            "{program:<15} {masters:>7} {ready_s:>7.1} {:>7.1} {:>8.1} {:>8.0} {:>10.0} {:>8.0} {:>8.1}",
            rest.cpu_percent,
            rest.memory_mib,
            rest.descriptors,
            rest.commands_per_s,
            rest.pings_per_s,
            rest.us_per_ping
        );
    }
    println!(
        "\n{:<15} {:>7} {:>6} {:>6} {:>10} {:>9} {:>12} {:>9} {:>9}",
        "ms", "masters", "die", "left", "median", "last", "after ODOWN", "queries", "needless"
    );
    for figures in all {
        for share in ["one", "tenth", "all"] {
            let Some(deaths) = figures.deaths.get(share) else {
                continue;
            };
            println!(
                "{:<15} {:>7} {:>6} {:>6} {:>10.0} {:>9.0} {:>12.0} {:>9.1} {:>9}",
                figures.program,
                figures.masters,
                deaths.masters,
                deaths.left,
                deaths.median_ms,
                deaths.last_ms,
                deaths.after_odown_ms,
                deaths.query_ms,
                deaths.needless
            );
        }
    }
}

/// Prints the ratio of `sentinel-node` to Redis Sentinel for each size at which both were measured.
fn print_ratios(all: &[Figures]) {
    let is_pair = |(one, next): &(&Figures, &Figures)| {
        one.masters == next.masters && one.program == OURS && next.program != OURS
    };
    let pairs = all.iter().zip(all.iter().skip(1)).filter(is_pair);
    for (at, (ours, stock)) in pairs.enumerate() {
        if at == 0 {
            println!(
                "\n{:<15} {:>7} {:>7} {:>7} {:>8}",
                "ours / stock", "masters", "CPU", "RSS", "descr."
            );
        }
        println!(
            "{:<15} {:>7} {:>7.3} {:>7.3} {:>8.3}",
            "",
            ours.masters,
            ours.rest.cpu_percent / stock.rest.cpu_percent,
            ours.rest.memory_mib / stock.rest.memory_mib,
            ours.rest.descriptors / stock.rest.descriptors
        );
    }
}
