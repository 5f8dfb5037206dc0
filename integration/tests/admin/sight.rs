//! Any sentinel can report what is not in the Raft log: the other sentinels' views of each server, and the uncommitted
//! steps of a failover's timeline.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::cli::{cli, options};
use integration::harness::data::write;
use integration::harness::http::get_json;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, scenario};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(30);

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

fn find_by_port(list: &Value, port: u16) -> Option<&Value> {
    list.as_array()?
        .iter()
        .find(|one| one["address"] == address(port))
}

/// Waits until sentinel 0 reports, for each sentinel, whether it sees `server` alive. `None` means no report.
fn expect_views(cluster: &Cluster, server: u16, expected: [Option<bool>; 3]) -> Result<()> {
    wait_for(&format!("{server} is seen as {expected:?}"), TIMEOUT, || {
        let matrix = get_json(
            cluster.node(0)?.admin_port(),
            &format!("/v1/masters/{GROUP}/sight"),
        )?;
        let cell = |sentinel| {
            Some(find_by_port(&find_by_port(&matrix, sentinel)?["servers"], server)?["evidence"] == "alive")
        };
        ensure!(
            cluster.sentinel_ports().into_iter().map(cell).eq(expected),
            "{matrix}"
        );
        Ok(())
    })
}

fn expect_finding(cluster: &Cluster, code: &str, about: u16, remedy: &str) -> Result<()> {
    wait_for(&format!("check finds {code}"), TIMEOUT, || {
        let all: Vec<Value> = serde_json::from_str(&cli(cluster, 0, &["check", "--json"], "")?.text)?;
        let found = all
            .iter()
            .find(|f| f["code"] == code && f["about"] == address(about));
        ensure!(
            found.is_some_and(|f| f["remedy"].to_string().contains(remedy)),
            "{all:?}"
        );
        Ok(())
    })
}

#[test]
fn one_sentinel_reports_all_views() {
    scenario("one_sentinel_reports_all_views", options(), |cluster| {
        let master = cluster.master_port()?;
        let replica = cluster.ports_except(master)[0];
        let (yes, no) = (Some(true), Some(false));
        expect_views(cluster, replica, [yes, yes, yes])?;
        cluster.node_mut(2)?.process()?.kill9()?;
        expect_views(cluster, replica, [yes, yes, None])?;
        expect_finding(
            cluster,
            "sentinel-silent",
            cluster.node(2)?.port(),
            "start or upgrade it",
        )?;
        // Only the restarted sentinel is locked out: the other two keep their connections.
        let mut client = cluster.server_at(replica)?.client()?;
        ensure!(client.command(&["CONFIG", "SET", "maxclients", "1"])?.is_ok());
        cluster.node_mut(2)?.start()?;
        expect_views(cluster, master, [yes, yes, yes])?;
        expect_views(cluster, replica, [yes, yes, no])?;
        let announce = ["SENTINEL", "CONFIG", "SET", "announce-port", "1"];
        ensure!(cluster.node(2)?.command(&announce)?.is_ok());
        expect_finding(cluster, "announced-address", 1, "announce-port")
    });
}

fn steps(cluster: &Cluster, node: usize) -> Result<Vec<String>> {
    let plan: Value = serde_json::from_str(&cli(cluster, node, &["timeline", GROUP, "--json"], "")?.text)?;
    let steps = plan["timeline"].as_array().context("no failover")?.iter();
    Ok(steps
        .filter_map(|step| Some(step["step"].as_str()?.to_owned()))
        .collect())
}

#[test]
fn a_timeline_goes_from_the_first_miss_to_the_first_write() {
    scenario(
        "a_timeline_goes_from_the_first_miss_to_the_first_write",
        options(),
        |cluster| {
            let old = cluster.master_port()?;
            write(cluster, old, "before", 100)?;
            cluster.wait_recorded()?;
            cluster.server_at_mut(old)?.process()?.freeze()?;
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            holds_for(
                "what has not happened is not told",
                Duration::from_secs(2),
                || {
                    let steps = steps(cluster, 0)?.join(" ");
                    ensure!(
                        !steps.contains("first-write") && !steps.contains("demoted"),
                        "{steps}"
                    );
                    Ok(())
                },
            )?;
            write(cluster, new, "after", 100)?;
            cluster.server_at_mut(old)?.process()?.thaw()?;
            wait_for("each sentinel tells all of it", TIMEOUT, || {
                for node in 0..cluster.nodes.len() {
                    let steps = steps(cluster, node)?.join(" ");
                    let (before, after) = steps.split_once(" switched ").context("not switched")?;
                    ensure!(
                        before.starts_with("first-miss first-down odown opened"),
                        "{steps}"
                    );
                    ensure!(
                        ["closed", "first-write", "demoted"]
                            .iter()
                            .all(|step| after.contains(step)),
                        "{steps}"
                    );
                }
                Ok(())
            })
        },
    );
}
