//! Tracks unanswered requests for display to clients (sentinel.c `act_ping_time`, `pending_commands`). No decision uses these
//! values, but exporters alert on them.
//!
//! A new link begins with `CLIENT SETNAME` and `PING`, so both count as unanswered from the first attempt to connect.

use crate::time::MonoTime;

/// Redis Sentinel's limit per link (`SENTINEL_MAX_PENDING_COMMANDS`).
const MAX: u32 = 100;
/// The requests with which a new link begins.
const HANDSHAKE_REQUESTS: u32 = 2;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Unanswered {
    since: Option<MonoTime>,
    count: u32,
}

impl Unanswered {
    /// When the first PING without an acceptable reply was sent; `None` if the last one was answered.
    pub(super) fn since(&self) -> Option<MonoTime> {
        self.since
    }

    /// The unanswered requests on the current link.
    pub(super) fn count(&self) -> u32 {
        self.count
    }

    pub(super) fn connecting(&mut self, now: MonoTime) {
        self.since.get_or_insert(now);
        self.count = HANDSHAKE_REQUESTS;
    }

    pub(super) fn connected(&mut self) {
        self.count = 0;
    }

    /// Counts a PING, plus `requests` other commands.
    pub(super) fn asked(&mut self, requests: u32, now: MonoTime) {
        self.since.get_or_insert(now);
        self.count = self.count.saturating_add(requests).saturating_add(1).min(MAX);
    }

    /// All requests were answered. An error reply that is not `acceptable` leaves the PING's clock running.
    pub(super) fn answered(&mut self, acceptable: bool) {
        self.count = 0;
        self.since = self.since.filter(|_| !acceptable);
    }

    /// Restarts the clock after a role change, for which Redis Sentinel creates a new instance.
    pub(super) fn begin_again(&mut self, now: MonoTime) {
        self.since = self.since.map(|_| now);
    }
}
