//! The in-memory copy of the Raft log, which serves all reads.
//!
//! Entries stay encoded. Thousands accumulate between snapshots, few are read again, and decoding quadruples their size.

use std::collections::BTreeMap;
use std::io;

use crate::codec::{self, CodecError};
use crate::types::{Entry, LogId, Vote};
use crate::wire;

/// An encoded log entry.
#[derive(Debug)]
pub(crate) struct Packed {
    log_id: LogId,
    encoded: Box<[u8]>,
}

impl Packed {
    pub(crate) fn new(entry: Entry) -> Result<Self, CodecError> {
        Ok(Self {
            log_id: entry.log_id,
            encoded: codec::encode(&wire::Entry::from(entry))?.as_slice().into(),
        })
    }

    pub(crate) fn index(&self) -> u64 {
        self.log_id.index
    }

    pub(crate) fn encoded(&self) -> &[u8] {
        &self.encoded
    }

    /// Decodes the entry. This fails only for an entry that would also be rejected at startup.
    pub(crate) fn entry(&self) -> io::Result<Entry> {
        codec::decode::<wire::Entry>(&self.encoded)
            .map(Into::into)
            .map_err(io::Error::other)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Mirror {
    pub(crate) entries: BTreeMap<u64, Packed>,
    pub(crate) purged: Option<LogId>,
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
}

impl Mirror {
    pub(crate) fn last(&self) -> Option<LogId> {
        self.entries
            .last_key_value()
            .map(|(_, e)| e.log_id)
            .or(self.purged)
    }

    /// The highest log ID that the stored commit ID proves to be committed in this log.
    ///
    /// After a power failure, the log may end before the commit ID, or have another Raft leader's entry at that index. A shorter
    /// log is a committed prefix if its last entry is from the same Raft leader. Otherwise nothing is known.
    pub(crate) fn usable_committed(&self) -> Option<LogId> {
        let committed = self.committed?;
        let last = self.last()?;
        if committed.index > last.index {
            return (last.leader_id == committed.leader_id).then_some(last);
        }
        match self.entries.get(&committed.index) {
            Some(entry) => (entry.log_id == committed).then_some(committed),
            // Purged: it is in a snapshot.
            None => (self.purged.is_some_and(|p| committed <= p)).then_some(committed),
        }
    }
}
