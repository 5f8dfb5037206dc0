//! Holds the facts that this node's monitors have observed about each Redis server. Conclusions are drawn in `decide`.

use std::sync::Arc;

use litemap::LiteMap;
use sentinel_proto::EvidenceClass;
pub use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use crate::time::MonoTime;

mod ends;
mod full_syncs;
mod snapshot;

pub(crate) use ends::{MasterEnd, ReplicaEnd};
pub(crate) use snapshot::MAX_CLOCK_SKEW_MS;
pub use snapshot::{ChangeMark, Memory, ServerSnapshot, Start};

/// State of a replica's link to its master.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ReplicationLink {
    /// ROLE `connected`, INFO `master_link_status:up`.
    Up,
    /// In the middle of a synchronisation.
    Syncing,
    /// Anything else.
    Down,
}

/// The last report of an instance about itself, from ROLE and INFO together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The reported role.
    pub role: ReportedRole,
    /// Since when this role has been reported without a break.
    pub role_since: MonoTime,
    /// The address that it replicates from; `None` for a master.
    pub follows: Option<HostPort>,
    /// Replica: its link to that master; [`ReplicationLink::Down`] for a master.
    pub link: ReplicationLink,
    /// Replica: milliseconds its link has been down, as last reported by INFO. `None` if the link has not been up since the
    /// process started, which says nothing about the age of the data.
    pub link_down_ms: Option<u64>,
    /// Replica: seconds since the last data from its master, as last reported by INFO; `None` if unknown.
    pub last_io_s: Option<u64>,
    /// When that INFO arrived.
    pub last_io_at: MonoTime,
    /// Offset: `slave_repl_offset` or `master_repl_offset`, in bytes.
    pub offset: u64,
    /// When that offset was reported; 0 if it has not been since the link to the master went down. Only INFO has the offset of a
    /// replica whose link is down; ROLE returns -1.
    pub offset_at: MonoTime,
    /// Replica: a time after which it certainly received data. A report was requested at this time, and a later report showed
    /// either that the link had come up, or a higher offset with the link up in both.
    pub received_after: Option<MonoTime>,
    /// Like `received_after`, for data other than the master's periodic `PING`; 0 if there was none. For a master, when it
    /// last reported such data.
    pub written_after: MonoTime,
    /// Replica: its link is down, but it has a connection and waits for its sync to begin. For display only.
    pub awaits_sync: bool,
    /// When role and link were last reported.
    pub at: MonoTime,
}

/// Whether a replica's offset has grown by anything but one or two of the master's `PING`s, which have 14 bytes each.
pub(crate) fn has_writes(before: u64, offset: u64) -> bool {
    !matches!(offset.saturating_sub(before), 0 | 14 | 28)
}

/// The fields that a probe updates on an otherwise unchanged server. They are sent separately, because copying and comparing all
/// facts once a second costs more than the probes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    round_trip_ms: u64,
    last_ok: MonoTime,
    offset: u64,
    offset_at: MonoTime,
    received_after: Option<MonoTime>,
    written_after: MonoTime,
    reported_at: MonoTime,
}

impl Progress {
    /// When the last valid reply arrived.
    #[must_use]
    pub fn last_ok(&self) -> MonoTime {
        self.last_ok
    }

    /// The replication offset in bytes.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Applies a ROLE reply in which only the offset changed. For a linked replica, `asked` is when the previous one was requested.
    pub(crate) fn reported(&mut self, offset: u64, asked: Option<MonoTime>, now: MonoTime) {
        if offset > self.offset {
            self.received_after = asked.or(self.received_after);
        }
        if has_writes(self.offset, offset) {
            self.written_after = asked.unwrap_or(now);
        }
        (self.offset, self.offset_at, self.reported_at) = (offset, now, now);
    }
}

/// Everything that this node has observed about one server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InstanceFacts {
    /// The server's address.
    pub address: HostPort,
    /// The probe link is up.
    pub connected: bool,
    /// When SDOWN began; `None` if the server is up.
    pub sdown_since: Option<MonoTime>,
    /// Since when a valid reply has been overdue; `None` if the server is replying.
    pub silent_since: Option<MonoTime>,
    /// Last acceptable reply (creation or role change counts as one, as in Sentinel).
    pub last_ok: MonoTime,
    /// The class of the last probe result.
    pub class: EvidenceClass,
    /// Since when the class has been unchanged.
    pub class_since: MonoTime,
    /// Consecutive refused connects.
    pub refused_count: u32,
    /// A master has closed its connection, and accepted no other for `crash-down-after-milliseconds`.
    pub has_vanished: bool,
    /// Last report; `None` until the first.
    pub report: Option<Report>,
    /// `slave_priority` (default 100).
    pub priority: u32,
    /// `run_id`; empty until known.
    pub run_id: SmolStr,
    /// When a master restarted, if it has not replied PONG since (flag `master_reboot`). Set only with
    /// `master-reboot-down-after-period`.
    pub rebooting_since: Option<MonoTime>,
    /// It was sent `SCRIPT KILL`, and has given no valid reply since (flag `script_kill_sent`).
    pub script_kill_sent: bool,
    /// It refused `SCRIPT KILL`, and has given no valid reply since.
    pub is_unkillable: bool,
    /// The last snapshot from INFO, which may describe an earlier process.
    pub snapshot: Option<Arc<ServerSnapshot>>,
    /// The snapshot was read on the current connection.
    pub has_current_snapshot: bool,
    /// The time that a probe takes; 0 on a local network.
    pub round_trip_ms: u64,
}

impl InstanceFacts {
    /// The facts of a server that has not been probed yet.
    #[must_use]
    pub fn new(address: HostPort, now: MonoTime) -> Self {
        Self {
            address,
            connected: false,
            sdown_since: None,
            silent_since: None,
            last_ok: now,
            class: EvidenceClass::Unknown,
            class_since: now,
            refused_count: 0,
            has_vanished: false,
            report: None,
            priority: 100,
            run_id: SmolStr::default(),
            rebooting_since: None,
            script_kill_sent: false,
            is_unkillable: false,
            snapshot: None,
            has_current_snapshot: false,
            round_trip_ms: 0,
        }
    }

    /// The process on the present connection has loaded its data and reported it.
    #[must_use]
    pub fn is_identified(&self) -> bool {
        self.has_current_snapshot && self.snapshot.as_ref().is_none_or(|snapshot| !snapshot.is_loading)
    }

    /// There is evidence that its process has ended, and not only silence.
    pub(crate) fn has_crashed(&self) -> bool {
        self.class == EvidenceClass::Refused || self.has_vanished
    }

    /// It answers `-MISCONF`: it refuses writes, but accepts `INFO` and `REPLICAOF`.
    pub(crate) fn cannot_persist(&self) -> bool {
        self.connected && self.class == EvidenceClass::PersistFail
    }

    /// Whether it is parked, which the core represents as replicating from itself: it takes no writes and copies no server.
    #[must_use]
    pub fn follows_itself(&self) -> bool {
        let report = self.report.as_ref();
        let replica = report.filter(|report| report.role == ReportedRole::Replica);
        replica.is_some_and(|report| report.follows.as_ref() == Some(&self.address))
    }

    /// Whether these facts equal `before`, apart from timestamps, offsets and key counts.
    #[must_use]
    pub fn is_same_as(&self, before: &Self) -> bool {
        fn evidence(f: &InstanceFacts) -> impl PartialEq + '_ {
            let failing = (f.sdown_since, f.silent_since, f.class);
            (f.connected, failing, &f.run_id)
        }
        fn report(f: &InstanceFacts) -> impl PartialEq + '_ {
            let report = f.report.as_ref();
            let report = report.map(|r| (r.role, &r.follows, r.link, r.link_down_ms.is_some()));
            (report, f.priority, f.has_current_snapshot)
        }
        fn snapshot(f: &InstanceFacts) -> impl PartialEq + '_ {
            let snapshot = f.snapshot.as_ref();
            snapshot.map(|s| {
                (
                    &s.run_id,
                    &s.id,
                    s.role,
                    s.is_loading,
                    s.is_linked,
                    s.is_empty,
                    s.is_handing_over,
                    s.memory.has_saved,
                    s.has_aof,
                )
            })
        }
        let same = evidence(self) == evidence(before) && report(self) == report(before);
        let is_shared = match (&self.snapshot, &before.snapshot) {
            (Some(now), Some(before)) => Arc::ptr_eq(now, before),
            _ => false,
        };
        same && (is_shared || snapshot(self) == snapshot(before))
    }

    /// Whether the server is healthy and unchanged since `before`, so that the probe's reply need not be published.
    #[must_use]
    pub fn is_healthy_and_unchanged(&self, before: &Self) -> bool {
        fn rest(f: &InstanceFacts) -> impl PartialEq + '_ {
            let since = (f.class_since, f.report.as_ref().map(|r| r.role_since));
            (since, f.refused_count, f.rebooting_since, f.script_kill_sent)
        }
        self.is_healthy() && self.is_same_as(before) && rest(self) == rest(before)
    }

    /// The fields that every probe updates.
    #[must_use]
    pub fn progress(&self) -> Progress {
        let report = self.report.as_ref();
        Progress {
            round_trip_ms: self.round_trip_ms,
            last_ok: self.last_ok,
            offset: report.map_or(0, |r| r.offset),
            offset_at: report.map(|r| r.offset_at).unwrap_or_default(),
            received_after: report.and_then(|r| r.received_after),
            written_after: report.map(|r| r.written_after).unwrap_or_default(),
            reported_at: report.map(|r| r.at).unwrap_or_default(),
        }
    }

    /// Applies the progress of an otherwise unchanged server.
    pub fn apply_progress(&mut self, progress: Progress) {
        (self.last_ok, self.round_trip_ms) = (progress.last_ok, progress.round_trip_ms);
        if let Some(report) = &mut self.report {
            (report.offset, report.offset_at) = (progress.offset, progress.offset_at);
            (report.received_after, report.at) = (progress.received_after, progress.reported_at);
            report.written_after = progress.written_after;
        }
    }

    /// Whether it replies normally and no failure is suspected.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        let is_suspect = self.sdown_since.is_some() || self.silent_since.is_some();
        self.connected && self.class == EvidenceClass::Alive && !is_suspect
    }

    /// The fields that a PING reply or timeout can change, apart from `last_ok`.
    pub(crate) fn evidence(&self) -> impl PartialEq + use<> {
        let failing = (self.sdown_since, self.silent_since);
        let class = (self.class, self.class_since, self.refused_count);
        let restart = (self.rebooting_since, self.script_kill_sent);
        (self.connected, failing, class, restart)
    }

    /// The reported role; `None` until the first report.
    #[must_use]
    pub fn role(&self) -> Option<ReportedRole> {
        self.report.as_ref().map(|r| r.role)
    }

    /// Connected, not subjectively down, and nothing pending for longer than `timeout_ms`.
    #[must_use]
    pub fn is_reachable(&self, now: MonoTime, timeout_ms: u64) -> bool {
        self.sdown_since.is_none() && self.answers(now, timeout_ms)
    }

    /// Whether it answers, or may only be slow. Its probe connection may be gone: a role change closes it, and a stall replaces it.
    #[must_use]
    pub fn may_answer(&self, now: MonoTime, down_after_ms: u64) -> bool {
        let is_recent = |since| now.ms_since(since) <= crate::deadlines::silence_ms(down_after_ms);
        let is_connecting = matches!(self.class, EvidenceClass::Alive | EvidenceClass::Hung);
        (self.connected || is_connecting) && self.silent_since.is_none_or(is_recent)
    }

    /// Whether it [may answer](Self::may_answer), and is not subjectively down.
    #[must_use]
    pub fn may_serve(&self, now: MonoTime, down_after_ms: u64) -> bool {
        self.sdown_since.is_none() && self.may_answer(now, down_after_ms)
    }

    /// Whether it is connected and no reply is overdue by more than `timeout_ms`. This ignores SDOWN, because a master that
    /// reports the replica role is SDOWN but still accepts commands.
    #[must_use]
    pub fn answers(&self, now: MonoTime, timeout_ms: u64) -> bool {
        let pending = self.silent_since.map(|since| now.ms_since(since));
        self.connected && pending.is_none_or(|ms| ms <= timeout_ms)
    }
}

/// The servers of one group, sorted by address. The facts are copy-on-write, so a forecast can clone them cheaply.
#[derive(Debug, Clone, Default)]
pub struct Instances(LiteMap<HostPort, Arc<InstanceFacts>>);

impl Instances {
    /// The facts of a server; `None` if its monitor has not reported.
    #[must_use]
    pub fn get(&self, address: &HostPort) -> Option<&InstanceFacts> {
        self.0.get(address).map(Arc::as_ref)
    }

    /// Clones the facts first if they are shared.
    pub(crate) fn get_mut(&mut self, address: &HostPort) -> Option<&mut InstanceFacts> {
        self.0.get_mut(address).map(Arc::make_mut)
    }

    /// Stores a server's new facts, and returns the previous ones.
    pub fn insert(&mut self, facts: Arc<InstanceFacts>) -> Option<Arc<InstanceFacts>> {
        self.0.insert(facts.address.clone(), facts)
    }

    pub(crate) fn remove(&mut self, address: &HostPort) {
        self.0.remove(address);
    }

    /// The address and facts of each server.
    pub fn iter(&self) -> impl Iterator<Item = (&HostPort, &InstanceFacts)> {
        self.0.iter().map(|(address, facts)| (address, facts.as_ref()))
    }

    /// The facts of each server.
    pub fn values(&self) -> impl Iterator<Item = &InstanceFacts> + Clone {
        self.0.iter().map(|(_, facts)| facts.as_ref())
    }

    /// Clones any shared facts, so that a forecast can change them.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&HostPort, &mut InstanceFacts)> {
        self.0
            .iter_mut()
            .map(|(address, facts)| (address, Arc::make_mut(facts)))
    }
}

impl FromIterator<InstanceFacts> for Instances {
    fn from_iter<I: IntoIterator<Item = InstanceFacts>>(all: I) -> Self {
        Self(
            all.into_iter()
                .map(|facts| (facts.address.clone(), Arc::new(facts)))
                .collect(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{at, snapshot};

    fn baseline() -> InstanceFacts {
        let lines = "run_id:a\nrole:slave\nmaster_replid:aaaa\nslave_repl_offset:5\nkeys:5";
        InstanceFacts {
            connected: true,
            run_id: "a".into(),
            snapshot: Some(Arc::new(snapshot(lines, Some(at(6379))))),
            has_current_snapshot: true,
            ..InstanceFacts::new(at(6380), MonoTime(1))
        }
    }

    fn changed(change: impl FnOnce(&mut InstanceFacts)) -> InstanceFacts {
        let mut facts = baseline();
        change(&mut facts);
        facts
    }

    fn restarted(f: &mut InstanceFacts) {
        Arc::make_mut(f.snapshot.as_mut().unwrap()).run_id = "b".into();
    }

    #[test]
    fn only_facts_that_can_affect_an_opinion_count_as_changes() {
        let at = Some(MonoTime(2));
        let changes: [fn(&mut InstanceFacts); 7] = [
            |f| f.connected = false,
            |f| f.class = EvidenceClass::Refused,
            |f| f.run_id = "b".into(),
            |f| f.priority = 0,
            |f| Arc::make_mut(f.snapshot.as_mut().unwrap()).is_empty = true,
            |f| f.has_current_snapshot = false,
            restarted,
        ];
        for (number, change) in changes.into_iter().enumerate() {
            assert!(!changed(change).is_same_as(&baseline()), "{number}");
        }
        assert!(!changed(|f| f.silent_since = at).is_same_as(&baseline()));
        assert!(!changed(|f| f.sdown_since = at).is_same_as(&baseline()));
        let later = changed(|f| {
            f.last_ok = MonoTime(9);
            Arc::make_mut(f.snapshot.as_mut().unwrap()).offset = Some(99);
        });
        assert!(
            later.is_same_as(&baseline()),
            "a PONG, and more of the same stream"
        );
    }
}
