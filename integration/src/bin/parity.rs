//! Implements `make parity`, which prints a Markdown table that compares `sentinel-node` with Redis Sentinel. Exits with 1 if
//! `sentinel-node` does worse, unless the difference is intended, as for the data rules in `docs/DATA.md`.

use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use clap::Parser;
use integration::harness::conditions::Conditions;
use integration::harness::sentinel::Program;
use integration::parity::mishaps::{self, Plan, restarts};
use integration::parity::{
    Chart, JOB_SCENARIOS, JobScenario, Outcome, Persistence, SCENARIOS, Scenario, Scripts, Setup, run,
    run_jobs, run_random,
};

/// Compares sentinel-node with redis-sentinel on real servers
#[derive(Parser)]
struct Arguments {
    /// Run only scenarios whose name contains one of these texts
    only: Vec<String>,
    /// Chain this many random operations instead, divided among four deployments
    #[arg(long)]
    random: Option<usize>,
    /// Run this many random sequences of evictions, crashes, rolling updates and scaling under each chart instead
    #[arg(long, conflicts_with = "random")]
    sidecars: Option<u64>,
    /// Run this many seeds of mishaps instead, each host in its own network namespace (needs root)
    #[arg(long, group = "search", conflicts_with_all = ["random", "sidecars", "conditions"])]
    mishaps: Option<u64>,
    /// Run this many seeds of restarts instead, with lagging replicas and each kind of persistence (needs root)
    #[arg(long, group = "search", conflicts_with_all = ["random", "sidecars", "conditions"])]
    restarts: Option<u64>,
    /// Further seeds of mishaps or restarts, separated by commas
    #[arg(long, requires = "search", value_delimiter = ',')]
    also: Vec<u64>,
    /// Seed of the random operations, or the first seed of mishaps or restarts. It also selects the rows with crash detection
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Run every row under these conditions, such as "rtt=70,tls" or "fsync=200", and with a down-after of at least 5 s. May be repeated
    #[arg(long, default_value = "none")]
    conditions: Vec<Conditions>,
    /// Rows that run at the same time
    #[arg(long, default_value_t = 8)]
    jobs: usize,
}

impl Arguments {
    fn wants(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| name.contains(only))
    }

    fn seeds(&self, count: u64) -> Vec<u64> {
        let first = (self.seed..).zip(0..count).map(|(seed, _)| seed);
        first.chain(self.also.iter().copied()).collect()
    }
}

type Run = Box<dyn Fn(&Program) -> Result<Outcome> + Sync>;

struct Row {
    name: String,
    setup: Setup,
    /// The number of the rule in `docs/DATA.md` that makes this row differ from Redis Sentinel on purpose.
    rule: Option<u8>,
    /// A planned failover, whose write pause may make the outage longer than under Redis Sentinel.
    is_planned: bool,
    /// The sentinels may have to recover from a lost majority, which can take up to 30 s more.
    may_take_longer: bool,
    run: Run,
}

/// Two rows in three run with the sample file's crash detection.
fn has_crash_detection(number: u64) -> bool {
    number % 3 != 0
}

/// The number of random operations in one run under a Helm chart's scripts.
const SIDECAR_STEPS: usize = 3;

fn sidecar_row(scripts: Scripts, seed: u64, conditions: Conditions) -> Row {
    let (persistence, has_sentinel_volume) = match seed % 3 {
        0 => (Persistence::None, false),
        1 => (Persistence::Aof, false),
        _ => (Persistence::Aof, true),
    };
    let setup = Setup {
        server: Some("redis-8"),
        persistence,
        has_names: scripts == Scripts::Bitnami,
        down_after_ms: Some(2_000),
        // `seed % 3` has chosen the persistence.
        has_crash_detection: has_crash_detection(seed + seed / 3),
        conditions: Conditions::NONE,
        chart: Some(Chart {
            scripts,
            has_sentinel_volume,
        }),
    }
    .under(conditions);
    Row {
        name: format!("{SIDECAR_STEPS} random operations, seed {seed}"),
        setup,
        rule: None,
        is_planned: false,
        may_take_longer: true,
        run: Box::new(move |program| run_random(setup, program, seed, SIDECAR_STEPS)),
    }
}

fn rows(arguments: &Arguments, conditions: Conditions) -> Vec<Row> {
    if let Some(count) = arguments.sidecars {
        let seeds = arguments.seed..arguments.seed + count;
        return seeds
            .flat_map(|seed| {
                [Scripts::Bitnami, Scripts::RedisHa].map(|scripts| sidecar_row(scripts, seed, conditions))
            })
            .collect();
    }
    let Some(count) = arguments.random else {
        let numbered = (arguments.seed..).zip(SCENARIOS);
        let wanted = numbered.filter(|(_, scenario)| arguments.wants(scenario.name));
        let row = |(number, scenario): (u64, &Scenario)| {
            let mut scenario = *scenario;
            scenario.setup = scenario.setup.under(conditions);
            scenario.setup.has_crash_detection = has_crash_detection(number);
            Row {
                name: scenario.name.to_owned(),
                setup: scenario.setup,
                rule: scenario.rule,
                is_planned: scenario.is_planned,
                may_take_longer: scenario.awaits_recovery,
                run: Box::new(move |program| run(&scenario, program)),
            }
        };
        return wanted.map(row).collect();
    };
    let kinds = [
        ("redis-6.2", Persistence::Rdb),
        ("redis-7.0", Persistence::Aof),
        ("redis-8", Persistence::Rdb),
        ("valkey-9", Persistence::None),
    ];
    let count = count.div_ceil(kinds.len());
    let row = |(seed, (server, persistence))| {
        let setup = Setup {
            server: Some(server),
            persistence,
            has_names: false,
            down_after_ms: Some(2_000),
            has_crash_detection: has_crash_detection(seed),
            conditions: Conditions::NONE,
            chart: None,
        }
        .under(conditions);
        Row {
            name: format!("{count} random operations, seed {seed}"),
            setup,
            rule: None,
            is_planned: false,
            may_take_longer: false,
            run: Box::new(move |program| run_random(setup, program, seed, count)),
        }
    };
    (arguments.seed..).zip(kinds).map(row).collect()
}

/// Prints one row, and returns whether it is acceptable.
fn compare(row: &Row, program: &Program) -> bool {
    let mut stock = Err(anyhow::anyhow!("it did not run"));
    let ours = std::thread::scope(|scope| {
        scope.spawn(|| stock = (row.run)(&Program::Stock));
        (row.run)(program)
    });
    let (is_good, verdict) = match (&ours, &stock, row.rule) {
        (Ok(ours), Ok(stock), Some(rule)) if !ours.follows_rule(rule, stock, row.setup.conditions) => {
            (false, "WORSE".to_owned())
        }
        (Ok(ours), Ok(stock), _) if ours.is_healthy() && !ours.is_worse_than(stock) => {
            (true, "ok".to_owned())
        }
        (Ok(_), Ok(_), Some(rule)) => (true, format!("rule {rule}")),
        (Ok(ours), Ok(stock), _) if ours.only_loses_after_a_restart(stock) => {
            (true, "early failover".to_owned())
        }
        (Ok(ours), Ok(stock), _) if row.is_planned && ours.only_pauses_more_than(stock) => {
            (true, "write pause".to_owned())
        }
        (Ok(ours), Ok(stock), _) if row.may_take_longer && !ours.ends_worse_than(stock) => {
            (true, "same end".to_owned())
        }
        (Ok(_), Ok(_), _) => (false, "WORSE".to_owned()),
        _ => (false, "ERROR".to_owned()),
    };
    let [ours, stock] = [ours, stock].map(|outcome| {
        let outcome = outcome.inspect_err(|error| eprintln!("{}: {error:#}", row.name));
        outcome.map_or_else(|_| "error".to_owned(), |outcome| outcome.to_string())
    });
    let setup = row.setup;
    let names = if setup.has_names { ", names" } else { "" };
    let timeouts = if setup.down_after_ms.is_none() {
        ", defaults"
    } else {
        ""
    };
    let crashes = if setup.has_crash_detection {
        ", crash detection"
    } else {
        ""
    };
    let chart = setup.chart.map_or_else(String::new, |chart| {
        format!(
            "{:?}{}, ",
            chart.scripts,
            if chart.has_sentinel_volume {
                " with a sentinel volume"
            } else {
                ""
            }
        )
    });
    let server = chart + setup.server.unwrap_or("system");
    let conditions = match setup.conditions {
        Conditions::NONE => String::new(),
        conditions => format!(", {conditions}"),
    };
    println!(
        "| {} | {server}, {:?}{names}{timeouts}{crashes}{conditions} | {ours} | {stock} | {verdict} |",
        row.name, setup.persistence
    );
    is_good
}

/// Prints the table of the scenarios with workers, and returns whether all are acceptable.
fn compare_jobs(rows: &[(JobScenario, Conditions)], program: &Program) -> bool {
    println!(
        "\nEach framework: worker exits / jobs that never ran / jobs that ran twice. Errors are -UNBLOCKED and -READONLY.\n"
    );
    println!("| Operation | Setup | Ours | Redis Sentinel | Verdict |\n|---|---|---|---|---|");
    let is_good = |(scenario, conditions): &(JobScenario, Conditions)| {
        let setup = Setup {
            server: Some("redis-8"),
            persistence: Persistence::Aof,
            has_names: false,
            down_after_ms: Some(2_000),
            has_crash_detection: true,
            conditions: Conditions::NONE,
            chart: None,
        }
        .under(*conditions);
        let mut stock = Err(anyhow::anyhow!("it did not run"));
        let ours = std::thread::scope(|scope| {
            scope.spawn(|| stock = run_jobs(scenario, setup, &Program::Stock));
            run_jobs(scenario, setup, program)
        });
        let verdict = match (&ours, &stock) {
            (Ok(ours), Ok(stock)) if ours.is_worse_than(stock, scenario) => "WORSE",
            (Ok(_), Ok(_)) => "ok",
            _ => "ERROR",
        };
        let [ours, stock] = [ours, stock].map(|outcome| {
            let outcome = outcome.inspect_err(|error| eprintln!("{}: {error:#}", scenario.name));
            outcome.map_or_else(|_| "error".to_owned(), |outcome| outcome.to_string())
        });
        println!(
            "| {} × {} | redis-8, Aof, crash detection, {conditions} | {ours} | {stock} | {verdict} |",
            scenario.name, scenario.failovers
        );
        verdict == "ok"
    };
    rows.iter().filter(|row| !is_good(row)).count() == 0
}

/// Runs the mishaps (random faults and operator mistakes) of one seed, prints its row, and returns whether it is acceptable.
fn compare_mishaps(seed: u64, program: &Program) -> bool {
    let plan = Plan::draw(seed);
    let (is_good, cells, details) = match mishaps::compare(&plan, program) {
        Ok(compared) => (
            compared.verdict.is_acceptable(),
            compared.to_string(),
            compared.details(),
        ),
        Err(error) => (false, "error | error | ERROR".to_owned(), format!("{error:#}")),
    };
    println!("| {seed} | {plan} | {cells} |");
    if !is_good {
        eprintln!("seed {seed}: {details}\nRepeat it with: make parity ARGS=\"--mishaps 1 --seed {seed}\"");
    }
    is_good
}

/// Runs the restarts of these seeds, prints their table, and returns how many failed.
fn compare_restarts(seeds: &[u64], jobs: usize, program: &Program) -> usize {
    println!("Each result: the acknowledged writes that the last master lacks.\n");
    println!("| Seed | Steps | Ours | Redis Sentinel | Verdict |\n|---|---|---|---|---|");
    let (sender, limits) = std::sync::mpsc::channel();
    let failed = count_failures(seeds, jobs, |seed| {
        let plan = restarts::Plan::draw(*seed);
        let (is_good, cells, details) = match restarts::compare(&plan, program) {
            Ok(compared) => {
                // The receiver outlives every job.
                let _ = sender.send((Vec::from_iter(compared.limits()), compared.set_aside()));
                (compared.is_acceptable(), compared.to_string(), compared.details())
            }
            Err(error) => (false, "error | error | ERROR".to_owned(), format!("{error:#}")),
        };
        println!("| {seed} | {plan} | {cells} |");
        if !details.is_empty() {
            eprintln!(
                "seed {seed}: {details}\nRepeat it with: make parity ARGS=\"--restarts 1 --seed {seed}\""
            );
        }
        is_good
    });
    let (limits, outcomes): (Vec<_>, Vec<_>) = limits.try_iter().unzip();
    let (limits, mut totals) = (limits.concat(), restarts::Outcomes::new());
    for (outcome, count) in outcomes.into_iter().flatten() {
        *totals.entry(outcome).or_default() += count;
    }
    println!("\n| Lost writes | Count |\n|---|---|");
    for (outcome, count) in totals {
        println!("| {outcome} | {count} |");
    }
    println!("\n| Limit | Seeds that relied on it |\n|---|---|");
    for limit in restarts::Limit::ALL {
        println!(
            "| {limit} | {} |",
            limits.iter().filter(|used| **used == limit).count()
        );
    }
    failed
}

/// Checks `jobs` items concurrently, and returns how many failed.
fn count_failures<T: Sync>(items: &[T], jobs: usize, is_good: impl Fn(&T) -> bool + Sync) -> usize {
    let (next, failed) = (AtomicUsize::new(0), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(|| {
                while let Some(item) = items.get(next.fetch_add(1, Ordering::SeqCst)) {
                    failed.fetch_add(usize::from(!is_good(item)), Ordering::SeqCst);
                }
            });
        }
    });
    failed.into_inner()
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let program = Program::from_environment()?;
    if let Some(count) = arguments.mishaps.or(arguments.restarts) {
        let seeds = arguments.seeds(count);
        let failed = if arguments.restarts.is_some() {
            compare_restarts(&seeds, arguments.jobs, &program)
        } else {
            println!("Each result: the time from the kill to a working master, and the writes lost.\n");
            println!("| Seed | Steps | Ours | Redis Sentinel | Verdict |\n|---|---|---|---|---|");
            count_failures(&seeds, arguments.jobs, |seed| compare_mishaps(*seed, &program))
        };
        println!("\n{failed} of {} seeds failed.", seeds.len());
        return Ok(ExitCode::from(u8::from(failed > 0)));
    }
    let rows: Vec<Row> = arguments
        .conditions
        .iter()
        .flat_map(|conditions| rows(&arguments, *conditions))
        .collect();
    let jobs = JOB_SCENARIOS.into_iter().filter(|scenario| {
        arguments.random.is_none() && arguments.sidecars.is_none() && arguments.wants(scenario.name)
    });
    let jobs: Vec<_> = jobs
        .flat_map(|scenario| {
            arguments
                .conditions
                .iter()
                .map(move |conditions| (scenario, *conditions))
        })
        .collect();
    anyhow::ensure!(
        !rows.is_empty() || !jobs.is_empty(),
        "no scenario matches; run without arguments to see all"
    );
    println!(
        "Each result: writable masters, writes lost, seconds without writes, operator needed, later failover works.\n"
    );
    println!("| Operation | Setup | Ours | Redis Sentinel | Verdict |\n|---|---|---|---|---|");
    let failed = count_failures(&rows, arguments.jobs, |row| compare(row, &program));
    let jobs_are_good = jobs.is_empty() || compare_jobs(&jobs, &program);
    Ok(ExitCode::from(u8::from(failed > 0 || !jobs_are_good)))
}
