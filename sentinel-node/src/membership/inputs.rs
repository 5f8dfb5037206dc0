//! Converts peer events and hello messages to inputs for the membership core, and queues them for its task.
//!
//! A *statement* is a peer's description of its identity, cluster and masters. *Support* is its consent or objection to this
//! node rebuilding a cluster that has lost its majority.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use sentinel_core::membership::{Dialled, Input, PeerConnected, Published, Vote, VoteRequest};
use sentinel_proto::hello::{ClusterHello, Hello};
use sentinel_proto::peer::{Digest, JoinAnswer, MergeMessage, Opinion, Statement};
use sentinel_proto::{HostPort, NodeId, PublicKey, SentinelId};
use tokio::sync::{mpsc, oneshot};

use crate::peers::{self, PeerPorts};
use crate::redis::hello::{HelloEvent, PublishResult};
use crate::views::counters::Mailbox;

/// Queue capacity. At startup, eight hellos per master arrive at once. A smaller queue would drop those of the same masters
/// each time, and failover would never be enabled for them.
const QUEUE: usize = 32 * 1024;
/// Slots that hellos may not use. Hellos are repeated constantly, but connection events are sent only once.
const RESERVED_SLOTS: usize = 2048;

/// A message to the membership task.
#[derive(Debug)]
pub(super) enum Notice {
    /// An input for the core.
    Input(Box<Input>),
    /// A peer claims to have reached this node at this address.
    DialedAs(PublicKey, HostPort),
    /// An address that we dialled is our own.
    Myself(HostPort),
    /// The local IP of one of this node's connections.
    LocalIp(IpAddr),
    /// A hello in this implementation's format, with the server that delivered it.
    Hello(sentinel_proto::MasterName, HostPort, Box<ClusterHello>),
    /// A message with which a node hands its former cluster's state to the cluster that it joins. Not yet decoded.
    Merge(PublicKey, MergeMessage),
    /// An operator's request.
    Query(super::handle::Query),
    /// A Redis Sentinel asks for a vote.
    Vote(VoteRequest, oneshot::Sender<Option<Vote>>),
}

/// The sending end of the queue. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Inputs {
    queue: mpsc::Sender<Notice>,
    overflowed: Arc<AtomicBool>,
}

/// The receiving end of the queue.
#[derive(Debug)]
pub(super) struct Inbox {
    pub(super) queue: mpsc::Receiver<Notice>,
    pub(super) overflowed: Arc<AtomicBool>,
}

impl Inputs {
    pub(super) fn new() -> (Self, Inbox) {
        let (queue, inbox) = mpsc::channel(QUEUE);
        let overflowed = Arc::new(AtomicBool::new(false));
        let inbox = Inbox {
            queue: inbox,
            overflowed: Arc::clone(&overflowed),
        };
        (Self { queue, overflowed }, inbox)
    }

    /// Queues a message, or flags an overflow for the task to handle.
    pub(super) fn send(&self, notice: Notice) {
        if self.queue.try_send(notice).is_err() {
            self.overflowed.store(true, Ordering::Release);
            Mailbox::Members.count_overflow();
        }
    }

    pub(super) fn input(&self, input: Input) {
        self.send(Notice::Input(Box::new(input)));
    }

    /// Queues a hello event. It is dropped if the queue is nearly full, because hellos repeat every second.
    pub fn hello(&self, notice: &HelloEvent) {
        if self.queue.capacity() <= RESERVED_SLOTS {
            metrics::counter!("sentinel_hellos_dropped_total").increment(1);
            return;
        }
        let input = match notice {
            HelloEvent::Received(heard) => {
                let (name, payload) = (heard.master.clone(), heard.payload.as_str());
                if let Ok(hello) = payload.parse::<ClusterHello>() {
                    let _ = self
                        .queue
                        .try_send(Notice::Hello(name, heard.server.clone(), Box::new(hello)));
                    return;
                }
                let Ok(hello) = payload.parse::<Hello>() else {
                    return;
                };
                Input::RedisSentinel(name, hello)
            }
            HelloEvent::Published { master, result, .. } => {
                let published = match result {
                    PublishResult::Published => Published::Sent,
                    PublishResult::Refused(why) => Published::Refused(why.clone()),
                    PublishResult::Unreachable(_) => return,
                };
                Input::Published(master.clone(), published)
            }
            HelloEvent::LocalIp(ip) => {
                let _ = self.queue.try_send(Notice::LocalIp(*ip));
                return;
            }
        };
        let _ = self.queue.try_send(Notice::Input(Box::new(input)));
    }
}

/// Routes peer events: membership events to the membership task, and opinions about masters and liveness to the actors.
#[derive(Debug)]
pub struct Listener {
    inputs: Inputs,
    actors: Arc<dyn PeerPorts>,
}

impl Listener {
    /// Creates a listener that forwards to `inputs` and `actors`.
    #[must_use]
    pub fn new(inputs: Inputs, actors: Arc<dyn PeerPorts>) -> Self {
        Self { inputs, actors }
    }
}

impl PeerPorts for Listener {
    fn peer_connected(&self, peer: peers::PeerConnected) {
        if let Some(ip) = peer.local_ip {
            self.inputs.send(Notice::LocalIp(ip));
        }
        self.inputs.input(Input::PeerConnected(Box::new(PeerConnected {
            key: peer.key,
            boot_id: peer.boot,
            address: peer.address,
            has_credentials: peer.has_secret,
            needs_credentials: peer.needs_credentials,
            statement: peer.statement,
        })));
        if let Some(as_seen) = peer.dialed_as {
            self.inputs.send(Notice::DialedAs(peer.key, as_seen));
        }
    }

    fn statement_changed(&self, key: PublicKey, statement: Arc<Statement>) {
        self.inputs.input(Input::Statement(key, statement));
    }

    fn peer_lost(&self, key: PublicKey, _: &str) {
        self.inputs.input(Input::Disconnected(key));
    }

    fn dialed(&self, address: HostPort, result: peers::DialResult) {
        let result = match result {
            peers::DialResult::Myself => {
                self.inputs.send(Notice::Myself(address.clone()));
                Dialled::Myself
            }
            peers::DialResult::Key(key) => Dialled::Key(key),
            peers::DialResult::Failed(why) | peers::DialResult::Refused(why) => Dialled::Failed(why),
        };
        self.inputs.input(Input::Dialled(address, result));
    }

    fn asked_join(&self, key: PublicKey, cluster_id: u64) {
        self.inputs.input(Input::AskedJoin(key, cluster_id));
    }

    fn join_answer(&self, key: PublicKey, cluster_id: u64, answer: JoinAnswer) {
        self.inputs.input(Input::JoinAnswer(key, cluster_id, answer));
    }

    fn supported(&self, key: PublicKey, support: sentinel_proto::peer::Support) {
        self.inputs.input(Input::Supported(key, support));
    }

    fn merge(&self, key: PublicKey, message: MergeMessage) {
        self.inputs.send(Notice::Merge(key, message));
    }

    fn own_key_found(&self, address: HostPort) {
        self.inputs.input(Input::DuplicateKey(address));
    }

    fn digest(&self, from: NodeId, digest: Digest) {
        self.actors.digest(from, digest);
    }

    fn opinions(&self, from: NodeId, opinions: Vec<Opinion>) {
        self.actors.opinions(from, opinions);
    }

    fn changed(&self) {
        self.actors.changed();
    }

    fn sdown(&self, myid: &SentinelId, address: &HostPort, down: bool) {
        self.actors.sdown(myid, address, down);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_hellos_leaves_room_for_other_inputs() {
        let (inputs, inbox) = Inputs::new();
        for _ in 0..2 * QUEUE {
            inputs.hello(&HelloEvent::LocalIp([127, 0, 0, 1].into()));
        }
        (0..RESERVED_SLOTS).for_each(|_| inputs.input(Input::Tick));
        assert!(!inbox.overflowed.load(Ordering::Acquire));
        assert_eq!(inbox.queue.len(), QUEUE);
    }
}
