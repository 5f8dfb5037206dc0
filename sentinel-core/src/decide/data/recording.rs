//! Computes what the Raft log must record for the data rules: the group's replication IDs, and which processes are in sync.

use sentinel_proto::{HostPort, WallTime};

use super::GroupView;
use super::lag::lag_limit;
use super::restart::{Verdict, may_have_lost_data, verdict};
use super::unrelated::{has_foreign_data, is_copied_id};
use crate::model::history::{Branch, Position, Record};
use crate::model::instance::{MAX_CLOCK_SKEW_MS, ReportedRole, ServerSnapshot, Start};

/// How often offsets are recorded while clients write.
const REFRESH_MS: u64 = 30_000;
/// An idle master still sends PINGs. Growth up to this many bytes a second is not worth a log entry.
const IDLE_RATE: u64 = 2;

/// What the Raft log lacks.
#[derive(Debug, Default)]
pub(crate) struct Unrecorded {
    pub(crate) branches: Vec<Branch>,
    pub(crate) servers: Vec<(HostPort, Record)>,
}

/// Forks that servers show. After a second restart, nothing else would link such a server to the group.
pub(crate) fn forks(view: &GroupView<'_>) -> Vec<Branch> {
    view.chain.beyond(&view.group.lineage.chain)
}

/// The unrecorded changes of the master and its streaming replicas; `None` unless the master is fit to keep its role.
pub(crate) fn unrecorded(view: &GroupView<'_>) -> Option<Unrecorded> {
    let master = &view.group.address;
    let may_stay = view.is_master(master) && matches!(verdict(view), None | Some(Verdict::Keep));
    let snapshot = view
        .snapshot(master)
        .filter(|snapshot| may_stay && !snapshot.id.is_empty())?;
    let is_refresh_due = view.record(master).is_some_and(|record| {
        let age_ms = view.wall.ms_since(record.seen);
        let is_clock_set_back = record.seen.ms_since(timestamp(view)) > MAX_CLOCK_SKEW_MS;
        let grown = snapshot
            .offset
            .unwrap_or(0)
            .saturating_sub(record.position.as_ref().map_or(0, |at| at.offset));
        (age_ms >= REFRESH_MS || is_clock_set_back) && grown > (age_ms / 1_000).saturating_mul(IDLE_RATE)
    });
    let idle = view.replicas().filter(|other| !view.is_streaming(other));
    let idle = Vec::from_iter(idle.filter_map(|other| view.last_position(other)));
    let in_sync = view
        .group
        .servers()
        .filter(|server| *server == master || view.is_streaming(server));
    let records = in_sync.filter_map(|server| {
        let role = if server == master {
            ReportedRole::Master
        } else {
            ReportedRole::Replica
        };
        let mut record = record(view, server, view.snapshot(server)?, role);
        if let Some(position) = has_overtaken(view, server, &idle).filter(|_| server != master) {
            record.position = Some(position);
            return Some((server.clone(), record));
        }
        let is_new = is_refresh_due || view.record(server).is_none_or(|before| differs(before, &record));
        is_new.then(|| (server.clone(), record))
    });
    // A quiet group is seldom evaluated, so a replica may have stopped before its lead was noticed.
    let stopped = view.replicas().filter(|replica| !view.is_streaming(replica));
    let last_records = stopped.filter_map(|replica| {
        let (before, snapshot) = view.record(replica).zip(view.last_snapshot(replica))?;
        let position =
            Some(has_overtaken(view, replica, &idle).filter(|_| before.run_id == snapshot.run_id)?);
        Some((
            replica.clone(),
            Record {
                position,
                ..before.clone()
            },
        ))
    });
    Some(Unrecorded {
        branches: adopt(view, master, snapshot),
        servers: records.chain(last_records).collect(),
    })
}

/// The branches that add the history of a new or restarted master to the group's.
pub(crate) fn adopt(view: &GroupView<'_>, server: &HostPort, snapshot: &ServerSnapshot) -> Vec<Branch> {
    let mut chain = view.chain.clone();
    let master = &view.group.address;
    let recorded = view.record(master).and_then(|record| record.position.as_ref());
    let has_restarted = view
        .record(server)
        .is_some_and(|record| record.run_id != snapshot.run_id);
    let started_empty = has_restarted && view.start(server) == Some(Start::Empty);
    let has_lost = started_empty || has_restarted && server == master && may_have_lost_data(snapshot);
    if let Some(recorded) = recorded.filter(|_| has_lost && !view.are_rules_off()) {
        chain.to_mut().insert(Branch::end_of(&recorded.id));
    }
    if !chain.knows(&snapshot.id) && snapshot.branch(&chain).is_none() {
        // The server may have copied an unrelated one, whose ID must not enter the group's history.
        let former = (snapshot.former.as_ref()).filter(|former| !is_copied_id(view, server, &former.id));
        let is_replaced = server == master && has_foreign_data(view, server);
        let parent = match started_empty {
            true => view.end(server).and_then(|end| end.empty_at.as_ref()),
            false => recorded.filter(|_| !is_replaced),
        };
        chain.to_mut().insert(Branch::assumed(
            former.map_or(&snapshot.id, |former| &former.id),
            parent,
        ));
    }
    if let Some(branch) = snapshot.branch(&chain) {
        chain.to_mut().insert(branch);
    }
    chain.beyond(&view.group.lineage.chain)
}

/// The position of a replica with an AOF, if it has passed one that receives nothing and the log does not show that yet. After a
/// restart it has no position, and nothing else would tell the two apart. `idle` has the positions of those that receive nothing.
fn has_overtaken(view: &GroupView<'_>, replica: &HostPort, idle: &[Position]) -> Option<Position> {
    let recorded = view
        .record(replica)
        .filter(|record| record.has_finished_aof())?
        .position
        .as_ref()?;
    let own = view.last_position(replica)?;
    let is_overtaken = |other: &Position| {
        let lead = own.offset.saturating_sub(other.offset);
        lead > lag_limit(view) && other.id == own.id && view.includes(other, recorded)
    };
    idle.iter().any(is_overtaken).then_some(own)
}

/// The record of the master, or of a replica that is in sync. `role` is its role in the log, which the snapshot may not show yet.
pub(crate) fn record(
    view: &GroupView<'_>,
    server: &HostPort,
    snapshot: &ServerSnapshot,
    role: ReportedRole,
) -> Record {
    // Another sentinel may have seen this process save.
    let saved = |record: &Record| record.run_id == snapshot.run_id && record.persists && !record.has_aof;
    let has_saved = snapshot.memory.has_saved || view.record(server).is_some_and(saved);
    Record {
        in_sync: true,
        run_id: snapshot.run_id.clone(),
        position: snapshot.position(),
        keys: snapshot.keys.unwrap_or(0),
        persists: snapshot.has_aof || !snapshot.has_unfinished_aof && has_saved,
        has_aof: snapshot.has_aof || snapshot.has_unfinished_aof,
        was_master: role == ReportedRole::Master,
        config_file: snapshot.config_file.clone(),
        executable: Default::default(),
        seen: timestamp(view),
    }
}

/// The time for a record: later than the last failover, whichever sentinel's clock timed that.
pub(crate) fn timestamp(view: &GroupView<'_>) -> WallTime {
    let last = view.switches().next().and_then(|plan| plan.decided_at());
    last.map_or(view.wall, |last| {
        view.wall.max(WallTime(last.0.saturating_add(1)))
    })
}

/// Whether more has changed than the offset and the number of keys.
pub(crate) fn differs(before: &Record, now: &Record) -> bool {
    fn key(r: &Record) -> impl PartialEq + '_ {
        (
            r.in_sync,
            &r.run_id,
            r.persists,
            r.has_aof,
            r.was_master,
            r.position.as_ref().map(|at| &at.id),
        )
    }
    key(before) != key(now) || before.keys == 0 && now.keys > 0
}
