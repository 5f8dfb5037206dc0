//! Tests `deploy/prometheus` against a real Prometheus: every rule and dashboard expression returns data, a healthy
//! deployment fires no alert, and a master that cannot be failed over fires the right ones.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use integration::harness::cli::{self, sentinelctl};
use integration::harness::data::{exec, write};
use integration::harness::http::{get, get_json};
use integration::harness::ports::Port;
use integration::harness::process::{Process, find_program};
use integration::harness::scenario::require;
use integration::harness::sentinel::{GROUP, Program};
use integration::harness::wait::wait_for;
use integration::harness::{Cluster, ClusterOptions, scenario};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(40);

fn shipped_file(name: &str) -> Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../deploy/prometheus")
        .join(name);
    std::fs::read_to_string(path).context("a file of deploy/prometheus")
}

/// Writes the shipped rules, with or without their `for:` delays, and a configuration that scrapes all sentinels and the proxy.
fn write_config(cluster: &Cluster, proxy: u16, folder: &Path, has_delays: bool) -> Result<()> {
    let rules = shipped_file("alerts.yml")?;
    let rules: Vec<&str> = rules
        .lines()
        .filter(|line| has_delays || !line.trim_start().starts_with("for:"))
        .collect();
    std::fs::write(folder.join("alerts.yml"), rules.join("\n")).context("rules")?;
    let mut targets = format!("'127.0.0.1:{proxy}',");
    for node in &cluster.nodes {
        write!(targets, "'127.0.0.1:{}',", node.admin_port()).context("targets")?;
    }
    let config = format!(
        "global: {{ scrape_interval: 500ms, evaluation_interval: 500ms }}\nrule_files: [alerts.yml]\nscrape_configs:\n  \
         - job_name: sentinel\n    static_configs: [{{ targets: [{targets}] }}]\n"
    );
    std::fs::write(folder.join("prometheus.yml"), config).context("config")
}

/// A proxy, and a Prometheus that scrapes it and the sentinels.
struct Monitoring {
    _processes: [Process; 2],
    /// Prometheus's web port, the proxy's client port, and the proxy's HTTP port.
    ports: [Port; 3],
    folder: tempfile::TempDir,
}

impl Monitoring {
    fn start(cluster: &Cluster, has_delays: bool) -> Result<Self> {
        let folder = tempfile::tempdir().context("folder")?;
        let ports = [Port::reserve()?, Port::reserve()?, Port::reserve()?];
        let [web, listen, http] = ports.each_ref().map(Port::number);
        write_config(cluster, http, folder.path(), has_delays)?;
        let spawn = |name: &str, program: &Path, args: String| {
            let args: Vec<String> = args.split(' ').map(str::to_owned).collect();
            Process::spawn(name, program, &args, folder.path(), &folder.path().join(name))
        };
        let Program::Ours(ours) = Program::built_here()? else {
            bail!("no sentinel-node")
        };
        let sentinel = cluster.node(0)?.port();
        let proxy = spawn(
            "proxy",
            &ours,
            format!("proxy {GROUP} {listen} --http {http} --sentinel 127.0.0.1:{sentinel}"),
        )?;
        let prometheus = spawn(
            "prometheus",
            &find_program("prometheus").context("prometheus")?,
            format!(
                "--config.file=prometheus.yml --storage.tsdb.path=data --web.listen-address=127.0.0.1:{web}"
            ),
        )?;
        Ok(Self {
            _processes: [proxy, prometheus],
            ports,
            folder,
        })
    }

    fn port(&self) -> u16 {
        self.ports[0].number()
    }
}

fn firing(port: u16) -> Result<BTreeSet<String>> {
    // Only the names: Prometheus sends a long reply in chunks, which the harness cannot read.
    let query = percent_encode("count by (alertname) (ALERTS)");
    let answer = get_json(port, &format!("/api/v1/query?query={query}"))?;
    let alerts = answer["data"]["result"].as_array().context("no alerts")?;
    Ok(alerts
        .iter()
        .filter_map(|alert| alert["metric"]["alertname"].as_str())
        .map(str::to_owned)
        .collect())
}

fn percent_encode(text: &str) -> String {
    text.bytes().fold(String::new(), |mut out, byte| {
        let _ = write!(out, "%{byte:02X}");
        out
    })
}

/// Whether the metrics exist only with `durability sync` or TLS. `durability_alerts_follow_the_state` and the TLS tests cover them.
fn needs_sync_or_tls(expression: &str) -> bool {
    expression.contains("sentinel_durability_state") || expression.contains("sentinel_certificate_expiry")
}

/// The dashboard expressions that return no data.
fn empty_panels(port: u16) -> Result<Vec<String>> {
    let dashboard: Value = serde_json::from_str(&shipped_file("dashboard.json")?).context("the dashboard")?;
    let mut empty = Vec::new();
    for panel in dashboard["panels"].as_array().context("no panels")? {
        for target in panel["targets"].as_array().context("no targets")? {
            let expression = target["expr"].as_str().context("no expression")?;
            let expression = ["$master", "$cluster", "$namespace", "$job", "$proxy_job"]
                .iter()
                .fold(expression.replace("$__rate_interval", "10s"), |text, variable| {
                    text.replace(variable, ".*")
                });
            if !has_data(port, &expression)? && !needs_sync_or_tls(&expression) {
                empty.push(expression);
            }
        }
    }
    Ok(empty)
}

/// Waits until exactly these durability alerts fire.
fn expect_durability(port: u16, states: &[&str]) -> Result<()> {
    wait_for(&format!("the durability alerts are {states:?}"), TIMEOUT, || {
        ensure!(has_data(port, "sentinel_durability_state")?, "not scraped yet");
        let alerts = firing(port)?;
        let found: Vec<&str> = alerts
            .iter()
            .filter_map(|name| name.strip_prefix("RedisDurability"))
            .collect();
        ensure!(found == states, "{alerts:?}");
        Ok(())
    })
}

fn expect_alert(port: u16, name: &str) -> Result<()> {
    wait_for(&format!("{name} fires"), TIMEOUT, || {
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
    cluster.wait_new_master(old, TIMEOUT)?;
    cluster.wait_ready()?;
    wait_for("every panel has data", TIMEOUT, || {
        let empty = empty_panels(port)?;
        ensure!(empty.is_empty(), "no data: {empty:#?}");
        Ok(())
    })?;
    expect_alert(port, "RedisMasterFailedOver")
}

fn every_rule_has_data(port: u16) -> Result<()> {
    wait_for("every rule has data", TIMEOUT, || {
        let rules = shipped_file("alerts.yml")?;
        for rule in rules
            .lines()
            .filter_map(|line| line.trim().strip_prefix("expr: "))
            // `alerts-test.yml` has the results that this deployment cannot produce.
            .filter(|rule| {
                !needs_sync_or_tls(rule)
                    && !rule.contains("sentinel_set_aside_")
                    && !rule.contains(r#"reason="auto"#)
            })
        {
            let words = rule.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            // That metric exists only during a downtime.
            for metric in
                words.filter(|word| word.starts_with("sentinel_") && *word != "sentinel_instance_downtime")
            {
                ensure!(has_data(port, metric)?, "nothing exports {metric}");
            }
            let expression = relax_thresholds(rule);
            ensure!(has_data(port, &expression)?, "no data: {expression}");
        }
        Ok(())
    })
}

/// Relaxes the thresholds of a rule, so that it matches whenever its metrics exist.
fn relax_thresholds(rule: &str) -> String {
    let conditions = [
        "== 0",
        "== 1",
        "== 2",
        "> 0.1",
        "> 0.35",
        "> 0.6",
        "> 0",
        "> 1048576",
        "> 1",
    ];
    let (expression, _exception) = rule.split_once(" unless ").unwrap_or((rule, ""));
    let expression = expression.replace(" < ", " <= ");
    conditions
        .iter()
        .fold(expression, |rule, condition| rule.replace(condition, ">= 0"))
}

fn has_data(port: u16, expression: &str) -> Result<bool> {
    let answer = get_json(
        port,
        &format!(
            "/api/v1/query?query={}",
            percent_encode(&format!("count({expression})"))
        ),
    )?;
    ensure!(answer["status"] == "success", "{expression}: {answer}");
    Ok(answer["data"]["result"][0].is_object())
}

/// Checks metric names, units and help texts with `promtool check metrics`.
fn lint_metrics(cluster: &Cluster, folder: &Path) -> Result<()> {
    let (_, page) = get(cluster.node(0)?.admin_port(), "/metrics")?;
    let counted = format!("sentinel_failovers_total{{master=\"{GROUP}\",outcome=\"done\"}} 1");
    ensure!(page.contains(&counted), "{page}");
    let path = folder.join("page");
    std::fs::write(&path, page)?;
    let mut tool = std::process::Command::new(find_program("promtool").context("promtool")?);
    let output = tool
        .args(["check", "metrics"])
        .stdin(std::fs::File::open(path)?)
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

fn manual_promotion_fires_alerts(cluster: &mut Cluster, port: u16) -> Result<()> {
    cluster.wait_recorded()?;
    let replica = cluster.ports_except(cluster.master_port()?)[0];
    ensure!(
        cluster
            .server_at(replica)?
            .command(&["REPLICAOF", "NO", "ONE"])?
            .is_ok()
    );
    write(cluster, replica, "own", 100)?;
    expect_alert(port, "RedisSeveralMasters")?;
    expect_alert(port, "RedisServerLeftAlone")
}

mod needs_prometheus {
    use super::*;

    #[test]
    fn rules_and_dashboard_use_exported_metrics() {
        let name = "rules_and_dashboard_use_exported_metrics";
        require("prometheus");
        scenario(name, ClusterOptions::default(), |cluster| {
            cluster.require_ours();
            let monitoring = Monitoring::start(cluster, false)?;
            let port = monitoring.port();
            wait_for("a healthy deployment is silent", TIMEOUT, || {
                let scraped = "count(count_over_time(sentinel_masters[1m]) > 2) == 3";
                ensure!(has_data(port, scraped)?, "not scraped yet");
                let alerts = firing(port)?;
                ensure!(alerts.is_empty(), "{alerts:?}");
                Ok(())
            })?;

            after_a_failover_every_panel_has_data(cluster, port)?;
            lint_metrics(cluster, monitoring.folder.path())?;
            manual_promotion_fires_alerts(cluster, port)?;
            every_rule_has_data(port)?;
            for server in &cluster.servers {
                server.expect_ok(&["CONFIG", "SET", "save", "3600 1"])?;
            }
            cluster.node(0)?.expect_ok(&["SENTINEL", "ACCEPT-LOSS", GROUP])?;
            expect_alert(port, "RedisWritesSetAside")?;
            ensure!(has_data(
                port,
                r#"sentinel_set_aside_timestamp_seconds{result="tail"}"#
            )?);

            let master = cluster.master_port()?;
            for server in cluster
                .servers
                .iter_mut()
                .filter(|server| server.port() != master)
            {
                server.process()?.kill9()?;
            }
            expect_alert(port, "RedisServerDown")?;
            expect_alert(port, "RedisMasterWithoutSuccessor")?;
            cluster.server_at_mut(master)?.process()?.kill9()?;
            expect_alert(port, "RedisMasterDown")?;
            expect_alert(port, "SentinelProxyNotReady")?;
            cluster.node_mut(2)?.process()?.kill9()?;
            expect_alert(port, "SentinelAway")?;
            cluster.node_mut(1)?.process()?.kill9()?;
            expect_alert(port, "SentinelWithoutMajority")
        });
    }

    #[test]
    fn a_drained_upgrade_is_quiet_and_lost_writes_are_not() {
        require("prometheus");
        scenario(
            "a_drained_upgrade_is_quiet_and_lost_writes_are_not",
            cli::options(),
            |cluster| {
                cluster.require_ours();
                let monitoring = Monitoring::start(cluster, true)?;
                let port = monitoring.port();
                wait_for("it scrapes", TIMEOUT, || {
                    has_data(port, "sentinel_masters")?.then_some(()).context("no")
                })?;
                let master = cluster.master_port()?;
                write(cluster, master, "before", 100)?;
                for server in cluster.ports_except(master).into_iter().chain([master]) {
                    ensure!(sentinelctl(cluster, 0, &["drain", &format!("127.0.0.1:{server}")])?.status == 0);
                    cluster.server_at_mut(server)?.stop()?;
                    let master = cluster.master_port()?;
                    cluster.server_at_mut(server)?.launch_as(&[
                        "--replicaof".into(),
                        "127.0.0.1".into(),
                        master.to_string(),
                    ])?;
                    cluster.wait_replica(server, master, TIMEOUT)?;
                    cluster.wait_ready()?;
                }
                expect_alert(port, "RedisMasterFailedOver")?;
                ensure!(
                    !has_data(
                        port,
                        r#"max_over_time(ALERTS{alertstate="firing",severity!="info"}[1h])"#
                    )?,
                    "{:?}",
                    firing(port)?
                );

                let master = cluster.master_port()?;
                cluster.wait_recorded()?;
                // The replicas cannot reconnect.
                for replica in cluster.ports_except(master) {
                    exec(
                        cluster,
                        replica,
                        &["CONFIG", "SET", "masteruser", "nobody", "masterauth", "wrong"],
                    )?;
                }
                exec(cluster, master, &["CLIENT", "KILL", "TYPE", "replica"])?;
                write(cluster, master, "lost", 100)?;
                let is_seen = "min(sentinel_replica_applied_lag_bytes) > 1000";
                wait_for("the lag is seen", TIMEOUT, || {
                    has_data(port, is_seen)?.then_some(()).context("no")
                })?;
                cluster.server_at_mut(master)?.kill()?;
                expect_alert(port, "RedisWritesLost")
            },
        );
    }

    #[test]
    fn rules_and_dashboard_tell_clusters_apart() {
        require("promtool");
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/prometheus");
        let mut tool = std::process::Command::new(find_program("promtool").unwrap());
        let status = tool
            .args(["test", "rules", "alerts-test.yml"])
            .current_dir(folder)
            .status()
            .unwrap();
        assert!(status.success());
        let rules = shipped_file("alerts.yml").unwrap();
        let dashboard = shipped_file("dashboard.json").unwrap();
        for line in rules
            .lines()
            .chain(dashboard.lines())
            .filter(|line| line.contains("expr"))
        {
            for grouping in line.split(" by (").skip(1).chain(line.split(" on (").skip(1)) {
                assert!(grouping.starts_with("cluster, namespace, job"), "{line}");
            }
        }
    }

    #[test]
    fn durability_alerts_follow_the_state() {
        require("prometheus");
        scenario(
            "durability_alerts_follow_the_state",
            ClusterOptions::default(),
            |cluster| {
                cluster.require_ours();
                let monitoring = Monitoring::start(cluster, false)?;
                let (port, master) = (monitoring.port(), cluster.master_port()?);
                let replica = cluster.ports_except(master)[0];
                let set_read_only = |cluster: &Cluster, value: &str| {
                    let server = cluster.server_at(replica)?;
                    ensure!(
                        server
                            .command(&["CONFIG", "SET", "replica-read-only", value])?
                            .is_ok()
                    );
                    Ok(())
                };

                set_read_only(cluster, "no")?;
                for node in &mut cluster.nodes[..2] {
                    node.process()?.kill9()?;
                    let file = std::fs::read_to_string(node.file())?;
                    std::fs::write(node.file(), format!("{file}\nsentinel durability {GROUP} sync\n"))?;
                    node.start()?;
                }
                expect_durability(port, &["Pending"])?;
                set_read_only(cluster, "yes")?;
                expect_durability(port, &[])?;
                set_read_only(cluster, "no")?;
                expect_durability(port, &["Void"])?;
                set_read_only(cluster, "yes")?;
                expect_durability(port, &[])?;
                cluster.server_at_mut(replica)?.process()?.kill9()?;
                expect_durability(port, &["Degraded"])?;
                wait_for("the alert names the server and the remedy", TIMEOUT, || {
                    let alerts = get_json(port, "/api/v1/alerts")?.to_string();
                    let problem = format!("127.0.0.1:{replica}: this sync replica is unreachable");
                    ensure!(
                        alerts.contains(&problem) && alerts.contains("switchover"),
                        "{alerts}"
                    );
                    Ok(())
                })?;
                cluster.server_at_mut(master)?.process()?.kill9()?;
                expect_durability(port, &["Held"])
            },
        );
    }
}
