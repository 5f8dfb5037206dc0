//! Tests upgrades from earlier releases, which are identified by commit. `make upgrade-test` builds them.

use std::io::{Read, Write};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::sentinel::Program;
use integration::parity::operations::sentinel_failover;
use integration::parity::topology::{ALL, Topology};

use crate::conditions::{await_sync, enable_sync};
use crate::upkeep::{await_parallel_syncs, fail_over, with_servers};

fn release(commit: &str) -> Program {
    Program::Ours(Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../target/releases/{commit}")))
}

fn restart_as(d: &mut Topology, sentinel: usize, program: &Program) -> Result<()> {
    d.stop_sentinel(sentinel)?;
    d.program = program.clone();
    d.start_sentinel(sentinel)
}

/// The HTTP status of a request that has no token, and a host name in its `Host` header.
fn status_by_name(d: &Topology, port: u16, path: &str) -> Result<String> {
    let mut stream = std::net::TcpStream::connect((d.network.sentinel_ip(0), port))?;
    write!(
        stream,
        "GET {path} HTTP/1.1\r\nHost: sentinel.test\r\nConnection: close\r\n\r\n"
    )?;
    let mut reply = String::new();
    stream.read_to_string(&mut reply)?;
    Ok(reply.split(' ').nth(1).context("no status")?.to_owned())
}

#[test]
#[ignore = "make upgrade-test"]
fn c481cb4_is_upgraded_one_at_a_time_with_a_rollback() -> Result<()> {
    with_servers(|d| {
        let (old, new) = (release("c481cb4"), d.program.clone());
        d.program = old.clone();
        d.start_sentinels()?;
        for (stage, (sentinel, program)) in (2..).zip([(0, &new), (1, &new), (1, &old), (1, &new), (2, &new)])
        {
            d.await_voters()?;
            restart_as(d, sentinel, program)?;
            fail_over(d)?;
            d.sentinel_command(sentinel, "SET", &["parallel-syncs", &format!("{stage}")])?;
            await_parallel_syncs(d, &format!("{stage}"))?;
        }
        ensure!(status_by_name(d, d.network.admin_port.number(), "/metrics")? == "403");
        d.await_voters()
    })
}

/// Restarts Raft leaders, each of which hands over first, until `wanted` leads.
fn make_leader(d: &mut Topology, wanted: usize, programs: &[&Program; 3]) -> Result<()> {
    for _ in 0..20 {
        d.await_voters()?;
        let leading = d.raft_leader();
        if leading == wanted {
            return Ok(());
        }
        // Leadership may pass to any voter that replies, so freeze the third. `wanted` then needs the old leader's vote.
        let third = ALL.len() - leading - wanted;
        d.deployment.nodes[third].process()?.freeze()?;
        d.wait("it is missed", || {
            ensure!(d.cli(leading, &["members"], 0)?.contains("NO FAILURE"));
            Ok(())
        })?;
        d.stop_sentinel(leading)?;
        ensure!(
            d.raft_status(wanted)?["role"] == "leader",
            "sentinel {leading} did not hand over"
        );
        d.deployment.nodes[third].process()?.thaw()?;
        d.program = programs[leading].clone();
        d.start_sentinel(leading)?;
    }
    anyhow::bail!("sentinel {wanted} does not become the Raft leader")
}

/// An option that an older member could not read is refused until the upgrade is complete.
fn expect_safeguard(d: &Topology, is_sync: bool, is_upgraded: bool) -> Result<()> {
    let option = if is_sync {
        "trust-aof"
    } else {
        "fence-isolated-master"
    };
    d.wait("the option is accepted or refused", || {
        let reply = d.network.ask(0, "SET", &[option, "yes"])?;
        let is_refused = reply
            .error()
            .is_some_and(|text| text.contains("finish the upgrade first"));
        ensure!(if is_upgraded { reply.is_ok() } else { is_refused }, "{reply}");
        Ok(())
    })
}

fn upgrade_one_at_a_time(commit: &str, is_sync: bool) -> Result<()> {
    with_servers(|d| {
        let (old, new) = (release(commit), d.program.clone());
        d.program = old.clone();
        d.start_sentinels()?;
        d.await_voters()?;
        if is_sync {
            enable_sync(d)?;
        }
        let mut programs = [&old; 3];
        // Each stage restarts one sentinel, and names the Raft leader: new, old, old after a rollback, new, new.
        let stages = [
            (0, &new, 0),
            (1, &new, 2),
            (1, &old, 1),
            (1, &new, 0),
            (2, &new, 2),
        ];
        for (stage, (sentinel, program, leading)) in (2..).zip(stages) {
            restart_as(d, sentinel, program)?;
            programs[sentinel] = program;
            make_leader(d, leading, &programs)?;
            d.await_stable();
            let master = d.master()?;
            d.kill(master)?;
            d.await_failover(master);
            let own = format!("replicaof {} {}\n", d.network.host(master), d.network.port());
            d.start_with_line(master, if is_sync { &own } else { "" })?;
            d.await_stable();
            if is_sync {
                await_sync(d)?;
            }
            sentinel_failover(d)?;
            d.await_stable();
            d.sentinel_command(sentinel, "SET", &["parallel-syncs", &format!("{stage}")])?;
            await_parallel_syncs(d, &format!("{stage}"))?;
            expect_safeguard(d, is_sync, !programs.contains(&&old))?;
            let log = |server| std::fs::read_to_string(d.file("redis", server, "log")).unwrap_or_default();
            // Servers must be parked (made replicas of an unreachable address) on port 0 only once no sentinel runs b786344.
            let parks_on_port_0 = ALL.map(log).concat().contains("MASTER 127.0.0.1:0");
            let has_b786344 = commit == "b786344" && programs.contains(&&old);
            ensure!(!d.is_stuck && parks_on_port_0 != has_b786344, "stage {stage}");
        }
        let lost = d.client.finish()?.lost(&mut d.connect(d.master()?)?)?.len();
        ensure!(
            lost <= integration::parity::IN_FLIGHT * stages.len(),
            "{lost} writes are lost"
        );
        Ok(())
    })
}

#[test]
#[ignore = "make upgrade-test"]
fn b786344_is_upgraded_one_at_a_time_with_a_rollback() -> Result<()> {
    upgrade_one_at_a_time("b786344", false)
}

#[test]
#[ignore = "make upgrade-test"]
fn a_data_directory_of_b786344_keeps_its_file_unwritten() -> Result<()> {
    let mut d = Topology::start(crate::conditions::setup("none")?, &release("b786344"))?;
    let (file, myid) = (
        d.file("sentinel", 0, "conf"),
        d.network.sentinel(0)?.command(&["SENTINEL", "MYID"])?.text()?,
    );
    let text = format!("{}sentinel myid {myid}\n", std::fs::read_to_string(&file)?);
    std::fs::write(&file, &text)?;
    restart_as(&mut d, 0, &Program::from_environment()?)?;
    d.await_voters()?;
    d.network.sentinel(0)?.command(&["SENTINEL", "FLUSHCONFIG"])?;
    ensure!(std::fs::read_to_string(&file)? == text);
    Ok(())
}

#[test]
#[ignore = "make upgrade-test"]
fn b786344_is_upgraded_under_durability_sync() -> Result<()> {
    upgrade_one_at_a_time("b786344", true)
}

#[test]
#[ignore = "make upgrade-test"]
fn release_957bfe04_is_upgraded_one_at_a_time_with_a_rollback() -> Result<()> {
    upgrade_one_at_a_time("957bfe04", false)
}

#[test]
#[ignore = "make upgrade-test"]
fn release_957bfe04_is_upgraded_under_durability_sync() -> Result<()> {
    upgrade_one_at_a_time("957bfe04", true)
}

#[test]
#[ignore = "make upgrade-test"]
fn release_80dbce7d_is_upgraded_one_at_a_time_with_a_rollback() -> Result<()> {
    upgrade_one_at_a_time("80dbce7d", false)
}

#[test]
#[ignore = "make upgrade-test"]
fn release_80dbce7d_is_upgraded_under_durability_sync() -> Result<()> {
    upgrade_one_at_a_time("80dbce7d", true)
}

#[test]
#[ignore = "make upgrade-test"]
fn release_1247ca4_is_upgraded_all_at_once() -> Result<()> {
    with_servers(|d| {
        let (old, new) = (release("1247ca4"), d.program.clone());
        d.program = old.clone();
        d.extra_config = ALL
            .map(|peer| {
                format!(
                    "sentinel peer {} {}\n",
                    d.network.sentinel_ip(peer),
                    d.network.sentinel_port.number()
                )
            })
            .concat();
        d.start_sentinels()?;
        fail_over(d)?;
        restart_as(d, 0, &new)?;
        ensure!(
            !d.deployment.nodes[0]
                .process()?
                .wait_exit(Duration::from_secs(30))?
                .success()
        );
        ensure!(
            std::fs::read_to_string(d.file("sentinel", 0, "log"))?
                .contains("stop every sentinel, then start the new version")
        );
        d.program = old;
        d.start_sentinel(0)?;
        d.await_stable();
        d.sentinel_command(1, "SET", &["parallel-syncs", "7"])?;
        await_parallel_syncs(d, "7")?;
        let master = d.master()?;
        ALL.into_iter()
            .try_for_each(|sentinel| d.stop_sentinel(sentinel))?;
        d.program = new;
        ALL.into_iter()
            .try_for_each(|sentinel| d.start_sentinel(sentinel))?;
        d.await_voters()?;
        ensure!(d.master()? == master);
        let port = d.network.admin_port.number();
        ensure!(
            status_by_name(d, port, "/metrics")? == "200" && status_by_name(d, port, "/v1/status")? == "403"
        );
        fail_over(d)?;
        await_parallel_syncs(d, "7")
    })
}

#[test]
fn the_first_default_admin_port_answers_and_metrics_can_be_opened() -> Result<()> {
    with_servers(|d| {
        // No other test connects from this IP, so the port is free there.
        d.network.sentinels[0].store(250, std::sync::atomic::Ordering::SeqCst);
        let (ip, port, file) = (
            d.network.sentinel_ip(0),
            d.network.sentinel_port.number(),
            d.file("sentinel", 0, "conf"),
        );
        std::fs::write(
            &file,
            format!("port {port}\nbind {ip}\nadmin-bind {ip}\nadmin-open-metrics yes\n"),
        )?;
        d.spawn("sentinel", 0, &d.program.path()?, &[])?;
        d.wait("it answers", || {
            ensure!(
                status_by_name(d, port + 20_000, "/metrics")? == "200"
                    && status_by_name(d, port + 20_000, "/v1/status")? == "403"
            );
            Ok(())
        })
    })
}
