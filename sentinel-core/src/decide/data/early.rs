//! Decides whether a crashed master may be replaced *early*, before `down-after-milliseconds` has passed.
//!
//! A crashed master is often a process that is about to return with the best copy, which Redis Sentinel keeps by waiting. An early
//! failover therefore needs a replica that lacks almost nothing. The crash may also come from a request that the client retries on
//! the new master, so it needs a copy that would survive that, and happens only once at a time.

use std::fmt;

use sentinel_proto::{EvidenceClass, HostPort};

use super::GroupView;
use super::in_sync::stayed_in_sync;
use super::lag::lag_limit;
use super::lag::write_rate;
use super::selection::{Criteria, select};
use crate::deadlines::ANSWERING_MS;
use crate::model::instance::ReplicationLink;
use crate::time::MonoTime;

/// After an automatic failover, an early one waits this long for the old master to be attached again.
const REATTACH_WITHIN_MS: u64 = 60_000;

/// Why a crashed master is replaced only after `down-after-milliseconds`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CrashDelay {
    /// The last automatic failover replaced this master, which is not a replica yet. This sentinel has known the present one for less than a minute.
    RecentFailover(HostPort),
    /// The master was silent before it crashed, and may have taken writes that nobody saw.
    WasSilent,
    /// No replica that can be promoted is current.
    NoCurrentReplica,
    /// Only this replica is current, and it has no AOF.
    LastCopy(HostPort),
    /// The replicas cannot show that they were linked until a crash.
    Kvrocks,
}

impl fmt::Display for CrashDelay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RecentFailover(old) => write!(
                f,
                "{old} was replaced, and gets up to a minute to be attached again"
            ),
            Self::WasSilent => {
                f.write_str("the master is silent, and may be taking writes that no sentinel sees")
            }
            Self::NoCurrentReplica => {
                f.write_str("no replica that can be promoted has the master's latest writes")
            }
            Self::Kvrocks => f.write_str("Kvrocks does not report when a replica lost its link"),
            Self::LastCopy(replica) => write!(
                f,
                "{replica} is the only current replica, and has no finished append-only file"
            ),
        }
    }
}

/// What rules out an early failover; `None` if nothing does. Replica reports from before `reports_since` do not count.
pub(crate) fn crash_delay(view: &GroupView<'_>, reports_since: MonoTime) -> Option<CrashDelay> {
    if let Some(old) = recently_replaced(view) {
        return Some(CrashDelay::RecentFailover(old.clone()));
    }
    if view
        .last_snapshot(&view.group.address)
        .is_some_and(|master| master.is_kvrocks)
    {
        return Some(CrashDelay::Kvrocks);
    }
    let criteria = Criteria {
        reports_since,
        failed: &[],
        is_early: true,
    };
    // Under `durability sync`, the ledger proves the replica.
    if view.group.ledger.is_some() || select(view, criteria).chosen.is_some() {
        return None;
    }
    if view.replicas().any(|replica| was_silent(view, replica)) {
        return Some(CrashDelay::WasSilent);
    }
    let last_copy = (current_replicas(view).next()).filter(|replica| eligible(view, &[replica]).is_empty());
    Some(
        last_copy
            .cloned()
            .map_or(CrashDelay::NoCurrentReplica, CrashDelay::LastCopy),
    )
}

fn recently_replaced<'a>(view: &GroupView<'a>) -> Option<&'a HostPort> {
    let last = view.switches().find(|plan| !plan.cause.is_requested())?;
    let old = &last.old_address;
    let is_attached = *old == view.group.address
        || view.record(old).is_some_and(|record| record.in_sync)
        || stayed_in_sync(view, old);
    // The plan's own time is another sentinel's wall clock, which can be wrong by more than the wait.
    let is_recent = view.now.ms_since(view.switched_at?) < REATTACH_WITHIN_MS;
    (is_recent && !is_attached).then_some(old)
}

/// Whether this sentinel lost the master well before its crash, and so knows no recent offset. A firewall can make the port look
/// closed, and a vanished container closes none, so the end of the replica's link dates the crash too.
fn was_silent(view: &GroupView<'_>, replica: &HostPort) -> bool {
    view.instances.get(&view.group.address).is_some_and(|facts| {
        let limit_ms = ANSWERING_MS.saturating_add(facts.round_trip_ms.saturating_mul(2));
        let refused_at = (facts.class == EvidenceClass::Refused).then_some(facts.class_since);
        let linked_at = view.last_snapshot(replica).and_then(|own| own.memory.linked_at);
        facts.silent_since.is_some_and(|since| {
            refused_at.max(linked_at) > Some(since.plus(limit_ms))
                || view.now.ms_since(since) >= view.group.options.down_after_ms
        })
    })
}

/// The replicas that an early failover may choose: they are current, and their data would outlive a crash of their own.
pub(super) fn eligible<'a>(view: &GroupView<'_>, replicas: &[&'a HostPort]) -> Vec<&'a HostPort> {
    let two_current = Vec::from_iter(current_replicas(view).take(2));
    let is_eligible = |replica: &&HostPort| {
        let has_aof = view.snapshot(replica).is_some_and(|snapshot| snapshot.has_aof);
        is_current(view, replica) && (has_aof || two_current.iter().any(|other| other != replica))
    };
    replicas.iter().copied().filter(is_eligible).collect()
}

fn current_replicas<'a>(view: &GroupView<'a>) -> impl Iterator<Item = &'a HostPort> {
    let has_priority = |replica: &&HostPort| {
        view.instances
            .get(replica)
            .is_some_and(|facts| facts.priority > 0)
    };
    view.replicas()
        .filter(has_priority)
        .filter(|replica| is_current(view, replica))
}

/// Whether a replica was linked until the crash, and has the master's last seen offset within the lag limit.
fn is_current(view: &GroupView<'_>, replica: &HostPort) -> bool {
    let master = view
        .instances
        .get(&view.group.address)
        .filter(|_| !was_silent(view, replica));
    let own = view
        .instances
        .get(replica)
        .and_then(|facts| facts.report.as_ref());
    let Some((written, own)) = master.and_then(|facts| facts.report.as_ref()).zip(own) else {
        return false;
    };
    // In a forecast the master still runs, and may have been asked later than the replica.
    let later_ms = match own.link {
        ReplicationLink::Up => written.offset_at.ms_since(own.offset_at),
        ReplicationLink::Syncing | ReplicationLink::Down => 0,
    };
    let written_since = match write_rate(view) {
        _ if later_ms == 0 => 0,
        Some(rate) => rate.saturating_mul(later_ms).div_ceil(1_000),
        None => u64::MAX,
    };
    // The link's age is too coarse to show that a replica was linked only to the master's previous process.
    let both = view
        .last_snapshot(&view.group.address)
        .zip(view.snapshot(replica));
    let is_other_stream =
        both.is_some_and(|(master, own)| master.memory.predecessor_seen.is_some() && master.id != own.id);
    stayed_in_sync(view, replica)
        && !is_other_stream
        && written
            .offset
            .saturating_sub(own.offset)
            .saturating_sub(written_since)
            <= lag_limit(view)
}
