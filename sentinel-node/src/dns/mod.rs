//! Resolves host names in the background, so that callers wait only briefly.
//!
//! ```text
//! connect, MONITOR, reports --ask--> table (one task) --> a thread per lookup, at most 16, one per name
//!      reads: Snapshot (atomic) <---- publishes
//! ```
//!
//! * A name's last result is used while lookups fail or hang, and survives a restart (`cache_file`).
//! * A name is looked up every second while connecting fails, again when it succeeds, and every ten seconds after that.
//! * After a second, a lookup counts as failed for its callers, but a late result is still used. Lookups run on dedicated
//!   threads instead of the runtime's, so a hung one delays neither other work nor shutdown.
//! * Names in the log and in `sentinel peer` lines are always resolved. `resolve-hostnames` says whether this node
//!   accepts new ones; `announce-hostnames` whether addresses are shown as names ([`Resolver::announced`]).

mod cache_file;
mod table;

use std::io;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use raft_store::LocalFacts;
use sentinel_core::model::hostnames::Hostnames;
use sentinel_proto::HostPort;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinError;

use crate::clock::SharedClock;
use table::{Message, Snapshot, Table};

/// Capacity of the request queue. Further requests are dropped.
const QUEUE_CAPACITY: usize = 1_024;
/// The maximum age of a result that is used for connecting.
const RECONNECT_AGE_MS: u64 = 1_000;
/// The maximum age of a result for a name that servers only report.
const REPORTED_AGE_MS: u64 = 10_000;

/// Performs one lookup. May block indefinitely.
pub type LookUp = Arc<dyn Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync>;

/// A handle to the resolver, cheap to clone and usable from any thread. The default resolves nothing.
#[derive(Clone)]
pub struct Resolver {
    shared: Arc<Shared>,
    requests: mpsc::Sender<Message>,
}

/// What readers see.
#[derive(Debug, Default)]
struct Shared {
    snapshot: ArcSwap<Snapshot>,
    changes: watch::Sender<()>,
    /// `resolve-hostnames`.
    accepts: AtomicBool,
    /// `announce-hostnames`.
    announces: AtomicBool,
    clock: Option<SharedClock>,
}

impl std::fmt::Debug for Resolver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Resolver").field(&self.names()).finish()
    }
}

impl Default for Resolver {
    fn default() -> Self {
        let (requests, _) = mpsc::channel(1);
        Self {
            shared: Arc::default(),
            requests,
        }
    }
}

/// The system's resolver: `/etc/hosts`, DNS, and whatever else is configured.
pub(crate) fn system() -> LookUp {
    Arc::new(|host| Ok((host, 0).to_socket_addrs()?.map(|found| found.ip()).collect()))
}

/// Starts the resolver from the cache file, and keeps that file up to date.
///
/// # Errors
/// When the runtime ends.
pub async fn start(facts: LocalFacts, clock: SharedClock) -> Result<Resolver, JoinError> {
    let reading = facts.clone();
    let known = tokio::task::spawn_blocking(move || cache_file::load(&reading)).await?;
    let resolver = Resolver::start(clock, system(), known);
    tokio::spawn(cache_file::save_changes(resolver.clone(), facts));
    Ok(resolver)
}

impl Resolver {
    /// Starts the table on the current tokio runtime; `known` is what an earlier run of this node found.
    #[must_use]
    pub fn start(clock: SharedClock, look_up: LookUp, known: Hostnames) -> Self {
        let (requests, inbox) = mpsc::channel(QUEUE_CAPACITY);
        let shared = Arc::new(Shared {
            snapshot: ArcSwap::from_pointee(Snapshot::new(known)),
            clock: Some(Arc::clone(&clock)),
            ..Shared::default()
        });
        let table = Table::new(Arc::clone(&shared), clock, look_up, requests.downgrade());
        tokio::spawn(table.run(inbox));
        Self { shared, requests }
    }

    /// Sets `resolve-hostnames` and `announce-hostnames`.
    pub fn set_policy(&self, accepts: bool, announces: bool) {
        self.shared.accepts.store(accepts, Ordering::Relaxed);
        self.shared.announces.store(announces, Ordering::Relaxed);
    }

    /// Whether this node accepts names from clients and servers.
    #[must_use]
    pub fn accepts_hostnames(&self) -> bool {
        self.shared.accepts.load(Ordering::Relaxed)
    }

    /// The cached results.
    #[must_use]
    pub fn names(&self) -> Arc<Hostnames> {
        Arc::clone(&self.shared.snapshot.load().names)
    }

    /// The address to give to clients and servers: an IP, unless `announce-hostnames` is yes.
    #[must_use]
    pub fn announced(&self, address: &HostPort) -> HostPort {
        if address.ip().is_some() || self.shared.announces.load(Ordering::Relaxed) {
            return address.clone();
        }
        self.shared.snapshot.load().names.with_ip(address)
    }

    /// Whether the two addresses are known to be the same.
    #[must_use]
    pub fn same(&self, a: &HostPort, b: &HostPort) -> bool {
        a == b || self.shared.snapshot.load().names.same(a, b) == Some(true)
    }

    /// The cached IPs of a host, the preferred one first.
    #[must_use]
    pub fn ips(&self, host: &str) -> Vec<IpAddr> {
        self.shared.snapshot.load().names.ips(host).unwrap_or_default()
    }

    /// Starts a background lookup if the cached result is old. Does nothing for an IP address.
    pub fn prefetch(&self, host: &str) {
        if host.parse::<IpAddr>().is_err() {
            let _ = self.request_lookup(host, REPORTED_AGE_MS);
        }
    }

    /// Keeps looking up the name of an open connection: every second while it `is_new`, then every ten.
    pub fn keep_fresh(&self, host: &str, is_new: bool) {
        let _ = self.request_lookup(host, if is_new { RECONNECT_AGE_MS } else { REPORTED_AGE_MS });
    }

    /// Whether a fresh lookup shows that the host no longer has this IP. A slow or failed lookup is no evidence of that.
    pub async fn has_moved_from(&self, host: &str, ip: IpAddr) -> bool {
        let wait = self.shared.snapshot.load().lookup_wait(host);
        if !wait.is_zero()
            && let Some(answer) = self.request_lookup(host, 0)
        {
            let _ = tokio::time::timeout(wait, answer).await;
        }
        let ips = self.ips(host);
        !ips.is_empty() && !ips.contains(&ip.to_canonical())
    }

    /// Like `prefetch`, for a name that a server reported. Under `resolve-hostnames no`, the name is recorded as unresolved.
    pub fn prefetch_reported(&self, host: &str) {
        if self.accepts_hostnames() {
            self.prefetch(host);
        } else if self.shared.snapshot.load().names.ips(host).is_none() {
            // Dropped if the queue is full, because the name will be reported again.
            let _ = self.requests.try_send(Message::NotAccepted(host.to_owned()));
        }
    }

    /// The IPs from a lookup that is at most a second old, or none if it failed. Waits for at most a second.
    pub async fn refreshed(&self, host: &str) -> Vec<IpAddr> {
        match self.request_lookup(host, RECONNECT_AGE_MS) {
            Some(answer) => answer.await.unwrap_or_default(),
            None => self.shared.snapshot.load().last_result(host),
        }
    }

    /// Like `refreshed`, with the caller's timeout.
    pub async fn look_up(&self, host: &str, within: Duration) -> Vec<IpAddr> {
        let found = tokio::time::timeout(within, self.refreshed(host)).await;
        found.unwrap_or_default()
    }

    /// Makes `ip` the host's preferred address after a successful connection.
    pub fn connected(&self, host: &str, ip: IpAddr) {
        if self.ips(host).first() != Some(&ip.to_canonical()) {
            let _ = self.requests.try_send(Message::Connected(host.to_owned(), ip));
        }
    }

    fn request_lookup(&self, host: &str, age_ms: u64) -> Option<oneshot::Receiver<Vec<IpAddr>>> {
        let clock = self.shared.clock.as_ref()?;
        if self.shared.snapshot.load().is_younger(host, age_ms, clock.mono()) {
            return None;
        }
        let (answer, receiver) = oneshot::channel();
        let message = Message::LookUp(host.to_owned(), answer);
        self.requests.try_send(message).is_ok().then_some(receiver)
    }
}

#[cfg(test)]
mod tests;
