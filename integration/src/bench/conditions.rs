//! Measures failover times under each network and disk condition, with the implementations taking turns.

use serde::Serialize;

use super::stats::percentile;
use crate::harness::conditions::Conditions;
use crate::harness::sentinel::Program;
use crate::parity::{Persistence, Setup, Timing, time_failovers};

/// The runs of one implementation under one condition.
#[derive(Debug, Serialize)]
pub struct Row {
    /// The conditions, in command-line syntax.
    pub conditions: String,
    /// The implementation.
    pub program: String,
    /// The runs in which all three failovers worked.
    pub runs: Vec<Timing>,
    /// The number of runs that failed.
    pub failed_runs: usize,
}

/// Measures each program `runs` times. Conditions other than `none` raise `down_after_ms` to 5 s.
#[must_use]
pub fn measure(
    conditions: Conditions,
    down_after_ms: u64,
    programs: &[(&str, &Program)],
    runs: usize,
) -> Vec<Row> {
    let setup = Setup {
        server: None,
        persistence: Persistence::Rdb,
        has_names: false,
        down_after_ms: Some(down_after_ms),
        has_crash_detection: false,
        conditions: Conditions::NONE,
        chart: None,
    };
    let row = |(name, _): &(&str, _)| Row {
        conditions: conditions.to_string(),
        program: (*name).to_owned(),
        runs: Vec::new(),
        failed_runs: 0,
    };
    let mut rows: Vec<Row> = programs.iter().map(row).collect();
    for round in 1..=runs {
        for ((name, program), row) in programs.iter().zip(&mut rows) {
            match time_failovers(setup.under(conditions), program) {
                Ok(timing) => {
                    eprintln!("{conditions}, round {round}/{runs}: {name}: {timing:.0?}");
                    row.runs.push(timing);
                }
                Err(why) => {
                    eprintln!("{conditions}, round {round}/{runs}: {name} failed: {why:?}");
                    row.failed_runs += 1;
                }
            }
        }
    }
    rows
}

/// Prints the medians as a Markdown table.
pub fn print(rows: &[Row]) {
    if rows.is_empty() {
        return;
    }
    println!("\nMedian milliseconds until every sentinel names the new master\n");
    println!(
        "| Conditions | Program | From ODOWN | Crash | Crash with the leader | Planned | Writes lost, planned | Failed runs |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    for row in rows {
        let median =
            |part: fn(&Timing) -> f64| percentile(&row.runs.iter().map(part).collect::<Vec<_>>(), 50);
        println!(
            "| {} | {} | {:.0} | {:.0} | {:.0} | {:.0} | {} | {} |",
            row.conditions,
            row.program,
            median(|run| run.odown),
            median(|run| run.crash),
            median(|run| run.crash_with_leader),
            median(|run| run.planned),
            row.runs.iter().map(|run| run.planned_lost).sum::<usize>(),
            row.failed_runs
        );
    }
}
