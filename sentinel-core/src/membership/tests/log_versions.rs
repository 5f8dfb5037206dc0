//! Tests that a new log version is used only once all members support it.

use sentinel_proto::peer::{ATTRIBUTION_SINCE, POSITIONS_SINCE};

use super::*;

fn proposes(node: &Node) -> bool {
    let mut effects = node.effects.iter();
    effects.any(|effect| matches!(effect, Effect::Propose(Topic::RaiseLogVersion, _)))
}

fn of_version(version: u32, statement: Statement) -> Statement {
    Statement { version, ..statement }
}

#[test]
fn an_unreachable_or_older_member_blocks_a_new_version() {
    let mut node = Node::leading(&[6, 7]);
    node.connect(6, true, statement_of(6, 50));
    node.wait(1_000, &[6]);
    assert!(!proposes(&node), "number 7 is away");
    node.connect(7, true, of_version(ATTRIBUTION_SINCE - 1, statement_of(7, 50)));
    node.wait(1_000, &[6, 7]);
    assert!(!proposes(&node), "number 7 does not know it");
    node.step(Input::Disconnected(key(7)));
    node.connect(7, true, statement_of(7, 50));
    node.wait(400, &[6, 7]);
    assert!(proposes(&node));
}

#[test]
fn the_version_rises_when_the_last_member_is_upgraded() {
    let mut node = Node::leading(&[6]);
    let mut state = State::clone(&node.core.raft().state);
    state.log_version = ATTRIBUTION_SINCE;
    let raft = RaftFacts {
        state: Arc::new(state),
        ..node.core.raft().clone()
    };
    node.step(Input::Raft(Box::new(raft)));
    node.connect(6, true, of_version(POSITIONS_SINCE - 1, statement_of(6, 50)));
    node.wait(1_000, &[6]);
    assert!(!proposes(&node), "number 6 could not read it");
    node.step(Input::Disconnected(key(6)));
    node.connect(6, true, of_version(POSITIONS_SINCE, statement_of(6, 50)));
    node.wait(400, &[6]);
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
    assert_eq!(begins_with(POSITIONS_SINCE), Some(POSITIONS_SINCE));
    assert_eq!(begins_with(POSITIONS_SINCE - 1), Some(ATTRIBUTION_SINCE));
    assert_eq!(begins_with(ATTRIBUTION_SINCE), Some(ATTRIBUTION_SINCE));
    assert_eq!(begins_with(ATTRIBUTION_SINCE - 1), Some(0));
}

#[test]
fn a_node_that_cannot_read_the_log_is_not_admitted() {
    let mut node = Node::leading(&[]);
    let mut state = State::clone(&node.core.raft().state);
    state.log_version = ATTRIBUTION_SINCE;
    let raft = RaftFacts {
        state: Arc::new(state),
        ..node.core.raft().clone()
    };
    node.step(Input::Raft(Box::new(raft)));
    let is_let_in = |node: &mut Node, version| {
        node.effects.clear();
        node.answer_to(7);
        node.connect(7, true, of_version(version, statement_of(7, 50)));
        node.wait(2_000, &[7]);
        let mut effects = node.effects.iter();
        effects.any(|effect| matches!(effect, Effect::Propose(Topic::Admit(NodeId(7)), _)))
    };
    node.connect(7, true, of_version(ATTRIBUTION_SINCE - 1, statement_of(7, 0)));
    assert!(!is_let_in(&mut node, ATTRIBUTION_SINCE - 1));
    assert!(is_let_in(&mut node, ATTRIBUTION_SINCE));
}
