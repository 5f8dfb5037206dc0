//! Defines the log's record of writes that were set aside: copied to a sentinel's disk before their server was overwritten.
//!
//! A *tail* is the end of a server's replication stream, from the offset at which the master's history forked from it. A *snapshot*
//! is its whole data set. The log has neither's contents. The stored layout of these types cannot change.

use std::fmt;

use sentinel_proto::types::{HostPort, SentinelId, WallTime};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::history::Position;

/// From this log version on, every member knows these records. Nothing is set aside before it.
pub const SINCE: u32 = 14;

/// The longest explanation of a failure, in bytes. It may quote a server.
pub const MAX_DETAIL_BYTES: usize = 200;

/// One attempt to set a server's writes aside.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAside {
    /// The server that is about to be overwritten.
    pub server: HostPort,
    /// Its process.
    pub run_id: SmolStr,
    /// Its position when the attempt began, if that described its data.
    pub position: Option<Position>,
    /// It was a replica, and is made a paused master so that it can be read.
    pub was_replica: bool,
    /// The sentinel that makes the copy, and keeps it.
    pub sentinel: SentinelId,
    /// When the attempt began, by that sentinel's clock.
    pub at: WallTime,
    /// The config epoch of the master with which the server is compared.
    pub config_epoch: u64,
    /// The failover that discarded the writes; `None` after `ACCEPT-LOSS` without one.
    pub failover_epoch: Option<u64>,
    /// The server has not been in sync with the master since.
    pub is_current: bool,
    /// `None` while the copy is being made.
    pub result: Option<CopyResult>,
}

/// How an attempt ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyResult {
    /// The server had no write that the master lacks.
    NothingLost,
    /// The file is complete and synced.
    Saved(Saved),
    /// The file is gone.
    Removed(Saved, Removal),
    /// No copy was made. The text gives the details.
    Failed(Failure, String),
}

/// A complete copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    /// The size of the file.
    pub bytes: u64,
    /// `None` for a snapshot.
    pub tail: Option<Tail>,
}

/// The description of a tail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tail {
    /// Where it ends in the server's stream.
    pub end: Position,
    /// Its write commands. Those of a transaction or a script count one by one.
    pub writes: u64,
    /// It begins with `SELECT`. Otherwise the database of its first writes is unknown.
    pub has_database: bool,
}

/// Why a copy no longer exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Removal {
    /// An operator deleted it.
    Deleted,
    /// Its sentinel no longer has the file, usually because of the limits of age, count and size.
    Expired,
    /// The copy with this number has all its writes.
    Superseded(u64),
}

/// Why no copy was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    /// The server or the sentinel stopped, or their connection broke. The copy is tried again.
    Interrupted,
    /// The server refused a command.
    Refused,
    /// The server keeps no data on disk, so the sentinels keep none of it either.
    NoPersistence,
    /// A snapshot is needed, and Redis 6.2 ends one when it becomes a replica.
    OldServer,
    /// A snapshot is needed, and would delay the master's only replica.
    OnlyReplica,
    /// It does not fit into `set-aside-max-size`.
    TooLarge,
    /// It took longer than `set-aside-timeout`.
    TimedOut,
    /// The sentinel's disk is full, or has failed.
    Disk,
}

impl Failure {
    /// The name in JSON and in metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Interrupted => "interrupted",
            Self::Refused => "refused",
            Self::NoPersistence => "no-persistence",
            Self::OldServer => "old-server",
            Self::OnlyReplica => "only-replica",
            Self::TooLarge => "too-large",
            Self::TimedOut => "timed-out",
            Self::Disk => "disk",
        }
    }

    /// The result of an attempt that has failed in this way. The details are cut to one short line.
    #[must_use]
    pub fn with(self, detail: impl fmt::Display) -> CopyResult {
        let printable = |c: char| if c.is_ascii_graphic() { c } else { ' ' };
        let detail = detail.to_string();
        CopyResult::Failed(
            self,
            detail.chars().map(printable).take(MAX_DETAIL_BYTES).collect(),
        )
    }
}

impl SetAside {
    /// Whether the copy is still being made.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.result.is_none()
    }

    /// The copy, if its file exists.
    #[must_use]
    pub fn saved(&self) -> Option<&Saved> {
        match &self.result {
            Some(CopyResult::Saved(saved)) => Some(saved),
            _ => None,
        }
    }

    /// The copy, even if its file has been removed.
    #[must_use]
    pub fn once_saved(&self) -> Option<&Saved> {
        match &self.result {
            Some(CopyResult::Saved(saved) | CopyResult::Removed(saved, _)) => Some(saved),
            _ => None,
        }
    }

    /// Why no copy was made.
    #[must_use]
    pub fn failure(&self) -> Option<Failure> {
        match &self.result {
            Some(CopyResult::Failed(failure, _)) => Some(*failure),
            _ => None,
        }
    }

    /// Whether an operator should hear of the result. Another copy may have the same writes, and a cache is expected to lose some.
    #[must_use]
    pub fn is_notable(&self) -> bool {
        self.saved().is_some()
            || self
                .failure()
                .is_some_and(|failure| failure != Failure::NoPersistence)
    }

    /// The name of its file without the extension, which is unique among the masters. `incarnation` is the group's.
    #[must_use]
    pub fn file_stem(&self, incarnation: u64, number: u64) -> String {
        format!("{}-{incarnation}-{number}", self.at.0)
    }

    /// What was lost and where it is, as it continues the server's address; `None` if nothing was lost.
    #[must_use]
    pub fn summary(&self, number: u64) -> Option<String> {
        let contents = |saved: &Saved| match &saved.tail {
            Some(Tail { writes: 1, .. }) => "had exactly 1 write that the master lacks".to_owned(),
            Some(Tail { writes, .. }) => format!("had exactly {writes} writes that the master lacks"),
            None => "had an unknown number of writes that the master lacks, perhaps none".to_owned(),
        };
        let sentinel = self.sentinel.short();
        Some(match &self.result {
            None => format!("is being copied by sentinel {sentinel}"),
            Some(CopyResult::NothingLost) => return None,
            Some(CopyResult::Saved(saved)) => {
                let kind = if saved.tail.is_some() { "copy" } else { "snapshot" };
                format!(
                    "{}: {kind} {number} on sentinel {sentinel} has them",
                    contents(saved)
                )
            }
            Some(CopyResult::Removed(saved, Removal::Deleted)) => {
                format!("{}: an operator has deleted the copy", contents(saved))
            }
            Some(CopyResult::Removed(saved, Removal::Expired)) => {
                format!("{}: sentinel {sentinel} no longer has the copy", contents(saved))
            }
            Some(CopyResult::Removed(saved, Removal::Superseded(other))) => {
                format!("{}: copy {other} has them", contents(saved))
            }
            Some(CopyResult::Failed(_, detail)) => {
                format!("may have had writes that the master lacks, and nothing was saved: {detail}")
            }
        })
    }
}

/// What a sentinel is to read from a paused server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reading {
    /// Its stream after the fork.
    Tail {
        /// The server's present replication ID.
        id: SmolStr,
        /// The offset after which to read. It may lie before the fork, because the last `SELECT` there names the first database.
        from: u64,
        /// The last offset that the master has.
        fork: u64,
        /// The end of the stream, under the ID that wrote it.
        end: Position,
        /// The only database with keys on this server and the master, if there is just one.
        only_database: Option<u32>,
    },
    /// Its whole data set.
    Snapshot,
    /// Nothing: a snapshot is needed, and this prevents it.
    Impossible(CopyResult),
}
