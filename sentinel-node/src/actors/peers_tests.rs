use std::time::Duration;

use sentinel_proto::{MasterName, SentinelId};

use super::*;
use crate::views::view::PeerView;
use sentinel_core::time::MonoTime;

#[derive(Debug, PartialEq, Eq)]
enum Recorded {
    Opinions(NodeId, usize),
    Quorum(BTreeSet<NodeId>),
    Event(String),
}

struct Fake(mpsc::UnboundedSender<Recorded>);

impl Actor for Fake {
    type Context = Context<Self>;
}

impl Handler<ToQuorum> for Fake {
    type Result = ();
    fn handle(&mut self, ToQuorum(input): ToQuorum, _: &mut Self::Context) {
        let _ = self.0.send(match input {
            GroupsInput::Opinions(from, opinions) => Recorded::Opinions(from, opinions.len()),
            GroupsInput::Peers(connected) => Recorded::Quorum(connected),
            other => panic!("{other:?}"),
        });
    }
}

fn peer(n: u8, connected: bool) -> (NodeId, Arc<PeerView>) {
    let view = PeerView {
        has_fallen_silent: false,
        node: NodeId(n.into()),
        myid: SentinelId::from_bytes([n; 20]),
        address: HostPort::new("127.0.0.1", 26379),
        connected,
        ping_pending_since: None,
        last_ok: MonoTime(1),
        last_opinions: MonoTime(1),
        sdown_since: None,
    };
    (view.node, Arc::new(view))
}

async fn expect(recorded: &mut mpsc::UnboundedReceiver<Recorded>, expected: &Recorded) {
    let arrived = async {
        while let Some(one) = recorded.recv().await {
            if one == *expected {
                return;
            }
        }
    };
    assert!(
        tokio::time::timeout(Duration::from_secs(5), arrived)
            .await
            .is_ok(),
        "{expected:?} did not come"
    );
}

#[test]
fn opinions_liveness_and_s_down_reach_their_actors() {
    actix::System::new().block_on(async {
        let (log, mut recorded) = mpsc::unbounded_channel();
        let mut state = sentinel_core::commit::State::default();
        let command = sentinel_core::commit::Command::Monitor {
            master: MasterName::new("m").unwrap(),
            address: HostPort::new("127.0.0.1", 6379),
            options: sentinel_core::commit::GroupOptions::with_quorum(1),
            at: sentinel_proto::WallTime(1),
        };
        sentinel_core::commit::apply(&mut state, 1, &command);
        for n in [1, 2, 3] {
            let member =
                Member::without_key(SentinelId::from_bytes([n; 20]), HostPort::new("127.0.0.1", 26379));
            state.members.insert(NodeId(n.into()), member);
        }
        Arc::make_mut(&mut state.membership).cluster_id = 1;
        let view = Arc::new(NodeView::new(
            NodeId(1),
            SentinelId::from_bytes([1; 20]),
            Arc::new(state),
        ));
        view.peers.store(Arc::new([peer(2, true), peer(3, false)].into()));
        let (bridge, receivers) = PeerBridge::new();
        let events = log.clone();
        let ports = PeersPorts {
            quorum_actor: Fake(log.clone()).start().recipient(),
            events: Arc::new(move |event| {
                let _ = events.send(Recorded::Event(event.to_string()));
            }),
        };
        PeersActor::start_with(&runtime::Handle::current(), Arc::clone(&view), ports, receivers);
        let one = BTreeSet::from([NodeId(2)]);
        expect(&mut recorded, &Recorded::Quorum(one)).await;
        bridge.opinions(NodeId(2), Vec::new());
        expect(&mut recorded, &Recorded::Opinions(NodeId(2), 0)).await;
        view.peers.store(Arc::new([peer(2, true), peer(3, true)].into()));
        bridge.changed();
        expect(
            &mut recorded,
            &Recorded::Quorum(BTreeSet::from([NodeId(2), NodeId(3)])),
        )
        .await;
        bridge.sdown(
            &SentinelId::from_bytes([3; 20]),
            &HostPort::new("127.0.0.1", 26381),
            true,
        );
        let sdown = format!(
            "+sdown sentinel {} 127.0.0.1 26381 @ m 127.0.0.1 6379",
            "03".repeat(20)
        );
        expect(&mut recorded, &Recorded::Event(sdown)).await;
    });
}

#[test]
fn a_flood_of_opinions_is_dropped_and_counted_and_changes_are_not() {
    let (bridge, mut ends) = PeerBridge::new();
    for _ in 0..QUEUE_CAPACITY + 10 {
        bridge.opinions(NodeId(2), Vec::new());
        bridge.changed();
    }
    let mut queued = 0;
    while ends.notice.try_recv().is_ok() {
        queued += 1;
    }
    assert_eq!(queued, QUEUE_CAPACITY);
    assert!(ends.changes.has_changed().unwrap());
}

#[test]
fn the_connected_peers_are_delivered_despite_a_full_mailbox() {
    actix::System::new().block_on(async {
        let (log, mut recorded) = mpsc::unbounded_channel();
        let view = Arc::new(NodeView::new(
            NodeId(1),
            SentinelId::from_bytes([1; 20]),
            Arc::default(),
        ));
        view.peers.store(Arc::new([peer(2, true)].into()));
        let not_running = Context::<Fake>::new();
        let quorum_actor = not_running.address().recipient();
        let ports = PeersPorts {
            quorum_actor,
            events: Arc::new(drop),
        };
        let opinions = || ToQuorum(GroupsInput::Opinions(NodeId(2), Vec::new()));
        while ports.quorum_actor.try_send(opinions()).is_ok() {}
        let (_bridge, receivers) = PeerBridge::new();
        PeersActor::start_with(&runtime::Handle::current(), view, ports, receivers);
        not_running.run(Fake(log));
        expect(&mut recorded, &Recorded::Quorum(BTreeSet::from([NodeId(2)]))).await;
    });
}
