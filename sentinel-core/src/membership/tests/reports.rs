//! Tests that the Raft leader acts on other members' reports as on its own observations (R4, R6 and R8 in docs/dev/MEMBERSHIP.md).

use sentinel_proto::peer::KnownCluster;

use super::*;

/// The statement of node 3, a member of cluster 50, when it is connected to the cluster `cluster_id`.
fn seeing_cluster(cluster_id: u64, enabled: bool) -> Statement {
    let mut statement = statement_of(3, 50);
    if let Some(group) = &mut statement.cluster {
        group.known_clusters = vec![KnownCluster {
            rank: cluster_id,
            cluster_id,
            masters: BTreeMap::from([(name(), enabled)]),
            joinable: true,
        }];
    }
    statement
}

fn proposes(node: &Node, topic: &Topic) -> bool {
    let mut effects = node.effects.iter();
    effects.any(|effect| matches!(effect, Effect::Propose(t, _) if t == topic))
}

fn enable_failover(node: &mut Node) {
    let mut state = State::clone(&node.core.raft().state);
    apply(&mut state, 10, &Command::EnableFailover { master: name() });
    let raft = RaftFacts {
        state: Arc::new(state),
        enable_in_log: true,
        ..node.core.raft().clone()
    };
    node.step(Input::Raft(Box::new(raft)));
}

#[test]
fn the_leader_yields_to_a_cluster_that_only_another_member_sees() {
    let mut node = Node::leading(&[3]);
    node.connect(3, true, seeing_cluster(40, false));
    assert!(proposes(&node, &Topic::Dissolve), "40 goes before 50");
    let mut node = Node::leading(&[3]);
    node.connect(3, true, seeing_cluster(60, false));
    node.wait(1_000, &[]);
    assert!(!proposes(&node, &Topic::Dissolve));
    node.connect(3, true, seeing_cluster(60, true));
    assert!(proposes(&node, &Topic::Dissolve), "it has settled");

    let mut node = Node::leading(&[3]);
    enable_failover(&mut node);
    node.connect(3, true, seeing_cluster(40, true));
    assert!(proposes(&node, &Topic::Suspend(name())));
}

#[test]
fn the_leader_does_not_yield_to_a_cluster_that_no_member_could_join() {
    let mut statement = seeing_cluster(40, false);
    if let Some(group) = &mut statement.cluster {
        group.known_clusters[0].joinable = false;
    }
    let mut node = Node::leading(&[3]);
    node.connect(3, true, statement);
    node.wait(1_000, &[]);
    assert!(!proposes(&node, &Topic::Dissolve));
}

#[test]
fn enabling_failover_waits_for_the_files_of_members() {
    let mut node = Node::leading(&[3]);
    let unread = Statement {
        config_applied: false,
        ..statement_of(3, 50)
    };
    node.connect(3, true, unread);
    node.wait(10_000, &[]);
    assert!(!proposes(&node, &Topic::EnableFailover(name())));
    let reasons: Vec<String> = node.core.reasons().map(|(_, why)| why.to_string()).collect();
    assert!(
        reasons.iter().any(|why| why.contains("127.0.0.1:26383")),
        "{reasons:?}"
    );
    node.connect(3, true, statement_of(3, 50));
    node.wait(400, &[]);
    assert!(proposes(&node, &Topic::EnableFailover(name())));
}

#[test]
fn enabling_failover_waits_for_the_file_of_a_long_absent_member() {
    let mut node = Node::leading(&[3]);
    node.wait(70_000, &[]);
    let unread = Statement {
        config_applied: false,
        ..statement_of(3, 50)
    };
    node.connect(3, true, unread);
    node.wait(10_000, &[]);
    assert!(!proposes(&node, &Topic::EnableFailover(name())));
    node.wait(60_000, &[]);
    assert!(
        proposes(&node, &Topic::EnableFailover(name())),
        "it does not come within a minute"
    );
}

#[test]
fn enabling_failover_waits_for_expected_sentinels_if_there_are_two_masters() {
    let mut node = Node::leading(&[3]);
    let expect = Command::Expect {
        sentinels: vec![crate::commit::Expected {
            master: name(),
            myid: None,
            address: at(26_399),
        }],
    };
    let mut state = State::clone(&node.core.raft().state);
    apply(&mut state, 10, &expect);
    let raft = RaftFacts {
        state: Arc::new(state),
        ..node.core.raft().clone()
    };
    node.step(Input::Raft(Box::new(raft)));
    let masters = BTreeSet::from([at(6379), at(6380)]);
    node.step(Input::Masters(BTreeMap::from([(
        name(),
        Vec::from_iter(masters),
    )])));
    node.connect(3, true, statement_of(3, 50));
    node.wait(50_000, &[]);
    assert!(!proposes(&node, &Topic::EnableFailover(name())));
    let rival = |(_, why): (_, &Reason)| matches!(why, Reason::Rival { rival, .. } if *rival == at(6380));
    assert!(node.core.reasons().any(rival));
    node.wait(20_000, &[]);
    assert!(
        proposes(&node, &Topic::EnableFailover(name())),
        "it does not come within a minute"
    );
}
