//! `deploy/prometheus`: every expression of the rules and of the dashboard has data of a running deployment, a healthy one is
//! silent, and a master that nobody replaces fires the right alerts. With the real Prometheus.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::data::write;
use integration::harness::http::{get, get_json};
use integration::harness::ports::Port;
use integration::harness::process::{Process, find_program};
use integration::harness::scenario::require;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, scenario};
use serde_json::Value;

const PATIENCE: Duration = Duration::from_secs(40);

fn shipped(name: &str) -> Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../deploy/prometheus")
        .join(name);
    std::fs::read_to_string(path).context("a file of deploy/prometheus")
}

/// The shipped rules without their patience, and a configuration that scrapes all sentinels.
fn write_config(cluster: &Cluster, folder: &Path) -> Result<()> {
    let rules = shipped("alerts.yml")?;
    let rules: Vec<&str> = rules
        .lines()
        .filter(|line| !line.trim_start().starts_with("for:"))
        .collect();
    std::fs::write(folder.join("alerts.yml"), rules.join("\n")).context("rules")?;
    let mut targets = String::new();
    for node in &cluster.nodes {
        write!(targets, "'127.0.0.1:{}',", node.admin_port()).context("targets")?;
    }
    let config = format!(
        "global: {{ scrape_interval: 500ms, evaluation_interval: 500ms }}\nrule_files: [alerts.yml]\nscrape_configs:\n  \
         - job_name: sentinel\n    static_configs: [{{ targets: [{targets}] }}]\n"
    );
    std::fs::write(folder.join("prometheus.yml"), config).context("config")
}

fn firing(port: u16) -> Result<BTreeSet<String>> {
    let answer = get_json(port, "/api/v1/alerts")?;
    let alerts = answer["data"]["alerts"].as_array().context("no alerts")?;
    Ok(alerts
        .iter()
        .filter_map(|alert| alert["labels"]["alertname"].as_str())
        .map(str::to_owned)
        .collect())
}

fn encoded(text: &str) -> String {
    text.bytes().fold(String::new(), |mut out, byte| {
        let _ = write!(out, "%{byte:02X}");
        out
    })
}

/// Expressions of the dashboard that give no data.
fn empty_panels(port: u16) -> Result<Vec<String>> {
    let dashboard: Value = serde_json::from_str(&shipped("dashboard.json")?).context("the dashboard")?;
    let mut empty = Vec::new();
    for panel in dashboard["panels"].as_array().context("no panels")? {
        for target in panel["targets"].as_array().context("no targets")? {
            let expression = target["expr"].as_str().context("no expression")?;
            let expression = expression
                .replace("$master", ".*")
                .replace("$__rate_interval", "10s");
            if !has_data(port, &expression)? {
                empty.push(expression);
            }
        }
    }
    Ok(empty)
}

#[test]
fn rules_and_dashboard_speak_of_what_there_is() {
    let name = "rules_and_dashboard_speak_of_what_there_is";
    require("prometheus");
    scenario(name, ClusterOptions::default(), |cluster| {
        cluster.require_ours();
        let (folder, port) = (tempfile::tempdir().context("folder")?, Port::reserve()?);
        write_config(cluster, folder.path())?;
        let args = [
            "--config.file=prometheus.yml".to_owned(),
            "--storage.tsdb.path=data".to_owned(),
            format!("--web.listen-address=127.0.0.1:{}", port.number()),
        ];
        let (program, log) = (
            find_program("prometheus").context("prometheus")?,
            folder.path().join("log"),
        );
        let _prometheus = Process::spawn("prometheus", &program, &args, folder.path(), &log)?;
        let port = port.number();

        let (_, metrics) = get(cluster.node(0)?.admin_port(), "/metrics")?;
        let rules = shipped("alerts.yml")?;
        let words = rules.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        for metric in words.filter(|word| word.starts_with("sentinel_")) {
            ensure!(
                metrics.contains(&format!("# TYPE {metric} ")),
                "the rules name {metric}, which nobody has"
            );
        }
        wait_for("a healthy deployment is silent", PATIENCE, || {
            let scraped = "count(count_over_time(sentinel_masters[1m]) > 2) == 3";
            ensure!(has_data(port, scraped)?, "not scraped yet");
            let alerts = firing(port)?;
            ensure!(alerts.is_empty(), "{alerts:?}");
            Ok(())
        })?;

        after_a_failover_every_panel_has_data(cluster, port)?;
        is_by_convention(cluster, folder.path())?;
        a_master_by_hand_is_noticed(cluster, port)?;
        every_rule_has_data(port)?;

        let master = cluster.master_port()?;
        for server in cluster
            .servers
            .iter_mut()
            .filter(|server| server.port() != master)
        {
            server.process()?.kill9()?;
        }
        expect_alert(port, "RedisMasterWithoutSuccessor")?;
        cluster.server_at_mut(master)?.process()?.kill9()?;
        expect_alert(port, "RedisMasterDown")?;
        cluster.node_mut(2)?.process()?.kill9()?;
        expect_alert(port, "SentinelAway")?;
        cluster.node_mut(1)?.process()?.kill9()?;
        expect_alert(port, "SentinelWithoutMajority")
    });
}

fn expect_alert(port: u16, name: &str) -> Result<()> {
    wait_for(&format!("{name} fires"), PATIENCE, || {
        let alerts = firing(port)?;
        ensure!(alerts.contains(name), "{alerts:?}");
        println!("{name} fires: {alerts:?}");
        Ok(())
    })
}

fn after_a_failover_every_panel_has_data(cluster: &mut Cluster, port: u16) -> Result<()> {
    let old = cluster.master_port()?;
    ensure!(
        cluster
            .node(0)?
            .command(&["SENTINEL", "FAILOVER", GROUP])?
            .is_ok()
    );
    cluster.wait_new_master(old, PATIENCE)?;
    cluster.wait_ready()?;
    wait_for("every panel has data", PATIENCE, || {
        let empty = empty_panels(port)?;
        ensure!(empty.is_empty(), "no data: {empty:#?}");
        Ok(())
    })?;
    expect_alert(port, "RedisMasterFailedOver")
}

fn every_rule_has_data(port: u16) -> Result<()> {
    wait_for("every rule has data", PATIENCE, || {
        let rules = shipped("alerts.yml")?;
        for rule in rules
            .lines()
            .filter_map(|line| line.trim().strip_prefix("expr: "))
        {
            let expression = whatever_the_value(rule);
            ensure!(has_data(port, &expression)?, "no data: {expression}");
        }
        Ok(())
    })
}

/// A rule that is true of whatever there is.
fn whatever_the_value(rule: &str) -> String {
    let conditions = ["== 0", "== 1", "== 2", "> 0.1", "> 0", "> 1"];
    let (own, _exception) = rule.split_once(" unless ").unwrap_or((rule, ""));
    let own = own.replace(" < ", " <= ").replace("absent(", "(");
    conditions
        .iter()
        .fold(own, |rule, condition| rule.replace(condition, ">= 0"))
}

fn has_data(port: u16, expression: &str) -> Result<bool> {
    let answer = get_json(port, &format!("/api/v1/query?query={}", encoded(expression)))?;
    Ok(answer["data"]["result"][0].is_object())
}

/// Names, units and help, as Prometheus's own tool wants them.
fn is_by_convention(cluster: &Cluster, folder: &Path) -> Result<()> {
    let (_, page) = get(cluster.node(0)?.admin_port(), "/metrics")?;
    let counted = format!("sentinel_failovers_total{{master=\"{GROUP}\",outcome=\"done\"}} 1");
    ensure!(page.contains(&counted), "{page}");
    let path = folder.join("page");
    std::fs::write(&path, page)?;
    let mut tool = std::process::Command::new(find_program("promtool").context("promtool")?);
    let said = tool
        .args(["check", "metrics"])
        .stdin(std::fs::File::open(path)?)
        .output()?;
    ensure!(said.status.success(), "{}", String::from_utf8_lossy(&said.stderr));
    Ok(())
}

fn a_master_by_hand_is_noticed(cluster: &mut Cluster, port: u16) -> Result<()> {
    cluster.recorded()?;
    let replica = cluster.ports_but(cluster.master_port()?)[0];
    ensure!(
        cluster
            .server_at(replica)?
            .client()?
            .command(&["REPLICAOF", "NO", "ONE"])?
            .is_ok()
    );
    write(cluster, replica, "own", 100)?;
    expect_alert(port, "RedisSeveralMasters")?;
    expect_alert(port, "RedisServerLeftAlone")
}
