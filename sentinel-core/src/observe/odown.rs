//! Counts the sentinels' opinions of one master, to decide whether it is objectively down (ODOWN).
//!
//! Counting casts no vote, unlike sentinel.c `sentinelGetLeader`.
//!
//! * An opinion counts if it is fresh, is about the committed address and config epoch, and reports the master down.
//! * An early one, based on refused connections (`crash-down-after-milliseconds`), counts only while no reachable replica
//!   contradicts it, and `decide/data/early.rs` allows a failover. An opinion that the master's process was replaced does
//!   not depend on refusals, and always counts.
//! * A sentinel that cannot reconnect because of a local fault, such as a lack of descriptors, agrees with the others once the
//!   replicas have lost their links too.

use litemap::LiteMap;
use sentinel_proto::EvidenceClass;
use sentinel_proto::peer::Opinion;
use sentinel_proto::types::{HostPort, NodeId};

use crate::model::instance::{InstanceFacts, ReplicationLink, ReportedRole};
use crate::time::MonoTime;

/// The lifetime of an opinion. It is refreshed every second, or every other second for a healthy master.
pub const OPINION_TTL_MS: u64 = 3_000;
/// Refresh period of opinions.
pub const OPINION_REFRESH_MS: u64 = 1_000;

/// Each sentinel's opinion, and when it arrived or, for this node's own, was formed.
pub type Opinions = LiteMap<NodeId, (Opinion, MonoTime)>;

/// What the opinions are counted against.
#[derive(Debug, Clone, Copy)]
pub struct Subject<'a> {
    /// Committed master address.
    pub address: &'a HostPort,
    /// Its config epoch.
    pub config_epoch: u64,
    /// `quorum` argument.
    pub odown_quorum: u32,
    /// `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// Whether the data rules let the master be replaced before that time.
    pub allows_early: bool,
}

/// Result of a count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tally {
    /// Sentinels that agree.
    pub agreeing: u32,
    /// At least `odown_quorum` sentinels agree.
    pub reached: bool,
}

/// Counts the opinions.
#[must_use]
pub fn tally(opinions: &Opinions, subject: Subject<'_>, crash_is_plausible: bool, now: MonoTime) -> Tally {
    let current = opinions.values().filter(|(opinion, at)| {
        let is_current = opinion.address == *subject.address && opinion.config_epoch == subject.config_epoch;
        is_current && now.ms_since(*at) <= OPINION_TTL_MS
    });
    let says_down = |(opinion, at): &&(Opinion, MonoTime)| {
        let silent_ms = opinion.silent_ms.unwrap_or(0).saturating_add(now.ms_since(*at));
        let late = silent_ms >= subject.down_after_ms || opinion.refused_count == 0;
        let is_replaced = opinion.class == EvidenceClass::Foreign;
        opinion.down && (late || is_replaced || crash_is_plausible && subject.allows_early)
    };
    let mut agreeing = current.clone().filter(says_down).count();
    if agreeing > 0 && crash_is_plausible {
        let has_local_fault = |opinion: &Opinion| !opinion.down && opinion.class == EvidenceClass::OurFault;
        agreeing += current.filter(|(opinion, _)| has_local_fault(opinion)).count();
    }
    let agreeing = u32::try_from(agreeing).unwrap_or(u32::MAX);
    Tally {
        agreeing,
        reached: agreeing >= subject.odown_quorum.max(1),
    }
}

/// Whether every reachable replica reports its link to the master down, which confirms that refused connections mean a crash.
///
/// Reports from before `reports_since` do not count. Without a reachable replica the result is `false`, but there is then
/// nothing to promote either.
#[must_use]
pub fn crash_is_plausible(replicas: &[&InstanceFacts], reports_since: MonoTime) -> bool {
    let reachable = replicas.iter().filter(|r| r.connected && r.sdown_since.is_none());
    let mut is_confirmed = false;
    for (replica, report) in reachable.filter_map(|r| Some((r, r.report.as_ref()?))) {
        let is_fresh = report.at.plus(replica.round_trip_ms) >= reports_since;
        // A replica that answers will report again in a moment.
        if report.link == ReplicationLink::Up && (is_fresh || replica.silent_since.is_none()) {
            return false;
        }
        is_confirmed |= is_fresh && report.role == ReportedRole::Replica;
    }
    is_confirmed
}

#[cfg(test)]
#[path = "odown_tests.rs"]
mod tests;
