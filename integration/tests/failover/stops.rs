//! Tests the precision of `down-after-milliseconds`: a master that is frozen for less is kept, and one that is frozen for 20%
//! longer is replaced. `make soak` runs each case a hundred times, and adds short timeouts that need an idle machine.
//! The disk must be idle too: a failover that commits after the master resumes is aborted, which shows as
//! `-failover-abort-not-elected` in the events of the failed round.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::time::{ms_since, now, pause, pause_ms};
use integration::harness::{Cluster, ClusterOptions, runs, scenario};

/// Returns the length of the freeze, in milliseconds, for each round with the wrong outcome.
fn wrong_rounds(cluster: &mut Cluster, down_after_ms: u64, percent: f64, rounds: u64) -> Result<Vec<f64>> {
    let mut wrong = Vec::new();
    let mut events = cluster.events()?;
    for round in 0..rounds {
        cluster.wait_ready()?;
        events.clear();
        // Vary the phase relative to the probes.
        pause_ms(round * 37 % (down_after_ms / 6));
        let master = cluster.master_port()?;
        let process = cluster.server_at_mut(master)?.process()?;
        let since = now();
        process.freeze()?;
        let length = Duration::from_millis(down_after_ms).mul_f64(percent / 100.0);
        pause(length.saturating_sub(now().saturating_duration_since(since)));
        process.thaw()?;
        let stopped_ms = ms_since(since);
        // Long enough for a failover that has begun to become visible.
        pause_ms(300);
        cluster.wait_ready()?;
        if (cluster.master_port()? != master) != (percent > 100.0) {
            println!("round {round}, since the stop:\n{}", events.describe(since));
            wrong.push(stopped_ms);
        }
    }
    println!(
        "{percent} % of {down_after_ms} ms: {} of {rounds} wrong {wrong:.0?}",
        wrong.len()
    );
    Ok(wrong)
}

/// The length of a freeze that must cause a failover, in per cent of down-after. `make test-all` allows for a busy machine.
fn failover_percent() -> f64 {
    if std::env::var_os("SENTINEL_TEST_SOAK").is_some() {
        120.0
    } else {
        160.0
    }
}

fn check_freezes(name: &str, down_after_ms: u64, percents: &[f64]) {
    let rounds = runs(1, 100) as u64;
    scenario(name, ClusterOptions::down_after(down_after_ms), |cluster| {
        let mut wrong = Vec::new();
        for percent in percents {
            wrong.extend(wrong_rounds(cluster, down_after_ms, *percent, rounds)?);
        }
        ensure!(wrong.is_empty(), "stopped for {wrong:.0?} ms");
        Ok(())
    });
}

mod needs_idle_machine {
    use super::*;

    #[test]
    #[ignore = "make soak"]
    fn stops_within_200_ms_are_left_alone() {
        check_freezes("stops_within_200_ms_are_left_alone", 200, &[60.0, 90.0]);
    }

    #[test]
    #[ignore = "make soak"]
    fn stops_beyond_200_ms_are_failed_over() {
        check_freezes("stops_beyond_200_ms_are_failed_over", 200, &[failover_percent()]);
    }

    #[test]
    #[ignore = "make soak"]
    fn stops_within_1_s_are_left_alone() {
        check_freezes("stops_within_1_s_are_left_alone", 1_000, &[60.0, 90.0]);
    }

    #[test]
    #[ignore = "make soak"]
    fn stops_beyond_1_s_are_failed_over() {
        check_freezes("stops_beyond_1_s_are_failed_over", 1_000, &[failover_percent()]);
    }

    #[test]
    fn stops_within_2_s_are_left_alone() {
        check_freezes("stops_within_2_s_are_left_alone", 2_000, &[60.0, 90.0]);
    }

    #[test]
    fn stops_beyond_2_s_are_failed_over() {
        check_freezes("stops_beyond_2_s_are_failed_over", 2_000, &[failover_percent()]);
    }

    /// A request waits for two turns of the server's event loop, which take 70 % of down-after.
    #[test]
    fn a_master_that_runs_one_slow_command_after_another_is_not_down() {
        let name = "a_master_that_runs_one_slow_command_after_another_is_not_down";
        scenario(name, ClusterOptions::down_after(5_000), |cluster| {
            cluster.wait_ready()?;
            let (master, mut events) = (cluster.master_port()?, cluster.events()?);
            let mut client = cluster.server_at(master)?.client()?;
            client.set_read_timeout(Some(Duration::from_secs(30)))?;
            let (slow, since) = (["DEBUG", "SLEEP", "1.75"], now());
            client.send(&slow)?;
            for _ in 0..7 {
                // The next command arrives while this one runs.
                pause_ms(500);
                client.send(&slow)?;
                ensure!(client.read()?.is_ok());
            }
            ensure!(client.read()?.is_ok());
            let down = events.first(|event| event.name == "+sdown" && event.payload.starts_with("master"));
            ensure!(down.is_none(), "{}", events.describe(since));
            ensure!(cluster.master_port()? == master);
            Ok(())
        });
    }
}
