//! How far the servers of a group have got since they were last recorded. Where clients write that is new every half minute, of each
//! group, so it is said in few bytes, and for many groups in one entry.

use std::sync::Arc;

use sentinel_proto::types::{HostPort, MasterName, WallTime};
use serde::{Deserialize, Serialize};

use super::apply::group_mut;
use super::state::{Group, State};
use crate::model::history::{Position, Record};

/// Groups in one entry. Each node looks at all of them at once, and nothing else meanwhile: some milliseconds.
pub const MAX_POSITIONS: usize = 64;

/// Of one group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Positions {
    /// Name.
    pub master: MasterName,
    /// Under which they were seen: after a failover they count no more.
    pub config_epoch: u64,
    /// Proposer's clock.
    pub seen: WallTime,
    /// Those that are in sync.
    pub servers: Vec<Advance>,
}

/// Of one server, in the process and the stream that the log has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advance {
    /// The server.
    pub server: HostPort,
    /// [`Record::seen`] of the record that this goes on from: a later one may be of another process.
    pub since: WallTime,
    /// Bytes of its stream.
    pub offset: u64,
    /// Its keys.
    pub keys: u64,
}

impl Advance {
    /// What becomes of a record; `None` = it is not the one that was meant.
    fn of(&self, before: &Record, seen: WallTime) -> Option<Record> {
        let is_meant = before.in_sync && before.seen == self.since;
        let id = before.position.as_ref().filter(|_| is_meant)?.id.clone();
        Some(Record {
            position: Some(Position {
                id,
                offset: self.offset,
            }),
            keys: self.keys,
            seen,
            ..before.clone()
        })
    }
}

impl Positions {
    /// New records, made at `seen`, in short; `None` = they say more than how far each has got.
    pub(crate) fn of(group: &Group, records: &[(HostPort, Record)], seen: WallTime) -> Option<Self> {
        let advance = |(server, record): &(HostPort, Record)| {
            let before = group.lineage.servers.get(server)?;
            let advance = Advance {
                server: server.clone(),
                since: before.seen,
                offset: record.position.as_ref()?.offset,
                keys: record.keys,
            };
            (advance.of(before, seen)? == *record).then_some(advance)
        };
        Some(Self {
            master: group.name.clone(),
            config_epoch: group.config_epoch,
            seen,
            servers: records.iter().map(advance).collect::<Option<_>>()?,
        })
    }

    pub(super) fn record(&self, state: &mut State) {
        let is_meant = |group: &Arc<Group>| group.config_epoch == self.config_epoch;
        if !state.groups.get(&self.master).is_some_and(is_meant) {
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
            if let Some(later) = advance.of(record, self.seen) {
                *record = later;
            }
        }
        lineage.note_followers();
    }
}
