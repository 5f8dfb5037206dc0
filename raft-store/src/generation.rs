//! Generations: what this node is to Raft, one after the other.
//!
//! ```text
//! <data directory>/
//!   CURRENT          the generation in force (sealed); renaming it is the one step that makes another one
//!   gen-<number>/    its log; those before it are kept aside
//!
//!   lone (gid 0) ── enter: the same number and raft id, the log is empty ──────────┐
//!        │       └─ found: the same number and raft id, the log begins as a snapshot ──> member (gid)
//!        └──────────────── leave: next number, a new raft id ────────────────────────────┘   │
//!                                                     refound: next number, a new raft id ───┘
//! ```
//!
//! Invariants:
//! * a raft id never has two logs: only a generation that never ran an engine (gid 0) passes its raft id on;
//! * a generation is whole before CURRENT names it: its directory and files are synced first;
//! * a directory with a number above CURRENT's, and that of a lone generation, was never in use: it may be removed;
//! * `left` grows by the same rename.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use sentinel_proto::peer::Left;
use sentinel_proto::types::NodeId;
use serde::{Deserialize, Serialize};

use crate::error::OpenError;
use crate::sealed::{self, Kind};

const CURRENT: &str = "CURRENT";
const PREFIX: &str = "gen-";
/// Generations left that are remembered.
const LEFT_KEPT: usize = 64;
/// Logs of generations left that are kept on the disk.
const OLD_KEPT: usize = 3;

/// What a node is to Raft.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generation {
    /// Counts up with each generation of this directory, from 1.
    pub number: u64,
    /// Raft identity: random, never 0, never used by another log.
    pub raft_id: NodeId,
    /// The group; 0 = none, the node is lone.
    pub cluster_id: u64,
    /// The group's place in the order of groups, smaller first; 0 while lone.
    pub rank: u64,
    /// Generations of this directory that took part in a group and were left, oldest first, the last 64.
    pub left: Vec<Left>,
}

impl Generation {
    /// The first generation of a directory.
    pub(crate) fn first(left: Vec<Left>) -> Self {
        Self {
            number: 1,
            raft_id: new_raft_id(&left),
            cluster_id: 0,
            rank: 0,
            left,
        }
    }

    /// Whether the node is in no group.
    #[must_use]
    pub fn is_unjoined(&self) -> bool {
        self.cluster_id == 0
    }

    /// This lone generation as a member of a group.
    pub(crate) fn joined(&self, cluster_id: u64, rank: u64) -> Self {
        Self {
            cluster_id,
            rank,
            ..self.clone()
        }
    }

    /// The generation after this one.
    pub(crate) fn followed(&self, cluster_id: u64, rank: u64, leaving: Left) -> Self {
        let mut left = self.left.clone();
        left.push(leaving);
        let surplus = left.len().saturating_sub(LEFT_KEPT);
        left.drain(..surplus);
        Self {
            number: self.number.saturating_add(1),
            raft_id: new_raft_id(&left),
            cluster_id,
            rank,
            left,
        }
    }

    /// Its directory.
    pub(crate) fn path(&self, dir: &Path) -> PathBuf {
        path(dir, self.number)
    }
}

/// 0 is kept free as "no node".
fn new_raft_id(left: &[Left]) -> NodeId {
    loop {
        let id = NodeId(rand::random());
        if id.0 != 0 && !left.iter().any(|l| l.raft_id == id) {
            return id;
        }
    }
}

/// Directory of a generation.
pub(crate) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{PREFIX}{number}"))
}

/// File that names the generation in force.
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

/// Puts a generation in force.
pub(crate) fn write(dir: &Path, generation: &Generation) -> Result<(), OpenError> {
    sealed::write_value(&current_file(dir), Kind::Current, generation)
}

/// Numbers of the directories that are there, ascending.
pub(crate) fn listed(dir: &Path) -> Result<Vec<u64>, OpenError> {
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

/// Removes what an interrupted exchange left: it was never in force.
pub(crate) fn remove_unfinished(dir: &Path, current: &Generation) -> Result<(), OpenError> {
    for number in listed(dir)?.into_iter().filter(|n| *n > current.number) {
        remove(&path(dir, number))?;
    }
    Ok(())
}

/// Removes old generations but the newest. Number 0 is what an earlier build left: never removed.
pub(crate) fn remove_old(dir: &Path, current: &Generation) -> Result<(), OpenError> {
    let mut old = listed(dir)?;
    old.retain(|number| *number > 0 && *number < current.number);
    let surplus = old.len().saturating_sub(OLD_KEPT);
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
    use sentinel_proto::peer::LeftBecause;

    fn leaving(generation: &Generation) -> Left {
        Left {
            raft_id: generation.raft_id,
            cluster_id: generation.cluster_id,
            why: LeftBecause::HalfMade,
            others: Vec::new(),
        }
    }

    #[test]
    fn what_was_left_is_remembered_for_long_but_not_for_ever() {
        let mut generation = Generation::first(Vec::new());
        let mut ids = vec![generation.raft_id];
        for cluster_id in 1..=70 {
            generation = generation.joined(cluster_id, cluster_id);
            generation = generation.followed(0, 0, leaving(&generation));
            assert!(!ids.contains(&generation.raft_id), "a raft id came back");
            ids.push(generation.raft_id);
        }
        assert_eq!((generation.number, generation.left.len()), (71, LEFT_KEPT));
        assert_eq!(generation.left.last().unwrap().cluster_id, 70);
    }

    #[test]
    fn a_few_old_directories_are_kept_and_that_of_an_earlier_build_always() {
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
        assert_eq!(listed(dir.path()).unwrap(), [0, 3, 4, 5, 6]);
    }
}
