//! Tests automatic failovers that are committed after the master has recovered.

use sentinel_proto::EvidenceClass;
use sentinel_proto::peer::Opinion;

use super::*;
use crate::commit::EvidenceNote;
use crate::commit::payload::OpenFailover;
use crate::model::history::Record;

fn opened_with(class: EvidenceClass) -> World {
    opened_by(World::new(), ME, class)
}

/// Opens a failover on the evidence of `observer`, and lets it run.
fn opened_by(mut world: World, observer: NodeId, class: EvidenceClass) -> World {
    commit_plan(&mut world, ME, observer, class);
    world.run(2_000);
    world
}

fn commit_plan(world: &mut World, failover_leader: NodeId, observer: NodeId, class: EvidenceClass) {
    let observer = world.state.members[&observer].myid.clone();
    let command = Command::OpenFailover(OpenFailover {
        master: name(),
        config_epoch: world.group().config_epoch,
        failover_epoch: world.state.current_epoch + 1,
        failover_leader,
        cause: PlanCause::ObjectivelyDown {
            agreeing: 2,
            odown_quorum: 2,
        },
        evidence: vec![EvidenceNote {
            observer,
            class,
            age_ms: 1_000,
        }],
        earlier_steps: vec![],
        choice: Some((at(6380), vec![])),
        at: WallTime(1),
    });
    assert!(world.commit(&command));
}

#[test]
fn a_recovered_master_stays_the_master() {
    let world = opened_with(EvidenceClass::Silent);
    assert!(!world.transcript.contains("NO ONE"), "{}", world.transcript);
    assert_eq!(world.group().address, at(6379));
    assert_eq!(world.group().history[0].outcome, PlanOutcome::MasterReturned);
}

/// After an outage, a master starts parked (as a replica of itself) until it has been compared with the other servers.
#[test]
fn a_parked_master_counts_as_recovered() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().follows = Some(at(6379));
    let world = opened_by(world, ME, EvidenceClass::Silent);
    assert!(!world.transcript.contains("NO ONE"), "{}", world.transcript);
    assert_eq!(world.group().address, at(6379));
    assert_eq!(world.group().history[0].outcome, PlanOutcome::MasterReturned);
}

#[test]
fn an_outvoted_leader_fails_over_although_it_reaches_the_master() {
    let world = opened_with(EvidenceClass::Alive);
    assert_eq!(world.group().address, at(6380), "{}", world.transcript);
}

#[test]
fn a_leader_without_peer_opinions_keeps_a_master_with_connected_replicas() {
    let world = opened_by(World::new(), OTHER, EvidenceClass::Silent);
    assert_eq!(world.group().address, at(6379), "{}", world.transcript);
}

/// The exception is `replica-witness`: connected replicas show that the other sentinels are merely cut off from the master.
#[test]
fn a_leader_that_reaches_the_master_defers_to_the_sentinels_that_lost_it() {
    for (down, is_heeded) in [(true, false), (false, false), (true, true), (false, true)] {
        let mut world = World::new();
        let group = world.state.groups.get_mut(&name()).unwrap();
        Arc::make_mut(group).options.replica_witness = is_heeded;
        let opinion = Opinion {
            master: name(),
            address: at(6379),
            config_epoch: world.group().config_epoch,
            down,
            class: EvidenceClass::Alive,
            class_age_ms: 500,
            refused_count: 0,
            silent_ms: None,
            promotable_replicas: 2,
            flags: Default::default(),
        };
        world.step(GroupsInput::Opinions(OTHER, vec![opinion]));
        let world = opened_by(world, OTHER, EvidenceClass::Silent);
        let master = if down && !is_heeded { at(6380) } else { at(6379) };
        assert_eq!(world.group().address, master, "{}", world.transcript);
    }
}

/// The sentinel that opened the plan may not have reached the replica that still receives from the master.
#[test]
fn a_replica_that_still_receives_from_the_master_ends_the_plan() {
    for receives in [true, false] {
        let mut world = World::new();
        let silent_since = world.now;
        world.now = world.now.plus(1_000);
        let now = world.now;
        let report = |follows: Option<u16>| Report {
            written_after: crate::time::MonoTime::default(),
            awaits_sync: false,
            role: if follows.is_some() {
                ReportedRole::Replica
            } else {
                ReportedRole::Master
            },
            role_since: silent_since,
            link: ReplicationLink::Up,
            follows: follows.map(at),
            link_down_ms: None,
            received_after: (follows.is_some() && receives).then_some(now),
            last_io_s: None,
            last_io_at: now,
            offset: 100,
            offset_at: now,
            at: now,
        };
        for (port, follows) in [(6379, None), (6380, Some(6379)), (6381, Some(6379))] {
            let mut facts = InstanceFacts::new(at(port), world.now);
            facts.connected = true;
            facts.class = if port == 6379 {
                EvidenceClass::Silent
            } else {
                EvidenceClass::Alive
            };
            facts.silent_since = (port == 6379).then_some(silent_since);
            facts.report = Some(report(follows));
            world.input(GroupsInput::Instance(name(), Arc::new(facts)));
        }
        commit_plan(&mut world, ME, OTHER, EvidenceClass::Silent);
        for _ in 0..4 {
            world.now = world.now.plus(30);
            world.input(GroupsInput::Timer);
        }
        let promotes = world.transcript.contains("NO ONE");
        assert_eq!(promotes, !receives, "{}", world.transcript);
    }
}

/// The failover leader died before the switch was committed, so clients have written only to the old master.
#[test]
fn an_unannounced_promotion_is_undone_when_the_master_recovers() {
    for is_back in [true, false] {
        let mut world = World::new();
        world.servers.get_mut(&at(6379)).unwrap().up = is_back;
        world.probe();
        commit_plan(&mut world, OTHER, ME, EvidenceClass::Silent);
        world.servers.get_mut(&at(6380)).unwrap().follows = None;
        world.probe();
        world.input(GroupsInput::Peers(BTreeSet::from([NodeId(3)])));
        world.run(2_000);
        let (master, transcript) = (world.group().address.clone(), &world.transcript);
        assert_eq!(master, at(if is_back { 6379 } else { 6380 }), "{transcript}");
        assert_eq!(
            transcript.contains("6380 SLAVEOF 127.0.0.1 6379 again"),
            is_back,
            "{transcript}"
        );
        assert!(world.group().plan.is_none(), "{transcript}");
    }
}

/// The master is down, and the log has recorded its process.
fn with_crashed_master() -> World {
    let mut world = World::new();
    let record = Record {
        in_sync: true,
        run_id: "process-6379".into(),
        position: None,
        keys: 10,
        persists: true,
        has_aof: true,
        was_master: true,
        config_file: Default::default(),
        executable: Default::default(),
        seen: WallTime(1),
    };
    let group = Arc::make_mut(world.state.groups.get_mut(&name()).unwrap());
    Arc::make_mut(&mut group.lineage).servers.insert(at(6379), record);
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    world.run(3_000);
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    world
}

/// The first choice went away just before its promotion arrived.
fn with_unreachable_choice() -> World {
    let mut world = with_crashed_master();
    world.before = Some(|world, instance, operation| {
        if is_promotion(operation) {
            world.servers.get_mut(instance).unwrap().up = false;
            world.before = None;
        }
    });
    commit_plan(&mut world, ME, ME, EvidenceClass::Silent);
    assert!(
        world.transcript.contains("6380 unreachable"),
        "{}",
        world.transcript
    );
    world
}

fn restart(world: &mut World, port: u16) {
    let server = world.servers.get_mut(&at(port)).unwrap();
    (server.up, server.run_id) = (true, format!("second-{port}"));
}

fn assert_master(world: &World, port: u16) {
    let transcript = &world.transcript;
    assert_eq!(world.group().address, at(port), "{transcript}");
    assert_eq!(
        transcript.contains("6381 SLAVEOF NO ONE"),
        port == 6381,
        "{transcript}"
    );
    assert!(world.group().plan.is_none(), "{transcript}");
}

/// The first choice answers again, so it has not failed. It is given up only when it is compared with the other replica.
#[test]
fn no_substitute_is_promoted_over_a_restarted_master() {
    let changes: [fn(&mut Server); 3] = [|s| s.offset = 50, |s| s.keys = 0, |s| s.priority = 0];
    for (change, is_back) in changes.into_iter().flat_map(|c| [(c, true), (c, false)]) {
        let mut world = with_unreachable_choice();
        restart(&mut world, 6380);
        change(world.servers.get_mut(&at(6380)).unwrap());
        if is_back {
            restart(&mut world, 6379);
        }
        world.probe();
        world.run(3_000);
        assert_master(&world, if is_back { 6379 } else { 6381 });
    }
}

/// The new choice was proposed while the master was still down.
#[test]
fn a_master_that_returns_while_a_substitute_is_committed_stays() {
    let mut world = with_unreachable_choice();
    world.commits = false;
    world.run(1_000);
    restart(&mut world, 6379);
    let plan = world.group().plan.clone().unwrap();
    world.probe();
    assert!(world.commit(&Command::Choose(Choose {
        master: name(),
        failover_epoch: plan.failover_epoch,
        leader_generation: plan.leader_generation,
        replica: at(6381),
        failed: Some(at(6380)),
        refused: vec![],
        at: WallTime(world.now.0),
    })));
    world.commits = true;
    world.run(3_000);
    assert_master(&world, 6379);
}

/// The failover leader died after its choice. A promotion that it has sent is kept, because the master's file may be incomplete.
#[test]
fn a_successor_promotes_no_replica_over_a_restarted_master() {
    let cases = [(true, false), (true, true), (false, false)];
    // The dead leader may be the only observer in the plan's evidence.
    for (observer, (is_back, is_promoted)) in cases.into_iter().flat_map(|case| [(ME, case), (OTHER, case)]) {
        let mut world = with_crashed_master();
        commit_plan(&mut world, OTHER, observer, EvidenceClass::Silent);
        if is_promoted {
            world.servers.get_mut(&at(6380)).unwrap().follows = None;
        }
        if is_back {
            restart(&mut world, 6379);
        }
        world.probe();
        world.input(GroupsInput::Peers(BTreeSet::from([NodeId(3)])));
        world.run(3_000);
        assert_master(&world, if is_back && !is_promoted { 6379 } else { 6380 });
    }
}

/// The log is slow, so the plan stays open until the master's next process could be copied.
#[test]
fn replicas_of_a_dead_master_are_parked_during_a_requested_failover() {
    let mut world = with_crashed_master();
    let lineage = &mut Arc::make_mut(world.state.groups.get_mut(&name()).unwrap()).lineage;
    for port in [6380, 6381] {
        let record = Record {
            run_id: format!("process-{port}").as_str().into(),
            was_master: false,
            ..lineage.servers[&at(6379)].clone()
        };
        Arc::make_mut(lineage).servers.insert(at(port), record);
    }
    (world.servers.values_mut()).for_each(|server| server.replid = Some("first"));
    (world.shows_ids, world.commits) = (true, false);
    world.probe();
    world.open(ME, true, None);
    let instances = &world.core.core.groups[&name()].instances;
    let mut master = InstanceFacts::clone(instances.get(&at(6379)).unwrap());
    master.class = EvidenceClass::Refused;
    world.input(GroupsInput::Instance(name(), Arc::new(master)));
    world.now = world.now.plus(50);
    world.input(GroupsInput::Timer);
    assert!(world.group().plan.is_some(), "{}", world.transcript);
    for port in [6380, 6381] {
        let follows = &world.servers[&at(port)].follows;
        assert_eq!(*follows, Some(at(port)), "{}", world.transcript);
    }
}
