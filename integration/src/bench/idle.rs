//! Measures the CPU time and wakeups of idle sentinels. All clusters are sampled over the same period.

use anyhow::Result;
use serde::Serialize;

use super::queries::{cpu_ns, wakeup_count};
use super::stats::percentile;
use crate::harness::time::pause_ms;

const SAMPLES: usize = 5;
/// One period of `INFO`.
const SAMPLE_S: u32 = 10;

/// The cost per sentinel: the mean over a cluster, then the median over the samples.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Idle {
    /// Milliseconds of CPU a second.
    pub cpu_ms: f64,
    /// Thread wakeups per second.
    pub wakeups: f64,
}

/// Measures each cluster, given as a list of process IDs.
pub fn measure(clusters: &[Vec<u32>]) -> Result<Vec<Idle>> {
    let mut readings = vec![Vec::new(); clusters.len()];
    for _ in 0..=SAMPLES {
        pause_ms(1_000 * u64::from(SAMPLE_S));
        for (pids, readings) in clusters.iter().zip(&mut readings) {
            let mean = |read: fn(u32) -> Result<u64>| -> Result<f64> {
                Ok(pids.iter().map(|pid| read(*pid)).sum::<Result<u64>>()? as f64 / pids.len() as f64)
            };
            readings.push([mean(cpu_ns)? / 1e6, mean(wakeup_count)?]);
        }
    }
    let idle = |readings: &Vec<[f64; 2]>| {
        let rate = |at: usize| {
            let samples: Vec<f64> = readings
                .windows(2)
                .map(|pair| pair[1][at] - pair[0][at])
                .collect();
            percentile(&samples, 50) / f64::from(SAMPLE_S)
        };
        Idle {
            cpu_ms: rate(0),
            wakeups: rate(1),
        }
    };
    Ok(readings.iter().map(idle).collect())
}
