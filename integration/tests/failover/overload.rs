//! Sentinels that are short of CPU must not mark a healthy master as down, and must still replace a dead one.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::bench::scale::{CpuContention, fail_over_under_load};
use integration::harness::http::get;
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_since, now, pause_ms};
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, latency, scenario};

const DOWN_AFTER_MS: u64 = 2_000;
const TIMEOUT: Duration = Duration::from_secs(40);

/// Lets the sentinels run for a sixth of the time, as a CPU limit does, until `is_done`.
fn starve(cluster: &mut Cluster, what: &str, is_done: impl Fn(&Cluster) -> Result<bool>) -> Result<()> {
    wait_for(what, TIMEOUT, || {
        cluster
            .nodes
            .iter_mut()
            .try_for_each(|node| node.process()?.freeze())?;
        pause_ms(125);
        cluster
            .nodes
            .iter_mut()
            .try_for_each(|node| node.process()?.thaw())?;
        pause_ms(25);
        ensure!(is_done(cluster)?, "not yet");
        Ok(())
    })
}

fn all_logged(cluster: &Cluster, event: &str) -> Result<bool> {
    let counts = cluster.nodes.iter().map(|node| node.log_count(event));
    Ok(counts.collect::<Result<Vec<_>>>()?.iter().all(|count| *count > 0))
}

mod needs_idle_machine {
    use super::*;

    #[test]
    fn beside_busy_loops_no_healthy_master_is_replaced_and_a_dead_one_is() {
        let is_soak = std::env::var_os("SENTINEL_TEST_SOAK").is_some();
        let plan = CpuContention {
            masters: if is_soak { 100 } else { 20 },
            down_after_ms: DOWN_AFTER_MS,
            // Sized for two CPUs.
            hogs: 3,
            length: Duration::from_secs(if is_soak { 600 } else { 10 }),
            timeout: Duration::from_secs(60),
        };
        let replaced_ms =
            fail_over_under_load(Path::new(env!("CARGO_BIN_EXE_bench-scale")), 90, &plan).unwrap();
        latency::check(
            "failover beside busy loops",
            replaced_ms,
            (DOWN_AFTER_MS + 2_000) as f64,
        )
        .unwrap();
    }

    /// 60 masters exceed the limit of concurrent failovers, and are enough to count as a mass outage.
    #[test]
    fn masters_that_all_die_at_once_are_all_replaced_once() {
        let dir = tempfile::tempdir().unwrap();
        let report = dir.path().join("report.json");
        let status = Command::new(env!("CARGO_BIN_EXE_bench-scale"))
            .args("--only ours --masters 60 --deaths all --rest 1 --patience 60 --json".split(' '))
            .arg(&report)
            .status()
            .unwrap();
        assert!(status.success(), "{status}");
        let report: serde_json::Value = serde_json::from_slice(&std::fs::read(report).unwrap()).unwrap();
        let all = &report[0]["deaths"]["all"];
        assert!(
            all["masters"] == 60 && all["left"] == 0 && all["needless"] == 0,
            "{report}"
        );
    }

    #[test]
    fn a_starved_sentinel_says_so_and_replaces_a_dead_master() {
        scenario(
            "a_starved_sentinel_says_so_and_replaces_a_dead_master",
            ClusterOptions::down_after(DOWN_AFTER_MS),
            |cluster| {
                cluster.wait_ready()?;
                let master = cluster.master_port()?;
                starve(cluster, "+overload", |cluster| all_logged(cluster, "+overload"))?;
                ensure!(cluster.master_port()? == master, "a healthy master was replaced");
                let admin = cluster.node(0)?.admin_port();
                let (_, metrics) = get(admin, "/metrics")?;
                ensure!(metrics.contains("\nsentinel_overloaded 1"), "{metrics}");
                let (_, why) = get(admin, &format!("/v1/masters/{GROUP}/why"))?;
                ensure!(why.contains("too little CPU"), "{why}");

                let since = now();
                cluster.server_at_mut(master)?.process()?.kill9()?;
                starve(cluster, "a switch", |cluster| {
                    all_logged(cluster, "+switch-master")
                })?;
                let replaced_ms = ms_since(since);
                latency::check(
                    "failover with a sixth of the CPU",
                    replaced_ms,
                    2.0 * DOWN_AFTER_MS as f64,
                )?;
                Ok(())
            },
        );
    }
}
