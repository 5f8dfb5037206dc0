//! Tests servers that lack some of the commands of Redis 6.2: Kvrocks and Redis 6.0. `make servers-test` runs them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::harness::cli::{self, cli};
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::writer::Writer;
use integration::harness::{Cluster, Daemon};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a test on three servers of this program, which have their default settings.
fn with_servers(program: &Path, args: &[&str], test: impl FnOnce(&mut Cluster) -> Result<()>) -> Result<()> {
    let mut cluster = Cluster::start_servers(cli::options())?;
    let (base, master) = (cluster.base().to_owned(), cluster.servers[0].port());
    for (index, server) in cluster.servers.iter_mut().enumerate() {
        server.discard();
        let (port, dir) = (server.port(), base.join(format!("other-{index}")));
        std::fs::create_dir(&dir)?;
        let role = if index == 0 {
            String::new()
        } else {
            format!("slaveof 127.0.0.1 {master}\n")
        };
        server.write(&format!(
            "bind 127.0.0.1\nport {port}\ndir {}\n{role}",
            dir.display()
        ))?;
        start(server, program, args)?;
    }
    cluster.start_nodes(&[0, 1, 2])?;
    let run = |cluster: &mut Cluster| {
        wait_for("the sentinels are ready", TIMEOUT, || {
            (0..3)
                .try_for_each(|node| cluster.is_ready(node))
                .and_then(|()| cluster.check_enabled())
        })?;
        test(cluster)
    };
    run(&mut cluster).with_context(|| cluster.tails(30))
}

/// `args` precede the file's name.
fn start(server: &mut Daemon, program: &Path, args: &[&str]) -> Result<()> {
    let args: Vec<String> = args
        .iter()
        .map(ToString::to_string)
        .chain([server.file().display().to_string()])
        .collect();
    server.launch_command(program, &args)?;
    server.wait_ping()
}

fn refuses(cluster: &Cluster, command: &[&str]) -> Result<()> {
    let reply = cluster.node(0)?.command(&[&["SENTINEL"], command].concat())?;
    ensure!(reply.error().is_some(), "{command:?} was answered {reply}");
    Ok(())
}

fn fails_over_and_names_its_limits(program: &Path, args: &[&str], name: &str) -> Result<()> {
    with_servers(program, args, |cluster| {
        let report = cli(cluster, 0, &["check"], "")?.text;
        ensure!(report.contains(&format!("it runs {name}")), "{report}");
        ensure!(
            report.contains("use-rsid-psync yes") == (name == "Kvrocks"),
            "{report}"
        );
        cluster
            .node(0)?
            .expect_ok(&["SENTINEL", "SET", GROUP, "crash-down-after-milliseconds", "100"])?;
        let why = cli(cluster, 0, &["why"], "")?.text;
        ensure!(
            name != "Kvrocks" || !why.contains("100 ms") && why.contains("Kvrocks"),
            "{why}"
        );
        cluster
            .node(0)?
            .expect_ok(&["SENTINEL", "SET", GROUP, "crash-down-after-milliseconds", "0"])?;
        refuses(cluster, &["SET", GROUP, "durability", "sync"])?;

        let (first, writer) = (
            cluster.master_port()?,
            Writer::start(cluster.sentinel_ports(), Duration::from_millis(5), None),
        );
        writer.wait_more(100, TIMEOUT)?;
        wait_for("the failover is accepted", TIMEOUT, || {
            cluster.node(0)?.expect_ok(&["SENTINEL", "FAILOVER", GROUP])
        })?;
        let second = cluster.wait_new_master(first, TIMEOUT)?;
        writer.wait_more(100, TIMEOUT)?;
        let missing = writer.stop()?.missing(second, None)?;
        ensure!(missing.is_empty(), "the planned failover lost {missing:?}");
        cluster.wait_replica(first, second, TIMEOUT)?;

        let (_, third) = cluster.fail_over(&[0, 1, 2], GROUP, TIMEOUT)?;
        cluster
            .server_at(third)?
            .expect_ok(&["SET", "after", "the crash"])?;
        start(cluster.server_at_mut(second)?, program, args)?;
        cluster.wait_replica(second, third, TIMEOUT)
    })
}

#[test]
#[ignore = "needs Kvrocks; make servers-test runs it"]
fn kvrocks_survives_a_planned_failover_and_a_crash() -> Result<()> {
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/servers/kvrocks/bin/kvrocks");
    fails_over_and_names_its_limits(&program, &["-c"], "Kvrocks")
}

#[test]
#[ignore = "needs the path of a redis-server 6.0 in REDIS_6_0; make servers-test then runs it"]
fn redis_6_0_survives_a_planned_failover_and_a_crash() -> Result<()> {
    let program = std::env::var_os("REDIS_6_0")
        .map(PathBuf::from)
        .context("REDIS_6_0 is not set")?;
    fails_over_and_names_its_limits(&program, &[], "Redis 6.0")
}
