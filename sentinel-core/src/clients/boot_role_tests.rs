use std::sync::Arc;

use sentinel_proto::types::WallTime;

use super::*;
use crate::fixture::{at, lineage, name, options, three_nodes};
use crate::model::history::Record;

fn position(offset: u64) -> Option<Position> {
    Some(Position {
        id: "aaaa".into(),
        offset,
    })
}

fn record(keys: u64, persists: bool) -> Record {
    Record {
        in_sync: true,
        run_id: "run".into(),
        position: position(500),
        keys,
        persists,
        has_aof: false,
        // A replica always has the snapshot of its last full sync.
        was_master: !persists,
        config_file: Default::default(),
        executable: Default::default(),
        seen: WallTime(1),
    }
}

/// The master at 6379 and replicas at 6380 and 6381, with what is recorded of each.
fn group(records: [Option<Record>; 3]) -> Group {
    let state = three_nodes(options());
    let mut group = (**state.groups.get(&name()).unwrap()).clone();
    let known = Arc::make_mut(&mut group.lineage);
    *known = (*lineage(&["aaaa"])).clone();
    known.servers = (6379..)
        .zip(records)
        .filter_map(|(port, record)| Some((at(port), record?)))
        .collect();
    group
}

fn live(offset: u64) -> LiveMaster {
    LiveMaster {
        run_id: "run".to_owned(),
        position: position(offset),
    }
}

fn role_for(group: &Group, port: u16, has_data: Option<bool>, master: Option<LiveMaster>) -> BootRole {
    let server = &at(port);
    let starting = StartingServer {
        server,
        has_data,
        waited_ms: 0,
    };
    boot_role(group, starting, &RunningServers { master, ..both() })
}

/// Both replicas are up.
fn both() -> RunningServers {
    RunningServers {
        replicas: [at(6380), at(6381)].into(),
        ..RunningServers::default()
    }
}

#[test]
fn a_master_with_data_waits_for_replicas_up_to_data_grace() {
    let full = || Some(record(5, true));
    let all = group([full(), full(), full()]);
    let server = &at(6379);
    let ask = |waited_ms, running: &[u16]| {
        let starting = StartingServer {
            server,
            has_data: Some(true),
            waited_ms,
        };
        let running = RunningServers {
            replicas: running.iter().map(|port| at(*port)).collect(),
            ..RunningServers::default()
        };
        boot_role(&all, starting, &running)
    };
    let wait = BootRole::Wait(BootWait::UnreachableReplicas(vec![at(6381)]));
    assert_eq!(ask(0, &[6380]), wait);
    let grace_ms = all.options.data_grace_ms;
    // The master may have an old snapshot, so it accepts no writes until it has been compared with the replicas.
    assert_eq!(ask(0, &[6380, 6381]), BootRole::ReplicaOf(at(6379)));
    assert_eq!(ask(grace_ms, &[6380]), BootRole::ReplicaOf(at(6379)));
    assert_eq!(ask(grace_ms, &[]), BootRole::Master);
}

#[test]
fn a_master_is_not_parked_while_failover_is_paused() {
    let full = || Some(record(5, true));
    let all = group([full(), full(), full()]);
    let running = RunningServers {
        is_failover_disabled: true,
        ..both()
    };
    let ask = |has_data| {
        let starting = StartingServer {
            server: &at(6379),
            has_data: Some(has_data),
            waited_ms: 0,
        };
        boot_role(&all, starting, &running)
    };
    assert_eq!(ask(true), BootRole::Master);
    assert!(matches!(
        ask(false),
        BootRole::Wait(BootWait::ReplicasWithData(_))
    ));
}

#[test]
fn a_backup_of_an_emptied_group_starts_during_a_pause() {
    let emptied = || Some(record(0, true));
    let starting = StartingServer {
        server: &at(6379),
        has_data: Some(true),
        waited_ms: 0,
    };
    let running = RunningServers {
        is_failover_disabled: true,
        with_keys: both().replicas,
        ..both()
    };
    assert_eq!(
        boot_role(&group([emptied(), emptied(), emptied()]), starting, &running),
        BootRole::Master
    );
}

#[test]
fn an_empty_master_is_held_back_while_a_replica_may_have_data() {
    let full = || Some(record(5, true));
    let all = group([full(), full(), full()]);
    let itself = BootRole::ReplicaOf(at(6379));
    assert_eq!(role_for(&all, 6379, Some(false), None), itself);
    let ask = |group: &Group, running: &RunningServers, waited_ms| {
        let starting = StartingServer {
            server: &at(6379),
            has_data: Some(false),
            waited_ms,
        };
        boot_role(group, starting, running)
    };
    let nobody = RunningServers::default();
    let holders = BootRole::Wait(BootWait::ReplicasWithData(vec![at(6380), at(6381)]));
    assert_eq!(ask(&all, &nobody, 0), holders);
    assert_eq!(ask(&all, &nobody, u64::MAX), holders);
    // The master persists nothing, but one replica does.
    let cache = group([Some(record(5, false)), Some(record(5, false)), full()]);
    let holders = BootRole::Wait(BootWait::ReplicasWithData(vec![at(6381)]));
    assert_eq!(ask(&cache, &nobody, 0), holders);
    assert_eq!(role_for(&cache, 6379, None, None), itself);
    for nothing in [group([None, None, None]), group([full(), None, None])] {
        assert_eq!(role_for(&nothing, 6379, Some(false), None), BootRole::Master);
    }
}

#[test]
fn a_replica_attaches_only_to_a_master_that_has_its_data() {
    let full = || Some(record(5, true));
    let all = group([full(), full(), full()]);
    let of = |port| BootRole::ReplicaOf(at(port));
    let role_for = |has_data, master| role_for(&all, 6380, has_data, master);
    assert_eq!(role_for(None, Some(live(600))), of(6379));
    assert_eq!(role_for(None, None), of(6380), "who comes later may have less");
    assert_eq!(role_for(Some(false), None), of(6379), "nothing to lose");
    let another = LiveMaster {
        run_id: "new".to_owned(),
        ..live(600)
    };
    assert_eq!(
        role_for(None, Some(another)),
        of(6380),
        "it came back, and nobody compared"
    );
    let foreign = LiveMaster {
        position: Some(Position {
            id: "bbbb".into(),
            offset: 9,
        }),
        ..live(0)
    };
    assert_eq!(role_for(None, Some(foreign)), of(6380));
}

#[test]
fn a_new_server_waits_for_a_master() {
    let all = group([Some(record(5, true)), None, None]);
    assert_eq!(
        role_for(&all, 1, None, Some(live(1))),
        BootRole::ReplicaOf(at(6379))
    );
    let wait = BootWait::NoMaster(at(6379));
    assert_eq!(role_for(&all, 1, None, None), BootRole::Wait(wait));
}

/// After a total outage the replicas start at once, and the master starts when they are running.
#[test]
fn a_cold_start_of_all_servers_does_not_deadlock() {
    let records = || {
        [
            None,
            Some(record(0, true)),
            Some(record(5, false)),
            Some(record(5, true)),
        ]
        .into_iter()
    };
    for a in records() {
        for b in records() {
            for disks in 0..8u8 {
                let group = group([a.clone(), b.clone(), Some(record(5, true))]);
                let ask = |port: u16, running: &RunningServers| {
                    let starting = StartingServer {
                        server: &at(port),
                        has_data: Some(disks & (1 << (port - 6379)) != 0),
                        waited_ms: 0,
                    };
                    boot_role(&group, starting, running)
                };
                let nobody = RunningServers::default();
                for replica in [6380, 6381] {
                    assert!(matches!(ask(replica, &nobody), BootRole::ReplicaOf(_)));
                }
                let role = ask(6379, &both());
                let starts = !matches!(role, BootRole::Wait(_));
                assert!(starts, "{role:?}");
            }
        }
    }
}
