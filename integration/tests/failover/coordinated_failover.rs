//! Tests `SENTINEL FAILOVER ... COORDINATED`, which is a planned failover like any other, and Redis's own `FAILOVER` command.

use std::io::Write as _;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_between, now};
use integration::harness::wait::wait_for;
use integration::harness::writer::Writer;
use integration::harness::{Cluster, ClusterOptions, runs, scenario};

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

#[test]
fn the_servers_need_no_failover_command() {
    let name = "the_servers_need_no_failover_command";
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
    let master = cluster.master_port()?;
    request_failover(&cluster, 0)?;
    cluster.wait_new_master(master, TIMEOUT)?;
    cluster.wait_ready()
}

/// The sentinels may not run `CLIENT PAUSE`, so the master steps down before the replica is promoted.
#[test]
fn a_hand_over_works_without_permission_to_pause() {
    let name = "a_hand_over_works_without_permission_to_pause";
    scenario(name, ClusterOptions::default(), |cluster| {
        let rights = "+multi +exec +slaveof +ping +info +role +config|rewrite +client|setname +client|kill \
                      +script|kill +subscribe";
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
