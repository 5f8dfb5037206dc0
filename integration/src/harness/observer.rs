//! Polls all sentinels in the background for safety violations: two clusters that can fail over the same master, a config
//! epoch that decreases, or two addresses for one config epoch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use super::members::Members;
use super::resp::Client;
use super::time::{ms_since, now, pause_ms};

/// A node that does not answer within this time is frozen or dead.
const REPLY_TIMEOUT: Duration = Duration::from_millis(300);
const ROUND_MS: u64 = 100;

/// A handle to the polling thread.
#[derive(Debug)]
pub struct Observer {
    stop: Arc<AtomicBool>,
    wipe_counts: Vec<Arc<AtomicU32>>,
    thread: Option<JoinHandle<Observed>>,
}

/// The observer's results.
#[derive(Debug, Default)]
pub struct Observed {
    /// The number of replies that reported failover as enabled.
    pub enabled_replies: u64,
    /// Descriptions of the violations.
    pub violations: Vec<String>,
    /// The longest time without a Raft leader that could fail over, in milliseconds.
    pub longest_gap_ms: f64,
}

impl Observer {
    /// Starts polling the sentinels at these ports about the master `name`.
    #[must_use]
    pub fn start(ports: &[u16], name: &str) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let wipe_counts: Vec<Arc<AtomicU32>> = ports.iter().map(|_| Arc::default()).collect();
        let polled = ports.iter().zip(&wipe_counts).map(|(port, wipes)| PolledNode {
            port: *port,
            wipes: Arc::clone(wipes),
            known_wipes: 0,
            epoch: None,
            client: None,
        });
        let poller = Poller {
            nodes: polled.collect(),
            name: name.to_owned(),
            addresses: BTreeMap::new(),
            results: Observed::default(),
        };
        let stopped = Arc::clone(&stop);
        Self {
            stop,
            wipe_counts,
            thread: Some(std::thread::spawn(move || poller.run_until(&stopped))),
        }
    }

    /// Forgets the last config epoch of a node whose disk was wiped.
    pub fn forget(&self, node: usize) {
        if let Some(wipes) = self.wipe_counts.get(node) {
            wipes.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Stops polling. Fails if there was a violation.
    pub fn end(mut self) -> Result<Observed> {
        self.stop.store(true, Ordering::Relaxed);
        let thread = self.thread.take().ok_or_else(|| anyhow!("it has ended"))?;
        let results = thread.join().map_err(|_| anyhow!("the observer panicked"))?;
        ensure!(results.violations.is_empty(), "{}", results.violations.join("; "));
        Ok(results)
    }
}

impl Drop for Observer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

struct PolledNode {
    port: u16,
    /// How often the test has wiped this node's disk. Its config epoch may decrease after a wipe.
    wipes: Arc<AtomicU32>,
    /// The value of `wipes` at the last poll.
    known_wipes: u32,
    /// The config epoch that it last reported.
    epoch: Option<u64>,
    client: Option<Client>,
}

impl PolledNode {
    /// Returns the node's view of the cluster, and the master's config epoch and address.
    fn ask(&mut self, name: &str) -> Option<(Members, u64, String)> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => Client::connect(self.port, REPLY_TIMEOUT).ok()?,
        };
        let members = Members::ask(&mut client).ok()?;
        let master = client.command(&["SENTINEL", "MASTER", name]).ok()?.pairs().ok()?;
        let epoch = master.get("config-epoch")?.parse().ok()?;
        let address = format!("{}:{}", master.get("ip")?, master.get("port")?);
        self.client = Some(client);
        Some((members, epoch, address))
    }
}

struct Poller {
    nodes: Vec<PolledNode>,
    name: String,
    /// The master's address for each cluster ID and config epoch.
    addresses: BTreeMap<(String, u64), String>,
    results: Observed,
}

impl Poller {
    fn run_until(mut self, stop: &AtomicBool) -> Observed {
        let mut last_leader_at = now();
        while !stop.load(Ordering::Relaxed) {
            let claims = self.round();
            if claims.is_empty() {
                self.results.longest_gap_ms = self.results.longest_gap_ms.max(ms_since(last_leader_at));
            } else {
                last_leader_at = now();
            }
            if claims.len() > 1 {
                self.confirm_conflict(&claims);
            }
            pause_ms(ROUND_MS);
        }
        self.results
    }

    /// Polls every node once. Maps each cluster that has failover enabled to the index of its Raft leader.
    fn round(&mut self) -> BTreeMap<String, usize> {
        let mut claims = BTreeMap::new();
        for index in 0..self.nodes.len() {
            let name = self.name.clone();
            let Some(node) = self.nodes.get_mut(index) else {
                continue;
            };
            let wipes = node.wipes.load(Ordering::Relaxed);
            if wipes != node.known_wipes {
                (node.known_wipes, node.epoch, node.client) = (wipes, None, None);
            }
            let Some((members, epoch, address)) = node.ask(&name) else {
                continue;
            };
            // The node may have been wiped during the query.
            if node.wipes.load(Ordering::Relaxed) != wipes || members.check_enabled(&name).is_err() {
                continue;
            }
            let Some(cluster_id) = members.cluster_id.clone() else {
                continue;
            };
            self.results.enabled_replies += 1;
            if members.is_leader_for(&name) {
                claims.insert(cluster_id.clone(), index);
            }
            self.note_epoch(index, &cluster_id, epoch, address);
        }
        claims
    }

    fn note_epoch(&mut self, index: usize, cluster_id: &str, epoch: u64, address: String) {
        let Some(node) = self.nodes.get_mut(index) else {
            return;
        };
        if let Some(before) = node.epoch.replace(epoch).filter(|before| *before > epoch) {
            self.results.violations.push(format!(
                "the config epoch of node {index} fell from {before} to {epoch}"
            ));
        }
        let known = self
            .addresses
            .entry((cluster_id.to_owned(), epoch))
            .or_insert_with(|| address.clone());
        if *known != address {
            self.results.violations.push(format!(
                "config epoch {epoch} of group {cluster_id} means {known} and {address}"
            ));
        }
    }

    /// A round is not atomic, so a conflict counts only if both leaders repeat their claims.
    fn confirm_conflict(&mut self, claims: &BTreeMap<String, usize>) {
        let name = self.name.clone();
        let mut confirmed = Vec::new();
        for (cluster_id, index) in claims {
            let Some(node) = self.nodes.get_mut(*index) else {
                continue;
            };
            let Some((members, ..)) = node.ask(&name) else {
                continue;
            };
            if members.is_leader_for(&name) && members.cluster_id.as_ref() == Some(cluster_id) {
                confirmed.push(format!("{cluster_id} (led by node {index})"));
            }
        }
        if confirmed.len() > 1 {
            self.results.violations.push(format!(
                "several groups act on {name} at once: {}",
                confirmed.join(", ")
            ));
        }
    }
}
