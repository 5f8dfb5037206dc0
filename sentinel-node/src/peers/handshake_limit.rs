//! Limits concurrent incoming peer handshakes, and logs refused connections.
//!
//! * The password, if one is required, is checked before a connection gets a slot.
//! * A handshake takes milliseconds. At the limit, the oldest one from the busiest IP is cancelled and the new one is accepted,
//!   so half-open connections cannot lock out other peers.
//! * Connections that have finished their handshake do not count, and nothing here involves the registry task.

use std::net::IpAddr;
use std::sync::{Arc, Weak};

use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::eviction::choose_eviction;
use super::warnings::Warnings;
use crate::clock::SharedClock;

/// The maximum number of concurrent handshakes. A cluster has at most a few dozen sentinels, which rarely connect at once.
const MAX_HANDSHAKES: usize = 64;
/// The maximum per IP, enough for a cluster on one machine with restarts.
const MAX_PER_IP: usize = 16;
/// Capacity of the task's queue.
const QUEUE: usize = 256;

/// A slot for one handshake, released on drop.
#[derive(Debug)]
pub(super) struct Slot {
    ended: CancellationToken,
    _alive: Arc<()>,
}

impl Slot {
    /// Resolves when the handshake is evicted.
    pub(super) async fn revoked(&self) {
        self.ended.cancelled().await;
    }
}

#[derive(Debug)]
enum Message {
    Acquire(IpAddr, oneshot::Sender<Slot>),
    Refused(IpAddr, String),
}

/// Handle of the task; cheap to clone. The task ends with the last one.
#[derive(Debug, Clone)]
pub(super) struct HandshakeLimit(mpsc::Sender<Message>);

impl HandshakeLimit {
    pub(super) fn start(clock: SharedClock) -> Self {
        let (sender, inbox) = mpsc::channel(QUEUE);
        let limiter = Limiter {
            clock,
            warnings: Warnings::default(),
            active: Vec::new(),
            next: 0,
        };
        tokio::spawn(limiter.run(inbox));
        Self(sender)
    }

    /// Takes a slot. Returns `None` during shutdown.
    pub(super) async fn acquire(&self, ip: IpAddr) -> Option<Slot> {
        let (slot, given) = oneshot::channel();
        self.0
            .send(Message::Acquire(ip.to_canonical(), slot))
            .await
            .ok()?;
        given.await.ok()
    }

    /// Logs why a connection was refused, suppressing repeats.
    pub(super) fn log_refusal(&self, ip: IpAddr, reason: String) {
        // A full queue already holds enough warnings.
        let _ = self.0.try_send(Message::Refused(ip.to_canonical(), reason));
    }
}

struct Active {
    id: u64,
    ip: IpAddr,
    alive: Weak<()>,
    ended: CancellationToken,
}

struct Limiter {
    clock: SharedClock,
    warnings: Warnings,
    active: Vec<Active>,
    next: u64,
}

impl Limiter {
    async fn run(mut self, mut inbox: mpsc::Receiver<Message>) {
        while let Some(message) = inbox.recv().await {
            match message {
                Message::Acquire(ip, answer) => {
                    let _ = answer.send(self.acquire(ip));
                }
                Message::Refused(ip, reason) => {
                    // Omit the port, which changes with every attempt.
                    let text = format!("connection of a sentinel from {ip} refused: {reason}");
                    if let Some(text) = self.warnings.filter(self.clock.mono(), &ip.to_string(), &text) {
                        tracing::warn!(target: "sentinel::peers", "{text}");
                    }
                }
            }
        }
    }

    fn acquire(&mut self, ip: IpAddr) -> Slot {
        self.active.retain(|one| one.alive.strong_count() > 0);
        let slot = Slot {
            ended: CancellationToken::new(),
            _alive: Arc::new(()),
        };
        self.next = self.next.wrapping_add(1);
        self.active.push(Active {
            id: self.next,
            ip,
            alive: Arc::downgrade(&slot._alive),
            ended: slot.ended.clone(),
        });
        let present: Vec<(u64, IpAddr)> = self.active.iter().map(|one| (one.id, one.ip)).collect();
        if let Some(id) = choose_eviction(&present, MAX_HANDSHAKES, MAX_PER_IP) {
            if let Some(at) = self.active.iter().position(|one| one.id == id) {
                self.active.remove(at).ended.cancel();
            }
        }
        slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SystemClock;

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    fn is_revoked(slot: &Slot) -> bool {
        slot.ended.is_cancelled()
    }

    #[tokio::test]
    async fn an_ip_over_its_limit_loses_its_oldest_handshakes() {
        let handshake_limit = HandshakeLimit::start(Arc::new(SystemClock::start()));
        let quiet = handshake_limit.acquire(ip(2)).await.unwrap();
        let mut slots = Vec::new();
        for _ in 0..200 {
            slots.push(handshake_limit.acquire(ip(1)).await.unwrap());
        }
        let stay = slots.iter().filter(|slot| !is_revoked(slot)).count();
        assert_eq!(stay, MAX_PER_IP);
        assert!(
            slots[200 - MAX_PER_IP..].iter().all(|slot| !is_revoked(slot)),
            "the last ones"
        );
        assert!(!is_revoked(&quiet));
    }

    #[tokio::test]
    async fn the_total_is_limited_and_finished_handshakes_do_not_count() {
        let handshake_limit = HandshakeLimit::start(Arc::new(SystemClock::start()));
        for _ in 0..500 {
            drop(handshake_limit.acquire(ip(9)).await);
        }
        let mut slots = Vec::new();
        for last in 0..200 {
            slots.push(handshake_limit.acquire(ip(last)).await.unwrap());
        }
        let stay = slots.iter().filter(|slot| !is_revoked(slot)).count();
        assert_eq!(stay, MAX_HANDSHAKES);
    }
}
