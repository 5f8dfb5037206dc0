//! Chooses the replica to promote. This includes data rule 2 (wait for an absent server that may have more data) and rule 3
//! (do not promote an empty server while another has data).
//!
//! Any reachable, related server of non-zero priority is a candidate. Filters narrow the candidates in steps, and Redis Sentinel's
//! ranking decides among the rest. Unless the master is serving, the last filter keeps only the highest offset.
//! With `data-grace 0` the filters are those of `sentinelSelectSlave` instead.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use sentinel_proto::HostPort;

use super::in_sync::stayed_in_sync;
use super::lag::lag_limit;
use super::protection::is_manually_promoted;
use super::restart::{Verdict, before_restart, has_copied_stale_master, has_more_than_master, verdict};
use super::unrelated::is_unrelated;
use super::{GroupView, Loss, early};
use crate::commit::{Refusal, RefusalReason};
use crate::model::history::Position;
use crate::model::instance::{InstanceFacts, ReplicationLink, ReportedRole, Start};
use crate::time::MonoTime;

/// Sentinel distrusts a replica after five silent ping periods.
const STALE_PING_MS: u64 = 5_000;
/// A choice waits for a better replica only if it answered a probe this recently.
const LATE_PROBE_MS: u64 = 2_000;
/// That replica must also have answered `INFO` this recently.
const LATE_INFO_MS: u64 = 15_000;
/// A master pings its replicas every ten seconds by default. A link to a host that has vanished stays up for a minute.
const SILENT_LINK_S: u64 = 12;

/// What a selection depends on besides the group.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Criteria<'a> {
    /// Older reports do not count.
    pub(crate) reports_since: MonoTime,
    /// Replicas whose promotion failed in this plan.
    pub(crate) failed: &'a [HostPort],
    /// The master has crashed, and `down-after-milliseconds` has not passed. See [`super::early`].
    pub(crate) is_early: bool,
}

/// The result of a selection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Selection {
    pub(crate) chosen: Option<HostPort>,
    /// Why each other replica was not chosen, and which servers were not waited for.
    pub(crate) refused: Vec<Refusal>,
    /// The servers that rule 2 is waiting for.
    pub(crate) awaited: Vec<HostPort>,
}

impl Selection {
    pub(crate) fn refusal_of(&self, replica: &HostPort) -> Option<RefusalReason> {
        self.refused
            .iter()
            .find(|r| r.replica == *replica)
            .map(|r| r.reason)
    }

    /// How many replicas could be promoted now.
    pub(crate) fn promotable(&self) -> usize {
        let others = self
            .refused
            .iter()
            .filter(|r| r.reason == RefusalReason::RankedLower);
        self.chosen
            .as_ref()
            .map_or(0, |_| others.count().saturating_add(1))
    }

    /// Whether to wait for the late report of a replica that was ahead of the chosen one.
    pub(crate) fn awaits_report(&self, view: &GroupView<'_>) -> bool {
        self.chosen
            .as_ref()
            .is_some_and(|chosen| self.awaits_report_for(chosen, view))
    }

    /// Like `awaits_report`, for a replica that was chosen earlier.
    pub(crate) fn awaits_report_for(&self, chosen: &HostPort, view: &GroupView<'_>) -> bool {
        use RefusalReason::{Disconnected, StaleReport};
        let mut late = self
            .refused
            .iter()
            .filter(|r| matches!(r.reason, StaleReport | Disconnected));
        late.any(|r| r.replica != *chosen && is_late_and_ahead(view, &r.replica, chosen))
    }
}

/// Selects the replica to promote.
pub(crate) fn select(view: &GroupView<'_>, criteria: Criteria<'_>) -> Selection {
    if let Some(ledger) = &view.group.ledger {
        return super::sync::selection(view, ledger);
    }
    let mut refused = Vec::new();
    let mut refuse = |replica: &HostPort, reason| {
        refused.push(Refusal {
            replica: replica.clone(),
            reason,
        })
    };
    let (mut reachable, successor) = (Vec::new(), successor(view));
    for facts in view.replicas().filter_map(|replica| view.instances.get(replica)) {
        match check(view, facts, criteria, successor == Some(&facts.address)) {
            Ok(()) => reachable.push(&facts.address),
            Err(reason) => refuse(&facts.address, reason),
        }
    }
    let (empty, candidates): (Vec<_>, Vec<_>) = reachable
        .iter()
        .partition(|x| is_empty_unlike(view, x, &reachable));
    empty.into_iter().for_each(|x| refuse(x, RefusalReason::Blank));
    let mut awaited = awaited(view, &candidates);
    // While an unfenced master serves, waiting would only let the candidates copy it.
    let master = &view.group.address;
    let is_urgent = view.is_master(master) && !view.group.options.data_park && !awaited.contains(master);
    let waits = !awaited.is_empty() && !view.is_grace_over() && !is_urgent;
    let eligible = match criteria.is_early {
        true => early::eligible(view, &candidates),
        false => candidates.clone(),
    };
    let chosen = best(view, eligible).filter(|_| !waits);
    for other in candidates.into_iter().filter(|x| Some(*x) != chosen) {
        refuse(
            other,
            if chosen.is_none() {
                RefusalReason::Awaiting
            } else {
                RefusalReason::RankedLower
            },
        );
    }
    if !waits {
        awaited
            .drain(..)
            .for_each(|server| refuse(&server, RefusalReason::NotAwaited));
    }
    refused.sort_by(|a, b| (&a.replica, a.reason).cmp(&(&b.replica, b.reason)));
    Selection {
        chosen: chosen.cloned(),
        refused,
        awaited,
    }
}

fn check(
    view: &GroupView<'_>,
    replica: &InstanceFacts,
    criteria: Criteria<'_>,
    is_successor: bool,
) -> Result<(), RefusalReason> {
    use RefusalReason as Reason;
    let refuse_if = |condition: bool, reason: Reason| if condition { Err(reason) } else { Ok(()) };
    let (address, group) = (&replica.address, view.group);
    refuse_if(criteria.failed.contains(address), Reason::PromotionFailed)?;
    refuse_if(
        group.downtime(address, view.wall).is_some() && !is_successor,
        Reason::Downtime,
    )?;
    refuse_if(replica.sdown_since.is_some(), Reason::Down)?;
    refuse_if(!replica.connected, Reason::Disconnected)?;
    refuse_if(!replica.answers(view.now, STALE_PING_MS), Reason::StalePing)?;
    // A handover can complete after its plan has been closed, and after the priority has changed.
    let is_handed_over = is_successor
        && (group.history.iter().next_back()).is_some_and(|closed| {
            closed.plan.cause.is_requested() && closed.plan.phase.replica() == Some(address)
        });
    refuse_if(replica.priority == 0 && !is_handed_over, Reason::PriorityZero)?;
    let report = replica.report.as_ref().ok_or(Reason::StaleReport)?;
    let reported_at = replica
        .snapshot
        .as_ref()
        .map_or(report.offset_at, |snapshot| snapshot.at.max(report.offset_at));
    refuse_if(
        reported_at.plus(replica.round_trip_ms) < criteria.reports_since,
        Reason::StaleReport,
    )?;
    let follows_outsider = report
        .follows
        .as_ref()
        .is_some_and(|master| !group.has_server(master));
    refuse_if(
        follows_outsider && report.link == ReplicationLink::Up || follows_newer_decision(view, address),
        Reason::ForeignMaster,
    )?;
    refuse_if(is_unrelated(view, address), Reason::ForeignLineage)?;
    let master = view.instances.get(&group.address);
    let is_alias =
        !replica.run_id.is_empty() && master.is_some_and(|m| m.connected && m.run_id == replica.run_id);
    refuse_if(is_alias, Reason::NotAReplica)?;
    let is_syncing = report.link == ReplicationLink::Syncing;
    if !view.are_rules_off() {
        // A replica keeps its data until it starts to load the copy.
        refuse_if(
            is_syncing && replica.has_current_snapshot && !replica.is_identified(),
            Reason::Syncing,
        )?;

        return refuse_if(view.snapshot(address).is_none(), Reason::StaleReport);
    }
    refuse_if(
        report.role == ReportedRole::Master && !is_successor,
        Reason::NotAReplica,
    )?;
    refuse_if(is_syncing, Reason::Syncing)?;
    refuse_if(is_link_down_too_long(view, address), Reason::LinkDownTooLong)
}

/// Whether Redis Sentinel refuses a replica, because its link broke ten times `down-after-milliseconds` before the master's SDOWN.
pub(crate) fn is_link_down_too_long(view: &GroupView<'_>, replica: &HostPort) -> bool {
    let down_after_ms = view.group.options.down_after_ms;
    let master_down_ms = view.instances.get(&view.group.address).and_then(|master| {
        // Redis Sentinel has no early SDOWN.
        let since = master
            .sdown_since?
            .max(master.silent_since.unwrap_or_default().plus(down_after_ms));
        Some(view.now.ms_since(since))
    });
    let tolerated_ms = down_after_ms
        .saturating_mul(10)
        .saturating_add(master_down_ms.unwrap_or(0));
    let report = view
        .instances
        .get(replica)
        .and_then(|facts| facts.report.as_ref());
    // The link has stayed down since the report.
    let down_ms = report.and_then(|report| {
        let reported_ms = report.link_down_ms.filter(|ms| *ms > 0)?;
        Some(reported_ms.saturating_add(view.now.ms_since(report.last_io_at)))
    });
    down_ms > Some(tolerated_ms)
}

/// Whether a server receives data from a server of the group other than the recorded master. Somebody has then decided on another
/// master, as the successor of a cluster that was thought lost does. A chain of replicas is no such evidence.
fn follows_newer_decision(view: &GroupView<'_>, server: &HostPort) -> bool {
    let report = view.instances.get(server).and_then(|facts| facts.report.as_ref());
    let receiving = report.filter(|report| {
        report.link == ReplicationLink::Up
            && report.last_io_s.is_none_or(|silent_s| silent_s <= SILENT_LINK_S)
    });
    let source = receiving.and_then(|report| report.follows.as_ref());
    source.is_some_and(|source| {
        let connected = view.instances.get(source).filter(|facts| facts.connected);
        view.group.replicas.contains_key(source)
            && connected.and_then(InstanceFacts::role) != Some(ReportedRole::Replica)
    })
}

/// Rule 3: whether `x` is empty while another server has data. A server that replicated a `FLUSHALL` is rightly empty.
fn is_empty_unlike(view: &GroupView<'_>, x: &HostPort, others: &[&HostPort]) -> bool {
    let mut others = others.iter().copied().chain([&view.group.address]);
    let has_more = |y| view.has_data(y) && !is_unrelated(view, y) && view.loss(x, y) != Loss::None;
    !view.are_rules_off() && !view.has_data(x) && !stayed_in_sync(view, x) && others.any(has_more)
}

/// Rule 2: the servers that may return with more than any candidate has.
fn awaited(view: &GroupView<'_>, candidates: &[&HostPort]) -> Vec<HostPort> {
    let (master, has_successor) = (
        &view.group.address,
        successor(view).is_some_and(|x| candidates.contains(&x)),
    );
    if view.are_rules_off() || candidates.is_empty() || has_successor {
        return Vec::new();
    }
    // A replica that Redis Sentinel refuses, or that has restarted empty, is a last resort: even without persistence, the master
    // may only be stalled.
    let has_lost_everything = |x| {
        view.start(x) == Some(Start::Empty)
            && view.has_restarted(x)
            && view.snapshot(master).is_none()
            && view.may_be_running(master)
            && view.last_snapshot(master).is_some_and(|last| !last.is_empty)
    };
    let is_last_resort = (candidates.iter())
        .all(|x| is_link_down_too_long(view, x) || has_lost_everything(x))
        && (view.snapshot(master).is_none() || view.is_master(master) && verdict(view).is_none());
    if !is_last_resort && candidates.iter().any(|x| stayed_in_sync(view, x)) {
        return Vec::new();
    }
    // A candidate that restarted with data suggests that the other servers are persistent too.
    let all_persist = candidates
        .iter()
        .any(|x| view.has_restarted(x) && view.has_data(x));
    let persistent = view
        .missing()
        .filter(|(server, _)| all_persist || view.persists(server));
    let mut awaited: Vec<HostPort> = persistent.map(|(server, _)| server.clone()).collect();
    awaited.extend(is_last_resort.then(|| master.clone()));
    awaited.sort();
    awaited.dedup();
    awaited
}

/// Narrows the candidates by the data rules, then ranks the rest as Redis Sentinel does: by priority, offset and run ID.
pub(crate) fn best<'a>(view: &GroupView<'_>, mut pool: Vec<&'a HostPort>) -> Option<&'a HostPort> {
    let successor = successor(view);
    narrow(&mut pool, |x| successor == Some(x));
    if !view.are_rules_off() {
        narrow_by_data(view, &mut pool);
    }
    pool.into_iter().min_by_key(|x| {
        let facts = view.instances.get(x)?;
        let offset = view
            .position(x)
            .map(|at| at.offset)
            .or(facts.report.as_ref().map(|report| report.offset));
        Some((
            facts.priority,
            Reverse(offset),
            facts.run_id.is_empty(),
            facts.run_id.to_ascii_lowercase(),
            *x,
        ))
    })
}

fn narrow_by_data(view: &GroupView<'_>, pool: &mut Vec<&HostPort>) {
    narrow(pool, |x| has_more_than_master(view, x));
    // Avoid replicas that have copied an unrelated master.
    if is_unrelated(view, &view.group.address) {
        narrow(pool, |x| !view.is_streaming(x));
    }
    // A replica that fell out of sync must have everything that the in-sync ones have.
    let in_sync = furthest(view, pool.iter().copied().filter(|y| stayed_in_sync(view, y)));
    narrow(pool, |x| {
        stayed_in_sync(view, x) || in_sync.iter().all(|y| view.loss(x, y) == Loss::None)
    });
    keep_within(view, pool, lag_limit(view));
    narrow(pool, |x| is_manually_promoted(view, x));
    let defects = |x: &HostPort| {
        view.last_snapshot(x)
            .map(|snapshot| snapshot.defects)
            .unwrap_or_default()
    };
    if !view.is_master_serving() {
        keep_least(pool, |x| defects(x).apart_from_keys());
        keep_within(view, pool, 0);
    }
    keep_least(pool, defects);
    let leaders = furthest(view, pool.iter().copied());
    let is_comparable =
        |x: &&HostPort| stayed_in_sync(view, x) || leaders.iter().all(|y| view.loss(x, y) != Loss::Unknown);
    if pool.iter().all(is_comparable) {
        return;
    }
    let recorded = pool.iter().filter_map(|y| position_in_aof(view, y));
    let recorded = highest(recorded.map(|at| (&at.id, at.offset, at)));
    narrow(pool, |x| {
        let is_ahead = |own: Position| {
            recorded
                .iter()
                .any(|at| view.includes(at, &own) && !view.includes(&own, at))
        };
        !view.position(x).is_some_and(is_ahead)
    });
    // Without comparable offsets, prefer a process that kept running, then one recorded as in sync, then more keys.
    keep_least(pool, |x| {
        let was_in_sync = view.record(x).is_some_and(|record| record.in_sync);
        let keys = view.snapshot(x).and_then(|snapshot| snapshot.keys);
        Reverse((!view.has_restarted(x), was_in_sync, keys))
    });
}

/// The best candidate with data that a restarted master lost.
pub(crate) fn better_than_master<'a>(view: &GroupView<'a>) -> Option<&'a HostPort> {
    best(
        view,
        view.replicas()
            .filter(|x| has_more_than_master(view, x))
            .collect(),
    )
}

/// Keeps the candidates that pass a test, unless none does.
fn narrow(pool: &mut Vec<&HostPort>, passes: impl Fn(&HostPort) -> bool) {
    let kept: Vec<&HostPort> = pool.iter().copied().filter(|x| passes(x)).collect();
    if !kept.is_empty() {
        *pool = kept;
    }
}

fn keep_least<K: Ord>(pool: &mut Vec<&HostPort>, key: impl Fn(&HostPort) -> K) {
    let least = pool.iter().map(|x| key(x)).min();
    narrow(pool, |x| Some(key(x)) == least);
}

/// Keeps the candidates that trail no other by more than `bytes`.
fn keep_within(view: &GroupView<'_>, pool: &mut Vec<&HostPort>, bytes: u64) {
    let leaders = furthest(view, pool.iter().copied());
    narrow(pool, |x| !leaders.iter().any(|y| trails_by(view, x, y, bytes)));
}

/// Of the servers that differ only in their offset, the one with the highest. Whatever a candidate lacks of another, it lacks of that
/// one too, so candidates need not be compared in pairs.
fn furthest<'a>(view: &GroupView<'_>, servers: impl Iterator<Item = &'a HostPort>) -> Vec<&'a HostPort> {
    highest(servers.map(|server| {
        let (id, offset) = view.position(server).map(|at| (at.id, at.offset)).unzip();
        let state = (view.snapshot(server)).map(|snapshot| (snapshot.is_offset_frozen(), snapshot.is_empty));
        ((id, state), offset.unwrap_or(0), server)
    }))
}

/// The item with the highest offset for each key.
fn highest<K: Ord, T>(items: impl Iterator<Item = (K, u64, T)>) -> Vec<T> {
    let mut best = BTreeMap::new();
    for (key, offset, item) in items {
        if best.get(&key).is_none_or(|(highest, _)| offset > *highest) {
            best.insert(key, (offset, item));
        }
    }
    best.into_values().map(|(_, item)| item).collect()
}

/// Whether `x` is more than the lag limit behind `y`.
pub(crate) fn trails(view: &GroupView<'_>, x: &HostPort, y: &HostPort) -> bool {
    trails_by(view, x, y, lag_limit(view))
}

/// Whether `x` is more than `bytes` behind `y`. What `y` has beyond a fork of the committed history does not count.
fn trails_by(view: &GroupView<'_>, x: &HostPort, y: &HostPort, bytes: u64) -> bool {
    let Some((own, other)) = view.position(x).zip(view.position(y)) else {
        return false;
    };
    let tip = before_restart(view)
        .filter(|_| has_more_than_master(view, y))
        .or_else(|| view.recorded_end());
    let committed = tip
        .filter(|_| own.id != other.id)
        .and_then(|tip| view.chain.common(&other, &tip));
    let lacked = view
        .chain
        .excess(&committed.unwrap_or(other), &own, view.is_master(x));
    lacked.is_some_and(|lacked| !lacked.is_exact || lacked.bytes > bytes)
}

/// The least that a server has which restarted from its AOF: its position as recorded before that.
fn position_in_aof<'a>(view: &GroupView<'a>, server: &HostPort) -> Option<&'a Position> {
    let has_loaded = view
        .snapshot(server)
        .is_some_and(|own| own.has_aof && view.start(server) != Some(Start::Empty));
    let record = view.record(server).filter(|record| record.has_finished_aof())?;
    record
        .position
        .as_ref()
        .filter(|_| has_loaded && view.position(server).is_none())
}

/// The server to which an operator has handed over, by making the running master its replica.
fn successor<'a>(view: &GroupView<'a>) -> Option<&'a HostPort> {
    if let Some(promoted) = super::protection::promoted_by_redis_sentinel(view) {
        return Some(promoted);
    }
    let master = view.instances.get(&view.group.address);
    let master = master.filter(|m| m.connected && view.is_recorded_process(&m.address))?;
    let followed = master.report.as_ref()?.follows.as_ref()?;
    let is_master = view.instances.get(followed)?.role() == Some(ReportedRole::Master);
    (is_master || view.group.lineage.protected.contains_key(followed)).then_some(followed)
}

/// Whether a replica whose report is late was last seen ahead of `candidate`.
pub(crate) fn is_late_and_ahead(view: &GroupView<'_>, late: &HostPort, candidate: &HostPort) -> bool {
    let Some((facts, snapshot)) = view.instances.get(late).zip(view.last_snapshot(late)) else {
        return false;
    };
    let is_ahead = match view.last_position(late).map(|at| view.lacks(candidate, &at)) {
        Some(Loss::None) | None => false,
        Some(Loss::Bytes(_)) => true,
        Some(Loss::Unknown) => !snapshot.is_empty && !stayed_in_sync(view, candidate),
    };
    is_ahead
        && !view.are_rules_off()
        && !snapshot.is_loading
        && !facts.has_crashed()
        && view.now.ms_since(facts.last_ok) < LATE_PROBE_MS
        && view.now.ms_since(snapshot.at) < LATE_INFO_MS
}

/// Whether a committed master that replicates from one of its replicas should be promoted again, instead of replaced.
pub(crate) fn should_restore_master(view: &GroupView<'_>, selection: &Selection) -> bool {
    let master = &view.group.address;
    let followed = view
        .snapshot(master)
        .and_then(|snapshot| snapshot.follows.as_ref());
    let follows_replica = followed.is_some_and(|other| view.group.replicas.contains_key(other));
    if view.are_rules_off() || !follows_replica || follows_newer_decision(view, master) {
        return false;
    }
    let Some(chosen) = &selection.chosen else {
        return selection.awaited.is_empty() && !selection.awaits_report_for(master, view);
    };
    let has_more = match view.loss(chosen, master) {
        Loss::None => false,
        Loss::Bytes(_) => trails_by(view, chosen, master, 0),
        Loss::Unknown => !stayed_in_sync(view, chosen) && verdict(view) == Some(Verdict::WrongRole),
    };
    has_more && view.has_data(master) && successor(view).is_none()
}

/// Whether promoting a server that an operator named needs `ACCEPT-LOSS`.
pub(crate) fn needs_accept_loss(view: &GroupView<'_>, named: &HostPort) -> bool {
    let master = &view.group.address;
    let has_data = |server| view.has_data(server) && !is_unrelated(view, server);
    let is_empty = view
        .snapshot(named)
        .is_some_and(|snapshot| snapshot.is_empty && !snapshot.is_linked);
    let is_detached = view.is_master(named) || view.group.lineage.protected.contains_key(named);
    is_unrelated(view, named)
        || has_copied_stale_master(view, named)
        || is_empty && view.group.servers().any(has_data)
        || is_detached && has_data(master) && view.loss(named, master) != Loss::None
}

#[cfg(test)]
#[path = "selection_tests.rs"]
mod tests;
