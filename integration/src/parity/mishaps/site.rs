//! Builds the deployment for mishap tests on simulated hosts, with a client that finds the master through the sentinels and
//! writes to it. A second deployment may share the network.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::sync::watch;

use super::plan::{Mistake, Setup};
use crate::harness::conditions::SlowDisks;
use crate::harness::hosts::Hosts;
use crate::harness::redis::{self, role_of};
use crate::harness::resp::{Client, Credentials};
use crate::harness::sentinel::{GROUP, Program};
use crate::harness::writer::Writer;
use crate::harness::{Daemon, Deployment, http, sample};

pub const SERVER_PORT: u16 = 6379;
pub const SENTINEL_PORT: u16 = 26379;
const ADMIN_PORT: u16 = 27379;
pub(super) const PASSWORD: &str = "site-secret";

/// Limits the total number of sentinels, including replaced ones, because each needs a disk.
const DISKS: usize = 20;

/// The settings in which the kinds of search differ.
#[derive(Debug, Clone)]
pub(super) struct Profile {
    pub(super) servers: usize,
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
            servers: 3,
            server_lines: "save \"\"\nrepl-diskless-sync-delay 0\n".to_owned(),
            down_after_ms: 3_000,
            failover_timeout_ms: Some(10_000),
            write_every: Duration::from_millis(20),
        }
    }
}

/// The host and name of a server or a sentinel. Its process is in the [`Deployment`], under the same index.
#[derive(Debug, Clone)]
pub struct Placement {
    pub host: usize,
    pub(super) name: String,
}

/// The servers and sentinels that an operator considers one deployment, by index.
#[derive(Debug, Clone, Default)]
pub struct Roster {
    pub servers: Vec<usize>,
    pub sentinels: Vec<usize>,
}

/// The addresses that the client knows.
#[derive(Debug, Default)]
struct Directory {
    sentinels: Vec<String>,
    /// The name and IP of every server.
    servers: Vec<(String, String)>,
    /// The IP to which the client last connected.
    master: Option<String>,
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
    profile: Profile,
    directory: Arc<watch::Sender<Directory>>,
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
            profile,
            directory: Arc::default(),
        };
        site.roster = site.add_roster(site.profile.servers, setup.sentinels, setup.is_apart)?;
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
        let daemon = self.daemon(&name, &redis::program()?, host, SERVER_PORT)?;
        self.deployment.servers.push(daemon);
        self.servers.push(Placement { host, name });
        self.publish_names()?;
        Ok(self.servers.len() - 1)
    }

    pub(super) fn add_sentinel(&mut self, host: usize) -> Result<usize> {
        ensure!(self.sentinels.len() < DISKS, "too many sentinels");
        let name = format!("sentinel-{}", self.sentinels.len());
        let daemon = self.daemon(&name, &self.program.path()?, host, SENTINEL_PORT)?;
        self.deployment.nodes.push(daemon);
        self.sentinels.push(Placement { host, name });
        self.publish_names()?;
        Ok(self.sentinels.len() - 1)
    }

    fn daemon(&self, name: &str, program: &Path, host: usize, port: u16) -> Result<Daemon> {
        let daemon = Daemon::prepare(name, self.deployment.base(), program, (&Hosts::ip(host), port))?;
        Ok(daemon.logging_to_stdout().with_credentials(self.credentials()))
    }

    pub(super) fn credentials(&self) -> Option<Credentials> {
        self.setup.has_passwords.then(|| Credentials {
            user: None,
            password: PASSWORD.to_owned(),
        })
    }

    /// Updates every `/etc/hosts` and the client's address list with the current servers and sentinels.
    pub(super) fn publish_names(&self) -> Result<()> {
        let entry = |process: &Placement| (format!("{}.test", process.name), Hosts::ip(process.host));
        let all = self.servers.iter().chain(&self.sentinels).map(entry);
        let text: String = all.map(|(name, ip)| format!("{ip} {name}\n")).collect();
        for host in 0..self.hosts.count() {
            let has_dns = !self.without_dns.contains(&host);
            self.hosts.set_names(host, if has_dns { &text } else { "" })?;
        }
        self.directory.send_modify(|directory| {
            directory.servers = self.servers.iter().map(entry).collect();
            let sentinels = self.roster.sentinels.iter();
            directory.sentinels = sentinels.map(|at| Hosts::ip(self.sentinels[*at].host)).collect();
        });
        Ok(())
    }

    /// The host name or IP that configuration files use for a process.
    pub(super) fn address_of(&self, process: &Placement) -> String {
        match self.setup.has_names {
            true => format!("{}.test", process.name),
            false => Hosts::ip(process.host),
        }
    }

    /// Each server has its own priority, so that both implementations promote the same one.
    pub fn write_server_file(&self, server: usize, master: Option<usize>) -> Result<()> {
        let daemon = &self.deployment.servers[server];
        let mut text = format!(
            "dir {}\nprotected-mode no\n{}replica-priority {}\n",
            daemon.dir().display(),
            self.profile.server_lines,
            100 + server
        );
        if self.setup.has_volumes {
            text += "appendonly yes\n";
        }
        if self.setup.has_passwords {
            text += &format!("requirepass {PASSWORD}\nmasterauth {PASSWORD}\n");
        }
        if self.setup.has_names {
            text += &format!("replica-announce-ip {}\n", self.address_of(&self.servers[server]));
        }
        if let Some(master) = master {
            text += &format!(
                "replicaof {} {SERVER_PORT}\n",
                self.address_of(&self.servers[master])
            );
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
        let args = [&[daemon.file().display().to_string()], options].concat();
        let args = self.hosts.wrap(host, daemon.program(), &args);
        daemon.launch_command(Path::new("nsenter"), &args)
    }

    /// Where the test finds a sentinel's file, which is on that sentinel's disk.
    pub(super) fn sentinel_file(&self, sentinel: usize) -> PathBuf {
        self.hosts.disk_from_outside(sentinel).join("sentinel.conf")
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
        let odown_quorum = match mistake {
            Some(Mistake::Quorum(odown_quorum)) => odown_quorum,
            _ => self.setup.sentinels / 2 + 1,
        };
        let mut text = format!("dir {}\nprotected-mode no\n", self.hosts.disk(sentinel).display());
        if self.setup.has_names {
            text += &format!(
                "sentinel resolve-hostnames yes\nsentinel announce-hostnames yes\nsentinel announce-ip {}\n",
                self.address_of(&self.sentinels[sentinel])
            );
        }
        text += &format!(
            "sentinel monitor {name} {address} {SERVER_PORT} {odown_quorum}\n\
             sentinel down-after-milliseconds {name} {}\n",
            self.profile.down_after_ms
        );
        let timeout = self.profile.failover_timeout_ms;
        text.extend(timeout.map(|ms| format!("sentinel failover-timeout {name} {ms}\n")));
        if self.setup.has_crash_detection && self.program.is_ours() {
            text += &sample::line(sample::CRASH_DOWN_AFTER)?.replace(GROUP, name);
        }
        let password = |wrong: Mistake| match mistake == Some(wrong) {
            true => Some("mistyped"),
            false => self.setup.has_passwords.then_some(PASSWORD),
        };
        text.extend(password(Mistake::SentinelPassword).map(|secret| format!("requirepass {secret}\n")));
        text.extend(
            password(Mistake::ServerPassword).map(|secret| format!("sentinel auth-pass {name} {secret}\n")),
        );
        if self.setup.has_peer_lines && self.program.is_ours() {
            let peers = roster
                .sentinels
                .iter()
                .map(|peer| self.address_of(&self.sentinels[*peer]));
            text.extend(peers.map(|peer| format!("sentinel peer {peer} {SENTINEL_PORT}\n")));
        }
        Ok(std::fs::write(self.sentinel_file(sentinel), text)?)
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
        // Every acknowledged write counts, without further confirmation.
        self.client = Writer::through(self.connector(), self.profile.write_every, |_| Ok(true));
        Ok(())
    }

    /// Connects as a client library does: each call asks the next sentinel, and uses its answer if that server is a master.
    pub(super) fn connector(&self) -> impl FnMut() -> Result<Client> + Send + use<> {
        let (directory, credentials, mut turn) = (Arc::clone(&self.directory), self.credentials(), 0);
        move || {
            turn += 1;
            let sentinels = directory.borrow().sentinels.clone();
            let mut sentinel = log_in(
                &sentinels[turn % sentinels.len()],
                SENTINEL_PORT,
                credentials.as_ref(),
            )?;
            let named = named_by(&mut sentinel)?;
            let servers = directory.borrow().servers.clone();
            let server = servers
                .into_iter()
                .find(|(name, ip)| [name, ip].contains(&&named));
            let (_, ip) = server.context("an unknown address")?;
            let mut master = log_in(&ip, SERVER_PORT, credentials.as_ref())?;
            ensure!(role_of(&mut master)? == "master", "not a master");
            directory.send_modify(|directory| directory.master = Some(ip));
            Ok(master)
        }
    }
}

/// Observing.
impl Site {
    /// The server to which the client last connected, or else the first master.
    pub fn master(&self) -> usize {
        let ip = self.directory.borrow().master.clone();
        let is_there = |server: &usize| Some(Hosts::ip(self.servers[*server].host)) == ip;
        let running = |server: &usize| self.deployment.servers[*server].is_started();
        let mut found: Vec<usize> = (0..self.servers.len()).filter(is_there).collect();
        // Several servers may have used this address. Prefer the one that runs.
        found.sort_by_key(running);
        found.pop().unwrap_or(0)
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
        let is_named =
            |process: &Placement| self.address_of(process) == named || Hosts::ip(process.host) == named;
        self.servers.iter().rposition(is_named).context(named)
    }

    /// Fetches JSON from a sentinel's admin API.
    pub(super) fn admin(&self, sentinel: usize, path: &str) -> Result<serde_json::Value> {
        self.hosts
            .on(self.sentinels[sentinel].host, || http::get_json(ADMIN_PORT, path))
    }

    pub fn why(&self, sentinel: usize) -> Result<serde_json::Value> {
        self.admin(sentinel, &format!("/v1/masters/{GROUP}/why"))
    }
}

pub(super) fn log_in(ip: &str, port: u16, credentials: Option<&Credentials>) -> Result<Client> {
    let mut client = Client::connect_to(ip, port, Duration::from_millis(500))?;
    if let Some(credentials) = credentials {
        client.command(&["AUTH", &credentials.password])?.text()?;
    }
    Ok(client)
}

fn named_by(sentinel: &mut Client) -> Result<String> {
    let reply = sentinel.command(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP])?;
    reply.array()?.first().context("no address")?.text()
}
