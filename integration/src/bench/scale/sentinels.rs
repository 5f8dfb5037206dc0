//! Three sentinels that watch all groups of the model servers.

use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::fleet::PORT;
use super::models::Models;
use crate::bench::queries::cpu_ns;
use crate::harness::Daemon;
use crate::harness::events::Events;
use crate::harness::http::get;
use crate::harness::process::tail;
use crate::harness::sentinel::Program;
use crate::harness::wait::wait_for_every;

/// A look at all groups costs the sentinels as much as some seconds of rest.
const LOOK: Duration = Duration::from_millis(250);

/// The sentinels, and their files.
#[derive(Debug)]
pub(super) struct House {
    /// The sentinels.
    pub(super) nodes: Vec<Daemon>,
    groups: usize,
    pub(super) is_ours: bool,
    folder: TempDir,
}

/// What the sentinels are told to watch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Watched {
    /// Masters, with two replicas each.
    pub(super) groups: usize,
    /// `down-after-milliseconds`.
    pub(super) down_after_ms: u64,
    /// They may take so long until they answer.
    pub(super) patience: Duration,
    /// The files of stock sentinels name all replicas and sentinels, as after an earlier run. Who finds hundreds of them writes
    /// and syncs its whole file for each.
    pub(super) is_known: bool,
    /// One stock sentinel runs. The other two are played by two more model servers, which answer its PINGs, and by the echo of its hellos.
    pub(super) is_alone: bool,
}

/// What a process uses.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Use {
    /// CPU time so far, nanoseconds.
    pub(super) cpu_ns: u64,
    /// Resident memory, bytes.
    pub(super) memory: u64,
    /// Open descriptors.
    pub(super) descriptors: usize,
}

/// Name of a group.
#[must_use]
pub(super) fn name(group: usize) -> String {
    format!("m{group}")
}

/// Of a stock sentinel that is known already.
fn run_id(node: &Daemon) -> String {
    format!("{:040x}", node.port())
}

/// Addresses and ids of the sentinels that are played: the replicas of a group that nobody watches.
fn stand_ins(models: &Models, watched: &Watched) -> impl Iterator<Item = (Ipv4Addr, String)> {
    let addresses = models.replicas(watched.groups).filter(|_| watched.is_alone);
    addresses.map(|ip| (ip, format!("{:040x}", ip.to_bits())))
}

impl House {
    /// Starts the sentinels.
    pub(super) fn start(program: &Program, models: &mut Models, watched: &Watched) -> Result<Self> {
        let folder = tempfile::Builder::new()
            .prefix("sentinel-scale-")
            .tempdir()
            .context("no folder")?;
        let prepare = |index| Daemon::sentinel(index, program, folder.path());
        let count = if watched.is_alone { 1 } else { 3 };
        let nodes = (0..count).map(prepare).collect::<Result<Vec<_>>>()?;
        if watched.is_alone {
            let heads = stand_ins(models, watched).map(|(ip, id)| format!("{ip},{PORT},{id}"));
            models.echo(&heads.collect::<Vec<_>>())?;
        }
        let mut house = Self {
            nodes,
            groups: watched.groups,
            is_ours: program.is_ours(),
            folder,
        };
        house.write_files(models, watched)?;
        for node in &mut house.nodes {
            node.launch()?;
        }
        for node in &mut house.nodes {
            node.wait_ping_for(watched.patience)?;
        }
        Ok(house)
    }

    fn write_files(&self, models: &Models, watched: &Watched) -> Result<()> {
        for node in &self.nodes {
            let (port, dir) = (node.port(), node.dir().display());
            let mut text = format!("port {port}\ndir {dir}\nlogfile sentinel.log\n");
            if self.is_ours {
                for peer in self.nodes.iter().map(Daemon::port).filter(|other| *other != port) {
                    writeln!(text, "sentinel peer 127.0.0.1 {peer}")?;
                }
                writeln!(text, "admin-port {}", node.admin_port())?;
            } else {
                text.push_str("bind 127.0.0.1\nprotected-mode no\n");
                // It reads nothing from a descriptor above `maxclients`, and calls that server down.
                writeln!(text, "maxclients {}", (self.groups * 7).max(10_000))?;
            }
            let is_known = watched.is_known && !self.is_ours;
            if is_known {
                writeln!(text, "sentinel myid {}", run_id(node))?;
            }
            let down_after_ms = watched.down_after_ms;
            for group in 0..self.groups {
                let (name, master) = (name(group), models.master(group));
                writeln!(text, "sentinel monitor {name} {master} {PORT} 2")?;
                writeln!(text, "sentinel down-after-milliseconds {name} {down_after_ms}")?;
                writeln!(text, "sentinel failover-timeout {name} 10000")?;
                if is_known {
                    for replica in models.replicas(group) {
                        writeln!(text, "sentinel known-replica {name} {replica} {PORT}")?;
                    }
                    for other in self.nodes.iter().filter(|other| other.port() != port) {
                        let (port, id) = (other.port(), run_id(other));
                        writeln!(text, "sentinel known-sentinel {name} 127.0.0.1 {port} {id}")?;
                    }
                    for (ip, id) in stand_ins(models, watched) {
                        writeln!(text, "sentinel known-sentinel {name} {ip} {PORT} {id}")?;
                    }
                }
            }
            std::fs::write(node.file(), text).context("cannot write sentinel.conf")?;
        }
        Ok(())
    }

    /// Waits until every sentinel knows all servers and the other sentinels, and calls all masters healthy, and a failover
    /// would be allowed.
    pub(super) fn wait_ready(&self, patience: Duration) -> Result<()> {
        wait_for_every(LOOK, "all groups are whole", patience, || {
            self.nodes.iter().try_for_each(|node| self.is_whole(node))
        })?;
        wait_for_every(LOOK, "all groups may be acted on", patience, || self.may_act())
    }

    /// Waits until none of ours is overloaded: one that is asks less, and would seem cheaper than it is.
    pub(super) fn wait_unhurried(&self, patience: Duration) -> Result<()> {
        let is_unhurried = |node: &Daemon| {
            let (_, metrics) = get(node.admin_port(), "/metrics")?;
            ensure!(
                metrics.contains("\nsentinel_overloaded 0"),
                "node {}",
                node.index()
            );
            Ok(())
        };
        wait_for_every(8 * LOOK, "no sentinel is overloaded", patience, || {
            self.nodes
                .iter()
                .filter(|_| self.is_ours)
                .try_for_each(is_unhurried)
        })
    }

    fn is_whole(&self, node: &Daemon) -> Result<()> {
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

    fn may_act(&self) -> Result<()> {
        for node in &self.nodes {
            let mut client = node.client()?;
            for group in [0, self.groups / 2, self.groups - 1] {
                let answer = client.command(&["SENTINEL", "CKQUORUM", &name(group)])?.text()?;
                ensure!(answer.starts_with("OK"), "{answer}");
            }
            if self.is_ours {
                let members = node.members()?;
                members.names.keys().try_for_each(|name| members.acts_on(name))?;
                ensure!(members.count("learner") == 0, "some do not vote yet");
            }
        }
        Ok(())
    }

    /// What each process uses.
    pub(super) fn uses(&mut self) -> Result<Vec<Use>> {
        let of = |node: &mut Daemon| {
            let process = node.process()?;
            let pid = process.id();
            let descriptors = std::fs::read_dir(format!("/proc/{pid}/fd")).context("descriptors")?;
            Ok(Use {
                cpu_ns: cpu_ns(pid)?,
                memory: process.resident_bytes().unwrap_or(0),
                descriptors: descriptors.count(),
            })
        };
        self.nodes.iter_mut().map(of).collect()
    }

    /// Events of all sentinels.
    pub(super) fn events(&self) -> Result<Events> {
        let mut events = Events::new();
        for node in &self.nodes {
            events.subscribe(node.index(), node.port())?;
        }
        Ok(events)
    }

    /// The ends of the logs.
    #[must_use]
    pub(super) fn tails(&self) -> String {
        let tails = self.nodes.iter().map(|node| tail(&node.log_path(), 20));
        tails.collect::<Vec<_>>().join("\n---\n")
    }

    /// Keeps the files, and says where they are.
    pub(super) fn keep(self) -> std::path::PathBuf {
        drop(self.nodes);
        self.folder.keep()
    }
}
