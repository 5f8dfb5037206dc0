//! The fixture of the durability tests: three servers, three sentinels, a proxy and two writers, with shared test steps.
//!
//! A parked server is a replica without a live master, so it keeps its data and refuses writes. A barrier is the wait for
//! a replica that confirms a write. See `docs/DURABILITY.md`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
pub(crate) use integration::harness::redis::is_redis_6;
use integration::harness::sentinel::Program;
use integration::harness::{Deployment, resp::Value, sentinel::GROUP, wait::holds_for};
use integration::harness::{cases::run_case, cli::TOKEN, daemon::Daemon, http, redis};

use crate::network::{Delay, SENTINELS, SERVERS};
use crate::{contains, wait, words};
use integration::harness::proxy::Proxy;
use integration::harness::relay::Relay;
use integration::harness::resp::Client;
use integration::harness::sentinel::master_port;
use integration::harness::writer::Writer;

/// Longer than `down-after-milliseconds` and `data-grace` together.
const BLOCKED_FOR: Duration = Duration::from_secs(4);

pub(crate) struct Group<'w> {
    pub(crate) world: &'w mut Deployment,
    /// The relay in front of each server. Sentinels and replicas know a server by its relay's address.
    pub(crate) relays: Vec<Relay>,
    /// Makes the relays withhold one kind of role change.
    pub(crate) delay: Arc<Delay>,
    /// The `ip:port` of each sentinel.
    pub(crate) sentinels: Vec<String>,
    pub(crate) admin_ports: Vec<u16>,
    pub(crate) server_program: PathBuf,
    pub(crate) sentinel_program: PathBuf,
    writers: Vec<Writer>,
    proxy: Option<Proxy>,
}

fn server_programs() -> Vec<PathBuf> {
    if std::env::var_os("SENTINEL_TEST_SOAK").is_none() {
        return vec![redis::program().unwrap()];
    }
    ["redis-7.0", "redis-8", "valkey-9"].map(installed).into()
}

pub(crate) fn installed(version: &str) -> PathBuf {
    redis::installed(version).unwrap()
}

/// Runs a test with a master and two replicas. The test must start the sentinels.
pub(crate) fn with_servers(test: impl Fn(&mut Group) -> Result<()> + Sync) {
    for program in server_programs() {
        with_program(&program, &test);
    }
}

pub(crate) fn with_program(program: &Path, test: &(dyn Fn(&mut Group) -> Result<()> + Sync)) {
    println!("REDIS_SERVER={}", program.display());
    run_case(std::thread::current().name().unwrap_or_default(), &|world| {
        let mut group = Group {
            world,
            relays: Vec::new(),
            delay: Arc::default(),
            sentinels: Vec::new(),
            admin_ports: Vec::new(),
            server_program: program.to_owned(),
            sentinel_program: Program::ours()?,
            writers: Vec::new(),
            proxy: None,
        };
        for master in [None, Some(0), Some(0)] {
            group.add_server(master)?;
        }
        group.world.wait_attached(0, 2)?;
        test(&mut group).inspect_err(|_| group.report())
    });
}

pub(crate) fn with_async(test: impl Fn(&mut Group) -> Result<()> + Sync) {
    with_servers(|group| {
        group.start_sentinels("async")?;
        test(group)
    });
}

/// Runs a test without other writers, once under each durability.
pub(crate) fn with_each_durability(test: impl Fn(&mut Group) -> Result<()> + Sync) {
    for durability in ["async", "sync"] {
        with_servers(|group| {
            group.start_sentinels(durability)?;
            group.await_ready()?;
            test(group)
        });
    }
}

/// Runs a test under writes, giving it the master and the replicas.
/// Afterwards the group must become healthy, confirm new writes and have every confirmed one.
pub(crate) fn with_sync(test: impl Fn(&mut Group, [usize; 3]) -> Result<()> + Sync) {
    with_servers(|group| {
        group.start_under_writes()?;
        let master = group.master()?;
        test(group, [0, 1, 2].map(|step| (master + step) % 3))?;
        group.recover()
    });
}

impl Group<'_> {
    /// Adds a server behind a new relay, and starts it. `master` is as in `start`.
    pub(crate) fn add_server(&mut self, master: Option<usize>) -> Result<()> {
        let (index, port) = (self.relays.len(), self.world.port()?);
        let relay = crate::network::relay(format!("127.0.0.1:{port}"), &self.delay)?;
        let server = Daemon::prepare(
            &format!("redis-{index}"),
            self.world.base(),
            &self.server_program,
            ("127.0.0.1", port),
        )?;
        let since_7 = match is_redis_6(&self.server_program)? {
            true => String::new(),
            false => format!(
                "enable-debug-command yes\nbind-source-addr 127.0.0.{}\n",
                SERVERS[index]
            ),
        };
        server.write(&format!(
            "bind 127.0.0.1\nport {port}\nlogfile process.log\nsave \"\"\nrepl-diskless-sync-delay 0\n{since_7}\
             replica-announce-ip 127.0.0.1\nreplica-announce-port {}\n",
            relay.port()
        ))?;
        self.relays.push(relay);
        self.world.servers.push(server);
        self.start(index, master, "")
    }

    /// Starts `server` as a replica of `master`, or as a master for `None`. Its own index as `master` parks it.
    pub(crate) fn start(&mut self, server: usize, master: Option<usize>, options: &str) -> Result<()> {
        let role = master
            .map(|master| format!("--replicaof {}", self.host_port(master)))
            .unwrap_or_default();
        self.world.servers[server].set_program(&self.server_program, &words(&format!("{role} {options}")))?;
        self.world.servers[server].start()
    }

    pub(crate) fn start_parked(&mut self, server: usize) -> Result<()> {
        self.start(server, Some(server), "")
    }

    /// Stops a server cleanly with a snapshot, and starts it parked.
    pub(crate) fn restart_from_snapshot(&mut self, server: usize) -> Result<()> {
        self.server_cmd(server, "CONFIG SET shutdown-on-sigterm save shutdown-timeout 1")?;
        self.world.servers[server].stop()?;
        self.start_parked(server)
    }

    pub(crate) fn start_under_writes(&mut self) -> Result<()> {
        self.start_sentinels("sync")?;
        self.await_state("healthy")?;
        self.start_writers()
    }

    pub(crate) fn kill(&mut self, server: usize) -> Result<()> {
        self.world.servers[server].kill()
    }

    pub(crate) fn freeze_sentinels(&mut self) -> Result<()> {
        (self.world.nodes.iter_mut()).try_for_each(|node| node.process()?.freeze())
    }

    pub(crate) fn thaw_sentinels(&mut self) -> Result<()> {
        (self.world.nodes.iter_mut()).try_for_each(|node| node.process()?.thaw())
    }

    pub(crate) fn start_sentinels(&mut self, durability: &str) -> Result<()> {
        let port = self.world.port()?;
        for (index, host) in SENTINELS.into_iter().enumerate() {
            let (ip, admin) = (format!("127.0.0.{host}"), self.world.port()?);
            let node = Daemon::prepare(
                &format!("sentinel-{index}"),
                self.world.base(),
                &self.sentinel_program,
                (&ip, port),
            )?;
            let mut text = format!(
                "bind {ip}\nbind-source-addr {ip}\nport {port}\nprotected-mode no\nlogfile process.log\n\
                 admin-port {admin}\nadmin-token {TOKEN}\nsentinel monitor {GROUP} {} 2\n\
                 sentinel down-after-milliseconds {GROUP} 2000\nsentinel failover-timeout {GROUP} 10000\n\
                 sentinel data-grace {GROUP} 1000\nsentinel durability {GROUP} {durability}\n",
                self.host_port(0)
            );
            text.extend(
                SENTINELS
                    .iter()
                    .filter(|peer| **peer != host)
                    .map(|peer| format!("sentinel peer 127.0.0.{peer} {port}\n")),
            );
            node.write(&text)?;
            self.world.nodes.push(node);
            self.sentinels.push(format!("{ip}:{port}"));
            self.admin_ports.push(admin);
        }
        self.world.start_nodes(&[0, 1, 2])?;
        wait("the sentinel cluster has formed", || {
            self.world.check_enabled_on(&[0, 1, 2], GROUP)?;
            self.world.nodes.iter().try_for_each(|node| {
                ensure!(
                    node.members()?.count("learner") == 0,
                    "a sentinel does not vote yet"
                );
                node.check_info(GROUP, &format!("slaves={},sentinels=3", self.relays.len() - 1))
            })
        })
    }

    /// Starts a client that sends its own barriers, and one behind the proxy. Earlier writes are no longer checked.
    pub(crate) fn start_writers(&mut self) -> Result<()> {
        let (timeout, every) = (Duration::from_secs(2), Duration::from_millis(20));
        let proxy = Proxy::start(&self.sentinels, "--require-sync")?;
        let (sentinel_port, proxy_port) = (self.world.nodes[0].port(), proxy.port());
        let ask = move |host| {
            master_port(&mut Client::connect_to(&format!("127.0.0.{host}"), sentinel_port, timeout).ok()?)
                .ok()
        };
        let direct = move || {
            Client::connect(
                SENTINELS
                    .into_iter()
                    .find_map(ask)
                    .context("no sentinel answers")?,
                timeout,
            )
        };
        self.writers = vec![
            Writer::through(direct, every, crate::barrier),
            // The proxy sends the barrier, so each of its replies is already confirmed.
            Writer::through(move || Client::connect(proxy_port, timeout), every, |_| Ok(true)),
        ];
        self.proxy = Some(proxy);
        self.await_writes()
    }

    /// The number of confirmed writes of each writer so far.
    pub(crate) fn confirmed(&self) -> Vec<u64> {
        self.writers.iter().map(Writer::acknowledged).collect()
    }

    pub(crate) fn await_writes(&self) -> Result<()> {
        self.writers
            .iter()
            .try_for_each(|writer| writer.wait_more(5, crate::TIMEOUT))
    }

    /// Checks that the server has each writer's first writes, as many as `confirmed` gives for that writer.
    pub(crate) fn expect_writes(&self, server: usize, confirmed: &[u64]) -> Result<()> {
        self.writers
            .iter()
            .zip(confirmed)
            .try_for_each(|(writer, count)| {
                let mut written = writer.written();
                written.acknowledged.truncate(usize::try_from(*count)?);
                let lost = written.lost(&mut self.world.servers[server].client()?)?;
                ensure!(
                    lost.is_empty(),
                    "server {server} lacks confirmed writes: {lost:?}"
                );
                Ok(())
            })
    }

    /// Ends all partitions, waits for a healthy group, and checks its data.
    pub(crate) fn recover(&mut self) -> Result<()> {
        self.relays.iter().for_each(Relay::heal);
        self.await_writes()?;
        let master = self.master()?;
        let running = self
            .world
            .servers
            .iter_mut()
            .map(|server| usize::from(server.is_running()))
            .sum::<usize>();
        self.world.wait_attached(master, running - 1)?;
        self.await_state("healthy")?;
        self.expect_writes(master, &self.confirmed())
    }

    /// Partitions two servers from each other.
    pub(crate) fn cut(&self, one: usize, other: usize) {
        self.relays[one].cut(&[SERVERS[other]]);
        self.relays[other].cut(&[SERVERS[one]]);
    }

    /// Cuts these servers off from the sentinels and the other servers. Clients still reach them, and they reach each other.
    pub(crate) fn isolate(&self, servers: &[usize]) {
        for server in servers {
            self.relays[*server].cut(&SENTINELS);
            (0..self.relays.len())
                .filter(|other| !servers.contains(other))
                .for_each(|other| self.cut(*server, other));
        }
    }

    pub(crate) fn host_port(&self, server: usize) -> String {
        format!("127.0.0.1 {}", self.relays[server].port())
    }

    /// Sends a command that must succeed, bypassing any partition.
    pub(crate) fn server_cmd(&self, server: usize, line: &str) -> Result<String> {
        self.world.servers[server].command(&words(line))?.text()
    }

    pub(crate) fn await_info(&self, server: usize, field: &str) -> Result<()> {
        wait(&format!("server {server} reports {field}"), || {
            contains(self.server_cmd(server, "INFO")?, field)
        })
    }

    fn running_sentinels(&mut self) -> Vec<usize> {
        (0..self.world.nodes.len())
            .filter(|node| self.world.nodes[*node].is_running())
            .collect()
    }

    /// Sends `SENTINEL <verb> <master> <rest>`.
    pub(crate) fn sentinel_cmd(&mut self, verb: &str, rest: &str) -> Result<Value> {
        let node = self.running_sentinels()[0];
        let mut client = self.world.nodes[node].client()?;
        client.set_read_timeout(Some(crate::TIMEOUT))?;
        client.command(&words(&format!("SENTINEL {verb} {GROUP} {rest}")))
    }

    /// The exit status and output of `sentinel-node <line>`.
    pub(crate) fn cli(&self, line: &str) -> Result<(i32, String)> {
        let output = Command::new(&Program::ours()?)
            .args(words(line))
            .args([
                "--admin",
                &format!("127.0.0.1:{}", self.admin_ports[0]),
                "--token",
                TOKEN,
            ])
            .output()?;
        Ok((
            output.status.code().context("it was killed")?,
            String::from_utf8([output.stdout, output.stderr].concat())?,
        ))
    }

    pub(crate) fn expect_cli(&self, line: &str, status: i32, text: &str) -> Result<()> {
        let answer = self.cli(line)?;
        ensure!(answer.0 == status, "{line}: {answer:?}");
        contains(answer.1, text)
    }

    pub(crate) fn master(&mut self) -> Result<usize> {
        self.await_master(|_| true)
    }

    /// Waits until all running sentinels name the same wanted master.
    pub(crate) fn await_master(&mut self, is_wanted: impl Fn(usize) -> bool) -> Result<usize> {
        wait("the sentinels name the expected master", || {
            let ports = self
                .running_sentinels()
                .into_iter()
                .map(|node| self.world.nodes[node].master_port_of(GROUP))
                .collect::<Result<Vec<_>>>()?;
            let master = self
                .relays
                .iter()
                .position(|relay| ports.iter().all(|port| *port == relay.port()));
            master
                .filter(|master| is_wanted(*master))
                .with_context(|| format!("they name {ports:?}"))
        })
    }

    /// Waits for another master, which must confirm writes and have all earlier ones.
    pub(crate) fn await_failover(&mut self, old: usize) -> Result<usize> {
        let new = self.await_master(|master| master != old)?;
        self.await_writes()?;
        self.expect_writes(new, &self.confirmed())?;
        Ok(new)
    }

    /// Waits until a planned failover would be accepted and could succeed.
    pub(crate) fn await_ready(&mut self) -> Result<usize> {
        wait("the group is calm", || {
            for node in 0..self.admin_ports.len() {
                let why = self.why(node)?;
                let durability = why["durability"]["state"].as_str();
                ensure!(
                    why["state"] == "healthy"
                        && why["can_fail_over"] == true
                        && durability.is_none_or(|state| state == "healthy"),
                    "{why}"
                );
            }
            let master = self.master()?;
            let info = self.server_cmd(master, "INFO replication")?;
            ensure!(info.matches("state=online").count() == 2, "{info}");
            Ok(master)
        })
    }

    /// Runs a planned failover to the next server, and returns that server's index.
    pub(crate) fn switch_over(&mut self) -> Result<usize> {
        let next = (self.await_ready()? + 1) % 3;
        self.switch_to(next).map(|()| next)
    }

    pub(crate) fn switch_to(&mut self, server: usize) -> Result<()> {
        let target = format!("TO {}", self.host_port(server));
        wait("the switchover is accepted", || {
            self.sentinel_cmd("FAILOVER", &target)?.text()
        })?;
        self.await_master(|master| master == server).map(drop)
    }

    pub(crate) fn why(&self, node: usize) -> Result<serde_json::Value> {
        http::get_json(self.admin_ports[node], &format!("/v1/masters/{GROUP}/why"))
    }

    /// Waits until `why` and the metrics of all running sentinels show this state and no other.
    pub(crate) fn await_state(&mut self, state: &str) -> Result<()> {
        wait(&format!("durability is {state}"), || {
            for node in self.running_sentinels() {
                let why = self.why(node)?;
                ensure!(
                    why["durability"]["state"].as_str().unwrap_or("async") == state,
                    "sentinel {node}: {why}"
                );
                let (_, metrics) = http::get(self.admin_ports[node], "/metrics")?;
                let set: Vec<&str> = metrics
                    .lines()
                    .filter(|line| line.contains("durability_state{") && line.ends_with(" 1"))
                    .collect();
                ensure!(
                    set.len() == usize::from(state != "async") && set.iter().all(|line| line.contains(state)),
                    "sentinel {node}: {set:?}"
                );
            }
            Ok(())
        })
    }

    /// Waits until `why` and the metrics of all running sentinels show this state of `fence-isolated-master` or `trust-aof`.
    /// An empty state means that both are off.
    pub(crate) fn await_safeguard(&mut self, state: &str) -> Result<()> {
        wait(&format!("the option is {state:?}"), || {
            self.running_sentinels().into_iter().try_for_each(|node| {
                let (why, (_, metrics)) = (self.why(node)?, http::get(self.admin_ports[node], "/metrics")?);
                ensure!(
                    why["safeguards"][0]["state"].as_str().unwrap_or_default() == state,
                    "sentinel {node}: {why}"
                );
                let sample = metrics
                    .lines()
                    .find(|line| line.starts_with("sentinel_safeguard_in_force{"))
                    .unwrap_or_default();
                contains(sample, if state == "in-force" { "} 1" } else { state })
            })
        })
    }

    pub(crate) fn admin_json(&self, path: &str) -> Result<serde_json::Value> {
        http::get_json(self.admin_ports[0], path)
    }

    /// Checks that `cause` blocks the failover (state `held`), and that no server is promoted for `BLOCKED_FOR`.
    pub(crate) fn expect_blocked(&mut self, master: usize, cause: &str) -> Result<()> {
        self.await_state("held")?;
        wait("why names the cause", || {
            let why = self.why(0)?;
            contains(&why["obstacle"], "sync-unproven")?;
            contains(&why["obstacle"], cause)
        })?;
        holds_for("nobody is promoted", BLOCKED_FOR, || {
            ensure!(self.master()? == master, "the master has changed");
            for (index, server) in self.world.servers.iter_mut().enumerate() {
                ensure!(
                    index == master || !server.is_running() || server.role()? == "slave",
                    "server {index} is a master"
                );
            }
            Ok(())
        })
    }

    fn report(&self) {
        println!(
            "servers: {:?}",
            self.relays.iter().map(Relay::port).collect::<Vec<_>>()
        );
        self.proxy
            .iter()
            .for_each(|proxy| println!("--- proxy\n{}", proxy.log()));
        for node in 0..self.admin_ports.len() {
            println!("why {node}: {}", self.why(node).unwrap_or_default());
        }
    }
}
