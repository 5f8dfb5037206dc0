//! Tests the conditions for an automatic recovery.

use sentinel_proto::peer::Support;

use super::*;

/// Whether node 5 recovers without nodes 3 and 4, when only node 1 supports it.
fn recovers(supporter: Member, old_voters: Option<&[u64]>, voters: &[u64]) -> bool {
    recovers_with([supporter, member(3), member(4)], old_voters, voters)
}

fn recovers_with(
    [supporter, third, fourth]: [Member; 3],
    old_voters: Option<&[u64]>,
    voters: &[u64],
) -> bool {
    let ids = |nodes: &[u64]| nodes.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
    let mut raft = Node::leading(&[3, 4]).core.raft().clone();
    let statement = Statement {
        myid: supporter.myid.clone(),
        ..statement_of(1, 50)
    };
    let state = Arc::make_mut(&mut raft.state);
    state.log_version = LOG_VERSION;
    (state.members).extend([(NodeId(1), supporter), (NodeId(3), third), (NodeId(4), fourth)]);
    (raft.leads, raft.raft_leader, raft.enable_in_log) = (false, None, true);
    (raft.config.old, raft.config.new) = (old_voters.map(ids), ids(voters));
    raft.config.learners = &ids(&[1]) - &ids(voters);
    let mut node = Node::of(raft, false);
    node.connect(1, true, statement);
    for _ in 0..15 {
        node.step(Input::Supported(
            key(1),
            Support {
                cluster_id: 50,
                is_veto: false,
            },
        ));
        node.wait(1_000, &[]);
    }
    node.effects.iter().any(|effect| {
        matches!(
            effect,
            Effect::Rebuild {
                cause: RebuildCause::Automatic,
                ..
            }
        )
    })
}

fn replacements_of_node_4() -> [Member; 2] {
    [
        Member {
            address: member(4).address,
            ..member(1)
        },
        Member {
            myid: id(4),
            ..member(1)
        },
    ]
}

#[test]
fn a_replacement_takes_the_lost_seat_as_a_learner_and_during_its_promotion() {
    for replacement in replacements_of_node_4() {
        assert!(recovers(replacement.clone(), None, &[3, 4, 5]));
        assert!(recovers(replacement, Some(&[3, 4, 5]), &[1, 3, 5]));
    }
}

#[test]
fn a_voter_or_an_additional_learner_takes_no_other_seat() {
    assert!(!recovers(member(1), None, &[3, 4, 5]));
    for voter in replacements_of_node_4() {
        assert!(!recovers(voter, None, &[1, 3, 4, 5]));
    }
}

#[test]
fn a_newcomer_takes_the_seat_of_the_only_sentinel_on_its_host() {
    let on_host = |host: &str, n: u8| Member {
        address: HostPort::new(host, 26_380 + u16::from(n)),
        ..member(n)
    };
    for (newcomer, third, expected) in [("a", "b", true), ("c", "b", false), ("a", "a", false)] {
        let members = [(1, newcomer), (3, third), (4, "a")].map(|(n, host)| on_host(host, n));
        assert_eq!(recovers_with(members, None, &[3, 4, 5]), expected);
    }
}

/// A survivor recovers only while it receives its own hellos.
#[test]
fn a_follower_publishes_hellos_once_its_raft_leader_has_no_majority() {
    for is_leader in [true, false] {
        let mut raft = Node::leading(&[1, 2, 3, 4]).core.raft().clone();
        (raft.leads, raft.raft_leader, raft.enable_in_log) = (false, Some(NodeId(1)), true);
        Arc::make_mut(&mut Arc::make_mut(&mut raft.state).membership).enabled =
            [name()].into_iter().collect();
        let (mut node, mut statement) = (Node::of(raft, false), statement_of(1, 50));
        statement.cluster.as_mut().unwrap().is_leader = is_leader;
        node.connect(1, true, statement);
        node.wait(6_000, &[]);
        let publishes = node
            .effects
            .iter()
            .any(|effect| matches!(effect, Effect::Publish { .. }));
        assert_eq!(publishes, !is_leader);
        assert_eq!(node.core.snapshot(node.now).has_lost_majority, !is_leader);
    }
}
