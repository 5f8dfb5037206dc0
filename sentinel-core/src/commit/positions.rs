//! Records the servers' replication offsets in the log. Every group that takes writes needs an update each half minute, so the
//! encoding is compact and one entry covers many groups.

use std::sync::Arc;

use sentinel_proto::types::{HostPort, MasterName, WallTime};
use serde::{Deserialize, Serialize};

use super::apply::group_mut;
use super::state::{Group, State};
use crate::model::history::{Position, Record};

/// The maximum number of groups in one entry. Each node processes them all at once, which blocks it for a few milliseconds.
pub const MAX_POSITIONS: usize = 64;

/// The new offsets of one group's servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Positions {
    /// The master's name.
    pub master: MasterName,
    /// The config epoch in which the offsets were observed. They are ignored after a failover.
    pub config_epoch: u64,
    /// Proposer's clock.
    pub observed_at: WallTime,
    /// The servers that are in sync.
    pub servers: Vec<OffsetUpdate>,
}

/// The progress of one server whose run ID and replication ID still match its record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetUpdate {
    /// The server.
    pub server: HostPort,
    /// [`Record::seen`] of the record to update. A later record may describe another process.
    pub since: WallTime,
    /// Its replication offset.
    pub offset: u64,
    /// Its number of keys.
    pub keys: u64,
}

impl OffsetUpdate {
    /// Returns the updated record, or `None` if this update is not based on `before`.
    fn applied_to(&self, before: &Record, observed_at: WallTime) -> Option<Record> {
        let is_current = before.in_sync && before.seen == self.since;
        let id = before.position.as_ref().filter(|_| is_current)?.id.clone();
        Some(Record {
            position: Some(Position {
                id,
                offset: self.offset,
            }),
            keys: self.keys,
            seen: observed_at,
            ..before.clone()
        })
    }
}

impl Positions {
    /// Encodes records made at `observed_at` compactly. Returns `None` if anything but offsets and key counts has changed.
    pub(crate) fn of(group: &Group, records: &[(HostPort, Record)], observed_at: WallTime) -> Option<Self> {
        let advance = |(server, record): &(HostPort, Record)| {
            let before = group.lineage.servers.get(server)?;
            let advance = OffsetUpdate {
                server: server.clone(),
                since: before.seen,
                offset: record.position.as_ref()?.offset,
                keys: record.keys,
            };
            (advance.applied_to(before, observed_at)? == *record).then_some(advance)
        };
        Some(Self {
            master: group.name.clone(),
            config_epoch: group.config_epoch,
            observed_at,
            servers: records.iter().map(advance).collect::<Option<_>>()?,
        })
    }

    pub(super) fn record(&self, state: &mut State) {
        let is_current = |group: &Arc<Group>| group.config_epoch == self.config_epoch;
        if !state.groups.get(&self.master).is_some_and(is_current) {
            return;
        }
        let Ok(group) = group_mut(state, &self.master) else {
            return;
        };
        let lineage = Arc::make_mut(&mut group.lineage);
        for advance in &self.servers {
            let Some(record) = lineage.servers.get_mut(&advance.server) else {
                continue;
            };
            if let Some(later) = advance.applied_to(record, self.observed_at) {
                *record = later;
            }
        }
        lineage.forget_resynced();
    }
}
