//! Forwards other sentinels' opinions about masters, and their liveness, from the main runtime to the quorum actor.
//!
//! ```text
//! connections --PeerBridge (bounded)--> forwarder --send().await--> PeersActor --> quorum actor, events
//! ```
//!
//! The other direction needs no message: [`crate::peers::Peers::broadcast`] never blocks.
//!
//! The registry task in [`crate::peers`] owns the connections and tracks liveness. On overflow, opinions are dropped and
//! counted, since they are refreshed every second. Changes in the set of peers are coalesced, and the latest always arrives.

use std::collections::BTreeSet;
use std::sync::Arc;

use actix::dev::SendError;
use actix::{Actor, AsyncContext as _, Context, Handler, Message, Recipient};
use futures::FutureExt as _;
use sentinel_core::commit::Member;
use sentinel_core::decide::groups::GroupsInput;
use sentinel_core::membership::Role;
use sentinel_core::observe::infrastructure::Infrastructure;
use sentinel_core::reconcile::is_cut_off;
use sentinel_proto::peer::{Digest, JoinAnswer, Opinion, Statement};
use sentinel_proto::{HostPort, NodeId, PublicKey, SentinelId};
use tokio::runtime;
use tokio::sync::{mpsc, watch};

use super::messages::{EventSink, ToQuorum};
use crate::peers::{DialResult, PeerConnected, PeerPorts};
use crate::views::counters::Mailbox;
use crate::views::view::NodeView;
use sentinel_core::clients::events;

/// Mailbox capacity.
pub const MAILBOX: usize = 256;
/// Capacity of the channel from the connections to the actor.
const QUEUE_CAPACITY: usize = 256;

/// The recipients of the actor's notifications.
#[derive(Clone)]
pub struct PeersPorts {
    /// Opinions and liveness.
    pub quorum_actor: Recipient<ToQuorum>,
    /// `+sdown` and `-sdown` of sentinels.
    pub events: EventSink,
}

/// A notification from the peer connections.
#[derive(Debug, Message)]
#[rtype(result = "()")]
enum Notice {
    Input(Box<GroupsInput>),
    /// A sentinel became subjectively down (`true`), or is back.
    Sdown(Member, bool),
    Changed,
}

/// The end of the bridge that the connections hold; made before the actors exist.
#[derive(Debug)]
pub struct PeerBridge {
    notice: mpsc::Sender<Notice>,
    changes: watch::Sender<u64>,
}

/// The other end, for [`PeersActor::start_with`].
#[derive(Debug)]
pub struct PeerReceivers {
    notice: mpsc::Receiver<Notice>,
    changes: watch::Receiver<u64>,
}

impl PeerBridge {
    /// Creates both ends of the bridge.
    #[must_use]
    pub fn new() -> (Arc<Self>, PeerReceivers) {
        let (notice, notice_rx) = mpsc::channel(QUEUE_CAPACITY);
        let (changes, changes_rx) = watch::channel(0);
        let bridge = Self { notice, changes };
        (
            Arc::new(bridge),
            PeerReceivers {
                notice: notice_rx,
                changes: changes_rx,
            },
        )
    }

    fn notify(&self, notice: Notice) {
        if self.notice.try_send(notice).is_err() {
            Mailbox::Peers.count_overflow();
        }
    }
}

impl PeerPorts for PeerBridge {
    // Membership does not concern the actors.
    fn peer_connected(&self, _: PeerConnected) {}

    fn statement_changed(&self, _: PublicKey, _: Arc<Statement>) {}

    fn peer_lost(&self, _: PublicKey, _: &str) {}

    fn dialed(&self, _: HostPort, _: DialResult) {}

    fn asked_join(&self, _: PublicKey, _: u64) {}

    fn join_answer(&self, _: PublicKey, _: u64, _: JoinAnswer) {}

    fn own_key_found(&self, _: HostPort) {}

    fn opinions(&self, from: NodeId, opinions: Vec<Opinion>) {
        self.notify(Notice::Input(Box::new(GroupsInput::Opinions(from, opinions))));
    }

    fn digest(&self, from: NodeId, digest: Digest) {
        self.notify(Notice::Input(Box::new(GroupsInput::Digest(from, digest))));
    }

    fn changed(&self) {
        self.changes.send_modify(|count| *count = count.wrapping_add(1));
    }

    fn sdown(&self, myid: &SentinelId, address: &HostPort, down: bool) {
        let member = Member::without_key(myid.clone(), address.clone());
        self.notify(Notice::Sdown(member, down));
    }
}

/// The actor that forwards notifications from the peer connections.
pub struct PeersActor {
    view: Arc<NodeView>,
    ports: PeersPorts,
    /// The connected peers and the measurements that were last sent to the quorum actor.
    last_sent: (BTreeSet<NodeId>, Infrastructure),
    is_cut_off: bool,
}

impl PeersActor {
    /// Starts the actor on the current actix System, and its forwarder on `main`.
    pub fn start_with(
        main: &runtime::Handle,
        view: Arc<NodeView>,
        ports: PeersPorts,
        receivers: PeerReceivers,
    ) {
        let address = Self {
            view,
            ports,
            last_sent: Default::default(),
            is_cut_off: false,
        }
        .start();
        main.spawn(forward(receivers, address.recipient()));
    }

    fn publish_sdown(&self, member: &Member, down: bool) {
        let state = self.view.state.load();
        let seen = events::NodeState {
            state: &state,
            me: self.view.node(),
        };
        events::sentinel_sdown(member, down, seen)
            .into_iter()
            .for_each(|event| (self.ports.events)(event));
    }

    fn report_peers(&mut self, ctx: &mut Context<Self>) {
        let peers = self.view.peers.load();
        let connected: BTreeSet<NodeId> = peers
            .values()
            .filter(|peer| peer.connected)
            .map(|peer| peer.node)
            .collect();
        let measured = Infrastructure::of(&self.view.measured.load());
        let before = std::mem::replace(&mut self.last_sent, (connected.clone(), measured.clone()));
        // The list of peers makes the quorum actor examine every group, which a new measurement alone does not justify.
        if connected != before.0 || measured == before.1 {
            self.send_to_quorum(GroupsInput::Peers(connected), ctx);
        }
        if measured != before.1 {
            self.send_to_quorum(GroupsInput::Infrastructure(measured), ctx);
        }
        let silent = peers
            .values()
            .filter(|peer| peer.has_fallen_silent)
            .map(|peer| peer.node);
        let members = self.view.members.load();
        let voters = members.members.iter().filter(|member| member.role == Role::Voter);
        let is_cut_off = is_cut_off(
            &voters.filter_map(|voter| voter.node).collect(),
            &silent.collect(),
        );
        if std::mem::replace(&mut self.is_cut_off, is_cut_off) != is_cut_off {
            self.send_to_quorum(GroupsInput::CutOff(is_cut_off), ctx);
        }
    }

    /// Waits if the mailbox is full, because the input is not repeated.
    fn send_to_quorum(&self, input: GroupsInput, ctx: &mut Context<Self>) {
        if let Err(SendError::Full(input)) = self.ports.quorum_actor.try_send(ToQuorum(input)) {
            Mailbox::Quorum.count_overflow();
            let sending = self.ports.quorum_actor.send(input).map(drop);
            ctx.wait(actix::fut::wrap_future(sending));
        }
    }
}

impl Actor for PeersActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.set_mailbox_capacity(MAILBOX);
        self.report_peers(ctx);
    }
}

impl Handler<Notice> for PeersActor {
    type Result = ();

    fn handle(&mut self, notice: Notice, ctx: &mut Self::Context) {
        match notice {
            Notice::Input(input) => {
                count_if_full(self.ports.quorum_actor.try_send(ToQuorum(*input)).is_err())
            }
            Notice::Sdown(member, down) => self.publish_sdown(&member, down),
            Notice::Changed => self.report_peers(ctx),
        }
    }
}

fn count_if_full(full: bool) {
    if full {
        Mailbox::Quorum.count_overflow();
    }
}

async fn forward(mut receivers: PeerReceivers, actor: Recipient<Notice>) {
    loop {
        let notice = tokio::select! {
            notice = receivers.notice.recv() => notice,
            changed = receivers.changes.changed() => changed.ok().map(|()| Notice::Changed),
        };
        let Some(notice) = notice else { return };
        if actor.send(notice).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
#[path = "peers_tests.rs"]
mod tests;
