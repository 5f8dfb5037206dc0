//! Requests without an answer, as clients are shown them (sentinel.c `act_ping_time`, `pending_commands`). Nothing is judged
//! by them: exporters alert on them.
//!
//! A server that cannot be connected to was asked all the same: the first things said over a new link are its name and a
//! PING, so from the first attempt on both are unanswered.

use crate::time::MonoTime;

/// Sentinel sends no more over one link (`SENTINEL_MAX_PENDING_COMMANDS`).
const MAX: u32 = 100;
/// What a new link begins with: its name, and PING.
const GREETING: u32 = 2;

/// See the module's description.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Unanswered {
    since: Option<MonoTime>,
    count: u32,
}

impl Unanswered {
    /// When the first PING without an acceptable answer was sent; `None` = the last one was answered.
    pub(super) fn since(&self) -> Option<MonoTime> {
        self.since
    }

    /// Requests over the present link.
    pub(super) fn count(&self) -> u32 {
        self.count
    }

    /// A link is being made.
    pub(super) fn connecting(&mut self, now: MonoTime) {
        self.since.get_or_insert(now);
        self.count = GREETING;
    }

    /// It is there.
    pub(super) fn connected(&mut self) {
        self.count = 0;
    }

    /// PING was sent, and other `requests`.
    pub(super) fn asked(&mut self, requests: u32, now: MonoTime) {
        self.since.get_or_insert(now);
        self.count = self.count.saturating_add(requests).saturating_add(1).min(MAX);
    }

    /// All was answered; `acceptable`: as a server that works does.
    pub(super) fn answered(&mut self, acceptable: bool) {
        self.count = 0;
        self.since = self.since.filter(|_| !acceptable);
    }

    /// Another role: in Sentinel a new instance.
    pub(super) fn begin_again(&mut self, now: MonoTime) {
        self.since = self.since.map(|_| now);
    }
}
