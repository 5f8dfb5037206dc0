//! Models clients that ask a sentinel for the master, send it one write at a time, and count the acknowledgements.

use std::sync::Arc;

use sentinel_proto::info::ReportedRole;

use super::history::Kind;
use super::world::{Event, World};

/// The delay before a client retries after an error.
const RETRY_MS: u64 = 50;
const MIN_WRITE_BYTES: u64 = 30;
const MAX_WRITE_BYTES: u64 = 200;
const FLUSH_BYTES: u64 = 18;
const EXPIRY_BYTES: u64 = 40;

#[derive(Debug)]
pub(crate) struct Client {
    interval_ms: u64,
    /// The server that it is connected to.
    pub(crate) server: Option<usize>,
    pub(crate) acknowledged: u64,
}

impl Client {
    pub(crate) fn new(interval_ms: u64) -> Self {
        Self {
            interval_ms,
            server: None,
            acknowledged: 0,
        }
    }
}

impl World {
    pub(crate) fn client_acts(&mut self, client: usize) {
        let interval_ms = self.clients[client].interval_ms;
        let next = match self.clients[client].server {
            None => {
                self.clients[client].server = self.ask_for_master();
                if self.clients[client].server.is_some() {
                    1
                } else {
                    RETRY_MS
                }
            }
            Some(server) if self.servers.is_writable(server) => {
                let bytes = self.rng.range(MIN_WRITE_BYTES, MAX_WRITE_BYTES);
                self.client_writes(client, server, Kind::Write, bytes);
                interval_ms + self.rng.range(0, interval_ms / 2 + 1)
            }
            Some(server) if self.waits(server) => interval_ms.min(10),
            Some(_) => {
                self.clients[client].server = None;
                RETRY_MS
            }
        };
        self.at(self.now + next, Event::Client(client));
    }

    /// Whether a client keeps waiting, because the server has paused writes or hangs. On a hung server, it times out every 3 s.
    fn waits(&self, server: usize) -> bool {
        self.servers.process(server).is_some_and(|p| {
            let paused = p.is_master() && self.now < p.paused_until.max(p.fenced_until);
            paused || p.is_hung(self.now) && self.now % 3_000 > 50
        })
    }

    fn client_writes(&mut self, client: usize, server: usize, kind: Kind, bytes: u64) {
        if let Some(write) = self.servers.write(server, kind, bytes) {
            self.meter.writes.push(write);
            self.clients[client].acknowledged += 1;
            self.digest.mix(server as u64 + 1);
            self.coverage.note("write acknowledged");
        }
    }

    /// Executes the pending writes of a master's clients, if its pause has lapsed for a moment.
    pub(crate) fn run_blocked_writes(&mut self, server: usize) {
        for client in 0..self.clients.len() {
            if self.clients[client].server == Some(server) && self.servers.is_writable(server) {
                self.client_writes(client, server, Kind::Write, MIN_WRITE_BYTES);
            }
        }
    }

    /// Sends `SENTINEL get-master-addr-by-name` to a random node. This returns a former master more readily than
    /// `reported_master`, because real clients cache addresses.
    fn ask_for_master(&mut self) -> Option<usize> {
        let node = self.rng.index(self.nodes.len());
        let sentinel = &self.nodes[node];
        if !sentinel.runs(self.now) {
            return None;
        }
        let state = Arc::clone(&self.log.states[sentinel.applied]);
        let address = &state.groups.get(&self.master)?.address;
        let server = self.servers.number_of(address)?;
        let memory = self.nodes[node].memory.as_ref()?;
        let majority = memory.raft.is_some_and(|(_, majority)| majority);
        // Without a majority, the node returns the address only while it is connected and the server reports the master role.
        let is_verified = memory.monitors.get(&server).is_some_and(|w| {
            let facts = w.core.facts();
            facts.connected && facts.role() == Some(ReportedRole::Master)
        });
        (majority || is_verified).then_some(server)
    }

    /// Makes some clients look up the master again after `+switch-master`. The others miss the event.
    pub(crate) fn notify_clients_of_switch(&mut self) {
        for client in 0..self.clients.len() {
            if self.rng.chance(3_000) {
                self.clients[client].server = None;
            }
        }
    }

    /// Disconnects the clients of a server.
    pub(crate) fn cut_clients(&mut self, server: usize) {
        for client in &mut self.clients {
            if client.server == Some(server) {
                client.server = None;
            }
        }
    }

    /// An operator empties the master.
    pub(crate) fn flush(&mut self) {
        let master = self.committed_master();
        if self.servers.is_writable(master) {
            self.servers.write(master, Kind::Flush, FLUSH_BYTES);
        }
    }

    /// Expires keys on masters, independently of client writes.
    pub(crate) fn expire(&mut self) {
        let rate = self.schedule.expiry;
        if rate == 0 {
            return;
        }
        for server in 0..self.servers.list.len() {
            let has_keys = self
                .servers
                .process(server)
                .is_some_and(|p| self.servers.history.keys(p.data) > 1);
            if has_keys && self.servers.is_writable(server) && self.rng.chance(rate) {
                self.servers.write(server, Kind::Expiry, EXPIRY_BYTES);
            }
        }
    }
}
