//! Tests a master that returns while the other sentinels still report it down.

use super::*;

/// Reports a master that has been back `since` then and an unlinked replica, while both peers still report the master down.
fn see_it_back(world: &mut World, since: MonoTime) {
    let seen = |role: &str, follows: Option<u16>| {
        let lines = format!(
            "run_id:{role}\nrole:{role}\nmaster_replid:ffff\nmaster_repl_offset:5\nslave_repl_offset:5\nkeys:5"
        );
        Some(Arc::new(crate::fixture::snapshot(&lines, follows.map(at))))
    };
    world.see(6380, |f| {
        (f.snapshot, f.has_current_snapshot) = (seen("slave", Some(6379)), true)
    });
    world.see(6379, |f| {
        (f.snapshot, f.has_current_snapshot) = (seen("master", None), true);
        f.class_since = since;
    });
    for from in [2, 3] {
        world.hear(from, |_| {});
    }
}

#[test]
fn a_recovered_master_is_not_replaced_before_peers_can_notice() {
    let mut world = World::new();
    let record = crate::model::history::Record {
        in_sync: true,
        run_id: "before".into(),
        position: None,
        keys: 5,
        persists: true,
        has_aof: false,
        was_master: true,
        config_file: Default::default(),
        executable: Default::default(),
        seen: WallTime(1),
    };
    let mut lineage = crate::model::history::Lineage::default();
    lineage.servers.insert(at(6379), record);
    let group = world.state.groups.get_mut(&name()).unwrap();
    Arc::make_mut(group).lineage = Arc::new(lineage);
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    let led_by = |node: u64| GroupsInput::Raft {
        raft_leader: Some(NodeId(node)),
        has_majority: true,
    };
    world.input(led_by(2));
    world.see_master_down();
    for from in [2, 3] {
        world.hear(from, |_| {});
    }
    world.pass(1_200);
    let since = world.now;
    see_it_back(&mut world, since);
    world.input(led_by(1));
    assert_eq!(world.proposals(), Vec::<&Command>::new(), "it stays");
    world.pass(1_200);
    see_it_back(&mut world, since);
    world.pass(200);
    let opened = |c: &&Command| matches!(c, Command::OpenFailover(_));
    assert!(
        world.proposals().iter().any(opened),
        "a majority does not hear it"
    );
}
