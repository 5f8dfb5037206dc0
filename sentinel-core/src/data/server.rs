//! What one server shows of its data, what the log remembers of it, and what it is to its group.
//!
//! What Redis and Valkey show, and what follows:
//!
//! ```text
//! a master restarts from a snapshot       a new id, the old one before it, up to what was saved
//! anybody restarts from an append-only    a new id, offset 0, nothing of the past but the keys:  kin
//!   file
//! a replica restarts from a snapshot,     id and offset as saved; since when the link is down: -1, which says nothing
//!   its master is dead                    about age
//! promoted                                a new id, the old one before it
//! alone for longer than                   a new id in the same process, nothing before it; the offset stands still while
//!   repl-backlog-ttl                      keys change: no sound position
//! a load broke off                        no keys, an old id, a high offset, slave_repl_offset 1: hollow
//! ```

use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::types::{HostPort, WallTime};
use smol_str::SmolStr;

use super::earlier::Past;
use super::line::{Branch, Fork, Line, Position};
use super::record::Record;
use super::relation::FEW_BYTES;
use crate::time::MonoTime;

/// Key counts that differ by no more than this are alike, as are those within a factor of two: replicas count keys that have
/// expired, and both go on changing.
const LIKE_KEYS: u64 = 10_000;

/// When the recorded process was seen is said by another host's clock: the two may be this far apart, milliseconds.
pub(crate) const CLOCKS_APART_MS: u64 = 120_000;

/// `rdb_changes_since_last_save` with the time of that save: together they move with each write, and only then.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangeMark {
    /// Changes.
    pub changes: u64,
    /// `rdb_last_save_time`.
    pub saved_at: i64,
}

/// What a process shows of its data. `None` = not said.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shown {
    /// `run_id`.
    pub run_id: SmolStr,
    /// `role`.
    pub role: ReportedRole,
    /// Whom it follows, as the log spells it.
    pub follows: Option<HostPort>,
    /// `master_link_status:up`, and no synchronisation under way.
    pub is_linked: bool,
    /// `master_replid`; empty = not said.
    pub id: SmolStr,
    /// `master_repl_offset`.
    pub offset: Option<u64>,
    /// `master_replid2` up to `second_repl_offset`.
    pub former: Option<Position>,
    /// `slave_repl_offset`.
    pub replica_offset: Option<u64>,
    /// `repl_backlog_active`.
    pub has_backlog: Option<bool>,
    /// Keys in all databases.
    pub keys: Option<u64>,
    /// Changes since the last save.
    pub change: Option<ChangeMark>,
    /// `rdb_last_load_keys_loaded`.
    pub loaded_keys: Option<u64>,
    /// `rdb_last_load_keys_expired`.
    pub expired_at_load: Option<u64>,
    /// `expired_keys`.
    pub expired_keys: Option<u64>,
    /// `aof_enabled`.
    pub has_aof: bool,
    /// `config_file`.
    pub config_file: SmolStr,
    /// `executable`.
    pub executable: SmolStr,
    /// `uptime_in_seconds`.
    pub uptime_s: Option<u64>,
    /// `loading`.
    pub is_loading: bool,
    /// When replication was last reported.
    pub at: MonoTime,
    /// When all sections were last reported.
    pub all_at: MonoTime,
    /// `master_repl_offset` at that time.
    pub all_offset: Option<u64>,
    /// What is remembered of the process since it was first seen.
    pub memory: Memory,
}

/// What was seen of a process earlier, and what it does not show any more.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Memory {
    /// It broke off a load: sticks to the process until it is in sync.
    pub is_hollow: bool,
    /// It has a snapshot of this process, or what a master sent it, on disk.
    pub has_saved: bool,
    /// The mark when its position was last sound.
    pub sound_at: Option<ChangeMark>,
    /// The mark when it was first seen with its present id, and with which.
    pub forked: Option<(SmolStr, Option<ChangeMark>)>,
    /// It had been written to with its present id before the first look at it.
    pub is_written: bool,
    /// Length of the last hello that was heard in its group; 0 = none. On a master that is part of the stream.
    pub(crate) hello_length: u16,
    /// The id that it showed before the present one in the same process, where INFO does not say so.
    pub former: Option<Box<Position>>,
    /// Whom it was last seen in sync with, and when.
    pub(super) in_sync: Option<(HostPort, MonoTime)>,
    /// What outlasts the process. Most servers have none, and there are thousands.
    pub(super) past: Option<Box<Past>>,
    /// Whom it was last seen to follow, in sync or not.
    pub(super) followed: Option<HostPort>,
    /// The keys were counted with another id: it may have copied somebody since.
    pub(super) has_old_count: bool,
    /// Bytes a second that its stream grew by lately, at most.
    pub rate: u64,
    /// The same on the average; 0 = not watched for long enough.
    pub mean_rate: u64,
    /// Where it was when it was first seen with its present id, and when.
    pub(super) began: Option<(Position, MonoTime)>,
    /// Where the present average begins.
    pub(super) mean_since: Option<(Position, MonoTime)>,
    pub(super) first_saved_at: Option<i64>,
}

impl Shown {
    /// From an INFO with all sections; `None` when the text names no role. `before`: what was shown last, maybe by another
    /// process.
    #[must_use]
    pub fn of(
        info: &InstanceReport,
        before: Option<&Self>,
        follows: Option<HostPort>,
        now: MonoTime,
    ) -> Option<Self> {
        let run_id = info.run_id.clone().unwrap_or_default();
        let same = before.filter(|b| !run_id.is_empty() && b.run_id == run_id);
        let mut shown = Self {
            role: info.role?,
            follows: None,
            is_linked: false,
            id: SmolStr::default(),
            offset: None,
            former: None,
            replica_offset: None,
            has_backlog: None,
            keys: info.keys,
            change: ChangeMark::of(info),
            loaded_keys: info.rdb_last_load_keys_loaded,
            expired_at_load: info.rdb_last_load_keys_expired,
            expired_keys: info.expired_keys,
            has_aof: info.aof_enabled == Some(true),
            config_file: info.config_file.clone().unwrap_or_default(),
            executable: info.executable.clone().unwrap_or_default(),
            uptime_s: info.uptime_s,
            is_loading: info.loading == Some(true),
            at: now,
            all_at: now,
            all_offset: None,
            memory: same.map_or_else(|| Memory::after(before), |b| b.memory.clone()),
            run_id,
        };
        shown.take_replication(info, follows, now);
        shown.all_offset = shown.offset;
        shown.memory.has_old_count = false;
        shown.remember(same);
        Some(shown)
    }

    /// From a later `INFO replication` of the same process.
    pub fn update(&mut self, info: &InstanceReport, follows: Option<HostPort>, now: MonoTime) {
        let before = self.clone();
        self.take_replication(info, follows, now);
        self.memory.has_old_count |= self.id != before.id;
        self.remember(Some(&before));
    }

    fn take_replication(&mut self, info: &InstanceReport, follows: Option<HostPort>, now: MonoTime) {
        let Some(role) = info.role else { return };
        let number = |n: Option<i64>| n.and_then(|n| u64::try_from(n).ok());
        self.role = role;
        self.follows = follows.filter(|_| role == ReportedRole::Replica);
        let is_up = info.master_link_up == Some(true) && info.master_sync_in_progress != Some(true);
        self.is_linked = role == ReportedRole::Replica && is_up;
        self.id = info.replid.clone().unwrap_or_default();
        self.offset = number(info.master_repl_offset);
        self.former = Position::before(info);
        self.replica_offset = number(info.slave_repl_offset);
        self.has_backlog = info.repl_backlog_active;
        self.at = now;
    }

    fn remember(&mut self, before: Option<&Self>) {
        if self.follows.is_some() {
            self.memory.followed.clone_from(&self.follows);
        }
        self.memory.rate = self.rate_since(before);
        self.watch_growth();
        if self.is_linked && self.replica_offset != Some(1) {
            self.memory.is_hollow = false;
            self.memory.has_saved = true;
            self.memory.forget_data();
            self.memory.in_sync = self.follows.clone().map(|master| (master, self.at));
        } else if self.all_at == self.at && self.is_broken_off() {
            self.memory.is_hollow = true;
        } else if before.is_some_and(|before| self.has_copied_since(before)) {
            self.memory.is_hollow = false;
        }
        let saved_at = self.change.map(|mark| mark.saved_at);
        self.memory.first_saved_at = self.memory.first_saved_at.or(saved_at);
        self.memory.has_saved |= self.memory.first_saved_at != saved_at || self.loaded_keys > Some(0);
        let fresh = before.is_none() && self.change.is_some_and(|mark| mark.changes == 0);
        if self.has_backlog != Some(false) || fresh {
            self.memory.sound_at = self.change;
        }
        let known = self.memory.forked.as_ref().filter(|(id, _)| *id == self.id);
        match known {
            None => {
                self.take_new_id(before);
                self.look_at_fork(before);
                // A master without replicas gets another id after a while, and has what it had.
                let goes_on = |b: &&Self| self.memory.former.is_some() && b.has_writes();
                self.memory.is_written |= before.filter(goes_on).is_some();
            }
            Some((_, None)) if !self.memory.is_written => self.look_at_fork(before),
            Some(_) => {}
        }
    }

    pub(super) fn place(&self) -> Option<Position> {
        let offset = self.offset?;
        (!self.id.is_empty()).then(|| Position {
            id: self.id.clone(),
            offset,
        })
    }

    /// A load was broken off with what was there flushed before it. Who has just started has no old position, either.
    fn is_broken_off(&self) -> bool {
        let is_replica = self.role == ReportedRole::Replica && !self.is_linked;
        is_replica && self.offset > Some(0) && self.keys == Some(0) && self.replica_offset == Some(1)
    }

    /// Where it is on the line; `None` = it shows no place on it.
    #[must_use]
    pub fn position(&self, line: &Line) -> Option<Position> {
        // A replica that says 1 has read nothing since it started: id and offset are those of somebody else's history.
        let unread = self.role == ReportedRole::Replica && !self.is_linked && self.replica_offset == Some(1);
        let is_usable = !self.is_loading && !self.memory.is_hollow && !unread;
        self.place().filter(|place| is_usable && line.knows(&place.id))
    }

    /// Without a backlog the offset stands still while keys change.
    #[must_use]
    pub fn is_frozen(&self) -> bool {
        self.has_backlog == Some(false) && self.change.is_some() && self.change != self.memory.sound_at
    }

    /// Whether it would come back with data after a restart, as far as can be told.
    #[must_use]
    pub fn persists(&self) -> bool {
        self.has_aof || self.memory.has_saved
    }

    /// What the log is to remember of it, as the master or a server in sync with it.
    #[must_use]
    pub fn record(&self, line: &Line, is_master: bool, seen: WallTime) -> Record {
        Record {
            in_sync: true,
            run_id: self.run_id.clone(),
            position: self.position(line),
            keys: self.keys.unwrap_or(0),
            persists: self.persists(),
            has_aof: self.has_aof,
            was_master: is_master,
            config_file: self.config_file.clone(),
            executable: self.executable.clone(),
            seen,
        }
    }

    /// The branch by which its id belongs to the line, if that is new.
    #[must_use]
    pub fn branch(&self, line: &Line) -> Option<Branch> {
        if self.id.is_empty() || line.knows(&self.id) || self.is_loading {
            return None;
        }
        let seen = self.former.as_ref().map(|former| (former, former.offset, false));
        let concluded = self.memory.former.as_deref().zip(self.offset);
        let concluded = concluded.map(|(former, offset)| (former, offset, true));
        let (parent, start, is_fuzzy) = seen.or(concluded).filter(|(former, ..)| line.knows(&former.id))?;
        Some(Branch {
            id: self.id.clone(),
            fork: Some(Fork {
                parent: parent.clone(),
                start,
                is_fuzzy,
            }),
        })
    }
}

impl ChangeMark {
    pub(crate) fn of(info: &InstanceReport) -> Option<Self> {
        let (changes, saved_at) = (info.rdb_changes_since_last_save?, info.rdb_last_save_time?);
        Some(Self { changes, saved_at })
    }
}

/// How a server has nothing of the group's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Blankness {
    /// No keys, and no position.
    Empty,
    /// A load was broken off.
    Hollow,
    /// It came back empty and was written to: a cache.
    Reborn,
}

/// What a server is to its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Standing {
    /// Not known: no fresh INFO, or it is loading.
    Unread,
    /// On the line, and the position is what it holds. No keys there is a fact (FLUSHALL).
    Sound(Position),
    /// Of the group, without a sound position. `at_least`: what it stands for.
    Kin {
        /// It has this, or more; `None` = nothing can be said.
        at_least: Option<Position>,
    },
    /// It has nothing.
    Blank(Blankness),
    /// Its data is somebody else's.
    Foreign,
}

/// What is known of a server beside what it shows.
#[derive(Debug, Clone, Copy)]
pub struct Surroundings<'a> {
    /// The group's line.
    pub line: &'a Line,
    /// What the log remembers of it.
    pub record: Option<&'a Record>,
    /// It follows another server of the group, or did so in this process; or one of the group streams from it.
    pub is_attached: bool,
    /// Nobody is in sync with it: after an hour of that a master has no backlog, and its snapshots say no id.
    pub is_alone: bool,
    /// It shows by its own history, its replicas or its master that it belongs to others.
    pub is_stranger: bool,
    /// Milliseconds since it was asked, and since the recorded process was last seen; `None` = not known here.
    pub ages_ms: Option<(u64, u64)>,
}

/// What a server is to its group. Total. `shown`: `None` = nothing fresh.
#[must_use]
pub fn standing(shown: Option<&Shown>, around: Surroundings<'_>) -> Standing {
    let Some(shown) = shown.filter(|shown| !shown.is_loading) else {
        return Standing::Unread;
    };
    let record = around.record;
    let is_known = record.is_some_and(|r| !r.run_id.is_empty() && r.run_id == shown.run_id);
    if shown.memory.is_hollow {
        // One that was promoted for want of a better one has what it was given since; its id and offset say more than that.
        let has_keys = shown.role == ReportedRole::Master && shown.keys.is_some_and(|keys| keys > 0);
        return match is_known && has_keys {
            true => Standing::Kin { at_least: None },
            false => Standing::Blank(Blankness::Hollow),
        };
    }
    match shown.position(around.line) {
        Some(position) if !shown.is_frozen() => return Standing::Sound(position),
        Some(position) => {
            return Standing::Kin {
                at_least: Some(position),
            };
        }
        None => {}
    }
    let remembered = record.and_then(|r| r.position.clone());
    if is_known {
        // The committed process is ours whatever it shows; what the master had, it still has.
        let at_least = remembered.filter(|_| record.is_some_and(|r| r.was_master));
        return Standing::Kin { at_least };
    }
    if around.is_stranger {
        return Standing::Foreign;
    }
    if shown.keys == Some(0) && !(shown.is_linked && shown.has_grown()) {
        return Standing::Blank(Blankness::Empty);
    }
    let is_attached = around.is_attached || around.line.is_empty();
    // A snapshot of the group has one of its ids: without one, only an append-only file can have brought its keys back, or the
    // snapshot of a master that had no replica.
    let successor = record.filter(|record| is_successor(shown, record, around));
    match successor {
        Some(_) if !is_attached && is_reborn(shown) => Standing::Blank(Blankness::Reborn),
        Some(record) if shown.has_aof && is_alike(shown.keys, record.keys) => Standing::Kin {
            at_least: remembered.filter(|_| record.has_aof),
        },
        Some(record) if around.is_alone && record.persists && is_alike(shown.keys, record.keys) => {
            Standing::Kin { at_least: None }
        }
        _ if is_attached => Standing::Kin { at_least: None },
        _ => Standing::Foreign,
    }
}

/// Whether the process was started after the recorded one was last seen, from the same configuration and program.
pub(super) fn is_successor(shown: &Shown, record: &Record, around: Surroundings<'_>) -> bool {
    let same_file = shown.config_file == record.config_file;
    // Where neither has a file, the program has to speak for it.
    let unsaid = shown.executable.is_empty() || record.executable.is_empty();
    let same_program = shown.executable == record.executable || unsaid && !shown.config_file.is_empty();
    let ages = shown.uptime_s.zip(around.ages_ms);
    let is_younger = ages.is_none_or(|(uptime_s, (asked, seen))| {
        let started = uptime_s.saturating_mul(1_000).saturating_add(asked);
        started <= seen.saturating_add(CLOCKS_APART_MS)
    });
    same_file && same_program && is_younger
}

fn is_reborn(shown: &Shown) -> bool {
    shown.role == ReportedRole::Master && shown.loaded_keys == Some(0) && !shown.has_aof
}

fn is_alike(keys: Option<u64>, recorded: u64) -> bool {
    keys.is_none_or(|keys| {
        let within = |a: u64, b: u64| a <= b.saturating_mul(2).max(1);
        keys.abs_diff(recorded) <= LIKE_KEYS || within(keys, recorded) && within(recorded, keys)
    })
}

/// A server as the tables want it.
#[derive(Debug, Clone)]
pub struct Server<'a> {
    /// What it shows; `None` = nothing fresh.
    pub shown: Option<&'a Shown>,
    /// What it is.
    pub standing: Standing,
}

impl Server<'_> {
    /// What it has, or has at least; `None` = nothing can be said, or nothing.
    #[must_use]
    pub fn position(&self) -> Option<&Position> {
        match &self.standing {
            Standing::Sound(position) => Some(position),
            Standing::Kin { at_least } => at_least.as_ref(),
            Standing::Unread | Standing::Blank(_) | Standing::Foreign => None,
        }
    }

    /// Whether it holds keys of the group.
    #[must_use]
    pub fn holds_keys(&self) -> bool {
        let ours = matches!(self.standing, Standing::Sound(_) | Standing::Kin { .. });
        // A server that does not count its keys may have some.
        ours && self.shown.is_some_and(|shown| shown.keys != Some(0))
    }

    /// Whether more than PINGs came from the group's master since its keys were counted.
    pub(super) fn has_received_since_its_count(&self) -> bool {
        let has_grown = |shown: &Shown| {
            let since = shown
                .offset
                .unwrap_or(0)
                .saturating_sub(shown.all_offset.unwrap_or(0));
            shown.is_linked && since > FEW_BYTES
        };
        matches!(self.standing, Standing::Sound(_)) && self.shown.is_some_and(has_grown)
    }

    /// Whether it writes the id that it shows: everybody else has that id from it.
    #[must_use]
    pub fn owns_its_id(&self) -> bool {
        let is_master = self.shown.is_some_and(|shown| shown.role == ReportedRole::Master);
        is_master && matches!(self.standing, Standing::Sound(_))
    }
}

/// Whether both show one replication id.
pub(super) fn same_id(a: &Server<'_>, b: &Server<'_>) -> bool {
    a.shown.zip(b.shown).is_some_and(|(a, b)| a.id == b.id)
}

#[cfg(test)]
#[path = "server_tests.rs"]
mod tests;
