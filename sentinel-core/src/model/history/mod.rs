//! Defines what the Raft log stores about a group's replication history. The rules in [`crate::decide::data`] read it.
//!
//! These types are stored field by field, so their layout cannot change. New state needs its own part in the store.

use std::collections::BTreeMap;

use litemap::LiteMap;
use sentinel_proto::HostPort;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

mod accepted_loss;
mod id_chain;
mod record;

pub use accepted_loss::{AcceptedLoss, ChosenData};
pub use id_chain::{Branch, Excess, Fork, IdChain, Position};
pub use record::Record;

/// A master sends this much to its replicas every 10 seconds, even while it is idle or paused.
pub(crate) const PING_BYTES: u64 = 14;

/// The replication history of one group, and the last known state of its servers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The group's replication IDs, and where each forked.
    pub chain: IdChain,
    /// Each server as it was when last seen in sync.
    #[serde(with = "crate::model::small_map")]
    pub servers: LiteMap<HostPort, Record>,
    /// What the last `ACCEPT-LOSS` discarded.
    pub given_up: Option<AcceptedLoss>,
    /// Milliseconds of `data-grace` used since the master last served.
    pub held_ms: u64,
    /// The `run_id` of the master process that `data-park` keeps read-only.
    pub parked: Option<SmolStr>,
    /// Servers that must not be overwritten before `ACCEPT-LOSS`. Stored in a separate part.
    #[serde(skip)]
    pub protected: BTreeMap<HostPort, Protection>,
}

/// Why a server is protected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protection {
    /// It has writes that were made on a manually promoted server.
    ManualWrites,
    /// A failover went ahead without waiting for it.
    NotAwaited,
    /// The master restarted from an older snapshot.
    MasterOlder,
    /// The master restarted empty.
    MasterEmpty,
}

impl Protection {
    /// The text of `+data-held`.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::MasterEmpty => "the master is empty and it is not",
            Self::ManualWrites | Self::NotAwaited | Self::MasterOlder => {
                "it holds writes that the master does not have"
            }
        }
    }
}

impl Lineage {
    /// Whether a replication ID belongs to the group.
    #[must_use]
    pub fn knows(&self, id: &str) -> bool {
        self.chain.knows(id)
    }

    /// Records that this master was replaced, so that later failovers do not wait for it.
    pub fn depose(&mut self, address: &HostPort) {
        self.held_ms = 0;
        self.parked = None;
        if let Some(record) = self.servers.get_mut(address) {
            record.in_sync = false;
        }
    }

    /// Records that a promotion got no reply and may still take effect.
    pub fn mark_possible_master(&mut self, address: &HostPort) {
        if let Some(record) = self.servers.get_mut(address) {
            record.was_master = true;
        }
    }
}
