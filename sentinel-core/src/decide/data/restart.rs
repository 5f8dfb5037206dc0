//! Implements data rule 1: a master that restarts with less data than it had is replaced before its replicas copy it.
//!
//! Offsets decide if they can be compared. Otherwise the first line that applies does:
//!
//! | The restarted master | Winner |
//! |---|---|
//! | Was last seen with data, and loaded nothing or an unfinished AOF | A server with data |
//! | Has an AOF, and `appendfsync always`, connections that closed while it was still answering, or a longer file than the replica's offset explains | The master |
//! | Any other, while a replica has outlived it, was linked until the master's end, and has the last offset seen | That replica |
//! | Any other, if it ended within 2 s of its promotion, and a running server was current then | That server |
//! | Any other | The master |

use sentinel_proto::{EvidenceClass, HostPort};

use super::in_sync::{is_recorded_in_sync, stayed_in_sync, survivor_position, was_linked};
use super::lag::lag_limit;
use super::unrelated::{has_foreign_data, is_unrelated};
use super::{GroupView, Loss};
use crate::model::history::{Position, Record};
use crate::model::instance::{ReplicationLink, ReportedRole, ServerSnapshot, Start};
use crate::observe::odown::OPINION_TTL_MS;

/// How long a verdict waits for the replicas to report what they have.
const REPORTS_WITHIN_MS: u64 = 1_000;
/// How long a replica may need to link to a new master. Redis 6.2 connects once a second.
const LINK_WITHIN_MS: u64 = 2_000;
/// How long the other sentinels get to reach the same verdict.
const AGREE_WITHIN_MS: u64 = 3_000;

/// What to do about a new process at the master's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It stays the master.
    Keep,
    /// Some replicas have not reported yet.
    Wait,
    /// It is parked, because an unreachable server may have more.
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
    *view.verdict.get_or_init(|| judge(view))
}

fn judge(view: &GroupView<'_>) -> Option<Verdict> {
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
    } else if !view.is_grace_over() && (awaits_lost_data(view) || is_parked_by_option(view, snapshot)) {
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
    both.is_some_and(|(own, master)| view.has_id_of(own, master) && master.role == ReportedRole::Master)
        && verdict(view) == Some(Verdict::Stale)
}

fn is_candidate(view: &GroupView<'_>, replica: &HostPort) -> bool {
    // It may have received the deletion of keys that the master has loaded again.
    let is_drained = || view.has_data(&view.group.address) && stayed_in_sync(view, replica);
    view.instances
        .get(replica)
        .is_some_and(|facts| facts.priority > 0)
        && (view.has_data(replica) || is_drained())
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
    if is_given_up || has_synced_since || view.has_id_of(own, snapshot) && view.is_master(master) {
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
        .and_then(|(part, at)| view.chain.excess(part, &at, false))
        // A master counts no writes until it has a backlog, so the start of an ID without a reported fork may hold some.
        .filter(|lacked| lacked.bytes > 0 || lacked.is_exact || !view.has_restarted(master));
    match lacked {
        Some(lacked) => lacked.bytes > 0,
        None if !view.has_restarted(master) => part.is_some() && view.chain.knows(&snapshot.id),
        None => wins_without_offsets(view, server, part.is_some()),
    }
}

/// Applies the table at the top of this file to one server. `has_history`: it shares a position with the recorded master.
fn wins_without_offsets(view: &GroupView<'_>, server: &HostPort, has_history: bool) -> bool {
    let master = &view.group.address;
    let end = view.end(master);
    let was_emptied_later = || {
        let both = end
            .and_then(|end| end.empty_at.as_ref())
            .zip(view.position(server));
        both.is_some_and(|(empty_at, own)| view.includes(empty_at, &own))
    };
    let has_kept_running = !view.has_restarted(server) || was_linked(view, server);
    let survivor = match has_kept_running {
        true => view.position(server).filter(|_| stayed_in_sync(view, server)),
        false => survivor_position(view, server).or_else(|| position_at_power_cut(view, server)),
    };
    match view.start(master) {
        Some(Start::Empty) => view.has_data(server) && !was_emptied_later(),
        Some(Start::PossiblyEmpty) => {
            // A replica that stopped together with the master may have restarted too, perhaps from an old snapshot.
            let is_current = match view.position(server).zip(last_seen_of_master(view)) {
                Some((own, last)) => is_within_lag_limit(view, &own, last),
                None => view.snapshot(server).is_some_and(|own| own.has_aof),
            };
            let was_in_sync =
                is_current && view.has_data(server) && view.record(server).is_some_and(|r| r.in_sync);
            survivor.is_some()
                || stayed_in_sync(view, server)
                || is_recorded_in_sync(view, server)
                || was_in_sync
        }
        _ if has_foreign_data(view, master) => has_history,
        _ => match survivor {
            Some(position) => beats_loaded_data(view, &position) && !is_outvoted(view, server),
            None => was_awaited(view, server) || had_no_time_to_link(view, server),
        },
    }
}

/// What a restarted replica has loaded, if that includes the last offset of a master that had no time to save. The replica has
/// then outlived it, even if no probe showed that.
fn position_at_power_cut(view: &GroupView<'_>, server: &HostPort) -> Option<Position> {
    let end = (view.end(&view.group.address)).filter(|end| end.left_old_snapshot)?;
    let was_in_sync = view.record(server)?.in_sync;
    (view.position(server)).filter(|own| was_in_sync && view.includes(own, &end.position))
}

/// Whether the master ended right after its promotion, and this running server was current then. No replica can have confirmed
/// a later write.
fn had_no_time_to_link(view: &GroupView<'_>, server: &HostPort) -> bool {
    let master = &view.group.address;
    let last_seen = view
        .snapshot(master)
        .and_then(|master| master.memory.predecessor_seen);
    let fork = (view.recorded_master_id()).and_then(|id| view.chain.fork_position(id));
    let (Some(fork), Some(position)) = (fork, view.position(server)) else {
        return false;
    };
    (last_seen.zip(view.switched_at)).is_some_and(|(seen, at)| seen <= at.plus(LINK_WITHIN_MS))
        && !view.has_restarted(server)
        && is_within_lag_limit(view, &position, fork)
        && !has_whole_aof(view, Some(&position))
        && !is_outvoted(view, server)
}

/// Whether too many sentinels keep a master with an AOF for a failover to begin, although they have had time to compare it with
/// this replica. They may have measured its file at other times.
fn is_outvoted(view: &GroupView<'_>, replica: &HostPort) -> bool {
    let master = view.snapshot(&view.group.address).filter(|master| master.has_aof);
    let (Some(master), Some(facts), Some(opinions)) = (master, view.instances.get(replica), view.opinions)
    else {
        return false;
    };
    let compared_at = master
        .memory
        .ready_at
        .max(facts.class_since)
        .plus(AGREE_WITHIN_MS);
    let current = opinions.values().filter(|(opinion, at)| {
        opinion.config_epoch == view.group.config_epoch && view.now.ms_since(*at) <= OPINION_TTL_MS
    });
    let (keeping, others): (Vec<_>, Vec<_>) = current.partition(|(opinion, at)| {
        !opinion.down && opinion.class == EvidenceClass::Alive && *at >= compared_at
    });
    !keeping.is_empty() && others.len() < view.group.options.odown_quorum as usize
}

/// Whether the master was parked for a replica that outlived it, and this one, which ended last, has returned with its AOF. A
/// sentinel that missed how it ended must not keep the master parked by disagreeing.
fn was_awaited(view: &GroupView<'_>, server: &HostPort) -> bool {
    let (group, master) = (view.group, view.snapshot(&view.group.address));
    let ended = |server| view.last_snapshot(server)?.memory.predecessor_seen;
    master.is_some_and(|master| group.lineage.parked.as_ref() == Some(&master.run_id))
        && !group.options.data_park
        && view.record(server).is_some_and(|record| record.in_sync)
        && view.has_restarted(server)
        && view.snapshot(server).is_some_and(|own| own.has_aof)
        && view.start(server) == Some(Start::WithData)
        && (view.replicas())
            .all(|other| survivor_position(view, other).is_none() && ended(other) <= ended(server))
}

/// Whether this sentinel saw the recorded master, which had an AOF, close its connection while it was still answering.
pub(crate) fn saw_clean_end(view: &GroupView<'_>) -> bool {
    let master = &view.group.address;
    match view.has_restarted(master) {
        true => view.end(master).is_some_and(|end| end.left_whole_aof),
        false => (view.last_snapshot(master)).is_some_and(|last| last.has_aof && last.memory.has_closed),
    }
}

/// Whether any sentinel saw that. A process that ends with a probe unread resets that connection, as a rebooted host does.
fn had_clean_end(view: &GroupView<'_>) -> bool {
    let mut opinions = view.opinions.into_iter().flat_map(|opinions| opinions.values());
    saw_clean_end(view)
        || opinions.any(|(opinion, at)| {
            opinion.flags.saw_clean_end
                && opinion.config_epoch == view.group.config_epoch
                && view.now.ms_since(*at) <= OPINION_TTL_MS
        })
}

/// The table's second line, for a replica at `position`, or for any.
fn has_whole_aof(view: &GroupView<'_>, position: Option<&Position>) -> bool {
    let master = &view.group.address;
    view.snapshot(master).is_some_and(|snapshot| snapshot.has_aof)
        && (view.settings.is_some_and(|settings| settings.syncs_every_write)
            || had_clean_end(view)
            || (view.end(master).zip(position)).is_some_and(|(end, at)| end.has_longer_aof_than(at)))
}

/// Whether the restarted master is known to have all that a replica has, so that this replica's promotion can be undone.
pub(crate) fn has_all_of(view: &GroupView<'_>, replica: &HostPort) -> bool {
    !view.are_rules_off()
        && matches!(verdict(view), Some(Verdict::Keep | Verdict::Wait))
        && (has_whole_aof(view, None) || view.loss(&view.group.address, replica) == Loss::None)
}

/// The table's second and third lines, for a replica at `position` that outlived the master.
fn beats_loaded_data(view: &GroupView<'_>, position: &Position) -> bool {
    let master = &view.group.address;
    // The last bytes that a sentinel saw may have been on their way when the power failed. The file lacks more.
    let is_current = |last_seen: &Position| match view.snapshot(master).is_some_and(|own| own.has_aof) {
        true => is_within_lag_limit(view, position, &furthest_seen(view, last_seen)),
        // A snapshot can be far older than any replica.
        false => is_within_lag_limit(view, position, last_seen),
    };
    !has_whole_aof(view, Some(position)) && last_seen_of_master(view).is_some_and(is_current)
}

/// The last known position of the master's previous process.
fn last_seen_of_master<'a>(view: &GroupView<'a>) -> Option<&'a Position> {
    let master = &view.group.address;
    let recorded = || view.record(master)?.position.as_ref();
    view.end(master).map(|end| &end.position).or_else(recorded)
}

/// A replica, even one that has stopped since, may have reported more of the master's history than the master did.
fn furthest_seen(view: &GroupView<'_>, of_master: &Position) -> Position {
    let snapshots = view.replicas().filter_map(|replica| view.last_snapshot(replica));
    let positions = snapshots.flat_map(|last| {
        let ended = last.memory.replica_end.as_ref().map(|end| end.position.clone());
        [last.position(), last.former.clone(), ended]
    });
    let later = positions
        .flatten()
        .filter(|at| at.id == of_master.id && at.offset > of_master.offset);
    later
        .max_by_key(|at| at.offset)
        .unwrap_or_else(|| of_master.clone())
}

fn is_within_lag_limit(view: &GroupView<'_>, position: &Position, of: &Position) -> bool {
    let lacked = view.chain.excess(of, position, false);
    lacked.is_some_and(|lacked| lacked.is_exact && lacked.bytes <= lag_limit(view))
}

/// The replicas to detach while the master's process is gone or has not been judged. They would otherwise copy the next process at
/// that address before any sentinel could act, and confirm its writes. A replica whose link is up may still be receiving, and is
/// rule 6's witness.
pub(crate) fn copies_to_detach<'a>(view: &GroupView<'a>) -> Vec<&'a HostPort> {
    let master = &view.group.address;
    let Some((facts, last)) = view.instances.get(master).zip(view.last_snapshot(master)) else {
        return Vec::new();
    };
    let has_ended = facts.class == EvidenceClass::Refused
        || last.memory.has_closed && !facts.connected && facts.silent_since.is_some()
        || view.has_restarted(master)
            && last.role == ReportedRole::Master
            && verdict(view) != Some(Verdict::Keep);
    let is_off = view.are_rules_off()
        || view.settings.is_some_and(|settings| settings.delays_full_syncs)
        || view.group.downtime(master, view.wall).is_some();
    // A backup that was restored on all servers is accepted only once they replicate.
    let has_copy = |replica: &&HostPort| {
        seeks_master(view, replica)
            && is_candidate(view, replica)
            && view.has_data(replica)
            && view.record(replica).is_some()
            && !has_foreign_data(view, replica)
    };
    match has_ended && !is_off {
        true => view.replicas().filter(has_copy).collect(),
        false => Vec::new(),
    }
}

/// Whether a replica is parked, and the master has not answered since that replica's link closed. Another sentinel may have seen
/// the master end.
pub(crate) fn may_have_outlived_master(view: &GroupView<'_>, replica: &HostPort) -> bool {
    let both = view
        .instances
        .get(&view.group.address)
        .zip(view.snapshot(replica));
    view.is_parked(replica) && both.is_some_and(|(master, own)| master.last_ok < own.memory.unlinked_at)
}

/// Whether a replica is trying to connect to the master's address.
pub(crate) fn seeks_master(view: &GroupView<'_>, replica: &HostPort) -> bool {
    let report = view
        .instances
        .get(replica)
        .and_then(|facts| facts.report.as_ref());
    report.is_some_and(|r| r.follows.as_ref() == Some(&view.group.address) && r.link != ReplicationLink::Up)
}

/// Whether an unreachable replica would replace the restarted master on returning, and so discard every write that it takes
/// meanwhile. Without a sync delay, that replica would copy the master instead.
pub(crate) fn awaits_lost_data(view: &GroupView<'_>) -> bool {
    let master = &view.group.address;
    let has_data = |server: &HostPort, record: &Record| {
        // A server that is still loading may show no keys yet.
        let last = view.last_snapshot(server).filter(|last| !last.is_loading);
        let is_empty = last.map(|last| last.is_empty);
        !is_empty.unwrap_or(record.keys == 0)
            && view.instances.get(server).is_some_and(|facts| facts.priority > 0)
            && !view.group.lineage.protected.contains_key(server)
    };
    let is_ahead = |position: &Position| {
        let lacked = view.chain.excess(position, &view.position(master)?, false);
        lacked.map(|lacked| lacked.bytes > 0)
    };
    // A replica that was never seen to save may have saved as it stopped, or have the snapshot of its last full sync.
    let would_win = |server: &HostPort, record: &Record| match view.start(master) {
        Some(Start::Empty) => view.end(master).is_none_or(|end| end.empty_at.is_none()),
        Some(Start::PossiblyEmpty) => record.in_sync,
        _ => match survivor_position(view, server).filter(|_| record.in_sync) {
            Some(at) => is_ahead(&at).unwrap_or_else(|| beats_loaded_data(view, &at)),
            None => last_reached(view, server, record).and_then(|at| is_ahead(&at)) == Some(true),
        },
    };
    let unreachable = view.replicas().filter(|replica| view.snapshot(replica).is_none());
    view.has_restarted(master)
        && (unreachable.filter_map(|replica| Some((replica, view.record(replica)?))))
            .any(|(replica, record)| has_data(replica, record) && would_win(replica, record))
}

/// How much of the history of the master's previous process an unreachable replica had. It may have saved all that as it stopped.
fn last_reached(view: &GroupView<'_>, replica: &HostPort, record: &Record) -> Option<Position> {
    let end = last_seen_of_master(view)?;
    if record.in_sync {
        return Some(end.clone());
    }
    let mut own = view.last_position(replica).or_else(|| record.position.clone())?;
    let probed = view.instances.get(replica)?.report.as_ref();
    own.offset = own.offset.max(probed.map_or(0, |report| report.offset));
    view.chain.common(&own, end)
}

/// Whether `data-park` applies to the restarted master: an unreachable server may return with more data.
fn is_parked_by_option(view: &GroupView<'_>, snapshot: &ServerSnapshot) -> bool {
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
        && view
            .missing()
            .any(|(_, record)| record.may_have_file() && may_have_more(record))
}
