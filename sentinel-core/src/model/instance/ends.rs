//! Keeps what a sentinel saw of the end of a server process. The next process at that address is judged by it.

use sentinel_proto::info::InstanceReport;

use super::ReportedRole;
use super::snapshot::ServerSnapshot;
use crate::model::history::Position;
use crate::time::MonoTime;

/// What an AOF can gain between two measurements without the replication stream: timestamps, and its own `SELECT`.
const AOF_EXTRA_BYTES: u64 = 256;
/// Two processes that end together were last heard from up to this far apart, because each is probed once a second.
const SAME_END_MS: u64 = 1_500;

/// How a master process ended, as far as this sentinel saw.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MasterEnd {
    /// Its last seen ID and offset.
    pub(crate) position: Position,
    /// Its position when its keys were last counted, if it had none.
    pub(crate) empty_at: Option<Position>,
    /// It had an AOF, and its connections closed while it was still answering. Its host was therefore running, and the file
    /// lacks no write.
    pub(crate) left_whole_aof: bool,
    /// It had no AOF, and its host vanished, so it did not save as it ended.
    pub(crate) left_old_snapshot: bool,
    /// Its offset when its AOF was last measured, and that size.
    aof: Option<(u64, u64)>,
    /// The bytes that it wrote to that file for each byte from a client, rounded up. Scripts can write far more than they receive.
    aof_growth: u64,
    /// The least that its successor has loaded from that file.
    loaded_aof_bytes: u64,
}

impl MasterEnd {
    pub(super) fn of(process: &ServerSnapshot) -> Option<Self> {
        let last = process
            .position()
            .filter(|_| process.role == ReportedRole::Master && !process.is_loading)?;
        let at = |offset| Position {
            offset,
            ..last.clone()
        };
        Some(Self {
            position: at(last.offset.max(process.memory.answered_offset)),
            empty_at: process.full_info_offset.filter(|_| process.is_empty).map(at),
            left_whole_aof: process.has_aof && process.memory.has_closed,
            left_old_snapshot: !process.has_aof && process.memory.has_vanished == Some(true),
            aof: process
                .full_info_offset
                .filter(|_| process.has_aof)
                .map(|offset| (offset, process.aof_bytes)),
            aof_growth: process.memory.aof_growth.max(1),
            loaded_aof_bytes: 0,
        })
    }

    /// Takes the first report of its successor, to which clients may already have written.
    pub(super) fn measure_loaded_aof(&mut self, info: &InstanceReport) {
        let written_since = info.received_bytes.saturating_mul(self.aof_growth);
        // The base is the whole loaded file on Redis 6.2, and its first part since 7.0.
        let base_bytes = info.aof_base_size.unwrap_or(0);
        self.loaded_aof_bytes = info.aof_bytes.saturating_sub(written_since).max(base_bytes);
    }

    /// Whether its AOF is longer than the stream up to `position` explains. It then took writes while it was cut off.
    pub(crate) fn has_longer_aof_than(&self, position: &Position) -> bool {
        let aof = self.aof.filter(|_| position.id == self.position.id);
        aof.is_some_and(|(offset, bytes)| {
            let explained = bytes.saturating_add(position.offset.saturating_sub(offset));
            self.loaded_aof_bytes > explained.saturating_add(AOF_EXTRA_BYTES)
        })
    }
}

/// The last that this sentinel saw of a process that has replicated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReplicaEnd {
    /// Its last seen ID and offset.
    pub(crate) position: Position,
    /// It has outlived, and was linked to the end of, a master that last answered no later than this.
    pub(crate) outlived: MonoTime,
    /// As in [`MasterEnd`].
    pub(crate) left_whole_aof: bool,
}

impl ReplicaEnd {
    /// `answered_at` is the time of its last reply to a probe.
    pub(crate) fn of(process: &ServerSnapshot, answered_at: MonoTime) -> Option<Self> {
        let memory = &process.memory;
        let has_replicated = process.role == ReportedRole::Replica && memory.linked_at.is_some();
        let mut position = process
            .position()
            .filter(|_| has_replicated && !process.is_loading)?;
        if process.is_linked {
            position.offset = position.offset.max(memory.answered_offset);
        }
        Some(Self {
            position,
            outlived: match process.is_linked {
                true => MonoTime(answered_at.max(process.at).0.saturating_sub(SAME_END_MS)),
                false => memory.unlinked_at,
            },
            left_whole_aof: process.has_aof && memory.has_closed,
        })
    }
}
