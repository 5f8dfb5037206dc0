//! Models of the start and stop scripts of two Helm charts, which put a server and a sentinel in each of three pods.
//!
//! Both give each sentinel a fixed `myid` and write its file anew for every pod. The models add a `replica-priority` per pod,
//! so that both kinds of sentinel promote the same server.
//!
//! Where the master dies with the majority, and in the random sequences, the verdict "same end" allows an outage that is 30
//! seconds longer, but no more masters, operators or steps that lose writes. A row that cites a data rule must lose only what is
//! written in 0.8 seconds.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::operations::{Operation, sentinel_failover};
use super::topology::{ALL, PASSWORD, Persistence, Topology};
use crate::harness::redis::role_of;
use crate::harness::sentinel::GROUP;
use crate::harness::time::{now, pause, pause_ms};
use crate::harness::wait::wait_for_every;

const POLL: Duration = Duration::from_millis(100);
/// The delay between a pod's termination and its successor's start script.
const SCHEDULING_MS: u64 = 1_000;

/// The Helm chart whose scripts are modelled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scripts {
    /// Bitnami's `redis` chart: stable names, new IPs and passwords.
    Bitnami,
    /// The `redis-ha` chart: stable IPs, no password, and `min-replicas-to-write 1`.
    RedisHa,
}

/// How the pods are managed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Chart {
    /// The start and stop scripts.
    pub scripts: Scripts,
    /// The sentinel's file and directory are on a volume.
    pub has_sentinel_volume: bool,
}

/// The operations that the random mode chains. Each leaves all pods running.
/// The flag of `replace_pods` is `true` for a graceful stop, which runs the chart's stop hook, and `false` for a crash.
pub(super) const ROUTINE: [(&str, Operation); 9] = [
    ("the master's pod is evicted", |d| {
        d.replace_pods(&d.roles()?[..1], true)
    }),
    ("a replica's pod is evicted", |d| {
        d.replace_pods(&d.roles()?[2..], true)
    }),
    ("both replicas' pods are evicted", evict_replicas),
    ("the master's pod and one more are evicted", |d| {
        d.replace_pods(&d.roles()?[..2], true)
    }),
    ("the master's pod crashes", |d| {
        d.replace_pods(&d.roles()?[..1], false)
    }),
    ("both replicas' pods crash", |d| {
        d.replace_pods(&d.roles()?[1..], false)
    }),
    ("the master's pod and one more crash", crash_master_and_replica),
    ("rolling update", rolling_update::<5>),
    ("scaled to zero and back", scale_to_zero),
];

impl Topology {
    fn chart(&self) -> Result<Chart> {
        self.setup.chart.context("the setup has no chart")
    }

    /// Asks any running sentinel for the master, as through a Kubernetes Service. `Some(None)` is a nil reply.
    fn ask_service(&self) -> Option<Option<usize>> {
        let ready: Vec<usize> = self
            .running_sentinels()
            .filter(|pod| self.network.sentinel(*pod).is_ok())
            .collect();
        // A Service may choose any of them.
        let chosen = usize::try_from(self.client.acknowledged())
            .ok()?
            .checked_rem(ready.len())?;
        Some(self.network.master_at(ready[chosen]).ok())
    }

    /// The master that a Bitnami pod starts with. Its script exits on nil, and the container restarts.
    fn bitnami_master(&self, pod: usize) -> Result<usize> {
        let old = std::fs::read_to_string(self.file("sentinel", pod, "conf")).unwrap_or_default();
        let recorded = ALL.into_iter().find(|server| {
            old.contains(&format!(
                "sentinel monitor {GROUP} {} ",
                self.network.host(*server)
            ))
        });
        wait_for_every(
            Duration::from_secs(2),
            "the pod starts",
            Duration::from_secs(60),
            || {
                self.ask_service()
                    .unwrap_or(Some(recorded.unwrap_or(pod)))
                    .context("a sentinel answered nil")
            },
        )
    }

    /// The master that a `redis-ha` pod replicates from, even if that is itself. Without one, pod 0 is the master.
    fn redis_ha_master(&self) -> Option<usize> {
        self.running_sentinels().next()?;
        let master = wait_for_every(POLL, "a master is named", Duration::from_secs(15), || {
            self.ask_service().flatten().context("nil")
        })
        .ok()?;
        if self.exec(master, &["PING"]).is_ok() {
            return Some(master);
        }
        let reply = self
            .network
            .ask(self.running_sentinels().next()?, "FAILOVER", &[]);
        if reply.is_ok_and(|reply| reply.error().is_some_and(|error| error.contains("NOGOODSLAVE"))) {
            return None;
        }
        pause_ms(10_000);
        self.ask_service().flatten()
    }

    pub(super) fn start_pod(&mut self, pod: usize) -> Result<()> {
        let scripts = self.chart()?.scripts;
        let (master, replica_of) = match scripts {
            Scripts::Bitnami => {
                self.move_pod(pod)?;
                let master = self.bitnami_master(pod)?;
                (master, (master != pod).then_some(master))
            }
            Scripts::RedisHa => self
                .redis_ha_master()
                .map_or((0, (pod != 0).then_some(0)), |master| (master, Some(master))),
        };
        let (mut server, mut sentinel) = (
            format!("repl-diskless-sync-delay 0\nreplica-priority {}\n", 100 + pod),
            format!("sentinel myid {:040}\n", pod + 1),
        );
        match scripts {
            Scripts::RedisHa => server += "min-replicas-to-write 1\n",
            Scripts::Bitnami => {
                server += &format!("requirepass {PASSWORD}\nmasterauth {PASSWORD}\n");
                sentinel += &format!(
                    "requirepass {PASSWORD}\nsentinel auth-pass {GROUP} {PASSWORD}\nsentinel announce-ip sentinel-{pod}.test\n"
                );
            }
        }
        self.write_server_file(pod, replica_of)?;
        self.start_with_line(pod, &server)?;
        self.write_sentinel_file(pod, master)?;
        let file = self.file("sentinel", pod, "conf");
        std::fs::write(&file, std::fs::read_to_string(&file)? + &sentinel)?;
        self.start_sentinel(pod)?;
        self.wait("the sentinel is ready", || {
            self.network.sentinel(pod)?.command(&["PING"]).map(drop)
        })
    }

    /// Before a master stops, its pod asks for one failover and waits for it. Bitnami's also pauses writes.
    fn run_stop_hook(&self, pod: usize) -> Result<()> {
        if role_of(&mut self.connect(pod)?)? != "master" || self.running_sentinels().count() == 1 {
            return Ok(());
        }
        if self.chart()?.scripts == Scripts::Bitnami {
            self.exec(pod, &["CLIENT", "PAUSE", "22000", "WRITE"])?;
        }
        self.network.ask(pod, "FAILOVER", &[])?;
        // The pod stops at the end of its grace period in any case.
        let _ = wait_for_every(POLL, "the master moves", Duration::from_secs(20), || {
            ensure!(self.network.master_at(pod)? != pod, "not yet");
            Ok(())
        });
        Ok(())
    }

    /// Terminates pods together, and deletes the files that are not on a volume.
    fn end_pods(&mut self, pods: &[usize], is_graceful: bool) -> Result<()> {
        if is_graceful {
            // Replicas have no hook to wait for.
            let mut order = pods.to_vec();
            order.sort_by_key(|pod| {
                self.connect(*pod)
                    .and_then(|mut server| role_of(&mut server))
                    .is_ok_and(|role| role == "master")
            });
            for pod in order {
                self.run_stop_hook(pod)?;
                // A server that is writing its first AOF refuses to exit, and is killed after the grace period.
                let _ = self.process(pod)?.terminate();
                self.kill(pod)?;
                self.stop_sentinel(pod)?;
            }
        }
        for pod in pods.iter().copied() {
            self.kill_sentinels(&[pod]);
            self.kill(pod)?;
            if !self.chart()?.has_sentinel_volume {
                std::fs::remove_dir_all(self.volume(pod))?;
                std::fs::remove_file(self.file("sentinel", pod, "conf"))?;
            }
        }
        Ok(())
    }

    /// Terminates pods, and starts their successors in the order of a `StatefulSet`.
    fn replace_pods(&mut self, pods: &[usize], is_graceful: bool) -> Result<()> {
        self.end_pods(pods, is_graceful)?;
        pause_ms(SCHEDULING_MS);
        ALL.into_iter()
            .filter(|pod| pods.contains(pod))
            .try_for_each(|pod| self.start_pod(pod))
    }
}

pub(super) fn crash_master_and_replica(d: &mut Topology) -> Result<()> {
    d.replace_pods(&d.roles()?[..2], false)
}

pub(super) fn crash_with_stale_reads(d: &mut Topology) -> Result<()> {
    if d.program.is_ours() {
        d.extra_config += "sentinel stale-reads yes\n";
    }
    d.replace_pods(&[2], true)?;
    d.await_stable();
    d.await_voters()?;
    crash_master_and_replica(d)
}

pub(super) fn evict_replicas(d: &mut Topology) -> Result<()> {
    d.replace_pods(&d.roles()?[1..], true)
}

pub fn rolling_update<const SECONDS_PER_POD: u64>(d: &mut Topology) -> Result<()> {
    for pod in ALL.into_iter().rev() {
        let began = now();
        d.replace_pods(&[pod], true)?;
        pause(Duration::from_secs(SECONDS_PER_POD).saturating_sub(began.elapsed()));
    }
    Ok(())
}

/// All pods crash after a failover, so each takes its role from its own file.
pub(super) fn restart_all_after_failover(d: &mut Topology) -> Result<()> {
    sentinel_failover(d)?;
    d.await_stable();
    d.replace_pods(&ALL, false)
}

/// After a failover all pods stop at once, so pod 0 starts alone while the log names another master.
pub(super) fn stop_all_after_failover(d: &mut Topology) -> Result<()> {
    sentinel_failover(d)?;
    d.await_stable();
    d.replace_pods(&ALL, true)
}

fn scale_to_zero(d: &mut Topology) -> Result<()> {
    ALL.into_iter()
        .rev()
        .try_for_each(|pod| d.end_pods(&[pod], true))?;
    if d.setup.persistence == Persistence::None {
        d.client.exempt_past_writes();
    }
    ALL.into_iter().try_for_each(|pod| d.start_pod(pod))
}
