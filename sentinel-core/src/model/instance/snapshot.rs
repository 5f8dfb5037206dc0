//! Extracts the state of a server's data from `INFO`, and keeps the facts from earlier replies that later ones no longer show.

use sentinel_proto::HostPort;
use sentinel_proto::info::{InstanceReport, ReportedRole};
use smol_str::SmolStr;

use super::ends::{MasterEnd, ReplicaEnd};
use super::full_syncs::FullSyncs;
use crate::model::history::{Branch, IdChain, Position};
use crate::time::MonoTime;

/// Redis counts uptime in whole seconds of a cached clock, so it can overstate it by this much.
const UPTIME_ERROR_MS: u64 = 1_100;
/// How far two clocks may differ, and how far one may be stepped.
pub(crate) const MAX_CLOCK_SKEW_MS: u64 = 120_000;
/// Writes come in bursts, so the mean rate is taken over this long.
const MEAN_OVER_MS: u64 = 5_000;

/// The write counter. Unlike the offset, it ignores PINGs, messages and expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangeMark {
    /// `rdb_changes_since_last_save`.
    pub changes: u64,
    /// `rdb_last_save_time`.
    pub saved_at: i64,
}

impl ChangeMark {
    pub(crate) fn of(info: &InstanceReport) -> Option<Self> {
        let (changes, saved_at) = (info.rdb_changes_since_last_save?, info.rdb_last_save_time?);
        Some(Self { changes, saved_at })
    }
}

/// The observed state of one process. `None` means that the server does not report the field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerSnapshot {
    /// `run_id`.
    pub run_id: SmolStr,
    /// `role`.
    pub role: ReportedRole,
    /// Its master's address, in the form that the Raft log uses.
    pub follows: Option<HostPort>,
    /// Its replication link is up and no sync is in progress.
    pub is_linked: bool,
    /// `master_replid`, or empty.
    pub id: SmolStr,
    /// `master_repl_offset`.
    pub offset: Option<u64>,
    /// `master_replid2` and the fork offset.
    pub former: Option<Position>,
    /// A replica with no usable history: it has just started, or a load was interrupted.
    pub is_unsynced: bool,
    /// `repl_backlog_active`.
    pub has_backlog: Option<bool>,
    /// A `FAILOVER` command is in progress on it.
    pub is_handing_over: bool,
    /// `min-replicas-to-write` is in effect.
    pub has_write_fence: bool,
    /// Keys in all databases.
    pub keys: Option<u64>,
    /// See [`InstanceReport::databases`].
    pub databases: u32,
    /// It has neither keys nor function libraries.
    pub is_empty: bool,
    /// Reasons to prefer another candidate for promotion.
    pub defects: crate::model::fitness::Defects,
    /// The write counter.
    pub change: Option<ChangeMark>,
    /// It has no AOF and loaded keys from a snapshot. Only Redis 7.0 and later report this.
    pub loaded_snapshot: bool,
    /// It has an AOF, and would restart with its present data.
    pub has_aof: bool,
    /// Its AOF still has the data from before a full sync, because the rewrite that follows has not succeeded yet.
    pub has_unfinished_aof: bool,
    /// The size of its AOF when all sections were last read.
    pub aof_bytes: u64,
    /// The bytes that it had received by then.
    pub received_bytes: u64,
    /// `config_file`, for the admin API.
    pub config_file: SmolStr,
    /// `uptime_in_seconds`.
    pub uptime_s: Option<u64>,
    /// `loading`.
    pub is_loading: bool,
    /// It is Kvrocks, whose offsets count updates instead of bytes, and whose replicas do not date the loss of their link.
    pub is_kvrocks: bool,
    /// When the replication section was last read.
    pub at: MonoTime,
    /// When all sections were last read.
    pub full_info_at: MonoTime,
    /// The offset at that time; `None` if the ID has changed since.
    pub full_info_offset: Option<u64>,
    /// Earlier observations.
    pub memory: Memory,
}

/// What a process loaded when it started. A server without keys may have loaded data: queues drain, and keys expire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// Nothing, an unfinished AOF, or on Redis 6.2 a small part of its predecessor's keys at most.
    Empty,
    /// Clients wrote to it before the first `INFO`, and nothing shows that it loaded anything.
    PossiblyEmpty,
    /// Data from its disk, or from a master since.
    WithData,
}

/// Earlier observations of a process, and of its predecessor at the same address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Memory {
    /// `None` until it has finished loading.
    pub(crate) start: Option<Start>,
    /// Its ID as a master that restarted empty. Replicas may still have it after this process has synced.
    pub(crate) emptied_id: Option<SmolStr>,
    /// When it was first seen ready.
    pub(crate) ready_at: MonoTime,
    pub(crate) was_loading: bool,
    pub(crate) had_data: bool,
    /// It was seen to save a snapshot, or started from one.
    pub(crate) has_saved: bool,
    /// When its replication link was last seen up.
    pub(crate) linked_at: Option<MonoTime>,
    /// When its link was first seen down after that.
    pub(crate) unlinked_at: MonoTime,
    /// The bytes that it wrote to its AOF for each byte that it received, when that file last grew.
    pub(super) aof_growth: u64,
    /// It has had no AOF, or may have had a full sync, since it was last seen with no rewrite pending.
    pub(crate) awaits_rewrite: bool,
    /// It has closed this sentinel's connection while it was still answering. A host that has rebooted resets it instead.
    pub(crate) has_closed: bool,
    /// Whether its host was silent at the first link failure since this report; `None` before any. A stopping process leaves it answering.
    pub(crate) has_vanished: Option<bool>,
    /// The master that it last had, linked or not.
    pub(crate) followed: Option<HostPort>,
    /// The write counter when it was last seen as a replica or at its fork.
    pub(crate) unwritten: Option<ChangeMark>,
    /// Its last reply on an earlier connection.
    pub(crate) answered_at: MonoTime,
    /// Its offset in that reply.
    pub(crate) answered_offset: u64,
    /// The end of the last master that ran at this address before it.
    pub(crate) predecessor_end: Option<Box<MasterEnd>>,
    /// The end of the last process at this address that replicated, unless this one has too.
    pub(crate) replica_end: Option<Box<ReplicaEnd>>,
    /// Its predecessor left an unfinished AOF.
    has_outdated_aof: bool,
    /// A process that loaded its predecessor's AOF, and shows no base file, has replayed at least this many changes.
    pub(crate) min_replayed: u64,
    /// The last key count of its predecessor.
    predecessor_keys: u64,
    /// When the previous process at this address last answered.
    pub(crate) predecessor_seen: Option<MonoTime>,
    pub(crate) predecessor_had_backlog: Option<bool>,
    /// It was already running while its predecessor answered.
    pub(crate) overlapped: bool,
    /// The recent peak growth of its offset, in bytes a second.
    pub rate: u64,
    /// The mean growth; 0 until it has been monitored for long enough.
    pub mean_rate: u64,
    /// The offset and time at which the current measurement of `mean_rate` began.
    mean_since: Option<(u64, MonoTime)>,
    /// The full syncs that it has served as a master.
    pub(crate) full_syncs: Option<Box<FullSyncs>>,
}

impl Memory {
    fn after(predecessor: &ServerSnapshot, info: &InstanceReport, now: MonoTime) -> Self {
        let seen = predecessor.at.max(predecessor.memory.answered_at);
        let uptime_ms = info.uptime_s.unwrap_or(0).saturating_mul(1_000);
        // A restart must not make an unrelated server look like one of the group.
        let is_doubtful =
            predecessor.loaded_snapshot || predecessor.is_loading || predecessor.memory.overlapped;
        // Uptime follows the wall clock, which is often stepped after a boot.
        let uptime_error_ms = match info.config_file.as_ref() {
            _ if info.loading == Some(true) => u64::MAX,
            Some(file) if !file.is_empty() && *file == predecessor.config_file => MAX_CLOCK_SKEW_MS,
            _ => UPTIME_ERROR_MS,
        };
        let end = MasterEnd::of(predecessor).map(Box::new);
        let min_replayed = match predecessor.memory.start {
            _ if !predecessor.has_aof => 0,
            // Its AOF had a base file.
            Some(Start::WithData) => u64::MAX,
            // A power loss can cut off the end of the file.
            _ => predecessor.change.map_or(0, |mark| mark.changes / 2),
        };
        Self {
            min_replayed,
            predecessor_keys: predecessor.keys.unwrap_or(0),
            has_outdated_aof: predecessor.has_unfinished_aof
                || predecessor.memory.start.is_none() && predecessor.memory.has_outdated_aof,
            predecessor_seen: Some(seen),
            predecessor_end: end.or_else(|| predecessor.memory.predecessor_end.clone()),
            replica_end: ReplicaEnd::of(predecessor, seen)
                .map(Box::new)
                .or_else(|| predecessor.memory.replica_end.clone()),
            predecessor_had_backlog: match predecessor.has_backlog {
                Some(false) if is_doubtful && predecessor.memory.linked_at.is_none() => {
                    predecessor.memory.predecessor_had_backlog
                }
                has_backlog => has_backlog,
            },
            overlapped: uptime_ms > now.ms_since(seen).saturating_add(uptime_error_ms),
            ..Self::default()
        }
    }
}

impl Start {
    fn of(info: &InstanceReport, memory: &Memory) -> Self {
        let has_aof = info.aof_enabled == Some(true);
        // Without `aof-use-rdb-preamble`, an AOF that was never rewritten has an empty base file too.
        let has_no_base = has_aof && info.aof_base_size == Some(0);
        match info.rdb_last_load_keys_loaded {
            _ if has_aof && memory.has_outdated_aof => Self::Empty,
            Some(1..) => Self::WithData,
            // Replayed commands count as changes.
            _ if has_aof && !has_no_base && info.rdb_changes_since_last_save > Some(0) => Self::WithData,
            _ if info.is_empty() => Self::Empty,
            Some(0) if !has_aof && info.libraries.unwrap_or(0) == 0 => Self::Empty,
            _ if has_no_base
                && info
                    .rdb_changes_since_last_save
                    .is_some_and(|changes| changes < memory.min_replayed) =>
            {
                Self::Empty
            }
            // The AOF was empty at the start or, without an AOF, the writes since the last save could account for every key.
            _ if has_no_base => Self::PossiblyEmpty,
            _ if !has_aof && info.keys > Some(0) && info.rdb_changes_since_last_save >= info.keys => {
                // Each deletion is a change, so it cannot have loaded even half of its predecessor's keys.
                match info.rdb_changes_since_last_save < Some(memory.predecessor_keys / 4) {
                    true => Self::Empty,
                    false => Self::PossiblyEmpty,
                }
            }
            _ => Self::WithData,
        }
    }
}

impl ServerSnapshot {
    /// Reads a full `INFO`; `None` if it names no role. `before` is the last observation at this address.
    #[must_use]
    pub fn of(
        info: &InstanceReport,
        before: Option<&Self>,
        follows: Option<HostPort>,
        now: MonoTime,
    ) -> Option<Self> {
        let run_id = info.run_id.clone().unwrap_or_default();
        let same = before.filter(|before| before.run_id == run_id);
        let is_aof_on = info.aof_enabled == Some(true);
        let mut snapshot = Self {
            run_id,
            role: info.role?,
            follows: None,
            is_linked: same.is_some_and(|same| same.is_linked),
            id: same.map(|same| same.id.clone()).unwrap_or_default(),
            offset: same.and_then(|same| same.offset),
            former: None,
            is_unsynced: false,
            has_backlog: None,
            is_handing_over: false,
            has_write_fence: false,
            keys: info.keys,
            databases: info.databases,
            is_empty: info.is_empty(),
            defects: crate::model::fitness::Defects::of(info),
            change: ChangeMark::of(info),
            loaded_snapshot: !is_aof_on && info.rdb_last_load_keys_loaded > Some(0),
            has_aof: false,
            has_unfinished_aof: false,
            aof_bytes: info.aof_bytes,
            received_bytes: info.received_bytes,
            config_file: info.config_file.clone().unwrap_or_default(),
            uptime_s: info.uptime_s,
            is_loading: info.loading == Some(true),
            is_kvrocks: info.kvrocks_version.is_some(),
            at: same.map_or(now, |same| same.at),
            full_info_at: now,
            full_info_offset: None,
            memory: match (same, before) {
                (Some(same), _) => same.memory.clone(),
                (None, Some(predecessor)) => Memory::after(predecessor, info, now),
                (None, None) => Memory::default(),
            },
        };
        let memory = &mut snapshot.memory;
        if memory.start.is_none() {
            memory.start = (!snapshot.is_loading).then(|| Start::of(info, memory));
            if let Some(end) = &mut memory.predecessor_end {
                end.measure_loaded_aof(info);
            }
            memory.ready_at = now;
            memory.was_loading |= snapshot.is_loading;
            memory.has_saved = snapshot.loaded_snapshot && info.master_link_up != Some(true);
        }
        if let Some(same) = same.filter(|same| same.has_aof && info.aof_bytes > same.aof_bytes) {
            let received = info.received_bytes.saturating_sub(same.received_bytes).max(1);
            memory.aof_growth = info.aof_bytes.saturating_sub(same.aof_bytes).div_ceil(received);
        }
        let full_syncs = (snapshot.role == ReportedRole::Master)
            .then(|| FullSyncs::after(memory.full_syncs.as_deref(), info, now));
        memory.full_syncs = full_syncs.flatten().map(Box::new);
        memory.had_data |= !snapshot.is_empty;
        (memory.has_closed, memory.has_vanished) = (false, None);
        let marks = same.and_then(|same| same.change).zip(snapshot.change);
        memory.has_saved |= marks.is_some_and(|(before, mark)| before.saved_at != mark.saved_at);
        snapshot.update(info, follows, now);
        snapshot.full_info_offset = snapshot.offset;
        let is_unfinished = snapshot.memory.awaits_rewrite && info.has_unfinished_aof_rewrite;
        snapshot.memory.awaits_rewrite = is_unfinished || !is_aof_on;
        snapshot.has_aof = is_aof_on && !is_unfinished;
        snapshot.has_unfinished_aof = is_aof_on && is_unfinished;
        if snapshot.role == ReportedRole::Replica || snapshot.is_at_fork() {
            snapshot.memory.unwritten = snapshot.change;
        }
        Some(snapshot)
    }

    /// Reads a later `INFO replication` of the same process.
    pub fn update(&mut self, info: &InstanceReport, follows: Option<HostPort>, now: MonoTime) {
        let Some(role) = info.role else { return };
        let is_replica = role == ReportedRole::Replica;
        let id = info.replid.clone().unwrap_or_default();
        let offset = info
            .master_repl_offset
            .and_then(|offset| u64::try_from(offset).ok());
        // A full sync empties the backlog, which is the only trace of one that began and ended between two reports.
        let received = offset.unwrap_or(0).saturating_sub(self.offset.unwrap_or(0));
        let has_new_backlog = (info.repl_backlog_histlen.zip(info.repl_backlog_size))
            .is_some_and(|(kept, size)| kept < received.min(size));
        let was_on_this_stream = self.is_linked && id == self.id && !has_new_backlog;
        if id != self.id {
            self.full_info_offset = None;
        }
        self.measure_rate(id == self.id, offset.unwrap_or(0), now);
        (self.role, self.id, self.offset, self.at) = (role, id, offset, now);
        self.follows = follows.filter(|_| is_replica);
        let is_linked =
            is_replica && info.master_link_up == Some(true) && info.master_sync_in_progress != Some(true);
        if std::mem::replace(&mut self.is_linked, is_linked) && !is_linked {
            self.memory.unlinked_at = now;
        }
        // Redis reports an offset of 1 for a replica that has neither a master connection nor a cached one.
        self.is_unsynced = is_replica && !self.is_linked && info.slave_repl_offset == Some(1);
        self.former = Position::before(info);
        self.has_backlog = info.repl_backlog_active;
        self.is_handing_over = info.is_handing_over();
        self.has_write_fence = info.has_write_fence;
        if self.follows.is_some() {
            self.memory.followed.clone_from(&self.follows);
        }
        if !is_replica && self.memory.start == Some(Start::Empty) && self.memory.predecessor_seen.is_some() {
            self.memory.emptied_id = Some(self.id.clone());
        }
        if self.is_linked {
            (self.memory.linked_at, self.memory.start) = (Some(now), Some(Start::WithData));
            self.memory.replica_end = None;
            self.memory.awaits_rewrite |= !was_on_this_stream;
        }
    }

    fn measure_rate(&mut self, is_same_id: bool, offset: u64, now: MonoTime) {
        let rate_since = |(from, at): (u64, MonoTime)| {
            offset
                .saturating_sub(from)
                .saturating_mul(1_000)
                .checked_div(now.ms_since(at))
        };
        let memory = &mut self.memory;
        let Some(since) = memory.mean_since.filter(|_| is_same_id) else {
            (memory.rate, memory.mean_since) = (0, Some((offset, now)));
            return;
        };
        if let Some(rate) = rate_since((self.offset.unwrap_or(offset), self.at)) {
            memory.rate = rate.max(memory.rate.saturating_mul(7) / 10);
        }
        if now.ms_since(since.1) >= MEAN_OVER_MS {
            (memory.mean_rate, memory.mean_since) = (rate_since(since).unwrap_or(0), Some((offset, now)));
        }
    }

    /// Its replication ID and offset.
    pub(crate) fn position(&self) -> Option<Position> {
        let (id, offset) = (self.id.clone(), self.offset?);
        (!id.is_empty()).then_some(Position { id, offset })
    }

    /// Its ID as a new branch of `chain`, if it forked from an ID in that chain.
    pub(crate) fn branch(&self, chain: &IdChain) -> Option<Branch> {
        let is_new = !self.id.is_empty() && !self.is_loading && !chain.knows(&self.id);
        let parent = self
            .former
            .as_ref()
            .filter(|former| is_new && chain.knows(&former.id))?;
        Some(Branch::forked(&self.id, parent))
    }

    /// Whether it is a master without a backlog, whose offset does not advance on writes.
    pub(crate) fn is_offset_frozen(&self) -> bool {
        self.role == ReportedRole::Master && self.has_backlog == Some(false)
    }

    fn is_at_fork(&self) -> bool {
        !self.is_offset_frozen()
            && self
                .former
                .as_ref()
                .is_some_and(|fork| self.offset <= Some(fork.offset))
    }

    /// Whether clients have written to it since its promotion.
    pub(crate) fn is_written(&self) -> bool {
        !self.is_at_fork() && (self.change.is_none() || self.change != self.memory.unwritten)
    }

    /// Whether its offset has moved since its keys were counted.
    pub(crate) fn has_stale_key_count(&self) -> bool {
        self.offset != self.full_info_offset
    }

    /// The age of the process. However its clock was stepped, it is younger than its predecessor's last reply.
    pub(crate) fn uptime_ms(&self, now: MonoTime) -> u64 {
        let reported_ms = self.uptime_s.unwrap_or(0).saturating_mul(1_000);
        let earliest = self.memory.predecessor_seen.filter(|_| !self.memory.overlapped);
        reported_ms
            .saturating_add(now.ms_since(self.full_info_at))
            .min(earliest.map_or(u64::MAX, |seen| now.ms_since(seen)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A master with an AOF and one key.
    fn process(
        run_id: &str,
        base_bytes: u64,
        changes: u64,
        before: Option<&ServerSnapshot>,
    ) -> ServerSnapshot {
        let info = InstanceReport {
            role: Some(ReportedRole::Master),
            run_id: Some(run_id.into()),
            keys: Some(1),
            aof_enabled: Some(true),
            aof_base_size: Some(base_bytes),
            rdb_last_load_keys_loaded: Some(0),
            rdb_changes_since_last_save: Some(changes),
            rdb_last_save_time: Some(1),
            ..InstanceReport::default()
        };
        ServerSnapshot::of(&info, before, None, MonoTime(1)).unwrap()
    }

    #[test]
    fn a_lost_aof_is_noticed_although_clients_have_written_since() {
        for (base_bytes, changes, expected) in [
            (88, 2_000, Start::Empty),
            (0, 10, Start::Empty),
            (0, 900, Start::PossiblyEmpty),
        ] {
            let before = process("old", base_bytes, 1_000, None);
            assert_eq!(
                process("new", 0, changes, Some(&before)).memory.start,
                Some(expected)
            );
        }
    }
}
