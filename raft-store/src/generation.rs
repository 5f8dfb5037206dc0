//! Tracks a node's *generations*. A generation is one Raft ID, with the cluster and the log that belong to it.
//! The node starts a new one whenever it leaves or rebuilds a cluster.
//!
//! ```text
//! <data directory>/
//!   CURRENT          the active generation (checksummed); replacing this file is the commit point of a change
//!   gen-<number>/    a generation's log; a few older ones are kept
//!
//! join       unjoined -> member    same number and Raft ID; the log is empty
//! bootstrap  unjoined -> member    same number and Raft ID; the log starts from a snapshot
//! leave      member   -> unjoined  next number, new Raft ID
//! rebuild    member   -> member    next number, new Raft ID
//! ```
//!
//! Invariants:
//! * A Raft ID never has two logs. Only an unjoined generation, which has never run Raft, passes its ID on.
//! * A generation's directory and files are synced before `CURRENT` names it.
//! * The directory of an unjoined generation, or with a number above the active one, was never used and may be removed.
//! * `former_memberships` is stored in `CURRENT`, so it changes atomically with the generation.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use sentinel_proto::peer::FormerMembership;
use sentinel_proto::types::NodeId;
use serde::{Deserialize, Serialize};

use crate::error::OpenError;
use crate::sealed::{self, Kind};

const CURRENT: &str = "CURRENT";
const PREFIX: &str = "gen-";
/// The length limit of `Generation::former_memberships`.
const MAX_FORMER_MEMBERSHIPS: usize = 64;
/// How many former generations keep their files on disk.
const OLD_DIRS_KEPT: usize = 3;

/// A node's Raft ID and the cluster in which it uses that ID.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generation {
    /// Counts up with each generation of this directory, from 1.
    pub number: u64,
    /// Raft identity: random, never 0, never used by another log.
    pub raft_id: NodeId,
    /// The cluster ID, or 0 if the node has not joined one.
    pub cluster_id: u64,
    /// The cluster's precedence when two clusters meet: the smaller rank wins. 0 if not joined.
    pub rank: u64,
    /// The last 64 generations that were in a cluster and left it, oldest first.
    pub former_memberships: Vec<FormerMembership>,
}

impl Generation {
    /// The first generation of a directory.
    pub(crate) fn first(former_memberships: Vec<FormerMembership>) -> Self {
        Self {
            number: 1,
            raft_id: new_raft_id(&former_memberships),
            cluster_id: 0,
            rank: 0,
            former_memberships,
        }
    }

    /// Whether the node has not joined a cluster.
    #[must_use]
    pub fn is_unjoined(&self) -> bool {
        self.cluster_id == 0
    }

    /// Returns this unjoined generation as a member of the given cluster.
    pub(crate) fn joined(&self, cluster_id: u64, rank: u64) -> Self {
        Self {
            cluster_id,
            rank,
            ..self.clone()
        }
    }

    /// The generation after this one.
    pub(crate) fn successor(&self, cluster_id: u64, rank: u64, leaving: FormerMembership) -> Self {
        let mut former_memberships = self.former_memberships.clone();
        former_memberships.push(leaving);
        let surplus = former_memberships.len().saturating_sub(MAX_FORMER_MEMBERSHIPS);
        former_memberships.drain(..surplus);
        Self {
            number: self.number.saturating_add(1),
            raft_id: new_raft_id(&former_memberships),
            cluster_id,
            rank,
            former_memberships,
        }
    }

    pub(crate) fn path(&self, dir: &Path) -> PathBuf {
        path(dir, self.number)
    }
}

/// Never returns 0, which means "no node".
fn new_raft_id(former_memberships: &[FormerMembership]) -> NodeId {
    loop {
        let id = NodeId(rand::random());
        if id.0 != 0 && !former_memberships.iter().any(|l| l.raft_id == id) {
            return id;
        }
    }
}

pub(crate) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{PREFIX}{number}"))
}

/// The file that names the active generation.
pub(crate) fn current_file(dir: &Path) -> PathBuf {
    dir.join(CURRENT)
}

/// Reads CURRENT; `None` when it is missing.
pub(crate) fn read(dir: &Path) -> Result<Option<Generation>, OpenError> {
    let file = current_file(dir);
    let Some(generation) = sealed::read_value::<Generation>(&file, Kind::Current)? else {
        return Ok(None);
    };
    if generation.number == 0 || generation.raft_id.0 == 0 {
        return Err(OpenError::Corrupt {
            path: file,
            reason: "names no generation".to_owned(),
        });
    }
    Ok(Some(generation))
}

/// Makes a generation the active one.
pub(crate) fn write(dir: &Path, generation: &Generation) -> Result<(), OpenError> {
    sealed::write_value(&current_file(dir), Kind::Current, generation)
}

/// The numbers of the existing generation directories, in ascending order.
pub(crate) fn list_numbers(dir: &Path) -> Result<Vec<u64>, OpenError> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(e) => return Err(OpenError::from_io(dir, e)),
    };
    let number = |entry: fs::DirEntry| entry.file_name().to_str()?.strip_prefix(PREFIX)?.parse().ok();
    let mut numbers: Vec<u64> = entries.flatten().filter_map(number).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Makes an empty directory for a generation that is not in use, durably.
pub(crate) fn make_empty(dir: &Path, number: u64) -> Result<PathBuf, OpenError> {
    let path = path(dir, number);
    remove(&path)?;
    sealed::create_dir(&path)?;
    Ok(path)
}

/// Removes the directories of generations that were prepared but never activated.
pub(crate) fn remove_unfinished(dir: &Path, current: &Generation) -> Result<(), OpenError> {
    for number in list_numbers(dir)?.into_iter().filter(|n| *n > current.number) {
        remove(&path(dir, number))?;
    }
    Ok(())
}

/// Removes all but the newest former generations. `gen-0` holds the files of a converted release, and is never removed.
pub(crate) fn remove_old(dir: &Path, current: &Generation) -> Result<(), OpenError> {
    let mut old = list_numbers(dir)?;
    old.retain(|number| *number > 0 && *number < current.number);
    let surplus = old.len().saturating_sub(OLD_DIRS_KEPT);
    for number in &old[..surplus] {
        remove(&path(dir, *number))?;
    }
    Ok(())
}

fn remove(path: &Path) -> Result<(), OpenError> {
    match fs::remove_dir_all(path) {
        Ok(()) => Ok(()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(e) => Err(OpenError::from_io(path, e)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sentinel_proto::peer::LeaveReason;

    fn leaving(generation: &Generation) -> FormerMembership {
        FormerMembership {
            raft_id: generation.raft_id,
            cluster_id: generation.cluster_id,
            why: LeaveReason::HalfFormed,
            others: Vec::new(),
        }
    }

    #[test]
    fn the_list_of_former_generations_is_bounded() {
        let mut generation = Generation::first(Vec::new());
        let mut ids = vec![generation.raft_id];
        for cluster_id in 1..=70 {
            generation = generation.joined(cluster_id, cluster_id);
            generation = generation.successor(0, 0, leaving(&generation));
            assert!(!ids.contains(&generation.raft_id), "a raft id came back");
            ids.push(generation.raft_id);
        }
        assert_eq!(
            (generation.number, generation.former_memberships.len()),
            (71, MAX_FORMER_MEMBERSHIPS)
        );
        assert_eq!(generation.former_memberships.last().unwrap().cluster_id, 70);
    }

    #[test]
    fn cleanup_keeps_recent_generations_and_the_legacy_directory() {
        let dir = tempfile::tempdir().unwrap();
        for number in 0..8 {
            make_empty(dir.path(), number).unwrap();
        }
        let current = Generation {
            number: 6,
            ..Generation::first(Vec::new())
        };
        remove_unfinished(dir.path(), &current).unwrap();
        remove_old(dir.path(), &current).unwrap();
        assert_eq!(list_numbers(dir.path()).unwrap(), [0, 3, 4, 5, 6]);
    }
}
