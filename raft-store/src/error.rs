//! The errors of the public API. Each message says what failed, where, and what the operator can do.

use std::io;
use std::path::{Path, PathBuf};

use crate::codec::CodecError;

/// Why a data directory, or the Raft log in it, cannot be used. Nothing in the directory was overwritten.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process holds the directory.
    #[error("data directory {dir} is in use by {}: two nodes must not share one", holder(.pid))]
    InUse {
        /// The directory.
        dir: PathBuf,
        /// Process that holds it, when it could be read.
        pid: Option<u32>,
    },
    /// The file system is mounted read-only.
    #[error("{path}: the file system is read-only; the node must be able to store its votes")]
    ReadOnly {
        /// File or directory concerned.
        path: PathBuf,
    },
    /// No space or quota left.
    #[error("{path}: no space left; free some space, nothing was changed")]
    Full {
        /// File concerned.
        path: PathBuf,
    },
    /// Permission denied.
    #[error("{path}: permission denied; the node needs to read and write its data directory")]
    NotWritable {
        /// File or directory concerned.
        path: PathBuf,
    },
    /// A file is damaged.
    #[error(
        "{path}: {reason}; the file was left as it is. Restore it, or move this sentinel's raft-<port> directory away to rejoin as a new sentinel"
    )]
    Corrupt {
        /// File concerned.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// An intact record that this build cannot decode.
    #[error("{path}: {reason}. A newer version may have written it; start that version. Nothing was changed")]
    Undecodable {
        /// File concerned.
        path: PathBuf,
        /// The decoder's error.
        reason: String,
    },
    /// An intact file has a layout version that this build cannot read.
    #[error(
        "{path}: written by another version of Sentinel on Raft (layout {found}, this one reads layout \
         {}); nothing was changed. Start the version that wrote it. To start from scratch instead, stop \
         all sentinels, check that each sentinel.conf names the current master, and move their data \
         directories away (here {})",
        crate::codec::CODEC_VERSION,
        directory(.path)
    )]
    OtherLayout {
        /// File concerned.
        path: PathBuf,
        /// Its layout.
        found: u8,
    },
    /// The directory was copied: two nodes with one identity could vote twice.
    #[error(
        "data directory {dir} is a copy ({reason}); a second node with the same identity could vote twice \
         in one term. If it was moved or restored here and the original is gone, set \
         'sentinel accept-moved-data yes'. If the original still runs, remove this directory to join as a new node"
    )]
    Copied {
        /// The directory.
        dir: PathBuf,
        /// What differs from the original.
        reason: String,
    },
    /// A setting is invalid.
    #[error("raft settings: {0}")]
    Settings(String),
    /// Any other IO error.
    #[error("{path}: {source}")]
    Io {
        /// File or directory concerned.
        path: PathBuf,
        /// The error.
        source: io::Error,
    },
    /// The Raft engine or its storage did not start.
    #[error("raft: {0}")]
    Raft(String),
}

fn holder(pid: &Option<u32>) -> String {
    match pid {
        Some(pid) => format!("process {pid}"),
        None => "another process".to_owned(),
    }
}

fn directory(path: &Path) -> String {
    path.parent().unwrap_or(path).display().to_string()
}

impl OpenError {
    /// A file, or a record in it, whose checksum is right but which cannot be decoded.
    pub(crate) fn undecodable(path: &Path, error: &CodecError) -> Self {
        let path = path.to_path_buf();
        match error {
            CodecError::Version { found } => Self::OtherLayout { path, found: *found },
            other => Self::Undecodable {
                path,
                reason: other.to_string(),
            },
        }
    }

    /// Classifies an IO error by the causes that an operator can act on.
    pub(crate) fn from_io(path: &Path, source: io::Error) -> Self {
        let path = path.to_path_buf();
        match source.kind() {
            io::ErrorKind::ReadOnlyFilesystem => Self::ReadOnly { path },
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full { path },
            io::ErrorKind::PermissionDenied => Self::NotWritable { path },
            _ => Self::Io { path, source },
        }
    }
}

/// Why a node could not bootstrap, join, leave or rebuild a cluster. Each of these *exchanges* the node's engine and generation
/// (its Raft ID and log) for new ones. Nothing has changed unless the variant says so.
#[derive(Debug, thiserror::Error)]
pub enum ExchangeError {
    /// Only an unjoined node can bootstrap or join a cluster.
    #[error("this sentinel already belongs to a cluster ({0:016x})")]
    InCluster(u64),
    /// Only a member can leave or rebuild its cluster.
    #[error("this sentinel has not joined a cluster")]
    NotInCluster,
    /// The request is invalid, or the caller's check rejected it.
    #[error("{0}")]
    Refused(String),
    /// A write failed before the new generation became active. The node continues in the old one.
    #[error("cannot store the new generation: {0}")]
    Store(#[from] OpenError),
    /// The engine has stopped: see `RaftStatus::failed`. After a restart, either the old or the new generation is active.
    #[error("this sentinel has stopped: {0}")]
    Stopped(String),
    /// The new generation is active, but its first entry was not committed in time.
    #[error("the cluster is bootstrapped, but its first entry is not committed yet")]
    NotCommitted,
    /// The node is shutting down.
    #[error("shutting down")]
    ShutDown,
}
