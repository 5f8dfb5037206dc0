//! Helpers for data-safety tests: they write and count keys, manage RDB files, and check what the Raft log records about servers.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::cluster::Cluster;
use super::http::get_json;
use super::ports::Port;
use super::process::Process;
use super::resp::{Client, Value, ask};
use super::sentinel::GROUP;
use super::wait::wait_for;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Writes `count` keys with this prefix. Reconnects if a failover closes the connection.
pub fn write(cluster: &Cluster, port: u16, prefix: &str, count: i64) -> Result<()> {
    let server = cluster.server_at(port)?;
    let write_all = |client: &mut Client| {
        for number in 0..count {
            let reply = client.command(&["SET", &format!("{prefix}:{number}"), "value"])?;
            ensure!(reply.is_ok(), "SET was answered {reply}");
        }
        Ok(())
    };
    ask(|| server.client(), write_all)
}

/// Runs a command that is safe to retry, and fails on an error reply.
pub fn exec(cluster: &Cluster, port: u16, words: &[&str]) -> Result<()> {
    let reply = cluster.server_at(port)?.command(words)?;
    ensure!(reply.error().is_none(), "{words:?} was answered {reply}");
    Ok(())
}

/// The number of keys on the server at `port`.
pub fn keys(cluster: &Cluster, port: u16) -> Result<i64> {
    let server = cluster.server_at(port)?;
    ask(|| server.client(), keys_of)
}

/// The number of keys on the connected server.
pub fn keys_of(client: &mut Client) -> Result<i64> {
    match client.observe(&["DBSIZE"])? {
        Value::Int(keys) => Ok(keys),
        other => anyhow::bail!("DBSIZE was answered {other}"),
    }
}

/// Waits until a server holds that many keys.
pub fn wait_keys(cluster: &Cluster, port: u16, count: i64) -> Result<()> {
    wait_for(&format!("{port} holds {count} keys"), TIMEOUT, || {
        let found = keys(cluster, port)?;
        ensure!(found == count, "it holds {found}");
        Ok(())
    })
}

/// Runs `SAVE` on the server at `port`.
pub fn save(cluster: &Cluster, port: u16) -> Result<()> {
    let server = cluster.server_at(port)?;
    // Redis refuses SAVE while a child process is serving a full sync.
    wait_for("the snapshot is written", TIMEOUT, || {
        let reply = server.client()?.command(&["SAVE"])?;
        ensure!(reply.is_ok(), "SAVE was answered {reply}");
        Ok(())
    })
}

/// Removes the snapshot of a server that is not running.
pub fn remove_snapshot(cluster: &Cluster, port: u16) -> Result<()> {
    let dump = cluster.server_at(port)?.file().with_file_name("dump.rdb");
    if dump.exists() {
        std::fs::remove_file(&dump).with_context(|| format!("cannot remove {}", dump.display()))?;
    }
    Ok(())
}

/// A server outside the replication group, with its own data.
#[derive(Debug)]
pub struct UnrelatedServer {
    process: Process,
    port: u16,
    dir: PathBuf,
}

impl UnrelatedServer {
    /// Creates the directory `name` with an RDB file of `count` keys, and returns its path.
    pub fn prepare(cluster: &Cluster, name: &str, count: i64) -> Result<PathBuf> {
        let dir = cluster.base().join(name);
        std::fs::create_dir_all(&dir)?;
        let port = Port::reserve()?;
        let mut unrelated = Self::start(&dir, port.number(), None)?;
        let mut client = unrelated.client()?;
        for number in 0..count {
            client.command(&["SET", &format!("foreign:{number}"), "precious"])?;
        }
        ensure!(client.command(&["SAVE"])?.is_ok());
        unrelated.process.kill9()?;
        Ok(dir)
    }

    /// Starts a server on the database in `dir`, with an optional configuration file.
    pub fn start(dir: &Path, port: u16, config: Option<&Path>) -> Result<Self> {
        let program = super::redis::program()?;
        let dir_text = dir.display().to_string();
        let mut args: Vec<String> = config.iter().map(|path| path.display().to_string()).collect();
        let port_text = port.to_string();
        let own = [
            "--port",
            &port_text,
            "--dir",
            &dir_text,
            "--save",
            "",
            "--bind",
            "127.0.0.1",
        ];
        args.extend(own.map(str::to_owned));
        // Keep Redis's default of 5 s. Otherwise the replicas would copy this data before the sentinels could react.
        args.extend(["--repl-diskless-sync-delay", "5"].map(str::to_owned));
        let process = Process::spawn("stranger", &program, &args, dir, &dir.join("output.log"))?;
        let dir = dir.to_owned();
        let unrelated = Self { process, port, dir };
        wait_for("the stranger answers", TIMEOUT, || {
            let reply = unrelated.client()?.command(&["PING"])?;
            ensure!(reply.text()? == "PONG", "{reply}");
            Ok(())
        })?;
        Ok(unrelated)
    }

    /// A connection to it.
    pub fn client(&self) -> Result<Client> {
        Client::connect(self.port, Duration::from_secs(2))
    }

    /// Checks that the server is still a master with `count` keys.
    pub fn is_untouched(&self, count: i64) -> Result<()> {
        let mut client = self.client()?;
        let role = super::redis::role_of(&mut client)?;
        ensure!(role == "master", "it was made a {role}");
        let found = keys_of(&mut client)?;
        ensure!(found == count, "it has {found} keys, not {count}");
        Ok(())
    }

    /// Kills the server and returns its directory.
    pub fn kill(mut self) -> Result<PathBuf> {
        self.process.kill9()?;
        Ok(self.dir)
    }
}

impl Cluster {
    /// Stops all sentinels, and returns the indices of those that were running.
    pub fn stop_sentinels(&mut self) -> Result<Vec<usize>> {
        let running = self.running();
        for node in &running {
            self.node_mut(*node)?.process()?.terminate()?;
        }
        Ok(running)
    }

    /// Starts sentinels again, and waits until they answer.
    pub fn start_sentinels(&mut self, nodes: &[usize]) -> Result<()> {
        for node in nodes {
            self.node_mut(*node)?.launch()?;
        }
        for node in nodes {
            self.node_mut(*node)?.wait_ping()?;
        }
        Ok(())
    }

    /// Waits until the Raft log records the current run ID of every running server as in sync.
    pub fn wait_recorded(&mut self) -> Result<()> {
        let mut wanted = Vec::new();
        for server in &self.servers {
            if server.client().is_ok() {
                wanted.push(server.info("server")?.remove("run_id").context("no run_id")?);
            }
        }
        let path = format!("/v1/masters/{GROUP}");
        for index in self.running() {
            let admin = self.node(index)?.admin_port();
            wait_for("the log knows the servers", TIMEOUT, || {
                let lineage = get_json(admin, &path)?["lineage"].clone();
                let servers = lineage["servers"].as_array().context("no servers")?.clone();
                let known = |run: &String| {
                    let is_in_sync =
                        |s: &serde_json::Value| s["run_id"] == run.as_str() && s["in_sync"] == true;
                    servers.iter().any(is_in_sync)
                };
                ensure!(wanted.iter().all(known), "{lineage}: not all of {wanted:?}");
                Ok(())
            })?;
        }
        Ok(())
    }
}

/// Waits until a server is parked as a replica of port 0, which keeps its data and makes it read-only.
pub fn wait_protected(cluster: &Cluster, port: u16) -> Result<()> {
    wait_for("it is protected", TIMEOUT, || {
        let info = cluster.server_at(port)?.info("replication")?;
        ensure!(
            info.get("master_port").is_some_and(|port| port == "0"),
            "{info:?}"
        );
        Ok(())
    })
}
