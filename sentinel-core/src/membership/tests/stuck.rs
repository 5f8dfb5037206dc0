//! Tests a cluster of four that never enabled failover, and whose connected majority cannot elect a Raft leader because a necessary
//! vote was lost with a disk (R7 in docs/dev/MEMBERSHIP.md).

use super::*;
use crate::membership::departure::STALEMATE_MS;

fn has_left(node: &Node) -> bool {
    let mut effects = node.effects.iter();
    effects.any(|effect| matches!(effect, Effect::Leave { .. }))
}

/// Nodes 3 and 4 are connected, node 8 is not, and there is no Raft leader. `change` edits node 3's statement.
fn leaderless(change: impl Fn(&mut Statement)) -> Node {
    let mut node = Node::leading(&[3, 4, 8]);
    let mut third = statement_of(3, 50);
    change(&mut third);
    node.connect(3, true, third);
    node.connect(4, true, statement_of(4, 50));
    let raft = RaftFacts {
        leads: false,
        raft_leader: None,
        ..node.core.raft().clone()
    };
    node.step(Input::Raft(Box::new(raft)));
    node
}

#[test]
fn a_member_leaves_after_a_minute() {
    let mut node = leaderless(|_| {});
    node.wait(STALEMATE_MS - 1_000, &[3, 4]);
    assert!(!has_left(&node));
    node.wait(2_000, &[3, 4]);
    assert!(has_left(&node));
}

#[test]
fn a_member_stays_if_failover_may_have_been_enabled() {
    let mut in_log = leaderless(|statement| statement.cluster.as_mut().unwrap().enable_in_log = true);
    in_log.wait(2 * STALEMATE_MS, &[3, 4]);
    assert!(!has_left(&in_log));
    let mut acts = leaderless(|statement| statement.masters.get_mut(&name()).unwrap().enabled = true);
    acts.wait(2 * STALEMATE_MS, &[3, 4]);
    assert!(!has_left(&acts));
}

#[test]
fn a_local_stall_restarts_the_wait() {
    let mut node = leaderless(|_| {});
    node.wait(1_000, &[3, 4]);
    node.now = node.now.plus(2 * STALEMATE_MS);
    node.wait(STALEMATE_MS / 2, &[3, 4]);
    assert!(!has_left(&node));
}

#[test]
fn a_minority_waits_for_the_others() {
    let mut node = leaderless(|_| {});
    node.step(Input::Disconnected(key(4)));
    node.wait(2 * STALEMATE_MS, &[3]);
    assert!(!has_left(&node));
}
