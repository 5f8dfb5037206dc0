//! `c481cb4/` is the log and snapshot of one sentinel of that release, from a run with real servers. In the group `held`, the
//! replica on port 17002 was promoted manually and written to. In the group `parked`, the master restarted from an old snapshot.
//!
//! `1247ca4/` is a data directory of that release after a failover of `m` to port 17002, and `SENTINEL SET m parallel-syncs 7`.

use std::path::Path;
use std::sync::Arc;

use raft_store::{DataDir, DirOptions, RaftSettings};
use sentinel_proto::{HostPort, MasterName};

use crate::common::open;

#[tokio::test]
async fn a_held_server_and_a_parked_master_of_c481cb4_are_recovered() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("raft");
    drop(DataDir::open(&path, &DirOptions::default()).unwrap());
    std::fs::create_dir_all(path.join("gen-1")).unwrap();
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/store/c481cb4");
    for file in ["CURRENT", "gen-1/committed", "gen-1/log.redb", "gen-1/snapshot"] {
        std::fs::copy(released.join(file), path.join(file)).unwrap();
    }
    let state = open(&Arc::default(), path, RaftSettings::default())
        .await
        .unwrap()
        .recovered;
    let lineage = |name| &state.groups.get(&MasterName::new(name).unwrap()).unwrap().lineage;
    assert_eq!((state.members.len(), state.understood), (3, 6));
    assert!(lineage("parked").parked.is_some());
    let held = lineage("held")
        .servers
        .get(&HostPort::new("127.0.0.1", 17002))
        .unwrap();
    assert!(held.was_master && !held.in_sync, "{held:?}");
    assert!(
        lineage("held")
            .line
            .is_by_hand(&held.position.as_ref().unwrap().id)
    );
}

#[tokio::test]
async fn the_master_and_options_of_1247ca4_are_recovered() {
    let folder = tempfile::tempdir().unwrap();
    for file in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/store/1247ca4"))
        .unwrap()
        .flatten()
    {
        std::fs::copy(file.path(), folder.path().join(file.file_name())).unwrap();
    }
    let exported = raft_store::read_state(folder.path()).unwrap().unwrap();
    assert!(!raft_store::was_converted(folder.path()));
    drop(
        DataDir::open_or_repair(
            folder.path(),
            &DirOptions {
                myid: None,
                accept_moved: true,
            },
        )
        .unwrap(),
    );
    assert!(raft_store::was_converted(folder.path()));
    let opened = open(&Arc::default(), folder.path().into(), RaftSettings::default())
        .await
        .unwrap();
    for state in [&exported, &opened.recovered] {
        let group = state.groups.get("m").unwrap();
        assert_eq!(
            (
                group.address.port,
                group.config_epoch,
                group.options.parallel_syncs
            ),
            (17002, 1, 7)
        );
    }
}
