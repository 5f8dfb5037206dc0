//! Stores the Raft snapshot: the whole state in one checksummed file, which is replaced atomically.
//!
//! The log is purged only after the snapshot that contains its entries is durable. A slow builder may finish late, so a save
//! never replaces a newer snapshot, and fails once the engine has stopped, because another engine may then own the file.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use sentinel_core::commit::State;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::codec;
use crate::error::OpenError;
use crate::layout;
use crate::sealed::{self, Kind};
use crate::types::{LogId, Snapshot, SnapshotBytes, SnapshotMeta};

#[derive(Serialize, Deserialize)]
struct Stored {
    meta: crate::wire::SnapshotMeta,
    #[serde(with = "serde_bytes")]
    state: SnapshotBytes,
}

/// Access to the snapshot of one data directory. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotStore {
    path: Arc<PathBuf>,
    /// Held while writing.
    slot: Arc<Mutex<Slot>>,
}

#[derive(Debug)]
struct Slot {
    /// Log id of the stored snapshot.
    stored: Option<LogId>,
    /// Further writes are refused.
    closed: bool,
}

/// A snapshot that has its space on the disk, but is not durable yet. No other is written meanwhile.
#[derive(Debug)]
pub(crate) struct StagedSnapshot {
    slot: OwnedMutexGuard<Slot>,
    /// `None` if this snapshot or a newer one is stored already.
    file: Option<(sealed::Staged, Option<LogId>)>,
}

impl StagedSnapshot {
    pub(crate) async fn commit(mut self) -> io::Result<()> {
        if let Some((file, last_log_id)) = self.file {
            blocking(move || file.commit().map_err(io::Error::other)).await?;
            self.slot.stored = last_log_id;
        }
        Ok(())
    }
}

impl SnapshotStore {
    /// Checks the stored snapshot, if any, and returns it. Blocks on the disk.
    pub(crate) fn open(path: PathBuf) -> Result<(Self, Option<Snapshot>), OpenError> {
        let snapshot = load(&path)?;
        let stored = snapshot.as_ref().and_then(|s| s.meta.last_log_id);
        let store = Self {
            path: Arc::new(path),
            slot: Arc::new(Mutex::new(Slot {
                stored,
                closed: false,
            })),
        };
        Ok((store, snapshot))
    }

    /// Stores a snapshot durably, unless it or a newer one is stored already.
    pub(crate) async fn save(&self, meta: &SnapshotMeta, state: &[u8]) -> io::Result<()> {
        self.stage(meta, state).await?.commit().await
    }

    /// The first half of [`Self::save`], which does not wait for an `fsync`.
    pub(crate) async fn stage(&self, meta: &SnapshotMeta, state: &[u8]) -> io::Result<StagedSnapshot> {
        let slot = Arc::clone(&self.slot).lock_owned().await;
        if slot.stored.is_some() && slot.stored >= meta.last_log_id {
            return Ok(StagedSnapshot { slot, file: None });
        }
        if slot.closed {
            return Err(io::Error::other("the engine has stopped"));
        }
        let file = Stored {
            meta: meta.into(),
            state: state.to_vec(),
        };
        let path = Arc::clone(&self.path);
        let staged = blocking(move || {
            let bytes = codec::encode(&file).map_err(io::Error::other)?;
            drop(file);
            sealed::stage(&path, Kind::Snapshot, &bytes).map_err(io::Error::other)
        });
        let file = Some((staged.await?, meta.last_log_id));
        Ok(StagedSnapshot { slot, file })
    }

    /// Waits for a write in progress, and refuses later ones.
    pub(crate) async fn close(&self) {
        self.slot.lock().await.closed = true;
    }

    /// The stored snapshot.
    pub(crate) async fn current(&self) -> io::Result<Option<Snapshot>> {
        let _slot = self.slot.lock().await;
        let path = Arc::clone(&self.path);
        blocking(move || load(&path).map_err(io::Error::other)).await
    }
}

/// Writes the snapshot that a log begins with. Blocks on the disk.
pub(crate) fn create(path: &Path, meta: &SnapshotMeta, state: &State) -> Result<(), OpenError> {
    let encoded = layout::encode(state)
        .and_then(|state| {
            let meta = meta.into();
            codec::encode(&Stored { meta, state })
        })
        .map_err(|e| OpenError::from_io(path, io::Error::new(io::ErrorKind::InvalidInput, e)))?;
    sealed::write(path, Kind::Snapshot, &encoded)
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(io::Error::other)?
}

fn load(path: &Path) -> Result<Option<Snapshot>, OpenError> {
    let Some(bytes) = sealed::read(path, Kind::Snapshot)? else {
        return Ok(None);
    };
    let Stored { meta, state } = codec::decode(&bytes).map_err(|e| OpenError::undecodable(path, &e))?;
    Ok(Some(Snapshot {
        meta: meta.into(),
        snapshot: state,
    }))
}

/// Reads a snapshot in layout 2, and returns its metadata and encoded state.
pub(crate) fn load_old(path: &Path) -> Result<Option<(SnapshotMeta, SnapshotBytes)>, OpenError> {
    let Some(bytes) = sealed::read(path, Kind::Snapshot)? else {
        return Ok(None);
    };
    let stored: Stored =
        codec::decode_version(codec::OLD_VERSION, &bytes).map_err(|e| OpenError::undecodable(path, &e))?;
    Ok(Some((stored.meta.into(), stored.state)))
}

/// Writes a snapshot in layout 2.
#[cfg(test)]
pub(crate) fn write_old(path: &Path, meta: SnapshotMeta, state: SnapshotBytes) {
    let mut encoded = codec::encode(&Stored {
        meta: (&meta).into(),
        state,
    })
    .unwrap();
    encoded[0] = codec::OLD_VERSION;
    sealed::write(path, Kind::Snapshot, &encoded).unwrap();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_is_encoded_like_a_plain_byte_vector() {
        let (meta, state) = (
            crate::wire::SnapshotMeta::from(&SnapshotMeta::default()),
            Vec::from_iter(0..=u8::MAX),
        );
        let before = codec::encode(&(&meta, &state)).unwrap();
        assert_eq!(codec::decode::<Stored>(&before).unwrap().state, state);
        assert_eq!(codec::encode(&Stored { meta, state }).unwrap(), before);
    }
}
