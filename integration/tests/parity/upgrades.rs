//! Tests upgrades of running clusters. `make upgrade-test` builds the releases that they start from.

use std::io::{Read, Write};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use integration::harness::sentinel::{GROUP, Program};
use integration::parity::operations::sentinel_failover;
use integration::parity::topology::{ALL, Topology};
use sentinel_proto::peer::UPGRADE_REMEDY;

use crate::conditions::{await_sync, enable_sync};
use crate::upkeep::{await_parallel_syncs, fail_over, with_servers};

/// Release 0.6.0.
const PREVIOUS: &str = "ffc65577";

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

fn upgrade_one_at_a_time(is_sync: bool) -> Result<()> {
    with_servers(|d| {
        let (old, new) = (release(PREVIOUS), d.program.clone());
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
            ensure!(!d.is_stuck, "stage {stage}");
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
fn the_previous_release_is_upgraded_one_at_a_time_with_a_rollback() -> Result<()> {
    upgrade_one_at_a_time(false)
}

#[test]
#[ignore = "make upgrade-test"]
fn the_previous_release_is_upgraded_under_durability_sync() -> Result<()> {
    upgrade_one_at_a_time(true)
}

/// What happens to a `COORDINATED` failover of the previous release, once its master waits for the replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Interruption {
    None,
    LeaderDies,
    /// The leader dies, and the replica does not catch up in time.
    ReplicaStalls,
    /// The servers swap their roles while no sentinel runs.
    Swapped,
    /// After that, the new master restarts as a replica without the latest writes.
    SwappedAndRestarted,
}

fn reports(d: &Topology, server: usize, text: &str) -> Result<()> {
    d.wait(text, || {
        ensure!(
            d.connect(server)?
                .observe(&["INFO", "replication"])?
                .text()?
                .contains(text)
        );
        Ok(())
    })
}

fn is_closed(d: &Topology) -> Result<()> {
    ensure!(
        d.cli(0, &["history", GROUP], 0)?
            .contains("the master handed over")
    );
    Ok(())
}

fn interrupt_coordinated_failover(d: &mut Topology, interruption: Interruption) -> Result<()> {
    let new = std::mem::replace(&mut d.program, release(PREVIOUS));
    d.start_sentinels()?;
    for sentinel in [0, 1] {
        d.await_voters()?;
        restart_as(d, sentinel, &new)?;
    }
    d.await_voters()?;
    d.await_stable();
    let [master, target, other] = d.roles()?;
    d.exec(target, &["CONFIG", "SET", "replica-priority", "1"])?;
    d.exec(target, &["CLIENT", "PAUSE", "60000", "WRITE"])?;
    d.exec(other, &["CLIENT", "PAUSE", "60000", "WRITE"])?;
    d.exec(master, &["SET", "latest", "write"])?;
    d.sentinel_command(2, "FAILOVER", &["COORDINATED"])?;
    reports(d, master, "waiting-for-sync")?;
    let killed: &[usize] = match interruption {
        Interruption::None => &[],
        Interruption::LeaderDies | Interruption::ReplicaStalls => &[2],
        Interruption::Swapped | Interruption::SwappedAndRestarted => &ALL,
    };
    d.kill_sentinels(killed);
    if matches!(
        interruption,
        Interruption::LeaderDies | Interruption::ReplicaStalls
    ) {
        reports(d, master, "no-failover")?;
    }
    if interruption == Interruption::ReplicaStalls {
        d.wait("the plan is closed", || is_closed(d))?;
        ensure!(d.master()? == master);
    }
    d.exec(other, &["CLIENT", "UNPAUSE"])?;
    d.exec(target, &["CLIENT", "UNPAUSE"])?;
    if killed == ALL {
        reports(d, target, "role:master")?;
    }
    if interruption == Interruption::SwappedAndRestarted {
        d.kill(target)?;
        d.wipe(target)?;
        d.start_from_template(target, Some(master))?;
    }
    killed
        .iter()
        .try_for_each(|sentinel| d.start_sentinel(*sentinel))?;
    d.wait("the plan is closed", || is_closed(d))?;
    d.await_stable();
    ensure!(!d.is_stuck && d.writable_masters() == 1, "{}", d.logs());
    let mut serving = d.connect(d.master()?)?;
    ensure!(serving.command(&["GET", "latest"])?.text()? == "write");
    let lost = d.client.finish()?.lost(&mut serving)?.len();
    ensure!(lost == 0, "{lost} writes are lost");
    d.start_client();
    fail_over(d)
}

#[test]
#[ignore = "make upgrade-test"]
fn an_open_coordinated_failover_of_the_previous_release_ends_without_a_loss() -> Result<()> {
    use Interruption::{LeaderDies, ReplicaStalls, Swapped, SwappedAndRestarted};
    [
        Interruption::None,
        LeaderDies,
        ReplicaStalls,
        Swapped,
        SwappedAndRestarted,
    ]
    .into_iter()
    .try_for_each(|interruption| {
        with_servers(|d| interrupt_coordinated_failover(d, interruption))
            .with_context(|| format!("{interruption:?}"))
    })
}

#[test]
#[ignore = "make upgrade-test"]
fn an_older_release_is_refused_and_then_upgraded_all_at_once() -> Result<()> {
    with_servers(|d| {
        let commit = std::env::var("SENTINEL_TEST_OLDER").unwrap_or("80dbce7d".to_owned());
        let new = std::mem::replace(&mut d.program, release(&commit));
        let port = d.network.sentinel_port.number();
        d.extra_config = ALL
            .map(|peer| format!("sentinel peer {} {port}\n", d.network.sentinel_ip(peer)))
            .concat();
        d.start_sentinels()?;
        fail_over(d)?;
        d.sentinel_command(1, "SET", &["parallel-syncs", "7"])?;
        await_parallel_syncs(d, "7")?;
        // Release 0.1.0 speaks another protocol, and its directory is converted at once.
        if commit != "1247ca4" {
            restart_as(d, 0, &new)?;
            d.wait("the remedy is shown", || {
                ensure!(
                    d.cli(0, &["members"], 2)?.contains(UPGRADE_REMEDY)
                        && d.deployment.nodes[0].logged(UPGRADE_REMEDY) > 0
                );
                Ok(())
            })?;
            // The other two still work, and this one can go back.
            d.sentinel_command(1, "SET", &["parallel-syncs", "8"])?;
            restart_as(d, 0, &release(&commit))?;
            await_parallel_syncs(d, "8")?;
            fail_over(d)?;
            d.sentinel_command(0, "SET", &["parallel-syncs", "7"])?;
        }
        let master = d.master()?;
        ALL.into_iter()
            .try_for_each(|sentinel| d.stop_sentinel(sentinel))?;
        d.program = new;
        ALL.into_iter()
            .try_for_each(|sentinel| d.start_sentinel(sentinel))?;
        d.await_voters()?;
        ensure!(d.master()? == master);
        ensure!(status_by_name(d, d.network.admin_port.number(), "/metrics")? == "403");
        fail_over(d)?;
        await_parallel_syncs(d, "7")
    })
}

#[test]
fn metrics_can_be_opened_on_the_only_admin_port() -> Result<()> {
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
                status_by_name(d, port + 1_000, "/metrics")? == "200"
                    && status_by_name(d, port + 1_000, "/v1/status")? == "403"
            );
            Ok(())
        })?;
        ensure!(status_by_name(d, port + 20_000, "/metrics").is_err());
        Ok(())
    })
}
