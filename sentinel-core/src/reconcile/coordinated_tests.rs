//! Tests the plans that release 0.6.0 left open after it sent the master `FAILOVER TO`.

use super::*;

/// The plan has chosen the replica on port 6380, and its leader is gone.
fn inherit(prepare: impl FnOnce(&mut World)) -> World {
    let mut world = World::new();
    for server in world.servers.values_mut() {
        server.replid = Some("aaaa");
    }
    world.open_for(PlanCause::Coordinated, OTHER, Some(at(6380)));
    prepare(&mut world);
    world.input(GroupsInput::Peers(BTreeSet::from([NodeId(3)])));
    world.run(8_000);
    assert!(world.group().plan.is_none(), "{}", world.transcript);
    let masters = world
        .servers
        .iter()
        .filter(|(_, server)| server.follows.is_none());
    let masters: Vec<_> = masters
        .map(|(address, server)| (address, server.paused))
        .collect();
    assert_eq!(masters, [(&world.group().address, false)], "{}", world.transcript);
    world
}

#[test]
fn a_master_that_still_waits_is_replaced_like_any_other() {
    let world = inherit(|world| world.servers.get_mut(&at(6379)).unwrap().paused = true);
    assert_eq!(world.group().address, at(6380), "{}", world.transcript);
}

#[test]
fn a_master_whose_replica_never_catches_up_stays() {
    let world = inherit(|world| {
        let master = world.servers.get_mut(&at(6379)).unwrap();
        (master.paused, master.offset) = (true, 500);
    });
    assert_eq!(world.group().address, at(6379), "{}", world.transcript);
}

#[test]
fn swapped_roles_are_committed() {
    let world = inherit(|world| {
        let old = world.servers.get_mut(&at(6379)).unwrap();
        (old.paused, old.follows, old.replid) = (true, Some(at(6380)), Some("bbbb"));
        let new = world.servers.get_mut(&at(6380)).unwrap();
        (new.follows, new.replid, new.former) = (None, Some("bbbb"), Some(("aaaa", 101)));
    });
    assert_eq!(world.group().address, at(6380), "{}", world.transcript);
    assert!(!world.transcript.contains("steps up"), "{}", world.transcript);
}
