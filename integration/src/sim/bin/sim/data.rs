//! Histories of data and failovers (`--data`): `--seed N [--trace] [--without 1,2]`, `--histories N`, `--mutants LIMIT`, with
//! `--invariants a,b` for some of what must hold.

use simulator::data::{
    DataMutant, Failure, InvariantKind, Many, Options, Scenario, first_noticed, noticed_where_known, run,
    run_many, shrink,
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
    })
}

/// Plays a scenario, maybe with a rule out of force; `false` if it cannot be read or breaks an invariant.
pub(super) fn script(file: &str, arguments: &Arguments) -> bool {
    let text = std::fs::read_to_string(file).map_err(|e| e.to_string());
    let scenario = match text.and_then(|text| Scenario::parse(&text)) {
        Ok(scenario) => scenario,
        Err(why) => {
            eprintln!("{file}: {why}");
            return false;
        }
    };
    let mutant = match options(arguments) {
        Ok(options) => options.mutant,
        Err(why) => {
            eprintln!("{why}");
            return false;
        }
    };
    let (transcript, broken) = scenario.play(mutant, arguments.trace);
    print!("{transcript}");
    for (_, what) in &broken {
        println!("{what}");
    }
    broken.is_empty()
}

pub(super) fn data(arguments: &Arguments) -> bool {
    let options = match options(arguments) {
        Ok(options) => options,
        Err(why) => {
            eprintln!("{why}");
            return false;
        }
    };
    if let Some(seed) = arguments.seed {
        one(seed, arguments, &options)
    } else if let Some(limit) = arguments.mutants {
        mutants(limit, arguments)
    } else if arguments.known {
        known_mutants()
    } else {
        many(arguments, &options)
    }
}

fn one(seed: u64, arguments: &Arguments, options: &Options) -> bool {
    let history = run(seed, &arguments.without, options);
    println!(
        "digest {:016x}, {} virtual ms",
        history.digest, history.virtual_ms
    );
    for Failure { kind, what, .. } in &history.failures {
        println!("seed {seed}: {what}");
        if arguments.without.is_empty() && !arguments.trace {
            let (without, left) = shrink(seed, *kind, options);
            println!(
                "  {left} events are enough: --data --seed {seed} --invariants {} --trace{}",
                kind.name(),
                super::without_option(&without)
            );
        }
    }
    history.failures.is_empty()
}

fn many(arguments: &Arguments, options: &Options) -> bool {
    let seeds = arguments.from..arguments.from + arguments.histories;
    let sum = run_many(seeds, arguments.threads, options);
    for (what, count) in sum.coverage.iter() {
        println!("{what:45} {count}");
    }
    let missing = sum.coverage.missing(arguments.histories);
    for what in &missing {
        println!("MISSING {what}");
    }
    print_broken(&sum);
    println!(
        "{} histories, {} virtual s, {} broken, digest {:016x}",
        sum.histories,
        sum.virtual_ms / 1_000,
        sum.broken.values().sum::<u64>(),
        sum.digest
    );
    sum.broken.is_empty() && missing.is_empty()
}

fn print_broken(sum: &Many) {
    for (kind, count) in &sum.broken {
        println!("BROKEN {:30} in {count} histories", kind.name());
        for failure in sum.failures.iter().filter(|failure| failure.kind == *kind) {
            println!("  seed {}: {}", failure.seed, failure.what);
        }
    }
}

fn mutants(limit: u64, arguments: &Arguments) -> bool {
    let asked = |name: &str| arguments.data_mutant.as_deref().is_none_or(|only| only == name);
    let kinds = options(arguments)
        .map(|options| options.kinds)
        .unwrap_or_default();
    let mut all = true;
    for (name, mutant) in DataMutant::all().filter(|(name, _)| asked(name)) {
        let kinds = if kinds.is_empty() {
            mutant.noticed_by()
        } else {
            &kinds
        };
        if arguments.stale && noticed_where_known(mutant).is_some() {
            continue;
        }
        let Some(first) = first_noticed(arguments.from..arguments.from + limit, mutant, kinds) else {
            println!("{name:22}   none in {limit}");
            all = false;
            continue;
        };
        let median = median_search(arguments.from, first.seed, limit, mutant, kinds);
        let median = median.map_or(format!("over {limit}"), |seeds| seeds.to_string());
        println!("{name:22} {:6}  median {median:9}  {}", first.seed, first.what);
    }
    all
}

/// How many seeds it takes to notice it: the median of five searches, each from where the last one ended. `None` = more than `limit`.
fn median_search(
    from: u64,
    first: u64,
    limit: u64,
    mutant: DataMutant,
    kinds: &[InvariantKind],
) -> Option<u64> {
    let (mut took, mut next) = (vec![first + 1 - from], first + 1);
    for _ in 1..5 {
        let found = first_noticed(next..next + limit, mutant, kinds);
        let seeds = found.map(|failure| failure.seed + 1 - next);
        took.extend(seeds);
        next += seeds.unwrap_or(limit);
    }
    took.sort_unstable();
    took.get(2).copied()
}

/// Each where it was noticed before.
fn known_mutants() -> bool {
    let mut all = true;
    for (name, mutant) in DataMutant::all() {
        let Some(known) = mutant.known() else { continue };
        let what = noticed_where_known(mutant);
        all &= what.is_some();
        println!(
            "{name:22} {known:>6}  {}",
            what.as_deref().unwrap_or("NOT NOTICED")
        );
    }
    all
}
