//! A fixture that runs servers and sentinels at addresses of the test's choice: host names, IPv6, or several IPs.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::names::PrivateNames;
use integration::harness::redis::Access;
use integration::harness::sentinel::Program;
use integration::harness::wait::wait_for;
use integration::harness::{Daemon, Deployment};

/// The timeout of every wait.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(40);

/// The addresses of the processes.
#[derive(Debug, Clone)]
pub(crate) struct Locations {
    /// IP and port of each data server; the first one is the master at the start.
    pub(crate) servers: Vec<(String, u16)>,
    /// IP and port of each sentinel.
    pub(crate) nodes: Vec<(String, u16)>,
}

pub(crate) struct LocatedGroup {
    name: &'static str,
    deployment: Deployment,
}

impl Deref for LocatedGroup {
    type Target = Deployment;
    fn deref(&self) -> &Deployment {
        &self.deployment
    }
}

impl DerefMut for LocatedGroup {
    fn deref_mut(&mut self) -> &mut Deployment {
        &mut self.deployment
    }
}

impl LocatedGroup {
    /// `server` and `node` give the lines of the file of the process with that index.
    pub(crate) fn start(
        name: &'static str,
        locations: &Locations,
        mut deployment: Deployment,
        names: Option<&PrivateNames>,
        (server, node): (&dyn Fn(usize) -> String, &dyn Fn(usize) -> String),
    ) -> Result<Self> {
        for (index, (ip, port)) in locations.servers.iter().enumerate() {
            let lines = format!("protected-mode no\n{}", server(index));
            let mut process = Daemon::server(
                &format!("redis-{index}"),
                deployment.base(),
                (ip, *port),
                Access::Open,
                &lines,
            )?
            .with_names(names);
            process.start()?;
            deployment.servers.push(process);
        }
        for (index, (ip, port)) in locations.nodes.iter().enumerate() {
            let process = Daemon::prepare(
                &format!("sentinel-{index}"),
                deployment.base(),
                &Program::ours()?,
                (ip, *port),
            )?;
            process.write(&format!(
                "port {port}\nbind {ip}\nlogfile process.log\nadmin-port 0\n{}",
                node(index)
            ))?;
            deployment.nodes.push(process.with_names(names));
        }
        deployment.start_nodes(&Vec::from_iter(0..locations.nodes.len()))?;
        Ok(Self { name, deployment })
    }

    /// Waits until every sentinel sees two replicas, two other sentinels and a healthy master, and has failover enabled.
    pub(crate) fn wait_ready(&self) -> Result<()> {
        for node in &self.nodes {
            wait_for("a sentinel sees the whole deployment", TIMEOUT, || {
                let master = node.master_of(self.name)?;
                for (field, wanted) in [
                    ("num-slaves", "2"),
                    ("num-other-sentinels", "2"),
                    ("flags", "master"),
                ] {
                    let value = master.get(field).context("no field")?;
                    ensure!(value == wanted, "{field} is {value}");
                }
                node.members()?.check_enabled(self.name)
            })?;
        }
        Ok(())
    }

    /// Waits until all sentinels agree on a master other than `old`, and returns it as `host port`.
    pub(crate) fn wait_new_master(&self, old: &str) -> Result<String> {
        wait_for("all sentinels name the same new master", TIMEOUT, || {
            let named = self.nodes.iter().map(|node| node.master_address(self.name));
            let named: Vec<String> = named.collect::<Result<_>>()?;
            ensure!(
                named.iter().all(|name| *name == named[0]) && named[0] != old,
                "{named:?}"
            );
            Ok(named[0].clone())
        })
    }

    /// Waits until the server replicates from this host and port, with its link up.
    pub(crate) fn wait_replica_of(&self, replica: usize, (host, port): (&str, u16)) -> Result<()> {
        wait_for(
            &format!("server {replica} follows {host} {port}"),
            TIMEOUT,
            || {
                let info = self.servers[replica].info("replication")?;
                let field = |name: &str| info.get(name).map_or("", String::as_str);
                let actual = ["master_host", "master_port", "master_link_status"].map(field);
                ensure!(actual == [host, &port.to_string(), "up"], "{actual:?}");
                Ok(())
            },
        )
    }

    /// Waits until every sentinel has logged `text`. A change is visible to clients shortly before its events are logged.
    pub(crate) fn wait_logged(&self, text: &str) -> Result<()> {
        self.nodes.iter().try_for_each(|node| {
            wait_for(text, TIMEOUT, || {
                ensure!(node.log().contains(text), "not in the log");
                Ok(())
            })
        })
    }
}
