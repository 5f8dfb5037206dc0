//! Tests which sentinel leads a requested failover, and when the request is refused.

use std::sync::Arc;

use sentinel_proto::peer::Opinion;
use sentinel_proto::{EvidenceClass, SentinelId};

use super::*;
use crate::commit::{GroupOptions, Member, Membership, Outcome, apply};
use crate::decide::groups::{GroupsEffect, GroupsInput};
use crate::engine::Engine;
use crate::operation::FailoverPreview;
use crate::time::MonoTime;

const ME: NodeId = NodeId(1);

fn at(port: u16) -> HostPort {
    HostPort::new("127.0.0.1", port)
}

fn name() -> MasterName {
    MasterName::new("m").unwrap()
}

/// A cluster of three with failover enabled, in which only the listed nodes monitor the master.
fn state(monitors: &[u64]) -> State {
    let mut state = State::default();
    let monitor = Command::Monitor {
        master: name(),
        address: at(6379),
        options: GroupOptions::with_quorum(2),
        at: WallTime(1),
    };
    assert_eq!(apply(&mut state, 1, &monitor).0, Outcome::Done);
    for n in 1..=3u8 {
        let mut member = Member::without_key(SentinelId::from_bytes([n; 20]), at(n.into()));
        member.monitors_all = monitors.contains(&n.into());
        state.members.insert(NodeId(n.into()), member);
    }
    let membership = Arc::make_mut(&mut state.membership);
    (membership.cluster_id, membership.enabled) = (1, std::iter::once(name()).collect());
    state
}

/// A node that has heard how many replicas each of the others could promote, and is connected to them.
fn core(state: State, raft_leader: Option<u64>, heard: &[(u64, u32)]) -> Engine {
    let opinion = |promotable_replicas| Opinion {
        master: name(),
        address: at(6379),
        config_epoch: 0,
        down: false,
        class: EvidenceClass::Alive,
        class_age_ms: 0,
        refused_count: 0,
        silent_ms: None,
        promotable_replicas,
        flags: Default::default(),
    };
    let raft = GroupsInput::Raft {
        raft_leader: raft_leader.map(NodeId),
        has_majority: true,
    };
    let peers = GroupsInput::Peers(heard.iter().map(|(node, _)| NodeId(*node)).collect());
    let opinions = heard
        .iter()
        .map(|(node, count)| GroupsInput::Opinions(NodeId(*node), vec![opinion(*count)]));
    let mut core = Engine::new(ME, Arc::new(state), MonoTime(1));
    for input in [raft, peers].into_iter().chain(opinions) {
        core.step(MonoTime(1), WallTime(1), input, &mut Vec::new());
    }
    core
}

/// Requests a failover, and returns the immediate reply.
fn ask(mut core: Engine, target: Option<HostPort>) -> Result<FailoverPreview, NoChoice> {
    let requested = FailoverRequest {
        master: name(),
        target,
        accept_loss: false,
    };
    let mut effects = Vec::new();
    core.step(
        MonoTime(2),
        WallTime(2),
        GroupsInput::Ask { number: 1, requested },
        &mut effects,
    );
    let answer = |effect| match effect {
        GroupsEffect::Answer { answer, .. } => Some(answer),
        _ => None,
    };
    effects.into_iter().find_map(answer).unwrap()
}

#[test]
fn the_receiving_sentinel_leads_if_it_monitors_the_master() {
    for raft_leader in 1..=3 {
        let core = core(state(&[1, 2, 3]), Some(raft_leader), &[(2, 2), (3, 2)]);
        assert_eq!(
            failover_leader_for(&core.core, &name()),
            Ok(ME),
            "led by {raft_leader}"
        );
    }
}

#[test]
fn a_non_monitoring_raft_leader_picks_the_sentinel_that_sees_most_replicas() {
    let leading = |heard| core(state(&[2, 3]), Some(1), heard);
    let left_to_3 = FailoverPreview {
        failover_leader: NodeId(3),
        target: None,
    };
    assert_eq!(ask(leading(&[(2, 1), (3, 2)]), None), Ok(left_to_3));
    assert_eq!(
        ask(leading(&[(2, 1), (3, 2)]), Some(at(6380))),
        Err(NoChoice::NotMonitored)
    );
    assert_eq!(
        ask(leading(&[(2, 0), (3, 0)]), None),
        Err(NoChoice::NoGoodReplica)
    );
    assert_eq!(
        ask(core(state(&[2]), None, &[(2, 1)]), None),
        Err(NoChoice::NoRaftLeader)
    );
}

#[test]
fn the_reply_explains_why_failover_is_disabled() {
    type Change = fn(&mut Membership);
    let cases: [(Change, &str); 4] = [
        (|m| m.cluster_id = 0, "not joined"),
        (|m| m.enabled = Default::default(), "not enabled"),
        (
            |m| {
                m.suspended.insert(name(), 0xabc.into());
            },
            "cluster 0000000000000abc",
        ),
        (|m| m.dissolved = Some(0xabc), "dissolved"),
    ];
    for (change, text) in cases {
        let mut state = state(&[2]);
        change(Arc::make_mut(&mut state.membership));
        match check(&state, &name()) {
            Err(why @ NoChoice::DisabledReason(_)) => assert!(why.to_string().contains(text), "{why}"),
            other => panic!("{text}: {other:?}"),
        }
    }
}
