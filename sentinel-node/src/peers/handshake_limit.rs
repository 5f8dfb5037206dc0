//! The task in front of all incoming connections: how many may be in a handshake, and what is said about those turned away.
//!
//! * Nobody comes here who was asked for a password and did not know it.
//! * A handshake takes some milliseconds; when there are too many at once, the oldest of the most crowded address is ended, not
//!   the newest refused. So half-open connections keep nobody out.
//! * Connections that proved their key are not counted here, and nothing that happens here reaches the roster.

use std::net::IpAddr;
use std::sync::{Arc, Weak};

use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::eviction::one_too_many;
use super::warnings::Warnings;
use crate::clock::SharedClock;

/// Handshakes at the same time: a group has at most some dozens of sentinels, which do not all come at once.
const MAX_HANDSHAKES: usize = 64;
/// Of these, from one address: a group on one machine, with restarts.
const MAX_PER_IP: usize = 16;
/// Messages to the task.
const QUEUE: usize = 256;

/// A handshake under way; it is over when this is dropped.
#[derive(Debug)]
pub(super) struct Pass {
    ended: CancellationToken,
    _alive: Arc<()>,
}

impl Pass {
    /// Others need the place.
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
    /// Starts the task.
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

    /// A place for one handshake; `None` = this node is shutting down.
    pub(super) async fn enter(&self, ip: IpAddr) -> Option<Pass> {
        let (pass, given) = oneshot::channel();
        self.0.send(Message::Enter(ip.to_canonical(), pass)).await.ok()?;
        given.await.ok()
    }

    /// Logs why somebody was turned away, once.
    pub(super) fn turned_away(&self, ip: IpAddr, reason: String) {
        // When it is busy there are complaints enough.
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
                    // Without the port: it is another one at each attempt.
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
    async fn one_address_cannot_fill_the_place_and_the_oldest_make_room() {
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
    async fn many_addresses_together_are_bounded_and_who_is_done_counts_no_more() {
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
