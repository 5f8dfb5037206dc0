//! R10: who makes a group of two anew must be sure that the other one cannot do the same.

use super::*;
use crate::membership::GONE_MS;

/// Number 3, the other voter, was not heard for long; number 8 answers where it was.
fn after_silence(mut node: Node) -> Node {
    node.meet(8, true, said(8, 0));
    node.tell(Input::Dialled(at(26_383), Dialled::Key(key(8))));
    node.wait(GONE_MS + 5_000, &[8]);
    node
}

fn is_made_anew(node: &Node) -> bool {
    let mut effects = node.effects.iter();
    effects.any(|effect| matches!(effect, Effect::Rebuild { .. }))
}

/// A raft_leader that has lost its follower, of a group that acts: it is not left as half-made.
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
    node.tell(Input::Raft(Box::new(raft)));
    node
}

#[test]
fn a_group_of_two_is_made_anew_when_another_answers_for_the_silent_one() {
    assert!(is_made_anew(&after_silence(deposed())));
}

#[test]
fn a_host_that_took_the_address_of_the_other_one_knows_nothing_of_its_data() {
    let mut node = deposed();
    node.tell(Input::Address(at(26_383)));
    node.wait(GONE_MS + 5_000, &[]);
    assert!(!is_made_anew(&node));
}

#[test]
fn silence_where_the_other_one_does_not_speak_says_nothing() {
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
    node.tell(Input::Raft(Box::new(raft)));
    assert!(!is_made_anew(&after_silence(node)));
}

/// The servers refuse hellos, and the file's peer lines are answered by strangers.
#[test]
fn silence_where_hellos_are_refused_says_nothing() {
    let mut node = deposed();
    node.core.known.local.peers = vec![at(26_383)];
    node.core.known.listed = BTreeSet::from([at(26_383)]);
    node.meet(8, true, said(8, 0));
    node.tell(Input::Dialled(at(26_383), Dialled::Key(key(8))));
    for _ in 0..(GONE_MS + 5_000) / TICK_MS {
        node.now = node.now.plus(TICK_MS);
        node.tell(Input::Published(name(), Published::Refused("NOPERM".to_owned())));
        node.tell(Input::Tick);
    }
    assert!(!is_made_anew(&node));
    let refused = Reason::HelloRefused("NOPERM".to_owned());
    assert!(node.core.reasons().any(|(_, reason)| *reason == refused));
    node.wait(GONE_MS - 2_000, &[8]);
    assert!(!is_made_anew(&node), "it was listened to for less than that");
    node.wait(4_000, &[8]);
    assert!(is_made_anew(&node), "now it would have been heard");
}

/// Who was as deaf as the other one hears itself a moment before it hears the other.
#[test]
fn silence_of_a_time_without_servers_says_nothing() {
    let mut node = deposed();
    node.meet(8, true, said(8, 0));
    node.tell(Input::Dialled(at(26_383), Dialled::Key(key(8))));
    for _ in 0..(GONE_MS + 5_000) / TICK_MS {
        node.now = node.now.plus(TICK_MS);
        node.tell(Input::Tick);
    }
    node.wait(1_000, &[8]);
    assert!(!is_made_anew(&node));
    node.wait(1_000, &[3, 8]);
    node.wait(GONE_MS - 2_000, &[8]);
    assert!(!is_made_anew(&node));
    node.wait(4_000, &[8]);
    assert!(is_made_anew(&node));
}
