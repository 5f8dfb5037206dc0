//! Tests `SENTINEL FAILOVER ... COORDINATED`: either the master hands over with Redis's `FAILOVER`, or nothing changes.
//!
//! To stall a hand-over, the tests run `CLIENT PAUSE WRITE` on the replica. It still answers, but applies nothing more
//! from its master, so the offsets never become equal.

use std::io::Write as _;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::events::Events;
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_between, ms_since, now};
use integration::harness::wait::wait_for;
use integration::harness::writer::Writer;
use integration::harness::{Cluster, ClusterOptions, latency, runs, scenario};

const TIMEOUT: Duration = Duration::from_secs(30);
const FAILOVER: [&str; 4] = ["SENTINEL", "FAILOVER", GROUP, "COORDINATED"];
const WRITE_INTERVAL: Duration = Duration::from_millis(5);

fn request_failover(cluster: &Cluster, node: usize) -> Result<()> {
    wait_for("the coordinated failover is accepted", TIMEOUT, || {
        let reply = cluster.node(node)?.command(&FAILOVER)?;
        ensure!(reply.is_ok(), "it was answered {reply}");
        Ok(())
    })
}

/// The total number of full syncs that the servers have served.
fn full_syncs(cluster: &Cluster) -> Result<u64> {
    let mut sum = 0;
    for server in &cluster.servers {
        let info = server.info("stats")?;
        sum += info.get("sync_full").context("no sync_full")?.parse::<u64>()?;
    }
    Ok(sum)
}

#[test]
fn a_hand_over_loses_no_acknowledged_write_and_needs_no_full_resync() {
    scenario(
        "a_hand_over_loses_no_acknowledged_write_and_needs_no_full_resync",
        ClusterOptions::default(),
        |cluster| {
            for round in 0..runs(3, 20) {
                one_hand_over(cluster, round).with_context(|| format!("round {round}"))?;
            }
            Ok(())
        },
    );
}

fn one_hand_over(cluster: &mut Cluster, round: usize) -> Result<()> {
    cluster.wait_ready()?;
    let (old, syncs) = (cluster.master_port()?, full_syncs(cluster)?);
    let writer = Writer::start(cluster.sentinel_ports(), WRITE_INTERVAL, None);
    writer.wait_more(100, TIMEOUT)?;
    let asked = now();
    request_failover(cluster, round % cluster.nodes.len())?;
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    let switched = now();
    writer.wait_more(100, TIMEOUT)?;
    let written = writer.stop()?;
    let missing = written.missing(new, None)?;
    println!(
        "round {round}: switched {:.0} ms after the command, {} writes, {} errors, longest gap {:.0} ms, {} lost",
        ms_between(asked, switched),
        written.acknowledged.len(),
        written.errors,
        written.longest_gap().as_secs_f64() * 1000.0,
        missing.len()
    );
    ensure!(missing.is_empty(), "acknowledged writes are lost: {missing:?}");
    // The writer's connection is closed once. On a slow machine it may also time out before that.
    ensure!(written.errors <= 2, "the writer saw {} errors", written.errors);
    cluster.wait_ready()?;
    let info = cluster.server_at(old)?.info("replication")?;
    let follows = info.get("master_port").context("the old master is no replica")?;
    ensure!(*follows == new.to_string(), "the old master follows {follows}");
    let log = std::fs::read_to_string(cluster.server_at(new)?.log_path()).context("log")?;
    ensure!(
        log.contains("Failover request received"),
        "the new master was not told by the old one"
    );
    let more = full_syncs(cluster)? - syncs;
    ensure!(more == 0, "{more} full synchronisations");
    let server = cluster.server_at(old)?;
    let refused = server.command(&["SET", "k", "v"])?;
    let text = refused.error().unwrap_or_default().to_owned();
    ensure!(
        text.starts_with("READONLY"),
        "a write on the old master is answered {refused}"
    );
    Ok(())
}

/// A deployment with a single replica, which the test will stall.
fn single_replica(failover_timeout_ms: u64) -> ClusterOptions {
    let mut options = ClusterOptions {
        replicas: 1,
        ..ClusterOptions::default()
    };
    options.settings.failover_timeout_ms = failover_timeout_ms;
    options
}

/// A hand-over that waits for its replica.
struct StalledHandOver {
    master: u16,
    replica: u16,
    failover_leader: usize,
    events: Events,
}

fn stall_hand_over(cluster: &mut Cluster) -> Result<StalledHandOver> {
    let master = cluster.master_port()?;
    let replica = *cluster.ports_except(master).first().context("no replica")?;
    let failover_leader = cluster.raft_leader()?;
    let events = cluster.events()?;
    set_paused(cluster, replica, true)?;
    let mut client = cluster.server_at(master)?.client()?;
    client.command(&["SET", "not-yet", "replicated"])?;
    request_failover(cluster, failover_leader)?;
    wait_for("the master hands over", TIMEOUT, || {
        let info = cluster.server_at(master)?.info("replication")?;
        let state = info.get("master_failover_state").context("no state")?;
        ensure!(state == "waiting-for-sync", "it says {state}");
        Ok(())
    })?;
    let flags = cluster.node(failover_leader)?.master()?.remove("flags");
    let flags = flags.context("no flags")?;
    ensure!(
        flags == "master,failover_in_progress,coordinated_failover",
        "flags {flags}"
    );
    Ok(StalledHandOver {
        master,
        replica,
        failover_leader,
        events,
    })
}

fn set_paused(cluster: &Cluster, replica: u16, paused: bool) -> Result<()> {
    let server = cluster.server_at(replica)?;
    let reply = if paused {
        server.command(&["CLIENT", "PAUSE", "300000", "WRITE"])?
    } else {
        server.command(&["CLIENT", "UNPAUSE"])?
    };
    ensure!(reply.is_ok(), "{reply}");
    Ok(())
}

/// Checks that the failover aborts, the master accepts writes again, and a retry succeeds once the replica is unpaused.
fn expect_rollback(cluster: &mut Cluster, waiting: &mut StalledHandOver, event: &str) -> Result<()> {
    let aborted = waiting
        .events
        .wait(event, TIMEOUT, |published| published.name == event)?;
    ensure!(
        aborted.node == waiting.failover_leader,
        "node {} says {event}",
        aborted.node
    );
    let asked = now();
    let server = cluster.server_at(waiting.master)?;
    let reply = server.command(&["SET", "after", "it"])?;
    ensure!(reply.is_ok(), "a write is answered {reply}");
    let took = ms_since(asked);
    // A pause that was left in force would end 4.5 s after the hand-over began.
    latency::check_within(
        "write after an aborted coordinated failover",
        took,
        200.0,
        1_200.0,
    )?;
    ensure!(cluster.master_port()? == waiting.master, "the master has changed");
    set_paused(cluster, waiting.replica, false)?;
    cluster.wait_ready()?;
    request_failover(cluster, waiting.failover_leader)?;
    let new = cluster.wait_new_master(waiting.master, TIMEOUT)?;
    ensure!(new == waiting.replica, "{new} is the new master");
    let value = cluster.server_at(new)?.command(&["GET", "after"])?;
    ensure!(value.text()? == "it", "the write is lost: {value}");
    cluster.wait_ready()
}

#[test]
fn a_hand_over_that_takes_too_long_is_undone() {
    let name = "a_hand_over_that_takes_too_long_is_undone";
    scenario(name, single_replica(3_000), |cluster| {
        let writer = Writer::start(cluster.sentinel_ports(), WRITE_INTERVAL, None);
        writer.wait_more(20, TIMEOUT)?;
        let mut waiting = stall_hand_over(cluster)?;
        expect_rollback(cluster, &mut waiting, "-failover-abort-slave-timeout")?;
        writer.wait_more(20, TIMEOUT)?;
        let written = writer.stop()?;
        let missing = written.missing(cluster.master_port()?, None)?;
        ensure!(missing.is_empty(), "acknowledged writes are lost: {missing:?}");
        Ok(())
    });
}

#[test]
fn a_frozen_replica_is_not_waited_for_until_the_timeout() {
    let name = "a_frozen_replica_is_not_waited_for_until_the_timeout";
    scenario(name, single_replica(120_000), |cluster| {
        let mut waiting = stall_hand_over(cluster)?;
        let frozen = cluster.server_at_mut(waiting.replica)?.process()?;
        frozen.freeze()?;
        let event = waiting.events.wait("it is called off", TIMEOUT, |event| {
            event.name == "-failover-abort-slave-timeout"
        });
        cluster.server_at_mut(waiting.replica)?.process()?.thaw()?;
        event?;
        expect_rollback(cluster, &mut waiting, "-failover-abort-slave-timeout")
    });
}

#[test]
fn a_master_that_dies_while_it_hands_over_is_replaced() {
    let name = "a_master_that_dies_while_it_hands_over_is_replaced";
    scenario(name, single_replica(120_000), |cluster| {
        let waiting = stall_hand_over(cluster)?;
        cluster.server_at_mut(waiting.master)?.process()?.kill9()?;
        let new = cluster.wait_new_master(waiting.master, TIMEOUT)?;
        ensure!(new == waiting.replica, "{new} is the new master");
        set_paused(cluster, new, false)?;
        cluster.server_at_mut(waiting.master)?.restart()?;
        cluster.wait_ready()
    });
}

#[test]
fn a_new_failover_leader_finishes_the_hand_over() {
    let name = "a_new_failover_leader_finishes_the_hand_over";
    scenario(name, single_replica(120_000), |cluster| {
        let writer = Writer::start(cluster.sentinel_ports(), WRITE_INTERVAL, None);
        writer.wait_more(20, TIMEOUT)?;
        let mut waiting = stall_hand_over(cluster)?;
        cluster.node_mut(waiting.failover_leader)?.process()?.kill9()?;
        let successor = wait_for("another node executes the plan", TIMEOUT, || {
            let next = cluster.raft_leader()?;
            let mut master = cluster.node(next)?.master()?;
            let flags = master.remove("flags").context("no flags")?;
            ensure!(flags.contains("coordinated_failover"), "node {next}: {flags}");
            let state = master.remove("failover-state").context("no state")?;
            ensure!(state == "wait_promotion", "node {next}: {state}");
            Ok(next)
        })?;
        set_paused(cluster, waiting.replica, false)?;
        let new = cluster.wait_new_master(waiting.master, TIMEOUT)?;
        ensure!(new == waiting.replica, "{new} is the new master");
        writer.wait_more(20, TIMEOUT)?;
        let missing = writer.stop()?.missing(new, None)?;
        ensure!(missing.is_empty(), "acknowledged writes are lost: {missing:?}");
        let event = "+failover-end";
        waiting.events.wait("the successor ends it", TIMEOUT, |e| {
            e.node == successor && e.name == event
        })?;
        cluster.node_mut(waiting.failover_leader)?.start()?;
        cluster.wait_ready()
    });
}

#[test]
fn a_server_without_the_command_leaves_everything_as_it_was() {
    let name = "a_server_without_the_command_leaves_everything_as_it_was";
    if let Err(error) = without_the_command() {
        eprintln!("REPRODUCE WITH: cargo test --workspace --test failover coordinated_failover {name}");
        panic!("{name}: {error:#}");
    }
}

fn without_the_command() -> Result<()> {
    let mut cluster = Cluster::start_servers(ClusterOptions::default())?;
    for server in &mut cluster.servers {
        server.process()?.kill9()?;
        let mut file = std::fs::OpenOptions::new().append(true).open(server.file())?;
        writeln!(file, "rename-command FAILOVER \"\"")?;
        server.restart()?;
    }
    for node in &mut cluster.nodes {
        node.launch()?;
    }
    cluster.wait_ready()?;
    let (master, mut events) = (cluster.master_port()?, cluster.events()?);
    request_failover(&cluster, 0)?;
    let event = "-failover-abort-slave-timeout";
    events.wait(event, TIMEOUT, |published| published.name == event)?;
    let reply = cluster.server_at(master)?.command(&["SET", "k", "v"])?;
    ensure!(reply.is_ok(), "a write is answered {reply}");
    cluster.wait_ready()?;
    ensure!(cluster.master_port()? == master, "the master has changed");
    // A plain failover does not need the FAILOVER command.
    let plain = cluster.node(0)?.command(&["SENTINEL", "FAILOVER", GROUP])?;
    ensure!(plain.is_ok(), "{plain}");
    cluster.wait_new_master(master, TIMEOUT)?;
    cluster.wait_ready()
}

/// The sentinels may not run `CLIENT PAUSE`, but `FAILOVER` pauses writes by itself.
#[test]
fn a_hand_over_works_without_permission_to_pause() {
    let name = "a_hand_over_works_without_permission_to_pause";
    scenario(name, ClusterOptions::default(), |cluster| {
        let rights = "+multi +exec +slaveof +ping +info +role +config|rewrite +client|setname +client|kill \
                      +script|kill +subscribe +failover";
        let mut words = vec!["ACL", "SETUSER", "watch", "on", ">secret", "allchannels", "-@all"];
        words.extend(rights.split_whitespace());
        for server in &cluster.servers {
            let reply = server.command(&words)?;
            ensure!(reply.is_ok(), "{reply}");
        }
        let set = [
            "SENTINEL",
            "SET",
            GROUP,
            "auth-user",
            "watch",
            "auth-pass",
            "secret",
        ];
        let reply = cluster.node(0)?.command(&set)?;
        ensure!(reply.is_ok(), "{reply}");
        cluster.wait_ready()?;
        let old = cluster.master_port()?;
        let writer = Writer::start(cluster.sentinel_ports(), WRITE_INTERVAL, None);
        writer.wait_more(50, TIMEOUT)?;
        request_failover(cluster, 0)?;
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        writer.wait_more(50, TIMEOUT)?;
        let missing = writer.stop()?.missing(new, None)?;
        ensure!(missing.is_empty(), "acknowledged writes are lost: {missing:?}");
        let log = std::fs::read_to_string(cluster.server_at(new)?.log_path()).context("log")?;
        ensure!(
            log.contains("Failover request received"),
            "the old master did not hand over"
        );
        cluster.wait_ready()
    });
}

/// An operator runs `FAILOVER` on the master. The sentinels must adopt the result, and not promote a third server.
#[test]
fn a_manual_failover_is_adopted() {
    for replicas in [1, 2] {
        let options = ClusterOptions {
            replicas,
            ..ClusterOptions::default()
        };
        scenario("a_manual_failover_is_adopted", options, |cluster| {
            let old = cluster.master_port()?;
            let to = *cluster.ports_except(old).last().context("no replica")?;
            let words = ["FAILOVER", "TO", "127.0.0.1", &to.to_string()];
            let reply = cluster.server_at(old)?.command(&words)?;
            ensure!(reply.is_ok(), "{reply}");
            wait_for("it is a master", TIMEOUT, || {
                let role = cluster.server_at(to)?.role()?;
                ensure!(role == "master", "it is a {role}");
                Ok(())
            })?;
            let server = cluster.server_at(to)?;
            let reply = server.command(&["SET", "since", "then"])?;
            ensure!(reply.is_ok(), "{reply}");
            let new = cluster.wait_new_master(old, TIMEOUT)?;
            ensure!(new == to, "{new} is the new master, not {to}");
            cluster.wait_ready()?;
            let value = cluster.server_at(new)?.command(&["GET", "since"])?;
            ensure!(value.text()? == "then", "the write is lost: {value}");
            Ok(())
        });
    }
}
