//! Owns the servers, sentinels, ports and directory of one test or benchmark. [`super::Cluster`] builds the standard layout.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::daemon::Daemon;
use super::members::Members;
use super::ports::Port;
use super::redis::Access;
use super::sentinel::Program;
use super::time::now;
use super::wait::wait_for;

/// How long data servers may take to attach.
const READY_TIMEOUT: Duration = Duration::from_secs(40);

/// A set of servers and sentinels. Dropping it kills all processes.
#[derive(Debug)]
pub struct Deployment {
    /// Data servers.
    pub servers: Vec<Daemon>,
    /// Sentinels.
    pub nodes: Vec<Daemon>,

    ports: Vec<Port>,
    folder: TempDir,
}

impl Deployment {
    /// Creates an empty deployment in a temporary directory, which is preserved if `SENTINEL_TEST_KEEP` is set.
    pub fn new() -> Result<Self> {
        let is_kept = std::env::var_os("SENTINEL_TEST_KEEP").is_some();
        let folder = tempfile::Builder::new()
            .prefix("sentinel-test-")
            .disable_cleanup(is_kept)
            .tempdir()?;
        if is_kept {
            eprintln!("kept: {}", folder.path().display());
        }
        Ok(Self {
            servers: Vec::new(),
            nodes: Vec::new(),
            ports: Vec::new(),
            folder,
        })
    }

    /// The root directory.
    #[must_use]
    pub fn base(&self) -> &Path {
        self.folder.path()
    }

    /// Reserves a port for the lifetime of the deployment.
    pub fn port(&mut self) -> Result<u16> {
        let port = Port::reserve()?;
        let number = port.number();
        self.ports.push(port);
        Ok(number)
    }

    /// Reserves `count` ports.
    pub fn free_ports(&mut self, count: usize) -> Result<Vec<u16>> {
        (0..count).map(|_| self.port()).collect()
    }

    /// Starts a data server with these extra configuration lines, and returns its index.
    pub fn server(&mut self, access: Access, lines: &str) -> Result<usize> {
        let port = self.port()?;
        self.server_on(port, access, lines)
    }

    /// Like `server`, on a port that is already reserved.
    pub fn server_on(&mut self, port: u16, access: Access, lines: &str) -> Result<usize> {
        let name = format!("redis-{}", self.servers.len());
        let mut server = Daemon::server(&name, self.base(), ("127.0.0.1", port), access, lines)?;
        server.start()?;
        self.servers.push(server);
        Ok(self.servers.len() - 1)
    }

    /// Starts a master with replicas, waits until they attach, and returns the master's index.
    pub fn group(&mut self, access: Access, replicas: usize) -> Result<usize> {
        let master = self.server(access, "")?;
        let port = self.servers[master].port();
        for _ in 0..replicas {
            self.server(access, &format!("replicaof 127.0.0.1 {port}\n"))?;
        }
        self.wait_attached(master, replicas)?;
        Ok(master)
    }

    /// Waits until the server with index `master` is a master with `count` online replicas.
    pub fn wait_attached(&self, master: usize, count: usize) -> Result<()> {
        wait_for(
            &format!("{count} replicas are attached to server {master}"),
            READY_TIMEOUT,
            || {
                let info = self.servers[master].info("replication")?;
                let role = info.get("role").map(String::as_str);
                let online = info
                    .values()
                    .filter(|value| value.contains("state=online"))
                    .count();
                ensure!(role == Some("master") && online == count, "{info:?}");
                Ok(())
            },
        )
    }

    /// Like `wait_attached`, for the server at `port`.
    pub fn wait_attached_port(&self, port: u16, count: usize) -> Result<()> {
        let master = self.servers.iter().position(|server| server.port() == port);
        self.wait_attached(master.with_context(|| format!("no server at {port}"))?, count)
    }

    /// Adds a sentinel with this configuration and no admin port, without starting it. Returns its index.
    pub fn node(&mut self, port: u16, text: impl FnOnce(&Path) -> String) -> Result<usize> {
        let index = self.nodes.len();
        let node = Daemon::prepare(
            &format!("sentinel-{index}"),
            self.base(),
            &Program::ours()?,
            ("127.0.0.1", port),
        )?;
        let node = node.with_args(&["--admin-port", "0"]);
        node.write(&text(node.dir()))?;
        self.nodes.push(node);
        Ok(index)
    }

    /// Starts these sentinels, one right after the other, and waits until all answer.
    pub fn start_nodes(&mut self, nodes: &[usize]) -> Result<()> {
        for index in nodes {
            self.nodes[*index].launch()?;
        }
        nodes.iter().try_for_each(|index| self.nodes[*index].wait_ping())
    }

    /// Each node's reply to `SENTINEL RAFT MEMBERS`.
    pub fn members(&self, nodes: &[usize]) -> Result<Vec<Members>> {
        nodes.iter().map(|index| self.nodes[*index].members()).collect()
    }

    /// Checks that these nodes are in one cluster with failover enabled for `name`, and returns the cluster ID.
    pub fn check_enabled_on(&self, nodes: &[usize], name: &str) -> Result<String> {
        let mut cluster_ids = Vec::new();
        for index in nodes {
            let members = self.nodes[*index].members()?;
            members
                .check_enabled(name)
                .with_context(|| format!("node {index} does not say that its group acts on {name}"))?;
            cluster_ids.extend(members.cluster_id);
        }
        let first = cluster_ids.first().context("no node")?;
        ensure!(
            cluster_ids.iter().all(|cluster_id| cluster_id == first),
            "several groups: {cluster_ids:?}"
        );
        Ok(first.clone())
    }

    /// Waits until `check_enabled_on` succeeds, and returns the time elapsed from `since`.
    pub fn wait_enabled(
        &self,
        nodes: &[usize],
        name: &str,
        since: Instant,
        deadline: Duration,
    ) -> Result<Duration> {
        let what = format!("one group of nodes {nodes:?} acts on {name}");
        let left = deadline.saturating_sub(now().saturating_duration_since(since));
        wait_for(&what, left, || self.check_enabled_on(nodes, name))?;
        Ok(now().saturating_duration_since(since))
    }

    /// Waits until each node's `INFO sentinel` line for `name` has all the comma-separated fields in `wanted`.
    pub fn wait_info(&self, nodes: &[usize], name: &str, wanted: &str, deadline: Duration) -> Result<()> {
        for index in nodes {
            let what = format!("node {index} says {wanted} of {name}");
            wait_for(&what, deadline, || self.nodes[*index].check_info(name, wanted))?;
        }
        Ok(())
    }

    /// Kills the master `name` and waits until these nodes agree on a new one. Returns the old and new ports.
    pub fn fail_over(&mut self, nodes: &[usize], name: &str, deadline: Duration) -> Result<(u16, u16)> {
        let old = self.nodes[*nodes.first().context("no node")?].master_port_of(name)?;
        self.server_at_mut(old)?.process()?.kill9()?;
        let new = self.wait_new_master(nodes, name, old, deadline)?;
        Ok((old, new))
    }

    /// Waits until these nodes agree on a master other than `old`, and returns its port.
    pub fn wait_new_master(&self, nodes: &[usize], name: &str, old: u16, deadline: Duration) -> Result<u16> {
        wait_for(
            &format!("nodes {nodes:?} name the same new master"),
            deadline,
            || {
                let named = nodes.iter().map(|index| self.nodes[*index].master_port_of(name));
                let named: Vec<u16> = named.collect::<Result<_>>()?;
                let first = *named.first().context("no node")?;
                ensure!(
                    first != old && named.iter().all(|port| *port == first),
                    "they name {named:?}"
                );
                Ok(first)
            },
        )
    }

    /// The server at a port.
    pub fn server_at(&self, port: u16) -> Result<&Daemon> {
        self.servers
            .iter()
            .find(|server| server.port() == port)
            .with_context(|| format!("no server at {port}"))
    }

    /// Mutable access to the server at a port.
    pub fn server_at_mut(&mut self, port: u16) -> Result<&mut Daemon> {
        self.servers
            .iter_mut()
            .find(|server| server.port() == port)
            .with_context(|| format!("no server at {port}"))
    }

    /// Starts a dead server again, and waits until it is a replica of the one at `master`.
    pub fn return_as_replica(&mut self, port: u16, master: u16, deadline: Duration) -> Result<()> {
        self.server_at_mut(port)?.start()?;
        self.wait_replica(port, master, deadline)
    }

    /// Waits until the server at `port` replicates from `master` and its link is up.
    pub fn wait_replica(&self, port: u16, master: u16, deadline: Duration) -> Result<()> {
        wait_for(&format!("{port} follows {master}"), deadline, || {
            let info = self.server_at(port)?.info("replication")?;
            let field = |name: &str| info.get(name).map_or("", String::as_str);
            let actual = ["role", "master_port", "master_link_status"].map(field);
            ensure!(actual == ["slave", &master.to_string(), "up"], "{actual:?}");
            Ok(())
        })
    }

    /// The tails of all logs and each node's member list, for failure reports.
    #[must_use]
    pub fn tails(&self, count: usize) -> String {
        let mut text: String = self
            .nodes
            .iter()
            .chain(&self.servers)
            .map(|d| d.tails(count))
            .collect();
        for node in &self.nodes {
            let members = node
                .command(&["SENTINEL", "RAFT", "MEMBERS"])
                .map_or_else(|reason| format!("{reason:#}"), |reply| reply.to_string());
            text.push_str(&format!("--- members as {} says\n{members}\n", node.name()));
        }
        text
    }
}
