//! Injects random faults into two to five sentinels with various config files. Two clusters must never act on one master,
//! and no epoch may decrease. After the faults, one cluster must enable failover, or every node must report why not.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::{run_case, seed};
use integration::harness::observer::Observer;
use integration::harness::redis::Access;
use integration::harness::runs;
use integration::harness::time::{now, pause_ms};
use integration::harness::wait::{wait_for, wait_for_every};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::files::{self, NAME, TIMEOUT};

/// The time allowed for recovery after the last fault.
const HEAL_TIMEOUT: Duration = Duration::from_secs(90);

/// How the config files name the other sentinels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PeerConfig {
    Nothing,
    Peers,
    Known,
    /// `known-sentinel` lines, including one for a sentinel that does not exist.
    Stale,
}

fn id(index: usize) -> String {
    char::from_digit(u32::try_from(index).unwrap_or_default() + 1, 16)
        .unwrap_or('f')
        .to_string()
        .repeat(40)
}

impl PeerConfig {
    fn text(self, ports: &[u16], own: u16, unused_port: u16) -> String {
        let index_of = |port: u16| ports.iter().position(|known| *known == port).unwrap_or_default();
        let known: String = ports
            .iter()
            .filter(|port| **port != own)
            .map(|port| {
                format!(
                    "sentinel known-sentinel {NAME} 127.0.0.1 {port} {}\n",
                    id(index_of(*port))
                )
            })
            .collect();
        let me = format!("sentinel myid {}\n", id(index_of(own)));
        match self {
            Self::Nothing => String::new(),
            Self::Peers => files::peers(ports, own),
            Self::Known => me + &known,
            Self::Stale => {
                format!(
                    "{me}{known}sentinel known-sentinel {NAME} 127.0.0.1 {unused_port} {}\n",
                    "f".repeat(40)
                )
            }
        }
    }
}

/// Kills, freezes, wipes and restarts nodes at random.
struct Chaos<'a> {
    world: &'a mut Deployment,
    observer: &'a Observer,
    rng: StdRng,
    /// For each node, when its freeze ends, or `None` if it is not frozen.
    thaw_at: Vec<Option<Instant>>,
    wipes: usize,
}

impl Chaos<'_> {
    fn run(&mut self, length: Duration) -> Result<()> {
        let end = now() + length;
        while now() < end {
            pause_ms(self.rng.random_range(200..1500));
            self.thaw_due(now())?;
            let node = self.rng.random_range(0..self.world.nodes.len());
            self.inject_fault(node)?;
        }
        Ok(())
    }

    fn inject_fault(&mut self, node: usize) -> Result<()> {
        if self.thaw_at[node].is_some() {
            return Ok(());
        }
        let daemon = &mut self.world.nodes[node];
        if !daemon.is_running() {
            println!("  start {node}");
            return daemon.launch();
        }
        match self.rng.random_range(0..10) {
            0..4 => {
                println!("  kill {node}");
                daemon.kill()
            }
            4..6 => {
                let length = Duration::from_millis(self.rng.random_range(300..8_000));
                println!("  freeze {node} for {length:?}");
                self.thaw_at[node] = Some(now() + length);
                daemon.process()?.freeze()
            }
            6..8 => {
                println!("  wipe {node}");
                self.wipes += 1;
                daemon.kill()?;
                self.observer.forget(node);
                daemon.wipe()?;
                daemon.launch()
            }
            _ => {
                println!("  restart {node}");
                daemon.kill()?;
                daemon.launch()
            }
        }
    }

    fn thaw_due(&mut self, at: Instant) -> Result<()> {
        for node in 0..self.thaw_at.len() {
            if self.thaw_at[node].is_some_and(|due| due <= at) {
                self.thaw_at[node] = None;
                self.world.nodes[node].process()?.thaw()?;
            }
        }
        Ok(())
    }

    fn heal(&mut self) -> Result<()> {
        self.thaw_due(now() + HEAL_TIMEOUT)?;
        for node in &mut self.world.nodes {
            if !node.is_running() {
                node.launch()?;
            }
        }
        self.world.nodes.iter_mut().try_for_each(|node| node.wait_ping())
    }
}

fn run_faults(world: &mut Deployment, seed: u64) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(seed);
    let count = rng.random_range(2..=5);
    let lines = [
        PeerConfig::Nothing,
        PeerConfig::Peers,
        PeerConfig::Known,
        PeerConfig::Stale,
    ][rng.random_range(0..4)];
    println!("seed {seed}: {count} nodes, lines: {lines:?}");
    let master = world.group(Access::Open, 1)?;
    let master = world.servers[master].port();
    let (ports, unused_port) = (world.free_ports(count)?, world.port()?);
    for port in &ports {
        world.node(*port, |dir| {
            files::stock_config(*port, dir, master, &lines.text(&ports, *port, unused_port))
        })?;
    }
    let observer = Observer::start(&ports, NAME);
    let mut chaos = Chaos {
        world,
        observer: &observer,
        rng,
        thaw_at: vec![None; count],
        wipes: 0,
    };
    chaos.run(Duration::from_secs(u64::try_from(runs(12, 40))?))?;
    chaos.heal()?;
    let wipes = chaos.wipes;
    let healed = now();
    let nodes: Vec<usize> = (0..count).collect();
    let is_enabled = wait_enabled_or_explained(world, &nodes, healed)?;
    if is_enabled {
        println!("  acting {:.1} s after healing", healed.elapsed().as_secs_f64());
        one_failover(world, &nodes)?;
    } else {
        ensure!(
            lines == PeerConfig::Stale || wipes > 0,
            "nothing was lost for ever, and still nothing acts"
        );
    }
    let summary = observer.end()?;
    println!("  {} answers of nodes whose group acts", summary.enabled_replies);
    Ok(())
}

/// Returns whether one cluster has enabled failover. If none has, every node must give a reason.
fn wait_enabled_or_explained(world: &Deployment, nodes: &[usize], healed: Instant) -> Result<bool> {
    let gap = Duration::from_millis(100);
    let wait = wait_for_every(gap, "one group acts", HEAL_TIMEOUT, || {
        world.check_enabled_on(nodes, NAME)
    });
    let Err(reason) = wait else { return Ok(true) };
    println!("  nothing acts {:?} after healing: {reason:#}", healed.elapsed());
    for node in nodes {
        let members = world.nodes[*node].members()?;
        let why = members.why(NAME);
        println!(
            "  node {node} ({}): {why}",
            members.cluster_id.as_deref().unwrap_or("lone")
        );
        ensure!(
            !why.is_empty(),
            "node {node} does not say why nothing acts: {members:?}"
        );
    }
    Ok(false)
}

/// Checks that a failover runs once, and that every node logs the switch once.
fn one_failover(world: &mut Deployment, nodes: &[usize]) -> Result<()> {
    let count = |world: &Deployment, text: &str| -> Vec<usize> {
        world.nodes.iter().map(|node| node.logged(text)).collect()
    };
    let executed: usize = count(world, "+selected-slave").iter().sum();
    let switches = count(world, "+switch-master");
    let (old, new) = world.fail_over(nodes, NAME, TIMEOUT)?;
    wait_for("every node tells the switch", TIMEOUT, || {
        let more: Vec<usize> = count(world, "+switch-master")
            .iter()
            .zip(&switches)
            .map(|(a, b)| a - b)
            .collect();
        ensure!(
            more.iter().all(|more| *more == 1),
            "+switch-master was told {more:?} times"
        );
        Ok(())
    })?;
    let more = count(world, "+selected-slave").iter().sum::<usize>() - executed;
    ensure!(more == 1, "the failover was executed {more} times");
    world.return_as_replica(old, new, TIMEOUT)
}

#[test]
fn random_fault_sequences() {
    let first = seed();
    let has_seed = std::env::var_os("SENTINEL_TEST_SEED").is_some();
    let count = if has_seed {
        1
    } else {
        u64::try_from(runs(3, 30)).unwrap_or(1)
    };
    for seed in first..first + count {
        println!("to repeat this one: SENTINEL_TEST_SEED={seed}");
        run_case("histories::random_fault_sequences", &|world| {
            run_faults(world, seed)
        });
    }
}
