//! Stores the copies in one directory, within the limits of size, count and age. A file gets its name only once it is complete.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use sentinel_core::commit::Group;
use sentinel_core::model::set_aside::{CopyResult, Failure};
use sentinel_proto::WallTime;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::config::{SetAsideLimits, os_text};

/// The most that one read returns.
const CHUNK_BYTES: u64 = 1024 * 1024;
/// What a copy leaves free on its disk, for the Raft log and its snapshots.
const FREE_BYTES: u64 = 64 * 1024 * 1024;
/// A copy is synced in pieces of this size, so that an `fsync` of the Raft log never waits for more.
const SYNC_BYTES: usize = 8 * 1024 * 1024;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

const TAIL: &str = "resp";
const SNAPSHOT: &str = "rdb";
const PARTIAL: &str = "part";

/// The name of the file of a group's copy, whether or not it still exists.
#[must_use]
pub fn file_name(group: &Group, number: u64) -> Option<PathBuf> {
    let record = group.set_aside.get(&number)?;
    let stem = PathBuf::from(record.file_stem(group.incarnation, number));
    Some(stem.with_extension(extension(record.once_saved()?.tail.is_some())))
}

fn extension(is_tail: bool) -> &'static str {
    if is_tail { TAIL } else { SNAPSHOT }
}

/// The directory of the copies. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Files {
    dir: Arc<Path>,
    pub(crate) limits: SetAsideLimits,
    /// Held while a copy makes room for itself.
    turn: Arc<Semaphore>,
}

impl Default for Files {
    fn default() -> Self {
        Self::new(PathBuf::new(), SetAsideLimits::default())
    }
}

#[derive(Debug)]
struct Entry {
    path: PathBuf,
    metadata: fs::Metadata,
}

impl Entry {
    fn is(&self, extension: &str) -> bool {
        self.path.extension().is_some_and(|own| own == extension)
    }
}

impl Files {
    /// The directory is created with the first copy.
    #[must_use]
    pub fn new(dir: PathBuf, limits: SetAsideLimits) -> Self {
        Self {
            dir: dir.into(),
            limits,
            turn: Arc::new(Semaphore::new(1)),
        }
    }

    fn entries(&self) -> io::Result<Vec<Entry>> {
        let entries = match fs::read_dir(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        // A file may be removed meanwhile.
        let entries = entries.flatten().filter_map(|entry| {
            Some(Entry {
                metadata: entry.metadata().ok()?,
                path: entry.path(),
            })
        });
        Ok(entries
            .filter(|entry| [TAIL, SNAPSHOT, PARTIAL].iter().any(|kind| entry.is(kind)))
            .collect())
    }

    /// Creates the file of a copy with at most this size. The error is the result of the attempt.
    pub(super) async fn create(&self, stem: &str, is_tail: bool, bytes: u64) -> Result<Partial, CopyResult> {
        let _turn = self.turn.acquire().await;
        let (files, path) = (self.clone(), self.dir.join(stem).with_extension(PARTIAL));
        let create = move || {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&files.dir)
                .map_err(disk_failure)?;
            files.make_room(is_tail, bytes)?;
            let file = OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&path);
            let (file, unfinished) = (file.map_err(disk_failure)?, Unfinished(path));
            // Other copies see from the length how much room this one needs.
            file.set_len(bytes).map_err(disk_failure)?;
            Ok(Partial {
                file: file.into(),
                unfinished,
                extension: extension(is_tail),
                written: 0,
                unsynced: 0,
            })
        };
        spawn_blocking(create)
            .await
            .map_err(|error| Failure::Disk.with(error))?
    }

    /// Removes the oldest copies, but only if the new one then fits. Snapshots go first, and never displace a tail: most have no lost write.
    fn make_room(&self, is_tail: bool, bytes: u64) -> Result<(), CopyResult> {
        let (limits, mut kept) = (self.limits, self.entries().map_err(disk_failure)?);
        kept.sort_by_key(|entry| {
            std::cmp::Reverse((
                entry.is(PARTIAL),
                entry.is(TAIL),
                entry.metadata.mtime(),
                entry.path.clone(),
            ))
        });
        let size = |entries: &[Entry]| entries.iter().map(|entry| entry.metadata.len()).sum::<u64>();
        let mut removed = Vec::new();
        while size(&kept).saturating_add(bytes) > limits.max_bytes || kept.len() >= limits.max_count {
            let Some(oldest) = kept.pop_if(|entry| entry.is(SNAPSHOT) || is_tail && entry.is(TAIL)) else {
                return Err(Failure::TooLarge.with(format!(
                    "its {bytes} bytes do not fit into set-aside-max-size and set-aside-max-count; other copies use {} bytes",
                    size(&kept).saturating_add(size(&removed))
                )));
            };
            removed.push(oldest);
        }
        let unwritten = |entry: &Entry| {
            entry
                .metadata
                .len()
                .saturating_sub(entry.metadata.blocks().saturating_mul(BLOCK_BYTES))
        };
        let promised: u64 = kept.iter().filter(|entry| entry.is(PARTIAL)).map(unwritten).sum();
        let disk = rustix::fs::statvfs(&*self.dir).map_err(|error| disk_failure(error.into()))?;
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        if free.saturating_add(size(&removed)) < bytes.saturating_add(promised).saturating_add(FREE_BYTES) {
            return Err(Failure::Disk.with(format!(
                "its {bytes} bytes would leave the sentinel's disk less than 64 MiB for the log; {free} bytes are free"
            )));
        }
        removed
            .iter()
            .try_for_each(|entry| fs::remove_file(&entry.path))
            .map_err(disk_failure)
    }

    /// Removes the files that are too old, or whose stem is not wanted, and returns the names of the others. It blocks on the disk.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn sweep(&self, now: WallTime, is_unwanted: impl Fn(&str) -> bool) -> io::Result<Vec<PathBuf>> {
        let mut entries = self.entries()?;
        entries.retain(|entry| {
            let written = WallTime(
                u64::try_from(entry.metadata.mtime())
                    .unwrap_or(0)
                    .saturating_mul(1_000),
            );
            let stem = entry
                .path
                .file_stem()
                .and_then(|stem| stem.to_str())
                .unwrap_or_default();
            let is_due = now.ms_since(written) > self.limits.max_age_ms || is_unwanted(stem);
            !is_due || fs::remove_file(&entry.path).is_err()
        });
        Ok(entries
            .iter()
            .filter_map(|entry| entry.path.file_name())
            .map(PathBuf::from)
            .collect())
    }

    /// Reads a piece of a group's copy.
    ///
    /// # Errors
    /// Why this sentinel cannot read it.
    pub async fn read(&self, group: &Group, number: u64, offset: u64) -> Result<Vec<u8>, String> {
        let name = file_name(group, number).ok_or("its sentinel does not know of it yet")?;
        let path = self.dir.join(name);
        let read = move || {
            let (mut file, mut bytes) = (File::open(path)?, Vec::new());
            file.seek(SeekFrom::Start(offset))?;
            file.take(CHUNK_BYTES).read_to_end(&mut bytes)?;
            Ok(bytes)
        };
        let bytes: io::Result<_> = spawn_blocking(read).await.map_err(|error| error.to_string())?;
        bytes.map_err(|error| os_text(&error))
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
fn disk_failure(error: io::Error) -> CopyResult {
    Failure::Disk.with(format!("the sentinel cannot write the file: {}", os_text(&error)))
}

/// Removes a file when it is dropped, unless that has been renamed.
#[derive(Debug)]
struct Unfinished(PathBuf);

impl Drop for Unfinished {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.0);
        drop(spawn_blocking(move || fs::remove_file(path)));
    }
}

/// A copy that is being written. Errors are the result of the attempt.
#[derive(Debug)]
pub(super) struct Partial {
    file: tokio::fs::File,
    unfinished: Unfinished,
    extension: &'static str,
    written: u64,
    unsynced: usize,
}

impl Partial {
    pub(super) async fn write(&mut self, bytes: &[u8]) -> Result<(), CopyResult> {
        self.file.write_all(bytes).await.map_err(disk_failure)?;
        self.written = self.written.saturating_add(bytes.len() as u64);
        self.unsynced = self.unsynced.saturating_add(bytes.len());
        if self.unsynced >= SYNC_BYTES {
            self.unsynced = 0;
            self.file.sync_data().await.map_err(disk_failure)?;
        }
        Ok(())
    }

    /// Syncs the file and gives it its name. Returns its size.
    pub(super) async fn finish(mut self) -> Result<u64, CopyResult> {
        self.file.flush().await.map_err(disk_failure)?;
        let (file, written, extension) = (self.file.into_std().await, self.written, self.extension);
        let path = self.unfinished.0.clone();
        let finish = move || {
            file.set_len(written)?;
            file.sync_all()?;
            fs::rename(&path, path.with_extension(extension))?;
            // The directory itself may be new.
            path.ancestors()
                .skip(1)
                .take(2)
                .try_for_each(|dir| File::open(dir)?.sync_all())
        };
        let finished = spawn_blocking(finish)
            .await
            .map_err(|error| Failure::Disk.with(error))?;
        finished.map(|()| written).map_err(disk_failure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn save(files: &Files, stem: &str, is_tail: bool, bytes: usize) -> Result<u64, CopyResult> {
        let mut file = files.create(stem, is_tail, bytes as u64).await?;
        file.write(&vec![0; bytes]).await?;
        file.finish().await
    }

    fn names(files: &Files) -> String {
        let mut names = files.sweep(WallTime(0), |_| false).unwrap();
        names.sort();
        names
            .iter()
            .map(|name| name.display().to_string())
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[tokio::test]
    async fn the_oldest_snapshot_makes_room_and_a_snapshot_displaces_no_tail() {
        let dir = tempfile::tempdir().unwrap();
        let limits = SetAsideLimits {
            max_bytes: 100,
            max_count: 3,
            ..SetAsideLimits::default()
        };
        let files = Files::new(dir.path().join("copies"), limits);
        for (stem, is_tail, bytes, is_saved, expected) in [
            ("1", true, 40, true, "1.resp"),
            ("2", false, 30, true, "1.resp 2.rdb"),
            ("3", false, 20, true, "1.resp 2.rdb 3.rdb"),
            ("4", false, 61, false, "1.resp 2.rdb 3.rdb"),
            ("5", true, 1, true, "1.resp 3.rdb 5.resp"),
            ("6", true, 101, false, "1.resp 3.rdb 5.resp"),
            ("7", true, 99, true, "5.resp 7.resp"),
        ] {
            assert_eq!(
                save(&files, stem, is_tail, bytes).await.is_ok(),
                is_saved,
                "{stem}"
            );
            assert_eq!(names(&files), expected);
        }
        assert_eq!(
            fs::metadata(dir.path().join("copies/7.resp")).unwrap().mode() & 0o777,
            0o600
        );
        assert_eq!(
            files.sweep(WallTime(0), |stem| stem == "5").unwrap(),
            [Path::new("7.resp")]
        );
        assert!(files.sweep(WallTime(u64::MAX), |_| false).unwrap().is_empty());
    }
}
