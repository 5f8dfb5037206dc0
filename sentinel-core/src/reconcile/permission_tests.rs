//! Tests that the reconciler leaves a master alone if its failover is disabled or this node does not monitor it.

use super::*;
use crate::commit::Membership;
use crate::commit::payload::{Conclude, OpenFailover};
use crate::decide::groups::proposal::Proposing;
use crate::fixture::{every_membership, monitored_by};
use crate::model::history::{Position, Record};

/// A group with a misconfigured replica, and a plan in this phase (0 for none). The sentinel `OTHER` is disconnected.
fn busy(phase: usize, failover_leader: NodeId) -> World {
    let mut world = World::new();
    world.commits = false;
    world.servers.get_mut(&at(6379)).unwrap().up = phase == 0;
    world.servers.get_mut(&at(6381)).unwrap().follows = Some(at(6380));
    let mut commands = Vec::new();
    if phase > 0 {
        commands.push(Command::OpenFailover(OpenFailover {
            master: name(),
            config_epoch: 0,
            failover_epoch: 1,
            failover_leader,
            cause: PlanCause::Forced,
            evidence: vec![],
            earlier_steps: vec![],
            choice: (phase > 1).then(|| (at(6380), vec![])),
            at: WallTime(1),
        }));
    }
    if phase > 2 {
        commands.push(Command::Conclude(Conclude {
            master: name(),
            failover_epoch: 1,
            leader_generation: 1,
            conclusion: Conclusion::Switch {
                address: at(6380),
                steps: vec![],
            },
            at: WallTime(1),
        }));
    }
    for command in &commands {
        let index = world.state.last_applied + 1;
        assert_eq!(apply(&mut world.state, index, command).0, Outcome::Done);
    }
    world.core = Engine::new(ME, Arc::default(), MonoTime(world.now.0 - 60_000));
    world.input(GroupsInput::Raft {
        raft_leader: Some(ME),
        has_majority: true,
    });
    world.input(GroupsInput::Peers(BTreeSet::from([NodeId(3)])));
    world.transcript.clear();
    world
}

fn acts(world: &mut World) -> bool {
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    world.run(20_000);
    !world.transcript.is_empty()
}

#[test]
fn exhaustive_nothing_is_sent_while_failover_is_disabled() {
    let mut quiet_worlds = 0;
    for membership in every_membership() {
        for phase in 0..4 {
            for failover_leader in [ME, OTHER] {
                for monitors in [&[1, 2, 3][..], &[2, 3], &[1], &[]] {
                    let mut world = busy(phase, failover_leader);
                    monitored_by(&mut world.state, monitors);
                    world.state.membership = Arc::new(membership.clone());
                    let may_act = world.state.may_act(&name());
                    // Proposals are inspected, but not applied.
                    let proposals = proposals(&mut world);
                    let did = acts(&mut world);
                    if !may_act {
                        assert!(
                            !did && proposals.is_empty(),
                            "{membership:?} {phase}: {}",
                            world.transcript
                        );
                        quiet_worlds += 1;
                    }
                    if !monitors.contains(&1) {
                        let only_reassigned = proposals.iter().all(|c| {
                            matches!(
                                c,
                                Command::Reassign {
                                    failover_leader: NodeId(3),
                                    ..
                                }
                            )
                        });
                        assert!(!did && only_reassigned, "{proposals:?} {}", world.transcript);
                    }
                    let nobody_else = phase == 0 || failover_leader == ME || monitors != [1];
                    if may_act && monitors.contains(&1) && nobody_else {
                        assert!(
                            did || !proposals.is_empty(),
                            "{phase} {failover_leader} {monitors:?}"
                        );
                    }
                }
            }
        }
    }
    assert!(quiet_worlds > 400, "{quiet_worlds}");
}

/// What a core that has seen this state for a while would propose.
fn proposals(world: &mut World) -> Vec<Command> {
    let mut core = Engine::new(ME, Arc::default(), MonoTime(world.now.0 - 60_000));
    let mut effects = Vec::new();
    let inputs = [
        GroupsInput::Raft {
            raft_leader: Some(ME),
            has_majority: true,
        },
        GroupsInput::Peers(BTreeSet::from([NodeId(3)])),
        GroupsInput::State(Arc::new(world.state.clone())),
    ];
    let mut now = world.now;
    for input in inputs {
        core.step(now, WallTime(1), input, &mut effects);
    }
    for _ in 0..200 {
        now = now.plus(100);
        core.step(now, WallTime(1), GroupsInput::Timer, &mut effects);
    }
    let commands = effects.into_iter().filter_map(|effect| match effect {
        GroupsEffect::Propose(_, Proposer::Reconciler, command) => Some(command),
        _ => None,
    });
    commands.collect()
}

#[test]
fn a_guard_holds_only_while_failover_is_enabled() {
    let mut state = three_nodes(options());
    let guard = Guard {
        master: name(),
        incarnation: state.groups[&name()].incarnation,
        config_epoch: 0,
        plan: None,
        parked: None,
        not_after: None,
        ledger: None,
        record: None,
    };
    for membership in every_membership() {
        state.membership = Arc::new(membership);
        assert_eq!(
            guard.holds(&state),
            state.may_act(&name()),
            "{:?}",
            state.membership
        );
    }
}

/// A Raft leader that has just started may decide from an outdated record. A server that has since been a replica, and was then
/// promoted manually, would look like the old master of a failover.
#[test]
fn replicaof_is_not_sent_if_the_server_record_has_changed() {
    let mut state = three_nodes(options());
    let record = |in_sync: bool, offset: u64| Record {
        in_sync,
        run_id: "a".into(),
        position: Some(Position {
            id: "i".into(),
            offset,
        }),
        keys: 1,
        persists: true,
        has_aof: false,
        was_master: !in_sync,
        config_file: Default::default(),
        executable: Default::default(),
        seen: WallTime(1),
    };
    let remember = |state: &mut State, record: Record| {
        let group = Arc::make_mut(state.groups.get_mut(&name()).unwrap());
        Arc::make_mut(&mut group.lineage).servers.insert(at(6380), record);
    };
    remember(&mut state, record(false, 10));
    let group = &state.groups[&name()];
    let guard = Guard {
        record: Some(Box::new(RecordMark::of(group, &at(6380)))),
        ..Guard::of(group)
    };
    remember(&mut state, record(false, 20));
    assert!(guard.permits(&state), "in progress");
    remember(&mut state, record(true, 20));
    assert!(!guard.permits(&state) && guard.holds(&state));
}

#[test]
fn a_suspended_plan_continues_after_resume() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    world.before = Some(|world, instance, what| {
        if is_promotion(what) && world.state.membership.suspended.is_empty() {
            world.servers.get_mut(instance).unwrap().is_mute = true;
        }
    });
    world.open(ME, false, Some(at(6380)));
    let suspend = Command::Suspend {
        master: name(),
        other: 9.into(),
    };
    assert!(world.commit(&suspend));
    world.before = None;
    world.servers.get_mut(&at(6380)).unwrap().is_mute = false;
    world.transcript.clear();
    world.run(30_000);
    assert_eq!(world.transcript, "");
    assert!(world.group().plan.is_some());
    assert!(world.commit(&Command::Resume { master: name() }));
    world.run(1_000);
    assert_eq!(world.group().address, at(6380), "{}", world.transcript);
    assert_eq!(world.group().history[0].plan.failover_epoch, 1);
}

#[test]
fn a_plan_is_reassigned_if_its_leader_stops_monitoring_the_master() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    monitored_by(&mut world.state, &[1, 2, 3]);
    world.probe();
    world.open(OTHER, false, None);
    monitored_by(&mut world.state, &[3]);
    world.commits = false;
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    let commands = proposals(&mut world);
    let to_third = |c: &Command| {
        matches!(
            c,
            Command::Reassign {
                failover_leader: NodeId(3),
                ..
            }
        )
    };
    assert!(
        !commands.is_empty() && commands.iter().all(to_third),
        "{commands:?}"
    );
}

/// Otherwise no sentinel would demote a returning old master that the Raft leader does not probe.
#[test]
fn another_member_repairs_if_the_raft_leader_does_not_monitor_the_master() {
    for (monitors, repairs) in [
        (&[1, 2][..], true),
        (&[1, 2, 3], false),
        (&[3], false),
        (&[], false),
    ] {
        let mut world = World::new();
        monitored_by(&mut world.state, monitors);
        world.input(GroupsInput::State(Arc::new(world.state.clone())));
        world.input(GroupsInput::Raft {
            raft_leader: Some(NodeId(3)),
            has_majority: true,
        });
        world.servers.get_mut(&at(6381)).unwrap().follows = Some(at(6380));
        world.run(500);
        assert_eq!(
            world.transcript.contains("6381 SLAVEOF"),
            repairs,
            "{monitors:?} {}",
            world.transcript
        );
    }
}

#[test]
fn changing_cluster_keeps_observations_and_drops_the_procedure() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    world.commits = false;
    world.open(ME, false, None);
    *world.core.reconciler.group(&name()).proposing() = Proposing::default();
    assert!(world.core.reconciler.group(&name()).procedure.is_some());
    let (before, me) = (world.state.clone(), NodeId(77));
    world.input(GroupsInput::Identity(me));
    assert!(world.core.reconciler.group(&name()).procedure.is_none());
    // The same master with a new incarnation, in a cluster where this node has another Raft ID.
    let member = world.state.members.remove(&ME).unwrap();
    world.state.members.insert(me, member);
    world.state.membership = Arc::new(Membership {
        cluster_id: 2,
        enabled: std::iter::once(name()).collect(),
        ..Membership::default()
    });
    let mut group = Group::clone(&before.groups[&name()]);
    (group.incarnation, group.plan) = (99, None);
    world.state.groups.insert(name(), Arc::new(group));
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    let observations = &world.core.groups()[&name()];
    assert_eq!(
        (observations.instances.values().count(), observations.incarnation),
        (3, 99)
    );
    let failover_leader = world.core.reconciler.group(&name());
    assert!(failover_leader.procedure.is_none() && failover_leader.work.plan_progress.is_none());
    // This node leads the new cluster, so it repairs the replica.
    world.input(GroupsInput::Raft {
        raft_leader: Some(me),
        has_majority: true,
    });
    world.servers.get_mut(&at(6379)).unwrap().up = true;
    world.servers.get_mut(&at(6381)).unwrap().follows = Some(at(6380));
    world.run(2 * crate::observe::repair_delay::REPAIR_DELAY_MS);
    assert!(world.transcript.contains("6381 SLAVEOF"), "{}", world.transcript);
}
