//! Starts and controls the child processes that host the simulated servers. `serve` defines the control protocol.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::fleet::{SERVERS, address};

/// Groups per process, limited by file descriptors: each server has up to nine connections.
const GROUPS_PER_SHARD: usize = 500;

/// A handle to all simulated servers.
#[derive(Debug)]
pub(crate) struct SimulatedServers {
    net: u8,
    shards: Vec<Shard>,
}

#[derive(Debug)]
struct Shard {
    /// The number of the first group that this process hosts.
    first: usize,
    child: Child,
    commands: ChildStdin,
    answers: BufReader<ChildStdout>,
}

/// Commands that the servers received so far.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) ping: u64,
    pub(crate) info: u64,
    /// All commands.
    pub(crate) all: u64,
}

impl SimulatedServers {
    /// Starts `groups` groups with the benchmark at `program`. `net` selects the subnet, which separates runs.
    pub(crate) fn start(program: &Path, net: u8, groups: usize) -> Result<Self> {
        let mut shards = Vec::new();
        for first in (0..groups).step_by(GROUPS_PER_SHARD) {
            let count = GROUPS_PER_SHARD.min(groups - first);
            let mut child = Command::new(program)
                .arg("serve")
                .args([usize::from(net), first, count].map(|n| n.to_string()))
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .context("cannot start the model servers")?;
            let commands = child.stdin.take().context("no standard input")?;
            let answers = BufReader::new(child.stdout.take().context("no standard output")?);
            let mut shard = Shard {
                first,
                child,
                commands,
                answers,
            };
            ensure!(shard.answer()? == "ok", "the model servers did not start");
            shards.push(shard);
        }
        Ok(Self { net, shards })
    }

    /// The address of a group's initial master.
    #[must_use]
    pub(crate) fn master(&self, group: usize) -> Ipv4Addr {
        address(self.net, group, 0)
    }

    /// The addresses of a group's initial replicas.
    pub(crate) fn replicas(&self, group: usize) -> impl Iterator<Item = Ipv4Addr> + '_ {
        (1..SERVERS).map(move |index| address(self.net, group, index))
    }

    /// Kills the present masters of these groups, all at once.
    pub(crate) fn kill_masters(&mut self, groups: &[usize]) -> Result<()> {
        for shard in &mut self.shards {
            let masters = shard.ask("masters")?;
            let of_group = |server: &usize| groups.contains(&(shard.first + server / SERVERS));
            let doomed = masters
                .split(' ')
                .filter_map(|word| word.parse().ok())
                .filter(of_group);
            let doomed: Vec<String> = doomed.map(|server| server.to_string()).collect();
            if !doomed.is_empty() {
                shard.ask(&format!("kill {}", doomed.join(" ")))?;
            }
        }
        Ok(())
    }

    /// How many live servers are masters.
    pub(crate) fn count_masters(&mut self) -> Result<usize> {
        let count = |shard: &mut Shard| Ok(shard.ask("masters")?.split_whitespace().count());
        self.shards.iter_mut().map(count).sum()
    }

    /// Starts all dead servers again.
    pub(crate) fn revive(&mut self) -> Result<()> {
        self.shards
            .iter_mut()
            .try_for_each(|shard| shard.ask("revive").map(drop))
    }

    /// Makes the servers simulate one sentinel for each hello prefix (`ip,port,id`).
    pub(crate) fn simulate_sentinels(&mut self, prefixes: &[String]) -> Result<()> {
        let command = format!("echo {}", prefixes.join(" "));
        self.shards
            .iter_mut()
            .try_for_each(|shard| shard.ask(&command).map(drop))
    }

    pub(crate) fn counts(&mut self) -> Result<Counts> {
        let mut sum = Counts::default();
        for shard in &mut self.shards {
            let line = shard.ask("count")?;
            let numbers: Vec<u64> = line.split(' ').filter_map(|word| word.parse().ok()).collect();
            if let [ping, _role, info, _publish, all] = numbers.as_slice() {
                (sum.ping, sum.info, sum.all) = (sum.ping + ping, sum.info + info, sum.all + all);
            }
        }
        Ok(sum)
    }
}

impl Shard {
    fn ask(&mut self, command: &str) -> Result<String> {
        writeln!(self.commands, "{command}").context("the model servers are gone")?;
        self.answer()
    }

    fn answer(&mut self) -> Result<String> {
        let mut line = String::new();
        self.answers
            .read_line(&mut line)
            .context("the model servers are gone")?;
        Ok(line.trim_end().to_owned())
    }
}

impl Drop for Shard {
    fn drop(&mut self) {
        // The child also exits when its stdin closes, so its ports are freed even if the benchmark is killed.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
