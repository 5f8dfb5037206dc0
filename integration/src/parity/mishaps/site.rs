//! Builds the deployment for mishap tests on simulated hosts, with a client that finds the master through the sentinels and
//! writes to it. A second deployment may share the network.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::changes::Template;
use super::clients::{self, Habit, SharedDirectory, SmallClient, named_by};
use super::plan::{Mistake, Setup};
use crate::harness::conditions::{SlowDisks, compile_library};
use crate::harness::hosts::Hosts;
use crate::harness::redis;
use crate::harness::resp::{Client, Credentials};
use crate::harness::sentinel::{GROUP, Program};
use crate::harness::writer::Writer;
use crate::harness::{Daemon, Deployment, http, sample};

pub const SERVER_PORT: u16 = 6379;
pub const SENTINEL_PORT: u16 = 26379;
/// The admin port's default distance from the sentinel's.
const ADMIN_OFFSET: u16 = 1_000;
pub(super) const PASSWORD: &str = "site-secret";

/// Limits the total number of sentinels, including replaced ones, because each needs a disk.
const DISKS: usize = 20;

/// The settings in which the kinds of search differ.
#[derive(Debug, Clone)]
pub(super) struct Profile {
    /// The `replica-priority` of each server. They differ by default, so that both implementations promote the same one.
    pub(super) priorities: Vec<usize>,
    /// `None` is the default server.
    pub(super) server_program: Option<PathBuf>,
    /// The libraries in `integration/conditions` that the servers load.
    pub(super) server_libraries: Vec<&'static str>,
    /// Further lines for each server's file.
    pub(super) server_lines: String,
    pub(super) down_after_ms: u64,
    pub(super) failover_timeout_ms: Option<u64>,
    /// The client's pause between writes.
    pub(super) write_every: Duration,
}

impl Default for Profile {
    fn default() -> Self {
        Self {
            priorities: vec![100, 101, 102],
            server_program: None,
            server_libraries: Vec::new(),
            server_lines: "save \"\"\nrepl-diskless-sync-delay 0\n".to_owned(),
            down_after_ms: 3_000,
            failover_timeout_ms: Some(10_000),
            write_every: Duration::from_millis(20),
        }
    }
}

/// The address, name and password of a server or a sentinel. Its process is in the [`Deployment`], under the same index.
#[derive(Debug, Clone)]
pub struct Placement {
    pub host: usize,
    pub(super) name: String,
    pub(super) port: u16,
    pub(super) password: Option<&'static str>,
}

impl Placement {
    pub(super) fn ip(&self) -> String {
        Hosts::ip(self.host)
    }

    pub(super) fn host_name(&self) -> String {
        format!("{}.test", self.name)
    }

    fn credentials(&self) -> Option<Credentials> {
        self.password.map(|password| Credentials {
            user: None,
            password: password.to_owned(),
        })
    }

    /// Connects and logs in.
    pub(super) fn connect(&self, timeout: Duration) -> Result<Client> {
        let mut client = Client::connect_to(&self.ip(), self.port, timeout)?;
        if let Some(password) = self.password {
            client.command(&["AUTH", password])?.text()?;
        }
        Ok(client)
    }
}

/// The servers and sentinels that an operator considers one deployment, by index.
#[derive(Debug, Clone, Default)]
pub struct Roster {
    pub servers: Vec<usize>,
    pub sentinels: Vec<usize>,
}

/// The hosts, processes and client of one run. Dropping it kills all processes.
#[derive(Debug)]
pub struct Site {
    pub client: Writer,
    pub deployment: Deployment,
    pub(super) setup: Setup,
    pub roster: Roster,
    pub servers: Vec<Placement>,
    pub sentinels: Vec<Placement>,
    /// The hosts on which no name resolves.
    pub(super) without_dns: Vec<usize>,
    /// The sentinels whose disk is read-only.
    pub(super) read_only: Vec<usize>,
    pub disks: SlowDisks,
    pub hosts: Hosts,
    pub(super) program: Program,
    pub(super) template: Template,
    profile: Profile,
    /// The servers' `LD_PRELOAD`.
    preload: String,
    directory: SharedDirectory,
}

/// Creating and starting processes.
impl Site {
    /// Starts three servers, and prepares the sentinels.
    pub fn new(setup: Setup, program: &Program) -> Result<Self> {
        Self::with_profile(setup, Profile::default(), program)
    }

    /// Starts the servers, and prepares the sentinels.
    pub(super) fn with_profile(setup: Setup, profile: Profile, program: &Program) -> Result<Self> {
        let deployment = Deployment::new()?;
        let compile = |name: &&str| Ok(compile_library(name, deployment.base())?.display().to_string());
        let libraries: Vec<String> = profile
            .server_libraries
            .iter()
            .map(compile)
            .collect::<Result<_>>()?;
        let mut site = Self {
            client: Writer::default(),
            setup,
            roster: Roster::default(),
            servers: Vec::new(),
            sentinels: Vec::new(),
            without_dns: Vec::new(),
            read_only: Vec::new(),
            disks: SlowDisks::compile(deployment.base(), 0)?,
            hosts: Hosts::new(deployment.base(), DISKS)?,
            deployment,
            program: program.clone(),
            template: Template::new(setup, profile.down_after_ms, profile.failover_timeout_ms),
            profile,
            preload: libraries.join(":"),
            directory: Arc::default(),
        };
        site.roster = site.add_roster(site.profile.priorities.len(), setup.sentinels, setup.is_apart)?;
        Ok(site)
    }

    /// Starts a master with its replicas, and writes the files of their sentinels.
    /// With `is_apart`, no sentinel shares a host with a server.
    pub fn add_roster(&mut self, servers: usize, sentinels: usize, is_apart: bool) -> Result<Roster> {
        let mut roster = Roster::default();
        for _ in 0..servers {
            let host = self.hosts.add()?;
            let server = self.add_server(host)?;
            self.write_server_file(server, roster.servers.first().copied())?;
            self.start_server(server)?;
            roster.servers.push(server);
        }
        self.deployment.wait_attached(roster.servers[0], servers - 1)?;
        for slot in 0..sentinels {
            let host = match roster.servers.get(slot).filter(|_| !is_apart) {
                Some(server) => self.servers[*server].host,
                None => self.hosts.add()?,
            };
            roster.sentinels.push(self.add_sentinel(host)?);
        }
        for sentinel in &roster.sentinels {
            self.write_sentinel_file(*sentinel, &roster, roster.servers[0], None)?;
        }
        Ok(roster)
    }

    pub(super) fn add_server(&mut self, host: usize) -> Result<usize> {
        let name = format!("redis-{}", self.servers.len());
        let placement = Placement {
            host,
            name,
            port: self.template.server_port,
            password: self.template.server_password,
        };
        let daemon = self.daemon(
            &placement,
            &self
                .profile
                .server_program
                .clone()
                .map_or_else(redis::program, Ok)?,
        )?;
        self.deployment.servers.push(daemon);
        self.servers.push(placement);
        self.publish_names()?;
        Ok(self.servers.len() - 1)
    }

    pub(super) fn add_sentinel(&mut self, host: usize) -> Result<usize> {
        ensure!(self.sentinels.len() < DISKS, "too many sentinels");
        let name = format!("sentinel-{}", self.sentinels.len());
        let placement = Placement {
            host,
            name,
            port: self.template.sentinel_port,
            password: self.template.sentinel_password,
        };
        let daemon = self.daemon(&placement, &self.program.path()?)?;
        self.deployment.nodes.push(daemon);
        self.sentinels.push(placement);
        self.publish_names()?;
        Ok(self.sentinels.len() - 1)
    }

    fn daemon(&self, process: &Placement, program: &Path) -> Result<Daemon> {
        Ok(Daemon::prepare(
            &process.name,
            self.deployment.base(),
            program,
            (&process.ip(), process.port),
        )?
        .logging_to_stdout())
    }

    /// Gives the current placements to every `/etc/hosts`, to the clients, and to the handles of the processes.
    pub(super) fn publish_names(&mut self) -> Result<()> {
        let all = self.servers.iter().chain(&self.sentinels);
        let text: String = all
            .clone()
            .map(|process| format!("{} {}\n", process.ip(), process.host_name()))
            .collect();
        for host in 0..self.hosts.count() {
            let has_dns = !self.without_dns.contains(&host);
            self.hosts.set_names(host, if has_dns { &text } else { "" })?;
        }
        for (daemon, process) in self
            .deployment
            .servers
            .iter_mut()
            .chain(&mut self.deployment.nodes)
            .zip(all)
        {
            daemon.set_address(&process.ip(), process.port);
            daemon.set_credentials(process.credentials());
        }
        self.directory.send_modify(|directory| {
            directory.servers.clone_from(&self.servers);
            directory.sentinels = self
                .roster
                .sentinels
                .iter()
                .map(|at| self.sentinels[*at].clone())
                .collect();
        });
        Ok(())
    }

    /// The host name or IP that configuration files use for a process.
    pub(super) fn address_of(&self, process: &Placement) -> String {
        match self.setup.has_names {
            true => process.host_name(),
            false => process.ip(),
        }
    }

    /// The host and port, as configuration files have them.
    pub(super) fn endpoint_of(&self, process: &Placement) -> String {
        format!("{} {}", self.address_of(process), process.port)
    }

    pub fn write_server_file(&self, server: usize, master: Option<usize>) -> Result<()> {
        let daemon = &self.deployment.servers[server];
        let mut text = format!(
            "port {}\ndir {}\nprotected-mode no\n{}replica-priority {}\n",
            self.servers[server].port,
            daemon.dir().display(),
            self.profile.server_lines,
            self.profile
                .priorities
                .get(server)
                .copied()
                .unwrap_or(100 + server)
        );
        if self.setup.has_volumes {
            text += "appendonly yes\n";
        }
        if let Some(password) = self.servers[server].password {
            text += &format!("requirepass {password}\nmasterauth {password}\n");
        }
        if self.setup.has_names {
            text += &format!("replica-announce-ip {}\n", self.address_of(&self.servers[server]));
        }
        if let Some(master) = master {
            text += &format!("replicaof {}\n", self.endpoint_of(&self.servers[master]));
        }
        daemon.write(&text)
    }

    pub fn start_server(&mut self, server: usize) -> Result<()> {
        self.launch_server(server, &[])?;
        self.deployment.servers[server].wait_ping()
    }

    /// Does not wait for the server. The options override its file.
    pub(super) fn launch_server(&mut self, server: usize, options: &[String]) -> Result<()> {
        let (daemon, host) = (&mut self.deployment.servers[server], self.servers[server].host);
        let command = [
            format!("LD_PRELOAD={}", self.preload),
            daemon.program().display().to_string(),
            daemon.file().display().to_string(),
        ];
        let args = self
            .hosts
            .wrap(host, Path::new("env"), &[&command, options].concat());
        daemon.launch_command(Path::new("nsenter"), &args)
    }

    /// Where the test finds a sentinel's file, which is on that sentinel's disk.
    pub(super) fn sentinel_file(&self, sentinel: usize) -> PathBuf {
        self.hosts.disk_from_outside(sentinel).join("sentinel.conf")
    }

    /// The numbers in the copies on all sentinels' disks.
    pub fn set_aside_numbers(&self) -> Result<BTreeSet<u64>> {
        let disks = self
            .roster
            .sentinels
            .iter()
            .map(|sentinel| self.hosts.disk_from_outside(*sentinel));
        self.deployment.set_aside_numbers(disks.collect())
    }

    /// Writes a sentinel's file from the template, as configuration management does.
    pub(super) fn write_sentinel_file(
        &self,
        sentinel: usize,
        roster: &Roster,
        master: usize,
        mistake: Option<Mistake>,
    ) -> Result<()> {
        let name = if mistake == Some(Mistake::Name) {
            "other"
        } else {
            GROUP
        };
        let address = match mistake {
            Some(Mistake::Loopback) => "127.0.0.1".to_owned(),
            Some(Mistake::UnusedAddress) => Hosts::ip(99),
            Some(Mistake::ReplicaAddress) => {
                let replica = roster.servers.iter().rfind(|server| **server != master);
                self.address_of(&self.servers[*replica.context("no replica")?])
            }
            _ => self.address_of(&self.servers[master]),
        };
        let mut directives = self.template.directives.clone();
        let odown_quorum = match (directives.remove("quorum").context("no quorum")?, mistake) {
            (_, Some(Mistake::Quorum(odown_quorum))) => odown_quorum as u64,
            (odown_quorum, _) => odown_quorum,
        };
        let own = &self.sentinels[sentinel];
        let mut text = format!(
            "port {}\ndir {}\nprotected-mode no\n",
            own.port,
            self.hosts.disk(sentinel).display()
        );
        if self.setup.has_names {
            text += &format!(
                "sentinel resolve-hostnames yes\nsentinel announce-hostnames yes\nsentinel announce-ip {}\n",
                self.address_of(&self.sentinels[sentinel])
            );
        }
        text += &format!(
            "sentinel monitor {name} {address} {} {odown_quorum}\n",
            self.servers[master].port
        );
        text.extend(
            directives
                .iter()
                .map(|(directive, value)| format!("sentinel {directive} {name} {value}\n")),
        );
        if self.setup.has_crash_detection && self.program.is_ours() {
            text += &sample::line(sample::CRASH_DOWN_AFTER)?.replace(GROUP, name);
        }
        let password = |right: Option<&'static str>, wrong: Mistake| {
            (mistake == Some(wrong)).then_some("mistyped").or(right)
        };
        text.extend(
            password(own.password, Mistake::SentinelPassword).map(|secret| format!("requirepass {secret}\n")),
        );
        let server_password = password(self.template.server_password, Mistake::ServerPassword);
        text.extend(server_password.map(|secret| format!("sentinel auth-pass {name} {secret}\n")));
        if self.setup.has_peer_lines && self.program.is_ours() {
            let peers = roster
                .sentinels
                .iter()
                .map(|peer| self.address_of(&self.sentinels[*peer]));
            text.extend(peers.map(|peer| format!("sentinel peer {peer} {}\n", self.template.sentinel_port)));
        }
        Ok(std::fs::write(self.sentinel_file(sentinel), text)?)
    }

    /// Takes effect when the sentinel's file is written again.
    pub fn set_sentinel_port(&mut self, sentinel: usize, port: u16) -> Result<()> {
        (self.template.sentinel_port, self.sentinels[sentinel].port) = (port, port);
        self.publish_names()
    }

    pub fn add_line(&self, sentinel: usize, line: &str) -> Result<()> {
        let file = self.sentinel_file(sentinel);
        Ok(std::fs::write(
            &file,
            format!("{}{line}\n", std::fs::read_to_string(&file)?),
        )?)
    }

    /// Does not wait for the sentinel, which may refuse to start.
    pub(super) fn start_sentinel(&mut self, sentinel: usize) -> Result<()> {
        let file = self.hosts.disk(sentinel).join("sentinel.conf");
        let (program, args) =
            self.disks
                .wrap(sentinel, &self.program.path()?, &[file.display().to_string()])?;
        if self.read_only.contains(&sentinel) {
            self.hosts.set_read_only(sentinel, true)?;
        }
        let args = self.hosts.wrap(self.sentinels[sentinel].host, &program, &args);
        self.deployment.nodes[sentinel].launch_command(Path::new("nsenter"), &args)
    }

    pub fn start_sentinels(&mut self, sentinels: &[usize]) -> Result<()> {
        sentinels
            .iter()
            .try_for_each(|sentinel| self.start_sentinel(*sentinel))
    }

    /// Starts the sentinels and the client.
    pub fn start(&mut self) -> Result<()> {
        self.start_sentinels(&self.roster.sentinels.clone())?;
        self.publish_names()?;
        self.start_client();
        Ok(())
    }

    pub(super) fn start_client(&mut self) {
        // Every acknowledged write counts, without further confirmation.
        self.client = Writer::through(self.connector(), self.profile.write_every, |_| Ok(true));
    }

    pub(super) fn connector(&self) -> impl FnMut() -> Result<Client> + Send + use<> {
        clients::connector(Arc::clone(&self.directory))
    }

    /// Starts a small client of each kind. Their list of sentinels begins at the slot `first`.
    #[must_use]
    pub fn small_clients(&self, first: usize) -> [SmallClient; 2] {
        [Habit::AsksFirst, Habit::Subscribes]
            .map(|habit| SmallClient::start(habit, first, Arc::clone(&self.directory)))
    }
}

/// Observing.
impl Site {
    /// The server to which the client last connected, or else the first master.
    pub fn master(&self) -> usize {
        self.directory.borrow().master.unwrap_or(0)
    }

    /// How often a sentinel has begun to pause an isolated master.
    pub fn pauses(&self) -> usize {
        let nodes = self.deployment.nodes.iter();
        nodes
            .map(|node| node.logged("#fence-isolated-master pausing"))
            .sum()
    }

    /// The master, then the replicas.
    pub(super) fn roles(&self) -> Vec<usize> {
        let (mut servers, master) = (self.roster.servers.clone(), self.master());
        servers.sort_by_key(|server| *server != master);
        servers
    }

    /// The server that a sentinel names.
    pub fn named_by(&self, sentinel: usize) -> Result<usize> {
        let named = named_by(&mut self.deployment.nodes[sentinel].client()?)?;
        self.directory.borrow().find(&named)
    }

    /// Fetches JSON from a sentinel's admin API.
    pub fn admin(&self, sentinel: usize, path: &str) -> Result<serde_json::Value> {
        let Placement { host, port, .. } = self.sentinels[sentinel];
        self.hosts.on(host, || http::get_json(port + ADMIN_OFFSET, path))
    }

    pub fn why(&self, sentinel: usize) -> Result<serde_json::Value> {
        self.admin(sentinel, &format!("/v1/masters/{GROUP}/why"))
    }
}
