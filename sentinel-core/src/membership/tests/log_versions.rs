//! Tests that a new log version is used only once all members support it.

use super::*;

const PREVIOUS: u32 = LOG_VERSION - 1;

fn proposes(node: &Node) -> bool {
    let mut effects = node.effects.iter();
    effects.any(|effect| matches!(effect, Effect::Propose(Topic::RaiseLogVersion, _)))
}

fn of_version(version: u32, statement: Statement) -> Statement {
    Statement { version, ..statement }
}

fn leading_at(version: u32, others: &[u8]) -> Node {
    let mut node = Node::leading(others);
    let mut state = State::clone(&node.core.raft().state);
    state.log_version = version;
    let raft = RaftFacts {
        state: Arc::new(state),
        ..node.core.raft().clone()
    };
    node.step(Input::Raft(Box::new(raft)));
    node
}

#[test]
fn the_version_rises_when_the_last_member_is_upgraded() {
    let mut node = leading_at(PREVIOUS, &[6, 7]);
    node.connect(6, true, statement_of(6, 50));
    node.wait(1_000, &[6]);
    assert!(!proposes(&node), "number 7 is away");
    node.connect(7, true, of_version(PREVIOUS, statement_of(7, 50)));
    node.wait(1_000, &[6, 7]);
    assert!(!proposes(&node), "number 7 does not know it");
    node.step(Input::Disconnected(key(7)));
    node.connect(7, true, statement_of(7, 50));
    node.wait(400, &[6, 7]);
    assert!(proposes(&node));
}

#[test]
fn a_new_cluster_starts_with_the_version_that_all_peers_support() {
    let begins_with = |version| {
        let mut node = Node::unjoined(2, false);
        node.connect(7, true, of_version(version, statement_of(7, 0)));
        node.wait(1_400, &[]);
        node.effects.iter().find_map(|effect| match effect {
            Effect::Bootstrap { base, .. } => Some(base.log_version),
            _ => None,
        })
    };
    assert_eq!(begins_with(PREVIOUS), Some(PREVIOUS));
    assert_eq!(begins_with(LOG_VERSION), Some(LOG_VERSION));
    assert_eq!(begins_with(LOG_VERSION + 1), Some(LOG_VERSION));
}

#[test]
fn a_node_that_cannot_read_the_log_is_not_admitted() {
    let mut node = leading_at(LOG_VERSION, &[]);
    let is_let_in = |node: &mut Node, version| {
        node.effects.clear();
        node.answer_to(7);
        node.connect(7, true, of_version(version, statement_of(7, 50)));
        node.wait(2_000, &[7]);
        let mut effects = node.effects.iter();
        effects.any(|effect| matches!(effect, Effect::Propose(Topic::Admit(NodeId(7)), _)))
    };
    node.connect(7, true, of_version(PREVIOUS, statement_of(7, 0)));
    assert!(!is_let_in(&mut node, PREVIOUS));
    assert!(is_let_in(&mut node, LOG_VERSION));
}
