//! Tabulates client outages for each kind of master failure and each timeout setting.

use anyhow::{Result, anyhow};
use serde::Serialize;

use super::budgets::Budgets;
use super::stats::percentile;
use crate::harness::sentinel::Program;
use crate::harness::time::pause_ms;
use crate::parity::outage::{Contender, Death};

const DEATHS: [Death; 3] = [Death::Process, Death::Container, Death::Host];
/// Each entry: whether it runs `sentinel-node`, `down-after-milliseconds`, and `crash-down-after-milliseconds`.
/// The budgets compare the first two entries.
const CONTENDERS: [(bool, u64, u64); 6] = [
    (false, 30_000, 0),
    (true, 30_000, 100),
    (true, 30_000, 0),
    (false, 5_000, 0),
    (true, 5_000, 100),
    (false, 100, 0),
];
/// The runs of one sample mostly wait, so they run concurrently and start this far apart.
const STAGGER_MS: u64 = 2_000;

/// One implementation with its timeouts.
#[derive(Debug, Serialize)]
pub struct Row {
    is_ours: bool,
    down_after_ms: u64,
    crash_down_after_ms: u64,
    /// The samples for a process, a container and a host.
    outages_ms: [Vec<f64>; 3],
    survives_stall: bool,
}

fn side_by_side<T: Send>(ours: &Program, work: impl Fn(Contender) -> Result<T> + Sync) -> Result<Vec<T>> {
    std::thread::scope(|scope| {
        let threads = CONTENDERS.map(|(is_ours, down_after_ms, crash_down_after_ms)| {
            let (program, work) = (if is_ours { ours.clone() } else { Program::Stock }, &work);
            pause_ms(STAGGER_MS);
            scope.spawn(move || {
                work(Contender {
                    program,
                    down_after_ms,
                    crash_down_after_ms,
                })
            })
        });
        threads
            .into_iter()
            .map(|thread| thread.join().map_err(|_| anyhow!("a run panicked"))?)
            .collect()
    })
}

/// Takes `runs` samples of each cell.
pub fn measure(ours: &Program, runs: usize) -> Result<Vec<Row>> {
    let row = |((is_ours, down_after_ms, crash_down_after_ms), survives_stall)| Row {
        is_ours,
        down_after_ms,
        crash_down_after_ms,
        outages_ms: Default::default(),
        survives_stall,
    };
    let stalls = side_by_side(ours, |contender| contender.survives_stall())?;
    let mut rows: Vec<Row> = CONTENDERS.into_iter().zip(stalls).map(row).collect();
    for round in 1..=runs {
        for (column, death) in DEATHS.into_iter().enumerate() {
            let samples = side_by_side(ours, |contender| contender.outage_ms(death))?;
            eprintln!("round {round}/{runs}: {death:?}: {samples:.0?} ms");
            rows.iter_mut()
                .zip(samples)
                .for_each(|(row, ms)| row.outages_ms[column].push(ms));
        }
    }
    Ok(rows)
}

/// Prints the medians as a Markdown table, and adds their budgets.
pub fn report(rows: &[Row], budgets: &mut Budgets) {
    let [stock, ours, ..] = rows else { return };
    let medians = |row: &Row| {
        row.outages_ms
            .each_ref()
            .map(|samples| percentile(samples, 50) / 1_000.0)
    };
    println!("\nMedian seconds from the master's death to the first write\n");
    println!(
        "| Sentinel | `down-after` | `crash-down-after` | Process | Container | Host | Survives a stall of 3 s |"
    );
    println!("|---|---|---|---|---|---|---|");
    for row in rows {
        let [process, container, host] = medians(row);
        println!(
            "| {} | {} | {} | {process:.2} | {container:.2} | {host:.2} | {} |",
            if row.is_ours { "This" } else { "Redis Sentinel" },
            row.down_after_ms,
            row.crash_down_after_ms,
            if row.survives_stall { "yes" } else { "no" }
        );
    }
    budgets.judge(
        "Death of the process to the first write, s",
        medians(ours)[0],
        medians(stock)[0],
        0.01,
    );
    budgets.judge(
        "The same when its address vanishes, s",
        medians(ours)[1],
        medians(stock)[1],
        0.02,
    );
}
