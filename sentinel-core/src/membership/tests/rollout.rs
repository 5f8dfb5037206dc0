//! Tests whom a sentinel trusts when a rollout on empty directories has changed its password.

use super::*;

/// Whether node 5 trusts node 7 of this cluster, which it hears but which cannot prove its password. Node 5's log names `members`.
fn trusts(members: &[u8], cluster_id: u64) -> bool {
    let mut state = bootstrapped(&settings(2), 50, NodeId(1), &member(1));
    state.log_version = LOG_VERSION;
    state
        .members
        .extend(members.iter().map(|n| (NodeId(u64::from(*n)), member(*n))));
    let raft = RaftFacts {
        raft_id: NodeId(5),
        cluster_id: 50,
        rank: 50,
        has_log: true,
        state: Arc::new(state),
        ..RaftFacts::default()
    };
    let mut node = Node::of(raft, false);
    node.core.known.local.with_password.insert(name());
    let mut statement = statement_of(7, cluster_id);
    statement.cluster.as_mut().unwrap().enable_in_log = true;
    node.connect(7, false, statement);
    node.step(Input::Hello(name(), hello(7, cluster_id)));
    node.core
        .known
        .trusted(node.now)
        .any(|(found, _)| found == key(7))
}

#[test]
fn a_hello_suffices_until_the_log_has_the_own_admission() {
    assert!(trusts(&[], 50));
    assert!(!trusts(&[], 60));
    assert!(!trusts(&[5], 50));
}
