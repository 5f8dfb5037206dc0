//! Defines the committed record of a server, which survives restarts of both the server and the sentinels.

use sentinel_proto::types::WallTime;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::id_chain::Position;

/// A server's state when it was last seen in sync.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// It was the master or an in-sync replica when last seen, so a failover may wait for it.
    pub in_sync: bool,
    /// The `run_id` of its process.
    pub run_id: SmolStr,
    /// Its replication ID and offset.
    pub position: Option<Position>,
    /// The number of its keys.
    pub keys: u64,
    /// Its data would survive a restart.
    pub persists: bool,
    /// It has an append-only file. That is unfinished unless `persists` is set too.
    pub has_aof: bool,
    /// It was the master, or did not reply to a promotion.
    pub was_master: bool,
    /// `config_file`.
    pub config_file: SmolStr,
    /// Unused. It keeps its place in the stored layout.
    pub executable: SmolStr,
    /// When this state was observed, by the proposer's clock.
    pub seen: WallTime,
}

impl Record {
    /// Whether it would restart from its AOF with at least the recorded data.
    pub(crate) fn has_finished_aof(&self) -> bool {
        self.has_aof && self.persists
    }

    /// Whether it may restart with data: it is persistent, or is a replica and has the snapshot of its last full sync.
    pub(crate) fn may_have_file(&self) -> bool {
        self.persists || !self.was_master
    }
}
