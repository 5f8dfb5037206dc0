//! Selection of the replica to promote.
//!
//! Excluded, as in sentinel.c `sentinelSelectReplica`: down, disconnected, silent, priority 0, stale report. Excluded besides:
//! in downtime (somebody works on it), loading a copy (one that only waits for it has its data yet), following a master that is not
//! of this group, promotion failed in this plan, and whoever
//! the table of [`crate::data::promote`] refuses: foreign, blank while others hold keys, or not to be taken as long as a server
//! that is away may come back with more.
//!
//! A master is chosen before all others if the group's master says that it follows it (an operator's `FAILOVER`), or if none of
//! the candidates has anything that it lacks: somebody made it that by hand, and clients may have written to it since.
//! Order: last comes who certainly lacks more than a second of what another candidate has, and has nothing beside.
//! First comes whoever lacks no more than half a second of writes; of these the lowest priority, then the highest offset, then the
//! smallest run id (without case; unknown last), then address. Beyond that, who lacks least.
//!
//! Deviation from Sentinel: how long a link has been down excludes nobody, unless nobody's data can be compared (`data-grace 0`,
//! servers without replication ids). After a long outage all links were down for long.
//!
//! The result does not depend on the order of the input.

use sentinel_proto::types::HostPort;

use crate::data::{PromoteRow, Promotion, Room};
use crate::instance::{InstanceFacts, ReplicationLink, ReportedRole};
use crate::lineage::Kinship;
use crate::replicated::{Group, Refusal, RefusalReason};
use crate::time::MonoTime;

/// Ping silence after which a replica is not trusted: five of Sentinel's ping periods.
pub const STALE_PING_MS: u64 = 5_000;

/// What the selection depends on beside the replicas.
#[derive(Debug, Clone)]
pub struct SelectContext<'a> {
    /// A replica may follow any server of its group (chains).
    pub group: &'a Group,
    /// What each server holds.
    pub room: &'a Room<'a>,
    /// The server that the group's master says it follows, see [`handed_to`].
    pub handed_to: Option<&'a HostPort>,
    /// Oldest time of a reported offset that still counts.
    pub reports_since: MonoTime,
    /// How long the master has been subjectively down here, in milliseconds; 0 = it is up.
    pub master_down_ms: u64,
    /// `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// Replicas whose promotion failed in this plan.
    pub failed: &'a [HostPort],
}

/// The server that the group's master says it follows; `None` = it says that it is a master, is not connected, or was started
/// since: then its file says so, and nobody handed anything over.
#[must_use]
pub fn handed_to<'a>(room: &Room<'_>, master: Option<&'a InstanceFacts>) -> Option<&'a HostPort> {
    let master = master.filter(|m| m.connected && room.is_recorded_process(&m.address))?;
    let report = master.report.as_ref()?;
    report
        .follows
        .as_ref()
        .filter(|_| report.role == ReportedRole::Replica)
}

/// A choice: the replica, and why each other one was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Selection {
    /// The best eligible replica; `None` = no good replica.
    pub chosen: Option<HostPort>,
    /// All others, by address; with a choice that was made without what is away, those that were not awaited, too.
    pub refused: Vec<Refusal>,
    /// Nobody is chosen yet, for the sake of what these may come back with.
    pub awaited: Vec<HostPort>,
}

impl Selection {
    /// Whether a replica that was not considered told a moment ago that it holds more than the chosen one. One connection that did
    /// not answer in time does not mean that a server is gone.
    #[must_use]
    pub fn is_early(&self, room: &Room<'_>) -> bool {
        let chosen = self.chosen.as_ref();
        chosen.is_some_and(|chosen| self.is_early_for(chosen, room))
    }

    /// The same for a replica that was chosen before.
    pub(crate) fn is_early_for(&self, chosen: &HostPort, room: &Room<'_>) -> bool {
        use RefusalReason::{Disconnected, StalePing, StaleReport, Syncing};
        // One that waits for a copy, and was not read on its new connection, may have its data yet.
        let is_late = |r: &&Refusal| {
            matches!(r.reason, StaleReport | Disconnected | StalePing)
                || r.reason == Syncing && room.server(&r.replica).shown.is_none()
        };
        let mut late = self.refused.iter().filter(is_late);
        late.any(|r| r.replica != *chosen && room.is_late_with_more(&r.replica, chosen))
    }
}

/// Selects the replica to promote.
#[must_use]
pub fn select(replicas: &[&InstanceFacts], context: &SelectContext<'_>, now: MonoTime) -> Selection {
    let judged = |replica: &&InstanceFacts| (refuse(replica, context, now), replica.address.clone());
    let mut verdicts: Vec<Verdict> = replicas.iter().map(judged).collect();
    release(&mut verdicts, context.room);
    let is_eligible = |address: &HostPort| verdicts.iter().any(|(v, a)| a == address && v.is_ok());
    let eligible: Vec<&InstanceFacts> = replicas
        .iter()
        .copied()
        .filter(|r| is_eligible(&r.address))
        .collect();
    let addresses: Vec<&HostPort> = eligible.iter().map(|r| &r.address).collect();
    let best = eligible
        .iter()
        .min_by_key(|replica| rank(replica, &addresses, context));
    let chosen = best.map(|replica| replica.address.clone());
    let others = verdicts
        .iter()
        .filter(|(_, address)| chosen.as_ref() != Some(address));
    let mut refused: Vec<Refusal> = others
        .map(|(verdict, address)| Refusal {
            replica: address.clone(),
            reason: verdict.err().unwrap_or(RefusalReason::RankedLower),
        })
        .collect();
    let mut awaited = Vec::new();
    match &chosen {
        Some(address) if verdicts.contains(&(Ok(true), address.clone())) => {
            let unawaited = context.room.unawaited(address).into_iter();
            refused.retain(|r| r.reason != RefusalReason::Awaiting);
            refused.extend(unawaited.map(|replica| Refusal {
                replica,
                reason: RefusalReason::NotAwaited,
            }));
        }
        Some(_) => {}
        None => {
            let held = verdicts
                .iter()
                .filter(|(v, _)| *v == Err(RefusalReason::Awaiting));
            awaited = held
                .flat_map(|(_, address)| context.room.awaited(address))
                .collect();
            awaited.sort();
            awaited.dedup();
        }
    }
    refused.sort_by(|a, b| (&a.replica, a.reason).cmp(&(&b.replica, b.reason)));
    Selection {
        chosen,
        refused,
        awaited,
    }
}

/// `Ok(true)`: it may be chosen, but something that is away may have held more.
type Verdict = (Result<bool, RefusalReason>, HostPort);

/// Nobody is held who is as good as another one who is not: that one would be promoted in its place.
fn release(verdicts: &mut [Verdict], room: &Room<'_>) {
    let free: Vec<(bool, HostPort)> = verdicts
        .iter()
        .filter_map(|(verdict, address)| Some((verdict.ok()?, address.clone())))
        .collect();
    for (verdict, address) in verdicts.iter_mut() {
        let mut lesser = free.iter().filter(|(_, other)| room.is_as_good(address, other));
        if *verdict != Err(RefusalReason::Awaiting) {
            continue;
        }
        if let Some((is_taken, other)) = lesser.next() {
            *verdict = Ok(*is_taken || room.is_from_elsewhere(address, other));
        }
    }
}

/// How long a replica's link to its master may have been down, in milliseconds.
#[must_use]
pub fn tolerated_link_down_ms(master_down_ms: u64, down_after_ms: u64) -> u64 {
    master_down_ms.saturating_add(down_after_ms.saturating_mul(10))
}

/// Whether the replica could be chosen.
pub(crate) fn is_eligible(replica: &InstanceFacts, context: &SelectContext<'_>, now: MonoTime) -> bool {
    refuse(replica, context, now).is_ok()
}

/// A master that the group's master follows.
fn is_successor(replica: &InstanceFacts, context: &SelectContext<'_>) -> bool {
    replica.role() == Some(ReportedRole::Master) && context.handed_to == Some(&replica.address)
}

/// Lower is better.
type Rank<'a> = (
    bool,
    bool,
    (u64, u64),
    bool,
    u32,
    std::cmp::Reverse<u64>,
    std::cmp::Reverse<u64>,
    bool,
    String,
    &'a HostPort,
);

fn rank<'a>(replica: &'a InstanceFacts, candidates: &[&HostPort], context: &SelectContext<'_>) -> Rank<'a> {
    let offset = replica.report.as_ref().map_or(0, |r| r.offset);
    let run_id = replica.run_id.to_ascii_lowercase();
    let (is_near, lacks) = context.room.rank(&replica.address, candidates);
    // What all of them lack of one that went its own way hides what they lack of each other.
    let lacks_in_all = || {
        let lacks_of = |other| context.room.rank(&replica.address, &[other]).1;
        candidates
            .iter()
            .copied()
            .map(lacks_of)
            .fold(0, u64::saturating_add)
    };
    // One that a failover replaced, and that is back as the master that it was, is none that anybody wants now.
    let by_hand = replica.role() == Some(ReportedRole::Master) && !context.room.is_deposed(&replica.address);
    (
        !is_successor(replica, context),
        context.room.is_outdone(&replica.address, candidates),
        if is_near { (0, 0) } else { (lacks, lacks_in_all()) },
        !(by_hand && is_near),
        replica.priority,
        std::cmp::Reverse(offset),
        // Append-only files hide how far each got; of two of them the one with more keys may be the later.
        std::cmp::Reverse(context.room.keys_of_kin(&replica.address)),
        run_id.is_empty(),
        run_id,
        &replica.address,
    )
}

fn refuse(
    replica: &InstanceFacts,
    context: &SelectContext<'_>,
    now: MonoTime,
) -> Result<bool, RefusalReason> {
    use RefusalReason as Reason;
    let refused = |condition: bool, reason: Reason| if condition { Err(reason) } else { Ok(()) };
    let silent = |since| now.ms_since(since) > STALE_PING_MS;
    refused(context.failed.contains(&replica.address), Reason::PromotionFailed)?;
    let is_resting = context.room.is_in_downtime(&replica.address);
    refused(is_resting && !is_successor(replica, context), Reason::Downtime)?;
    refused(replica.sdown_since.is_some(), Reason::Down)?;
    refused(!replica.connected, Reason::Disconnected)?;
    refused(replica.silent_since.is_some_and(silent), Reason::StalePing)?;
    refused(replica.priority == 0, Reason::PriorityZero)?;
    // One that has read nothing from a master since it started says no offset, but what it holds.
    let told_at = replica.shown.as_ref().map(|shown| shown.at);
    let is_fresh = |at: MonoTime| at >= context.reports_since;
    let report = replica
        .report
        .as_ref()
        .filter(|r| is_fresh(r.offset_at) || told_at.is_some_and(is_fresh));
    let report = report.ok_or(Reason::StaleReport)?;
    let is_classic = context.room.is_classic();
    let by_hand = report.role == ReportedRole::Master && !is_successor(replica, context);
    refused(by_hand && is_classic, Reason::NotAReplica)?;
    let stranger = |master: &HostPort| !context.group.has_server(master);
    refused(
        report.follows.as_ref().is_some_and(stranger),
        Reason::ForeignMaster,
    )?;
    let is_foreign = matches!(replica.kinship, Kinship::Foreign(_));
    refused(is_foreign && is_classic, Reason::ForeignLineage)?;
    // A copy that is on its way replaces nothing before it is loaded, and who loads cannot be read. To refuse such a replica
    // would take the best data out of the choice just when a master that came back empty is about to overwrite it.
    let is_syncing = report.link == ReplicationLink::Syncing;
    let keeps_data = !is_classic && replica.is_shown && replica.shown.as_ref().is_some_and(|s| !s.is_loading);
    refused(is_syncing && !keeps_data, Reason::Syncing)?;
    if is_classic {
        refused(replica.is_blank, Reason::Blank)?;
        let tolerated = tolerated_link_down_ms(context.master_down_ms, context.down_after_ms);
        let is_old = report.link_down_ms.is_some_and(|down| down > tolerated);
        refused(is_old, Reason::LinkDownTooLong)?;
        return Ok(false);
    }
    match context.room.promote(&replica.address, false) {
        (Promotion::Do { is_taken }, _) => Ok(is_taken),
        (Promotion::Hold, _) => Err(Reason::Awaiting),
        (Promotion::Wait, _) => Err(Reason::StaleReport),
        (_, PromoteRow::Blank | PromoteRow::NamedBlank) => Err(Reason::Blank),
        (Promotion::Refuse | Promotion::Ask, _) => Err(Reason::ForeignLineage),
    }
}

#[cfg(test)]
#[path = "select_tests.rs"]
mod tests;
