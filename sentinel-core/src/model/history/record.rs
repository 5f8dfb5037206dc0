//! What outlives a process and a sentinel: the in-sync set.

use sentinel_proto::types::WallTime;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::id_chain::Position;

/// What the log remembers of a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// It was in sync with the master, or the master, when last seen: one of those that a failover waits for.
    pub in_sync: bool,
    /// The process that was.
    pub run_id: SmolStr,
    /// How far it was.
    pub position: Option<Position>,
    /// Its keys.
    pub keys: u64,
    /// It would come back with them after a restart.
    pub persists: bool,
    /// It has an append-only file.
    pub has_aof: bool,
    /// It was the master, or was told to be and did not answer.
    pub was_master: bool,
    /// `config_file`.
    pub config_file: SmolStr,
    /// `executable`.
    pub executable: SmolStr,
    /// When it was last seen so, by the proposer's clock.
    pub seen: WallTime,
}

impl Record {
    /// Whether it may restart with data: it is persistent, or is a replica and has the snapshot of its last full sync.
    pub(crate) fn may_have_file(&self) -> bool {
        self.persists || !self.was_master
    }
}
