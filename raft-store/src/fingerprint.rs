//! Detects a copied data directory by comparing inode numbers and the lock file's creation time.
//!
//! A clone of the whole block device keeps both, and FUSE file systems have no stable inodes. Such copies are detected only
//! by peers, which see the same key twice.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{AtFlags, StatxFlags};
use serde::{Deserialize, Serialize};

use crate::error::OpenError;

/// Magic number of FUSE file systems (`FUSE_SUPER_MAGIC` in `linux/magic.h`).
const FUSE: u64 = 0x6573_5546;

/// The properties of a directory that change when it is copied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DirFingerprint {
    /// 0 if this file system's inode numbers do not survive a remount.
    dir_inode: u64,
    lock_inode: u64,
    /// Birth time of the lock file in nanoseconds; `None` where the file system does not record it.
    lock_birth_ns: Option<u128>,
}

/// Takes the fingerprint of `path` and its open lock file.
pub(crate) fn of(path: &Path, lock_path: &Path, lock: &File) -> Result<DirFingerprint, OpenError> {
    let kind = rustix::fs::fstatfs(lock).map_err(|e| OpenError::from_io(lock_path, e.into()))?;
    if u64::try_from(kind.f_type) == Ok(FUSE) {
        return Ok(DirFingerprint {
            dir_inode: 0,
            lock_inode: 0,
            lock_birth_ns: None,
        });
    }
    let dir_inode = fs::metadata(path).map_err(|e| OpenError::from_io(path, e))?.ino();
    let lock_inode = lock
        .metadata()
        .map_err(|e| OpenError::from_io(lock_path, e))?
        .ino();
    Ok(DirFingerprint {
        dir_inode,
        lock_inode,
        lock_birth_ns: birth_ns(lock),
    })
}

fn birth_ns(file: &File) -> Option<u128> {
    let stat = rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::BTIME).ok()?;
    if stat.stx_mask & StatxFlags::BTIME.bits() == 0 {
        return None;
    }
    let seconds = u128::try_from(stat.stx_btime.tv_sec).ok()?;
    Some(seconds * 1_000_000_000 + u128::from(stat.stx_btime.tv_nsec))
}

/// Describes how the current fingerprint differs from the stored one. Returns `None` if they match or cannot be compared.
pub(crate) fn mismatch(stored: &DirFingerprint, current: &DirFingerprint) -> Option<String> {
    if stored.dir_inode == 0 || current.dir_inode == 0 {
        return None;
    }
    if stored.dir_inode != current.dir_inode || stored.lock_inode != current.lock_inode {
        return Some(format!(
            "made as inode {}/{}, found as {}/{}",
            stored.dir_inode, stored.lock_inode, current.dir_inode, current.lock_inode
        ));
    }
    match (stored.lock_birth_ns, current.lock_birth_ns) {
        (Some(a), Some(b)) if a != b => Some("its lock file was created at another time".to_owned()),
        _ => None,
    }
}
