use std::sync::Arc;

use sentinel_core::commit::{Command, Expected, GroupOptions, Outcome, State, apply};
use sentinel_proto::{MasterName, WallTime};

use super::*;
use crate::config::StaleReads;
use crate::views::view::NodeView;

fn at(port: u16) -> HostPort {
    HostPort::new("127.0.0.1", port)
}

fn id(n: u8) -> SentinelId {
    SentinelId::from_bytes([n; 20])
}

fn name(text: &str) -> MasterName {
    MasterName::new(text).unwrap()
}

/// Sentinels 1 to 3 monitor `m`, and 3 and 4 monitor `other`. Two more are expected for `m`: one by ID, one only by address.
fn state() -> State {
    let mut state = State::default();
    let mut index = 0;
    let mut commands = Vec::new();
    for text in ["m", "other"] {
        commands.push(Command::Monitor {
            master: name(text),
            address: at(6379),
            options: GroupOptions::with_quorum(2),
            at: WallTime(1),
        });
    }
    for (n, monitors) in [
        (1u8, &["m"][..]),
        (2, &["m"]),
        (3, &["m", "other"]),
        (4, &["other"]),
    ] {
        let mut member = Member::without_key(id(n), at(n.into()));
        member.monitors_all = false;
        member.monitors = Arc::new(monitors.iter().map(|text| name(text)).collect());
        commands.push(Command::Admit {
            node: NodeId(n.into()),
            member: Box::new(member),
        });
    }
    let expected = |myid, port| Expected {
        master: name("m"),
        myid,
        address: at(port),
    };
    commands.push(Command::Expect {
        sentinels: vec![expected(Some(id(9)), 9), expected(None, 10)],
    });
    for command in commands {
        index += 1;
        assert_eq!(apply(&mut state, index, &command).0, Outcome::Done);
    }
    std::sync::Arc::make_mut(&mut state.membership).cluster_id = 1;
    state
}

fn view(state: State) -> NodeView {
    NodeView::new(NodeId(1), id(1), std::sync::Arc::new(state))
}

fn reader(view: &NodeView) -> Reader<'_> {
    Reader::new(view, MonoTime(5_000), StaleReads::Auto)
}

#[test]
fn monitoring_members_and_sentinels_expected_by_id_are_listed() {
    let view = view(state());
    let reader = reader(&view);
    let group = reader.group("m").unwrap();
    assert_eq!(reader.other_sentinels(group), 3);
    assert_eq!(reader.usable_sentinels(group), 3, "who is expected is not there");
    let listed = reader.sentinels(group);
    let names: Vec<&str> = listed.iter().map(|s| s.summary.name.as_str()).collect();
    assert_eq!(names, [id(2), id(3), id(9)].map(|id| id.to_string()));
    assert_eq!(listed[2].summary.s_down_ms, Some(5_000));
    assert!(listed[2].summary.flags.disconnected);
}

#[test]
fn a_master_that_is_not_monitored_here_is_answered_but_not_listed() {
    let view = view(state());
    let reader = reader(&view);
    let listed: Vec<&str> = reader
        .monitored_groups()
        .map(|group| group.name.as_str())
        .collect();
    assert_eq!(listed, ["m"]);
    let other = reader.group("other").unwrap();
    assert_eq!(reader.other_sentinels(other), 2);
    assert_eq!(reader.usable_sentinels(other), 2);
    assert_eq!(reader.master(other).num_other_sentinels, 2);
    assert!(!reader.may_serve_address(other), "there is no majority");
}

#[test]
fn each_connected_sentinel_is_listed_once() {
    let mut unjoined = state();
    unjoined.membership = std::sync::Arc::default();
    unjoined.members.retain(|node, _| *node == NodeId(1));
    let view = view(unjoined);
    let meet = |ids: &[u8]| {
        let met = ids.iter().map(|n| (id(*n), at((*n).into()))).collect();
        view.unjoined_peers
            .store(std::sync::Arc::new([(name("m"), met)].into()));
    };
    meet(&[7]);
    {
        let reader = reader(&view);
        let (m, other) = (reader.group("m").unwrap(), reader.group("other").unwrap());
        assert_eq!((reader.other_sentinels(m), reader.other_sentinels(other)), (1, 0));
        let listed = reader.sentinels(m);
        assert_eq!(listed[0].summary.run_id, id(7).to_string());
        assert!(!listed[0].summary.flags.disconnected && listed[0].summary.s_down_ms.is_none());
        assert_eq!(reader.monitored_groups().count(), 2);
        assert!(reader.may_serve_address(m), "its own settings are its word");
    }
    // In a cluster, non-members are listed too, without duplicates: 2 is also a member, and 9 is also expected.
    view.state.store(std::sync::Arc::new(state()));
    meet(&[2, 7, 9]);
    let reader = reader(&view);
    let m = reader.group("m").unwrap();
    let listed = reader.sentinels(m);
    let names: Vec<&str> = listed.iter().map(|s| s.summary.name.as_str()).collect();
    assert_eq!(names, [id(2), id(3), id(7), id(9)].map(|id| id.to_string()));
    assert!(!listed[3].summary.flags.disconnected, "expected, and there");
    assert_eq!(reader.usable_sentinels(m), 5);
}
