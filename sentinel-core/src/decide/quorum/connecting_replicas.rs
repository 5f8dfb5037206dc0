//! Detects replicas that have not yet had time to show whether they receive data from a master that the sentinels cannot reach.
//! A failover waits briefly for them, because such data would prove that the master works.

use sentinel_proto::EvidenceClass;
use sentinel_proto::types::HostPort;

use super::open::RETURN_NOTICED_MS;
use crate::model::instance::{InstanceFacts, ReplicationLink, ReportedRole};
use crate::time::MonoTime;

/// Whether a linked replica has just resumed after a stall, and may not have read the master's pending data yet. One that resumed
/// before the master fell `silent` has missed no evidence.
pub(super) fn is_resuming(
    replica: &InstanceFacts,
    master: &HostPort,
    silent: Option<MonoTime>,
    now: MonoTime,
) -> bool {
    let report = replica.report.as_ref().filter(|r| r.link == ReplicationLink::Up);
    let is_linked = report.is_some_and(|r| r.follows.as_ref() == Some(master));
    let is_back =
        replica.class == EvidenceClass::Alive && now.ms_since(replica.class_since) < RETURN_NOTICED_MS;
    replica.connected && is_linked && is_back && Some(replica.class_since) >= silent
}

/// Whether a server has just become a replica, later than `after`, and so has had no time to receive anything.
pub(super) fn is_attaching(
    replica: &InstanceFacts,
    master: &HostPort,
    after: Option<MonoTime>,
    now: MonoTime,
) -> bool {
    let report = replica.report.as_ref().filter(|_| replica.connected);
    report.is_some_and(|r| {
        let is_new = now.ms_since(r.role_since) < RETURN_NOTICED_MS && Some(r.role_since) > after;
        r.role == ReportedRole::Replica && r.follows.as_ref() == Some(master) && is_new
    })
}

/// Whether an unlinked replica has just started or resumed, later than `after`. It connects to its master within a second.
pub(super) fn is_connecting(
    replica: &InstanceFacts,
    master: &HostPort,
    after: MonoTime,
    now: MonoTime,
) -> bool {
    let is_recent = |at: MonoTime| at > after && now.ms_since(at) < RETURN_NOTICED_MS;
    let has_woken = replica.class == EvidenceClass::Alive && is_recent(replica.class_since);
    let snapshot = replica
        .snapshot
        .as_ref()
        .filter(|_| replica.connected && replica.has_current_snapshot);
    snapshot.is_some_and(|snapshot| {
        let has_started = snapshot.uptime_s == Some(0) && is_recent(snapshot.full_info_at);
        (has_started || has_woken) && !snapshot.is_linked && snapshot.follows.as_ref() == Some(master)
    })
}
