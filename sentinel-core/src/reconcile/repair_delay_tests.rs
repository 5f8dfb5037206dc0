//! Tests that repairs wait after a group is imported from configuration files, one of which may name a former master.

use super::*;
use crate::commit::payload::Import;
use crate::observe::repair_delay::{ABSENT_MS, REPAIR_DELAY_MS};

/// The stale file was imported first. It names 6379, a master without replicas, while 6381 replicates from the true master 6380.
fn stale() -> World {
    let mut world = World::new();
    world.core = Engine::new(ME, Arc::new(world.state.clone()), world.now);
    world.input(GroupsInput::Raft {
        raft_leader: Some(ME),
        has_majority: true,
    });
    world.input(GroupsInput::Peers(BTreeSet::from([OTHER, NodeId(3)])));
    world.servers.get_mut(&at(6380)).unwrap().follows = None;
    world.servers.get_mut(&at(6381)).unwrap().follows = Some(at(6380));
    world
}

#[test]
fn repairs_wait_until_all_files_could_have_been_imported() {
    let mut world = stale();
    world.servers.get_mut(&at(6381)).unwrap().follows = Some(at(6379));
    world.run(REPAIR_DELAY_MS - 100);
    assert_eq!(world.lines(), Vec::<&str>::new());
    world.run(400);
    assert!(world.transcript.contains("6380 SLAVEOF"), "{}", world.transcript);
}

#[test]
fn a_newer_file_imported_in_time_keeps_the_true_master() {
    let mut world = stale();
    // A file can change the address only before failover is enabled.
    Arc::make_mut(&mut world.state.membership).enabled = Default::default();
    world.input(GroupsInput::State(Arc::new(world.state.clone())));
    world.run(2 * REPAIR_DELAY_MS);
    assert_eq!(world.lines(), Vec::<&str>::new());
    let import = Command::Import(Import {
        master: name(),
        address: at(6380),
        options: Box::new(options()),
        config_epoch: 7,
        current_epoch: 7,
        replicas: vec![at(6379), at(6381)],
        at: WallTime(3),
    });
    assert!(world.commit(&import));
    assert!(world.commit(&Command::EnableFailover { master: name() }));
    world.transcript.clear();
    // A still newer file may be on its way.
    world.run(REPAIR_DELAY_MS - 100);
    assert_eq!(world.lines(), Vec::<&str>::new());
    world.run(400);
    assert!(world.transcript.contains("6379 SLAVEOF"), "{}", world.transcript);
    let follows: Vec<_> = world.servers.values().map(|s| s.follows.clone()).collect();
    assert_eq!(follows, [Some(at(6380)), None, Some(at(6380))]);
}

#[test]
fn a_master_with_replicas_is_not_demoted_on_the_evidence_of_files_alone() {
    let mut world = stale();
    world.input(GroupsInput::Peers(BTreeSet::from([OTHER])));
    world.run(3 * REPAIR_DELAY_MS);
    world.input(GroupsInput::Peers(BTreeSet::from([OTHER, NodeId(3)])));
    world.run(ABSENT_MS + 2 * REPAIR_DELAY_MS);
    let events: Vec<_> = world.lines().iter().map(|line| line.split(' ').next()).collect();
    assert_eq!(events, [Some("+data-held"); 2]);
    assert!(!world.transcript.contains("SLAVEOF"), "{}", world.transcript);

    // A second master without replicas is demoted after the initial delay.
    let mut stray = stale();
    stray.input(GroupsInput::Peers(BTreeSet::from([OTHER])));
    stray.servers.get_mut(&at(6381)).unwrap().follows = Some(at(6379));
    stray.run(REPAIR_DELAY_MS + 500);
    assert!(stray.transcript.contains("6380 SLAVEOF"), "{}", stray.transcript);
}
