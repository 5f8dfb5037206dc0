//! The log's file, with disk space reserved ahead of it, so that a full disk does not stop commits.
//!
//! redb grows its file sparsely and truncates it again. Whatever fills a disk would take the freed space at once, so this
//! file never shrinks, and blocks are allocated beyond its end. Every length that it has is one that redb asked for, which keeps
//! it readable after a crash and by earlier releases.

use std::fs::File;
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};

/// The space that is reserved beyond the end of the log. A small file system gives an eighth of its size instead.
const RESERVE_BYTES: u64 = 8 * 1024 * 1024;

/// A redb storage backend that preallocates space and never shrinks its file.
#[derive(Debug)]
pub(crate) struct ReservedFile {
    backend: FileBackend,
    file: File,
    /// The length that redb knows.
    length: AtomicU64,
    is_reserved: AtomicBool,
    has_failed_sync: Arc<AtomicBool>,
}

impl ReservedFile {
    /// Opens an existing file. `has_failed_sync` is set once an `fsync` fails.
    pub(crate) fn open(path: &Path, has_failed_sync: Arc<AtomicBool>) -> Result<Self, redb::Error> {
        let file = File::options().read(true).write(true).open(path)?;
        Ok(Self {
            backend: FileBackend::new(file.try_clone()?)?,
            length: AtomicU64::new(file.metadata()?.len()),
            file,
            is_reserved: AtomicBool::new(false),
            has_failed_sync,
        })
    }

    /// Without enough free space the log works without a reserve, and the next sync tries again.
    fn reserve(&self) {
        if !self.is_reserved.load(Ordering::Relaxed) {
            self.is_reserved
                .store(allocate(&self.file).is_ok(), Ordering::Relaxed);
        }
    }

    fn zero(&self, from: u64, to: u64) -> io::Result<()> {
        const ZEROES: [u8; 4096] = [0; 4096];
        (from..to).step_by(ZEROES.len()).try_for_each(|at| {
            let count = usize::try_from(to - at).map_or(ZEROES.len(), |left| left.min(ZEROES.len()));
            self.backend.write(at, &ZEROES[..count])
        })
    }
}

#[cfg(target_os = "linux")]
fn allocate(file: &File) -> io::Result<()> {
    use std::os::unix::fs::MetadataExt as _;

    use rustix::fs::{FallocateFlags, fallocate, fstatvfs};

    let (disk, metadata) = (fstatvfs(file)?, file.metadata()?);
    let wanted = metadata.len() + RESERVE_BYTES.min(disk.f_blocks.saturating_mul(disk.f_frsize) / 8);
    // Take at most half of the free space. An allocation that failed midway would keep its blocks and leave the disk full.
    if wanted.saturating_sub(metadata.blocks() * 512) > disk.f_bavail.saturating_mul(disk.f_frsize) / 2 {
        return Err(io::ErrorKind::StorageFull.into());
    }
    match fallocate(file, FallocateFlags::KEEP_SIZE, 0, wanted) {
        Err(rustix::io::Errno::OPNOTSUPP) => Ok(()),
        other => Ok(other?),
    }
}

#[cfg(not(target_os = "linux"))]
fn allocate(_: &File) -> io::Result<()> {
    Ok(())
}

/// Frees the reserved space of a log that is no longer written.
pub(crate) fn release(path: &Path) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    file.set_len(file.metadata()?.len())
}

impl StorageBackend for ReservedFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.length.load(Ordering::Acquire))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.backend.read(offset, out)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let stored = self.backend.len()?;
        // redb expects zeroes in space that it has given up and takes again.
        self.zero(self.len()?, length.min(stored))?;
        if length > stored {
            self.backend.set_len(length)?;
            self.is_reserved.store(false, Ordering::Relaxed);
        }
        self.length.store(length, Ordering::Release);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.reserve();
        let synced = self.backend.sync_data();
        synced.inspect_err(|_| self.has_failed_sync.store(true, Ordering::Release))
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.backend.write(offset, data)
    }

    fn close(&self) -> io::Result<()> {
        self.backend.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.backend.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.backend.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.backend.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.backend.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.backend.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.backend.query_lock_range(start, end)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn space_stays_allocated_and_comes_back_zeroed() {
        let named = tempfile::NamedTempFile::new().unwrap();
        let allocated = || named.as_file().metadata().unwrap().blocks() * 512;
        let file = ReservedFile::open(named.path(), Arc::default()).unwrap();
        file.set_len(20_000).unwrap();
        file.write(0, &[7; 20_000]).unwrap();
        file.sync_data().unwrap();
        let reserved = allocated();
        assert!(reserved > RESERVE_BYTES, "{reserved}");

        file.set_len(100).unwrap();
        assert_eq!((file.len().unwrap(), allocated()), (100, reserved));
        file.set_len(30_000).unwrap();
        let mut bytes = vec![1; 30_000];
        file.read(0, &mut bytes).unwrap();
        assert_eq!(bytes, [vec![7; 100], vec![0; 29_900]].concat());

        release(named.path()).unwrap();
        assert!(allocated() < RESERVE_BYTES, "{}", allocated());
    }
}
