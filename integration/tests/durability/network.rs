//! Injects partitions and late commands without root privileges, by putting a TCP relay in front of each server.
//!
//! A relay recognises a sender by its IP, `127.0.0.<host>`. Like a real partition, a cut delays bytes and closes nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};

use anyhow::Result;
use integration::harness::relay::{Relay, Verdict};
use integration::harness::resp::encode;
use integration::harness::time::pause_ms;

// The last byte of the source IP of each kind of process.
pub(crate) const CLIENTS: usize = 1;
pub(crate) const SENTINELS: [usize; 3] = [2, 3, 4];
pub(crate) const SERVERS: [usize; 4] = [5, 6, 7, 8];

#[derive(Clone, Copy)]
pub(crate) enum RoleChange {
    /// `SLAVEOF 127.0.0.1 0`, which makes a server read-only and keeps its data.
    Park = 1,
    Promote,
    Attach,
    /// `CLIENT PAUSE`, which precedes the others.
    Pause,
}

/// Delays one kind of role change, from the first sentinel that sends it.
#[derive(Default)]
pub(crate) struct Delay {
    /// The `RoleChange` to delay, as a number, or 0 for none.
    kind: AtomicUsize,
    /// The last byte of the IP that first sent it, or 0 if none has yet.
    sender: AtomicUsize,
    /// How long each reply to a client or a proxy is under way.
    pub(crate) client_replies_ms: AtomicU64,
}

impl Delay {
    pub(crate) fn arm(&self, kind: RoleChange) {
        self.sender.store(0, SeqCst);
        self.kind.store(kind as usize, SeqCst);
    }

    pub(crate) fn deliver(&self) {
        self.kind.store(0, SeqCst);
    }

    /// The index of the sentinel whose command was delayed, if any.
    pub(crate) fn sentinel(&self) -> Option<usize> {
        SENTINELS
            .iter()
            .position(|host| *host == self.sender.load(SeqCst))
    }

    /// Whether `bytes` contain the armed command and `host` is its first sender. A `SLAVEOF` counts only if it comes with `EXEC`.
    fn should_delay(&self, host: usize, bytes: &[u8]) -> bool {
        let has = |part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
        let armed = self.kind.load(SeqCst);
        let is_pause = armed != 0 && has(b"\nPAUSE\r");
        if armed == 0 || !is_pause && (!has(b"SLAVEOF") || !has(&encode(&["EXEC"])) || has(b"DISCARD")) {
            return false;
        }
        let kind = if is_pause {
            RoleChange::Pause
        } else if has(&encode(&["SLAVEOF", "NO", "ONE"])) {
            RoleChange::Promote
        } else if has(&encode(&["SLAVEOF", "127.0.0.1", "0"])) {
            RoleChange::Park
        } else {
            RoleChange::Attach
        };
        armed == kind as usize
            && self
                .sender
                .compare_exchange(0, host, SeqCst, SeqCst)
                .err()
                .is_none_or(|first| first == host)
    }
}

/// A relay to `target` that obeys the delay.
pub(crate) fn relay(target: String, delay: &Arc<Delay>) -> Result<Relay> {
    let delay = Arc::clone(delay);
    Relay::start(target, move |link, bytes| {
        if link.host == CLIENTS && !link.is_request {
            pause_ms(delay.client_replies_ms.load(SeqCst));
        }
        match delay.should_delay(link.host, bytes) {
            true => Verdict::Delay,
            false => Verdict::Forward(bytes.len()),
        }
    })
}
