//! Tests the audit log: it records who changed what, is the same on all sentinels, survives restarts, and hides passwords.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::cli::{cli, options};
use integration::harness::http::{get_json, post};
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, scenario};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(30);
const SECRET: &str = "hunter2-hunter2";

fn audit(cluster: &Cluster, node: usize) -> Result<Vec<Value>> {
    let all = get_json(cluster.node(node)?.admin_port(), "/v1/audit")?;
    all.as_array().cloned().context("no list")
}

/// The user and the command of each entry.
fn users_and_commands(audit: &[Value]) -> Vec<(String, String)> {
    let text = |entry: &Value, field: &str| entry[field].as_str().unwrap_or_default().to_owned();
    let each = audit.iter().map(|entry| (text(entry, "by"), text(entry, "what")));
    each.collect()
}

fn set(cluster: &Cluster, node: usize, option: &str, value: &str) -> Result<()> {
    let reply = cluster
        .node(node)?
        .command(&["SENTINEL", "SET", GROUP, option, value])?;
    ensure!(reply.is_ok(), "SET {option}: {reply}");
    Ok(())
}

/// Waits until changes reach the audit log. A new cluster applies its first changes without attributing them.
fn wait_attribution(cluster: &Cluster) -> Result<()> {
    let mut grace = 40_000;
    wait_for("changes are signed", TIMEOUT, || {
        grace += 1;
        set(cluster, 0, "data-grace", &grace.to_string())?;
        ensure!(!audit(cluster, 0)?.is_empty(), "nothing in the audit");
        Ok(())
    })
}

fn same_everywhere(cluster: &Cluster, expected: &[Value]) -> Result<()> {
    wait_for("all sentinels have the same audit", TIMEOUT, || {
        for node in 0..cluster.nodes.len() {
            let found = audit(cluster, node)?;
            ensure!(found == expected, "node {node}: {:?}", users_and_commands(&found));
        }
        Ok(())
    })
}

#[test]
fn all_sentinels_have_the_same_audit_log() {
    let name = "all_sentinels_have_the_same_audit_log";
    scenario(name, options(), |cluster| {
        cluster.require_ours();
        wait_attribution(cluster)?;
        let before = audit(cluster, 0)?.len();
        set(cluster, 1, "auth-pass", SECRET)?;
        let answer = cli(cluster, 2, &["set", GROUP, "auth-pass=", "parallel-syncs=3"], "")?;
        ensure!(answer.status == 0, "{answer:?}");
        let paused = cluster.node(0)?.command(&["SENTINEL", "PAUSE", GROUP])?;
        ensure!(paused.is_ok(), "{paused}");
        // `resume` does nothing on a sentinel that has not applied the pause yet.
        wait_for("sentinel 1 knows of the pause", TIMEOUT, || {
            let master = get_json(cluster.node(1)?.admin_port(), &format!("/v1/masters/{GROUP}"))?;
            ensure!(master["paused"] == true, "{master}");
            Ok(())
        })?;
        let answer = cli(cluster, 1, &["resume", GROUP], "")?;
        ensure!(answer.status == 0, "{answer:?}");
        // A command that changes nothing adds no entry.
        set(cluster, 0, "parallel-syncs", "3")?;

        let all = wait_for("the last change is in the audit", TIMEOUT, || {
            let all = audit(cluster, 0)?;
            ensure!(all.len() == before + 4, "{:?}", users_and_commands(&all));
            Ok(all)
        })?;
        let expected = [
            ("default", format!("SENTINEL SET {GROUP} auth-pass ******")),
            (
                "admin-token",
                format!("SENTINEL SET {GROUP} auth-pass ****** parallel-syncs 3"),
            ),
            ("default", format!("SENTINEL PAUSE {GROUP}")),
            ("admin-token", format!("SENTINEL RESUME {GROUP}")),
        ];
        let expected = expected.map(|(by, command)| (by.to_owned(), command));
        ensure!(
            users_and_commands(&all)[before..] == expected,
            "{:?}",
            users_and_commands(&all)
        );
        let by_http = &all[before + 1];
        ensure!(by_http["role"] == "admin", "{by_http}");
        ensure!(
            by_http["from"]
                .as_str()
                .is_some_and(|from| from.starts_with("127.0.0.1:")),
            "{by_http}"
        );
        ensure!(
            by_http["options"][1]
                == serde_json::json!({"option": "parallel-syncs", "before": "1", "after": "3"}),
            "{by_http}"
        );
        ensure!(!format!("{all:?}").contains(SECRET), "a password is in the audit");
        same_everywhere(cluster, &all)?;

        check_cli_and_resp_output(cluster)?;

        for node in &mut cluster.nodes {
            node.process()?.kill9()?;
        }
        for node in &mut cluster.nodes {
            node.start()?;
        }
        same_everywhere(cluster, &all)?;
        cluster.wait_ready()?;
        check_rollback(cluster, &by_http["index"].to_string())
    });
}

fn check_cli_and_resp_output(cluster: &Cluster) -> Result<()> {
    let printed = cli(cluster, 0, &["audit", GROUP, "--limit", "1"], "")?;
    ensure!(printed.text.contains("parallel-syncs: 1 -> 3"), "{printed:?}");
    let latest = cluster.node(2)?.command(&["SENTINEL", "RAFT", "AUDIT", "1"])?;
    let latest = latest.array()?.first().context("no entry")?.pairs()?;
    ensure!(
        latest["command"] == format!("SENTINEL RESUME {GROUP}"),
        "{latest:?}"
    );
    Ok(())
}

/// Checks that `rollback` restores the options from before entry `index`, except the password, which is not recorded.
fn check_rollback(cluster: &Cluster, index: &str) -> Result<()> {
    let syncs = |expected: &str| -> Result<()> {
        let master = cluster.node(0)?.master()?;
        ensure!(master["parallel-syncs"] == expected, "{master:?}");
        Ok(())
    };
    let dry = cli(cluster, 0, &["rollback", GROUP, index, "--dry-run"], "")?;
    ensure!(
        dry.status == 2 && dry.text.contains("parallel-syncs 3 -> 1"),
        "{dry:?}"
    );
    syncs("3")?;
    let done = cli(cluster, 0, &["rollback", GROUP, index], "")?;
    ensure!(done.status == 0 && done.text.contains("SENTINEL SET"), "{done:?}");
    ensure!(done.text.contains("auth-pass is unchanged"), "{done:?}");
    syncs("1")?;
    let again = cli(cluster, 0, &["rollback", GROUP, index], "")?;
    ensure!(
        again.text.contains("The options already have those values."),
        "{again:?}"
    );
    let unknown = cli(cluster, 0, &["rollback", GROUP, "999999999"], "")?;
    ensure!(
        unknown.status == 1 && unknown.errors.contains("no entry"),
        "{unknown:?}"
    );
    Ok(())
}

#[test]
fn options_in_the_query_and_the_body_are_one_change() {
    let name = "options_in_the_query_and_the_body_are_one_change";
    scenario(name, options(), |cluster| {
        cluster.require_ours();
        wait_attribution(cluster)?;
        for (syncs, body, changed) in [(3, "failover-timeout=77000", 2), (4, "{}", 1)] {
            let path = format!("/v1/masters/{GROUP}/options?parallel-syncs={syncs}");
            let (head, reply) = post(cluster.node(0)?.admin_port(), &path, body)?;
            ensure!(head.starts_with("HTTP/1.1 200"), "{reply}");
            wait_for("the change is audited", TIMEOUT, || {
                let entry = audit(cluster, 0)?.pop().context("no entry")?;
                ensure!(
                    entry["options"].as_array().map(Vec::len) == Some(changed),
                    "{entry}"
                );
                Ok(())
            })?;
        }
        Ok(())
    });
}
