//! The servers and sentinels of one test or benchmark, with their ports and folder. [`super::Cluster`] is the usual one, ready made.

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
const READY: Duration = Duration::from_secs(40);

/// Running processes; all end when this is dropped.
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
    /// An empty folder, which `SENTINEL_TEST_KEEP` keeps.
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

    /// Where everything is.
    #[must_use]
    pub fn base(&self) -> &Path {
        self.folder.path()
    }

    /// A port that is ours until the end.
    pub fn port(&mut self) -> Result<u16> {
        let port = Port::reserve()?;
        let number = port.number();
        self.ports.push(port);
        Ok(number)
    }

    /// Several of them.
    pub fn free_ports(&mut self, count: usize) -> Result<Vec<u16>> {
        (0..count).map(|_| self.port()).collect()
    }

    /// Starts a data server with these lines, besides what every one has; its index.
    pub fn server(&mut self, access: Access, lines: &str) -> Result<usize> {
        let port = self.port()?;
        self.server_on(port, access, lines)
    }

    /// The same at a port that was reserved.
    pub fn server_on(&mut self, port: u16, access: Access, lines: &str) -> Result<usize> {
        let name = format!("redis-{}", self.servers.len());
        let mut server = Daemon::server(&name, self.base(), ("127.0.0.1", port), access, lines)?;
        server.start()?;
        self.servers.push(server);
        Ok(self.servers.len() - 1)
    }

    /// Starts a master and some replicas of it, attached; index of the master.
    pub fn group(&mut self, access: Access, replicas: usize) -> Result<usize> {
        let master = self.server(access, "")?;
        let port = self.servers[master].port();
        for _ in 0..replicas {
            self.server(access, &format!("replicaof 127.0.0.1 {port}\n"))?;
        }
        self.wait_attached(master, replicas)?;
        Ok(master)
    }

    /// `count` replicas are online on the server with that index, which is a master.
    pub fn wait_attached(&self, master: usize, count: usize) -> Result<()> {
        wait_for(
            &format!("{count} replicas are attached to server {master}"),
            READY,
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

    /// The same for the server at a port.
    pub fn wait_attached_port(&self, port: u16, count: usize) -> Result<()> {
        let master = self.servers.iter().position(|server| server.port() == port);
        self.wait_attached(master.with_context(|| format!("no server at {port}"))?, count)
    }

    /// A sentinel with this file, to be started; its index. Its admin port is off.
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

    /// What these nodes say about members.
    pub fn members(&self, nodes: &[usize]) -> Result<Vec<Members>> {
        nodes.iter().map(|index| self.nodes[*index].members()).collect()
    }

    /// All of these nodes say that one and the same group acts on `name`; which.
    pub fn acting(&self, nodes: &[usize], name: &str) -> Result<String> {
        let mut cluster_ids = Vec::new();
        for index in nodes {
            let members = self.nodes[*index].members()?;
            members
                .acts_on(name)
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

    /// Waits for [`Deployment::acting`]; how long after `since` it was.
    pub fn wait_acting(
        &self,
        nodes: &[usize],
        name: &str,
        since: Instant,
        deadline: Duration,
    ) -> Result<Duration> {
        let what = format!("one group of nodes {nodes:?} acts on {name}");
        let left = deadline.saturating_sub(now().saturating_duration_since(since));
        wait_for(&what, left, || self.acting(nodes, name))?;
        Ok(now().saturating_duration_since(since))
    }

    /// Waits until `INFO sentinel` of all these nodes says all of this about `name`.
    pub fn wait_info(&self, nodes: &[usize], name: &str, wanted: &str, deadline: Duration) -> Result<()> {
        for index in nodes {
            let what = format!("node {index} says {wanted} of {name}");
            wait_for(&what, deadline, || self.nodes[*index].info_says(name, wanted))?;
        }
        Ok(())
    }

    /// Kills the master of `name`, and waits until all these nodes name the same other one; from where to where.
    pub fn fail_over(&mut self, nodes: &[usize], name: &str, deadline: Duration) -> Result<(u16, u16)> {
        let old = self.nodes[*nodes.first().context("no node")?].master_port_of(name)?;
        self.server_at_mut(old)?.process()?.kill9()?;
        let new = self.wait_new_master(nodes, name, old, deadline)?;
        Ok((old, new))
    }

    /// All these nodes name one and the same master of `name` that is not `old`; its port.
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

    /// The server at a port, to do something to it.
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

    /// Waits until the server at `port` is a replica of the one at `master`, attached.
    pub fn wait_replica(&self, port: u16, master: u16, deadline: Duration) -> Result<()> {
        wait_for(&format!("{port} follows {master}"), deadline, || {
            let info = self.server_at(port)?.info("replication")?;
            let field = |name: &str| info.get(name).map_or("", String::as_str);
            let seen = ["role", "master_port", "master_link_status"].map(field);
            ensure!(seen == ["slave", &master.to_string(), "up"], "{seen:?}");
            Ok(())
        })
    }

    /// Ends of all logs, and what the nodes say about members: for the report of a failure.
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
