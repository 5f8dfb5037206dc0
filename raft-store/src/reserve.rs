//! The log's file, with disk space reserved ahead of it, so that a full disk does not stop commits.
//!
//! redb grows its file sparsely and truncates it again. Whatever fills a disk would take the freed space at once, so this
//! file never shrinks, and blocks are allocated beyond its end. Every length that it has is one that redb asked for, which keeps
//! it readable after a crash and by earlier releases.

use std::fs::File;
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};

/// The space that is reserved beyond the end of the log. A small file system gives an eighth of its size instead.
const RESERVE_BYTES: u64 = 8 * 1024 * 1024;
const PAGE_BYTES: usize = 4096;

/// A redb storage backend that preallocates space and never shrinks its file.
#[derive(Debug)]
pub(crate) struct ReservedFile {
    backend: FileBackend,
    file: File,
    /// The length that redb knows.
    length: AtomicU64,
    is_reserved: AtomicBool,
}

impl ReservedFile {
    /// Opens an existing file, and makes all that it shows durable.
    pub(crate) fn open(path: &Path) -> Result<Self, redb::Error> {
        let file = File::options().read(true).write(true).open(path)?;
        let this = Self {
            backend: FileBackend::new(file.try_clone()?)?,
            length: AtomicU64::new(file.metadata()?.len()),
            file,
            is_reserved: AtomicBool::new(false),
        };
        this.write_again()?;
        Ok(this)
    }

    /// After a failed `fsync`, the kernel shows pages that it will never write, to this process and to later ones. Nothing records
    /// that failure, so every page is written again in place. That needs no free space, because pages of zeroes, which may be
    /// holes, are skipped.
    fn write_again(&self) -> io::Result<()> {
        let (length, mut buffer) = (self.len()?, [0; PAGE_BYTES]);
        for at in (0..length).step_by(PAGE_BYTES) {
            let page = &mut buffer[..page_bytes(length - at)];
            self.backend.read(at, page)?;
            if page.iter().any(|byte| *byte != 0) {
                self.backend.write(at, page)?;
            }
        }
        self.backend.sync_data()
    }

    /// Without enough free space the log works without a reserve, and the next sync tries again.
    fn reserve(&self) {
        if !self.is_reserved.load(Ordering::Relaxed) {
            self.is_reserved
                .store(allocate(&self.file).is_ok(), Ordering::Relaxed);
        }
    }

    fn zero(&self, from: u64, to: u64) -> io::Result<()> {
        let mut pages = (from..to).step_by(PAGE_BYTES);
        pages.try_for_each(|at| self.backend.write(at, &[0; PAGE_BYTES][..page_bytes(to - at)]))
    }
}

/// The length of the next page, when `left` bytes remain.
fn page_bytes(left: u64) -> usize {
    usize::try_from(left).map_or(PAGE_BYTES, |left| left.min(PAGE_BYTES))
}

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
        // The file itself may be longer, with pages that redb has given up.
        if offset.saturating_add(out.len() as u64) > self.len()? {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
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
        self.backend.sync_data()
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

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn space_stays_allocated_and_comes_back_zeroed() {
        let named = tempfile::NamedTempFile::new().unwrap();
        let allocated = || named.as_file().metadata().unwrap().blocks() * 512;
        let file = ReservedFile::open(named.path()).unwrap();
        file.set_len(20_000).unwrap();
        file.write(0, &[7; 20_000]).unwrap();
        file.sync_data().unwrap();
        let reserved = allocated();
        assert!(reserved > RESERVE_BYTES, "{reserved}");

        file.set_len(100).unwrap();
        assert_eq!((file.len().unwrap(), allocated()), (100, reserved));
        assert!(file.read(90, &mut [0; 10]).is_ok() && file.read(90, &mut [0; 11]).is_err());
        file.set_len(30_000).unwrap();
        let mut bytes = vec![1; 30_000];
        file.read(0, &mut bytes).unwrap();
        assert_eq!(bytes, [vec![7; 100], vec![0; 29_900]].concat());

        release(named.path()).unwrap();
        assert!(allocated() < RESERVE_BYTES, "{}", allocated());
    }
}
