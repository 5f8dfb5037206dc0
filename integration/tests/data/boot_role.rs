//! Tests `boot-role`, with which a Redis server asks the sentinels for its role before it starts. A total outage must
//! lose no data in any start order, even if the master returns empty or with an old snapshot.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::boot_role::launch_with_boot_role;
use integration::harness::cases::seed;
use integration::harness::cli::{cli, options};
use integration::harness::data::{exec, keys, remove_snapshot, save, wait_keys, write};
use integration::harness::http::get_json;
use integration::harness::process::Process;
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_since, now, pause_ms};
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::watch::two_masters;
use integration::harness::{Cluster, ClusterOptions, latency, runs, scenario};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{Rng as _, SeedableRng as _};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Keys written between snapshots. A difference below 1 KiB does not affect the choice of master (`docs/DATA.md`).
const STEP: i64 = 100;

/// The server's role as `redis-server` arguments, or `None` if it must wait.
fn role(cluster: &Cluster, port: u16) -> Result<Option<Vec<String>>> {
    let server = format!("127.0.0.1:{port}");
    let dir = cluster.server_at(port)?.file().with_file_name("");
    let dir = dir.display().to_string();
    let report = cli(cluster, 0, &["boot-role", &server, "--dir", &dir], "")?;
    if report.status != 0 {
        return Ok(None);
    }
    let words = format!("--{}", report.text);
    Ok(Some(words.split_whitespace().map(str::to_owned).collect()))
}

/// Starts the servers in the given order, each as soon as it gets a role.
fn start_all(cluster: &mut Cluster, mut waiting: Vec<u16>) -> Result<()> {
    wait_for("all are told what to be", TIMEOUT, || {
        let mut left = Vec::new();
        for port in &waiting {
            match role(cluster, *port)? {
                Some(role) => cluster.server_at_mut(*port)?.launch_as(&role)?,
                None => left.push(*port),
            }
        }
        waiting = left;
        ensure!(waiting.is_empty(), "{waiting:?} wait");
        Ok(())
    })
}

fn kill_all(cluster: &mut Cluster) -> Result<()> {
    for server in &mut cluster.servers {
        server.process()?.kill9()?;
    }
    for node in &mut cluster.nodes {
        node.process()?.kill9()?;
    }
    Ok(())
}

fn expect_keys(cluster: &mut Cluster, expected: i64) -> Result<()> {
    wait_for("all have all keys", TIMEOUT, || {
        for server in &cluster.servers {
            let port = server.port();
            let keys = keys(cluster, port)?;
            ensure!(keys == expected, "{port} has {keys} of {expected} keys");
        }
        Ok(())
    })?;
    cluster.wait_ready()
}

/// Waits until the Raft log has the master's replication ID, which tells a returning server from an unrelated one.
fn expect_recorded(cluster: &mut Cluster) -> Result<()> {
    cluster.wait_recorded()?;
    wait_for("the log knows the master's history", TIMEOUT, || {
        let id = cluster
            .master_server()?
            .info("replication")?
            .remove("master_replid");
        let master = get_json(cluster.node(0)?.admin_port(), &format!("/v1/masters/{GROUP}"))?;
        let known = &master["lineage"]["replication_ids"];
        let id = id.context("no master_replid")?;
        ensure!(known.to_string().contains(&id), "{id} is not in {known}");
        Ok(())
    })
}

/// Waits until the Raft log records that all three servers have keys and are persistent.
fn expect_recorded_keys(cluster: &Cluster) -> Result<()> {
    wait_for("the log knows who holds data", TIMEOUT, || {
        let master = get_json(cluster.node(0)?.admin_port(), &format!("/v1/masters/{GROUP}"))?;
        let servers = master["lineage"]["servers"].as_array().context("no servers")?;
        let holds = |server: &serde_json::Value| server["keys"] != 0 && server["persists"] == true;
        ensure!(servers.len() == 3 && servers.iter().all(holds), "{servers:?}");
        Ok(())
    })
}

#[test]
fn no_replica_copies_an_empty_master() {
    scenario("no_replica_copies_an_empty_master", options(), |cluster| {
        cluster.require_ours();
        let master = cluster.master_port()?;
        write(cluster, master, "key", 100)?;
        let ports: Vec<u16> = cluster.servers.iter().map(|server| server.port()).collect();
        for port in &ports {
            wait_keys(cluster, *port, 100)?;
            save(cluster, *port)?;
        }
        expect_recorded_keys(cluster)?;
        kill_all(cluster)?;
        let dump = cluster.server_at(master)?.file().with_file_name("dump.rdb");
        std::fs::remove_file(&dump).context("no snapshot")?;
        for node in &mut cluster.nodes {
            node.start()?;
        }
        wait_for("the master has to wait for whoever holds data", TIMEOUT, || {
            let server = format!("127.0.0.1:{master}");
            let dir = dump.with_file_name("").display().to_string();
            let report = cli(cluster, 0, &["boot-role", &server, "--dir", &dir], "")?;
            ensure!(
                report.status == 2 && report.errors.contains("restart empty"),
                "{report:?}"
            );
            Ok(())
        })?;
        start_all(cluster, ports)?;
        expect_keys(cluster, 100)?;
        ensure!(cluster.master_port()? != master, "the empty one is the master");
        expect_recorded(cluster)
    });
}

/// Waits until the used part of `data-grace` is reset to zero. It accumulates over outages in quick succession.
fn wait_grace_reset(cluster: &Cluster) -> Result<()> {
    wait_for("the master is back for good", TIMEOUT, || {
        let master = get_json(cluster.node(0)?.admin_port(), &format!("/v1/masters/{GROUP}"))?;
        let held = &master["lineage"]["held_ms"];
        ensure!(*held == 0, "held for {held} ms");
        Ok(())
    })
}

/// A server's persistence mode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Persistence {
    Snapshots,
    AppendOnlyFile,
}

/// Kills all processes and restarts them in random order. Servers use `boot-role`, as in the shipped systemd unit.
fn cold_starts(name: &str, persistence: &[Persistence]) {
    scenario(name, options(), |cluster| {
        cluster.require_ours();
        let seed = seed();
        let mut rng = StdRng::seed_from_u64(seed);
        let mut expected = 0;
        let mut took = Vec::new();
        let modes = configure(cluster, persistence, &mut rng)?;
        expect_recorded(cluster)?;
        for round in 0..runs(2, 100) {
            let report = format!("seed {seed}, round {round}, {modes:?}");
            took.push(cold_start(cluster, &modes, round, &mut expected, &mut rng).context(report)?);
        }
        took.sort_by(f64::total_cmp);
        println!(
            "{name}: {} cold starts, {expected} keys, all up after the last start: median {:.1} s, at most {:.1} s",
            took.len(),
            took[took.len() / 2] / 1000.0,
            took[took.len() - 1] / 1000.0
        );
        Ok(())
    });
}

fn configure(cluster: &Cluster, persistence: &[Persistence], rng: &mut StdRng) -> Result<Vec<Persistence>> {
    let mut modes = Vec::new();
    for server in &cluster.servers {
        let mode = *persistence.choose(rng).context("no way to keep data")?;
        if mode == Persistence::AppendOnlyFile {
            append_only(cluster, server.port())?;
        }
        modes.push(mode);
    }
    Ok(modes)
}

fn append_only(cluster: &Cluster, port: u16) -> Result<()> {
    exec(cluster, port, &["CONFIG", "SET", "appendfsync", "always"])?;
    exec(cluster, port, &["CONFIG", "SET", "appendonly", "yes"])?;
    exec(cluster, port, &["CONFIG", "REWRITE"])
}

/// Returns the milliseconds from the last start until the group has recovered.
fn cold_start(
    cluster: &mut Cluster,
    modes: &[Persistence],
    round: usize,
    expected: &mut i64,
    rng: &mut StdRng,
) -> Result<f64> {
    let mut servers: Vec<(u16, Persistence)> = cluster
        .servers
        .iter()
        .map(|server| server.port())
        .zip(modes.iter().copied())
        .collect();
    servers.shuffle(rng);
    // Each server saves a newer snapshot than the previous one.
    for (port, persistence) in &servers {
        let master = cluster.master_port()?;
        write(cluster, master, &format!("{round}:{port}"), STEP)?;
        *expected += STEP;
        wait_keys(cluster, *port, *expected)?;
        if *persistence == Persistence::Snapshots {
            save(cluster, *port)?;
        }
    }
    expect_recorded_keys(cluster)?;
    wait_grace_reset(cluster)?;
    let old = cluster.master_port()?;
    let mut all: Vec<usize> = (0..cluster.servers.len() + cluster.nodes.len()).collect();
    all.shuffle(rng);
    for index in &all {
        process(cluster, *index)?.kill9()?;
        pause_ms(rng.random_range(0..300));
    }
    let ports: Vec<u16> = servers.iter().map(|(port, _)| *port).collect();
    let observer = two_masters(ports);
    all.shuffle(rng);
    for index in &all {
        pause_ms(rng.random_range(0..2_000));
        match index.checked_sub(cluster.servers.len()) {
            Some(node) => cluster.node_mut(node)?.launch()?,
            None => launch_with_boot_role(cluster, *index)?,
        }
    }
    let start = now();
    expect_keys(cluster, *expected)?;
    let took = ms_since(start);
    expect_recorded(cluster)?;
    if let Some(violation) = observer.end() {
        anyhow::bail!("{violation}");
    }
    println!(
        "round {round}: started in the order {all:?}, {old} -> {}, up after {took:.0} ms",
        cluster.master_port()?
    );
    latency::check("cold start with boot-role", took, 30_000.0)?;
    Ok(took)
}

/// Indexes the servers first, then the sentinels.
fn process(cluster: &mut Cluster, index: usize) -> Result<&mut Process> {
    match index.checked_sub(cluster.servers.len()) {
        Some(node) => cluster.node_mut(node)?.process(),
        None => cluster.servers[index].process(),
    }
}

#[test]
fn cold_starts_in_any_order_lose_nothing() {
    cold_starts("cold_starts_in_any_order_lose_nothing", &[Persistence::Snapshots]);
}

#[test]
fn cold_starts_with_append_only_files_lose_nothing() {
    let persistence = [Persistence::Snapshots, Persistence::AppendOnlyFile];
    cold_starts("cold_starts_with_append_only_files_lose_nothing", &persistence);
}

#[test]
fn an_empty_master_is_replaced_even_before_any_keys_are_recorded() {
    let name = "an_empty_master_is_replaced_even_before_any_keys_are_recorded";
    // The master returns long before it would be considered down.
    scenario(name, ClusterOptions::down_after(60_000), |cluster| {
        let old = cluster.master_port()?;
        cluster.wait_recorded()?;
        // Stop the periodic INFO, or the sentinels would see the new keys within ten seconds.
        for period in ["100", "600000"] {
            for node in &cluster.nodes {
                ensure!(
                    node.command(&["SENTINEL", "DEBUG", "INFO-PERIOD", period])?
                        .is_ok()
                );
            }
            holds_for("the monitors take it", Duration::from_millis(1_200), || Ok(()))?;
        }
        write(cluster, old, "cached", 100)?;
        wait_for("it would be compared first", TIMEOUT, || {
            let report = cli(cluster, 0, &["boot-role", &format!("127.0.0.1:{old}")], "")?;
            ensure!(report.text.trim() == "replicaof 127.0.0.1 0", "{report:?}");
            Ok(())
        })?;
        cluster.server_at_mut(old)?.process()?.kill9()?;
        remove_snapshot(cluster, old)?;
        launch_with_boot_role(cluster, 0)?;
        let new = cluster.wait_new_master(old, TIMEOUT)?;
        wait_keys(cluster, new, 100)?;
        wait_keys(cluster, old, 100)
    });
}

#[test]
fn a_recent_snapshot_of_the_master_does_not_replace_later_append_only_files() {
    let name = "a_recent_snapshot_of_the_master_does_not_replace_later_append_only_files";
    scenario(name, options(), |cluster| {
        let master = cluster.master_port()?;
        let replicas = cluster.ports_except(master);
        replicas.iter().try_for_each(|port| append_only(cluster, *port))?;
        write(cluster, master, "recorded", STEP)?;
        save(cluster, master)?;
        expect_recorded_keys(cluster)?;
        // The snapshot includes every write that the Raft log knows of.
        let nodes = cluster.stop_sentinels()?;
        save(cluster, master)?;
        write(cluster, master, "later", STEP)?;
        replicas
            .iter()
            .try_for_each(|port| wait_keys(cluster, *port, 2 * STEP))?;
        for server in &mut cluster.servers {
            server.process()?.kill9()?;
        }
        cluster.start_sentinels(&nodes)?;
        for index in 0..cluster.servers.len() {
            launch_with_boot_role(cluster, index)?;
        }
        expect_keys(cluster, 2 * STEP)
    });
}

#[test]
fn time_without_sentinels_does_not_count_toward_data_grace() {
    let name = "time_without_sentinels_does_not_count_toward_data_grace";
    const GRACE_MS: u64 = 6_000;
    scenario(name, options(), |cluster| {
        let grace = GRACE_MS.to_string();
        let set = ["SENTINEL", "SET", GROUP, "data-grace", &grace];
        ensure!(cluster.node(0)?.command(&set)?.is_ok());
        let master = cluster.master_port()?;
        write(cluster, master, "key", STEP)?;
        for port in cluster.ports_except(0) {
            wait_keys(cluster, port, STEP)?;
            save(cluster, port)?;
        }
        expect_recorded_keys(cluster)?;
        let nodes = cluster.stop_sentinels()?;
        for server in &mut cluster.servers {
            server.process()?.kill9()?;
        }
        launch_with_boot_role(cluster, 0)?;
        let waits = |cluster: &Cluster| {
            ensure!(cluster.server_at(master)?.role().is_err(), "it has started");
            Ok(())
        };
        let longer = Duration::from_millis(GRACE_MS + 1_000);
        holds_for("nobody can tell it anything", longer, || waits(cluster))?;
        cluster.start_sentinels(&nodes)?;
        let port = master.to_string();
        let report = |cluster: &Cluster, waited_ms: &str| {
            let asked = [
                "SENTINEL",
                "BOOT-ROLE",
                "127.0.0.1",
                &port,
                "DATA",
                "WAITED",
                waited_ms,
            ];
            anyhow::Ok(cluster.node(0)?.command(&asked)?.to_string())
        };
        wait_for("the sentinels can say it", TIMEOUT, || {
            ensure!(cli(cluster, 0, &["boot-role", &format!("127.0.0.1:{port}")], "")?.status == 2);
            Ok(())
        })?;
        holds_for("the replicas are waited for", Duration::from_secs(1), || {
            waits(cluster)
        })?;
        ensure!(report(cluster, "0")?.contains("wait"), "before data-grace");
        ensure!(!report(cluster, &grace)?.contains("wait"), "after it");
        wait_keys(cluster, master, STEP)
    });
}
