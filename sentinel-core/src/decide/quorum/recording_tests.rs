//! Tests the recording of a group's replication history and in-sync set, including after the master's process is replaced.

use super::*;
use crate::commit::Outcome;
use crate::fixture::snapshot;
use crate::model::history::{Branch, Fork, Position, Record};
use sentinel_proto::types::HostPort;

/// Makes a server report the run ID `run` and these `INFO` lines.
fn showing(run: &'static str, lines: String, follows: Option<u16>) -> impl Fn(&mut InstanceFacts) {
    move |facts| {
        let role = if follows.is_some() {
            "slave\nmaster_link_status:up"
        } else {
            "master"
        };
        let text = format!("run_id:{run}\nrole:{role}\nconfig_file:/m\nexecutable:/redis\n{lines}");
        let mut seen = snapshot(&text, follows.map(at));
        (seen.at, seen.full_info_at) = (facts.last_ok, facts.last_ok);
        facts.run_id = run.into();
        facts.snapshot = Some(Arc::new(seen));
        facts.has_current_snapshot = true;
        if let Some(report) = &mut facts.report {
            report.link = ReplicationLink::Up;
        }
    }
}

fn position(id: &str, offset: u64, keys: u64) -> String {
    format!("master_replid:{id}\nmaster_repl_offset:{offset}\nslave_repl_offset:{offset}\nkeys:{keys}")
}

fn known() -> World {
    let mut world = World::new();
    world.see(6379, showing("m", position("aaaa", 100, 5), None));
    world.see(6380, showing("r", position("aaaa", 100, 5), Some(6379)));
    world
}

/// Advances time in steps that are too short to trigger TILT.
fn pass(world: &mut World, ms: u64) {
    for _ in 0..ms / 500 {
        world.pass(500);
    }
}

fn branch(id: &str, fork: Option<(&str, u64)>) -> Branch {
    Branch {
        id: id.into(),
        fork: fork.map(|(id, offset)| Fork {
            parent: Position {
                id: id.into(),
                offset,
            },
            start: offset,
            is_fuzzy: false,
        }),
    }
}

type Unrecorded = (Vec<Branch>, Vec<(HostPort, Record)>);

/// Applies the last proposal, which must be a `RecordLineage`, and returns its contents.
fn recorded(world: &mut World) -> Option<Unrecorded> {
    let command = world.proposals().into_iter().last().cloned()?;
    let index = world.state.last_applied + 1;
    assert_eq!(apply(&mut world.state, index, &command).0, Outcome::Done);
    world.input(GroupsInput::Proposed(name(), Proposer::Decide, Some(index)));
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    world.effects.clear();
    match command {
        Command::RecordLineage {
            branches, servers, ..
        } => Some((branches, servers)),
        other => panic!("{other:?}"),
    }
}

#[test]
fn changes_are_batched_into_one_entry() {
    let mut world = known();
    assert_eq!(world.proposals(), Vec::<&Command>::new());
    world.pass(1_000);
    let (branches, servers) = recorded(&mut world).unwrap();
    assert_eq!(branches, [branch("aaaa", None)]);
    let actual: Vec<_> = servers
        .iter()
        .map(|(a, r)| (a.port, r.in_sync, r.run_id.as_str(), r.keys))
        .collect();
    assert_eq!(actual, [(6379, true, "m", 5), (6380, true, "r", 5)]);
    assert!(servers[0].1.was_master && !servers[1].1.was_master);
    world.pass(5_000);
    assert_eq!(world.proposals(), Vec::<&Command>::new(), "nothing is new");
}

#[test]
fn offsets_are_recorded_after_writes_but_not_after_pings() {
    let mut world = known();
    world.pass(1_000);
    recorded(&mut world).unwrap();
    world.see(6379, showing("m", position("aaaa", 142, 5), None));
    pass(&mut world, 31_000);
    let is_note = |effect: &GroupsEffect| matches!(effect, GroupsEffect::ProposeUntracked(_));
    assert!(!world.effects.iter().any(is_note), "three PINGs");

    let (mut world, note) = advanced();
    assert_eq!(apply(&mut world.state, 90, &note).0, Outcome::Done);
    assert_eq!(recorded_position(&world.state), (999, 6));
}

/// Advances to half a minute after the first record, and returns the `RecordPositions` entry.
fn advanced() -> (World, Command) {
    let mut world = known();
    world.pass(1_000);
    recorded(&mut world).unwrap();
    pass(&mut world, 31_000);
    world.see(6379, showing("m", position("aaaa", 999, 6), None));
    pass(&mut world, 2_000);
    assert_eq!(world.proposals(), Vec::<&Command>::new());
    let note = world.effects.iter().find_map(|effect| match effect {
        GroupsEffect::ProposeUntracked(command) => Some(command.clone()),
        _ => None,
    });
    (world, note.unwrap())
}

fn recorded_position(state: &State) -> (u64, u64) {
    let record = state.groups[&name()].lineage.servers.get(&at(6379)).unwrap();
    (record.position.as_ref().unwrap().offset, record.keys)
}

#[test]
fn late_offsets_do_not_overwrite_a_newer_record() {
    let changes: [fn(&mut crate::commit::Group, &mut Record); 3] = [
        |_, record| (record.run_id, record.seen.0) = ("later".into(), record.seen.0 + 1),
        |_, record| record.in_sync = false,
        |group, _| group.config_epoch += 1,
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let (mut world, note) = advanced();
        let group = Arc::make_mut(world.state.groups.get_mut(&name()).unwrap());
        let mut record = group.lineage.servers.get(&at(6379)).unwrap().clone();
        change(group, &mut record);
        Arc::make_mut(&mut group.lineage).servers.insert(at(6379), record);
        assert_eq!(apply(&mut world.state, 90, &note).0, Outcome::Done);
        assert_eq!(recorded_position(&world.state), (100, 5), "change {number}");
    }
}

#[test]
fn the_id_of_a_promotion_is_recorded_at_once() {
    let mut world = known();
    world.pass(1_000);
    recorded(&mut world).unwrap();
    let promoted =
        "master_replid:bbbb\nmaster_replid2:aaaa\nsecond_repl_offset:91\nmaster_repl_offset:120\nkeys:5";
    world.see(6379, showing("m", promoted.to_owned(), None));
    let (branches, _) = recorded(&mut world).unwrap();
    assert_eq!(branches, [branch("bbbb", Some(("aaaa", 90)))]);
}

#[test]
fn a_master_id_with_an_unknown_parent_is_recorded_at_once() {
    let mut world = known();
    world.pass(1_000);
    recorded(&mut world).unwrap();
    // The promoted replica had copied a master that restarted empty, whose new ID was never recorded.
    let unknown =
        "master_replid:cccc\nmaster_replid2:bbbb\nsecond_repl_offset:91\nmaster_repl_offset:120\nkeys:5";
    world.see(6379, showing("m", unknown.to_owned(), None));
    let (branches, _) = recorded(&mut world).unwrap();
    assert_eq!(
        branches,
        [
            Branch::assumed(
                "bbbb",
                Some(&Position {
                    id: "aaaa".into(),
                    offset: 100
                })
            ),
            branch("cccc", Some(("bbbb", 90)))
        ]
    );
}

#[test]
fn a_server_leaves_the_set_when_the_master_has_served_without_it() {
    let mut world = known();
    world.pass(1_000);
    recorded(&mut world).unwrap();
    world.see(6380, |f| f.connected = false);
    pass(&mut world, 9_000);
    assert_eq!(world.proposals(), Vec::<&Command>::new());
    pass(&mut world, 2_500);
    let (_, servers) = recorded(&mut world).unwrap();
    let actual: Vec<_> = servers.iter().map(|(a, r)| (a.port, r.in_sync)).collect();
    assert_eq!(actual, [(6380, false)]);
}

#[test]
fn an_unrelated_server_at_the_masters_address_is_down_if_a_replica_has_the_data() {
    for (keys, down) in [(5, true), (0, false)] {
        let mut world = known();
        world.pass(1_000);
        recorded(&mut world).unwrap();
        let (run, id) = if down { ("r", "aaaa") } else { ("r2", "gggg") };
        world.see(6380, showing(run, position(id, 100, keys), None));
        world.effects.clear();
        world.see(6379, |f| {
            showing("x", position("ffff", 900, 7), None)(f);
            Arc::make_mut(f.snapshot.as_mut().unwrap()).loaded_snapshot = true;
        });
        let actual = world.effects.iter().find_map(|e| match e {
            GroupsEffect::Broadcast(all) => all.iter().find(|o| o.down).map(|o| (o.down, o.class)),
            _ => None,
        });
        assert_eq!(
            actual,
            down.then_some((true, EvidenceClass::Foreign)),
            "{keys} keys"
        );
        world.hear(2, |o| o.class = EvidenceClass::Foreign);
        assert_eq!(world.events().iter().any(|e| e.starts_with("+odown")), down);
    }
}

#[test]
fn a_restart_from_a_snapshot_marks_the_end_of_the_old_id() {
    for (aof, is_noted) in [(0, true), (1, false)] {
        let mut world = known();
        world.pass(1_000);
        recorded(&mut world).unwrap();
        let older =
            "master_replid:bbbb\nmaster_replid2:aaaa\nsecond_repl_offset:61\nmaster_repl_offset:60\nkeys:4";
        let copied = position("bbbb", 60, 4);
        world.see(6380, showing("r", copied, Some(6379)));
        world.see(6379, showing("m2", format!("{older}\naof_enabled:{aof}"), None));
        pass(&mut world, 1_500);
        let (branches, _) = recorded(&mut world).unwrap();
        assert_eq!(
            branches.contains(&Branch::end_of("aaaa")),
            is_noted,
            "{branches:?}"
        );
        let known = &world.state.groups[&name()].lineage.chain;
        assert!(known.ids().all(|id| id.len() == 4), "it is no id");
    }
}

/// A replica has more data than a master that restarted from an older snapshot, but only this node sees it as promotable.
#[test]
fn without_odown_a_restarted_master_is_recorded_after_data_grace() {
    let mut world = known();
    world.pass(1_000);
    recorded(&mut world).unwrap();
    let manually = |facts: &mut InstanceFacts| {
        showing("r", position("aaaa", 9_001, 50), None)(facts);
        facts.report.as_mut().unwrap().role = ReportedRole::Master;
    };
    let older =
        "master_replid:bbbb\nmaster_replid2:aaaa\nsecond_repl_offset:61\nmaster_repl_offset:60\nkeys:4";
    world.see(6380, manually);
    world.see(6379, showing("m2", older.to_owned(), None));
    let grace_ms = world.state.groups[&name()].options.data_grace_ms;
    let is_recorded = |world: &mut World| {
        let (_, servers) = recorded(world).unwrap_or_default();
        servers
            .iter()
            .any(|(address, record)| *address == at(6379) && record.run_id == "m2")
    };
    pass(&mut world, grace_ms - 2_000);
    assert!(!is_recorded(&mut world), "it is to be replaced");
    pass(&mut world, 4_000);
    assert!(is_recorded(&mut world));
}

#[test]
fn a_switch_that_a_redis_sentinel_announces_is_judged_without_a_timer() {
    let mut world = known();
    world.pass(1_000);
    recorded(&mut world).unwrap();
    let fork = "\nmaster_replid2:aaaa\nsecond_repl_offset:101";
    world.see(6380, showing("r", position("bbbb", 100, 5) + fork, None));
    for (port, config_epoch, is_replaced) in [(6379, 0, false), (6381, 9, false), (6380, 9, true)] {
        let hello = format!(
            "10.0.0.7,26379,{},9,m,127.0.0.1,{port},{config_epoch}",
            "7".repeat(40)
        );
        world.input(GroupsInput::Hello(name(), hello.parse().unwrap()));
        let says_down = |effect: &GroupsEffect| match effect {
            GroupsEffect::Broadcast(opinions) => opinions.iter().any(|opinion| opinion.down),
            _ => false,
        };
        assert_eq!(world.effects.iter().any(says_down), is_replaced, "{hello}");
    }
}
