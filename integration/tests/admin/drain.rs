//! Tests `sentinelctl drain`, which takes a Redis server out of service while clients keep writing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::cli::{cli, options};
use integration::harness::time::now;
use integration::harness::wait::wait_for;
use integration::harness::writer::Writer;
use integration::harness::{Cluster, runs, scenario};

const TIMEOUT: Duration = Duration::from_secs(20);

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

#[test]
fn a_drained_server_can_be_stopped_without_a_loss() {
    scenario(
        "a_drained_server_can_be_stopped_without_a_loss",
        options(),
        |cluster| {
            cluster.require_ours();
            let writer = Writer::start(cluster.sentinel_ports(), Duration::from_millis(2), None);
            writer.wait_more(100, TIMEOUT)?;
            let syncs_before = full_syncs(cluster)?;
            let mut moments = vec![now()];
            for _ in 0..runs(2, 10) {
                let old = cluster.master_port()?;
                // `drain` marks a server so that it is not promoted. None restarts here, so from the third round on a mark must expire first.
                let drained = cli(cluster, 0, &["drain", &address(old), "--timeout", "90"], "")?;
                ensure!(drained.status == 0, "{drained:?}");
                ensure!(cluster.master_port()? != old, "it is the master yet");
                writer.wait_more(100, TIMEOUT)?;
                wait_config_files(cluster, old)?;
                moments.push(now());
            }
            ensure!(
                full_syncs(cluster)? == syncs_before,
                "a server had to copy everything"
            );
            let stopped = stop_a_replica(cluster)?;
            writer.wait_more(100, TIMEOUT)?;
            let master = cluster.master_port()?;
            let written = writer.stop()?;
            let mut gaps = written.longest_gaps(&moments);
            gaps.sort_unstable();
            println!(
                "longest gap of a client in {} drains: median {:?}, at most {:?}",
                gaps.len(),
                gaps[gaps.len() / 2],
                gaps[gaps.len() - 1]
            );
            let missing = written.missing(master, None)?;
            ensure!(missing.is_empty(), "lost: {missing:?}");

            // The last replica that could be promoted cannot be drained.
            let last = cluster.ports_except(master);
            let last = last.iter().find(|port| **port != stopped).unwrap().to_string();
            wait_for("the last replica is needed", TIMEOUT, || {
                let reply = cluster
                    .node(1)?
                    .command(&["SENTINEL", "DRAIN", "127.0.0.1", &last])?;
                let refused = reply.error().unwrap_or_default().to_owned();
                ensure!(refused.starts_with("TRYAGAIN no other replica"), "{reply}");
                Ok(())
            })?;
            let dry = cli(cluster, 0, &["drain", &address(master), "--dry-run"], "")?;
            ensure!(dry.status == 2 && cluster.master_port()? == master, "{dry:?}");
            let unknown = cli(cluster, 0, &["drain", "127.0.0.1:1"], "")?;
            ensure!(
                unknown.status == 1 && unknown.errors.contains("no master has a server"),
                "{unknown:?}"
            );
            Ok(())
        },
    );
}

/// Each server's count of full syncs. A server whose writes were left paused needs one at the next change of master.
fn full_syncs(cluster: &Cluster) -> Result<Vec<String>> {
    let count = |port| {
        let info = cluster.server_at(port)?.command(&["INFO", "stats"])?;
        let info = info.text()?;
        let line = info.lines().find(|line| line.starts_with("sync_full:"));
        Ok(line.context("no sync_full")?.to_owned())
    };
    cluster.ports_except(0).into_iter().map(count).collect()
}

/// Waits until the config files of the old and new master have their new roles. They are rewritten after clients have moved.
fn wait_config_files(cluster: &Cluster, old: u16) -> Result<()> {
    let master = cluster.master_port()?;
    wait_for("the files say the new roles", TIMEOUT, || {
        let text = |port| anyhow::Ok(std::fs::read_to_string(cluster.server_at(port)?.file())?);
        let (of_new, of_old) = (text(master)?, text(old)?);
        ensure!(!of_new.contains("replicaof "), "{of_new}");
        ensure!(
            of_old.contains(&format!("replicaof 127.0.0.1 {master}")),
            "{of_old}"
        );
        Ok(())
    })
}

/// `docker compose down` drains all servers at once.
#[test]
fn servers_that_drain_at_once_do_not_pass_the_master_around() {
    scenario("servers_that_drain_at_once", options(), |cluster| {
        cluster.require_ours();
        let master = cluster.master_port()?;
        // The quickest replica stops at once, which leaves two servers that each wait for the other.
        let stopped = stop_a_replica(cluster)?;
        let (mut ports, cluster) = ([cluster.ports_except(master), vec![master]].concat(), &*cluster);
        ports.retain(|port| *port != stopped);
        std::thread::scope(|scope| {
            let drain = |(node, port): (usize, u16)| {
                scope.spawn(move || cli(cluster, node, &["drain", &address(port), "--timeout", "8"], ""))
            };
            let drains: Vec<_> = ports.into_iter().enumerate().map(drain).collect();
            drains
                .into_iter()
                .try_for_each(|drain| drain.join().unwrap().map(drop))
        })?;
        // The master may hand over before the others are marked, and so may its successor.
        let switches = cluster.node(0)?.logged("+switch-master");
        ensure!(switches <= 2, "{switches} switchovers");
        Ok(())
    });
}

/// Drains and stops a replica, and returns its port. First checks that `drain` refuses while the other one is in downtime.
fn stop_a_replica(cluster: &mut Cluster) -> Result<u16> {
    let master = cluster.master_port()?;
    let port = *cluster.ports_except(master).first().unwrap();
    let other = address(*cluster.ports_except(master).last().unwrap());
    ensure!(cli(cluster, 0, &["downtime", &other, "1h"], "")?.status == 0);
    let needed = cli(cluster, 0, &["drain", &address(port), "--dry-run", "--json"], "")?;
    let answer: serde_json::Value = serde_json::from_str(&needed.text)?;
    ensure!(
        needed.status == 2 && answer["state"] == "no-other-replica",
        "somebody works on the other one: {needed:?}"
    );
    ensure!(cli(cluster, 0, &["downtime", &other, "0"], "")?.status == 0);
    ensure!(
        cli(cluster, 0, &["drain", &address(port)], "")?.status == 0,
        "a replica"
    );
    cluster.server_at_mut(port)?.process()?.terminate()?;
    Ok(port)
}
