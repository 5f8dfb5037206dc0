//! Tests that a failover opens only where failover is enabled, and that only the members that monitor a master count.

use super::*;
use crate::commit::Group;
use crate::commit::disabled::DisabledReason;
use crate::commit::payload::OpenFailover;
use crate::commit::{Membership, Outcome, PlanCause, Rejection};
use crate::fixture::{every_membership, monitored_by};

const EVERY_SET: [&[u64]; 8] = [&[], &[1], &[2], &[3], &[1, 2], &[1, 3], &[2, 3], &[1, 2, 3]];

impl World {
    fn adopt(&mut self) {
        self.input(GroupsInput::State(Arc::new(self.state.clone())));
    }

    /// The master is down for this node, if it probes it, and for both others.
    fn everybody_sees_it_down(&mut self) {
        self.adopt();
        if self.core.groups()[&name()].instances.get(&at(6379)).is_some() {
            self.see_master_down();
        }
        self.hear(2, |_| {});
        self.hear(3, |_| {});
        self.pass(200);
    }

    fn forget_instances(&mut self) {
        for port in [6379, 6380, 6381] {
            self.input(GroupsInput::InstanceGone(name(), at(port)));
        }
    }

    fn opened(&self) -> Vec<&Command> {
        let mut all = self.proposals();
        all.retain(|c| matches!(c, Command::OpenFailover(_)));
        all
    }
}

#[test]
fn exhaustive_a_failover_opens_only_if_enabled_and_its_leader_monitors_the_master() {
    let mut opened = 0;
    for membership in every_membership() {
        for watchers in EVERY_SET {
            let mut world = World::new();
            monitored_by(&mut world.state, watchers);
            world.state.membership = Arc::new(membership.clone());
            if !watchers.contains(&1) && membership.cluster_id != 0 {
                world.forget_instances();
            }
            world.everybody_sees_it_down();
            let may_act = world.state.may_act(&name());
            let expected = may_act && watchers.len() >= 2;
            assert_eq!(
                !world.opened().is_empty(),
                expected,
                "{membership:?} {watchers:?}"
            );
            for command in world.opened() {
                opened += 1;
                let Command::OpenFailover(OpenFailover {
                    failover_leader,
                    evidence,
                    cause: PlanCause::ObjectivelyDown { agreeing, .. },
                    ..
                }) = command
                else {
                    panic!("{command:?}");
                };
                assert!(
                    watchers.contains(&failover_leader.0),
                    "{failover_leader} {watchers:?}"
                );
                assert!(evidence.len() <= watchers.len() && *agreeing as usize <= watchers.len());
                let mut state = world.state.clone();
                assert_eq!(apply(&mut state, 6, command).0, Outcome::Done);
            }
            let observations = &world.core.groups()[&name()];
            let why = crate::commit::disabled::disabled_reason(&world.state, &name());
            if observations.odown.since().is_some() {
                assert_eq!(
                    observations.delay,
                    why.map(Delay::NotEnabled),
                    "{membership:?} {watchers:?}"
                );
            }
        }
    }
    assert!(opened >= 4, "{opened}");
}

#[test]
fn opinions_of_non_members_and_non_monitoring_members_are_discarded() {
    let mut world = World::new();
    monitored_by(&mut world.state, &[1, 2]);
    world.adopt();
    world.see_master_down();
    for outsider in [3, 9, 1] {
        world.hear(outsider, |o| o.promotable_replicas = 9);
    }
    let heard: Vec<NodeId> = world.core.groups()[&name()].opinions.keys().copied().collect();
    assert_eq!(heard, [NodeId(1)]);
    assert!(world.opened().is_empty());
    world.hear(2, |_| {});
    assert_eq!(world.opened().len(), 1);
    // The opinion of a sentinel that stops monitoring is dropped at once.
    monitored_by(&mut world.state, &[1]);
    world.adopt();
    assert_eq!(world.core.groups()[&name()].opinions.len(), 1);
}

#[test]
fn a_non_monitoring_raft_leader_delegates_to_the_sentinel_with_most_candidates() {
    let mut world = World::new();
    monitored_by(&mut world.state, &[2, 3]);
    world.forget_instances();
    world.adopt();
    world.effects.clear();
    world.hear(2, |_| {});
    world.hear(3, |o| o.promotable_replicas = 3);
    assert!(
        matches!(
            world.opened()[..],
            [Command::OpenFailover(OpenFailover {
                failover_leader: NodeId(3),
                choice: None,
                ..
            })]
        ),
        "{:?}",
        world.opened()
    );
    assert_eq!(
        world.events(),
        Vec::<String>::new(),
        "its users do not know that name"
    );
}

#[test]
fn the_first_monitoring_sentinel_records_for_a_non_monitoring_raft_leader() {
    for (watchers, leader, has_majority, records) in [
        (&[1, 2, 3][..], 1, true, true),
        (&[1, 2, 3], 3, true, false),
        (&[1, 2], 3, true, true),
        (&[1, 2], 3, false, false),
        (&[2, 3], 1, true, false),
    ] {
        let mut world = World::new();
        monitored_by(&mut world.state, watchers);
        world.adopt();
        world.input(GroupsInput::Raft {
            raft_leader: Some(NodeId(leader)),
            has_majority,
        });
        world.input(GroupsInput::Listed(name(), at(6379), vec![at(6399)].into()));
        assert_eq!(!world.proposals().is_empty(), records, "{watchers:?} {leader}");
    }
}

#[test]
fn an_unjoined_node_records_replicas_but_opens_no_failover() {
    let mut world = World::new();
    let options = crate::commit::OptionChange::OdownQuorum(1);
    let set = Command::SetOptions {
        master: name(),
        changes: vec![options],
    };
    apply(&mut world.state, 6, &set);
    world.state.membership = Arc::default();
    world.adopt();
    world.input(GroupsInput::Listed(name(), at(6379), vec![at(6399)].into()));
    assert!(matches!(world.proposals()[..], [Command::AddReplicas { .. }]));
    world.see_master_down();
    (0..5).for_each(|_| world.pass(1_000));
    assert!(world.opened().is_empty());
    let observations = &world.core.groups()[&name()];
    assert_eq!(
        observations.delay,
        Some(Delay::NotEnabled(DisabledReason::Unjoined))
    );
    assert_eq!(world.events(), ["+odown master m 127.0.0.1 6379 #quorum 1/1"]);
}

#[test]
fn enabling_failover_clears_the_delay_and_fails_over_a_down_master() {
    let mut world = World::new();
    Arc::make_mut(&mut world.state.membership).enabled = Default::default();
    world.everybody_sees_it_down();
    let hold = |world: &World| world.core.groups()[&name()].delay.clone();
    assert_eq!(hold(&world), Some(Delay::NotEnabled(DisabledReason::NotEnabled)));
    apply(&mut world.state, 6, &Command::EnableFailover { master: name() });
    let mut follower = World::new();
    follower.input(GroupsInput::Raft {
        raft_leader: Some(NodeId(2)),
        has_majority: true,
    });
    Arc::make_mut(&mut follower.state.membership).enabled = Default::default();
    follower.everybody_sees_it_down();
    follower.state = world.state.clone();
    follower.adopt();
    assert_eq!(hold(&follower), None);
    for port in [6380, 6381] {
        world.see(port, |_| {});
    }
    world.adopt();
    assert_eq!(world.opened().len(), 1);
    assert_eq!(hold(&world), None);
    // An open failover stays open when the master is suspended, and the reason is reported.
    let open = world.opened()[0].clone();
    apply(&mut world.state, 7, &open);
    let suspend = Command::Suspend {
        master: name(),
        other: 9.into(),
    };
    apply(&mut world.state, 8, &suspend);
    world.adopt();
    assert_eq!(
        hold(&world),
        Some(Delay::NotEnabled(DisabledReason::Suspended(9)))
    );
    apply(&mut world.state, 9, &Command::Resume { master: name() });
    world.adopt();
    assert_eq!(hold(&world), None);
}

#[test]
fn a_dissolved_cluster_records_nothing() {
    let mut world = World::new();
    Arc::make_mut(&mut world.state.membership).dissolved = Some(9);
    world.adopt();
    world.input(GroupsInput::Listed(name(), at(6379), vec![at(6399)].into()));
    (0..5).for_each(|_| world.pass(1_000));
    assert_eq!(world.proposals(), Vec::<&Command>::new());
    let (outcome, _) = apply(&mut world.state, 6, &Command::EnableFailover { master: name() });
    assert_eq!(outcome, Outcome::Rejected(Rejection::Dissolved));
}

/// After a node joins a cluster, it sees the same master under another incarnation.
#[test]
fn changing_cluster_keeps_facts_and_drops_opinions() {
    for (address, same) in [(at(6379), true), (at(6380), false)] {
        let mut world = World::new();
        world.see_master_down();
        world.hear(2, |_| {});
        assert!(world.core.groups()[&name()].odown.since().is_some());
        world.effects.clear();
        let me = NodeId(77);
        world.input(GroupsInput::Identity(me));
        assert!(world.core.groups()[&name()].opinions.is_empty());
        assert!(world.effects.is_empty(), "{:?}", world.effects);
        let member = world.state.members.remove(&NodeId(1)).unwrap();
        world.state.members.insert(me, member);
        world.state.membership = Arc::new(Membership {
            cluster_id: 2,
            enabled: std::iter::once(name()).collect(),
            ..Membership::default()
        });
        let mut group = Group::clone(&world.state.groups[&name()]);
        group.incarnation = 99;
        group.replicas.remove(&address);
        group.address = address;
        world.state.groups.insert(name(), Arc::new(group));
        world.adopt();
        let observations = &world.core.groups()[&name()];
        assert_eq!(
            (observations.instances.values().count(), observations.incarnation),
            (3, 99)
        );
        assert_eq!(observations.opinions.keys().copied().collect::<Vec<_>>(), [me]);
        assert_eq!(
            world.events(),
            Vec::<String>::new(),
            "the master has not recovered"
        );
        // The members of the new cluster can reach ODOWN again, and open a failover.
        world.input(GroupsInput::Raft {
            raft_leader: Some(me),
            has_majority: true,
        });
        world.hear(1, |_| {});
        assert!(world.opened().is_empty(), "a former identity does not count");
        if same {
            world.hear(3, |_| {});
            assert_eq!(world.opened().len(), 1);
        }
    }
}
