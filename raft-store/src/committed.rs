//! Stores the commit index in a file that survives a process crash. Writes to it are not synced.
//!
//! ```text
//! term: u64 LE | node: u64 LE | index: u64 LE | crc32: u32 LE      (one write at offset 0)
//! ```
//!
//! The index is written before the entries are applied. After `kill -9`, the node therefore knows which entries may already
//! have been published (`Applied::replayed`). Losing the file in a power failure loses no committed entry, because the log is
//! authoritative: all entries present at startup then count as replayed. A blocked write delays applying only briefly.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;

use tokio::sync::watch;

use crate::deadlines::COMMIT_INDEX_TIMEOUT;
use crate::error::OpenError;
use crate::types::LogId;

const RECORD_BYTES: usize = 28;

#[derive(Debug)]
pub(crate) struct CommittedFile {
    pub(crate) file: Arc<File>,
    /// Whether a write is under way, and the ID to write after it.
    writing: Arc<watch::Sender<(bool, Option<LogId>)>>,
}

impl CommittedFile {
    /// Opens the file, creating it when missing, and reads it; `None` when it is new or torn.
    pub(crate) fn open(path: &Path) -> Result<(Self, Option<LogId>), OpenError> {
        let io_error = |e| OpenError::from_io(path, e);
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path)
            .map_err(io_error)?;
        let found = read_from(&mut file).map_err(io_error)?;
        let (file, writing) = (Arc::new(file), Arc::default());
        Ok((Self { file, writing }, found))
    }

    /// Reads the file without changing anything.
    pub(crate) fn read(path: &Path) -> Result<Option<LogId>, OpenError> {
        File::open(path)
            .and_then(|mut file| read_from(&mut file))
            .map_err(|e| OpenError::from_io(path, e))
    }

    /// Overwrites the record in the page cache, on a thread that may block.
    pub(crate) async fn write(&self, id: LogId) {
        let (was_writing, _) = self.writing.send_replace((true, Some(id)));
        if !was_writing {
            let (file, writing) = (Arc::clone(&self.file), Arc::clone(&self.writing));
            tokio::task::spawn_blocking(move || write_pending(&file, &writing));
        }
        let _ = tokio::time::timeout(COMMIT_INDEX_TIMEOUT, self.written()).await;
    }

    /// Waits until no write is under way.
    pub(crate) async fn written(&self) {
        let _ = self
            .writing
            .subscribe()
            .wait_for(|(is_writing, _)| !is_writing)
            .await;
    }
}

fn write_pending(file: &File, writing: &watch::Sender<(bool, Option<LogId>)>) {
    loop {
        let mut next = None;
        writing.send_modify(|state| {
            next = state.1.take();
            state.0 = next.is_some();
        });
        let Some(id) = next else { return };
        if let Err(error) = file.write_all_at(&encode(&id), 0) {
            tracing::warn!("cannot store the Raft commit index: {error}");
        }
    }
}

fn read_from(file: &mut File) -> io::Result<Option<LogId>> {
    let mut bytes = Vec::with_capacity(RECORD_BYTES);
    file.take(RECORD_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    Ok(decode(&bytes))
}

pub(crate) fn encode(id: &LogId) -> [u8; RECORD_BYTES] {
    let mut bytes = [0; RECORD_BYTES];
    bytes[..8].copy_from_slice(&id.leader_id.term.to_le_bytes());
    bytes[8..16].copy_from_slice(&id.leader_id.node_id.to_le_bytes());
    bytes[16..24].copy_from_slice(&id.index.to_le_bytes());
    let crc = crc32fast::hash(&bytes[..24]);
    bytes[24..].copy_from_slice(&crc.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<LogId> {
    let record: &[u8; RECORD_BYTES] = bytes.try_into().ok()?;
    let (content, crc) = record.split_at(24);
    if crc32fast::hash(content).to_le_bytes() != *crc {
        return None;
    }
    let number = |at: usize| content[at..at + 8].try_into().ok().map(u64::from_le_bytes);
    let leader_id = openraft::impls::leader_id_adv::LeaderId {
        term: number(0)?,
        node_id: number(8)?,
    };
    Some(LogId {
        leader_id,
        index: number(16)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(term: u64, index: u64) -> LogId {
        LogId {
            leader_id: openraft::impls::leader_id_adv::LeaderId { term, node_id: 7 },
            index,
        }
    }

    #[tokio::test]
    async fn the_last_record_is_read_back_and_a_torn_one_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("committed");
        let (file, found) = CommittedFile::open(&path).unwrap();
        assert_eq!(found, None);
        file.write(id(3, 10)).await;
        file.write(id(3, 11)).await;
        file.written().await;
        assert_eq!(CommittedFile::open(&path).unwrap().1, Some(id(3, 11)));
        let whole = encode(&id(3, 11));
        for cut in 0..RECORD_BYTES {
            assert_eq!(decode(&whole[..cut]), None, "cut at {cut}");
        }
        for at in 0..RECORD_BYTES {
            let mut torn = whole;
            torn[at] ^= 1;
            assert_eq!(decode(&torn), None, "byte {at}");
        }
    }
}
