//! Starts the scale benchmark's sentinels, which monitor all simulated masters, and reads their resource use.

use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::fleet::PORT;
use super::models::SimulatedServers;
use crate::bench::queries::cpu_ns;
use crate::harness::Daemon;
use crate::harness::cli::TOKEN;
use crate::harness::events::Events;
use crate::harness::http::get;
use crate::harness::process::tail;
use crate::harness::sentinel::Program;
use crate::harness::wait::wait_for_every;

/// The polling interval. One query about all groups costs a sentinel as much as several idle seconds.
const POLL: Duration = Duration::from_millis(250);

/// The sentinels, and their files.
#[derive(Debug)]
pub(crate) struct Sentinels {
    pub(crate) nodes: Vec<Daemon>,
    pub(crate) groups: usize,
    pub(crate) is_ours: bool,
    folder: TempDir,
}

/// The sentinels' configuration.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SentinelConfig {
    /// Masters, with two replicas each.
    pub(crate) groups: usize,
    /// `down-after-milliseconds`.
    pub(crate) down_after_ms: u64,
    /// The startup timeout.
    pub(crate) timeout: Duration,
    /// Redis Sentinel's files list all replicas and sentinels, as after an earlier run. Otherwise it rewrites and syncs its
    /// whole file for each of the hundreds that it discovers.
    pub(crate) skips_discovery: bool,
    /// Only one Redis Sentinel runs. Two extra simulated servers act as its peers: they answer its PINGs and echo its hellos.
    pub(crate) is_alone: bool,
}

/// The resource use of one process.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    /// CPU time so far, nanoseconds.
    pub(crate) cpu_ns: u64,
    /// Resident memory, bytes.
    pub(crate) memory: u64,
    /// Open descriptors.
    pub(crate) descriptors: usize,
}

/// Name of a group.
#[must_use]
pub(crate) fn name(group: usize) -> String {
    format!("m{group}")
}

/// A predictable ID for a Redis Sentinel, so that its peers' files can list it.
fn run_id(node: &Daemon) -> String {
    format!("{:040x}", node.port())
}

/// The addresses and IDs of the simulated sentinels, which are the replicas of an extra, unmonitored group.
fn simulated_peers(
    servers: &SimulatedServers,
    config: &SentinelConfig,
) -> impl Iterator<Item = (Ipv4Addr, String)> {
    let addresses = servers.replicas(config.groups).filter(|_| config.is_alone);
    addresses.map(|ip| (ip, format!("{:040x}", ip.to_bits())))
}

impl Sentinels {
    pub(crate) fn start(
        program: &Program,
        servers: &mut SimulatedServers,
        config: &SentinelConfig,
    ) -> Result<Self> {
        let folder = tempfile::Builder::new()
            .prefix("sentinel-scale-")
            .tempdir()
            .context("no folder")?;
        let prepare = |index| Daemon::sentinel(index, program, folder.path());
        let count = if config.is_alone { 1 } else { 3 };
        let nodes = (0..count).map(prepare).collect::<Result<Vec<_>>>()?;
        if config.is_alone {
            let heads = simulated_peers(servers, config).map(|(ip, id)| format!("{ip},{PORT},{id}"));
            servers.simulate_sentinels(&heads.collect::<Vec<_>>())?;
        }
        let mut sentinels = Self {
            nodes,
            groups: config.groups,
            is_ours: program.is_ours(),
            folder,
        };
        sentinels.write_files(servers, config)?;
        for node in &mut sentinels.nodes {
            node.launch()?;
        }
        for node in &mut sentinels.nodes {
            node.wait_ping_for(config.timeout)?;
        }
        Ok(sentinels)
    }

    fn write_files(&self, servers: &SimulatedServers, config: &SentinelConfig) -> Result<()> {
        for node in &self.nodes {
            let (port, dir) = (node.port(), node.dir().display());
            let mut text = format!("port {port}\ndir {dir}\nlogfile sentinel.log\n");
            if self.is_ours {
                for peer in self.nodes.iter().map(Daemon::port).filter(|other| *other != port) {
                    writeln!(text, "sentinel peer 127.0.0.1 {peer}")?;
                }
                writeln!(text, "admin-port {}\nadmin-token {TOKEN}", node.admin_port())?;
            } else {
                text.push_str("bind 127.0.0.1\nprotected-mode no\n");
                // Redis Sentinel does not read descriptors above `maxclients`, and reports those servers as down.
                writeln!(text, "maxclients {}", (self.groups * 7).max(10_000))?;
            }
            let skips_discovery = config.skips_discovery && !self.is_ours;
            if skips_discovery {
                writeln!(text, "sentinel myid {}", run_id(node))?;
            }
            let down_after_ms = config.down_after_ms;
            for group in 0..self.groups {
                let (name, master) = (name(group), servers.master(group));
                writeln!(text, "sentinel monitor {name} {master} {PORT} 2")?;
                writeln!(text, "sentinel down-after-milliseconds {name} {down_after_ms}")?;
                writeln!(text, "sentinel failover-timeout {name} 10000")?;
                if skips_discovery {
                    for replica in servers.replicas(group) {
                        writeln!(text, "sentinel known-replica {name} {replica} {PORT}")?;
                    }
                    for other in self.nodes.iter().filter(|other| other.port() != port) {
                        let (port, id) = (other.port(), run_id(other));
                        writeln!(text, "sentinel known-sentinel {name} 127.0.0.1 {port} {id}")?;
                    }
                    for (ip, id) in simulated_peers(servers, config) {
                        writeln!(text, "sentinel known-sentinel {name} {ip} {PORT} {id}")?;
                    }
                }
            }
            std::fs::write(node.file(), text).context("cannot write sentinel.conf")?;
        }
        Ok(())
    }

    /// Waits until every sentinel knows all servers and peers, reports all masters as healthy, and is able to fail over.
    pub(crate) fn wait_ready(&self, timeout: Duration) -> Result<()> {
        wait_for_every(POLL, "all groups are whole", timeout, || {
            self.nodes.iter().try_for_each(|node| self.check_discovered(node))
        })?;
        wait_for_every(POLL, "all groups may be acted on", timeout, || {
            self.check_failover_enabled()
        })
    }

    /// Waits until no `sentinel-node` is overloaded. An overloaded node probes less, which would understate its cost.
    pub(crate) fn wait_not_overloaded(&self, timeout: Duration) -> Result<()> {
        let check_load = |node: &Daemon| {
            let (_, metrics) = get(node.admin_port(), "/metrics")?;
            ensure!(
                metrics.contains("\nsentinel_overloaded 0"),
                "node {}",
                node.index()
            );
            Ok(())
        };
        wait_for_every(8 * POLL, "no sentinel is overloaded", timeout, || {
            self.nodes
                .iter()
                .filter(|_| self.is_ours)
                .try_for_each(check_load)
        })
    }

    fn check_discovered(&self, node: &Daemon) -> Result<()> {
        let info = node.command(&["INFO", "sentinel"])?.text()?;
        let whole = |line: &&str| line.contains("status=ok") && line.contains("slaves=2,sentinels=3");
        let count = info.lines().filter(whole).count();
        ensure!(
            count == self.groups,
            "node {}: {count} of {}",
            node.index(),
            self.groups
        );
        Ok(())
    }

    fn check_failover_enabled(&self) -> Result<()> {
        for node in &self.nodes {
            let mut client = node.client()?;
            for group in [0, self.groups / 2, self.groups - 1] {
                let answer = client.command(&["SENTINEL", "CKQUORUM", &name(group)])?.text()?;
                ensure!(answer.starts_with("OK"), "{answer}");
            }
            if self.is_ours {
                let members = node.members()?;
                members
                    .masters
                    .keys()
                    .try_for_each(|name| members.check_enabled(name))?;
                ensure!(members.count("learner") == 0, "some do not vote yet");
            }
        }
        Ok(())
    }

    pub(crate) fn usage(&mut self) -> Result<Vec<Usage>> {
        let of = |node: &mut Daemon| {
            let process = node.process()?;
            let pid = process.id();
            let descriptors = std::fs::read_dir(format!("/proc/{pid}/fd")).context("descriptors")?;
            Ok(Usage {
                cpu_ns: cpu_ns(pid)?,
                memory: process.resident_bytes().unwrap_or(0),
                descriptors: descriptors.count(),
            })
        };
        self.nodes.iter_mut().map(of).collect()
    }

    /// Events of all sentinels.
    pub(crate) fn events(&self) -> Result<Events> {
        let mut events = Events::new();
        for node in &self.nodes {
            events.subscribe(node.index(), node.port())?;
        }
        Ok(events)
    }

    /// The last lines of each log.
    #[must_use]
    pub(crate) fn tails(&self) -> String {
        let tails = self.nodes.iter().map(|node| tail(&node.log_path(), 20));
        tails.collect::<Vec<_>>().join("\n---\n")
    }

    /// Stops the sentinels, preserves their directory and returns its path.
    pub(crate) fn keep(self) -> std::path::PathBuf {
        drop(self.nodes);
        self.folder.keep()
    }
}
