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

use super::eviction::one_too_many;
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
pub(super) struct Pass {
    ended: CancellationToken,
    _alive: Arc<()>,
}

impl Pass {
    /// Resolves when the handshake is evicted.
    pub(super) async fn revoked(&self) {
        self.ended.cancelled().await;
    }
}

#[derive(Debug)]
enum Message {
    Enter(IpAddr, oneshot::Sender<Pass>),
    TurnedAway(IpAddr, String),
}

/// Handle of the task; cheap to clone. The task ends with the last one.
#[derive(Debug, Clone)]
pub(super) struct HandshakeLimit(mpsc::Sender<Message>);

impl HandshakeLimit {
    pub(super) fn start(clock: SharedClock) -> Self {
        let (sender, inbox) = mpsc::channel(QUEUE);
        let keeper = Keeper {
            clock,
            warnings: Warnings::default(),
            inside: Vec::new(),
            next: 0,
        };
        tokio::spawn(keeper.run(inbox));
        Self(sender)
    }

    /// Takes a slot. Returns `None` during shutdown.
    pub(super) async fn enter(&self, ip: IpAddr) -> Option<Pass> {
        let (pass, given) = oneshot::channel();
        self.0.send(Message::Enter(ip.to_canonical(), pass)).await.ok()?;
        given.await.ok()
    }

    /// Logs why a connection was refused, suppressing repeats.
    pub(super) fn turned_away(&self, ip: IpAddr, reason: String) {
        // A full queue already holds enough warnings.
        let _ = self.0.try_send(Message::TurnedAway(ip.to_canonical(), reason));
    }
}

struct Inside {
    id: u64,
    ip: IpAddr,
    alive: Weak<()>,
    ended: CancellationToken,
}

struct Keeper {
    clock: SharedClock,
    warnings: Warnings,
    inside: Vec<Inside>,
    next: u64,
}

impl Keeper {
    async fn run(mut self, mut inbox: mpsc::Receiver<Message>) {
        while let Some(message) = inbox.recv().await {
            match message {
                Message::Enter(ip, answer) => {
                    let _ = answer.send(self.enter(ip));
                }
                Message::TurnedAway(ip, reason) => {
                    // Omit the port, which changes with every attempt.
                    let text = format!("connection of a sentinel from {ip} refused: {reason}");
                    if let Some(text) = self.warnings.say(self.clock.mono(), &ip.to_string(), &text) {
                        tracing::warn!(target: "sentinel::peers", "{text}");
                    }
                }
            }
        }
    }

    fn enter(&mut self, ip: IpAddr) -> Pass {
        self.inside.retain(|one| one.alive.strong_count() > 0);
        let pass = Pass {
            ended: CancellationToken::new(),
            _alive: Arc::new(()),
        };
        self.next = self.next.wrapping_add(1);
        self.inside.push(Inside {
            id: self.next,
            ip,
            alive: Arc::downgrade(&pass._alive),
            ended: pass.ended.clone(),
        });
        let present: Vec<(u64, IpAddr)> = self.inside.iter().map(|one| (one.id, one.ip)).collect();
        if let Some(id) = one_too_many(&present, MAX_HANDSHAKES, MAX_PER_IP) {
            if let Some(at) = self.inside.iter().position(|one| one.id == id) {
                self.inside.remove(at).ended.cancel();
            }
        }
        pass
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SystemClock;

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    fn is_revoked(pass: &Pass) -> bool {
        pass.ended.is_cancelled()
    }

    #[tokio::test]
    async fn an_ip_over_its_limit_loses_its_oldest_handshakes() {
        let handshake_limit = HandshakeLimit::start(Arc::new(SystemClock::start()));
        let quiet = handshake_limit.enter(ip(2)).await.unwrap();
        let mut crowd = Vec::new();
        for _ in 0..200 {
            crowd.push(handshake_limit.enter(ip(1)).await.unwrap());
        }
        let stay = crowd.iter().filter(|pass| !is_revoked(pass)).count();
        assert_eq!(stay, MAX_PER_IP);
        assert!(
            crowd[200 - MAX_PER_IP..].iter().all(|pass| !is_revoked(pass)),
            "the last ones"
        );
        assert!(!is_revoked(&quiet));
    }

    #[tokio::test]
    async fn the_total_is_limited_and_finished_handshakes_do_not_count() {
        let handshake_limit = HandshakeLimit::start(Arc::new(SystemClock::start()));
        for _ in 0..500 {
            drop(handshake_limit.enter(ip(9)).await);
        }
        let mut crowd = Vec::new();
        for last in 0..200 {
            crowd.push(handshake_limit.enter(ip(last)).await.unwrap());
        }
        let stay = crowd.iter().filter(|pass| !is_revoked(pass)).count();
        assert_eq!(stay, MAX_HANDSHAKES);
    }
}
