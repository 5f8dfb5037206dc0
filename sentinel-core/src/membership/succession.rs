//! Recovers automatically when a majority of the sentinels have lost their data directories (R18 and R19 in docs/dev/MEMBERSHIP.md).
//!
//! A survivor is a member that still has its log. Every sentinel that knows no Raft leader supports the one with the newest log.
//! A survivor that more than half of all known sentinels have supported for `STABLE_MS` starts a successor cluster. Redis Sentinel
//! would fail over with the same count.
//!
//! The old cluster may only be unreachable, so the successor takes the next rank and has no precedence. If the two meet, the
//! one without a Raft leader gives up its members. If both have one, the successor is suspended under R8 and then gives up its own.
//! Members that move bring their state with them: see R20.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use sentinel_proto::peer::{LeaveReason, MasterStatement, Statement, Support};
use sentinel_proto::types::{HostPort, NodeId, PublicKey, SentinelId};

use super::knowledge::Knowledge;
use super::mutants::Mutant;
use super::peers::Peer;
use super::phase::Transition;
use super::types::Effect;
use super::{HELLO_MS, HELLO_WHEN_ENABLED_MS, RECENT_MS, admission};
use crate::commit::Suspension;
use crate::time::MonoTime;

/// All conditions must hold for this long.
const STABLE_MS: u64 = 10_000;
/// A supporter repeats its message this often ...
const SUPPORT_INTERVAL_MS: u64 = 1_000;
/// ... and each counts for this long. A survivor that is not scheduled for as long starts its wait again.
const SUPPORT_LASTS_MS: u64 = 3_500;

/// This node's support for a survivor.
#[derive(Debug, Default)]
pub(super) struct Supporter {
    /// The survivor to which this node last sent its support, and when.
    last: Option<(PublicKey, MonoTime)>,
}

impl Supporter {
    pub(super) fn step(&mut self, known: &Knowledge, now: MonoTime) -> Option<Effect> {
        let (key, cluster_id) = survivor(known, now)?;
        // Support for the previous survivor must expire first, so that no key supports two.
        let is_due = self.last.is_none_or(|(previous, at)| {
            now.ms_since(at)
                >= if previous == key {
                    SUPPORT_INTERVAL_MS
                } else {
                    SUPPORT_LASTS_MS
                }
        });
        if !is_due || known.peers.get(&key).is_none() {
            return None;
        }
        self.last = Some((key, now));
        // The survivor may miss a hello that this node receives, so the objection lasts until the next one.
        let is_veto = vetoes_recovery(known, HELLO_WHEN_ENABLED_MS + HELLO_MS, now);
        Some(Effect::SendSupport(key, Support { cluster_id, is_veto }))
    }
}

/// Measures for how long a condition has held.
#[derive(Debug, Default)]
pub(super) struct ConditionTimer {
    since: Option<MonoTime>,
    checked_at: MonoTime,
}

impl ConditionTimer {
    pub(super) fn has_lasted(&mut self, holds: bool, now: MonoTime) -> bool {
        let unbroken = self
            .since
            .filter(|_| now.ms_since(self.checked_at) < SUPPORT_LASTS_MS);
        (self.since, self.checked_at) = (holds.then(|| unbroken.unwrap_or(now)), now);
        self.since.is_some_and(|since| now.ms_since(since) >= STABLE_MS)
    }
}

/// The timers that a member runs before it yields to another cluster or starts a successor.
#[derive(Debug, Default)]
pub(super) struct Succession {
    /// Runs while this node has neither a Raft leader nor a connected majority.
    stranded: ConditionTimer,
    /// Runs while this node also meets every condition for starting a successor.
    supported: ConditionTimer,
}

impl Succession {
    pub(super) fn step(&mut self, known: &Knowledge, now: MonoTime) -> Option<Transition> {
        let has_lost_majority = has_lost_majority(known, now);
        let is_stranded =
            self.stranded.has_lasted(has_lost_majority, now) || known.mutants.has(Mutant::SuccessorDisplaces);
        if yields(known, is_stranded, now) {
            Some(Transition::Leave(LeaveReason::SuccessorSeen))
        } else if self
            .supported
            .has_lasted(has_lost_majority && may_recover(known, now), now)
        {
            // If the store fails, the wait starts again.
            self.supported = ConditionTimer::default();
            Some(Transition::AutoRecover)
        } else {
            None
        }
    }
}

/// Whether too few voters are connected to elect a Raft leader, and no connected member knows a working one.
pub(super) fn has_lost_majority(known: &Knowledge, now: MonoTime) -> bool {
    !known.has_working_leader()
        && !known.raft.config.is_majority(&known.connected_members())
        && !member_knows_leader(known, now)
}

/// Whether a connected member of this node's cluster knows a Raft leader.
pub(super) fn member_knows_leader(known: &Knowledge, now: MonoTime) -> bool {
    known
        .trusted(now)
        .any(|(_, peer)| peer.statement.cluster_id == known.raft.cluster_id && has_leader(&peer.statement))
}

pub(super) fn has_leader(statement: &Statement) -> bool {
    statement
        .cluster
        .as_ref()
        .is_some_and(|cluster| cluster.raft_leader.is_some())
}

/// The key and cluster of the survivor to support, which may be this node. A member only supports one of its own cluster.
fn survivor(known: &Knowledge, now: MonoTime) -> Option<(PublicKey, u64)> {
    let raft = &known.raft;
    if known.has_working_leader() || raft.dissolve_in_log {
        return None;
    }
    let is_rival = |statement: &Statement| {
        let mut masters = statement.masters.iter();
        masters.any(|(name, about)| about.enabled && known.monitors(name))
    };
    let members = || {
        known
            .trusted(now)
            .filter(|(key, peer)| peer.statement.cluster_id != 0 && known.is_related(*key, peer))
            .filter(|(_, peer)| !known.is_other_deployment(&peer.statement, now))
    };
    if members().any(|(_, peer)| {
        has_leader(&peer.statement)
            && (peer.statement.cluster_id == raft.cluster_id || is_rival(&peer.statement))
    }) {
        return None;
    }
    let peers = members().filter_map(|(key, peer)| {
        let statement = &peer.statement;
        let cluster = statement
            .cluster
            .as_ref()
            .filter(|cluster| cluster.enable_in_log && cluster.raft_leader.is_none())?;
        [0, statement.cluster_id].contains(&raft.cluster_id).then_some((
            statement.rank,
            statement.cluster_id,
            cluster.last_log_id,
            Reverse(key),
        ))
    });
    let own = (raft.has_log && raft.enable_in_log).then_some((
        raft.rank,
        raft.cluster_id,
        raft.last_entry,
        Reverse(known.local.key),
    ));
    peers
        .chain(own)
        .max()
        .map(|(_, cluster_id, _, Reverse(key))| (key, cluster_id))
}

/// Whether this node forbids a recovery: it is turned off, `durability sync` is in use, or a cluster may run elsewhere.
fn vetoes_recovery(known: &Knowledge, hello_window_ms: u64, now: MonoTime) -> bool {
    let raft = &known.raft;
    let has_sync = raft.has_unapplied_sync || raft.state.has_sync() || known.local.has_sync;
    let hears_unreachable_member = known.hellos.senders().any(|(_, key, sender)| {
        let is_member = sender.cluster_id != 0 && (sender.is_shared || sender.cluster_id == raft.cluster_id);
        is_member && now.ms_since(sender.at) < hello_window_ms && known.peers.find(*key).is_none()
    });
    !known.local.auto_recover
        || has_sync && !known.mutants.has(Mutant::RecoverUnderSync)
        || hears_unreachable_member && !known.mutants.has(Mutant::RecoverDeaf)
}

fn may_recover(known: &Knowledge, now: MonoTime) -> bool {
    // Silence is evidence only if this node or a supporter receives its own hellos. The supporters may know newer replicas.
    let receives_hellos = || {
        let supporters = || {
            known
                .trusted(now)
                .filter(|(_, peer)| support(known, peer, now).is_some())
        };
        known.monitored().iter().any(|name| {
            let hears =
                |about: &MasterStatement| about.hears_own_hellos && known.hellos.refusal(name).is_none();
            known.hellos.echoed_within(name, SUPPORT_LASTS_MS, now)
                || supporters().any(|(_, peer)| peer.statement.masters.get(name).is_some_and(hears))
        })
    };
    survivor(known, now).is_some_and(|(key, _)| key == known.local.key)
        && !vetoes_recovery(known, RECENT_MS, now)
        && !known
            .trusted(now)
            .any(|(_, peer)| support(known, peer, now).is_some_and(|support| support.is_veto))
        && receives_hellos()
        && is_supported_by_majority(known, now)
}

fn support(known: &Knowledge, peer: &Peer, now: MonoTime) -> Option<Support> {
    let (support, at) = peer.support?;
    (support.cluster_id == known.raft.cluster_id && now.ms_since(at) < SUPPORT_LASTS_MS).then_some(support)
}

/// One known sentinel, connected or not, in the count of which a survivor needs a majority.
struct Seat<'a> {
    myid: Option<&'a SentinelId>,
    address: &'a HostPort,
    /// The connected sentinel that occupies this seat.
    holder: Option<PublicKey>,
}

fn is_supported_by_majority(known: &Knowledge, now: MonoTime) -> bool {
    let is_supporter = |key: PublicKey| {
        let is_admissible = |peer: &Peer| {
            [0, known.raft.cluster_id].contains(&peer.statement.cluster_id)
                && admission::objection(known, key, peer, now).is_none()
        };
        key == known.local.key
            || known
                .peers
                .get(&key)
                .is_some_and(|peer| support(known, peer, now).is_some() && is_admissible(peer))
    };
    let redis_sentinels: BTreeMap<SentinelId, HostPort> = known
        .monitored()
        .iter()
        .flat_map(|name| known.hellos.redis_sentinels(name))
        .collect();
    let seats = seats(known, &redis_sentinels, now);
    let supporters = seats
        .iter()
        .filter(|seat| seat.holder.is_some_and(is_supporter))
        .count();
    supporters.saturating_mul(2) > seats.len() || known.mutants.has(Mutant::RecoverAlone)
}

/// Gives a newcomer the seat of an absent sentinel with its `myid` or address, or of the only one on its host, which has moved to
/// another port. Any other gets a new seat.
fn seat_newcomer<'a>(seats: &mut Vec<Seat<'a>>, newcomer: Seat<'a>) {
    let shares_host = |seat: &Seat<'_>| seat.address.host == newcomer.address.host;
    let has_moved = seats.iter().filter(|seat| shares_host(seat)).count() == 1;
    let free = seats.iter_mut().filter(|seat| {
        seat.holder.is_none()
            && (seat.myid == newcomer.myid
                || seat.address == newcomer.address
                || has_moved && shares_host(seat))
    });
    match free.max_by_key(|seat| seat.myid == newcomer.myid) {
        Some(seat) => *seat = newcomer,
        None => seats.push(newcomer),
    }
}

/// The seats of the committed members. A member counts as a newcomer until its promotion is complete, even if it is absent too.
fn member_seats(known: &Knowledge) -> Vec<Seat<'_>> {
    let config = &known.raft.config;
    let is_newcomer = |node: &NodeId| !config.old.as_ref().unwrap_or(&config.new).contains(node);
    let mut members: Vec<_> = known.raft.state.members.iter().collect();
    members.sort_by_key(|(node, _)| is_newcomer(node));
    let mut seats: Vec<Seat<'_>> = Vec::new();
    for (node, member) in members {
        let seat = Seat {
            myid: Some(&member.myid),
            address: &member.address,
            holder: Some(member.key).filter(|key| *key == known.local.key || known.peers.contains(key)),
        };
        match seat.holder {
            // An absent learner has been retired.
            None if !config.is_voter(*node) => {}
            // A key has two records while it replaces its former Raft ID.
            Some(_) if seats.iter().any(|other| other.holder == seat.holder) => {}
            _ if is_newcomer(node) => seat_newcomer(&mut seats, seat),
            _ => seats.push(seat),
        }
    }
    seats
}

/// All known sentinels, as R4 counts them.
fn seats<'a>(
    known: &'a Knowledge,
    redis_sentinels: &'a BTreeMap<SentinelId, HostPort>,
    now: MonoTime,
) -> Vec<Seat<'a>> {
    let mut seats = member_seats(known);
    let expected = known
        .raft
        .state
        .membership
        .expected
        .iter()
        .filter(|expected| !known.has_arrived(expected));
    let expected = expected.map(|expected| (expected.myid.as_ref(), &expected.address));
    for (myid, address) in redis_sentinels
        .iter()
        .map(|(myid, address)| (Some(myid), address))
        .chain(expected)
    {
        if !seats
            .iter()
            .any(|seat| seat.address == address || myid.is_some() && seat.myid == myid)
        {
            seats.push(Seat {
                myid,
                address,
                holder: None,
            });
        }
    }
    for (key, peer) in known.trusted(now).filter(|(key, peer)| {
        known.is_related(*key, peer) && !known.is_other_deployment(&peer.statement, now)
    }) {
        let myid = Some(&peer.statement.myid);
        if seats
            .iter()
            .any(|seat| seat.holder == Some(key) || seat.holder.is_some() && seat.myid == myid)
        {
            continue;
        }
        let newcomer = Seat {
            myid,
            address: &peer.address,
            holder: Some(key),
        };
        seat_newcomer(&mut seats, newcomer);
    }
    seats
}

/// Whether a peer's cluster and ours descend from the same one, through at least one automatic recovery.
pub(super) fn is_branch(known: &Knowledge, statement: &Statement) -> bool {
    let (raft, ours) = (&known.raft, &known.raft.state.membership.predecessors);
    let is_related = statement.cluster.as_ref().is_some_and(|cluster| {
        let theirs = &cluster.predecessors;
        ours.contains(&statement.cluster_id)
            || theirs
                .iter()
                .any(|cluster_id| *cluster_id == raft.cluster_id || ours.contains(cluster_id))
    });
    is_related
        && statement.cluster_id != raft.cluster_id
        && (statement.rank != raft.rank || raft.state.recovery.recovered_at.is_some())
}

/// Whether this node leaves its cluster for another branch of it, or for another cluster on its servers.
fn yields(known: &Knowledge, is_stranded: bool, now: MonoTime) -> bool {
    let raft = &known.raft;
    let prevails = |other: &Statement| {
        let membership = &raft.state.membership;
        // A master that an operator has paused is never suspended.
        let is_paused = |name: &_| membership.suspended.get(name) == Some(&Suspension::Paused);
        let is_all_paused = !membership.enabled.is_empty() && membership.enabled.iter().all(is_paused);
        // The cluster that caused the suspension may have a successor by now.
        let is_suspended = membership
            .suspended
            .values()
            .any(|suspension| suspension.cluster_id().is_some());
        let has_suspended_us = raft.state.recovery.recovered_at.is_some()
            && (membership
                .suspended
                .values()
                .any(|suspension| suspension.cluster_id() == Some(other.cluster_id))
                || (is_all_paused || is_suspended)
                    && (other.rank, other.cluster_id) < (raft.rank, raft.cluster_id));
        // Of two branches without a Raft leader the later one remains, and can recover with the other's members.
        let is_later = (other.rank, other.cluster_id) > (raft.rank, raft.cluster_id)
            && !membership.predecessors.contains(&other.cluster_id);
        has_leader(other) && has_suspended_us || (has_leader(other) || is_later) && is_stranded
    };
    // What is left of a cluster can neither act nor recover beside another one on the same servers.
    let is_neighbour = |other: &Statement| {
        let is_enabled = other
            .cluster
            .as_ref()
            .is_some_and(|cluster| cluster.enable_in_log);
        other.cluster_id != raft.cluster_id
            && is_enabled
            && other.masters.keys().any(|name| known.shares_servers(name, other))
            && !vetoes_recovery(known, RECENT_MS, now)
    };
    let mut branches = known.trusted(now).filter(|(_, peer)| {
        is_branch(known, &peer.statement) || is_stranded && is_neighbour(&peer.statement)
    });
    branches.any(|(_, peer)| prevails(&peer.statement)) && !known.mutants.has(Mutant::BranchesStay)
}
