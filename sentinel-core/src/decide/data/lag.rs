//! Derives from a group's write rate how far a replica may trail, and how much a failover has probably lost.

use sentinel_proto::HostPort;

use super::GroupView;
use crate::model::instance::has_writes;

/// The smallest lag limit, and the lowest write rate per second that an estimate of loss assumes.
const MIN_BYTES: u64 = 1_024;
/// How old a reply may be when it is read.
const IN_FLIGHT_MS: u64 = 250;
/// A master without a write for this long gets no allowance for unseen writes.
const IDLE_MS: u64 = 3_000;

/// The mean growth of the replication stream in bytes a second; `None` until it has been monitored for long enough.
pub(super) fn write_rate(view: &GroupView<'_>) -> Option<u64> {
    let rate = |server| Some(view.last_snapshot(server)?.memory.mean_rate).filter(|rate| *rate > 0);
    // A replica that has just caught up received faster than clients wrote.
    *(view.write_rate)
        .get_or_init(|| rate(&view.group.address).or_else(|| view.replicas().filter_map(rate).min()))
}

/// How far a replica may trail and still count as current: half a second of writes.
pub(super) fn lag_limit(view: &GroupView<'_>) -> u64 {
    (write_rate(view).unwrap_or(0) / 2).max(MIN_BYTES)
}

/// An estimate, for display only, of the bytes that a failover from a crashed master loses: what `new` lacks of its
/// last offset, plus twice its recent rate for the time that nobody observed. It is 0 if the group was idle.
pub(crate) fn estimate_loss(view: &GroupView<'_>, old: &HostPort, new: &HostPort) -> Option<u64> {
    let facts = view.instances.get(old).filter(|facts| facts.has_crashed())?;
    let snapshot = view
        .last_snapshot(old)
        .filter(|snapshot| !snapshot.is_offset_frozen())?;
    let known = view.chain.excess(
        &view.last_position(old)?,
        &view.last_snapshot(new)?.position()?,
        false,
    )?;
    let reported_at = facts
        .report
        .as_ref()
        .map_or(snapshot.at, |report| report.offset_at.max(snapshot.at));
    let unseen_ms = facts
        .class_since
        .ms_since(reported_at)
        .saturating_add(IN_FLIGHT_MS);
    let was_idle = facts
        .report
        .as_ref()
        .is_some_and(|report| report.offset_at.ms_since(report.written_after) >= IDLE_MS);
    if was_idle && known.is_exact && !has_writes(0, known.bytes) {
        return Some(0);
    }
    let rate = snapshot.memory.rate.max(MIN_BYTES).saturating_mul(2);
    let unseen = rate.saturating_mul(unseen_ms).div_ceil(1_000);
    known
        .is_exact
        .then(|| known.bytes.saturating_add(unseen).saturating_add(MIN_BYTES))
}
