//! Tests the handling of a learner that has no member record.
//!
//! If two newcomers have records when the first becomes a learner, applying that configuration deletes the second one's record. The
//! second can still become a learner, because the applied state may lag behind Raft's status.

use super::*;

/// A Raft leader and its next status, in which node 8 is a learner without a record and the log is applied up to `applied`.
fn leading_with_orphan(applied: u64) -> (Node, RaftFacts) {
    let mut node = Node::leading(&[3]);
    node.connect(3, true, statement_of(3, 50));
    let mut raft = node.core.raft().clone();
    let mut state = State::clone(&raft.state);
    state.last_applied = applied;
    raft.state = Arc::new(state);
    raft.config.learners.insert(NodeId(8));
    raft.config.index = 12;
    (raft.last_entry, raft.committed) = ((1, 12), 12);
    (node, raft)
}

fn has(node: &Node, wanted: impl Fn(&Effect) -> bool) -> bool {
    node.effects.iter().any(wanted)
}

#[test]
fn the_record_of_a_connected_learner_is_proposed_again() {
    let (mut node, raft) = leading_with_orphan(12);
    node.connect(8, true, statement_of(8, 50));
    node.step(Input::Raft(Box::new(raft)));
    node.step(Input::Proposed(Topic::Admit(NodeId(8)), true));
    node.wait(400, &[8]);
    let proposed = node
        .effects
        .iter()
        .filter(|e| matches!(e, Effect::Propose(Topic::Admit(NodeId(8)), _)));
    assert_eq!(proposed.count(), 2, "as a newcomer, and again");
}

#[test]
fn a_disconnected_learner_without_a_record_is_removed() {
    let (mut node, raft) = leading_with_orphan(12);
    node.step(Input::Raft(Box::new(raft)));
    node.wait(400, &[]);
    let removed = Effect::Change(ConfigChange::RemoveLearner(NodeId(8)), 12);
    assert!(has(&node, |e| *e == removed));
}

#[test]
fn nothing_changes_before_the_current_configuration_is_applied() {
    let (mut node, raft) = leading_with_orphan(11);
    node.step(Input::Raft(Box::new(raft)));
    node.connect(9, true, statement_of(9, 50));
    node.wait(400, &[]);
    assert!(!has(&node, |e| matches!(
        e,
        Effect::Change(..) | Effect::Propose(Topic::Admit(_), _)
    )));
}
