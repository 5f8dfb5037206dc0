//! Tests `SENTINEL FAILOVER` while a client writes every 2 ms, with servers that lack commands and
//! processes that fail midway. No acknowledged write may be lost, and no write may be paused for more than 5 s.

use std::io::Write as _;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;
use integration::harness::writer::{Writer, Written};
use integration::harness::{Cluster, ClusterOptions, runs};

const TIMEOUT: Duration = Duration::from_secs(40);
const WRITE_INTERVAL: Duration = Duration::from_millis(2);
/// Writes are paused for at most 5 s. The rest allows the client to rediscover the master.
const LONGEST_GAP: Duration = Duration::from_millis(6_500);

/// The fault injected during the failover.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    /// The preferred replica refuses `SLAVEOF`.
    TargetRefuses,
    /// The preferred replica is frozen once writes are paused.
    TargetStops,
    /// The failover leader is killed once writes are paused.
    FailoverLeaderDies,
}

struct Case {
    name: &'static str,
    /// Lines for the servers' files.
    lines: &'static str,
    fault: Fault,
    /// Whether the address has to change.
    switches: bool,
}

fn cases() -> [Case; 6] {
    let case = |name, lines, fault, switches| Case {
        name,
        lines,
        fault,
        switches,
    };
    [
        case("no CONFIG", "rename-command CONFIG \"\"\n", Fault::None, true),
        case("no CLIENT", "rename-command CLIENT \"\"\n", Fault::None, true),
        case(
            "no ROLE",
            "user watch on >secret allchannels +@all -role\n",
            Fault::None,
            true,
        ),
        case("target refuses", "", Fault::TargetRefuses, true),
        case("target stops", "", Fault::TargetStops, false),
        case("executor dies", "", Fault::FailoverLeaderDies, false),
    ]
}

fn start(case: &Case) -> Result<Cluster> {
    let mut cluster = Cluster::start_servers(ClusterOptions::default())?;
    if !case.lines.is_empty() {
        for server in &mut cluster.servers {
            server.process()?.kill9()?;
            let mut file = std::fs::OpenOptions::new().append(true).open(server.file())?;
            file.write_all(case.lines.as_bytes())?;
            server.restart()?;
        }
    }
    for node in &mut cluster.nodes {
        node.launch()?;
    }
    cluster.wait_ready()?;
    if case.lines.starts_with("user") {
        // Only the sentinels get the restricted user, because the writer needs ROLE.
        let words = [
            "SENTINEL",
            "SET",
            GROUP,
            "auth-user",
            "watch",
            "auth-pass",
            "secret",
        ];
        let reply = cluster.node(0)?.command(&words)?;
        ensure!(reply.is_ok(), "{reply}");
        cluster.wait_ready()?;
    }
    Ok(cluster)
}

/// Waits until the master has paused writes or has been demoted.
fn wait_paused(cluster: &Cluster, master: u16) -> Result<()> {
    wait_for("writes are held back", TIMEOUT, || {
        let blocked = cluster.server_at(master)?.info("clients")?;
        let blocked = blocked
            .get("blocked_clients")
            .context("no blocked_clients")?
            .clone();
        let role = cluster.server_at(master)?.role()?;
        ensure!(blocked != "0" || role != "master", "nobody waits");
        Ok(())
    })
}

fn round(cluster: &mut Cluster, case: &Case, round: usize) -> Result<()> {
    cluster.wait_ready()?;
    let old = cluster.master_port()?;
    let target = *cluster.ports_except(old).first().context("no replica")?;
    let asked = round % cluster.nodes.len();
    let writer = Writer::start(cluster.sentinel_ports(), WRITE_INTERVAL, None);
    writer.wait_more(50, TIMEOUT)?;
    if case.fault != Fault::None {
        prefer(cluster, old, target)?;
    }
    if case.fault == Fault::TargetRefuses {
        deny_slaveof(cluster, target, true)?;
    }
    // In every second round, prolong the pause: a stalled replica never catches up.
    let interrupts = matches!(case.fault, Fault::TargetStops | Fault::FailoverLeaderDies);
    let stalls = interrupts && round % 2 == 0;
    if stalls {
        set_paused(cluster, target, true)?;
    }
    let words = ["SENTINEL", "FAILOVER", GROUP];
    wait_for("the failover is accepted", TIMEOUT, || {
        let reply = cluster.node(asked)?.command(&words)?;
        ensure!(reply.is_ok(), "it was answered {reply}");
        Ok(())
    })?;
    if interrupts {
        wait_paused(cluster, old)?;
    }
    match case.fault {
        Fault::TargetStops => cluster.server_at_mut(target)?.process()?.freeze()?,
        Fault::FailoverLeaderDies => cluster.node_mut(asked)?.process()?.kill9()?,
        Fault::None | Fault::TargetRefuses => {}
    }
    if case.switches {
        cluster.wait_new_master(old, TIMEOUT)?;
    }
    let enough = writer.acknowledged() + 300;
    wait_for("writes go on", TIMEOUT, || {
        // The target may have caught up before it stalled. It then becomes the master, and this test's pause blocks writes.
        if stalls && case.fault != Fault::TargetStops && cluster.master_port()? == target {
            set_paused(cluster, target, false)?;
        }
        // A stop that came after the switch would cause a second, unplanned failover.
        if case.fault == Fault::TargetStops && !stalls && cluster.master_port()? == target {
            cluster.server_at_mut(target)?.process()?.thaw()?;
        }
        let count = writer.acknowledged();
        ensure!(count >= enough, "{count} of {enough}");
        Ok(())
    })?;
    if case.fault == Fault::TargetStops {
        cluster.server_at_mut(target)?.process()?.thaw()?;
    }
    if stalls {
        set_paused(cluster, target, false)?;
    }
    match case.fault {
        Fault::FailoverLeaderDies => cluster.node_mut(asked)?.start()?,
        Fault::TargetRefuses => deny_slaveof(cluster, target, false)?,
        Fault::None | Fault::TargetStops => {}
    }
    let written = finish(cluster, writer)?;
    let name = format!("{}, round {round}", case.name);
    check_writes(cluster, &name, old, &written)
}

/// Waits until the failover has ended and the group is healthy, then stops the writer.
fn finish(cluster: &mut Cluster, writer: Writer) -> Result<Written> {
    wait_for("the plan is over", TIMEOUT, || {
        for node in &cluster.nodes {
            let flags = node.master()?.remove("flags").context("no flags")?;
            ensure!(flags == "master", "{flags}");
        }
        Ok(())
    })?;
    cluster.wait_ready()?;
    writer.wait_more(100, TIMEOUT)?;
    writer.stop()
}

fn check_writes(cluster: &Cluster, name: &str, old: u16, written: &Written) -> Result<()> {
    let master = cluster.master_port()?;
    let missing = written.missing(master, None)?;
    let gap = written.longest_gap();
    println!(
        "{name}: {old} -> {master}, {} writes, {} errors, longest gap {:.0} ms, {} lost",
        written.acknowledged.len(),
        written.errors,
        gap.as_secs_f64() * 1000.0,
        missing.len()
    );
    ensure!(
        missing.is_empty(),
        "{} acknowledged writes are lost",
        missing.len()
    );
    ensure!(gap < LONGEST_GAP, "a write waited for {} ms", gap.as_millis());
    Ok(())
}

/// Gives `target` the best replica priority.
fn prefer(cluster: &Cluster, master: u16, target: u16) -> Result<()> {
    for port in cluster.ports_except(master).into_iter().chain([master]) {
        let priority = if port == target { "10" } else { "100" };
        let server = cluster.server_at(port)?;
        let reply = server.command(&["CONFIG", "SET", "replica-priority", priority])?;
        ensure!(reply.is_ok(), "{reply}");
    }
    Ok(())
}

fn set_paused(cluster: &Cluster, replica: u16, paused: bool) -> Result<()> {
    let server = cluster.server_at(replica)?;
    let reply = match paused {
        true => server.command(&["CLIENT", "PAUSE", "300000", "WRITE"])?,
        false => server.command(&["CLIENT", "UNPAUSE"])?,
    };
    ensure!(reply.is_ok(), "{reply}");
    Ok(())
}

/// Denies or allows `SLAVEOF` for the default user, which the sentinels use.
fn deny_slaveof(cluster: &Cluster, port: u16, refuse: bool) -> Result<()> {
    let server = cluster.server_at(port)?;
    let rule = if refuse { "-slaveof" } else { "+slaveof" };
    let reply = server.command(&["ACL", "SETUSER", "default", rule])?;
    ensure!(reply.is_ok(), "{reply}");
    Ok(())
}

#[test]
fn a_planned_failover_loses_nothing_whatever_is_missing_or_dies() {
    let only = std::env::var("SENTINEL_TEST_ONLY").ok();
    for case in cases() {
        if only.as_ref().is_some_and(|only| only != case.name) {
            continue;
        }
        let mut cluster = start(&case).unwrap_or_else(|why| panic!("{}: {why:#}", case.name));
        for number in 0..runs(2, 20) {
            if let Err(why) = round(&mut cluster, &case, number) {
                eprintln!("{}", cluster.tails(60));
                panic!("{}, round {number}: {why:#}", case.name);
            }
        }
    }
}
