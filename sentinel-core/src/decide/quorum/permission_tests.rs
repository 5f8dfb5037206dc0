//! What is opened, and whose word counts: only for names that may be acted on, only of members that watch them.

use super::*;
use crate::commit::Group;
use crate::commit::disabled::DisabledReason;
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
        all.retain(|c| matches!(c, Command::OpenFailover { .. }));
        all
    }
}

#[test]
fn exhaustive_a_failover_is_opened_only_where_one_may_be_and_by_who_watches() {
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
                let Command::OpenFailover {
                    failover_leader,
                    evidence,
                    cause: PlanCause::ObjectivelyDown { agreeing, .. },
                    ..
                } = command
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
                    observations.hold,
                    why.map(Delay::NotEnabled),
                    "{membership:?} {watchers:?}"
                );
            }
        }
    }
    assert!(opened >= 4, "{opened}");
}

#[test]
fn what_strangers_and_non_watchers_say_is_not_even_kept() {
    let mut world = World::new();
    monitored_by(&mut world.state, &[1, 2]);
    world.adopt();
    world.see_master_down();
    for stranger in [3, 9, 1] {
        world.hear(stranger, |o| o.promotable_replicas = 9);
    }
    let heard: Vec<NodeId> = world.core.groups()[&name()].opinions.keys().copied().collect();
    assert_eq!(heard, [NodeId(1)]);
    assert!(world.opened().is_empty());
    world.hear(2, |_| {});
    assert_eq!(world.opened().len(), 1);
    // Who stops watching is forgotten at once.
    monitored_by(&mut world.state, &[1]);
    world.adopt();
    assert_eq!(world.core.groups()[&name()].opinions.len(), 1);
}

#[test]
fn a_raft_leader_that_does_not_watch_opens_at_once_with_the_watcher_that_sees_most() {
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
            [Command::OpenFailover {
                failover_leader: NodeId(3),
                choice: None,
                ..
            }]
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
fn the_first_watcher_records_what_the_raft_leader_cannot_see() {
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
fn a_lone_node_records_what_it_finds_and_opens_nothing() {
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
        observations.hold,
        Some(Delay::NotEnabled(DisabledReason::Unjoined))
    );
    assert_eq!(world.events(), ["+odown master m 127.0.0.1 6379 #quorum 1/1"]);
}

#[test]
fn once_it_is_settled_a_master_that_is_down_is_failed_over_and_the_reason_goes() {
    let mut world = World::new();
    Arc::make_mut(&mut world.state.membership).enabled = Default::default();
    world.everybody_sees_it_down();
    let hold = |world: &World| world.core.groups()[&name()].hold.clone();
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
    // What is open when the group is suspended stays open, with the reason beside it.
    let open = world.opened()[0].clone();
    apply(&mut world.state, 7, &open);
    let suspend = Command::Suspend {
        master: name(),
        other: 9,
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
fn a_dissolved_group_records_nothing_any_more() {
    let mut world = World::new();
    Arc::make_mut(&mut world.state.membership).dissolved = Some(9);
    world.adopt();
    world.input(GroupsInput::Listed(name(), at(6379), vec![at(6399)].into()));
    (0..5).for_each(|_| world.pass(1_000));
    assert_eq!(world.proposals(), Vec::<&Command>::new());
    let (outcome, _) = apply(&mut world.state, 6, &Command::EnableFailover { master: name() });
    assert_eq!(outcome, Outcome::Rejected(Rejection::Dissolved));
}

/// Lone, then in a group: the same master under another incarnation.
#[test]
fn in_another_group_facts_stay_and_opinions_go() {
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
        let ended: Vec<String> = world.events();
        let said = if same {
            vec!["-odown master m 127.0.0.1 6379".to_owned()]
        } else {
            vec![]
        };
        assert_eq!(ended, said);
        // It may be said and done again in the new group, by those who are in it.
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
