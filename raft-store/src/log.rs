//! Implements openraft's log storage. Entries and the vote are stored in redb and mirrored in memory.
//!
//! * Writing goes through [`crate::writer`]; reading never touches the disk: all entries since the last purge
//!   are kept in memory, bounded by `RaftSettings::snapshot_every` + `keep_entries`. An entry is readable as
//!   soon as it is queued, as openraft requires, and durable when its callback runs.
//! * Opening verifies redb's page checksums, each record's checksum, and that the indexes are contiguous. A damaged log is an
//!   error and is never truncated. redb itself rolls back only a transaction that was never reported as durable.

use std::fmt::Debug;
use std::fs;
use std::io::{self, Read as _};
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;

use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use redb::backends::InMemoryBackend;
use redb::{Builder, Database, ReadableDatabase as _, ReadableTable as _, StorageBackend as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{RwLock, watch};

use crate::codec::{self, CODEC_VERSION, OLD_VERSION};
use crate::committed::CommittedFile;
use crate::disk::Disk;
use crate::error::OpenError;
use crate::legacy::OldEntry;
use crate::mirror::{Mirror, Packed};
use crate::reserve::ReservedFile;
use crate::sealed;
use crate::tail::Tail;
use crate::types::{Entry, LogId, TypeConfig, Vote};
use crate::wire;
use crate::writer::{LOG, META, OWNER, Op, PURGED, VOTE, Writer};

/// redb's page cache: the log is read from memory, so redb needs little.
const CACHE_BYTES: usize = 256 * 1024;

/// The size limit of one AppendEntries batch, unless a single entry is larger. It is far below the frame limit, and quick to send.
const MAX_APPEND_BYTES: usize = 2 * 1024 * 1024;

/// The log of one node. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct LogStore {
    mirror: Arc<RwLock<Mirror>>,
    /// The last log ID, and the entries that the status reports before they are applied.
    tail: Arc<watch::Sender<Tail>>,
    writer: Writer,
    committed_file: Arc<CommittedFile>,
    pub(crate) disk: Disk,
    /// True while a vote is being written.
    pub(crate) saving_vote: watch::Sender<bool>,
}

/// What was found when the log was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Recovered {
    /// Last entry removed because a snapshot contains it.
    pub(crate) purged: Option<LogId>,
    /// Entries up to this index count as already applied and published. It is the stored commit index or, if that was lost,
    /// the last entry.
    pub(crate) replay_until: Option<u64>,
    /// Whether this node ever voted.
    pub(crate) has_voted: bool,
}

impl LogStore {
    /// Opens the log at `path`, which must belong to the Raft ID `owner`. Blocks on the disk.
    pub(crate) fn open(
        path: &Path,
        committed_path: &Path,
        owner: u64,
    ) -> Result<(Self, Recovered), OpenError> {
        check_present(path)?;
        let db = ReservedFile::open(path)
            .and_then(|file| Ok(builder().create_with_backend(file)?))
            .map_err(|e| redb_error(path, e))?;
        Self::start(path, committed_path, owner, db)
    }

    fn start(
        path: &Path,
        committed_path: &Path,
        owner: u64,
        db: Database,
    ) -> Result<(Self, Recovered), OpenError> {
        let (mut mirror, tail) = load::<wire::Entry>(path, &db, owner, CODEC_VERSION)?;
        let (committed_file, committed) = CommittedFile::open(committed_path)?;
        mirror.committed = committed;
        let last = mirror.last();
        let replay_until = match (committed, mirror.usable_committed()) {
            (Some(committed), Some(_)) => Some(committed.index),
            _ => last.map(|id| id.index),
        };
        let found = Recovered {
            purged: mirror.purged,
            replay_until,
            has_voted: mirror.vote.is_some(),
        };
        let disk = Disk::default();
        let writer = Writer::start(db, disk.clone()).map_err(|e| OpenError::from_io(path, e))?;
        let mirror = Arc::new(RwLock::new(mirror));
        Ok((
            Self {
                mirror,
                tail: Arc::new(watch::Sender::new(tail)),
                writer,
                committed_file: Arc::new(committed_file),
                disk,
                saving_vote: watch::Sender::default(),
            },
            found,
        ))
    }

    /// Subscribes to the summary of the log's end.
    pub(crate) fn tail(&self) -> watch::Receiver<Tail> {
        self.tail.subscribe()
    }

    /// Entries after `index` (`None` = all), also those not known to be committed. Works on a closed log too.
    pub(crate) async fn entries_after(&self, index: Option<u64>) -> io::Result<Vec<Entry>> {
        let from = index.map_or(0, |index| index.saturating_add(1));
        let mirror = self.mirror.read().await;
        mirror.entries.range(from..).map(|(_, e)| e.entry()).collect()
    }

    /// The first write error. Nothing is written after it.
    pub(crate) fn failed(&self) -> watch::Receiver<Option<String>> {
        self.writer.failed()
    }

    /// Tests the disk while the log is idle, until the future is dropped.
    pub(crate) fn probe_disk(&self) -> impl Future<Output = ()> + use<> {
        self.disk.clone().probe(Arc::clone(&self.committed_file.file))
    }

    /// Closes the file; later requests fail.
    pub(crate) async fn close(&self) {
        self.writer.stop().await;
        self.committed_file.written().await;
    }
}

fn builder() -> Builder {
    let mut builder = Builder::new();
    builder
        .set_cache_size(CACHE_BYTES)
        .set_check_integrity_on_open(true);
    builder
}

/// The contents of a log that was read without an engine.
pub(crate) struct StoredLog {
    /// Last entry removed because a snapshot contains it.
    pub(crate) purged: Option<LogId>,
    /// The entries that count as committed, in order.
    pub(crate) entries: Vec<Entry>,
}

/// Reads the committed entries of a log in layout 2. Without a usable commit index, any entry may be committed, so all count.
pub(crate) fn read_old(path: &Path, committed_path: &Path, owner: u64) -> Result<StoredLog, OpenError> {
    read::<OldEntry>(path, committed_path, owner, OLD_VERSION)
}

/// Opens a copy of the log in memory. redb verifies and repairs only a database that it may write, and can panic on any other.
fn open_copy(path: &Path) -> Result<Database, redb::Error> {
    let mut file = fs::File::open(path)?;
    if let Err(fs::TryLockError::WouldBlock) = file.try_lock_shared() {
        return Err(redb::Error::DatabaseAlreadyOpen);
    }
    let (copy, mut piece, mut length) = (InMemoryBackend::new(), vec![0; CACHE_BYTES], 0);
    loop {
        let count = file.read(&mut piece)?;
        if count == 0 {
            return Ok(builder().create_with_backend(copy)?);
        }
        copy.set_len(length + count as u64)?;
        copy.write(length, &piece[..count])?;
        length += count as u64;
    }
}

/// Reads the committed entries of a log that no engine has open. It writes nothing.
pub(crate) fn read<E: DeserializeOwned + Into<Entry>>(
    path: &Path,
    committed_path: &Path,
    owner: u64,
    version: u8,
) -> Result<StoredLog, OpenError> {
    check_present(path)?;
    let db = open_copy(path).map_err(|e| redb_error(path, e))?;
    let (mut mirror, _) = load::<E>(path, &db, owner, version)?;
    if committed_path.exists() {
        mirror.committed = CommittedFile::read(committed_path)?;
    }
    let upto = mirror.usable_committed().map(|id| id.index);
    let counted = mirror.entries.range(..=upto.unwrap_or(u64::MAX));
    let entries: io::Result<_> = counted.map(|(_, packed)| packed.entry()).collect();
    Ok(StoredLog {
        purged: mirror.purged,
        entries: entries.map_err(|e| corrupt(path, &e.to_string()))?,
    })
}

/// Creates an empty log under a temporary name and renames it, so that a crash never leaves a partial log file.
pub(crate) fn create(path: &Path, owner: u64) -> Result<(), OpenError> {
    let temp_path = sealed::temp_path(path);
    let initialise = || -> Result<(), redb::Error> {
        let db = builder().create(&temp_path)?;
        let transaction = db.begin_write()?;
        {
            transaction.open_table(LOG)?;
            let record = seal_record(OWNER.as_bytes(), &owner).map_err(redb::Error::Io)?;
            transaction.open_table(META)?.insert(OWNER, record.as_slice())?;
        }
        transaction.commit()?;
        Ok(())
    };
    initialise().map_err(|e| redb_error(path, e))?;
    make_private(&temp_path)
        .and_then(|()| fs::rename(&temp_path, path))
        .map_err(|e| OpenError::from_io(path, e))?;
    sealed::sync_parent(path).map_err(|e| OpenError::from_io(path, e))
}

fn make_private(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    fs::set_permissions(path, fs::Permissions::from_mode(0o600))
}

/// Reads and verifies the whole log. `E` is the entry type of the layout `version`.
fn load<E: DeserializeOwned + Into<Entry>>(
    path: &Path,
    db: &Database,
    owner: u64,
    version: u8,
) -> Result<(Mirror, Tail), OpenError> {
    let error = |e: redb::Error| redb_error(path, e);
    let transaction = db.begin_read().map_err(|e| error(e.into()))?;
    let meta = transaction.open_table(META).map_err(|e| error(e.into()))?;
    let log = transaction.open_table(LOG).map_err(|e| error(e.into()))?;
    let meta_record = |name: &str| meta.get(name).map_err(|e| error(e.into()));
    let found: Option<u64> = match meta_record(OWNER)? {
        Some(record) => Some(open_record(path, OWNER.as_bytes(), record.value(), version)?),
        None => None,
    };
    if found != Some(owner) {
        return Err(corrupt(
            path,
            "belongs to a different node than the identity file",
        ));
    }
    let mut mirror = Mirror::default();
    if let Some(record) = meta_record(VOTE)? {
        mirror.vote = Some(open_record::<wire::Vote>(path, VOTE.as_bytes(), record.value(), version)?.into());
    }
    if let Some(record) = meta_record(PURGED)? {
        mirror.purged =
            Some(open_record::<wire::LogId>(path, PURGED.as_bytes(), record.value(), version)?.into());
    }
    let mut tail = Tail::empty_after(mirror.purged);
    let mut expected = mirror.purged.map(|id| id.index + 1);
    for item in log.iter().map_err(|e| error(e.into()))? {
        let (key, record) = item.map_err(|e| error(e.into()))?;
        let index = key.value();
        let entry: E = open_record(path, &index.to_le_bytes(), record.value(), version)?;
        let entry: Entry = entry.into();
        if entry.log_id.index != index || expected.unwrap_or(index) != index {
            return Err(corrupt(
                path,
                &format!("entry {index} does not follow the one before it"),
            ));
        }
        expected = Some(index + 1);
        tail.append(&entry);
        let packed = Packed::new(entry).map_err(|e| OpenError::undecodable(path, &e))?;
        mirror.entries.insert(index, packed);
    }
    Ok((mirror, tail))
}

fn seal_record<T: Serialize>(key: &[u8], value: &T) -> io::Result<Vec<u8>> {
    Ok(seal(key, &codec::encode(value).map_err(io::Error::other)?))
}

/// `crc32 over key and value | value`.
fn seal(key: &[u8], encoded: &[u8]) -> Vec<u8> {
    [&record_crc(key, encoded).to_le_bytes(), encoded].concat()
}

fn open_record<T: DeserializeOwned>(
    path: &Path,
    key: &[u8],
    record: &[u8],
    version: u8,
) -> Result<T, OpenError> {
    let (crc, encoded) = record
        .split_at_checked(4)
        .ok_or_else(|| corrupt(path, "a record is cut off"))?;
    if record_crc(key, encoded).to_le_bytes() != *crc {
        return Err(corrupt(path, "the checksum of a record does not match"));
    }
    codec::decode_version(version, encoded).map_err(|e| OpenError::undecodable(path, &e))
}

fn record_crc(key: &[u8], encoded: &[u8]) -> u32 {
    let mut bytes = key.to_vec();
    bytes.extend_from_slice(encoded);
    crc32fast::hash(&bytes)
}

fn check_present(path: &Path) -> Result<(), OpenError> {
    match fs::metadata(path) {
        Ok(meta) if meta.len() == 0 => Err(corrupt(path, "empty")),
        Ok(_) => Ok(()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            Err(corrupt(path, "missing, although this node belongs to a cluster"))
        }
        Err(e) => Err(OpenError::from_io(path, e)),
    }
}

fn corrupt(path: &Path, reason: &str) -> OpenError {
    OpenError::Corrupt {
        path: path.to_path_buf(),
        reason: reason.to_owned(),
    }
}

fn redb_error(path: &Path, error: redb::Error) -> OpenError {
    match error {
        redb::Error::Io(e) if e.kind() == io::ErrorKind::InvalidData => corrupt(path, &e.to_string()),
        redb::Error::Io(e)
            if matches!(
                e.kind(),
                io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidInput
            ) =>
        {
            corrupt(path, "cut off")
        }
        redb::Error::Io(e) => OpenError::from_io(path, e),
        redb::Error::DatabaseAlreadyOpen => OpenError::InUse {
            dir: path.parent().unwrap_or(path).to_path_buf(),
            pid: None,
        },
        other => corrupt(path, &other.to_string()),
    }
}

/// A read-only view; shares the mirror.
#[derive(Debug, Clone)]
pub(crate) struct LogReader {
    mirror: Arc<RwLock<Mirror>>,
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let start = match range.start_bound() {
            Bound::Included(at) => *at,
            Bound::Excluded(at) => at.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(at) => at.saturating_add(1),
            Bound::Excluded(at) => *at,
            Bound::Unbounded => u64::MAX,
        };
        if start >= end {
            return Ok(Vec::new());
        }
        let mirror = self.mirror.read().await;
        mirror.entries.range(start..end).map(|(_, e)| e.entry()).collect()
    }

    /// Returns as many entries as fit into one batch, and at least one.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let mirror = self.mirror.read().await;
        let mut bytes_left = MAX_APPEND_BYTES;
        let mut fitting = Vec::new();
        for (_, packed) in mirror.entries.range(start..end.max(start)) {
            let bytes = packed.encoded().len();
            if bytes > bytes_left && !fitting.is_empty() {
                break;
            }
            bytes_left = bytes_left.saturating_sub(bytes);
            fitting.push(packed.entry()?);
        }
        Ok(fitting)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.mirror.read().await.vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let mirror = self.mirror.read().await;
        Ok(LogState {
            last_purged_log_id: mirror.purged,
            last_log_id: mirror.last(),
        })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader {
            mirror: Arc::clone(&self.mirror),
        }
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let record = seal_record(VOTE.as_bytes(), &wire::Vote::from(*vote))?;
        self.saving_vote.send_replace(true);
        self.writer.perform(|done| Op::Vote(record, done)).await?;
        self.saving_vote.send_replace(false);
        self.mirror.write().await.vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let Some(id) = committed else { return Ok(()) };
        self.committed_file.write(id).await;
        self.mirror.write().await.committed = Some(id);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.mirror.read().await.usable_committed())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        self.tail
            .send_modify(|tail| entries.iter().for_each(|e| tail.append(e)));
        let packed: Result<Vec<Packed>, _> = entries.into_iter().map(Packed::new).collect();
        let packed = packed.map_err(io::Error::other)?;
        let record = |e: &Packed| (e.index(), seal(&e.index().to_le_bytes(), e.encoded()));
        let records = packed.iter().map(record).collect();
        self.mirror
            .write()
            .await
            .entries
            .extend(packed.into_iter().map(|e| (e.index(), e)));
        self.writer.submit(Op::Append(records, callback)).await
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let from = last_log_id.map_or(0, |id| id.index.saturating_add(1));
        let last = {
            let mut mirror = self.mirror.write().await;
            mirror.entries.split_off(&from);
            mirror.last()
        };
        self.tail.send_modify(|tail| tail.truncate(from, last));
        self.writer.perform(|done| Op::Truncate(from, done)).await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let record = seal_record(PURGED.as_bytes(), &wire::LogId::from(log_id))?;
        let last = {
            let mut mirror = self.mirror.write().await;
            mirror.entries = mirror.entries.split_off(&log_id.index.saturating_add(1));
            mirror.purged = mirror.purged.max(Some(log_id));
            mirror.last()
        };
        self.tail.send_modify(|tail| tail.purge(log_id.index, last));
        self.writer.submit(Op::Purge(log_id.index, record)).await
    }
}

#[cfg(test)]
pub(crate) mod tests;
