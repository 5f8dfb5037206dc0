//! Implements data rule 5: a server that is unrelated to the group gets no commands. Addresses are reused, so the server at one of
//! the group's addresses may belong to another deployment.

use sentinel_proto::HostPort;

use super::GroupView;
use crate::model::history::Record;
use crate::model::instance::{MAX_CLOCK_SKEW_MS, ReportedRole, ServerSnapshot};

/// Whether the last process seen at an address is unrelated to the group.
pub(crate) fn is_unrelated(view: &GroupView<'_>, server: &HostPort) -> bool {
    if super::sync::is_accounted_for(view, server) {
        return false;
    }
    let is_attached = || {
        let followed = view
            .last_snapshot(server)
            .and_then(|snapshot| snapshot.memory.followed.as_ref());
        followed.is_some_and(|master| view.group.has_server(master))
            || view.group.lineage.protected.contains_key(server)
            || *server == view.group.address && is_consistent(view)
    };
    has_foreign_data(view, server) && !is_attached()
        || outside_replica(view, server).is_some_and(|snapshot| snapshot.is_linked)
}

/// Whether `server` has this replication ID from another server, which is unrelated.
pub(super) fn is_copied_id(view: &GroupView<'_>, server: &HostPort, id: &str) -> bool {
    view.group.servers().any(|other| {
        other != server
            && view.last_snapshot(other).is_some_and(|other| other.id == id)
            && is_unrelated(view, other)
    })
}

/// A new process at a replica's address that lacks the group's history, and has a master outside the group. If its link comes
/// up, it is another deployment's new replica. If not, it belongs to the group and has an outdated configuration file.
pub(super) fn outside_replica<'a>(view: &GroupView<'a>, server: &HostPort) -> Option<&'a ServerSnapshot> {
    let (group, snapshot) = (view.group, view.last_snapshot(server)?);
    let follows_outsider = snapshot
        .follows
        .as_ref()
        .is_some_and(|master| !group.has_server(master));
    // A cluster that has just formed has recorded no history yet.
    let is_other_history = match view.chain.is_empty() {
        true => view.last_snapshot(&group.address).is_some_and(|master| {
            master.role == ReportedRole::Master
                && master.id != snapshot.id
                && snapshot
                    .former
                    .as_ref()
                    .is_none_or(|former| former.id != master.id)
        }),
        false => !view.chain.knows(&snapshot.id),
    };
    (follows_outsider
        && is_other_history
        && *server != group.address
        && !view.knows_process(server, snapshot))
    .then_some(snapshot)
}

/// Whether a server lacks the group's history although a restart cannot explain that: it loaded a snapshot that should have
/// carried the group's replication ID, or it was already running while the previous process answered.
pub(super) fn has_foreign_data(view: &GroupView<'_>, server: &HostPort) -> bool {
    let Some(snapshot) = view
        .last_snapshot(server)
        .filter(|snapshot| snapshot.memory.had_data && !snapshot.is_loading)
    else {
        return false;
    };
    let lineage = &view.group.lineage;
    let record = view.record(server);
    let is_first_master = *server == view.group.address && record.is_none();
    if is_first_master
        || view.chain.is_empty()
        || view.chain.knows(&snapshot.id)
        || view.knows_process(server, snapshot)
    {
        return false;
    }
    // Snapshots carry a replication ID only while there is a backlog, which a master without replicas drops.
    let was_alone = |record: &Record| {
        let was_promoted = record
            .position
            .as_ref()
            .is_some_and(|at| lineage.chain.has_seen_fork(&at.id));
        record.was_master
            && record.in_sync
            && !was_promoted
            && lineage.servers.values().filter(|r| r.in_sync).count() == 1
    };
    let had_backlog = snapshot
        .memory
        .predecessor_had_backlog
        .unwrap_or_else(|| !record.is_some_and(was_alone));
    let predates = |record: &Record| {
        !snapshot.memory.was_loading
            && snapshot.uptime_ms(view.now)
                > view.wall.ms_since(record.seen).saturating_add(MAX_CLOCK_SKEW_MS)
    };
    snapshot.loaded_snapshot && had_backlog && !is_at_failover_offset(view, server, snapshot)
        || snapshot.memory.overlapped
        || record.is_some_and(predates)
}

/// Whether a former master's snapshot ends exactly where its successor took over. Each restart replaces its replication ID, and
/// in a crash loop the sentinels may miss one, but the offset stays the same.
fn is_at_failover_offset(view: &GroupView<'_>, server: &HostPort, snapshot: &ServerSnapshot) -> bool {
    let failover_offset = || {
        let record = view.record(server).filter(|record| record.was_master)?;
        view.chain
            .reach(&view.recorded_end()?, &record.position.as_ref()?.id)
    };
    let loaded = snapshot.former.as_ref().filter(|loaded| loaded.offset > 0);
    loaded.is_some_and(|loaded| Some(loaded.offset) == failover_offset())
}

/// Whether the master serves and every reachable replica streams from it: at least one, if any is known.
fn is_consistent(view: &GroupView<'_>) -> bool {
    let counts = |replica: &&HostPort| {
        let is_connected = view.instances.get(replica).is_none_or(|facts| facts.connected);
        is_connected && !view.group.lineage.protected.contains_key(*replica)
    };
    let mut reachable = view.replicas().filter(counts).peekable();
    view.is_master(&view.group.address)
        && (reachable.peek().is_some() || view.group.replicas.is_empty())
        && reachable.all(|replica| view.is_streaming(replica))
}
