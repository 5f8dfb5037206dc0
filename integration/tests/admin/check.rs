//! Tests `sentinelctl check`: it reports nothing for a healthy deployment, finds each injected fault, and changes nothing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::cli::{cli, options};
use integration::harness::http::get_json;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::writer::Writer;
use integration::harness::{Cluster, redis, scenario};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(20);

fn findings(cluster: &Cluster) -> Result<Vec<Value>> {
    let found = get_json(cluster.node(0)?.admin_port(), "/v1/check")?;
    Ok(found.as_array().context("no list")?.clone())
}

/// Waits until the findings have exactly these codes.
fn expect_findings(cluster: &Cluster, codes: &[&str]) -> Result<Vec<Value>> {
    wait_for(&format!("check finds {codes:?}"), TIMEOUT, || {
        let mut findings = findings(cluster)?;
        // A value that was planted with `SENTINEL SET` also differs from the file.
        findings.retain(|f| f["code"] != "file-differs");
        // Ignore findings that only repeat the obstacle of `why`: a fault that prevents a failover is reported twice.
        let why = get_json(cluster.node(0)?.admin_port(), "/v1/why")?;
        findings.retain(|f| {
            codes.is_empty()
                || why
                    .as_array()
                    .into_iter()
                    .flatten()
                    .all(|why| f["remedy"] != why["obstacle"]["remedy"])
        });
        let found: Vec<&str> = findings.iter().filter_map(|f| f["code"].as_str()).collect();
        ensure!(found == codes, "{findings:?}");
        Ok(findings)
    })
}

/// Waits until `code` is the only finding, and checks that its remedy contains `words`.
fn expect_remedy(cluster: &Cluster, code: &str, words: &str) -> Result<()> {
    let findings = expect_findings(cluster, &[code])?;
    let remedy = findings[0]["remedy"].as_str().unwrap_or_default();
    println!("{code}: {remedy}");
    ensure!(remedy.contains(words), "{code}: {remedy}");
    Ok(())
}

fn server_ok(cluster: &Cluster, port: u16, words: &str) -> Result<()> {
    let words: Vec<&str> = words.split(' ').map(|word| word.trim_matches('"')).collect();
    let reply = cluster.server_at(port)?.command(&words)?;
    ensure!(reply.is_ok(), "{words:?}: {reply}");
    Ok(())
}

fn set(cluster: &Cluster, [option, value]: &[&str; 2]) -> Result<()> {
    sentinel_ok(cluster, &["SENTINEL", "SET", GROUP, option, value])
}

fn sentinel_ok(cluster: &Cluster, words: &[&str]) -> Result<()> {
    let reply = cluster.node(0)?.command(words)?;
    ensure!(reply.is_ok(), "{words:?}: {reply}");
    Ok(())
}

#[test]
fn planted_faults_are_found() {
    scenario("planted_faults_are_found", options(), |cluster| {
        cluster.require_ours();
        let master = cluster.master_port()?;
        let replicas = cluster.ports_except(master);
        let (first, second) = (replicas[0], replicas[1]);
        expect_findings(cluster, &["keeps-nothing"])?;
        server_ok(cluster, master, "CONFIG SET appendonly yes")?;
        expect_findings(cluster, &[])?;
        ensure!(cli(cluster, 0, &["check"], "")?.status == 0, "all is well");

        check_missing_permissions(cluster, second)?;
        for (port, fault, fix, code, remedy) in [
            (
                first,
                "CONFIG SET min-replicas-to-write 2",
                "CONFIG SET min-replicas-to-write 0",
                "min-replicas",
                "CONFIG SET min-replicas-to-write 1",
            ),
            (
                first,
                "CONFIG SET replica-read-only no",
                "CONFIG SET replica-read-only yes",
                "writable-replica",
                "CONFIG SET replica-read-only yes",
            ),
            (
                second,
                "CONFIG SET maxmemory 100000000",
                "CONFIG SET maxmemory 0",
                "less-memory",
                "CONFIG SET maxmemory",
            ),
        ] {
            server_ok(cluster, port, fault)?;
            expect_remedy(cluster, code, remedy)?;
            server_ok(cluster, port, fix)?;
            expect_findings(cluster, &[])?;
        }
        for (fault, fix, code) in [
            (["quorum", "4"], ["quorum", "2"], "quorum"),
            (
                ["failover-timeout", "500"],
                ["failover-timeout", "60000"],
                "failover-timeout",
            ),
        ] {
            set(cluster, &fault)?;
            expect_remedy(
                cluster,
                code,
                &format!("sentinelctl set {GROUP} {}={}", fix[0], fix[1]),
            )?;
            set(cluster, &fix)?;
            expect_findings(cluster, &[])?;
        }

        check_runtime_faults(cluster, master, first, second)
    });
}

#[test]
fn reads_need_no_backlog() {
    scenario("reads_need_no_backlog", options(), |cluster| {
        cluster.require_ours();
        let master = cluster.server_at(cluster.master_port()?)?;
        master.expect_ok(&["CONFIG", "SET", "appendonly", "yes"])?;
        let key = "k".repeat(1_000_000);
        wait_for("check is silent under heavy reads", TIMEOUT, || {
            master.command(&["GET", &key])?;
            let input: f64 = master.info("stats")?["instantaneous_input_kbps"].parse()?;
            let found = findings(cluster)?;
            ensure!(input > 1_000.0 && found.is_empty(), "{input} kB/s: {found:?}");
            Ok(())
        })
    });
}

#[test]
fn the_documented_acl_user_gets_no_unreported_denials() {
    scenario("the_manuals_user_is_denied_nothing", options(), |cluster| {
        cluster.require_ours();
        let manual = include_str!("../../../docs/SECURITY.md");
        let user = manual
            .lines()
            .find_map(|line| line.trim().strip_prefix("user sentinel "))
            .unwrap();
        let ports: Vec<u16> = cluster.servers.iter().map(|server| server.port()).collect();
        let on_all = |cluster: &Cluster, command: &str| {
            ports
                .iter()
                .try_for_each(|port| server_ok(cluster, *port, command))
        };
        on_all(cluster, "CONFIG SET appendonly yes")?;
        on_all(cluster, &format!("ACL SETUSER sentinel {user}"))?;
        sentinel_ok(
            cluster,
            &[
                "SENTINEL",
                "SET",
                GROUP,
                "auth-user",
                "sentinel",
                "auth-pass",
                "SECRET",
            ],
        )?;
        expect_findings(cluster, &["optional-rights", "open-port"])?;
        let reported = cli(cluster, 0, &["check"], "")?;
        ensure!(reported.status == 3, "{reported:?}");
        on_all(cluster, "ACL SETUSER sentinel +config|get")?;
        on_all(cluster, "ACL LOG RESET")?;
        expect_findings(cluster, &["open-port"])?;
        for server in &cluster.servers {
            let denied = server.command(&["ACL", "LOG"])?;
            ensure!(denied.array()?.is_empty(), "{denied}");
        }
        Ok(())
    });
}

/// Revokes ACL permissions that a failover or the check itself needs, and expects a finding for each.
fn check_missing_permissions(cluster: &Cluster, port: u16) -> Result<()> {
    for (permission, code) in [
        ("config|rewrite", "no-right"),
        ("client|list", "optional-rights"),
        ("config|get", "optional-rights"),
        ("time", "optional-rights"),
    ] {
        server_ok(cluster, port, &format!("ACL SETUSER default -{permission}"))?;
        expect_remedy(cluster, code, &format!("+{permission}"))?;
        server_ok(cluster, port, &format!("ACL SETUSER default +{permission}"))?;
        expect_findings(cluster, &[])?;
    }
    Ok(())
}

/// Faults caused by write load, passwords and dead servers.
fn check_runtime_faults(cluster: &mut Cluster, master: u16, first: u16, second: u16) -> Result<()> {
    for port in [first, second] {
        server_ok(cluster, port, "CONFIG SET replica-priority 0")?;
    }
    expect_remedy(cluster, "no-candidate", "CONFIG SET replica-priority 100")?;
    server_ok(cluster, first, "CONFIG SET replica-priority 100")?;

    server_ok(cluster, second, "CONFIG SET repl-backlog-size 16384")?;
    // Too much for that backlog, but not for the default of the other servers.
    let writer = Writer::start(cluster.sentinel_ports(), Duration::from_millis(10), None);
    expect_remedy(cluster, "small-backlog", "CONFIG SET repl-backlog-size")?;
    writer.stop()?;
    server_ok(cluster, second, "CONFIG SET repl-backlog-size 1048576")?;

    server_ok(cluster, second, "CONFIG SET requirepass another")?;
    let auth = format!("SENTINEL SET {GROUP} auth-pass");
    expect_remedy(cluster, "credentials", &auth)?;
    cluster.server_at_mut(second)?.process()?.kill9()?;
    expect_remedy(cluster, "unreachable", "start it")?;
    let reported = cli(cluster, 1, &["check", GROUP], "")?;
    ensure!(
        reported.status == 2 && reported.text.contains("what to do"),
        "{reported:?}"
    );
    ensure!(cluster.master_port()? == master, "a check changes nothing");
    ensure!(
        cluster.server_at(first)?.role()? == "slave",
        "a check changes nothing"
    );
    Ok(())
}

/// Covers faults in the servers' startup options and in the layout of the deployment.
#[test]
fn faults_of_the_installation_are_found() {
    scenario("faults_of_the_installation_are_found", options(), |cluster| {
        cluster.require_ours();
        let master = cluster.master_port()?;
        let replicas = cluster.ports_except(master);
        let (first, second) = (replicas[0], replicas[1]);
        server_ok(cluster, master, "CONFIG SET appendonly yes")?;
        expect_findings(cluster, &[])?;

        let server = cluster.server_at_mut(first)?;
        server.process()?.kill9()?;
        server.launch_as(&["--rename-command", "CONFIG", "HIDDEN"].map(str::to_owned))?;
        let renamed = format!("SENTINEL SET {GROUP} rename-command CONFIG");
        expect_remedy(cluster, "renamed-command", &renamed)?;
        let server = cluster.server_at_mut(first)?;
        server.process()?.kill9()?;
        let dir = server.file().with_file_name("").display().to_string();
        let program = redis::program()?.display().to_string();
        server.launch_through(&format!(
            "exec {program} --port {first} --bind 127.0.0.1 --dir {dir} --logfile redis.log --replicaof 127.0.0.1 {master}"
        ))?;
        expect_remedy(cluster, "no-config-file", "sentinelctl boot-role")?;
        let server = cluster.server_at_mut(first)?;
        server.process()?.kill9()?;
        server.restart()?;
        expect_findings(cluster, &[])?;

        let port = master.to_string();
        sentinel_ok(
            cluster,
            &["SENTINEL", "MONITOR", "renamed", "127.0.0.1", &port, "2"],
        )?;
        wait_for("both names are told", TIMEOUT, || {
            let findings = findings(cluster)?;
            let reported = findings.iter().filter(|f| f["code"] == "two-names");
            let remedy = format!("run SENTINEL REMOVE for the outdated name, {GROUP} or renamed");
            let mut remedies = reported.map(|f| f["remedy"].as_str().unwrap_or_default());
            ensure!(remedies.any(|own| own == remedy), "{findings:?}");
            Ok(())
        })?;
        sentinel_ok(cluster, &["SENTINEL", "REMOVE", "renamed"])?;
        expect_findings(cluster, &[])?;

        // The sentinels have the password, but the servers have no `masterauth`.
        set(cluster, &["auth-pass", "secret"])?;
        server_ok(cluster, first, "CONFIG SET requirepass secret")?;
        let found = expect_findings(cluster, &["no-masterauth", "no-masterauth", "open-port"])?;
        let remedy = found[0]["remedy"].as_str().unwrap_or_default();
        ensure!(remedy.contains("CONFIG SET masterauth"), "{remedy}");
        for port in [master, second] {
            server_ok(cluster, port, "CONFIG SET masterauth secret")?;
        }
        expect_findings(cluster, &["open-port"])?;

        for port in [first, second] {
            cluster.server_at_mut(port)?.process()?.kill9()?;
        }
        let reply = cluster.node(0)?.command(&["SENTINEL", "RESET", GROUP])?;
        println!("RESET: {reply}");
        set(cluster, &["auth-pass", ""])?;
        expect_remedy(cluster, "no-replica", &format!("replicaof 127.0.0.1 {master}"))
    });
}
