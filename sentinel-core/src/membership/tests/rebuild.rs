//! Tests that one of two voters rebuilds the cluster only if the other cannot do the same (R10 in docs/dev/MEMBERSHIP.md).

use super::*;
use crate::membership::GONE_MS;

/// The other voter, node 3, stays silent for longer than `GONE_MS`, while node 8 answers at its address.
fn after_silence(mut node: Node) -> Node {
    node.connect(8, true, statement_of(8, 0));
    node.step(Input::Dialled(at(26_383), Dialled::Key(key(8))));
    node.wait(GONE_MS + 5_000, &[8]);
    node
}

fn is_rebuilt(node: &Node) -> bool {
    let mut effects = node.effects.iter();
    effects.any(|effect| matches!(effect, Effect::Rebuild { .. }))
}

/// A former Raft leader that has lost its follower. Failover is enabled, so it does not leave the cluster as half-formed.
fn deposed() -> Node {
    let mut node = Node::leading(&[3]);
    let mut state = State::clone(&node.core.raft().state);
    Arc::make_mut(&mut state.membership).enabled.insert(name());
    let raft = RaftFacts {
        leads: false,
        raft_leader: None,
        enable_in_log: true,
        state: Arc::new(state),
        ..node.core.raft().clone()
    };
    node.step(Input::Raft(Box::new(raft)));
    node
}

#[test]
fn a_cluster_of_two_is_rebuilt_when_another_key_replaces_the_silent_voter() {
    assert!(is_rebuilt(&after_silence(deposed())));
}

#[test]
fn a_node_that_took_the_address_of_the_other_voter_does_not_rebuild() {
    let mut node = deposed();
    node.step(Input::Address(at(26_383)));
    node.wait(GONE_MS + 5_000, &[]);
    assert!(!is_rebuilt(&node));
}

#[test]
fn silence_does_not_count_without_a_shared_master() {
    let mut node = deposed();
    let mut state = State::clone(&node.core.raft().state);
    let elsewhere = Member {
        monitors: BTreeSet::from([MasterName::new("another").unwrap()]).into(),
        ..member(3)
    };
    state.members.insert(NodeId(3), elsewhere);
    let raft = RaftFacts {
        state: Arc::new(state),
        ..node.core.raft().clone()
    };
    node.step(Input::Raft(Box::new(raft)));
    assert!(!is_rebuilt(&after_silence(node)));
}

/// The servers refuse hellos, and an unknown sentinel answers at the address in the `peer` line.
#[test]
fn silence_does_not_count_while_hellos_are_refused() {
    let mut node = deposed();
    node.core.known.local.peers = vec![at(26_383)];
    node.core.known.configured_peers = BTreeSet::from([at(26_383)]);
    node.connect(8, true, statement_of(8, 0));
    node.step(Input::Dialled(at(26_383), Dialled::Key(key(8))));
    for _ in 0..(GONE_MS + 5_000) / TICK_MS {
        node.now = node.now.plus(TICK_MS);
        node.step(Input::Published(name(), Published::Refused("NOPERM".to_owned())));
        node.step(Input::Tick);
    }
    assert!(!is_rebuilt(&node));
    let refused = Reason::HelloRefused("NOPERM".to_owned());
    assert!(node.core.reasons().any(|(_, reason)| *reason == refused));
    node.wait(GONE_MS - 2_000, &[8]);
    assert!(!is_rebuilt(&node), "it was listened to for less than that");
    node.wait(4_000, &[8]);
    assert!(is_rebuilt(&node), "now it would have been heard");
}

/// When the servers become reachable again, a node receives its own hellos shortly before those of the other voter.
#[test]
fn silence_does_not_count_while_no_server_is_reachable() {
    let mut node = deposed();
    node.connect(8, true, statement_of(8, 0));
    node.step(Input::Dialled(at(26_383), Dialled::Key(key(8))));
    for _ in 0..(GONE_MS + 5_000) / TICK_MS {
        node.now = node.now.plus(TICK_MS);
        node.step(Input::Tick);
    }
    node.wait(1_000, &[8]);
    assert!(!is_rebuilt(&node));
    node.wait(1_000, &[3, 8]);
    node.wait(GONE_MS - 2_000, &[8]);
    assert!(!is_rebuilt(&node));
    node.wait(4_000, &[8]);
    assert!(is_rebuilt(&node));
}
