//! Tests that this build opens the stores of earlier releases. Each fixture directory is named after its release's commit.
//!
//! `c481cb4/` is the log and snapshot of one sentinel of that release, from a run with real servers. In the group `held`, the
//! replica on port 17002 was promoted manually and written to. In the group `parked`, the master restarted from an old snapshot.
//!
//! `1247ca4/` is a data directory of that release after a failover of `m` to port 17002, and `SENTINEL SET m parallel-syncs 7`.
//!
//! `b786344/` has two groups. `m` failed over to port 17003 after a crash, and has `parallel-syncs 7`. `s` has `durability sync`, and
//! switched over to port 17013.
//!
//! `957bfe04/` is a cluster that recovered automatically from two lost directories. Then it did the same as in `b786344/`, and
//! paused `m`.
//!
//! `80dbce7d/` did the same as `b786344/`, with crash detection for `m`. Then the replica of `m` on port 17002 was promoted manually
//! and written to, and the replica of `s` on port 17012 was drained.
//!
//! `ffc65577/` comes from `tools/store-release`: `m` failed over to port 17003 and has the write fence, and `s` has `trust-aof`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_store::{DataDir, DirOptions, RaftSettings};
use sentinel_core::commit::State;
use sentinel_proto::{HostPort, MasterName};

use crate::common::open;

/// Makes a data directory in `folder` with the store of a release, and returns its path.
pub(crate) fn released(commit: &str, folder: &Path) -> PathBuf {
    let path = folder.join("raft");
    drop(DataDir::open(&path, &DirOptions::default()).unwrap());
    let generation = if commit == "957bfe04" { "gen-2" } else { "gen-1" };
    std::fs::create_dir_all(path.join(generation)).unwrap();
    let released = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/store")
        .join(commit);
    let stored = ["committed", "log.redb", "snapshot"].map(|file| Path::new(generation).join(file));
    for file in stored.into_iter().chain(["CURRENT".into()]) {
        std::fs::copy(released.join(&file), path.join(&file)).unwrap();
    }
    path
}

/// The state of a release's store of three voters, as an export reads it and as a start recovers it.
async fn states_of(commit: &str) -> [Arc<State>; 2] {
    let folder = tempfile::tempdir().unwrap();
    let path = released(commit, folder.path());
    let exported = raft_store::read_state(&path).unwrap().unwrap();
    let opened = open(&Arc::default(), path, RaftSettings::default())
        .await
        .unwrap();
    assert_eq!(opened.handle.status().voters.len(), 3);
    [Arc::new(exported), opened.recovered]
}

#[tokio::test]
async fn the_masters_options_and_ledger_of_b786344_are_recovered() {
    for state in states_of("b786344").await {
        let (m, s) = (state.groups.get("m").unwrap(), state.groups.get("s").unwrap());
        assert_eq!((state.members.len(), state.log_version), (3, 8));
        assert_eq!((m.address.port, m.options.parallel_syncs), (17003, 7));
        assert_eq!((s.address.port, s.history.len()), (17013, 1));
        let enrolled = s.ledger.as_ref().unwrap().replicas.keys();
        assert_eq!(
            enrolled.map(|replica| replica.port).collect::<Vec<_>>(),
            [17011, 17012]
        );
    }
}

#[tokio::test]
async fn the_recovery_pause_and_ledger_of_957bfe04_are_recovered() {
    for state in states_of("957bfe04").await {
        let (m, s) = (state.groups.get("m").unwrap(), state.groups.get("s").unwrap());
        assert_eq!((state.members.len(), state.log_version), (3, 11));
        assert_eq!((m.address.port, m.options.parallel_syncs), (17003, 7));
        assert!(m.config_epoch > 1_000_000 && !state.may_act(&m.name));
        assert!(state.recovery.recovered_at.is_some() && state.membership.predecessors.len() == 1);
        assert_eq!(
            (s.address.port, s.ledger.as_ref().unwrap().replicas.len()),
            (17013, 2)
        );
    }
}

#[tokio::test]
async fn the_protection_drain_mark_and_ledger_of_80dbce7d_are_recovered() {
    for state in states_of("80dbce7d").await {
        let (m, s) = (state.groups.get("m").unwrap(), state.groups.get("s").unwrap());
        assert_eq!((state.members.len(), state.log_version), (3, 12));
        assert_eq!(
            (
                m.address.port,
                m.options.parallel_syncs,
                m.options.crash_down_after_ms
            ),
            (17003, 7, 100)
        );
        assert!(
            m.lineage
                .protected
                .keys()
                .eq([&HostPort::new("127.0.0.1", 17002)])
        );
        assert!(
            s.draining
                .as_ref()
                .unwrap()
                .marks
                .keys()
                .eq([&HostPort::new("127.0.0.1", 17012)])
        );
        assert_eq!(
            (s.address.port, s.ledger.as_ref().unwrap().replicas.len()),
            (17013, 2)
        );
    }
}

#[tokio::test]
async fn the_file_records_fence_and_ledger_of_ffc65577_are_recovered() {
    for state in states_of("ffc65577").await {
        let (m, s) = (state.groups.get("m").unwrap(), state.groups.get("s").unwrap());
        assert_eq!(
            (state.members.len(), state.files.len(), state.log_version),
            (3, 3, 13)
        );
        assert_eq!(
            (m.address.port, m.options.parallel_syncs, m.history.len()),
            (17003, 7, 1)
        );
        assert!(m.options.fences_master() && s.options.trusts_aof);
        assert_eq!(s.ledger.as_ref().unwrap().replicas.len(), 2);
    }
}

#[tokio::test]
async fn a_held_server_and_a_parked_master_of_c481cb4_are_recovered() {
    let folder = tempfile::tempdir().unwrap();
    let path = released("c481cb4", folder.path());
    let state = open(&Arc::default(), path, RaftSettings::default())
        .await
        .unwrap()
        .recovered;
    let lineage = |name| &state.groups.get(&MasterName::new(name).unwrap()).unwrap().lineage;
    assert_eq!((state.members.len(), state.log_version), (3, 6));
    assert!(lineage("parked").parked.is_some());
    let held = lineage("held")
        .servers
        .get(&HostPort::new("127.0.0.1", 17002))
        .unwrap();
    assert!(held.was_master && !held.in_sync, "{held:?}");
    assert!(
        lineage("held")
            .chain
            .is_manual(&held.position.as_ref().unwrap().id)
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
