//! Tests `SENTINEL PAUSE`: no sentinel fails over a paused master until `RESUME`, even after a restart.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::harness::Daemon;
use integration::harness::cli::{cli, options};
use integration::harness::http::{get, get_json};
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_since, now, pause_ms};
use integration::harness::wait::{wait_for, wait_for_every};
use integration::harness::{Cluster, ClusterOptions, scenario};

const TIMEOUT: Duration = Duration::from_secs(20);
/// Four times what a failover would take here.
const LEFT_ALONE_MS: f64 = 5_000.0;

fn expect_paused(cluster: &Cluster, paused: bool) -> Result<()> {
    wait_for(&format!("all sentinels say paused: {paused}"), TIMEOUT, || {
        for node in &cluster.nodes {
            let master = get_json(node.admin_port(), &format!("/v1/masters/{GROUP}"))?;
            ensure!(
                master["paused"] == paused,
                "node {}: {}",
                node.index(),
                master["not_acting"]
            );
        }
        Ok(())
    })
}

fn expect_ready(node: &Daemon) -> Result<()> {
    let (status, body) = get(node.admin_port(), "/readyz")?;
    ensure!(status == 200, "{status} {body}");
    Ok(())
}

#[test]
fn members_shows_a_pause_and_its_end_as_soon_as_why_does() {
    scenario("members_agrees_with_why", ClusterOptions::default(), |cluster| {
        cluster.require_ours();
        let node = cluster.node(0)?;
        for is_paused in [true, false].repeat(5) {
            node.expect_ok(&["SENTINEL", if is_paused { "PAUSE" } else { "RESUME" }, GROUP])?;
            wait_for_every(Duration::ZERO, "why has followed", TIMEOUT, || {
                let why = get_json(node.admin_port(), &format!("/v1/masters/{GROUP}/why"))?;
                ensure!((why["obstacle"]["reason"] == "paused") == is_paused, "{why}");
                Ok(())
            })?;
            let master = &get_json(node.admin_port(), "/v1/members")?["names"][0];
            ensure!(
                master["paused"] == is_paused && master["reason"].is_null() != is_paused,
                "{master}"
            );
        }
        Ok(())
    });
}

#[test]
fn a_sentinel_that_lags_behind_still_ends_a_pause() {
    scenario(
        "a_lagging_sentinel_resumes",
        ClusterOptions::default(),
        |cluster| {
            cluster.require_ours();
            let mut clients = cluster
                .nodes
                .iter()
                .map(Daemon::client)
                .collect::<Result<Vec<_>>>()?;
            for round in 0..30 {
                for (at, verb) in [(round, "PAUSE"), (round + 1, "RESUME")] {
                    let reply = clients[at % 3].command(&["SENTINEL", verb, GROUP])?;
                    ensure!(reply.is_ok(), "{verb}: {reply}");
                }
                expect_paused(cluster, false)?;
            }
            Ok(())
        },
    );
}

#[test]
fn a_paused_master_is_left_alone() {
    scenario(
        "a_paused_master_is_left_alone",
        ClusterOptions::default(),
        |cluster| {
            cluster.require_ours();
            let old = cluster.master_port()?;
            ensure!(
                cluster.node(0)?.command(&["SENTINEL", "PAUSE", GROUP])?.text()? == "OK",
                "PAUSE"
            );
            ensure!(
                cluster.node(1)?.command(&["SENTINEL", "PAUSE"])?.text()? == "OK",
                "again, and all"
            );
            expect_paused(cluster, true)?;
            cluster.node_mut(2)?.process()?.kill9()?;
            cluster.node_mut(2)?.start()?;
            expect_paused(cluster, true)?;

            cluster.server_at_mut(old)?.process()?.kill9()?;
            // During an election no sentinel names a dead master, and the restarted sentinel may have been the Raft leader.
            wait_for("all sentinels name the dead master", TIMEOUT, || {
                cluster.nodes.iter().try_for_each(|node| {
                    expect_ready(node)?;
                    ensure!(node.master_port()? == old, "another master");
                    Ok(())
                })
            })?;
            let start = now();
            while ms_since(start) < LEFT_ALONE_MS {
                for node in &cluster.nodes {
                    ensure!(
                        node.master_port()? == old,
                        "node {} names another master",
                        node.index()
                    );
                }
                pause_ms(100);
            }
            let admin = cluster.node(0)?.admin_port();
            let why = get_json(admin, &format!("/v1/masters/{GROUP}/why"))?;
            println!("{}", why["summary"]);
            ensure!(why["obstacle"]["reason"] == "paused", "{why}");
            let (status, body) = get(admin, "/readyz")?;
            ensure!(
                status == 200,
                "a pause is wanted, clients are served: {status} {body}"
            );
            let refused = cluster.node(0)?.command(&["SENTINEL", "FAILOVER", GROUP])?;
            ensure!(
                refused
                    .error()
                    .is_some_and(|text| text.contains("SENTINEL RESUME")),
                "{refused}"
            );

            ensure!(
                cluster.node(1)?.command(&["SENTINEL", "RESUME", GROUP])?.text()? == "OK",
                "RESUME"
            );
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            println!("after RESUME: {old} -> {new}");
            expect_paused(cluster, false)
        },
    );
}

#[test]
fn status_shows_a_paused_master() {
    scenario("status_shows_a_paused_master", options(), |cluster| {
        cluster.require_ours();
        let reply = cluster.node(0)?.command(&["SENTINEL", "PAUSE", GROUP])?;
        ensure!(reply.is_ok(), "{reply}");
        expect_paused(cluster, true)?;
        let answer = cli(cluster, 0, &["status"], "")?;
        ensure!(answer.text.contains(" PAUSED "), "{answer:?}");
        Ok(())
    });
}
