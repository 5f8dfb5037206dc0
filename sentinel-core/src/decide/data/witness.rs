//! Implements data rule 6: a master that does not reply to the sentinels is not replaced while a replica, the *witness*, still
//! receives data from it.

use sentinel_proto::{EvidenceClass, HostPort};

use crate::model::instance::{InstanceFacts, ReplicationLink, Report};
use crate::time::MonoTime;

/// An idle master sends a `PING` to its replicas every 10 s by default, and Redis reports ages in whole seconds.
const PING_GAP_MS: u64 = 12_000;
/// A replica may lack this much merely because its master was asked later.
const UNSEEN_BYTES: u64 = 1_024;

/// The time after which data received by a replica proves that the master works. Older data does not, because a dead link is
/// reported as up for `repl-timeout`.
pub(crate) fn evidence_since(silent_since: MonoTime, down_after_ms: u64, now: MonoTime) -> MonoTime {
    silent_since.max(MonoTime(now.0.saturating_sub(down_after_ms.max(PING_GAP_MS))))
}

/// Whether a master that answers takes writes which have reached none of its linked replicas for a while.
pub(crate) fn is_cut_off(master: &InstanceFacts, replicas: &[&InstanceFacts], down_after_ms: u64) -> bool {
    let Some(written) = master.report.as_ref().filter(|_| master.is_healthy()) else {
        return false;
    };
    let reports = replicas
        .iter()
        .filter(|replica| replica.is_healthy())
        .filter_map(|replica| replica.report.as_ref());
    let mut linked = reports
        .filter(|report| {
            report.link == ReplicationLink::Up && report.follows.as_ref() == Some(&master.address)
        })
        .peekable();
    let has_stopped = |report: &Report| {
        // Nothing is known about the time since the report, in which this sentinel may have been frozen.
        let quiet_ms = report
            .at
            .ms_since(report.received_after.unwrap_or(report.role_since));
        written.offset > report.offset.saturating_add(UNSEEN_BYTES)
            && quiet_ms >= crate::deadlines::answer_ms(down_after_ms)
    };
    linked.peek().is_some() && linked.all(has_stopped)
}

/// Whether a replica has received data from the master within the time after which [`is_cut_off`] counts it as stopped.
pub(crate) fn is_receiving(
    replica: &InstanceFacts,
    master: &HostPort,
    down_after_ms: u64,
    now: MonoTime,
) -> bool {
    let since = MonoTime(now.0.saturating_sub(crate::deadlines::answer_ms(down_after_ms)));
    find_witness(&[replica], master, since, since).is_some()
}

/// Whether the master itself reports a failure. No replica outweighs that: a master whose disk is full refuses all
/// writes, but still sends PINGs.
pub(crate) fn is_own_error(class: EvidenceClass) -> bool {
    matches!(class, EvidenceClass::PersistFail | EvidenceClass::ErrorReply)
}

/// Whether a master accepts connections and answers nothing, as under `CLIENT PAUSE`. Its `PING`s to the replicas then prove nothing.
///
/// A master that is out of reach is `Hung` too, but only until the next attempt to connect has timed out.
pub(crate) fn ignores_clients(master: &InstanceFacts, now: MonoTime) -> bool {
    let timed_out_ms = crate::deadlines::LONGEST_CONNECT_MS + crate::deadlines::ANSWERING_MS / 2;
    master.class == EvidenceClass::Hung && now.ms_since(master.class_since) > timed_out_ms
}

/// Finds a replica that certainly received data after the master stopped replying to this node. The proof is a higher offset, or
/// the reported age of its last IO. Redis rounds that age down, so `n` seconds means less than `n + 1`.
///
/// A disconnected replica's report still counts unless it is older than `reports_since`, so one timeout does not discard it.
#[must_use]
pub(crate) fn find_witness<'a>(
    replicas: &[&'a InstanceFacts],
    master: &HostPort,
    silent_since: MonoTime,
    reports_since: MonoTime,
) -> Option<&'a HostPort> {
    let received_after = |replica: &&&InstanceFacts| {
        let counts = |r: &&Report| replica.connected || r.at >= reports_since;
        let Some(report) = replica.report.as_ref().filter(counts) else {
            return false;
        };
        let follows = report.follows.as_ref() == Some(master) && report.link == ReplicationLink::Up;
        let earliest = report.last_io_s.map(|s| {
            report
                .last_io_at
                .0
                .saturating_sub(s.saturating_add(1).saturating_mul(1_000))
        });
        let has_recent_io = earliest.is_some_and(|at| at > silent_since.0);
        let has_advanced = report.received_after.is_some_and(|at| at > silent_since);
        follows && (has_recent_io || has_advanced)
    };
    replicas.iter().find(received_after).map(|r| &r.address)
}

/// Finds a replica linked to a master that still replies to some sentinel (`master_replies`). The others are then cut off.
#[must_use]
pub(crate) fn linked_replica<'a>(
    replicas: &[&'a InstanceFacts],
    master: &HostPort,
    master_replies: bool,
    reports_since: MonoTime,
) -> Option<&'a HostPort> {
    let is_linked = |replica: &&&InstanceFacts| {
        let report = replica
            .report
            .as_ref()
            .filter(|r| replica.connected && r.at >= reports_since);
        report.is_some_and(|r| r.follows.as_ref() == Some(master) && r.link == ReplicationLink::Up)
    };
    let mut replicas = replicas.iter().filter(|_| master_replies);
    replicas.find(is_linked).map(|r| &r.address)
}
