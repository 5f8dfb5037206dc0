//! Reading and repairing a data directory while no engine runs. All functions block on the disk.

use std::fs;
use std::path::{Path, PathBuf};

use sentinel_core::commit::State;
use sentinel_proto::NodeId;
use sentinel_proto::peer::{FormerMembership, LeaveReason};

use crate::codec::CODEC_VERSION;
use crate::generation::{self, Generation};
use crate::identity::{
    BOOT, COMMITTED, IDENTITY, Identity, LOG, SNAPSHOT, new_identity, take_lock, unjoined_file,
};
use crate::sealed::{self, Kind};
use crate::snapshot::SnapshotStore;
use crate::types::index_of;
use crate::{DataDir, DirOptions, OpenError, exchange, fingerprint, layout, legacy, log};

/// The last committed state of a stopped sentinel; `None` if the directory holds none.
///
/// # Errors
/// If a file is damaged or in use.
pub fn read_state(dir: &Path) -> Result<Option<State>, OpenError> {
    if let Some(state) = legacy::read_unconverted(dir)? {
        return Ok(Some(state));
    }
    let unjoined = layout::read(&unjoined_file(dir), Kind::Unjoined)?;
    let Some(current) = generation::read(dir)?.filter(|current| !current.is_unjoined()) else {
        return Ok(unjoined);
    };
    let path = current.path(dir);
    let file = path.join(SNAPSHOT);
    let log = log::read::<crate::wire::Entry>(
        &path.join(LOG),
        &path.join(COMMITTED),
        current.raft_id.0,
        CODEC_VERSION,
    )?;
    let (snapshot_index, mut state) = match SnapshotStore::open(file.clone())?.1 {
        Some(snapshot) => (
            index_of(snapshot.meta.last_log_id.as_ref()),
            layout::decode(&snapshot.snapshot).map_err(|e| OpenError::undecodable(&file, &e))?,
        ),
        None => (0, State::default()),
    };
    let first = log.entries.first().map_or(0, |entry| entry.log_id.index);
    if index_of(log.purged.as_ref()).max(first.saturating_sub(1)) > snapshot_index {
        return Err(OpenError::Corrupt {
            path: file,
            reason: "missing, or older than the start of the log".to_owned(),
        });
    }
    log.entries
        .iter()
        .filter(|entry| entry.log_id.index > snapshot_index)
        .for_each(|entry| exchange::replay(&mut state, entry));
    // A node that has joined but received no entry yet still uses its local settings.
    Ok(if state.is_unjoined() {
        unjoined
    } else {
        Some(state)
    })
}

impl DataDir {
    /// Opens a directory. A damaged store is moved aside, and the sentinel rejoins under a new Raft ID.
    ///
    /// # Errors
    /// As [`DataDir::open`]. A damaged directory of release 1247ca4 is not repaired.
    pub fn open_or_repair(dir: &Path, options: &DirOptions) -> Result<Self, OpenError> {
        match Self::open(dir, options).and_then(|opened| read_state(dir).map(|_| opened)) {
            // Only release 1247ca4 keeps its log at the top of the directory.
            Err(OpenError::Corrupt { path, reason }) if !dir.join(LOG).exists() => {
                let aside = set_aside(dir, options)?;
                report_damage(&path, &reason, &aside);
                Self::open(dir, options)
            }
            opened => opened,
        }
    }

    /// Like [`Self::open_or_repair`], for damage that a running sentinel finds in `file`. The next generation is unjoined.
    pub(crate) fn repair(&mut self, file: &Path, reason: &str) -> Result<(), OpenError> {
        let aside = move_store(self.path(), Vec::new())?;
        let next = self
            .generation()
            .successor(0, 0, damaged(self.raft_id(), self.cluster_id()));
        generation::make_empty(self.path(), next.number)?;
        self.activate(next)?;
        report_damage(file, reason, &aside);
        Ok(())
    }
}

fn report_damage(file: &Path, reason: &str, aside: &Path) {
    tracing::warn!(
        "{} is damaged: {reason}. The store is kept in {}, and this sentinel rejoins its cluster",
        file.display(),
        aside.display()
    );
}

fn damaged(raft_id: NodeId, cluster_id: u64) -> FormerMembership {
    FormerMembership {
        raft_id,
        cluster_id,
        why: LeaveReason::Removed,
        others: Vec::new(),
    }
}

/// Replaces the store with an empty one. An intact identity stays, so that the cluster recognises the sentinel.
fn set_aside(dir: &Path, options: &DirOptions) -> Result<PathBuf, OpenError> {
    let lock = take_lock(dir)?;
    let old = generation::read(dir).ok().flatten();
    let (raft_id, cluster_id, mut left) = old.map_or((NodeId(0), 0, Vec::new()), |old| {
        (old.raft_id, old.cluster_id, old.former_memberships)
    });
    left.push(damaged(raft_id, cluster_id));
    let has_identity = matches!(
        sealed::read_value::<Identity>(&dir.join(IDENTITY), Kind::Identity),
        Ok(Some(_))
    );
    let mut others = vec![dir.join(BOOT), generation::current_file(dir)];
    others.extend((!has_identity).then(|| dir.join(IDENTITY)));
    let aside = move_store(dir, others)?;
    if !has_identity {
        new_identity(dir, fingerprint::of(dir, dir, &lock)?, options)?;
    }
    generation::write(dir, &Generation::first(left))?;
    Ok(aside)
}

/// Moves the generations, the local settings and then `others` into a new `damaged-<n>` directory, and returns its path.
fn move_store(dir: &Path, others: Vec<PathBuf>) -> Result<PathBuf, OpenError> {
    let aside = (1..u32::MAX)
        .map(|n| dir.join(format!("damaged-{n}")))
        .find(|path| !path.exists())
        .unwrap_or_default();
    sealed::create_dir(&aside)?;
    // `gen-0` holds the files of a converted release, and stays.
    let numbers = generation::list_numbers(dir)?.into_iter().filter(|n| *n > 0);
    let files = numbers
        .map(|n| generation::path(dir, n))
        .chain([unjoined_file(dir)])
        .chain(others);
    for file in files.filter(|file| file.exists()) {
        let to = aside.join(file.file_name().unwrap_or_default());
        fs::rename(&file, &to)
            .and_then(|()| sealed::sync_parent(&to))
            .map_err(|e| OpenError::from_io(&file, e))?;
    }
    Ok(aside)
}
