//! Tests delayed replica choices, and the replication history that a switch commits.

use super::*;
use crate::commit::payload::OpenFailover;
use crate::fixture::{lineage, snapshot};
use crate::model::history::Position;

/// A group whose committed history has the replication ID `aa`.
fn with_history() -> World {
    let mut world = World::new();
    let group = world.state.groups.get_mut(&name()).unwrap();
    Arc::make_mut(group).lineage = lineage(&["aa"]);
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    world
}

/// A promoted server takes a new replication ID. Unless that is committed with the switch, the servers that have it would look
/// unrelated after another failure.
#[test]
fn the_switch_records_the_new_replication_id() {
    let mut world = with_history();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    let replica = "run_id:process-6381 role:slave master_replid:aa master_repl_offset:100 keys:10";
    let mut facts = InstanceFacts::new(at(6381), world.now);
    (facts.connected, facts.has_current_snapshot) = (true, true);
    facts.run_id = "process-6381".into();
    facts.snapshot = Some(Arc::new(snapshot(&replica.replace(' ', "\n"), Some(at(6379)))));
    world.input(GroupsInput::Instance(name(), Arc::new(facts)));

    let promoted = world.servers.get_mut(&at(6381)).unwrap();
    (promoted.replid, promoted.former) = (Some("bb"), Some(("aa", 101)));
    world.open(ME, false, Some(at(6381)));

    let lineage = &world.group().lineage;
    assert!(lineage.chain.knows("bb"), "{:?}", lineage.chain);
    let position = lineage.servers[&at(6381)].position.clone();
    assert_eq!(
        position,
        Some(Position {
            id: "bb".into(),
            offset: 100
        })
    );
}

/// A master that returned briefly gave its replicas a new replication ID. The promoted replica reports that as its previous ID, and
/// only the old master reported where it forked.
#[test]
fn the_switch_records_a_short_lived_replication_id_of_the_old_master() {
    let mut world = with_history();
    world.probe();
    let replica = "role:slave master_replid:cc master_repl_offset:95 keys:10";
    let master =
        "role:master master_replid:cc master_replid2:aa second_repl_offset:91 master_repl_offset:95 keys:10";
    for (port, fields, follows) in [(6379, master, None), (6381, replica, Some(at(6379)))] {
        let mut facts = InstanceFacts::new(at(port), world.now);
        (facts.connected, facts.has_current_snapshot) = (true, true);
        facts.run_id = format!("process-{port}").into();
        let text = format!("run_id:process-{port} {fields}").replace(' ', "\n");
        facts.snapshot = Some(Arc::new(snapshot(&text, follows)));
        world.input(GroupsInput::Instance(name(), Arc::new(facts)));
    }
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    let promoted = world.servers.get_mut(&at(6381)).unwrap();
    (promoted.replid, promoted.former) = (Some("bb"), Some(("cc", 96)));
    world.open(ME, false, Some(at(6381)));

    let line = &world.group().lineage.chain;
    let position = |id: &str, offset| Position {
        id: id.into(),
        offset,
    };
    let excess = line.excess(&position("aa", 100), &position("bb", 95), false);
    assert_eq!(
        excess.map(|e| (e.bytes, e.is_exact)),
        Some((10, true)),
        "{line:?}"
    );
}

/// The replica has not been sent a command yet, so it can be replaced without waiting.
#[test]
fn a_choice_that_comes_late_is_changed_if_that_replica_is_gone() {
    let mut world = World::new();
    for port in [6379, 6381] {
        world.servers.get_mut(&at(port)).unwrap().up = false;
    }
    world.probe();
    let command = Command::OpenFailover(OpenFailover {
        master: name(),
        config_epoch: 0,
        failover_epoch: 1,
        failover_leader: ME,
        cause: PlanCause::ObjectivelyDown {
            agreeing: 2,
            odown_quorum: 2,
        },
        evidence: vec![],
        earlier_steps: vec![],
        choice: Some((at(6381), vec![])),
        at: WallTime(world.now.0 - 900),
    });
    assert!(world.commit(&command));
    let commits: Vec<&str> = world
        .lines()
        .into_iter()
        .filter(|l| l.contains("commit"))
        .collect();
    let expected = [
        "  commit: open",
        "  commit: choose 127.0.0.1:6380",
        "  commit: switch to 127.0.0.1:6380",
    ];
    assert_eq!(commits[..3], expected, "{}", world.transcript);
}

/// Otherwise the same replica would be chosen and refused forever, leaving the group without a master.
#[test]
fn keys_on_a_priority_zero_replica_do_not_block_an_empty_candidate() {
    let mut world = World::new();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.servers.get_mut(&at(6380)).unwrap().priority = 0;
    world.servers.get_mut(&at(6381)).unwrap().keys = 0;
    world.probe();
    world.open(ME, false, Some(at(6381)));
    assert!(
        world.transcript.contains("switch to 127.0.0.1:6381"),
        "{}",
        world.transcript
    );
}

/// The commit is slow, and the new master restarts empty before the switch is proposed again. If the switch recorded the new process,
/// all replicas would copy it and lose their data.
#[test]
fn the_switch_records_only_the_chosen_process() {
    let mut world = with_history();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    let report = |world: &mut World, run_id: &str, fields: &str, follows| {
        let mut facts = InstanceFacts::new(at(6381), world.now);
        (facts.connected, facts.has_current_snapshot) = (true, true);
        facts.run_id = run_id.into();
        let text = format!("run_id:{run_id} {fields}").replace(' ', "\n");
        facts.snapshot = Some(Arc::new(snapshot(&text, follows)));
        world.input(GroupsInput::Instance(name(), Arc::new(facts)));
    };
    let replica = "role:slave master_replid:aa master_repl_offset:100 keys:10";
    report(&mut world, "process-6381", replica, Some(at(6379)));
    world.before = Some(|world, _, what| world.commits &= !matches!(what, Operation::Promote { .. }));
    world.open(ME, false, Some(at(6381)));
    assert_eq!(world.group().address, at(6379), "{}", world.transcript);
    (world.before, world.commits) = (None, true);
    for _ in 0..50 {
        world.now = world.now.plus(100);
        report(
            &mut world,
            "empty",
            "role:master master_replid:zz master_repl_offset:0 keys:0",
            None,
        );
        world.input(GroupsInput::Timer);
    }
    assert_eq!(world.group().address, at(6381), "{}", world.transcript);
    let record = world.group().lineage.servers.get(&at(6381));
    assert!(record.is_none_or(|record| record.run_id != "empty"), "{record:?}");
}
