//! Implements data rule 4: a server is not overwritten while it has data that no failover wrote off. Instead it is *protected*:
//! parked as a read-only replica of an unreachable address until an operator sends `ACCEPT-LOSS`. See `docs/DATA.md`.
//!
//! A failover *writes off* the writes that its new master lacks: they count as lost, and may be overwritten. The *tip* is the end of
//! the committed replication history.

use sentinel_proto::HostPort;

use super::restart::{has_lost_part, verdict};
use super::set_aside::{is_being_set_aside, predates};
use super::unrelated::{is_unrelated, outside_replica};
use super::{GroupView, Loss};
use crate::commit::{Plan, RefusalReason};
use crate::model::history::Protection;
use crate::model::instance::{ReplicationLink, ReportedRole, ServerSnapshot};
use crate::observe::repair_delay::{has_linked_replica, is_decided};
use crate::time::MonoTime;

/// Sentinel leaves a manually promoted replica alone for four hello periods.
const MANUAL_GRACE_MS: u64 = 8_000;

/// Whether a server may be made a replica of the master.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Overwrite {
    Allowed,
    /// It or the master has not reported yet, or the master is in doubt.
    Wait,
    /// It does not belong to the group (rule 5).
    Unrelated,
    /// It has data that would be lost (rule 4).
    Protect(Protection),
    /// It may be the real master or its replica: nothing but a configuration file says otherwise.
    Disputed,
}

impl Overwrite {
    /// The text of `+data-held`, if the server waits for `ACCEPT-LOSS`.
    pub(crate) fn protection_text(self) -> Option<&'static str> {
        match self {
            Self::Protect(protection) => Some(protection.text()),
            Self::Disputed => Some(Protection::ManualWrites.text()),
            Self::Allowed | Self::Wait | Self::Unrelated => None,
        }
    }
}

/// Applies rules 4 and 5 to a server other than the master.
pub(crate) fn overwrite(view: &GroupView<'_>, server: &HostPort) -> Overwrite {
    let master = &view.group.address;
    let facts = view.instances.get(server).filter(|facts| facts.is_identified());
    let Some(report) = facts.and_then(|facts| facts.report.as_ref()) else {
        return Overwrite::Wait;
    };
    if is_unrelated(view, server) {
        return Overwrite::Unrelated;
    }
    if report.link == ReplicationLink::Syncing && outside_replica(view, server).is_some() {
        return Overwrite::Wait;
    }
    if view.are_rules_off() {
        return match is_disputed(view, report.follows.as_ref().unwrap_or(server)) {
            _ if is_unrelated(view, master) => Overwrite::Wait,
            true => Overwrite::Disputed,
            false => Overwrite::Allowed,
        };
    }
    // A protection that was proposed before `ACCEPT-LOSS` may be committed after it.
    if let Some(protection) = view.group.lineage.protected.get(server)
        && !is_process_given_up(view, server)
    {
        return if has_nothing_to_protect(view, server) {
            Overwrite::Allowed
        } else {
            Overwrite::Protect(*protection)
        };
    }
    let is_current = |snapshot: &&ServerSnapshot| {
        snapshot.role == report.role && snapshot.full_info_at >= report.role_since
    };
    let is_master_sound = view.is_master(master) && verdict(view).is_none();
    let Some(snapshot) = view
        .snapshot(server)
        .filter(|snapshot| is_current(snapshot) && is_master_sound)
    else {
        return Overwrite::Wait;
    };
    if snapshot.is_empty
        || view.is_streaming(server)
        || is_given_up(view, server, snapshot)
        || view.loss(master, server) == Loss::None
    {
        Overwrite::Allowed
    } else if has_manual_writes(view, server) {
        Overwrite::Protect(Protection::ManualWrites)
    } else if !view.has_data(server) {
        Overwrite::Allowed
    } else if is_parked_newcomer(view, server)
        || view.chain.ends().any(|end| has_lost_part(view, server, end))
    {
        Overwrite::Protect(if view.has_data(master) {
            Protection::MasterOlder
        } else {
            Protection::MasterEmpty
        })
    } else if was_not_awaited(view, server) && !is_being_set_aside(view, server) {
        Overwrite::Protect(Protection::NotAwaited)
    } else if is_disputed(view, snapshot.follows.as_ref().unwrap_or(server)) {
        Overwrite::Disputed
    } else {
        Overwrite::Allowed
    }
}

/// Whether a protected server is empty or has copied the master. A sync can finish just before parking cuts its link.
fn has_nothing_to_protect(view: &GroupView<'_>, server: &HostPort) -> bool {
    let master = view
        .snapshot(&view.group.address)
        .filter(|master| master.role == ReportedRole::Master);
    let is_copy = |snapshot: &ServerSnapshot| master.is_some_and(|master| master.id == snapshot.id);
    view.is_streaming(server)
        || view
            .snapshot(server)
            .is_some_and(|snapshot| snapshot.is_empty || is_copy(snapshot))
}

/// Whether a server started parked and has never been seen in sync. New sentinels cannot tell it from the last good copy.
fn is_parked_newcomer(view: &GroupView<'_>, server: &HostPort) -> bool {
    view.is_parked(server) && view.record(server).is_none() && !is_being_set_aside(view, server)
}

/// Whether somebody other than the sentinels turned a running replica into a master.
pub(crate) fn is_manually_promoted(view: &GroupView<'_>, server: &HostPort) -> bool {
    let Some(snapshot) = view
        .last_snapshot(server)
        .filter(|snapshot| snapshot.role == ReportedRole::Master)
    else {
        return false;
    };
    let record = view.record(server);
    let was_replica = match record.filter(|record| record.run_id == snapshot.run_id) {
        // A former master shows a new fork only after it has been a replica again.
        Some(record) if record.was_master => {
            snapshot.former.is_some() && record.position.as_ref().is_some_and(|at| at.id != snapshot.id)
        }
        Some(_) => true,
        None => snapshot.memory.followed.is_some(),
    };
    let is_committed = || {
        view.recorded_end()
            .is_some_and(|tip| view.chain.reach(&tip, &snapshot.id).is_some())
    };
    let closed = view.group.history.iter().map(|closed| &closed.plan);
    let mut plans = view.group.plan.as_deref().into_iter().chain(closed);
    let was_commanded =
        record.is_none_or(|r| r.was_master) && plans.any(|plan| plan.may_have_promoted(server));
    was_replica
        && *server != view.group.address
        && !was_commanded
        && !is_committed()
        && !is_being_set_aside(view, server)
}

/// The replica that a Redis Sentinel has failed over to. A stop script may end that sentinel before it announces the result,
/// and then it ends the old master too.
pub(crate) fn promoted_by_redis_sentinel<'a>(view: &GroupView<'a>) -> Option<&'a HostPort> {
    let (sentinel, master) = (view.redis_sentinel?, &view.group.address);
    let has_stopped =
        view.instances.get(master).is_some_and(|facts| !facts.connected) || view.has_restarted(master);
    let is_implied = has_stopped && view.now.ms_since(sentinel.heard_at) < MANUAL_GRACE_MS;
    view.replicas().find(|server| {
        (is_implied || sentinel.announced.as_ref() == Some(*server))
            && !view.group.lineage.protected.contains_key(*server)
            && view.is_master(server)
            && is_manually_promoted(view, server)
    })
}

/// Until when a manually promoted server and its replicas are left alone, so that an operator can finish a switchover.
/// Another deployment's new replica gets as long to begin its sync.
pub(crate) fn left_alone_until(view: &GroupView<'_>, server: &HostPort) -> Option<MonoTime> {
    if let Some(snapshot) = outside_replica(view, server) {
        return Some(snapshot.memory.ready_at.plus(MANUAL_GRACE_MS)).filter(|until| *until > view.now);
    }
    let source = view.snapshot(server)?.follows.as_ref().unwrap_or(server);
    let until = view
        .instances
        .get(source)?
        .report
        .as_ref()?
        .role_since
        .plus(MANUAL_GRACE_MS);
    let is_protected = view.group.lineage.protected.contains_key(server);
    (until > view.now && !is_protected && is_manually_promoted(view, source)).then_some(until)
}

/// Whether a server was promoted manually and written to, or replicated such a server.
fn has_manual_writes(view: &GroupView<'_>, server: &HostPort) -> bool {
    let Some(own) = view.last_snapshot(server) else {
        return false;
    };
    let is_source = |source: &HostPort| {
        let is_protected = view.group.lineage.protected.get(source) == Some(&Protection::ManualWrites);
        let snapshot = view
            .last_snapshot(source)
            .filter(|snapshot| snapshot.id == own.id);
        snapshot.is_some_and(|snapshot| {
            is_protected || snapshot.is_written() && is_manually_promoted(view, source)
        })
    };
    // Log version 6 held such servers by marking their IDs.
    let former_master = view
        .record(server)
        .filter(|record| record.was_master && !record.in_sync);
    let mut ids = former_master
        .and_then(|record| record.position.as_ref())
        .map(|at| &at.id)
        .into_iter()
        .chain([&own.id]);
    let is_open = |id: &str| {
        let is_committed = view
            .recorded_end()
            .is_some_and(|tip| view.chain.reach(&tip, id).is_some());
        !is_committed
            && !view
                .group
                .lineage
                .given_up
                .as_ref()
                .is_some_and(|given_up| given_up.ids.contains(id))
    };
    view.replicas().any(is_source) || ids.any(|id| view.chain.is_manual(id) && is_open(id))
}

/// Whether `ACCEPT-LOSS` covered a server's data.
pub(super) fn is_given_up(view: &GroupView<'_>, server: &HostPort, snapshot: &ServerSnapshot) -> bool {
    view.group.lineage.given_up.as_ref().is_some_and(|given_up| {
        let has_synced_since = view.record(server).is_some_and(|record| record.in_sync);
        is_process_given_up(view, server) || !has_synced_since && given_up.ids.contains(&snapshot.id)
    })
}

fn is_process_given_up(view: &GroupView<'_>, server: &HostPort) -> bool {
    let both = view.group.lineage.given_up.as_ref().zip(view.snapshot(server));
    both.is_some_and(|(given_up, snapshot)| given_up.processes.get(server) == Some(&snapshot.run_id))
}

/// Whether a failover went ahead without a server that has not been in sync since.
fn was_not_awaited(view: &GroupView<'_>, server: &HostPort) -> bool {
    let accepted = view
        .group
        .lineage
        .given_up
        .as_ref()
        .map(|given_up| given_up.current_epoch);
    view.switches().any(|plan: &Plan| {
        plan.refused
            .iter()
            .any(|r| r.reason == RefusalReason::NotAwaited && r.replica == *server)
            && accepted < Some(plan.failover_epoch)
            && view.record(server).is_some()
            && predates(view, server, plan)
    })
}

/// Whether a second master had replicas of its own before these sentinels ever saw it in sync or failed over.
fn is_disputed(view: &GroupView<'_>, rival: &HostPort) -> bool {
    *rival != view.group.address
        && !is_decided(view.group)
        && view.record(rival).is_none()
        && has_linked_replica(rival, view.instances.values())
}
