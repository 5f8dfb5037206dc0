//! Decides whether a replica received the master's stream until the master failed. Both times are on this sentinel's monotonic clock.

use sentinel_proto::HostPort;

use super::GroupView;
use crate::model::history::Position;
use crate::model::instance::{ReplicaEnd, ReplicationLink, ReportedRole, ServerSnapshot, Start};
use crate::time::MonoTime;

/// Redis reports the age of a broken link in whole seconds.
const LINK_DOWN_ERROR_MS: u64 = 1_000;

/// Whether one process replicated from the master until that failed, or still does.
pub(super) fn stayed_in_sync(view: &GroupView<'_>, replica: &HostPort) -> bool {
    let is_recorded_in_sync = is_recorded_in_sync(view, replica);
    let is_intact = view
        .snapshot(replica)
        .is_some_and(|snapshot| !is_overwritten(view, snapshot));
    is_intact
        && match (
            linked_until(view, replica, is_recorded_in_sync),
            master_last_seen(view),
        ) {
            (Some(linked_until), Some(last_seen)) => linked_until.plus(LINK_DOWN_ERROR_MS) >= last_seen,
            // This sentinel never saw the failed master, so only the log knows.
            (Some(_), None) => is_recorded_in_sync,
            (None, _) => false,
        }
}

/// Whether the log has this process as in sync. It stays so across a failover, and for a moment after its link has broken.
pub(super) fn is_recorded_in_sync(view: &GroupView<'_>, replica: &HostPort) -> bool {
    !view.has_restarted(replica) && view.record(replica).is_some_and(|record| record.in_sync)
}

/// Whether this sentinel has seen the running process replicate. The log may not know it yet.
pub(super) fn was_linked(view: &GroupView<'_>, replica: &HostPort) -> bool {
    view.snapshot(replica)
        .is_some_and(|snapshot| snapshot.memory.linked_at.is_some())
}

/// The position of a replica that outlived the restarted master, and has stopped or restarted itself since. If it is back, that is
/// what it has loaded.
pub(super) fn survivor_position(view: &GroupView<'_>, replica: &HostPort) -> Option<Position> {
    let (master_seen, last) = restarted_master(view)?
        .memory
        .predecessor_seen
        .zip(view.last_snapshot(replica))?;
    let answered_at = view
        .instances
        .get(replica)?
        .report
        .as_ref()
        .map(|report| report.at);
    let (is_back, answered_at) = (view.snapshot(replica).is_some(), answered_at.unwrap_or_default());
    let own = ReplicaEnd::of(last, answered_at.max(last.memory.answered_at)).filter(|_| !is_back);
    let end = own.or_else(|| last.memory.replica_end.as_deref().cloned());
    let end = end.filter(|end| end.outlived >= master_seen)?;
    let has_loaded_all = end.left_whole_aof && last.has_aof && view.start(replica) == Some(Start::WithData);
    match is_back && !has_loaded_all {
        true => view.position(replica).filter(|_| !is_overwritten(view, last)),
        false => Some(end.position),
    }
}

/// Whether a load has emptied the replica, or it has already copied the restarted master.
fn is_overwritten(view: &GroupView<'_>, replica: &ServerSnapshot) -> bool {
    let is_its_source = |master: &ServerSnapshot| view.has_id_of(replica, master) && master.follows.is_none();
    replica.is_unsynced && replica.is_empty || restarted_master(view).is_some_and(is_its_source)
}

/// When the replica last had a link to the master.
fn linked_until(view: &GroupView<'_>, replica: &HostPort, is_recorded_in_sync: bool) -> Option<MonoTime> {
    let report = view.instances.get(replica)?.report.as_ref()?;
    // A replica that was detached from a dead master keeps its standing, and Redis keeps the age of its link.
    let is_detached = (is_recorded_in_sync || was_linked(view, replica))
        && view.is_parked(replica)
        && view.group.ledger.is_none()
        && !view.group.lineage.protected.contains_key(replica);
    let follows_master = is_detached || report.follows.as_ref() == Some(&view.group.address);
    match (report.link, report.link_down_ms) {
        (ReplicationLink::Up, _) if follows_master => Some(view.now),
        (_, Some(0)) if follows_master => Some(report.at),
        // `last_io_at` is the time of the `INFO` that gave the age.
        (_, Some(down_ms)) if follows_master => Some(MonoTime(report.last_io_at.0.saturating_sub(down_ms))),
        // Its promotion ended the link.
        _ => (report.role == ReportedRole::Master && is_recorded_in_sync).then_some(report.role_since),
    }
}

/// When the recorded master process last reported.
fn master_last_seen(view: &GroupView<'_>) -> Option<MonoTime> {
    match restarted_master(view) {
        Some(restarted) => restarted.memory.predecessor_seen,
        None => Some(view.instances.get(&view.group.address)?.report.as_ref()?.at),
    }
}

fn restarted_master<'a>(view: &GroupView<'a>) -> Option<&'a ServerSnapshot> {
    let master = &view.group.address;
    view.last_snapshot(master).filter(|_| view.has_restarted(master))
}
