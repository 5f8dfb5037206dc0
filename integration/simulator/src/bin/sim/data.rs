//! The `--data` mode of `sim`, which simulates failovers and data. It takes `--seed N [--trace] [--without 1,2]`,
//! `--histories N` or `--mutants LIMIT`. `--invariants a,b` restricts what is checked.

use simulator::data::{
    DataMutant, Durability, Failure, InvariantKind, Options, Scenario, Summary, detect_in_known_case,
    first_detected, median_seeds, run, run_many, shrink,
};

use super::Arguments;

fn options(arguments: &Arguments) -> Result<Options, String> {
    let kinds: Vec<InvariantKind> = match arguments.invariants.as_deref() {
        None => Vec::new(),
        Some("all") => InvariantKind::ALL.iter().map(|(_, kind)| *kind).collect(),
        Some(names) => names
            .split(',')
            .map(|name| InvariantKind::named(name).ok_or(format!("no invariant {name}")))
            .collect::<Result<_, _>>()?,
    };
    let mutant = match arguments.data_mutant.as_deref() {
        None => None,
        Some(name) => Some(DataMutant::named(name).ok_or(format!("no mutant {name}"))?),
    };
    Ok(Options {
        kinds,
        mutant,
        trace: arguments.trace,
        variation: arguments.variation,
        data_grace: arguments.data_grace,
        durability: arguments.durability,
        has_safeguard: arguments.has_safeguard,
    })
}

/// Plays a scenario, optionally with a mutation. Returns `false` if it cannot be read or violates an invariant.
pub(super) fn script(file: &str, arguments: &Arguments) -> bool {
    let text = std::fs::read_to_string(file).map_err(|e| e.to_string());
    let scenario = match text.and_then(|text| Scenario::parse(&text)) {
        Ok(scenario) => scenario,
        Err(why) => {
            eprintln!("{file}: {why}");
            return false;
        }
    };
    let options = match options(arguments) {
        Ok(options) => options,
        Err(why) => {
            eprintln!("{why}");
            return false;
        }
    };
    if let Some(count) = arguments.variations {
        return variations(count, &options, |options| scenario.play(options).1);
    }
    let (transcript, broken) = scenario.play(&options);
    print!("{transcript}");
    for failure in &broken {
        println!("{}", failure.message);
    }
    broken.is_empty()
}

/// Runs `count` variations of a history or scenario, and prints those that fail.
fn variations(count: u64, options: &Options, play: impl Fn(&Options) -> Vec<Failure>) -> bool {
    let mut broken = 0;
    for variation in 1..=count {
        let failures = play(&Options {
            variation,
            ..options.clone()
        });
        for failure in &failures {
            println!("--variation {variation}: {}", failure.message);
        }
        broken += u64::from(!failures.is_empty());
    }
    println!("{count} variations, {broken} broken");
    broken == 0
}

/// Returns whether every check passed, as do the functions that it calls.
pub(super) fn data(arguments: &Arguments) -> bool {
    let options = match options(arguments) {
        Ok(options) => options,
        Err(why) => {
            eprintln!("{why}");
            return false;
        }
    };
    if let Some((seed, count)) = arguments.seed.zip(arguments.variations) {
        variations(count, &options, |options| {
            run(seed, &arguments.without, options).failures
        })
    } else if let Some(seed) = arguments.seed {
        run_seed(seed, arguments, &options)
    } else if let Some(limit) = arguments.mutants {
        mutants(limit, arguments)
    } else if arguments.known {
        known_mutants()
    } else {
        run_batch(arguments, &options)
    }
}

fn run_seed(seed: u64, arguments: &Arguments, options: &Options) -> bool {
    let history = run(seed, &arguments.without, options);
    println!(
        "digest {:016x}, {} virtual ms",
        history.digest, history.virtual_ms
    );
    println!("{}", history.outcomes);
    for Failure { kind, message, .. } in &history.failures {
        println!("seed {seed}: {message}");
        if arguments.without.is_empty() && !arguments.trace {
            let (without, remaining) = shrink(seed, *kind, options);
            println!(
                "  {remaining} events are enough: --data{} --seed {seed} --variation {} --invariants {} --trace{}",
                match options.durability {
                    Durability::Async if options.has_safeguard => " --safeguard",
                    Durability::Sync if options.has_safeguard => " --sync --safeguard",
                    Durability::Async => "",
                    Durability::Sync => " --sync",
                    Durability::Control => " --sync-control",
                },
                options.variation,
                kind.name(),
                super::without_option(&without)
            );
        }
    }
    history.failures.is_empty()
}

fn run_batch(arguments: &Arguments, options: &Options) -> bool {
    let seeds = arguments.from..arguments.from + arguments.histories;
    let sum = run_many(seeds, arguments.threads, options);
    for (what, count) in sum.coverage.iter() {
        println!("{what:45} {count}");
    }
    // The expected coverage includes faults that `sync` rules out.
    let missing = match options.durability {
        Durability::Async if !options.has_safeguard => sum.coverage.missing(arguments.histories),
        _ => Vec::new(),
    };
    for what in &missing {
        println!("MISSING {what}");
    }
    print_broken(&sum);
    let is_default =
        options.durability == Durability::Async && options.data_grace.is_none() && !options.has_safeguard;
    let excess = sum.check_loss(arguments.from).err().filter(|_| is_default);
    if let Some(excess) = &excess {
        println!("BROKEN {excess}");
    }
    println!("{}", sum.outcomes);
    println!(
        "{} histories, {} virtual s, {} broken, digest {:016x}",
        sum.histories,
        sum.virtual_ms / 1_000,
        sum.broken.values().sum::<u64>(),
        sum.digest
    );
    sum.broken.is_empty() && missing.is_empty() && excess.is_none()
}

fn print_broken(sum: &Summary) {
    for (kind, count) in &sum.broken {
        println!("BROKEN {:30} in {count} histories", kind.name());
        for failure in sum.failures.iter().filter(|failure| failure.kind == *kind) {
            println!("  seed {}: {}", failure.seed, failure.message);
        }
    }
}

fn mutants(limit: u64, arguments: &Arguments) -> bool {
    let asked = |name: &str| arguments.data_mutant.as_deref().is_none_or(|only| only == name);
    let kinds = options(arguments)
        .map(|options| options.kinds)
        .unwrap_or_default();
    let mut all_detected = true;
    for (name, mutant) in DataMutant::all().filter(|(name, _)| asked(name)) {
        let kinds = if kinds.is_empty() {
            mutant.detected_by()
        } else {
            &kinds
        };
        if arguments.stale && detect_in_known_case(mutant).is_some() {
            continue;
        }
        let Some(first) = first_detected(arguments.from..arguments.from + limit, mutant, kinds) else {
            println!("{name:22}   none in {limit}");
            all_detected = false;
            continue;
        };
        let median = median_seeds(arguments.from, limit, mutant, kinds);
        let median = median.map_or(format!("over {limit}"), |seeds| seeds.to_string());
        println!("{name:22} {:6}  median {median:9}  {}", first.seed, first.message);
    }
    all_detected
}

/// Runs each mutation on its known seed or scenario, and prints the median number of variations needed to detect it.
fn known_mutants() -> bool {
    let mut all_detected = true;
    for (name, mutant) in DataMutant::all() {
        let Some(known) = mutant.known_case() else {
            continue;
        };
        let noticed = detect_in_known_case(mutant);
        all_detected &= noticed.is_some();
        let verdict = noticed.map_or("NOT NOTICED".to_owned(), |(median, what)| {
            format!("median {median:2}  {what}")
        });
        println!("{name:22} {known:>6}  {verdict}");
    }
    all_detected
}
