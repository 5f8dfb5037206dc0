use super::super::apply::apply;
use super::super::command::Outcome;
use super::*;
use crate::fixture::{at, name, options, three_nodes};

fn id(byte: u8) -> SentinelId {
    SentinelId::from_bytes([byte; 20])
}

fn expected(port: u16, myid: Option<u8>) -> Expected {
    Expected {
        master: name(),
        myid: myid.map(id),
        address: at(port),
    }
}

fn done(state: &mut State, command: &Command) {
    let index = state.last_applied + 1;
    assert_eq!(apply(state, index, command).0, Outcome::Done, "{command:?}");
}

fn refused(state: &mut State, command: &Command, why: Rejection) {
    let (before, index) = (state.clone(), state.last_applied + 1);
    assert_eq!(apply(state, index, command), (Outcome::Rejected(why), Vec::new()));
    assert_eq!(state.membership, before.membership);
}

#[test]
fn enabling_failover_is_permanent_and_prevents_dissolving() {
    let mut state = three_nodes(options());
    state.membership = Arc::default();
    refused(
        &mut state,
        &Command::Suspend {
            master: name(),
            other: 9.into(),
        },
        Rejection::NotEnabled,
    );
    done(&mut state, &Command::EnableFailover { master: name() });
    refused(
        &mut state,
        &Command::Dissolve { into: 9 },
        Rejection::FailoverEnabled,
    );
    assert!(!state.may_act(&name()), "a lone node never acts");
    membership_mut(&mut state).cluster_id = 7;
    assert!(state.may_act(&name()));
    done(
        &mut state,
        &Command::Suspend {
            master: name(),
            other: 9.into(),
        },
    );
    assert!(!state.may_act(&name()));
    done(&mut state, &Command::Resume { master: name() });
    assert!(state.may_act(&name()));
    membership_mut(&mut state).predecessors.push(9);
    let index = state.last_applied + 1;
    let (outcome, _) = apply(
        &mut state,
        index,
        &Command::Suspend {
            master: name(),
            other: 9.into(),
        },
    );
    assert!(matches!(outcome, Outcome::Rejected(Rejection::Stale(_))));
}

#[test]
fn nothing_is_applied_after_dissolve() {
    let mut state = three_nodes(options());
    state.membership = Arc::default();
    done(&mut state, &Command::Dissolve { into: 9 });
    refused(
        &mut state,
        &Command::EnableFailover { master: name() },
        Rejection::Dissolved,
    );
    refused(
        &mut state,
        &Command::Remove { master: name() },
        Rejection::Dissolved,
    );
    assert!(apply_raft_config(&mut state, &BTreeSet::from([NodeId(1)]), &BTreeSet::new()).is_empty());
    assert_eq!(state.members.len(), 3);
}

#[test]
fn an_expected_sentinel_is_counted_once_until_it_joins() {
    let mut state = three_nodes(options());
    let lines = vec![
        expected(1, None),
        expected(1, Some(9)),
        expected(26_379, None),
        expected(2, Some(2)),
    ];
    done(&mut state, &Command::Expect { sentinels: lines });
    let left: Vec<_> = state.membership.expected.iter().cloned().collect();
    assert_eq!(left, [expected(1, None)], "members and repeats are left out");
    done(
        &mut state,
        &Command::Expect {
            sentinels: vec![expected(3, Some(9))],
        },
    );
    let member = Member::without_key(id(9), at(4));
    done(
        &mut state,
        &Command::Admit {
            node: NodeId(9),
            member: Box::new(member),
        },
    );
    assert_eq!(state.membership.expected.len(), 1, "by id");
    done(
        &mut state,
        &Command::Unexpect {
            myid: None,
            address: at(1),
        },
    );
    assert!(state.membership.expected.is_empty());
}

#[test]
fn a_member_outside_the_raft_configuration_is_removed() {
    let mut state = three_nodes(options());
    let nodes = |ids: &[u64]| ids.iter().map(|id| NodeId(*id)).collect::<BTreeSet<_>>();
    let gone = apply_raft_config(&mut state, &nodes(&[1]), &nodes(&[2]));
    assert!(matches!(gone.as_slice(), [Change::MemberGone(NodeId(3), _)]));
    apply_raft_config(&mut state, &nodes(&[1, 2]), &nodes(&[]));
    apply_raft_config(&mut state, &nodes(&[1]), &nodes(&[]));
    assert_eq!(
        state.membership.voter_history,
        [nodes(&[1]), nodes(&[1, 2])],
        "each once"
    );
    assert_eq!(state.members.keys().copied().collect::<Vec<_>>(), [NodeId(1)]);
}

#[test]
fn the_list_of_banned_keys_is_bounded() {
    let mut state = three_nodes(options());
    for byte in 0..=u8::try_from(MAX_BANNED_KEYS).unwrap() {
        let mut key = [byte; 32];
        key[31] = 1;
        done(
            &mut state,
            &Command::BanKey {
                node: NodeId(100),
                key: PublicKey(key),
            },
        );
    }
    assert_eq!(state.membership.banned_keys.len(), MAX_BANNED_KEYS);
    assert_eq!(state.membership.banned_keys.front().unwrap().0[0], 1);
}

#[test]
fn a_claim_moves_the_address_only_before_failover_is_enabled() {
    let claim = |expected: u16, config_epoch| Command::CorrectAddress {
        master: name(),
        address: at(6380),
        expected: at(expected),
        config_epoch,
    };
    let mut state = three_nodes(options());
    refused(&mut state, &claim(6379, 0), Rejection::FailoverEnabled);
    membership_mut(&mut state).enabled = Default::default();
    refused(
        &mut state,
        &claim(6379, 1),
        Rejection::Stale("config epoch is 0".to_owned()),
    );
    done(&mut state, &claim(6379, 0));
    let group = &state.groups[&name()];
    assert_eq!((&group.address, group.config_epoch), (&at(6380), 1));
    assert_eq!(group.replicas.keys().map(|r| r.port).collect::<Vec<_>>(), [6381]);
    refused(
        &mut state,
        &claim(6379, 1),
        Rejection::Stale("the committed master is 127.0.0.1:6380".to_owned()),
    );
}
