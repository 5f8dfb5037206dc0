use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::peer::Opinion;
use sentinel_proto::types::{MasterName, NodeId, WallTime};

use crate::commit::payload::OpenFailover;
use crate::commit::{Command, PlanOutcome, State, apply};
use crate::decide::groups::Delay;
use crate::decide::groups::{GroupsEffect, GroupsInput, Proposer};
use crate::engine::Engine;
use crate::fixture::{at, name, options, three_nodes};
use crate::model::instance::{InstanceFacts, ReplicationLink, Report};
use crate::observe::monitor::{Listing, ProbeLevel};
use crate::time::MonoTime;

struct World {
    core: Engine,
    state: State,
    now: MonoTime,
    effects: Vec<GroupsEffect>,
}

impl World {
    fn new() -> Self {
        let state = three_nodes(options());
        let now = MonoTime(1_000_000);
        let core = Engine::new(NodeId(1), Arc::new(state.clone()), now);
        let mut world = Self {
            core,
            state,
            now,
            effects: vec![],
        };
        world.input(GroupsInput::Raft {
            raft_leader: Some(NodeId(1)),
            has_majority: true,
        });
        world.input(GroupsInput::Peers(BTreeSet::from([NodeId(2), NodeId(3)])));
        for port in [6379, 6380, 6381] {
            world.see(port, |_| {});
        }
        world.effects.clear();
        world
    }

    fn input(&mut self, input: GroupsInput) {
        self.core
            .step(self.now, WallTime(self.now.0), input, &mut self.effects);
    }

    fn see(&mut self, port: u16, change: impl FnOnce(&mut InstanceFacts)) {
        let mut facts = InstanceFacts::new(at(port), self.now);
        facts.connected = true;
        (facts.class, facts.class_since) = (EvidenceClass::Alive, MonoTime(0));
        let replica = port != 6379;
        facts.report = Some(Report {
            role: if replica {
                ReportedRole::Replica
            } else {
                ReportedRole::Master
            },
            role_since: MonoTime(0),
            follows: replica.then(|| at(6379)),
            link: ReplicationLink::Down,
            link_down_ms: Some(0),
            received_after: None,
            written_after: MonoTime(0),
            awaits_sync: false,
            last_io_s: None,
            last_io_at: self.now,
            offset: 5,
            offset_at: self.now,
            at: self.now,
        });
        change(&mut facts);
        self.input(GroupsInput::Instance(name(), Arc::new(facts)));
    }

    fn see_master_down(&mut self) {
        let now = self.now;
        self.see(6379, |f| {
            f.connected = false;
            f.class = EvidenceClass::Silent;
            f.silent_since = Some(MonoTime(now.0 - 1_000));
            f.sdown_since = Some(now);
        });
    }

    fn hear(&mut self, from: u64, change: impl FnOnce(&mut Opinion)) {
        let mut opinion = Opinion {
            master: name(),
            address: at(6379),
            config_epoch: 0,
            down: true,
            class: EvidenceClass::Silent,
            class_age_ms: 0,
            refused_count: 0,
            silent_ms: Some(1_000),
            promotable_replicas: 2,
            flags: Default::default(),
        };
        change(&mut opinion);
        self.input(GroupsInput::Opinions(NodeId(from), vec![opinion]));
    }

    fn proposals(&self) -> Vec<&Command> {
        let mut commands = Vec::new();
        for effect in &self.effects {
            if let GroupsEffect::Propose(_, Proposer::Decide, command) = effect {
                commands.push(command);
            }
        }
        commands
    }

    fn events(&self) -> Vec<String> {
        let text = |e: &GroupsEffect| match e {
            GroupsEffect::Event(event) => Some(event.to_string()),
            _ => None,
        };
        self.effects.iter().filter_map(text).collect()
    }

    fn pass(&mut self, ms: u64) {
        self.now = self.now.plus(ms);
        self.input(GroupsInput::Timer);
    }
}

/// ODOWN on a sentinel that cannot open a failover yet, followed by four seconds without opinions.
fn with_expired_opinions() -> World {
    let mut world = World::new();
    world.input(GroupsInput::Raft {
        raft_leader: Some(NodeId(2)),
        has_majority: true,
    });
    world.see_master_down();
    world.hear(2, |_| {});
    assert!(world.events().iter().any(|event| event.starts_with("+odown")));
    world.effects.clear();
    (0..40).for_each(|_| world.pass(100));
    world
}

#[test]
fn late_opinions_do_not_announce_a_recovery_or_allow_a_failover() {
    let mut world = with_expired_opinions();
    world.input(GroupsInput::Raft {
        raft_leader: Some(NodeId(1)),
        has_majority: true,
    });
    for port in [6380, 6381] {
        world.see(port, |_| {});
    }
    assert_eq!(world.events(), Vec::<String>::new());
    assert_eq!(world.proposals().len(), 0);
    world.hear(3, |_| {});
    assert_eq!(world.proposals().len(), 1);
}

#[test]
fn odown_ends_when_the_master_answers_or_too_few_sentinels_can_agree() {
    let endings: [fn(&mut World); 3] = [
        |world| world.see(6379, |_| {}),
        |world| world.input(GroupsInput::Peers(BTreeSet::new())),
        |world| {
            [2, 3]
                .into_iter()
                .for_each(|node| world.hear(node, |o| o.down = false))
        },
    ];
    for end in endings {
        let mut world = with_expired_opinions();
        world.effects.clear();
        end(&mut world);
        assert!(world.events().iter().any(|event| event.starts_with("-odown")));
    }
}

#[test]
fn a_raft_leader_that_notices_last_raises_its_probe_level_to_agreed() {
    let mut world = World::new();
    let now = world.now;
    world.see(6379, |f| {
        f.connected = false;
        f.class = EvidenceClass::Refused;
        f.silent_since = Some(MonoTime(now.0 - 920));
    });
    world.hear(2, |_| {});
    let agreed = GroupsEffect::ProbeLevel(name(), ProbeLevel::Agreed);
    assert!(!world.effects.contains(&agreed), "one is no quorum");
    world.hear(3, |_| {});
    assert!(world.effects.contains(&agreed));
    assert_eq!(world.events(), Vec::<String>::new(), "it has not judged yet");
    world.see_master_down();
    assert_eq!(world.proposals().len(), 1);
}

#[test]
fn two_of_three_opinions_open_a_failover_with_the_replica_already_chosen() {
    let mut world = World::new();
    world.see_master_down();
    assert_eq!(
        world.proposals(),
        Vec::<&Command>::new(),
        "one opinion is not enough"
    );
    assert!(
        world
            .effects
            .contains(&GroupsEffect::ProbeLevel(name(), ProbeLevel::Suspect))
    );
    world.hear(2, |_| {});
    assert_eq!(world.events(), ["+odown master m 127.0.0.1 6379 #quorum 2/2"]);
    match world.proposals()[..] {
        [
            Command::OpenFailover(OpenFailover {
                failover_epoch: 1,
                failover_leader: NodeId(1),
                choice,
                evidence,
                ..
            }),
        ] => {
            assert_eq!(choice.as_ref().map(|(c, _)| c.clone()), Some(at(6380)));
            assert_eq!(evidence.len(), 2);
        }
        ref other => panic!("{other:?}"),
    }
}

#[test]
fn only_a_raft_leader_with_a_majority_proposes() {
    for (leader, has_majority) in [(2, true), (1, false), (2, false)] {
        let mut world = World::new();
        world.input(GroupsInput::Raft {
            raft_leader: Some(NodeId(leader)),
            has_majority,
        });
        world.see_master_down();
        world.hear(2, |_| {});
        assert_eq!(world.events().len(), 1, "everybody sees +odown");
        assert!(world.proposals().is_empty());
    }
}

#[test]
fn expired_opinions_and_those_about_another_address_or_epoch_do_not_count() {
    let mut world = World::new();
    world.see_master_down();
    world.hear(2, |o| o.config_epoch = 7);
    world.hear(3, |o| o.address = at(6380));
    assert!(world.proposals().is_empty());
    let mut late = World::new();
    late.hear(2, |_| {});
    late.pass(3_001);
    late.see_master_down();
    assert!(late.proposals().is_empty());
}

#[test]
fn a_node_that_sees_the_master_alone_is_outvoted_after_a_while() {
    let mut world = World::new();
    world.hear(2, |_| {});
    world.hear(3, |_| {});
    assert!(world.proposals().is_empty(), "it may be about to notice");
    for port in [6380, 6381] {
        world.see(port, |_| {});
    }
    world.now = world.now.plus(1_000);
    for port in [6379, 6380, 6381] {
        world.see(port, |_| {});
    }
    assert_eq!(
        world.proposals().len(),
        1,
        "{:?}",
        world.core.groups()[&name()].delay
    );
}

/// Two sentinels are cut off from a master that this one, the replicas and the clients still reach.
#[test]
fn a_majority_that_is_cut_off_from_the_master_opens_no_failover() {
    let linked = |f: &mut InstanceFacts| f.report.as_mut().unwrap().link = ReplicationLink::Up;
    // This holds even if the master's reply is late just then, because the others lost it long before.
    for late_ms in [None, Some(100), Some(700)] {
        let mut world = World::new();
        for _ in 0..10 {
            for port in [6380, 6381] {
                world.see(port, linked);
            }
            let silent = late_ms.map(|ms| MonoTime(world.now.0 - ms));
            world.see(6379, |f| f.silent_since = silent);
            world.hear(2, |o| o.silent_ms = Some(2_000));
            world.hear(3, |o| o.silent_ms = Some(2_000));
            world.pass(300);
        }
        assert!(world.proposals().is_empty(), "{late_ms:?}");
        let hold = world.core.groups()[&name()].delay.clone();
        assert!(matches!(hold, Some(Delay::Witness(_))), "{late_ms:?}: {hold:?}");
    }
    // This node is cut off too, but the third sentinel still gets replies from the master.
    let mut cut_off = World::new();
    for port in [6380, 6381] {
        cut_off.see(port, linked);
    }
    cut_off.see_master_down();
    cut_off.hear(2, |_| {});
    cut_off.effects.clear();
    let hears = |o: &mut Opinion| (o.down, o.class, o.silent_ms) = (false, EvidenceClass::Alive, None);
    let mut third = World::new();
    for port in [6380, 6381] {
        third.see(port, linked);
    }
    third.hear(3, hears);
    third.see_master_down();
    third.hear(2, |_| {});
    assert!(third.proposals().is_empty(), "{:?}", third.proposals());
    assert_eq!(cut_off.core.groups()[&name()].delay, None, "nobody hears it");
}

#[test]
fn a_new_epoch_forgets_the_opinions_of_the_old_one() {
    let mut world = World::new();
    world.see_master_down();
    world.hear(2, |_| {});
    let command = world.proposals()[0].clone();
    apply(&mut world.state, 6, &command);
    let switch = Command::Switch {
        master: name(),
        failover_epoch: 1,
        address: at(6380),
        steps: vec![],
        at: WallTime(0),
    };
    apply(&mut world.state, 7, &switch);
    let close = Command::Close {
        master: name(),
        failover_epoch: 1,
        outcome: PlanOutcome::Done,
        loss_bound_bytes: None,
        at: WallTime(0),
    };
    apply(&mut world.state, 8, &close);
    world.effects.clear();
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    world.hear(2, |_| {});
    world.hear(3, |_| {});
    world.pass(2_000);
    assert!(world.proposals().is_empty());
    assert!(world.core.groups()[&name()].odown.since().is_none());
}

#[test]
fn a_node_that_is_slower_than_the_failover_still_shows_odown() {
    let mut world = World::new();
    world.see_master_down();
    world.hear(2, |_| {});
    let command = world.proposals()[0].clone();
    let mut slow = World::new();
    apply(&mut slow.state, 6, &command);
    slow.input(GroupsInput::State(Arc::new(slow.state.clone())));
    assert_eq!(slow.events(), ["+odown master m 127.0.0.1 6379 #quorum 2/2"]);
    assert!(slow.core.groups()[&name()].odown.since().is_some());
}

#[test]
fn a_replica_that_still_receives_data_blocks_the_failover() {
    let mut world = World::new();
    (0..10).for_each(|_| world.pass(1_000));
    let now = world.now;
    world.see(6380, |f| {
        let report = f.report.as_mut().unwrap();
        report.link = ReplicationLink::Up;
        report.last_io_s = Some(0);
    });
    world.see(6381, |_| {});
    world.see(6379, |f| {
        f.connected = false;
        f.class = EvidenceClass::Silent;
        f.silent_since = Some(MonoTime(now.0 - 5_000));
        f.sdown_since = Some(now);
    });
    world.hear(2, |_| {});
    assert!(world.proposals().is_empty());
    assert_eq!(world.core.groups()[&name()].delay, Some(Delay::Witness(at(6380))));
}

/// The replica has not yet read what the master sent during the stall.
#[test]
fn a_failover_waits_for_a_replica_that_has_just_resumed() {
    let mut world = World::new();
    (0..10).for_each(|_| world.pass(1_000));
    let now = world.now;
    world.see(6380, |f| {
        f.class_since = MonoTime(now.0 - 1);
        f.report.as_mut().unwrap().link = ReplicationLink::Up;
    });
    world.see_master_down();
    world.hear(2, |_| {});
    assert!(world.proposals().is_empty());
    assert_eq!(world.core.groups()[&name()].delay, Some(Delay::Reports));
}

#[test]
fn a_raft_leader_that_reaches_no_replica_delegates_the_failover() {
    let mut world = World::new();
    for port in [6380, 6381] {
        world.see(port, |f| f.connected = false);
    }
    world.see_master_down();
    world.hear(2, |o| o.promotable_replicas = 1);
    match world.proposals()[..] {
        [
            Command::OpenFailover(OpenFailover {
                failover_leader: NodeId(2),
                choice: None,
                ..
            }),
        ] => {}
        ref other => panic!("{other:?}"),
    }
}

/// The configuration file that names the true master has not been imported yet, so no other server may be promoted.
#[test]
fn a_second_master_delays_the_failover_of_a_new_group() {
    let mut world = World::new();
    world.see(6380, |f| f.report.as_mut().unwrap().role = ReportedRole::Master);
    world.see_master_down();
    world.hear(2, |_| {});
    assert!(world.proposals().is_empty());
    assert_eq!(
        world.core.groups()[&name()].delay,
        Some(Delay::AnotherMaster(at(6380)))
    );
    for _ in 0..10 {
        world.pass(crate::observe::repair_delay::REPAIR_DELAY_MS / 10);
    }
    world.see(6380, |f| f.report.as_mut().unwrap().role = ReportedRole::Master);
    world.see(6381, |_| {});
    world.see_master_down();
    world.hear(2, |_| {});
    world.pass(200);
    assert_eq!(world.proposals().len(), 1);
}

/// A master starts parked after an outage, so that its data can be compared before it is replaced.
#[test]
fn a_parked_master_is_not_down() {
    let mut world = World::new();
    let now = world.now;
    world.see(6379, |f| {
        let report = f.report.as_mut().unwrap();
        (report.role, report.follows) = (ReportedRole::Replica, Some(at(6379)));
        f.sdown_since = Some(now);
    });
    world.hear(2, |_| {});
    let (own, _) = &world.core.groups()[&name()].opinions[&NodeId(1)];
    assert!(!own.down && own.class == EvidenceClass::Alive, "{own:?}");
    assert!(world.proposals().is_empty());
}

#[test]
fn a_second_master_causes_no_delay_if_the_old_one_replicates_from_it() {
    let mut world = World::new();
    world.see(6380, |f| f.report.as_mut().unwrap().role = ReportedRole::Master);
    let now = world.now;
    world.see(6379, |f| {
        let report = f.report.as_mut().unwrap();
        (report.role, report.follows) = (ReportedRole::Replica, Some(at(6380)));
        f.sdown_since = Some(now);
    });
    world.hear(2, |_| {});
    assert_ne!(
        world.core.groups()[&name()].delay,
        Some(Delay::AnotherMaster(at(6380)))
    );
    assert_eq!(
        world.proposals().len(),
        1,
        "{:?}",
        world.core.groups()[&name()].delay
    );
}

#[test]
fn no_good_replica_is_published_once_and_no_failover_opens() {
    let mut world = World::new();
    for port in [6380, 6381] {
        world.see(port, |f| f.priority = 0);
    }
    world.see_master_down();
    // A priority-0 replica is not counted as promotable, so the failover is not delegated either.
    let own = world.effects.iter().rev().find_map(|effect| match effect {
        GroupsEffect::Broadcast(opinions) => opinions.first(),
        _ => None,
    });
    assert_eq!(own.map(|o| (o.down, o.promotable_replicas)), Some((true, 0)));
    world.hear(2, |o| o.promotable_replicas = 0);
    world.pass(100);
    world.pass(100);
    let said = world.events();
    assert_eq!(
        said.iter()
            .filter(|e| e.starts_with("-failover-abort-no-good-slave"))
            .count(),
        1,
        "{said:?}"
    );
    assert!(world.proposals().is_empty());
}

#[test]
fn replicas_that_the_log_does_not_know_are_proposed_until_it_does() {
    let mut world = World::new();
    world.input(GroupsInput::Listed(
        name(),
        at(6379),
        vec![at(6380), at(6399)].into(),
    ));
    assert!(
        matches!(world.proposals()[..], [Command::AddReplicas { replicas, .. }] if *replicas == vec![at(6399)])
    );
    world.input(GroupsInput::Proposed(name(), Proposer::Decide, None));
    world.pass(100);
    assert_eq!(world.proposals().len(), 2, "tried again");
}

#[test]
fn a_long_unreachable_replica_is_forgotten_unless_the_master_lists_it() {
    for listed in [false, true] {
        let mut world = World::new();
        let group = world.state.groups.get_mut(&name()).unwrap();
        Arc::make_mut(group).options.forget_replicas_after_ms = 60_000;
        world.input(GroupsInput::State(Arc::new(world.state.clone())));
        let listing = Listing {
            replicas: [6380, 6381]
                .into_iter()
                .take(1 + usize::from(listed))
                .map(at)
                .collect(),
            ..Listing::default()
        };
        world.input(GroupsInput::Listed(name(), at(6379), listing));
        let now = world.now;
        world.see(6381, |f| (f.connected, f.sdown_since) = (false, Some(now)));
        world.pass(59_000);
        assert!(world.proposals().is_empty());
        world.pass(2_000);
        let forgets = |command: &&Command| matches!(command, Command::ForgetAliases { aliases, .. } if *aliases == [at(6381)]);
        assert_eq!(
            world.proposals().iter().filter(|c| forgets(c)).count(),
            usize::from(!listed)
        );
        let published = world
            .events()
            .iter()
            .filter(|e| e.starts_with("+replica-forgotten slave"))
            .count();
        assert_eq!(published, usize::from(!listed));
    }
}

#[test]
fn without_auto_failover_only_an_operator_replaces_a_master() {
    let mut world = World::new();
    let group = world.state.groups.get_mut(&name()).unwrap();
    Arc::make_mut(group).options.auto_failover = false;
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    world.see_master_down();
    world.hear(2, |_| {});
    assert!(world.proposals().is_empty());
    assert_eq!(world.core.groups()[&name()].delay, Some(Delay::Manual));
}

#[test]
fn the_removal_of_an_alias_is_proposed_once() {
    let mut world = World::new();
    let listing = Listing {
        misnamed: None,
        replicas: vec![at(6380)],
        aliases: vec![at(6381)],
    };
    world.input(GroupsInput::Listed(name(), at(6379), listing));
    let forget = world.proposals()[0].clone();
    assert!(matches!(&forget, Command::ForgetAliases { aliases, .. } if *aliases == [at(6381)]));
    let index = world.state.last_applied + 1;
    apply(&mut world.state, index, &forget);
    world.input(GroupsInput::Proposed(name(), Proposer::Decide, Some(index)));
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    world.pass(100);
    assert_eq!(world.proposals(), [&forget]);
}

/// Only the run ID reveals a server with two IPs, or a master with a virtual IP beside its own.
#[test]
fn a_second_address_of_a_process_is_proposed_to_be_forgotten() {
    let process = |id: &'static str| move |facts: &mut InstanceFacts| facts.run_id = id.into();
    for (listed, ids, forgotten) in [
        (vec![at(6381)], ["m", "r", "r"], Some(at(6380))),
        (vec![at(6380)], ["m", "r", "r"], Some(at(6381))),
        (vec![at(6381)], ["m", "m", "r"], Some(at(6380))),
        (vec![], ["m", "q", "m"], Some(at(6381))),
        (vec![at(6380), at(6381)], ["m", "q", "r"], None),
        (vec![], ["", "", ""], None),
    ] {
        let mut world = World::new();
        world.input(GroupsInput::Listed(name(), at(6379), listed.clone().into()));
        for (port, id) in [6379, 6380, 6381].into_iter().zip(ids) {
            world.see(port, process(id));
        }
        let proposals = world.proposals();
        match forgotten {
            None => assert!(proposals.is_empty(), "{listed:?} {ids:?}"),
            Some(address) => assert!(
                matches!(proposals[..], [Command::ForgetAliases { aliases, .. }] if *aliases == [address.clone()]),
                "{listed:?} {ids:?}: {proposals:?}"
            ),
        }
    }
    let mut world = World::new();
    world.see(6379, process("m"));
    world.see(6380, |facts| {
        facts.run_id = "m".into();
        facts.connected = false;
    });
    assert!(world.proposals().is_empty(), "it may be another process by now");
}

#[test]
fn a_proposal_is_not_repeated_while_its_state_is_pending() {
    let mut world = World::new();
    world.input(GroupsInput::Listed(name(), at(6379), vec![at(6399)].into()));
    let add = world.proposals()[0].clone();
    let (index, before) = (world.state.last_applied + 1, world.state.clone());
    apply(&mut world.state, index, &add);
    world.input(GroupsInput::Proposed(name(), Proposer::Decide, Some(index)));
    world.pass(100);
    world.input(GroupsInput::State(Arc::new(before)));
    assert_eq!(world.proposals(), [&add], "its state is still on the way");
    world.input(GroupsInput::Listed(
        name(),
        at(6379),
        vec![at(6398), at(6399)].into(),
    ));
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    assert_eq!(world.proposals().len(), 2, "what else is new follows at once");
}

#[test]
fn a_switch_that_others_saw_first_does_not_end_odown_before_it_is_applied_here() {
    let mut world = World::new();
    world.see_master_down();
    world.hear(2, |_| {});
    let ended = |world: &World| world.events().iter().any(|event| event.starts_with("-odown"));
    world.hear(2, |o| (o.config_epoch, o.address, o.down) = (1, at(6380), false));
    assert!(!ended(&world), "{:?}", world.events());
    world.hear(3, |o| o.down = false);
    world.hear(2, |o| o.down = false);
    assert!(
        ended(&world),
        "it was the same epoch after all: {:?}",
        world.events()
    );
}

#[test]
fn opinions_are_pushed_on_change_and_refreshed_each_second() {
    let mut world = World::new();
    let pushes = |world: &World| {
        world
            .effects
            .iter()
            .filter(|e| matches!(e, GroupsEffect::Broadcast(_)))
            .count()
    };
    world.see(6379, |_| {});
    assert_eq!(pushes(&world), 0, "nothing new");
    world.see_master_down();
    assert_eq!(pushes(&world), 1);
    world.pass(1_000);
    assert_eq!(pushes(&world), 2);
}

#[test]
fn readers_are_notified_even_of_a_repeated_opinion() {
    let mut world = World::new();
    for _ in 0..2 {
        world.effects.clear();
        world.hear(2, |o| o.down = false);
        assert!(world.effects.contains(&GroupsEffect::Changed(name())));
    }
}

#[test]
fn a_long_gap_is_tilt_and_nothing_is_opened_in_it() {
    let mut world = World::new();
    world.input(GroupsInput::Timer);
    world.now = world.now.plus(10_000);
    for port in [6380, 6381] {
        world.see(port, |_| {});
    }
    world.see_master_down();
    world.hear(2, |_| {});
    assert_eq!(world.events()[0], "+tilt #tilt mode entered");
    assert!(world.proposals().is_empty());
    assert!(!world.events().iter().any(|e| e.starts_with("+odown")));
    let sent_down =
        |e: &GroupsEffect| matches!(e, GroupsEffect::Broadcast(all) if all.iter().any(|o| o.down));
    assert!(
        !world.effects.iter().any(sent_down),
        "a stalled node finds nothing down"
    );
    for step in 0..50 {
        world.pass(100);
        if step % 10 == 0 {
            world.hear(2, |_| {});
        }
        world.see(6380, |_| {});
    }
    let at = |name: &str| world.events().iter().position(|e| e.starts_with(name));
    assert!(at("-tilt") < at("+odown"), "{:?}", world.events());
    assert!(!world.proposals().is_empty(), "what is due is done afterwards");
    assert!(
        world.events().contains(&"-tilt #tilt mode exited".to_owned()),
        "{:?}",
        world.events()
    );
}

#[path = "recovery_tests.rs"]
mod recovery;

#[path = "recording_tests.rs"]
mod lineage_news;

#[test]
fn every_node_warns_of_each_foreign_sentinel_once() {
    let mut world = World::new();
    let hello = |id: u8, host: &str| {
        let id = sentinel_proto::SentinelId::from_bytes([id; 20]);
        let text = format!("{host},26379,{id},9,m,10.0.0.9,6379,9");
        GroupsInput::Hello(name(), text.parse().unwrap())
    };
    world.input(GroupsInput::Raft {
        raft_leader: None,
        has_majority: false,
    });
    for input in [hello(7, "10.0.0.7"), hello(7, "10.0.0.7"), hello(8, "a b")] {
        world.input(input);
    }
    assert_eq!(world.events().len(), 1, "{:?}", world.events());
    let expected = format!(
        "+foreign-sentinel sentinel {} 10.0.0.7 26379 @ m 127.0.0.1 6379 #",
        "07".repeat(20)
    );
    assert!(world.events()[0].starts_with(&expected), "{:?}", world.events());
    assert_eq!(world.state.groups[&name()].address, at(6379));
}

#[path = "permission_tests.rs"]
mod permission;

#[path = "grace_period_tests.rs"]
mod holding;

#[path = "why_tests.rs"]
mod why;
