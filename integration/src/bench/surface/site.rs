//! Starts the deployments that the surface benchmark measures. Each is large along one axis, and small along the others.

use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::bench::scale::{SentinelConfig, Sentinels, SimulatedServers, name};
use crate::harness::resp::{Client, encode};
use crate::harness::sentinel::{GROUP, Program};
use crate::harness::wait::{wait_for, wait_for_every};
use crate::harness::{Cluster, Daemon, cli, http};

pub(super) const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);
pub(super) const DOWN_AFTER_MS: u64 = 5_000;
const MAX_MASTERS: usize = 2_000;

/// What a deployment has many of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Axis {
    /// Model masters, with two replicas each.
    Masters,
    /// Real replicas of one master.
    Replicas,
    /// Sentinels of one master.
    Sentinels,
    /// Idle connections to one sentinel.
    Clients,
    /// Subscribed connections to one sentinel.
    Subscribers,
    /// Writes in a tail that was set aside.
    Writes,
}

impl Axis {
    /// A small size and the limit. `maxclients` also counts the benchmark's own connections.
    #[must_use]
    pub fn sizes(self) -> [usize; 2] {
        match self {
            Self::Masters => [20, MAX_MASTERS],
            Self::Replicas => [2, 256],
            // The limit is 64, but that many processes need more than two cores.
            Self::Sentinels => [3, 32],
            Self::Clients | Self::Subscribers => [100, 9_900],
            Self::Writes => [1_000, 100_000],
        }
    }
}

#[derive(Debug)]
pub(super) enum Servers {
    Real(Box<Cluster>),
    Models(Sentinels, SimulatedServers),
}

#[derive(Debug)]
pub(super) struct Site {
    pub(super) servers: Servers,
    pub(super) program: Program,
    /// The master that the requests name.
    pub(super) name: String,
    pub(super) has_copy: bool,
    pub(super) connections: Vec<TcpStream>,
}

impl Site {
    /// `net` selects the subnet of model servers.
    pub(super) fn start(program: &Program, axis: Axis, size: usize, net: u8) -> Result<Self> {
        let (servers, name) = match axis {
            // One below the limit leaves room for `SENTINEL MONITOR`.
            Axis::Masters => (models(program, size.min(MAX_MASTERS - 1), net)?, name(size / 2)),
            _ => (real(program, axis, size)?, GROUP.to_owned()),
        };
        let mut site = Self {
            servers,
            program: program.clone(),
            name,
            has_copy: axis == Axis::Writes,
            connections: Vec::new(),
        };
        site.wait_healthy()?;
        if site.has_copy {
            site.set_aside(size)?;
        }
        Ok(site)
    }

    pub(super) fn nodes(&self) -> &[Daemon] {
        match &self.servers {
            Servers::Real(cluster) => &cluster.nodes,
            Servers::Models(sentinels, _) => &sentinels.nodes,
        }
    }

    /// The sentinel that is measured.
    pub(super) fn node(&self) -> &Daemon {
        &self.nodes()[0]
    }

    pub(super) fn nodes_mut(&mut self) -> &mut [Daemon] {
        match &mut self.servers {
            Servers::Real(cluster) => &mut cluster.nodes,
            Servers::Models(sentinels, _) => &mut sentinels.nodes,
        }
    }

    pub(super) fn cluster(&mut self) -> Result<&mut Cluster> {
        match &mut self.servers {
            Servers::Real(cluster) => Ok(cluster),
            Servers::Models(..) => anyhow::bail!("the servers are models"),
        }
    }

    /// Opens connections that have each sent this command.
    pub(super) fn connect(&mut self, count: usize, words: &[&str]) -> Result<()> {
        for _ in 0..count {
            let mut client = Client::connect(self.node().port(), TIMEOUT)?;
            client.command(words)?;
            self.connections.push(client.handle()?);
        }
        Ok(())
    }

    /// Waits until every replica is attached, and a failover could begin.
    pub(super) fn wait_healthy(&self) -> Result<()> {
        let (node, others) = (self.node(), self.nodes().len() - 1);
        wait_for_every(POLL, "the group is healthy", TIMEOUT, || {
            let replicas = node.instances("REPLICAS", &self.name)?;
            let wanted = match &self.servers {
                Servers::Real(cluster) => cluster.servers.len() - 1,
                Servers::Models(..) => 2,
            };
            let attached = (replicas.iter())
                .filter(|replica| replica["flags"] == "slave" && replica["master-link-status"] == "ok");
            ensure!(attached.count() == wanted, "a replica is not attached");
            let known = node.master_number(&self.name, "num-other-sentinels")?;
            ensure!(known >= others as u64, "{known} other sentinels");
            if self.program.is_ours() {
                let master = http::get_json(node.admin_port(), &format!("/v1/masters/{}", self.name))?;
                let recorded = master["lineage"]["servers"].as_array().context("no servers")?;
                let in_sync = recorded.iter().filter(|server| server["in_sync"] == true);
                ensure!(
                    master["plan"].is_null() && in_sync.count() > wanted,
                    "not recorded"
                );
                let why = http::get_json(node.admin_port(), &format!("/v1/masters/{}/why", self.name))?;
                ensure!(
                    why["state"] == "healthy" && why["can_fail_over"] == true,
                    "{}",
                    why["summary"]
                );
            }
            Ok(())
        })
    }

    /// Has a failover discard this many writes.
    fn set_aside(&mut self, writes: usize) -> Result<()> {
        let cluster = self.cluster()?;
        let old = cluster.master_port()?;
        for server in &cluster.servers {
            server.expect_ok(&["CONFIG", "SET", "save", "3600 1", "repl-backlog-size", "64mb"])?;
        }
        cluster.server_at(old)?.expect_ok(&["SET", "shared", "1"])?;
        let set_password = |cluster: &Cluster, password| {
            cluster.ports_except(old).into_iter().try_for_each(|port| {
                let replica = cluster.server_at(port)?;
                replica.expect_ok(&["CONFIG", "SET", "masterauth", password])?;
                replica.command(&["CLIENT", "KILL", "TYPE", "master"]).map(drop)
            })
        };
        // The sentinels read the servers' settings regularly, and copy no server without persistence.
        cluster.node(0)?.command(&["SENTINEL", "RESET", GROUP])?;
        cluster.wait_recorded()?;
        set_password(cluster, "mistyped")?;
        let mut client = cluster.server_at(old)?.client()?;
        let requests = (0..writes).flat_map(|number| encode(&["SET", &format!("key:{number}"), "value"]));
        client.send_raw(&requests.collect::<Vec<u8>>())?;
        (0..writes).try_for_each(|_| client.read().map(drop))?;
        cluster.server_at_mut(old)?.process()?.freeze()?;
        set_password(cluster, "")?;
        cluster.wait_new_master(old, TIMEOUT)?;
        cluster.server_at_mut(old)?.process()?.thaw()?;
        let (admin, path) = (
            cluster.node(0)?.admin_port(),
            format!("/v1/masters/{GROUP}/set-aside"),
        );
        wait_for("the tail is set aside", TIMEOUT, || {
            let copies = http::get_json(admin, &path)?;
            ensure!(copies[0]["writes"] == writes, "{copies}");
            Ok(())
        })
    }
}

fn real(program: &Program, axis: Axis, size: usize) -> Result<Servers> {
    let mut options = cli::options();
    options.program = Some(program.clone());
    options.settings.down_after_ms = DOWN_AFTER_MS;
    options.settings.extra.retain(|_| program.is_ours());
    // Otherwise each failover would wait for hundreds of replicas in turn.
    (options.settings.extra).push(format!("sentinel parallel-syncs {GROUP} 256"));
    match axis {
        Axis::Replicas => options.replicas = size,
        Axis::Sentinels => options.sentinels = size,
        _ => {}
    }
    Ok(Servers::Real(Box::new(Cluster::start(options)?)))
}

fn models(program: &Program, masters: usize, net: u8) -> Result<Servers> {
    // Three Redis Sentinels need more than two cores for the largest size, so two are always simulated.
    let is_alone = !program.is_ours();
    let mut servers =
        SimulatedServers::start(&std::env::current_exe()?, net, masters + usize::from(is_alone))?;
    let config = SentinelConfig {
        groups: masters,
        down_after_ms: DOWN_AFTER_MS,
        timeout: TIMEOUT,
        skips_discovery: true,
        is_alone,
    };
    let sentinels = Sentinels::start(program, &mut servers, &config)?;
    sentinels.wait_ready(TIMEOUT)?;
    sentinels.wait_not_overloaded(TIMEOUT)?;
    Ok(Servers::Models(sentinels, servers))
}
