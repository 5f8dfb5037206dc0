//! Runs the deployment of the parity scenarios: three servers and three sentinels, each on its own loopback address. It provides
//! the basic steps, such as starting, killing and waiting, from which operations are built.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::Sender;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::sidecars::{Chart, Scripts};
use super::stalls;
use crate::harness::conditions::{Conditions, SlowDisks, SlowNetwork, tls_files};
use crate::harness::names::PrivateNames;
use crate::harness::ports::Port;
use crate::harness::process::{Process, tail};
use crate::harness::redis::role_of;
use crate::harness::redis::{self, info_fields};
use crate::harness::resp::{Client, Value, retry_if_closed};
use crate::harness::sample;
use crate::harness::sentinel::{GROUP, Program};
use crate::harness::wait::wait_for_every;
use crate::harness::writer::Writer;
use crate::harness::{Daemon, Deployment};

/// The indices of the servers, and of the sentinels.
pub const ALL: [usize; 3] = [0, 1, 2];
/// A fourth server, which is not part of the group.
pub const OUTSIDER: usize = 3;
/// The most sentinels that run at once.
pub(super) const SLOTS: usize = 5;
/// The password of servers and sentinels, under a Helm chart that sets one.
pub(super) const PASSWORD: &str = "chart-secret";
/// The timeout of requests to servers. It outlasts an injected stall.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How the servers keep their data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Persistence {
    /// In memory only. A restart also empties the directory, as in a container without a volume.
    None,
    /// Snapshots.
    Rdb,
    /// An append-only file.
    Aof,
}

/// What a scenario runs on.
#[derive(Debug, Clone, Copy)]
pub struct Setup {
    /// A version that `tools/install-servers` installs, or `None` for the system's server.
    pub server: Option<&'static str>,
    /// How data is kept.
    pub persistence: Persistence,
    /// Servers are addressed by host name. This needs a mount namespace.
    pub has_names: bool,
    /// `down-after-milliseconds`; `None` leaves all timeouts at their defaults.
    pub down_after_ms: Option<u64>,
    /// Our sentinels have the sample file's `crash-down-after-milliseconds`.
    pub has_crash_detection: bool,
    /// The network and disks.
    pub conditions: Conditions,
    /// The Helm chart whose scripts start and stop the processes.
    pub chart: Option<Chart>,
}

impl Setup {
    /// Applies `conditions`, and raises `down-after-milliseconds` to the 5 s that adverse conditions need.
    #[must_use]
    pub fn under(mut self, conditions: Conditions) -> Self {
        if conditions != Conditions::NONE {
            self.conditions = conditions;
            self.down_after_ms = self.down_after_ms.map(|ms| ms.max(5_000));
        }
        self
    }
}

/// Where the processes listen. Servers share one port and have an IP each, like containers.
#[derive(Debug)]
pub struct Network {
    pub sentinel_port: Port,
    pub admin_port: Port,
    /// The last byte of each sentinel's IP.
    pub sentinels: [AtomicUsize; SLOTS],
    port: Port,
    /// The TLS ports of servers and sentinels. The test itself uses the plain ones.
    tls_ports: Option<[Port; 2]>,
    /// How often `rotate_ips` has passed the IPs around among the servers.
    rotation: AtomicUsize,
    /// How often each server has moved to a new IP.
    moves: [AtomicUsize; 4],
    has_names: bool,
    has_password: bool,
}

impl Network {
    fn log_in(&self, mut client: Client) -> Result<Client> {
        if self.has_password {
            client.command(&["AUTH", PASSWORD])?;
        }
        Ok(client)
    }
    pub fn ip(&self, server: usize) -> String {
        let position = if server == OUTSIDER {
            server
        } else {
            (server + self.rotation.load(Ordering::SeqCst)) % ALL.len()
        };
        format!(
            "127.{}.0.{}",
            self.moves[server].load(Ordering::SeqCst),
            11 + position
        )
    }

    pub fn host(&self, server: usize) -> String {
        if self.has_names {
            format!("redis-{server}.test")
        } else {
            self.ip(server)
        }
    }

    /// The port at which servers and sentinels reach a server.
    pub fn port(&self) -> String {
        self.tls_ports
            .as_ref()
            .map_or(&self.port, |[server, _]| server)
            .number()
            .to_string()
    }

    /// The TLS options of a server (0) or a sentinel (1).
    fn tls_options(&self, kind: usize) -> Vec<String> {
        let Some(ports) = &self.tls_ports else {
            return Vec::new();
        };
        let options = format!("--tls-port {} --tls-replication yes", ports[kind].number());
        options.split(' ').map(str::to_owned).chain(tls_files()).collect()
    }

    pub(super) fn connect(&self, server: usize, timeout: Duration) -> Result<Client> {
        retry_if_closed(|| self.log_in(Client::connect_to(&self.ip(server), self.port.number(), timeout)?))
    }

    pub fn sentinel_ip(&self, sentinel: usize) -> String {
        format!("127.0.1.{}", self.sentinels[sentinel].load(Ordering::SeqCst))
    }

    pub fn sentinel(&self, sentinel: usize) -> Result<Client> {
        self.log_in(Client::connect_to(
            &self.sentinel_ip(sentinel),
            self.sentinel_port.number(),
            Duration::from_secs(10),
        )?)
    }

    /// Sends `SENTINEL <verb> <master> <rest>`.
    pub fn ask(&self, sentinel: usize, verb: &str, rest: &[&str]) -> Result<Value> {
        self.sentinel(sentinel)?
            .command(&[&["SENTINEL", verb, GROUP], rest].concat())
    }

    pub fn master_at(&self, sentinel: usize) -> Result<usize> {
        self.named_by(&mut self.sentinel(sentinel)?)
    }

    pub(super) fn named_by(&self, sentinel: &mut Client) -> Result<usize> {
        let reply = sentinel.command(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP])?;
        let host = reply.array()?.first().context("no address")?.text()?;
        ALL.into_iter()
            .find(|server| host == self.host(*server))
            .context("an unknown address")
    }
}

/// The running deployment. Dropping it kills all processes.
#[derive(Debug)]
pub struct Topology {
    pub client: Writer,
    /// When each step of a sequence ended.
    pub(super) step_ends: Vec<std::time::Instant>,
    /// When a master was started again at once, if the sentinels replaced it all the same.
    pub(super) replaced_restarts: Vec<std::time::Instant>,
    pub network: Arc<Network>,
    pub(super) setup: Setup,
    /// The group failed to recover from a step by itself.
    pub is_stuck: bool,
    /// The index of the server whose address an unrelated server has taken.
    pub(super) unrelated: Option<usize>,
    pub deployment: Deployment,
    pub program: Program,
    /// Further lines for the sentinels' files.
    pub extra_config: String,
    /// The sentinel whose disk hangs.
    pub hung: Option<usize>,
    pub disks: Option<SlowDisks>,
    /// The servers take turns to stall until this is dropped.
    stalls: Option<Sender<()>>,
    pub names: Option<PrivateNames>,
    /// Our sentinels start with an admin token.
    pub has_token: bool,
    _slow_network: Option<SlowNetwork>,
}

impl Topology {
    pub fn start(setup: Setup, program: &Program) -> Result<Self> {
        let mut this = match setup.chart {
            Some(_) => Self::without_processes(setup, program)?,
            None => Self::without_sentinels(setup, program)?,
        };
        this.start_sentinels()?;
        Ok(this)
    }

    pub fn without_sentinels(setup: Setup, program: &Program) -> Result<Self> {
        let mut this = Self::without_processes(setup, program)?;
        for server in ALL {
            this.start_from_template(server, (server > 0).then_some(0))?;
        }
        this.wait("the replicas are attached", || this.all_follow(0))?;
        Ok(this)
    }

    fn without_processes(setup: Setup, program: &Program) -> Result<Self> {
        let mut deployment = Deployment::new()?;
        let folder = &deployment.base().to_owned();
        let slow_network = SlowNetwork::enter(setup.conditions)?;
        let network = Arc::new(Network {
            tls_ports: match setup.conditions.has_tls {
                true => Some([Port::reserve()?, Port::reserve()?]),
                false => None,
            },
            sentinel_port: Port::reserve()?,
            admin_port: Port::reserve()?,
            sentinels: std::array::from_fn(|slot| AtomicUsize::new(slot + 1)),
            port: Port::reserve()?,
            rotation: AtomicUsize::new(0),
            moves: Default::default(),
            has_names: setup.has_names,
            has_password: setup.chart.is_some_and(|chart| chart.scripts == Scripts::Bitnami),
        });
        let names = setup.has_names.then(|| PrivateNames::new(folder)).transpose()?;
        // Their addresses move, so the test reaches them through `network`.
        let daemon = |kind: &str, index: usize| {
            let file = folder.join(format!("{kind}-{index}.conf"));
            Daemon::on_file(kind, file, Path::new(""), ("", 0))
                .logging_to_stdout()
                .with_names(names.as_ref())
        };
        deployment.servers = (0..=OUTSIDER).map(|index| daemon("redis", index)).collect();
        deployment.nodes = (0..SLOTS).map(|index| daemon("sentinel", index)).collect();
        let this = Self {
            has_token: true,
            client: Writer::default(),
            step_ends: Vec::new(),
            replaced_restarts: Vec::new(),
            network,
            setup,
            is_stuck: false,
            unrelated: None,
            deployment,
            program: program.clone(),
            extra_config: String::new(),
            hung: None,
            disks: SlowDisks::new(setup.conditions, folder)?,
            stalls: None,
            _slow_network: slow_network,
            names,
        };
        this.rotate_ips()?;
        Ok(this)
    }

    pub fn start_sentinels(&mut self) -> Result<()> {
        for sentinel in ALL {
            if self.setup.chart.is_some() {
                self.start_pod(sentinel)?;
                continue;
            }
            self.write_sentinel_file(sentinel, 0)?;
            self.start_sentinel(sentinel)?;
        }
        self.start_client();
        self.await_stable();
        ensure!(!self.is_stuck, "the deployment did not form\n{}", self.logs());
        let conditions = self.setup.conditions;
        if conditions.stall_ms > 0 {
            self.stalls = Some(stalls::take_turns(Arc::clone(&self.network), conditions.stall_ms));
        }
        if let Some(disks) = self.disks.as_ref().filter(|_| conditions.has_hung_disk) {
            self.await_voters()?;
            let sentinel = self.raft_leader();
            disks.set_hung(sentinel, true)?;
            self.hung = Some(sentinel);
        }
        Ok(())
    }

    pub fn start_client(&mut self) {
        let (network, mut sentinel) = (Arc::clone(&self.network), 0);
        let connect = move || {
            sentinel = (sentinel + 1) % SLOTS;
            let mut master = network.connect(network.master_at(sentinel)?, Duration::from_millis(500))?;
            ensure!(role_of(&mut master)? == "master", "not a master");
            Ok(master)
        };
        // Every acknowledged write counts, without further confirmation.
        self.client = Writer::through(connect, Duration::from_millis(20), |_| Ok(true));
    }

    /// A sentinel's `dir`.
    pub fn volume(&self, sentinel: usize) -> PathBuf {
        self.deployment.base().join(format!("volume-{sentinel}"))
    }

    /// The data directory of one of our sentinels.
    pub fn store(&self, sentinel: usize) -> PathBuf {
        self.volume(sentinel)
            .join(format!("raft-{}", self.network.sentinel_port.number()))
    }

    /// Gives each server the IP of the next.
    pub(super) fn rotate_ips(&self) -> Result<()> {
        self.network.rotation.fetch_add(1, Ordering::SeqCst);
        self.names
            .iter()
            .try_for_each(|names| names.set_hosts(&self.hosts()))
    }

    /// Gives a server and its sentinel new IPs under their old names.
    pub(super) fn move_pod(&self, pod: usize) -> Result<()> {
        self.network.moves[pod].fetch_add(1, Ordering::SeqCst);
        self.give_new_ip(pod);
        self.names
            .iter()
            .try_for_each(|names| names.set_hosts(&self.hosts()))
    }

    /// The content of `/etc/hosts`.
    pub fn hosts(&self) -> String {
        let network = &self.network;
        let lines = ALL.map(|pod| {
            format!(
                "{} {}\n{} sentinel-{pod}.test\n",
                network.ip(pod),
                network.host(pod),
                network.sentinel_ip(pod)
            )
        });
        lines.concat()
    }

    pub fn dir(&self, server: usize) -> PathBuf {
        self.deployment.base().join(format!("data-{server}"))
    }

    pub fn file(&self, kind: &str, index: usize, extension: &str) -> PathBuf {
        self.deployment.base().join(format!("{kind}-{index}.{extension}"))
    }

    /// Replaces the process of a server or a sentinel.
    pub fn spawn(&mut self, kind: &str, index: usize, program: &Path, options: &[String]) -> Result<()> {
        let args = [&[self.file(kind, index, "conf").display().to_string()], options].concat();
        let (program, args) = match self.disks.as_ref().filter(|_| kind == "sentinel") {
            Some(disks) => disks.wrap(index, program, &args)?,
            None => (program.to_owned(), args),
        };
        let daemon = if kind == "sentinel" {
            &mut self.deployment.nodes[index]
        } else {
            &mut self.deployment.servers[index]
        };
        daemon.discard();
        daemon.launch_command(&program, &args)
    }

    pub fn kill_all_sentinels(&mut self) {
        self.deployment.nodes.iter_mut().for_each(Daemon::discard);
    }

    pub fn kill_sentinels(&mut self, sentinels: &[usize]) {
        sentinels
            .iter()
            .for_each(|sentinel| self.deployment.nodes[*sentinel].discard());
    }

    /// Starts a server from a newly written file, as configuration management does.
    pub fn start_from_template(&mut self, server: usize, replica_of: Option<usize>) -> Result<()> {
        self.write_server_file(server, replica_of)?;
        self.start_server(server)
    }

    pub fn write_server_file(&self, server: usize, replica_of: Option<usize>) -> Result<()> {
        let persistence = match self.setup.persistence {
            Persistence::None => "save \"\"",
            Persistence::Rdb => "save 3600 1",
            Persistence::Aof => "save \"\"\nappendonly yes",
        };
        let (port, host) = (self.network.port(), self.network.host(server));
        let mut text = format!(
            "port {}\ndir {}\nprotected-mode no\nreplica-announce-ip {host}\n{persistence}\n",
            self.network.port.number(),
            self.dir(server).display()
        );
        text.extend(replica_of.map(|master| format!("replicaof {} {port}\n", self.network.host(master))));
        Ok(std::fs::write(self.file("redis", server, "conf"), text)?)
    }

    /// Starts a server with a line added to its file.
    pub fn start_with_line(&mut self, server: usize, line: &str) -> Result<()> {
        let file = self.file("redis", server, "conf");
        std::fs::write(&file, std::fs::read_to_string(&file)? + line)?;
        self.start_server(server)
    }

    /// Starts a server from the file that it last wrote.
    pub fn start_server(&mut self, server: usize) -> Result<()> {
        let program = match self.setup.server {
            Some(name) => Path::new(env!("CARGO_MANIFEST_DIR"))
                .join(format!("../target/servers/{name}/bin/redis-server")),
            None => redis::program()?,
        };
        std::fs::create_dir_all(self.dir(server))?;
        let ip = self.network.ip(server);
        let mut options = vec!["--bind".to_owned(), ip.clone()];
        // Redis 6.2 lacks both options, but behaves this way by default.
        if self.setup.server != Some("redis-6.2") {
            options.extend(["--bind-source-addr", &ip, "--enable-debug-command", "yes"].map(str::to_owned));
        }
        options.extend(self.network.tls_options(0));
        self.spawn("redis", server, &program, &options)?;
        self.wait("the server answers", || self.exec(server, &["DBSIZE"]))
    }

    pub fn write_sentinel_file(&self, sentinel: usize, master: usize) -> Result<()> {
        let network = &self.network;
        let mut text = self.extra_config.clone();
        if self.setup.has_names {
            text.push_str("sentinel resolve-hostnames yes\nsentinel announce-hostnames yes\n");
        }
        text.push_str(&format!(
            "sentinel monitor {GROUP} {} {} 2\n",
            network.host(master),
            network.port()
        ));
        if let Some(ms) = self.setup.down_after_ms {
            text.push_str(&format!(
                "sentinel down-after-milliseconds {GROUP} {ms}\nsentinel failover-timeout {GROUP} 10000\n"
            ));
        }
        if self.setup.has_crash_detection && self.program.is_ours() {
            text.push_str(&sample::line(sample::CRASH_DOWN_AFTER)?);
        }
        Ok(std::fs::write(self.file("sentinel", sentinel, "conf"), text)?)
    }

    pub fn start_sentinel(&mut self, sentinel: usize) -> Result<()> {
        let (network, volume) = (&self.network, self.volume(sentinel));
        std::fs::create_dir_all(&volume)?;
        let ip = network.sentinel_ip(sentinel);
        let mut options = format!(
            "--port {} --bind {ip} --bind-source-addr {ip} --protected-mode no",
            network.sentinel_port.number()
        );
        if matches!(self.program, Program::Ours(_)) {
            options += &format!(" --admin-bind {ip} --admin-port {}", network.admin_port.number());
            if self.has_token {
                options += &format!(" --admin-token {}", crate::harness::cli::TOKEN);
            }
        }
        let options: Vec<String> = options
            .split(' ')
            .map(str::to_owned)
            .chain(["--dir".to_owned(), volume.display().to_string()])
            .chain(network.tls_options(1))
            .collect();
        self.spawn("sentinel", sentinel, &self.program.path()?, &options)
    }

    /// Starts a proxy that asks one sentinel over TLS.
    pub fn start_proxy(
        &self,
        sentinel: usize,
        tls_options: &[String],
    ) -> Result<crate::harness::proxy::Proxy> {
        let [_, tls_port] = self.network.tls_ports.as_ref().context("no TLS")?;
        let address = format!("{}:{}", self.network.sentinel_ip(sentinel), tls_port.number());
        crate::harness::proxy::Proxy::start(
            &[address],
            &format!("--tls-servers --tls-sentinels {}", tls_options.join(" ")),
        )
    }

    pub fn process(&mut self, server: usize) -> Result<&mut Process> {
        self.deployment.servers[server].process()
    }

    /// Sends SIGKILL. Without persistence, also empties the server's directory.
    pub fn kill(&mut self, server: usize) -> Result<()> {
        self.deployment.servers[server].discard();
        if self.setup.persistence == Persistence::None {
            self.wipe(server)
        } else {
            Ok(())
        }
    }

    /// Sends SIGTERM, on which a persistent server saves.
    pub fn stop(&mut self, server: usize) -> Result<()> {
        self.process(server)?.terminate()?;
        self.kill(server)
    }

    pub fn wipe(&self, server: usize) -> Result<()> {
        // A child process of a killed server may still be writing.
        self.wait("the directory is removed", || {
            Ok(std::fs::remove_dir_all(self.dir(server))?)
        })?;
        Ok(std::fs::create_dir(self.dir(server))?)
    }

    pub fn connect(&self, server: usize) -> Result<Client> {
        self.network.connect(server, TIMEOUT)
    }

    /// Runs a command on a server, and fails on an error reply.
    pub fn exec(&self, server: usize, words: &[&str]) -> Result<()> {
        let reply = retry_if_closed(|| self.connect(server)?.command(words))?;
        ensure!(reply.error().is_none(), "{words:?}: {reply}");
        Ok(())
    }

    pub fn replicate(&self, server: usize, master: usize) -> Result<()> {
        self.exec(
            server,
            &["REPLICAOF", &self.network.host(master), &self.network.port()],
        )
    }

    /// The master that all running sentinels name.
    pub fn master(&self) -> Result<usize> {
        let mut named = self
            .running_sentinels()
            .map(|sentinel| self.network.master_at(sentinel));
        let first = named.next().context("no sentinel runs")??;
        ensure!(
            named.all(|other| other.ok() == Some(first)),
            "the sentinels disagree"
        );
        Ok(first)
    }

    /// The master, then the replicas.
    pub fn roles(&self) -> Result<[usize; 3]> {
        let master = self.master()?;
        Ok(ALL.map(|step| (master + step) % ALL.len()))
    }

    /// Excludes a sentinel whose disk hangs.
    pub fn running_sentinels(&self) -> impl Iterator<Item = usize> {
        (0..SLOTS)
            .filter(|sentinel| self.deployment.nodes[*sentinel].is_started() && self.hung != Some(*sentinel))
    }

    fn running_servers(&self) -> impl Iterator<Item = usize> {
        ALL.into_iter()
            .filter(|server| self.deployment.servers[*server].is_started() && self.unrelated != Some(*server))
    }

    pub fn writable_masters(&self) -> usize {
        self.running_servers()
            .filter(|server| self.exec(*server, &["SET", "writable", "1"]).is_ok())
            .count()
    }

    pub(super) fn follows(&self, server: usize, master: usize) -> Result<()> {
        let info = info_fields(&mut self.connect(server)?, "replication")?;
        let is_linked = info
            .get("master_link_status")
            .is_some_and(|status| status == "up");
        ensure!(
            is_linked && info.get("master_host") == Some(&self.network.host(master)),
            "server {server} does not replicate from {master}"
        );
        Ok(())
    }

    fn all_follow(&self, master: usize) -> Result<()> {
        self.running_servers()
            .filter(|server| *server != master)
            .try_for_each(|server| self.follows(server, master))
    }

    fn is_healthy(&self) -> Result<()> {
        self.all_follow(self.master()?)?;
        for sentinel in self.running_sentinels() {
            let ask = |verb| self.network.ask(sentinel, verb, &[]);
            let master = ask("MASTER")?.pairs()?;
            ensure!(
                master["flags"] == "master"
                    && master["num-other-sentinels"].parse::<usize>()? + 1
                        >= self.running_sentinels().count(),
                "{master:?}"
            );
            ensure!(ask("CKQUORUM")?.error().is_none(), "no quorum");
            let is_up = |replica: &&Value| {
                replica
                    .pairs()
                    .is_ok_and(|r| r["flags"] == "slave" && r["master-link-status"] == "ok")
            };
            let known = ask("REPLICAS")?.array()?.iter().filter(is_up).count();
            ensure!(
                known + 1 >= self.running_servers().count(),
                "sentinel {sentinel} sees {known} replicas"
            );
        }
        Ok(())
    }

    pub fn wait(&self, what: &str, check: impl FnMut() -> Result<()>) -> Result<()> {
        let timeout = Duration::from_millis(
            45_000 + self.setup.down_after_ms.unwrap_or(60_000) + 80 * self.setup.conditions.fsync_ms,
        );
        wait_for_every(Duration::from_millis(100), what, timeout, check)
    }

    /// Marks the run as needing an operator if `recovery` failed. Returns whether it succeeded.
    fn record_recovery(&mut self, recovery: Result<()>) -> bool {
        if let Err(why) = &recovery {
            eprintln!(
                "{:?}, {}: {why:#}",
                self.program,
                self.deployment.base().display()
            );
            self.is_stuck = true;
        }
        recovery.is_ok()
    }

    /// Waits until the group has been healthy for 100 writes, which take two seconds. Sets `is_stuck` on a timeout.
    pub fn await_stable(&mut self) {
        let mut since = self.client.acknowledged();
        let stable = self.wait("the group is healthy", || {
            self.is_healthy()
                .inspect_err(|_| since = self.client.acknowledged())?;
            ensure!(
                self.client.acknowledged() >= since + 100,
                "the client does not write"
            );
            Ok(())
        });
        self.record_recovery(stable);
    }

    /// Waits until the sentinels name another master, and it accepts writes.
    pub fn await_failover(&mut self, old: usize) -> bool {
        let replaced = self.wait("the master is replaced", || {
            let new = self.master()?;
            ensure!(new != old, "it is still server {old}");
            self.exec(new, &["SET", "writable", "1"])
        });
        self.record_recovery(replaced)
    }

    pub fn logs(&self) -> String {
        let daemons = self.deployment.nodes.iter().chain(&self.deployment.servers);
        daemons
            .map(|daemon| {
                format!(
                    "--- {}\n{}\n",
                    daemon.log_path().display(),
                    tail(&daemon.log_path(), 20)
                )
            })
            .collect()
    }
}
