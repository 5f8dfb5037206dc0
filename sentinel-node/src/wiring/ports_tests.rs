//! Who executes a forced failover, and when there is none.

use arc_swap::ArcSwap;
use sentinel_core::replicated::{Command, GroupOptions, Member, Outcome, State, apply};
use sentinel_core::time::MonoTime;
use sentinel_proto::peer::Opinion;
use sentinel_proto::{EvidenceClass, SentinelId, WallTime};

use super::*;
use crate::read::view::{GroupView, PeerView};

const ME: NodeId = NodeId(1);

fn at(port: u16) -> HostPort {
    HostPort::new("127.0.0.1", port)
}

fn name() -> MasterName {
    MasterName::new("m").unwrap()
}

/// A settled group of three; these watch the master.
fn state(watchers: &[u64]) -> State {
    let mut state = State::default();
    let monitor = Command::Monitor {
        master: name(),
        address: at(6379),
        options: GroupOptions::with_quorum(2),
        at: WallTime(1),
    };
    assert_eq!(apply(&mut state, 1, &monitor).0, Outcome::Done);
    for n in 1..=3u8 {
        let mut member = Member::unproven(SentinelId::from_bytes([n; 20]), at(n.into()));
        member.watches_all = watchers.contains(&n.into());
        state.members.insert(NodeId(n.into()), member);
    }
    let membership = Arc::make_mut(&mut state.membership);
    (membership.gid, membership.settled) = (1, std::iter::once(name()).collect());
    state
}

/// A node that has heard how many replicas each of the others could promote, and is connected to them.
fn view(state: State, heard: &[(u64, u32)]) -> NodeView {
    let view = NodeView::new(ME, SentinelId::from_bytes([1; 20]), Arc::new(state));
    let opinion = |promotable_replicas| Opinion {
        master: name(),
        address: at(6379),
        config_epoch: 0,
        down: false,
        class: EvidenceClass::Alive,
        class_age_ms: 0,
        refused_count: 0,
        silent_ms: None,
        promotable_replicas,
        holds_candidate: false,
    };
    let opinions = heard
        .iter()
        .map(|(node, seen)| (NodeId(*node), (opinion(*seen), MonoTime(1))));
    let group = GroupView {
        opinions: opinions.collect(),
        ..GroupView::default()
    };
    view.groups.store(Arc::new(
        [(name(), Arc::new(ArcSwap::from_pointee(group)))].into(),
    ));
    let peer = |node: u64| PeerView {
        node: NodeId(node),
        myid: SentinelId::from_bytes([9; 20]),
        address: at(9),
        connected: true,
        ping_pending_since: None,
        last_ok: MonoTime(1),
        last_opinions: MonoTime(1),
        sdown_since: None,
    };
    let peers = heard
        .iter()
        .map(|(node, _)| (NodeId(*node), Arc::new(peer(*node))));
    view.peers.store(Arc::new(peers.collect()));
    view
}

fn executor(view: &NodeView) -> Result<NodeId, ControlError> {
    super::executor(view, Some(ME), &name()).map_err(ControlError::from)
}

#[test]
fn the_sentinel_that_was_asked_executes_what_it_watches() {
    let view = view(state(&[1, 2, 3]), &[(2, 2), (3, 2)]);
    for leader in 1..=3 {
        let executor = super::executor(&view, Some(NodeId(leader)), &name());
        assert_eq!(executor, Ok(ME), "led by {leader}");
    }
}

#[test]
fn a_raft_leader_that_does_not_watch_names_the_watcher_that_sees_most() {
    assert_eq!(executor(&view(state(&[2, 3]), &[(2, 1), (3, 2)])), Ok(NodeId(3)));
    let blind = executor(&view(state(&[2, 3]), &[(2, 0), (3, 0)]));
    assert_eq!(blind, Err(ControlError::NoGoodReplica));
    let unknown = super::executor(&view(state(&[2]), &[(2, 1)]), None, &name());
    assert_eq!(unknown, Err(NoChoice::NoRaftLeader));
}

#[test]
fn while_nothing_may_be_done_the_answer_is_the_reason() {
    type Change = fn(&mut sentinel_core::replicated::Membership);
    let cases: [(Change, &str); 4] = [
        (|m| m.gid = 0, "not in a group"),
        (|m| m.settled = Default::default(), "not settled"),
        (
            |m| {
                m.suspended.insert(name(), 0xabc);
            },
            "group 0000000000000abc",
        ),
        (|m| m.dissolved = Some(0xabc), "dissolved"),
    ];
    for (change, text) in cases {
        let mut state = state(&[2]);
        change(Arc::make_mut(&mut state.membership));
        match executor(&view(state, &[(2, 1)])) {
            Err(ControlError::NoMajority(why)) => assert!(why.contains(text), "{why}"),
            other => panic!("{text}: {other:?}"),
        }
    }
}
