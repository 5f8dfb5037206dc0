//! Implements data rule 1: a master that restarts with less data than it had is replaced before its replicas copy it.

use sentinel_proto::HostPort;

use super::in_sync::stayed_in_sync;
use super::unrelated::{has_foreign_data, is_unrelated};
use super::{GroupView, Loss};
use crate::model::history::{Position, Record};
use crate::model::instance::{ReportedRole, ServerSnapshot, Start};

/// How long a verdict waits for the replicas to report what they have.
const REPORTS_WITHIN_MS: u64 = 1_000;

/// What to do about a new process at the master's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It stays the master.
    Keep,
    /// Some replicas have not reported yet.
    Wait,
    /// `data-park` parks it, because an unreachable server may have more.
    Park,
    /// A candidate has data that it lost.
    Stale,
    /// It started as a replica of one of its own replicas, or a Redis Sentinel has promoted one.
    WrongRole,
    /// It is unrelated, and a candidate has the group's history.
    Usurper,
    /// It is unrelated, and nothing better is reachable.
    Unrelated,
}

impl Verdict {
    /// Whether the master counts as down at once.
    pub(crate) fn needs_failover(self) -> bool {
        matches!(self, Self::Stale | Self::WrongRole | Self::Usurper)
    }
}

/// Judges the master; `None` if it is unreachable, or is the recorded process and there is no reason to replace it.
pub(crate) fn verdict(view: &GroupView<'_>) -> Option<Verdict> {
    if let Some(ledger) = &view.group.ledger {
        return super::sync::is_deposed(view, ledger).then_some(Verdict::Stale);
    }
    let master = &view.group.address;
    if super::protection::promoted_by_redis_sentinel(view).is_some() {
        return Some(Verdict::WrongRole);
    }
    let snapshot = view.snapshot(master)?;
    let is_stale = || view.replicas().any(|replica| has_more_than_master(view, replica));
    if !view.has_restarted(master) {
        return is_stale().then_some(Verdict::Stale);
    }
    let has_history = |replica: &HostPort| {
        is_candidate(view, replica) && view.position(replica).is_some_and(|at| view.chain.knows(&at.id))
    };
    let lacks_report = |replica: &HostPort| {
        let is_connected = view.instances.get(replica).is_none_or(|facts| facts.connected);
        is_connected
            && view
                .snapshot(replica)
                .is_none_or(|other| other.at < snapshot.memory.ready_at)
    };
    Some(if is_unrelated(view, master) {
        match !view.are_rules_off() && view.replicas().any(has_history) {
            true => Verdict::Usurper,
            false => Verdict::Unrelated,
        }
    } else if view.are_rules_off() {
        Verdict::Keep
    } else if snapshot
        .follows
        .as_ref()
        .is_some_and(|other| view.group.replicas.contains_key(other))
    {
        Verdict::WrongRole
    } else if is_stale() {
        Verdict::Stale
    } else if should_park(view, snapshot) {
        Verdict::Park
    } else if view.now.ms_since(snapshot.memory.ready_at) < REPORTS_WITHIN_MS
        && view.replicas().any(lacks_report)
    {
        Verdict::Wait
    } else {
        Verdict::Keep
    })
}

/// Whether a replica has copied a restarted master, while another still has the data that this master lost.
pub(crate) fn has_copied_stale_master(view: &GroupView<'_>, replica: &HostPort) -> bool {
    let both = view.snapshot(replica).zip(view.snapshot(&view.group.address));
    both.is_some_and(|(own, master)| own.id == master.id && master.role == ReportedRole::Master)
        && verdict(view) == Some(Verdict::Stale)
}

fn is_candidate(view: &GroupView<'_>, replica: &HostPort) -> bool {
    view.instances
        .get(replica)
        .is_some_and(|facts| facts.priority > 0)
        && view.has_data(replica)
        && !is_unrelated(view, replica)
        && !view.group.lineage.protected.contains_key(replica)
}

/// The end of the history that the master had before a restart within the last `data-grace`.
pub(super) fn before_restart(view: &GroupView<'_>) -> Option<Position> {
    let master = &view.group.address;
    let snapshot = view.snapshot(master).filter(|_| !view.are_rules_off())?;
    let serving_ms = match snapshot.memory.was_loading {
        true => view.now.ms_since(snapshot.memory.ready_at),
        false => snapshot.uptime_ms(view.now),
    };
    let is_recent = serving_ms < view.group.options.data_grace_ms;
    if view.has_restarted(master) {
        return view
            .recorded_end()
            .filter(|_| is_recent || !view.is_master(master));
    }
    // The process was recorded before a replica with more returned.
    let was_promoted = || {
        view.switches()
            .next()
            .is_some_and(|plan| plan.age_ms(view.wall) < snapshot.uptime_ms(view.now).saturating_add(1_000))
    };
    let applies = is_recent && may_have_lost_data(snapshot) && !was_promoted();
    view.chain.ends().next_back().filter(|_| applies).cloned()
}

/// Whether a process started empty or from a snapshot with a fork offset.
pub(super) fn may_have_lost_data(snapshot: &ServerSnapshot) -> bool {
    snapshot.memory.start == Some(Start::Empty)
        || !snapshot.has_aof && snapshot.former.as_ref().is_some_and(|fork| fork.offset > 0)
}

/// Whether a candidate has data that the master lost in a recent restart.
pub(crate) fn has_more_than_master(view: &GroupView<'_>, replica: &HostPort) -> bool {
    before_restart(view).is_some_and(|end| is_candidate(view, replica) && has_lost_part(view, replica, &end))
}

/// Whether a server has a part of the history up to `end` that the master lacks. Writes beyond a fork of that history do
/// not count: a failover wrote them off.
pub(super) fn has_lost_part(view: &GroupView<'_>, server: &HostPort, end: &Position) -> bool {
    let master = &view.group.address;
    let Some((own, snapshot)) = view.snapshot(server).zip(view.snapshot(master)) else {
        return false;
    };
    let record = view.record(server);
    let recorded = record.and_then(|record| record.position.as_ref());
    let given_up = view.group.lineage.given_up.as_ref();
    let is_given_up =
        given_up.is_some_and(|given_up| given_up.ids.contains(&end.id)) && record.is_none_or(|r| !r.in_sync);
    let has_synced_since = recorded.is_some_and(|at| view.chain.is_later(&at.id, &end.id));
    if is_given_up || has_synced_since || own.id == snapshot.id && view.is_master(master) {
        return false;
    }
    // A parked master and a replica that restarted from its AOF have no comparable offsets, so the key count breaks the tie.
    let is_tie =
        view.is_parked(master) && !snapshot.has_aof && own.has_aof && view.position(server).is_none();
    if is_tie && record.is_some_and(|record| record.in_sync) && own.keys > snapshot.keys {
        return true;
    }
    // An AOF has at least what the server was last known to have.
    let position = view
        .position(server)
        .or_else(|| recorded.filter(|_| own.has_aof).cloned());
    let part = position.and_then(|position| view.chain.common(&position, end));
    let lacked = part
        .as_ref()
        .zip(view.position(master))
        .and_then(|(part, at)| view.chain.excess(part, &at, false));
    match (lacked, snapshot.memory.start) {
        (Some(lacked), _) => lacked.bytes > 0,
        (None, _) if !view.has_restarted(master) => part.is_some() && view.chain.knows(&snapshot.id),
        (None, Some(Start::Empty)) => true,
        // Redis 6 does not say whether it loaded a snapshot, so the key count breaks the tie.
        (None, Some(Start::PossiblyEmpty)) => {
            stayed_in_sync(view, server) && (snapshot.has_aof || own.keys > snapshot.keys)
        }
        (None, _) => part.is_some() && has_foreign_data(view, master),
    }
}

/// Whether `data-park` applies to the restarted master: an unreachable server may return with more data within `data-grace`.
fn should_park(view: &GroupView<'_>, snapshot: &ServerSnapshot) -> bool {
    let master = &view.group.address;
    let has_survivor = || {
        view.replicas()
            .any(|r| view.is_recorded_process(r) && view.record(r).is_some_and(|r| r.in_sync))
    };
    let is_behind = |record: &Record| {
        record
            .position
            .as_ref()
            .is_some_and(|at| matches!(view.lacks(master, at), Loss::Bytes(_)))
    };
    // Recorded offsets are old, so without a survivor any other snapshot may be the later one.
    let may_have_more = |record: &Record| {
        record.keys > 0 && (!view.has_data(master) || is_behind(record))
            || !snapshot.has_aof && !has_survivor()
    };
    view.group.options.data_park
        && !view.is_grace_over()
        && view
            .missing()
            .any(|(_, record)| record.may_have_file() && may_have_more(record))
}
