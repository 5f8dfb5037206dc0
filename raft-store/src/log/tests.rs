use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt as _;
use tempfile::TempDir;
use tokio::sync::{mpsc, watch};

use super::*;
use crate::machine::{Machine, View};
use crate::outlet::Outlet;
use crate::snapshot::SnapshotStore;

struct OnDisk;

impl StoreBuilder<TypeConfig, LogStore, Machine, TempDir> for OnDisk {
    async fn build(&self) -> Result<(TempDir, LogStore, Machine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        create(&dir.path().join("log.redb"), 1).unwrap();
        let (log, _) = open(dir.path()).unwrap();
        let (snapshots, _) = SnapshotStore::open(dir.path().join("snapshot")).unwrap();
        let out = Outlet::new(1, mpsc::channel(1).0);
        let (view, _) = watch::channel(View::default());
        let machine = Machine::new(snapshots, view, out, None, Arc::new(AtomicBool::new(false)));
        Ok((dir, log, machine))
    }
}

#[tokio::test]
async fn openrafts_own_storage_suite_passes() {
    Suite::test_all(OnDisk).await.unwrap();
}

fn id(term: u64, index: u64) -> LogId {
    LogId {
        leader_id: openraft::impls::leader_id_adv::LeaderId { term, node_id: 1 },
        index,
    }
}

fn entry(term: u64, index: u64) -> Entry {
    Entry {
        log_id: id(term, index),
        payload: openraft::EntryPayload::Blank,
    }
}

fn open(dir: &Path) -> Result<(LogStore, Recovered), OpenError> {
    LogStore::open(&dir.join("log.redb"), &dir.join("committed"), 1)
}

async fn append(log: &mut LogStore, entries: Vec<Entry>) -> Result<(), io::Error> {
    let (done, flushed) = TypeConfig::oneshot();
    log.append(entries, IOFlushed::signal(done)).await?;
    flushed.await.unwrap()
}

/// Earlier releases accepted master names and passwords of hundreds of kilobytes, so entries can be large.
#[tokio::test]
async fn a_large_backlog_is_read_in_bounded_batches() {
    use sentinel_core::commit::{Command, GroupOptions};
    use sentinel_proto::types::{HostPort, MasterName, WallTime};

    let dir = tempfile::tempdir().unwrap();
    create(&dir.path().join("log.redb"), 1).unwrap();
    let (mut log, _) = open(dir.path()).unwrap();
    let large = |index: u64, bytes: usize| {
        let mut options = GroupOptions::with_quorum(1);
        options.auth_pass = Some("x".repeat(bytes));
        let command = Command::Monitor {
            master: MasterName::new(format!("m{index}")).unwrap(),
            address: HostPort::new("h", 1),
            options,
            at: WallTime(0),
        };
        Entry {
            log_id: id(1, index),
            payload: openraft::EntryPayload::Normal(crate::types::Logged(command)),
        }
    };
    let mut entries: Vec<Entry> = (0..20).map(|index| large(index, 400_000)).collect();
    entries.push(large(20, 3 * 1024 * 1024));
    entries.extend((21..40).map(|index| entry(1, index)));
    append(&mut log, entries).await.unwrap();
    let mut reader = log.get_log_reader().await;
    let (mut start, mut pieces) = (0, 0);
    while start < 40 {
        let piece = reader.limited_get_log_entries(start, 40).await.unwrap();
        assert_eq!(piece[0].log_id.index, start, "never empty, never a gap");
        let bytes = codec::encode(&piece.iter().cloned().map(wire::Entry::from).collect::<Vec<_>>())
            .unwrap()
            .len();
        assert!(piece.len() == 1 || bytes <= MAX_APPEND_BYTES + 64, "{bytes}");
        start += u64::try_from(piece.len()).unwrap();
        pieces += 1;
    }
    assert!((5..=8).contains(&pieces), "{pieces}");
    log.close().await;
}

/// A log with a vote and entries 0 to 9 of term 1.
async fn filled(dir: &Path) -> (LogStore, Vote) {
    create(&dir.join("log.redb"), 1).unwrap();
    let (mut log, _) = open(dir).unwrap();
    let vote = Vote::new_committed(1, 1);
    log.save_vote(&vote).await.unwrap();
    for index in 0..10 {
        append(&mut log, vec![entry(1, index)]).await.unwrap();
    }
    (log, vote)
}

async fn indexes(log: &mut LogStore) -> Vec<u64> {
    let entries = log.get_log_reader().await.try_get_log_entries(..).await.unwrap();
    entries.iter().map(|e| e.log_id.index).collect()
}

/// After a failed `fsync`, the kernel shows pages that it will never write, also to the next process.
#[tokio::test]
async fn opening_a_log_writes_all_its_pages_again() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = filled(dir.path()).await;
    append(&mut log, (10..2_000).map(|index| entry(1, index)).collect())
        .await
        .unwrap();
    log.close().await;
    let file = fs::read(dir.path().join("log.redb")).unwrap();
    let used = file
        .chunks(4_096)
        .filter(|page| page.iter().any(|byte| *byte != 0))
        .count()
        * 4_096;
    let written = || {
        let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
        let bytes = counters.lines().find_map(|line| line.strip_prefix("wchar: "));
        bytes.unwrap().parse::<usize>().unwrap()
    };
    let before = written();
    let (mut log, _) = open(dir.path()).unwrap();
    assert!(
        written() - before >= used,
        "{} of {used} bytes",
        written() - before
    );
    assert_eq!(indexes(&mut log).await.len(), 2_000);
}

#[tokio::test]
async fn a_snapshot_that_cannot_be_written_is_not_built() {
    use openraft::storage::{RaftSnapshotBuilder as _, RaftStateMachine as _};
    let (dir, _log, mut machine) = OnDisk.build().await.unwrap();
    let obstacle = sealed::temp_path(&dir.path().join("snapshot"));
    fs::create_dir(&obstacle).unwrap();
    assert!(machine.try_create_snapshot_builder(false).await.is_none());
    let mut forced = machine.try_create_snapshot_builder(true).await.unwrap();
    assert!(forced.build_snapshot().await.is_err());

    fs::remove_dir(&obstacle).unwrap();
    let mut builder = machine.try_create_snapshot_builder(false).await.unwrap();
    let built = builder.build_snapshot().await.unwrap();
    assert_eq!(
        machine.get_current_snapshot().await.unwrap().unwrap().snapshot,
        built.snapshot
    );
}

#[tokio::test]
async fn durable_writes_survive_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, vote) = filled(dir.path()).await;
    log.truncate_after(Some(id(1, 7))).await.unwrap();
    append(&mut log, vec![entry(2, 8), entry(2, 9)]).await.unwrap();
    log.purge(id(1, 3)).await.unwrap();
    log.save_committed(Some(id(2, 8))).await.unwrap();
    log.close().await;
    assert!(log.save_vote(&vote).await.is_err(), "closed");
    let (mut log, found) = open(dir.path()).unwrap();
    assert_eq!(indexes(&mut log).await, vec![4, 5, 6, 7, 8, 9]);
    assert_eq!(log.get_log_reader().await.read_vote().await.unwrap(), Some(vote));
    assert_eq!(log.read_committed().await.unwrap(), Some(id(2, 8)));
    assert_eq!(
        found,
        Recovered {
            purged: Some(id(1, 3)),
            replay_until: Some(8),
            has_voted: true
        }
    );
    log.close().await;
}

#[tokio::test]
async fn the_stored_commit_id_is_used_only_if_it_matches_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = filled(dir.path()).await;
    let cases = [
        (Some(id(1, 9)), Some(id(1, 9)), 9),
        (Some(id(1, 4)), Some(id(1, 4)), 4),
        // A power failure shortened the log, but its last entry is from the same Raft leader.
        (Some(id(1, 12)), Some(id(1, 9)), 12),
        // The commit ID is from another Raft leader, so it is unusable and every entry counts as replayed.
        (Some(id(2, 12)), None, 9),
        (Some(id(2, 9)), None, 9),
    ];
    for (saved, usable, replay_until) in cases {
        log.save_committed(saved).await.unwrap();
        assert_eq!(log.read_committed().await.unwrap(), usable, "{saved:?}");
        log.close().await;
        let (reopened, found) = open(dir.path()).unwrap();
        assert_eq!(found.replay_until, Some(replay_until), "{saved:?}");
        log = reopened;
    }
    log.close().await;
}

#[tokio::test]
async fn a_missing_or_foreign_log_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    assert!(
        matches!(open(dir.path()), Err(OpenError::Corrupt { .. })),
        "missing"
    );
    let (log, _) = filled(dir.path()).await;
    let path = dir.path().join("log.redb");
    assert!(matches!(open(dir.path()), Err(OpenError::InUse { .. })), "in use");
    log.close().await;
    let foreign = LogStore::open(&path, &dir.path().join("committed"), 2);
    assert!(
        matches!(foreign, Err(OpenError::Corrupt { .. })),
        "of another node"
    );
    fs::write(&path, b"").unwrap();
    assert!(
        matches!(open(dir.path()), Err(OpenError::Corrupt { .. })),
        "empty"
    );
    assert_eq!(fs::metadata(&path).unwrap().len(), 0);
}

/// Damages the file at many offsets. Each time, the log must either open with all durable entries or report corruption.
#[tokio::test]
async fn a_damaged_log_is_noticed() {
    let dir = tempfile::tempdir().unwrap();
    let (log, _) = filled(dir.path()).await;
    log.close().await;
    let path = dir.path().join("log.redb");
    let whole = fs::read(&path).unwrap();
    let used: Vec<usize> = (0..whole.len()).filter(|at| whole[*at] != 0).collect();
    let mut refused = 0;
    let flips = used.iter().step_by(used.len() / 60).map(|at| (*at, None));
    let cuts = (1..20).map(|n| (whole.len() * n / 20, Some(())));
    for (at, cut) in flips.chain(cuts) {
        let mut damaged = whole.clone();
        match cut {
            Some(()) => damaged.truncate(at),
            None => damaged[at] ^= 0x41,
        }
        fs::write(&path, &damaged).unwrap();
        match open(dir.path()) {
            Err(OpenError::Corrupt { .. }) => refused += 1,
            Err(e) => panic!("byte {at} {cut:?}: {e}"),
            Ok((mut log, _)) => {
                assert_eq!(
                    indexes(&mut log).await.len(),
                    10,
                    "byte {at} {cut:?}: entries lost"
                );
                log.close().await;
            }
        }
    }
    assert!(refused > 20, "only {refused} damages were noticed");
}

/// A disk that can be made to fail.
#[derive(Debug, Default)]
pub(crate) struct Failing {
    pub(crate) fail: AtomicBool,
    pub(crate) writes: AtomicUsize,
}

#[derive(Debug)]
struct Disk {
    file: redb::backends::FileBackend,
    switch: Arc<Failing>,
}

impl Disk {
    fn check(&self) -> Result<(), io::Error> {
        self.switch.writes.fetch_add(1, Ordering::SeqCst);
        if self.switch.fail.load(Ordering::SeqCst) {
            return Err(io::Error::other("the disk is gone"));
        }
        Ok(())
    }
}

impl redb::StorageBackend for Disk {
    fn len(&self) -> Result<u64, io::Error> {
        self.file.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), io::Error> {
        self.file.read(offset, out)
    }
    fn set_len(&self, len: u64) -> Result<(), io::Error> {
        self.check()?;
        self.file.set_len(len)
    }
    fn sync_data(&self) -> Result<(), io::Error> {
        self.check()?;
        self.file.sync_data()
    }
    fn write(&self, offset: u64, data: &[u8]) -> Result<(), io::Error> {
        self.check()?;
        self.file.write(offset, data)
    }
    fn close(&self) -> Result<(), io::Error> {
        self.file.close()
    }
    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, redb::BackendError> {
        self.file.try_lock_range(start, end)
    }
    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), redb::BackendError> {
        self.file.unlock_range(start, end)
    }
}

/// A log in `dir` whose writes fail when `switch` says so.
pub(crate) fn on_failing_disk(dir: &Path, owner: u64, switch: Arc<Failing>) -> (LogStore, Recovered) {
    let path = dir.join("log.redb");
    create(&path, owner).unwrap();
    let file = fs::File::options().read(true).write(true).open(&path).unwrap();
    let disk = Disk {
        file: redb::backends::FileBackend::new(file).unwrap(),
        switch,
    };
    let db = builder().create_with_backend(disk).unwrap();
    LogStore::start(&path, &dir.join("committed"), owner, db).unwrap()
}

/// Writes a log in layout 2.
pub(crate) fn write_old(path: &Path, owner: u64, purged: Option<LogId>, entries: &[Entry]) {
    fn record<T: Serialize>(key: &[u8], value: &T) -> Vec<u8> {
        let mut encoded = codec::encode(value).unwrap();
        encoded[0] = OLD_VERSION;
        let mut record = record_crc(key, &encoded).to_le_bytes().to_vec();
        record.extend_from_slice(&encoded);
        record
    }
    let db = builder().create(path).unwrap();
    let transaction = db.begin_write().unwrap();
    {
        let mut meta = transaction.open_table(META).unwrap();
        let owner = record(OWNER.as_bytes(), &owner);
        meta.insert(OWNER, owner.as_slice()).unwrap();
        let vote = record(VOTE.as_bytes(), &wire::Vote::from(Vote::new_committed(1, 1)));
        meta.insert(VOTE, vote.as_slice()).unwrap();
        if let Some(purged) = purged {
            let purged = record(PURGED.as_bytes(), &wire::LogId::from(purged));
            meta.insert(PURGED, purged.as_slice()).unwrap();
        }
        let mut log = transaction.open_table(LOG).unwrap();
        for entry in entries {
            let index = entry.log_id.index;
            let record = record(&index.to_le_bytes(), &OldEntry::from(entry.clone()));
            log.insert(index, record.as_slice()).unwrap();
        }
    }
    transaction.commit().unwrap();
}
