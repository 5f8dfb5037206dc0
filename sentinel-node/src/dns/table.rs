//! The task that schedules DNS lookups and publishes their results. It is the only writer of the snapshot.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use sentinel_core::model::hostnames::Hostnames;
use sentinel_core::time::MonoTime;
use tokio::sync::{mpsc, oneshot};

use super::{LookUp, Shared};
use crate::clock::SharedClock;
use crate::deadlines::LOOKUP;

/// The maximum number of concurrent lookups. Others are queued.
const MAX_CONCURRENT: usize = 16;
/// Limits the cache, because servers could report new names without end.
const MAX_NAMES: usize = 4_096;

/// A message to the task.
#[derive(Debug)]
pub(super) enum Message {
    /// Look this host up, and answer with its IPs, none when that fails or takes too long.
    LookUp(String, oneshot::Sender<Vec<IpAddr>>),
    /// A server reported a name, and this node does not accept names.
    NotAccepted(String),
    /// A connection was made.
    Connected(String, IpAddr),
    /// A lookup ended.
    Ended(String, Result<Vec<IpAddr>, String>),
    /// The `LOOKUP` deadline of a request has passed.
    TimedOut(String, u64),
}

/// The cached results and their age.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    pub(super) names: Arc<Hostnames>,
    /// Hosts asked for in this run, in lower case, with their last lookup.
    lookups: BTreeMap<String, LookupStatus>,
}

#[derive(Debug, Clone, Copy, Default)]
struct LookupStatus {
    /// When the last lookup ended or timed out. `None` while one is in progress.
    at: Option<MonoTime>,
    /// The last lookup found an address.
    found: bool,
    /// The last lookup failed or timed out.
    failed: bool,
}

impl Snapshot {
    pub(super) fn new(known: Hostnames) -> Self {
        Self {
            names: Arc::new(known),
            lookups: BTreeMap::new(),
        }
    }

    /// Whether the host's last lookup ended less than `age_ms` ago.
    pub(super) fn is_younger(&self, host: &str, age_ms: u64, now: MonoTime) -> bool {
        let at = self.status(host).and_then(|status| status.at);
        at.is_some_and(|at| now.ms_since(at) < age_ms)
    }

    /// How long a new connection waits for a lookup. IPs remembered from an earlier run are the least reliable.
    pub(super) fn lookup_wait(&self, host: &str) -> Duration {
        let status = self.status(host).unwrap_or_default();
        Duration::from_millis(match (status.found, status.failed) {
            (_, true) => 0,
            (true, _) => 50,
            _ => 250,
        })
    }

    /// What the last lookup found.
    pub(super) fn last_result(&self, host: &str) -> Vec<IpAddr> {
        if self.status(host).is_some_and(|status| status.found) {
            self.names.ips(host).unwrap_or_default()
        } else {
            Vec::new()
        }
    }

    /// Hosts asked for in this run that have an IP.
    pub(super) fn in_use(&self) -> impl Iterator<Item = (&str, &[IpAddr])> {
        let names = self.names.iter();
        names.filter(|(host, ips)| !ips.is_empty() && self.lookups.contains_key(*host))
    }

    fn status(&self, host: &str) -> Option<LookupStatus> {
        self.lookups.get(&host.to_ascii_lowercase()).copied()
    }
}

/// A lookup that is queued or running.
#[derive(Debug, Default)]
struct Pending {
    /// Distinguishes this lookup's timeout from that of an earlier one for the same host.
    number: u64,
    waiting: Vec<oneshot::Sender<Vec<IpAddr>>>,
}

pub(super) struct Table {
    shared: Arc<Shared>,
    clock: SharedClock,
    look_up: LookUp,
    /// The task's own sender. It is weak, so that the task ends with the last handle.
    sender: mpsc::WeakSender<Message>,
    names: Hostnames,
    lookups: BTreeMap<String, LookupStatus>,
    pending: BTreeMap<String, Pending>,
    /// Pending ones that were not started yet.
    queue: VecDeque<String>,
    running: usize,
    next_number: u64,
}

impl Table {
    pub(super) fn new(
        shared: Arc<Shared>,
        clock: SharedClock,
        look_up: LookUp,
        sender: mpsc::WeakSender<Message>,
    ) -> Self {
        let names = Hostnames::clone(&shared.snapshot.load().names);
        Self {
            shared,
            clock,
            look_up,
            sender,
            names,
            lookups: BTreeMap::new(),
            pending: BTreeMap::new(),
            queue: VecDeque::new(),
            running: 0,
            next_number: 0,
        }
    }

    pub(super) async fn run(mut self, mut inbox: mpsc::Receiver<Message>) {
        while let Some(message) = inbox.recv().await {
            match message {
                Message::LookUp(host, answer) => self.on_request(host.to_ascii_lowercase(), answer),
                Message::NotAccepted(host) => self.not_accepted(&host.to_ascii_lowercase()),
                Message::Connected(host, ip) => {
                    if self.names.prefer(&host, ip) {
                        self.publish(true);
                    }
                }
                Message::Ended(host, result) => self.on_result(&host, result),
                Message::TimedOut(host, number) => self.on_timeout(&host, number),
            }
            while self.running < MAX_CONCURRENT {
                let Some(host) = self.queue.pop_front() else { break };
                self.start(host);
            }
        }
    }

    fn on_request(&mut self, host: String, answer: oneshot::Sender<Vec<IpAddr>>) {
        if let Some(pending) = self.pending.get_mut(&host) {
            // Do not wait for a lookup that has already timed out.
            let is_late = self.lookups.get(&host).is_some_and(|status| status.at.is_some());
            if !is_late {
                pending.waiting.push(answer);
            }
            return;
        }
        if self.lookups.len() >= MAX_NAMES && !self.lookups.contains_key(&host) {
            metrics::counter!("sentinel_names_refused_total").increment(1);
            return;
        }
        // Clear the timestamp, so that further callers wait for this lookup.
        self.lookups.entry(host.clone()).or_default().at = None;
        self.next_number = self.next_number.wrapping_add(1);
        let number = self.next_number;
        let waiting = vec![answer];
        self.pending.insert(host.clone(), Pending { number, waiting });
        self.queue.push_back(host.clone());
        self.publish(false);
        if let Some(sender) = self.sender.upgrade() {
            let sender = sender.downgrade();
            tokio::spawn(async move {
                tokio::time::sleep(LOOKUP).await;
                if let Some(sender) = sender.upgrade() {
                    let _ = sender.send(Message::TimedOut(host, number)).await;
                }
            });
        }
    }

    fn start(&mut self, host: String) {
        let (look_up, sender) = (Arc::clone(&self.look_up), self.sender.clone());
        let name = host.clone();
        let started = std::thread::Builder::new()
            .name("lookup".to_owned())
            .spawn(move || {
                let result = look_up(&name).map_err(|error| error.to_string());
                if let Some(sender) = sender.upgrade() {
                    // Fails when the node is about to end.
                    let _ = sender.blocking_send(Message::Ended(name, result));
                }
            });
        match started {
            Ok(_) => self.running = self.running.saturating_add(1),
            Err(error) => {
                self.running = self.running.saturating_add(1);
                self.on_result(&host, Err(error.to_string()));
            }
        }
    }

    fn on_result(&mut self, host: &str, result: Result<Vec<IpAddr>, String>) {
        self.running = self.running.saturating_sub(1);
        let pending = self.pending.remove(host).unwrap_or_default();
        let (found, why) = match result {
            Ok(found) if found.is_empty() => (found, "no address".to_owned()),
            Ok(found) => (found, String::new()),
            Err(why) => (Vec::new(), why),
        };
        let changed = self.record(host, &found, &why);
        self.publish(changed);
        for waiting in pending.waiting {
            let _ = waiting.send(found.clone());
        }
    }

    /// Releases the callers of a lookup that has timed out. Its thread keeps running.
    fn on_timeout(&mut self, host: &str, number: u64) {
        let Some(pending) = self.pending.get_mut(host).filter(|p| p.number == number) else {
            return;
        };
        let waiting = std::mem::take(&mut pending.waiting);
        let changed = self.record(host, &[], "no answer from the resolver");
        self.publish(changed);
        // Dropping the senders reports the failure.
        drop(waiting);
    }

    /// Records a result. Returns whether the addresses changed.
    fn record(&mut self, host: &str, found: &[IpAddr], why: &str) -> bool {
        let now = self.clock.mono();
        let before = self.names.ips(host).unwrap_or_default();
        let changed = self.names.note(host, found);
        let status = self.lookups.entry(host.to_owned()).or_default();
        let (first_failure, moved) = (!status.failed, changed && !before.is_empty());
        (status.found, status.failed) = (!found.is_empty(), found.is_empty());
        status.at = Some(now);
        if found.is_empty() && first_failure {
            // Redis Sentinel's log message, extended with the fallback address.
            let used = before.first().map(|ip| format!("; {ip} is used as before"));
            tracing::warn!(
                "Failed to resolve hostname '{host}' ({why}){}",
                used.unwrap_or_default()
            );
        } else if moved && !found.is_empty() {
            let list: Vec<String> = found.iter().map(ToString::to_string).collect();
            tracing::info!("hostname '{host}' resolves to {} now", list.join(", "));
        }
        changed
    }

    fn not_accepted(&mut self, host: &str) {
        if self.names.ips(host).is_none() && self.names.len() < MAX_NAMES {
            self.names.note(host, &[]);
            tracing::warn!("Failed to resolve hostname '{host}' (resolve-hostnames is no)");
            self.publish(true);
        }
    }

    /// `changed` means that the addresses have changed, and not only the status of a lookup.
    fn publish(&mut self, changed: bool) {
        let before = self.shared.snapshot.load();
        let names = if changed {
            Arc::new(self.names.clone())
        } else {
            Arc::clone(&before.names)
        };
        drop(before);
        let lookups = self.lookups.clone();
        self.shared.snapshot.store(Arc::new(Snapshot { names, lookups }));
        if changed {
            self.shared.changes.send_replace(());
        }
    }
}
