//! The simulator's command line. Exits with 1 if a history fails or required coverage is missing, and with 2 on a bad argument.

use std::process::ExitCode;

mod data;

use simulator::{AnyMutant, Script, Summary, first_caught, kind_of, run, run_many, shrink};

const USAGE: &str = "\
usage: sim [--data] [--from SEED] [--histories N] [--threads N]   many histories, and what they broke
       sim [--data] --seed N [--trace] [--without 1,2]            one; without --trace, the events it fails without
       sim --script FILE [--trace] [--mutant NAME]                a scenario of integration/scripts, as it goes now
       sim --members-script FILE [--trace] [--mutant NAME]        the same for integration/scripts/members
       sim [--data] --known-mutants                               each mutation, in a history that detects it
       sim [--data] --mutants LIMIT [--mutant NAME]               the same, looked for from the beginning
       sim [--data] --mutants LIMIT --stale                       ... only those that are not noticed there any more

  --data                  the world of data and failovers, not that of members
  --invariants all|A,B    with --data: what is checked (default: all)
  --variations N          with --data --seed or --script: the same faults at other times, N times
  --variation K           ... one of those
  --data-grace MS         with --data: this data-grace instead of the default
  --mutant NAME           disables one rule, in one history or in many";

#[derive(Default)]
struct Arguments {
    seed: Option<u64>,
    from: u64,
    histories: u64,
    threads: u64,
    trace: bool,
    variation: u64,
    data_grace: Option<u64>,
    durability: simulator::data::Durability,
    has_safeguard: bool,
    variations: Option<u64>,
    /// The indexes of the scheduled events to omit.
    without: Vec<usize>,
    mutant: Option<AnyMutant>,
    /// The number of seeds to search for each mutation.
    mutants: Option<u64>,
    /// The path of a failover scenario.
    script: Option<String>,
    members_script: Option<String>,
    known: bool,
    stale: bool,
    /// Simulate failovers and data instead of membership.
    data: bool,
    invariants: Option<String>,
    data_mutant: Option<String>,
    help: bool,
}

fn arguments() -> Result<Arguments, String> {
    let mut parsed = Arguments {
        from: 1,
        histories: 1_500,
        threads: 2,
        ..Arguments::default()
    };
    let mut given = std::env::args().skip(1);
    while let Some(argument) = given.next() {
        let mut value = || given.next().ok_or(format!("{argument} needs a value"));
        let number = |text: String| text.parse::<u64>().map_err(|e| format!("{text}: {e}"));
        match argument.as_str() {
            "--seed" => parsed.seed = Some(number(value()?)?),
            "--from" => parsed.from = number(value()?)?,
            "--histories" => parsed.histories = number(value()?)?,
            "--threads" => parsed.threads = number(value()?)?,
            "--known-mutants" => parsed.known = true,
            "--sync" => parsed.durability = simulator::data::Durability::Sync,
            "--safeguard" => parsed.has_safeguard = true,
            "--sync-control" => parsed.durability = simulator::data::Durability::Control,
            "--stale" => parsed.stale = true,
            "--data-grace" => parsed.data_grace = Some(number(value()?)?),
            "--variation" => parsed.variation = number(value()?)?,
            "--variations" => parsed.variations = Some(number(value()?)?),
            "--trace" => parsed.trace = true,
            "--without" => {
                let list = value()?;
                let numbers = list
                    .split(',')
                    .map(|n| n.parse().map_err(|e| format!("{n}: {e}")));
                parsed.without = numbers.collect::<Result<_, _>>()?;
            }
            "--script" => parsed.script = Some(value()?),
            "--members-script" => parsed.members_script = Some(value()?),
            "--data" => parsed.data = true,
            "--invariants" => parsed.invariants = Some(value()?),
            "--mutant" if parsed.data || parsed.script.is_some() => parsed.data_mutant = Some(value()?),
            "--mutant" => {
                let name = value()?;
                parsed.mutant = Some(AnyMutant::named(&name).ok_or(format!("no mutant {name}"))?);
            }
            "--mutants" => parsed.mutants = Some(number(value()?)?),
            "--help" | "-h" => parsed.help = true,
            _ => return Err(format!("unknown argument {argument}\n{USAGE}")),
        }
    }
    Ok(parsed)
}

fn main() -> ExitCode {
    let arguments = match arguments() {
        Ok(arguments) => arguments,
        Err(why) => {
            eprintln!("{why}");
            return ExitCode::from(2);
        }
    };
    let good = if arguments.help {
        println!("{USAGE}");
        true
    } else if let Some(file) = &arguments.script {
        data::script(file, &arguments)
    } else if let Some(file) = &arguments.members_script {
        members_script(file, &arguments)
    } else if arguments.data {
        data::data(&arguments)
    } else if let Some(seed) = arguments.seed {
        run_seed(seed, &arguments)
    } else if let Some(limit) = arguments.mutants {
        mutants(limit, &arguments)
    } else if arguments.known {
        known_mutants()
    } else {
        run_batch(&arguments)
    };
    if good {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn run_seed(seed: u64, arguments: &Arguments) -> bool {
    let history = run(seed, &arguments.without, arguments.mutant, arguments.trace);
    println!(
        "digest {:016x}, {} virtual ms",
        history.digest, history.virtual_ms
    );
    let Some(failure) = history.failure else {
        return true;
    };
    println!("seed {seed}: {}", failure.message);
    let shrinks = arguments.without.is_empty() && !arguments.trace;
    let shrunk = shrinks.then(|| shrink(seed, arguments.mutant)).flatten();
    if let Some((without, remaining)) = shrunk {
        println!(
            "{remaining} events are enough: --seed {seed}{}",
            without_option(&without)
        );
    }
    false
}

fn mutants(limit: u64, arguments: &Arguments) -> bool {
    let mut all_detected = true;
    for (name, mutant) in AnyMutant::all() {
        if arguments.mutant.is_some_and(|only| only != mutant)
            || arguments.stale && caught_by_script(name, mutant).is_ok()
        {
            continue;
        }
        match first_caught(arguments.from..arguments.from + limit, mutant) {
            Some(failure) => println!(
                "{name:22} {:6}  {}",
                failure.seed + 1 - arguments.from,
                failure.message.lines().next().unwrap_or_default()
            ),
            None => {
                println!("{name:22}   none in {limit}");
                all_detected = false;
            }
        }
    }
    all_detected
}

fn caught_by_script(name: &str, mutant: AnyMutant) -> Result<(u64, String), String> {
    AnyMutant::script(name)?
        .catches(mutant)
        .ok_or("NOT NOTICED".to_owned())
}

/// Plays each mutation's script.
fn known_mutants() -> bool {
    let mut all_detected = true;
    for (name, mutant) in AnyMutant::all() {
        let caught = caught_by_script(name, mutant);
        all_detected &= caught.is_ok();
        let (variation, what) = caught.unwrap_or_else(|why| (0, why));
        println!(
            "{name:22} {variation:6}  {}",
            what.lines().next().unwrap_or_default()
        );
    }
    all_detected
}

/// Plays a membership scenario; `false` if it cannot be read or fails.
fn members_script(file: &str, arguments: &Arguments) -> bool {
    let text = std::fs::read_to_string(file).map_err(|error| error.to_string());
    let script: Script = match text.and_then(|text| text.parse()) {
        Ok(script) => script,
        Err(why) => {
            eprintln!("{file}: {why}");
            return false;
        }
    };
    let (first, count) = (arguments.variation.max(1), arguments.variations.unwrap_or(1));
    let mut broken = 0;
    for variation in first..first + count {
        if let Some(what) = script.play(variation, arguments.mutant, arguments.trace) {
            println!("--variation {variation}: {what}");
            broken += 1;
        }
    }
    println!("{count} variations, {broken} broken");
    broken == 0
}

fn run_batch(arguments: &Arguments) -> bool {
    let seeds = arguments.from..arguments.from + arguments.histories;
    let sum = run_many(seeds, arguments.threads, arguments.mutant);
    for (what, count) in sum.coverage.iter() {
        println!("{what:45} {count}");
    }
    print_times(&sum);
    let missing =
        match (simulator::evictions::EVICTION_SEEDS..simulator::SLOW_SEEDS).contains(&arguments.from) {
            true => sum.coverage.missing_in_evictions(arguments.histories),
            false => sum.coverage.missing(arguments.histories),
        };
    for what in &missing {
        println!("MISSING {what}");
    }
    let mut shown: Vec<String> = Vec::new();
    for failure in &sum.failures {
        let kind = kind_of(&failure.message);
        let same = shown.iter().filter(|known| **known == kind).count();
        if same < 3 {
            println!("seed {}: {}", failure.seed, failure.message);
            println!(
                "  cargo run --release -p simulator -- --seed {} --trace",
                failure.seed
            );
        }
        shown.push(kind);
    }
    println!("{} histories, {} broken", sum.histories, sum.failed);
    sum.failed == 0 && missing.is_empty()
}

fn print_times(sum: &Summary) {
    let rows = [
        ("clean start, peer lines", &sum.starts_with_peers),
        ("clean start, no lines", &sum.starts_without_peers),
        ("after healing", &sum.healing),
    ];
    for (what, times) in rows {
        if let Some((median, p99, longest)) = times.quantiles() {
            println!("{what}: median {median} ms, 99 of 100 within {p99} ms, longest {longest} ms");
        }
    }
}

/// The `--without` option that omits these events, with a leading space.
fn without_option(events: &[usize]) -> String {
    let list: Vec<String> = events.iter().map(ToString::to_string).collect();
    match list.is_empty() {
        true => String::new(),
        false => format!(" --without {}", list.join(",")),
    }
}
