//! Runs routine faults under write load: crashes, restarts, hangs, upgrades and reboots. In every persistence mode, no
//! server may end up protected or considered unrelated, and all replicas must reattach without an operator.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::cases::seed;
use integration::harness::sentinel::GROUP;
use integration::harness::time::pause_ms;
use integration::harness::wait::wait_for;
use integration::harness::writer::Writer;
use integration::harness::{Cluster, ClusterOptions, runs, scenario};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{Rng, SeedableRng};

const TIMEOUT: Duration = Duration::from_secs(60);
const WRITE_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    /// The master dies, and restarts after the failover.
    Crash,
    /// The master dies and restarts at once.
    Restart,
    /// The master hangs for half of `down-after-milliseconds`.
    Hang,
    /// A rolling restart: each replica, then the master after `SENTINEL FAILOVER`.
    Upgrade,
    /// One server and one sentinel restart together, whatever their roles.
    Reboot,
    /// All sentinels restart at once.
    Sentinels,
}

const ALL: [Event; 6] = [
    Event::Crash,
    Event::Restart,
    Event::Hang,
    Event::Upgrade,
    Event::Reboot,
    Event::Sentinels,
];

fn run_faults(name: &str, settings: &[(&str, &str)]) {
    scenario(name, ClusterOptions::default(), |cluster| {
        let seed = seed();
        let mut rng = StdRng::seed_from_u64(seed);
        for server in &cluster.servers {
            for (key, value) in settings {
                ensure!(server.command(&["CONFIG", "SET", key, value])?.is_ok(), "{key}");
            }
            ensure!(server.command(&["CONFIG", "REWRITE"])?.is_ok());
        }
        for round in 0..runs(1, 20) {
            let mut events = ALL;
            events.shuffle(&mut rng);
            println!("{name}: seed {seed} round {round}: {events:?}");
            for event in events {
                let label = || format!("seed {seed}, round {round}, {event:?}");
                inject(cluster, event, &mut rng).with_context(label)?;
                expect_no_operator_needed(cluster).with_context(label)?;
            }
        }
        Ok(())
    });
}

fn inject(cluster: &mut Cluster, event: Event, rng: &mut StdRng) -> Result<()> {
    let master = cluster.master_port()?;
    let writer = Writer::start(cluster.sentinel_ports(), WRITE_INTERVAL, None);
    writer.wait_more(100, TIMEOUT)?;
    match event {
        Event::Crash => {
            cluster.server_at_mut(master)?.process()?.kill9()?;
            cluster.wait_new_master(master, TIMEOUT)?;
            cluster.server_at_mut(master)?.restart()?;
        }
        Event::Restart => {
            cluster.server_at_mut(master)?.process()?.kill9()?;
            cluster.server_at_mut(master)?.restart()?;
        }
        Event::Hang => {
            cluster.server_at_mut(master)?.process()?.freeze()?;
            pause_ms(500);
            cluster.server_at_mut(master)?.process()?.thaw()?;
        }
        Event::Upgrade => upgrade(cluster, master)?,
        Event::Reboot => {
            let index = rng.random_range(0..cluster.nodes.len());
            cluster.node_mut(index)?.process()?.kill9()?;
            cluster
                .servers
                .get_mut(index)
                .context("no server")?
                .process()?
                .kill9()?;
            pause_ms(rng.random_range(100..3_000));
            cluster.servers.get_mut(index).context("no server")?.restart()?;
            cluster.start_sentinels(&[index])?;
        }
        Event::Sentinels => {
            for node in &mut cluster.nodes {
                node.process()?.kill9()?;
            }
            let all: Vec<usize> = (0..cluster.nodes.len()).collect();
            cluster.start_sentinels(&all)?;
        }
    }
    writer.wait_more(100, TIMEOUT)?;
    writer.stop()?;
    cluster.wait_ready()
}

fn upgrade(cluster: &mut Cluster, master: u16) -> Result<()> {
    for port in cluster.ports_except(master) {
        cluster.server_at_mut(port)?.process()?.terminate()?;
        cluster.server_at_mut(port)?.restart()?;
        cluster.wait_ready()?;
    }
    wait_for("the failover is accepted", TIMEOUT, || {
        let reply = cluster.node(0)?.command(&["SENTINEL", "FAILOVER", GROUP])?;
        ensure!(reply.is_ok(), "it was answered {reply}");
        Ok(())
    })?;
    cluster.wait_new_master(master, TIMEOUT)?;
    cluster.wait_ready()?;
    cluster.server_at_mut(master)?.process()?.terminate()?;
    cluster.server_at_mut(master)?.restart()
}

/// Checks that no sentinel has reported a protected or unrelated server.
fn expect_no_operator_needed(cluster: &Cluster) -> Result<()> {
    for node in &cluster.nodes {
        let lines = node.log_messages()?;
        let alarm = lines
            .iter()
            .find(|line| line.contains("+data-held") || line.contains("+foreign-instance"));
        ensure!(alarm.is_none(), "sentinel {}: {alarm:?}", node.index());
    }
    Ok(())
}

#[test]
fn with_snapshots() {
    run_faults("with_snapshots", &[("save", "1 1")]);
}

#[test]
fn with_append_only_files() {
    run_faults("with_append_only_files", &[("appendonly", "yes")]);
}

#[test]
fn with_nothing_on_disk() {
    run_faults("with_nothing_on_disk", &[]);
}
