//! A choice that had to wait, and what the log learns with the switch.

use super::*;
use crate::fixture::{lineage, snapshot};
use crate::model::history::Position;

/// The log knows the id `aa`.
fn with_line() -> World {
    let mut world = World::new();
    let group = world.state.groups.get_mut(&name()).unwrap();
    Arc::make_mut(group).lineage = lineage(&["aa"]);
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    world
}

/// A promoted server goes on under an id of its own. Were that not in the log together with the switch, nobody could tell after
/// another failure that the servers with that id are of this group.
#[test]
fn the_switch_names_the_id_that_the_promotion_made() {
    let mut world = with_line();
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
    assert!(lineage.line.knows("bb"), "{:?}", lineage.line);
    let place = lineage.servers[&at(6381)].position.clone();
    assert_eq!(
        place,
        Some(Position {
            id: "bb".into(),
            offset: 100
        })
    );
}

/// A master that was back for a moment gave its replicas another id. The one that is promoted shows that one as its past, and
/// only the master showed from where it goes on.
#[test]
fn the_switch_names_the_id_that_the_old_master_had_for_a_moment() {
    let mut world = with_line();
    world.probe();
    let replica = "role:slave master_replid:cc master_repl_offset:95 keys:10";
    let master =
        "role:master master_replid:cc master_replid2:aa second_repl_offset:91 master_repl_offset:95 keys:10";
    for (port, words, follows) in [(6379, master, None), (6381, replica, Some(at(6379)))] {
        let mut facts = InstanceFacts::new(at(port), world.now);
        (facts.connected, facts.has_current_snapshot) = (true, true);
        facts.run_id = format!("process-{port}").into();
        let text = format!("run_id:process-{port} {words}").replace(' ', "\n");
        facts.snapshot = Some(Arc::new(snapshot(&text, follows)));
        world.input(GroupsInput::Instance(name(), Arc::new(facts)));
    }
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    let promoted = world.servers.get_mut(&at(6381)).unwrap();
    (promoted.replid, promoted.former) = (Some("bb"), Some(("cc", 96)));
    world.open(ME, false, Some(at(6381)));

    let line = &world.group().lineage.line;
    let place = |id: &str, offset| Position {
        id: id.into(),
        offset,
    };
    let excess = line.excess(&place("aa", 100), &place("bb", 95), false);
    assert_eq!(
        excess.map(|e| (e.bytes, e.is_exact)),
        Some((10, true)),
        "{line:?}"
    );
}

/// Nothing was sent to it yet: nobody has to wait until it is given up.
#[test]
fn a_choice_that_comes_late_is_changed_if_that_replica_is_gone() {
    let mut world = World::new();
    for port in [6379, 6381] {
        world.servers.get_mut(&at(port)).unwrap().up = false;
    }
    world.probe();
    let command = Command::OpenFailover {
        master: name(),
        config_epoch: 0,
        failover_epoch: 1,
        failover_leader: ME,
        cause: PlanCause::ObjectivelyDown {
            agreeing: 2,
            odown_quorum: 2,
        },
        evidence: vec![],
        before: vec![],
        choice: Some((at(6381), vec![])),
        at: WallTime(world.now.0 - 900),
    };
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

/// Else the same replica would be chosen and refused for ever, and the group have no master.
#[test]
fn keys_of_a_server_that_may_not_be_promoted_keep_nobody_from_it() {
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

/// The log was slow, and the new master is back without its data before the switch is proposed again: as the process that the group has
/// chosen it would be followed, and everybody lose what they have.
#[test]
fn the_switch_names_no_other_process_than_the_chosen_one() {
    let mut world = with_line();
    world.servers.get_mut(&at(6379)).unwrap().up = false;
    world.probe();
    let seen = |world: &mut World, run_id: &str, words: &str, follows| {
        let mut facts = InstanceFacts::new(at(6381), world.now);
        (facts.connected, facts.has_current_snapshot) = (true, true);
        facts.run_id = run_id.into();
        let text = format!("run_id:{run_id} {words}").replace(' ', "\n");
        facts.snapshot = Some(Arc::new(snapshot(&text, follows)));
        world.input(GroupsInput::Instance(name(), Arc::new(facts)));
    };
    let replica = "role:slave master_replid:aa master_repl_offset:100 keys:10";
    seen(&mut world, "process-6381", replica, Some(at(6379)));
    world.before = Some(|world, _, what| world.commits &= !matches!(what, Operation::Promote { .. }));
    world.open(ME, false, Some(at(6381)));
    assert_eq!(world.group().address, at(6379), "{}", world.transcript);
    (world.before, world.commits) = (None, true);
    for _ in 0..50 {
        world.now = world.now.plus(100);
        seen(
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
