//! Decides which servers are copied before they are overwritten, and what is read from them. See [`crate::model::set_aside`].
//!
//! | Server | Copied |
//! |---|---|
//! | Any that a planned failover has compared | No |
//! | A master, whose last report proves nothing | Yes, unless it is a promoted replica without writes |
//! | A replica with a comparable offset | If it is ahead of the fork, and no other copy has those writes |
//! | Any other replica with data | If it is a former master or unknown, if the master was promoted without an offset, or after `ACCEPT-LOSS` |
//!
//! Under `durability sync`, only `ACCEPT-LOSS` discards confirmed writes, so nothing else is copied.

use sentinel_proto::HostPort;
use sentinel_proto::info::{InstanceReport, ReportedRole};

use super::GroupView;
use super::protection::{is_given_up, is_manually_promoted};
use super::unrelated::{is_copied_id, is_unrelated};
use crate::commit::{Plan, PlanCause, Step};
use crate::model::history::{Branch, Position};
use crate::model::instance::ServerSnapshot;
use crate::model::set_aside::{CopyResult, Failure, Reading, SetAside};

/// After this many interrupted attempts the server is attached without a copy, because the copy may be what stops it.
const MAX_INTERRUPTIONS: usize = 3;
/// How long a server waits for another one's copy. If both need a snapshot at once, the later one may have to do without.
const TURN_MS: u64 = 1_000;
/// How long after a switch a server waits for the copies of those that still follow it.
const FOLLOWERS_FIRST_MS: u64 = 10_000;
/// How much of the stream before the fork is searched for `SELECT`.
const LOOK_BACK_BYTES: u64 = 1024 * 1024;

/// What must happen before a server is overwritten.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BeforeOverwrite {
    Nothing,
    Copy,
    /// The attempt with this number must end.
    Await(u64),
}

/// Applies the table at the top of this file.
pub(crate) fn before_overwrite(view: &GroupView<'_>, server: &HostPort) -> BeforeOverwrite {
    let group = view.group;
    if let Some((number, _)) = group.open_set_aside(server) {
        return BeforeOverwrite::Await(number);
    }
    let snapshot = view.last_snapshot(server).filter(|_| !view.are_rules_off());
    let Some(snapshot) = snapshot.filter(|snapshot| is_due(view, server, snapshot)) else {
        return BeforeOverwrite::Nothing;
    };
    let position = view
        .position(server)
        .filter(|_| snapshot.role == ReportedRole::Replica);
    let has_same_writes = |record: &SetAside| {
        let both = record.position.as_ref().zip(position.as_ref());
        record.config_epoch == group.config_epoch
            && record.failure().is_none()
            && both.is_some_and(|(copied, own)| copied.id == own.id && copied.offset >= own.offset)
    };
    match group.set_aside.iter().find(|(_, record)| has_same_writes(record)) {
        Some((number, record)) if record.is_open() => BeforeOverwrite::Await(*number),
        Some(_) => BeforeOverwrite::Nothing,
        None => {
            let is_new = |record: &SetAside| record.is_open() && view.wall.ms_since(record.at) < TURN_MS;
            let other = group.set_aside.iter().find(|(_, record)| is_new(record));
            other.map_or(BeforeOverwrite::Copy, |(number, _)| {
                BeforeOverwrite::Await(*number)
            })
        }
    }
}

/// Whether another server that needs a copy still follows this parked one. Reading this one makes it a master, and the other would
/// then replace its own data with this one's.
pub(crate) fn endangers_a_follower(view: &GroupView<'_>, server: &HostPort) -> bool {
    let is_endangered = |other: &HostPort| {
        let snapshot = view.snapshot(other).filter(|_| other != server);
        snapshot.is_some_and(|own| own.follows.as_ref() == Some(server) && is_due(view, other, own))
    };
    !view.is_master(server)
        && (view.switched_at).is_some_and(|at| view.now.ms_since(at) < FOLLOWERS_FIRST_MS)
        && view.replicas().any(is_endangered)
}

fn is_due(view: &GroupView<'_>, server: &HostPort, snapshot: &ServerSnapshot) -> bool {
    let group = view.group;
    let mut attempts = group.current_set_aside(server);
    let is_interrupted = |record: &&SetAside| record.failure() == Some(Failure::Interrupted);
    let has_had_its_turn = attempts.clone().filter(is_interrupted).count() >= MAX_INTERRUPTIONS
        || attempts.any(|record| {
            (&record.run_id, record.config_epoch) == (&snapshot.run_id, group.config_epoch)
                && !is_interrupted(&record)
        });
    let is_discarded = match group.ledger {
        Some(_) => is_discarded_under_sync(view, server),
        None => is_given_up(view, server, snapshot),
    };
    if has_had_its_turn || was_compared(view, snapshot) || group.ledger.is_some() && !is_discarded {
        return false;
    }
    if snapshot.role == ReportedRole::Master {
        return !is_manually_promoted(view, server) || snapshot.is_written();
    }
    let position = view.position(server);
    match position
        .as_ref()
        .and_then(|position| bytes_after_fork(view, position, snapshot.former.as_ref()))
    {
        Some(bytes) => bytes > 0,
        None => {
            let is_ordinary = view
                .record(server)
                .is_some_and(|record| record.in_sync || !record.was_master);
            // The master was promoted without an offset, and has at least what it was last known to have.
            let is_behind = |position: &Position| {
                let excess = (view.recorded_end()).and_then(|end| view.chain.excess(position, &end, false));
                excess.is_some_and(|excess| excess.bytes == 0)
            };
            let may_be_ahead = position
                .is_some_and(|position| !is_behind(&position) && !is_copied_id(view, server, &position.id))
                && view
                    .switches()
                    .next()
                    .is_some_and(|plan| predates(view, server, plan));
            !snapshot.is_empty && (is_discarded || !is_ordinary || may_be_ahead)
        }
    }
}

/// Whether a server has not been in sync since this failover.
pub(super) fn predates(view: &GroupView<'_>, server: &HostPort, plan: &Plan) -> bool {
    (view.record(server)).is_none_or(|record| Some(record.seen) <= plan.decided_at())
}

/// Whether the last failover had `ACCEPT-LOSS`, and the server has not been in sync since.
fn is_discarded_under_sync(view: &GroupView<'_>, server: &HostPort) -> bool {
    let group = view.group;
    let last = group
        .plan
        .as_deref()
        .or(group.history.last().map(|closed| &closed.plan));
    last.is_some_and(|plan| {
        plan.cause == PlanCause::Named { accept_loss: true } && predates(view, server, plan)
    })
}

/// Whether the last failover was planned, stopped the old master's writes, and ended the history that this server has.
fn was_compared(view: &GroupView<'_>, snapshot: &ServerSnapshot) -> bool {
    let is_planned = view.switches().next().is_some_and(|plan| {
        plan.cause.is_requested()
            && plan.cause != PlanCause::Named { accept_loss: true }
            && plan.at(Step::Revoked).is_some()
    });
    let master = view.last_snapshot(&view.group.address);
    is_planned
        && master.is_some_and(|master| {
            master.id == snapshot.id || master.former.as_ref().is_some_and(|fork| fork.id == snapshot.id)
        })
}

/// How far a server's stream runs beyond the master's history; `None` unless servers have reported every fork between them.
pub(crate) fn bytes_after_fork(
    view: &GroupView<'_>,
    position: &Position,
    former: Option<&Position>,
) -> Option<u64> {
    let master = view.last_snapshot(&view.group.address)?;
    let mut chain = view.chain.clone();
    for (id, former) in [(&position.id, former), (&master.id, master.former.as_ref())] {
        if let Some(former) = former.filter(|_| !chain.knows(id)) {
            chain.to_mut().insert(Branch::forked(id, former));
        }
    }
    chain.bytes_after_fork(position, &Position::end_of(&master.id))
}

/// The record of a new attempt on a server, but for its sentinel.
pub(crate) fn intent(
    view: &GroupView<'_>,
    server: &HostPort,
    sentinel: sentinel_proto::SentinelId,
) -> Option<SetAside> {
    let snapshot = view.last_snapshot(server)?;
    let has_lost_its_role = view.record(server).is_some_and(|record| record.was_master);
    let own_failover = view
        .switches()
        .find(|plan| has_lost_its_role && plan.old_address == *server);
    let is_after_failover = view.group.ledger.is_some() || !is_given_up(view, server, snapshot);
    Some(SetAside {
        server: server.clone(),
        run_id: snapshot.run_id.clone(),
        position: view.position(server).filter(|_| !snapshot.is_offset_frozen()),
        was_replica: snapshot.role == ReportedRole::Replica,
        sentinel,
        at: view.wall,
        config_epoch: view.group.config_epoch,
        failover_epoch: own_failover
            .or(view.switches().next().filter(|_| is_after_failover))
            .map(|plan| plan.failover_epoch),
        is_current: true,
        result: None,
    })
}

/// What to read from the server of attempt `number`, which has reported `paused`; `None` if it has nothing that the master lacks.
pub(crate) fn reading(view: &GroupView<'_>, number: u64, paused: &InstanceReport) -> Option<Reading> {
    let position = paused.replid.clone().zip(
        paused
            .master_repl_offset
            .and_then(|offset| offset.try_into().ok()),
    );
    let position = position.map(|(id, offset)| Position { id, offset });
    let former = Position::before(paused);
    // Without a backlog the offset stands still, whatever is written.
    let has_counted = paused.repl_backlog_active == Some(true)
        || paused.aof_enabled == Some(false) && paused.rdb_changes_since_last_save == Some(0);
    let after_fork = (position.filter(|_| has_counted))
        .and_then(|position| Some((bytes_after_fork(view, &position, former.as_ref())?, position)));
    let backlog = paused.repl_backlog_histlen.unwrap_or(0);
    match after_fork {
        Some((0, _)) => None,
        Some((bytes, position)) if bytes <= backlog => {
            let master = view.last_snapshot(&view.group.address);
            let databases = paused.databases | master.map_or(0, |master| master.databases);
            Some(Reading::Tail {
                id: position.id.clone(),
                from: position
                    .offset
                    .saturating_sub(backlog.min(bytes.saturating_add(LOOK_BACK_BYTES))),
                fork: position.offset.saturating_sub(bytes),
                end: former
                    .filter(|former| former.offset == position.offset)
                    .unwrap_or(position),
                only_database: InstanceReport::only_database(databases),
            })
        }
        _ if paused.is_empty() => None,
        _ => Some(obstacle_to_snapshot(view, number, paused).map_or(Reading::Snapshot, Reading::Impossible)),
    }
}

fn obstacle_to_snapshot(view: &GroupView<'_>, number: u64, paused: &InstanceReport) -> Option<CopyResult> {
    let group = view.group;
    // Of two servers that need a snapshot, the later one gives way.
    let can_replicate = |replica: &HostPort| {
        // `REPLICAOF` has just closed the connections to it.
        let facts = view.instances.get(replica);
        facts.is_some_and(|facts| facts.sdown_since.is_none() && facts.refused_count == 0)
            && group
                .open_set_aside(replica)
                .is_none_or(|(other, _)| other > number)
            && !group.lineage.protected.contains_key(replica)
            && !is_unrelated(view, replica)
    };
    if paused
        .version
        .as_deref()
        .is_some_and(|version| version.starts_with("6."))
    {
        Some(Failure::OldServer.with("its backlog lacks the fork, and a snapshot needs Redis 7.0 or later"))
    } else if !view.replicas().any(can_replicate) {
        Some(
            Failure::OnlyReplica
                .with("its backlog lacks the fork, and a snapshot would delay the master's only replica"),
        )
    } else {
        None
    }
}

/// Whether the sentinels have made this process a master, or parked it, in order to copy it.
pub(super) fn is_being_set_aside(view: &GroupView<'_>, server: &HostPort) -> bool {
    let snapshot = view.last_snapshot(server);
    let mut attempts = view.group.current_set_aside(server);
    attempts.any(|record| snapshot.is_some_and(|snapshot| snapshot.run_id == record.run_id))
}
