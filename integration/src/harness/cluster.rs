//! Starts the standard test deployment: by default, one master, two replicas and three sentinels.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::Daemon;
use super::deployment::Deployment;
use super::events::Events;
use super::http;
use super::redis::Access;
use super::sentinel::{GROUP, Program, Settings};
use super::wait::wait_for;

/// How long a cluster may take to form.
const READY_TIMEOUT: Duration = Duration::from_secs(40);

/// The size and configuration of a cluster.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    /// The sentinel implementation. `None` takes it from the environment.
    pub program: Option<Program>,
    /// How many sentinels.
    pub sentinels: usize,
    /// How many replicas.
    pub replicas: usize,
    /// Passwords of the data servers.
    pub access: Access,
    /// The sentinels' configuration.
    pub settings: Settings,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self {
            program: None,
            sentinels: 3,
            replicas: 2,
            access: Access::Open,
            settings: Settings {
                odown_quorum: 2,
                down_after_ms: 1000,
                failover_timeout_ms: 10_000,
                crash_down_after_ms: 0,
                password: None,
                extra: Vec::new(),
            },
        }
    }
}

impl ClusterOptions {
    /// The default options with a different `down-after-milliseconds`.
    #[must_use]
    pub fn down_after(down_after_ms: u64) -> Self {
        let mut options = Self::default();
        options.settings.down_after_ms = down_after_ms;
        options
    }
}

/// One replication group and its sentinels. Dropping it kills all processes.
#[derive(Debug)]
pub struct Cluster {
    /// The first server was the master at the start.
    deployment: Deployment,
    options: ClusterOptions,
    is_ours: bool,
}

impl Cluster {
    /// Starts everything; does not wait until the sentinels have found each other.
    pub fn start(options: ClusterOptions) -> Result<Self> {
        let mut cluster = Self::start_servers(options)?;
        for node in &mut cluster.nodes {
            node.launch()?;
        }
        for node in &mut cluster.nodes {
            node.wait_ping()?;
        }
        Ok(cluster)
    }

    /// Starts the data servers and writes the sentinels' files, without starting a sentinel.
    pub fn start_servers(options: ClusterOptions) -> Result<Self> {
        let program = match &options.program {
            Some(program) => program.clone(),
            None => Program::from_environment()?,
        };
        let mut deployment = Deployment::new()?;
        let base = deployment.base();
        let mut servers = vec![Daemon::start_server("redis-0", base, options.access, None)?];
        let master = servers.first().context("no master")?.port();
        for index in 1..=options.replicas {
            let name = format!("redis-{index}");
            servers.push(Daemon::start_server(&name, base, options.access, Some(master))?);
        }
        let nodes = (0..options.sentinels)
            .map(|index| {
                let node = Daemon::sentinel(index, &program, base)?;
                Ok(node.with_password(options.settings.password.clone()))
            })
            .collect::<Result<Vec<_>>>()?;
        let is_ours = program.is_ours();
        (deployment.servers, deployment.nodes) = (servers, nodes);
        let cluster = Self {
            deployment,
            options,
            is_ours,
        };
        cluster.write_configs()?;
        Ok(cluster)
    }

    fn write_configs(&self) -> Result<()> {
        let master = self.servers.first().context("no master")?.port();
        for node in &self.nodes {
            let peers: Vec<u16> = self
                .nodes
                .iter()
                .map(Daemon::port)
                .filter(|port| *port != node.port())
                .collect();
            node.write_config(master, &peers, self.options.access, &self.options.settings)?;
        }
        Ok(())
    }

    /// Switches the stopped sentinels to `program`. Each keeps its configuration file.
    pub fn migrate_to(&mut self, program: &Program) -> Result<()> {
        let ports = self.sentinel_ports();
        for node in &mut self.nodes {
            let own = node.port();
            let peers: Vec<u16> = ports.iter().copied().filter(|port| *port != own).collect();
            node.migrate_to(program, &peers)?;
        }
        self.is_ours = program.is_ours();
        Ok(())
    }

    /// Waits until every sentinel knows all replicas and sentinels, reports a healthy master and has failover enabled, and
    /// every replica is attached.
    pub fn wait_ready(&mut self) -> Result<()> {
        for index in 0..self.nodes.len() {
            wait_for(
                &format!("node {index} sees the whole deployment"),
                READY_TIMEOUT,
                || self.is_ready(index),
            )?;
        }
        self.wait_attached()?;
        if self.is_ours {
            wait_for("there is a Raft leader", READY_TIMEOUT, || self.raft_leader())?;
            wait_for("all say that their group acts", READY_TIMEOUT, || {
                self.check_enabled()
            })?;
        }
        Ok(())
    }

    /// Checks that all nodes are voters in one cluster, which has failover enabled for every master.
    pub fn check_enabled(&self) -> Result<()> {
        let mut cluster_ids = BTreeSet::new();
        for node in &self.nodes {
            let members = node.members()?;
            let mut names = members.masters.keys();
            names
                .try_for_each(|name| members.check_enabled(name))
                .with_context(|| format!("node {}", node.index()))?;
            ensure!(members.count("learner") == 0, "some do not vote yet");
            cluster_ids.insert(members.cluster_id);
        }
        ensure!(cluster_ids.len() == 1, "several groups: {cluster_ids:?}");
        Ok(())
    }

    /// Whether node `index` sees the whole deployment as healthy.
    pub fn is_ready(&self, index: usize) -> Result<()> {
        let node = self.nodes.get(index).context("no such node")?;
        let master = node.master()?;
        let expect = |field: &str, wanted: String| {
            let value = master.get(field).with_context(|| format!("no field {field}"))?;
            ensure!(*value == wanted, "{field} is {value}, not {wanted}");
            Ok(())
        };
        expect("num-slaves", (self.servers.len() - 1).to_string())?;
        expect("num-other-sentinels", (self.nodes.len() - 1).to_string())?;
        expect("flags", String::from("master"))
    }

    /// Waits until the server that the sentinels name is a master with all other running servers attached.
    pub fn wait_attached(&mut self) -> Result<()> {
        let others = self
            .servers
            .iter_mut()
            .filter_map(|server| server.is_running().then_some(()))
            .count()
            - 1;
        wait_for(
            "all running replicas are attached to the master",
            READY_TIMEOUT,
            || {
                let master = self.master_server()?;
                let info = master.info("replication")?;
                let role = info.get("role").context("no role")?;
                ensure!(role == "master", "{} is a {role}", master.name());
                let count: usize = info
                    .get("connected_slaves")
                    .context("no count")?
                    .parse()
                    .context("count")?;
                ensure!(count == others, "{count} of {others} replicas are connected");
                let online = info.iter().filter(|(key, value)| {
                    key.starts_with("slave") && value.starts_with("ip=") && value.contains("state=online")
                });
                let online = online.count();
                ensure!(online == others, "{online} of {others} replicas are online");
                Ok(())
            },
        )
    }

    /// The master according to the first sentinel that replies.
    pub fn master_server(&self) -> Result<&Daemon> {
        let port = self.master_port()?;
        self.server_at(port)
    }

    /// The master's port according to the first sentinel that replies.
    pub fn master_port(&self) -> Result<u16> {
        let mut last = None;
        for node in &self.nodes {
            match node.master_port() {
                Ok(port) => return Ok(port),
                Err(reason) => last = Some(reason),
            }
        }
        Err(last.unwrap_or_else(|| anyhow::anyhow!("no sentinels")))
    }

    /// Mutable access to sentinel `index`.
    pub fn node_mut(&mut self, index: usize) -> Result<&mut Daemon> {
        self.nodes
            .get_mut(index)
            .with_context(|| format!("no node {index}"))
    }

    /// Sentinel `index`.
    pub fn node(&self, index: usize) -> Result<&Daemon> {
        self.nodes.get(index).with_context(|| format!("no node {index}"))
    }

    /// The indices of the running nodes.
    pub fn running(&mut self) -> Vec<usize> {
        self.nodes
            .iter_mut()
            .filter_map(|node| node.is_running().then_some(node.index()))
            .collect()
    }

    /// Ports of all sentinels.
    #[must_use]
    pub fn sentinel_ports(&self) -> Vec<u16> {
        self.nodes.iter().map(Daemon::port).collect()
    }

    /// Ports of all servers but `master`.
    #[must_use]
    pub fn ports_except(&self, master: u16) -> Vec<u16> {
        self.servers
            .iter()
            .map(Daemon::port)
            .filter(|port| *port != master)
            .collect()
    }

    /// The index of the first running node that reports itself as Raft leader.
    pub fn raft_leader(&mut self) -> Result<usize> {
        for index in self.running() {
            let node = self.node(index)?;
            let status = node.raft_status()?;
            if status.get("role").map(String::as_str) == Some("leader") {
                return Ok(index);
            }
        }
        bail!("no node calls itself the Raft leader")
    }

    /// Subscribes to the events of all running sentinels.
    pub fn events(&mut self) -> Result<Events> {
        let mut events = Events::new();
        for index in self.running() {
            events.subscribe(index, self.node(index)?.port())?;
        }
        Ok(events)
    }

    /// Waits until all running sentinels agree on a master other than `old`, and returns its port.
    pub fn wait_new_master(&mut self, old: u16, deadline: Duration) -> Result<u16> {
        let running = self.running();
        self.wait_new_master_at(&running, old, deadline)
    }

    /// [`Cluster::wait_new_master`] for some nodes only.
    pub fn wait_new_master_at(&self, nodes: &[usize], old: u16, deadline: Duration) -> Result<u16> {
        self.deployment.wait_new_master(nodes, GROUP, old, deadline)
    }

    /// The options that the cluster was started with.
    #[must_use]
    pub fn options(&self) -> &ClusterOptions {
        &self.options
    }

    /// Whether the sentinels run `sentinel-node`.
    #[must_use]
    pub fn is_ours(&self) -> bool {
        self.is_ours
    }

    /// Guards a test of a feature that Redis Sentinel lacks.
    ///
    /// # Panics
    ///
    /// Panics unless the sentinels run `sentinel-node`.
    pub fn require_ours(&self) {
        assert!(
            self.is_ours,
            "this test needs sentinel-node: unset SENTINEL_PROGRAM"
        );
    }

    /// The admin API's report on the master and the last lines of every log, for failure reports.
    #[must_use]
    pub fn tails(&self, count: usize) -> String {
        let mut text = String::new();
        let path = format!("/v1/masters/{GROUP}");
        let known = self
            .nodes
            .iter()
            .find_map(|node| http::get(node.admin_port(), &path).ok());
        text.extend(known.map(|(_, known)| format!("--- {path}\n{known}\n")));
        text + &self.deployment.tails(count)
    }
}

impl Deref for Cluster {
    type Target = Deployment;

    fn deref(&self) -> &Deployment {
        &self.deployment
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Deployment {
        &mut self.deployment
    }
}
