//! The log in memory, from which all reading is done.
//!
//! Entries are kept as they are encoded: thousands wait for the next snapshot, nearly all of them never to be read again, and decoded
//! they take four times the room.

use std::collections::BTreeMap;
use std::io;

use crate::codec::{self, CodecError};
use crate::types::{Entry, LogId, Vote};
use crate::wire;

/// One entry.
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

    /// Fails for an entry that a restart would refuse, too.
    pub(crate) fn entry(&self) -> io::Result<Entry> {
        codec::decode::<wire::Entry>(&self.encoded)
            .map(Into::into)
            .map_err(io::Error::other)
    }
}

/// What the log holds.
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

    /// The part of the remembered committed id that this log can vouch for.
    ///
    /// After a power loss the log may end before it, or hold an entry of another Raft leader there. A log whose
    /// last entry is of the same Raft leader is a prefix of what was committed; otherwise nothing is known.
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
