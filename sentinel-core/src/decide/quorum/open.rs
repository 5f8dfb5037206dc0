//! Decides, on the Raft leader, whether to open a failover for an ODOWN master or to delay it.
//!
//! `OpenFailover` commits a *plan*, which names the failover leader and, if possible, the replica. A *witness* is a replica that
//! still receives data from the master, and so blocks the failover (data rule 6, in `decide/data/witness.rs`).

use std::collections::BTreeSet;

use sentinel_proto::EvidenceClass;
use sentinel_proto::peer::Opinion;
use sentinel_proto::types::{HostPort, MasterName, NodeId, WallTime};

use super::connecting_replicas::{is_attaching, is_connecting, is_resuming};
use super::evaluate::set_delay;
use super::foreign_sentinels::is_left_to_them;
use super::reporting::{announce, earlier_steps, evidence};
use crate::commit::disabled::disabled_reason;
use crate::commit::payload::OpenFailover;
use crate::commit::{Command, Group, Phase, PlanCause, RefusalReason, State};
use crate::decide::data::GroupView;
use crate::decide::data::protection::promoted_by_redis_sentinel;
use crate::decide::data::restart::{Verdict, verdict};
use crate::decide::data::selection::{Criteria, Selection, select, should_restore_master};
use crate::decide::data::witness::{
    evidence_since, find_witness, ignores_clients, is_own_error, is_receiving, linked_replica,
};
use crate::decide::groups::Delay;
use crate::decide::groups::GroupsCore;
use crate::decide::groups::candidates::Candidate;
use crate::decide::groups::candidates::FRESH_REPORT_MS;
use crate::decide::groups::candidates::SelectionRound;
use crate::decide::groups::probe_level::{TURN_MS, Turn};
use crate::decide::groups::{GroupObservations, GroupsEffect};
use crate::model::instance::{InstanceFacts, ReplicationLink, ReportedRole};
use crate::observe::delegation::{is_counted, monitors_here, sentinel_with_most_candidates};
use crate::observe::repair_delay::{Presence, enabled_at, has_linked_replica};
use crate::time::MonoTime;

/// How long to wait for the fresh report of a replica that seems reachable before going on without it.
pub(crate) const REPORT_WAIT_MS: u64 = 150;

/// Proposes `OpenFailover` if all conditions are met, and otherwise records the reason for the delay.
pub(crate) fn consider(
    core: &mut GroupsCore,
    name: &MasterName,
    group: &Group,
    now: MonoTime,
    wall: WallTime,
    effects: &mut Vec<GroupsEffect>,
) {
    let (leads, tilt) = (core.is_raft_leader(), core.tilt.is_on());
    let blocker = blocker(core, group, (now, wall));
    let failover_epoch = core
        .proposed_epoch
        .max(core.state.current_epoch)
        .saturating_add(1);
    let Some(observations) = core.groups.get_mut(name) else {
        return;
    };
    let Some(odown_since) = observations.odown.since() else {
        return;
    };
    match blocker {
        Some(Blocker::OpenPlan) => return set_delay(observations, None, name, effects),
        Some(Blocker::Delay(delay)) => return set_delay(observations, Some(delay), name, effects),
        None => {}
    }
    if !leads && observations.delay.as_ref().is_some_and(is_blocker) {
        set_delay(observations, None, name, effects);
    }
    if !leads || tilt || observations.proposing.busy_until(now).is_some() {
        return;
    }
    let Some(odown_since) = observations
        .odown
        .reached_since()
        .map(|since| since.max(odown_since))
    else {
        return set_delay(observations, Some(Delay::Reports), name, effects);
    };
    let sentinels = Sentinels {
        state: &core.state,
        me: core.me,
        monitors: monitors_here(&core.state, core.me, name),
        connected: &core.connected,
        presence: core.presence,
        round_trip_ms: core.infrastructure.round_trip_ms,
    };
    let (failover_leader, selection) = match decide(group, observations, &sentinels, odown_since, (now, wall))
    {
        Ok(decision) => decision,
        Err(delay) => {
            announce(&delay, observations, group, effects);
            return set_delay(observations, Some(delay), name, effects);
        }
    };
    set_delay(observations, None, name, effects);
    if let Some(replica) = selection.as_ref().and_then(|s| s.chosen.as_ref()) {
        observations.own_plan.opened_with =
            Some((failover_epoch, Candidate::of(replica, &observations.instances)));
    }
    let command = Command::OpenFailover(OpenFailover {
        master: name.clone(),
        config_epoch: group.config_epoch,
        failover_epoch,
        failover_leader,
        cause: PlanCause::ObjectivelyDown {
            agreeing: observations.odown.agreeing(),
            odown_quorum: group.options.odown_quorum,
        },
        evidence: evidence(observations, &core.state.members, now),
        earlier_steps: earlier_steps(observations, &core.state, (now, wall)),
        choice: selection.and_then(|selection| observations.plan_choice(group, selection)),
        at: wall,
    });
    core.proposed_epoch = failover_epoch;
    observations.own_plan.proposed = Some(failover_epoch);
    observations.propose(name, command, now, effects);
}

fn is_blocker(delay: &Delay) -> bool {
    matches!(
        delay,
        Delay::NotEnabled(_)
            | Delay::NoMajority
            | Delay::Manual
            | Delay::MasterInDowntime
            | Delay::RedisSentinels
    )
}

/// What rules out a new failover regardless of the replicas.
enum Blocker {
    OpenPlan,
    Delay(Delay),
}

fn blocker(core: &GroupsCore, group: &Group, (now, wall): (MonoTime, WallTime)) -> Option<Blocker> {
    // Under `durability sync`, only a plan can make a restarted master serve again.
    let restores = || {
        group
            .ledger
            .as_deref()
            .zip(core.groups.get(&group.name))
            .is_some_and(|(ledger, observations)| {
                crate::decide::data::sync::can_restore_master(&observations.view(group, now, wall), ledger)
            })
    };
    match disabled_reason(&core.state, &group.name) {
        Some(why) => Some(Blocker::Delay(Delay::NotEnabled(why))),
        None if group.plan.is_some() => Some(Blocker::OpenPlan),
        None if !group.options.auto_failover && !restores() => Some(Blocker::Delay(Delay::Manual)),
        None if group.downtime(&group.address, wall).is_some() && !restores() => {
            Some(Blocker::Delay(Delay::MasterInDowntime))
        }
        None if is_left_to_them(core, group, now, wall) => Some(Blocker::Delay(Delay::RedisSentinels)),
        None => (!core.has_majority).then_some(Blocker::Delay(Delay::NoMajority)),
    }
}

/// Whether a witness can block the failover.
fn witnesses_apply(group: &Group, observations: &GroupObservations, now: MonoTime) -> bool {
    let own = observations
        .instances
        .get(&group.address)
        .filter(|master| master.connected)
        .map(|master| master.class);
    let others = observations
        .opinions
        .values()
        .filter(|(o, _)| o.class == EvidenceClass::PersistFail)
        .map(|(o, _)| o.class);
    // A sentinel that reaches the master has found it cut off from its replicas: see `own_opinion`.
    let is_reported_cut_off = observations.opinions.values().any(|(o, _)| {
        o.class == EvidenceClass::Unreachable && o.is_healthy() && o.config_epoch == group.config_epoch
    });
    // That sentinel may not reach every replica, so one that this node sees receiving refutes it.
    let receives =
        |replica: &&InstanceFacts| is_receiving(replica, &group.address, group.options.down_after_ms, now);
    let is_cut_off = is_reported_cut_off && !observations.replicas(group).iter().any(receives);
    group.options.replica_witness && !is_cut_off && !own.into_iter().chain(others).any(is_own_error)
}

/// A replica that received data after the master stopped replying to this node.
pub(crate) fn receiving_replica<'a>(
    group: &Group,
    observations: &'a GroupObservations,
    now: MonoTime,
) -> Option<&'a HostPort> {
    let master = observations.instances.get(&group.address)?;
    let silent = evidence_since(master.silent_since?, group.options.down_after_ms, now);
    let recent = MonoTime(now.0.saturating_sub(RECENT_REPORT_MS));
    let mut replicas = observations.replicas(group);
    if ignores_clients(master, now) {
        replicas.retain(|replica| {
            replica
                .report
                .as_ref()
                .is_some_and(|report| report.written_after > silent)
        });
    }
    let wanted = witnesses_apply(group, observations, now);
    wanted.then(|| find_witness(&replicas, &group.address, silent, recent))?
}

/// Whether any sentinel still gets replies from the master.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Contact {
    /// None does, or one reports that the master is another process or has the wrong role.
    No,
    /// One did, but may not have noticed the failure yet. It responds at once when others report the master down.
    Pending,
    /// One does, so the majority that reports it down may itself be cut off.
    Yes,
}

/// A peer's opinion counts only if it arrived a while after the master fell silent here, so that the peer had time to notice.
fn master_contact(
    group: &Group,
    observations: &GroupObservations,
    connected: &BTreeSet<NodeId>,
    now: MonoTime,
) -> Contact {
    let is_current = |o: &Opinion| o.address == group.address && o.config_epoch == group.config_epoch;
    let opinions = || observations.opinions.values().filter(|(o, _)| is_current(o));
    let is_other = |o: &Opinion| matches!(o.class, EvidenceClass::Foreign | EvidenceClass::WrongRole);
    if opinions().any(|(o, _)| is_other(o)) {
        return Contact::No;
    }
    let master = observations.instances.get(&group.address);
    let noticed_ms = (group.options.down_after_ms / 2).min(NOTICED_MS);
    // If this node got replies long after the others lost the master, they are cut off, unless this node reaches SDOWN too.
    let lost = |(o, at): &(Opinion, MonoTime)| at.0.saturating_sub(o.silent_ms.unwrap_or(0));
    let last_lost = opinions().filter(|(o, _)| o.down).map(lost).max();
    let heard_later =
        |silent: MonoTime| last_lost.is_some_and(|lost| silent.0 > lost.saturating_add(RETURN_NOTICED_MS));
    // A reply that is late by less than `noticed_ms` does not count as silence yet.
    let answered = |m: &InstanceFacts| {
        let is_late = m
            .silent_since
            .is_some_and(|since| now.ms_since(since) < noticed_ms || heard_later(since));
        m.connected && m.class == EvidenceClass::Alive && m.sdown_since.is_none() && is_late
    };
    if master.is_some_and(answered) {
        return Contact::Yes;
    }
    let since = match master {
        Some(facts) => facts.silent_since.map(|since| since.plus(noticed_ms)),
        None => observations.odown.since(),
    };
    let is_new = |at: &MonoTime| since.is_none_or(|since| *at > since);
    let gets_replies = |o: &Opinion| !o.down && o.class == EvidenceClass::Alive && o.silent_ms.is_none();
    let in_contact = observations
        .opinions
        .iter()
        .filter(|(_, (o, _))| is_current(o) && gets_replies(o));
    let contact = in_contact.map(|(node, (_, at))| match (is_new(at), connected.contains(node)) {
        (true, _) => Contact::Yes,
        (false, true) => Contact::Pending,
        (false, false) => Contact::No,
    });
    contact.max().unwrap_or(Contact::No)
}

/// Whether others report down a master that this node sees serving. Sentinels that are merely cut off must not be able to make
/// this node promote a replica.
fn is_outvoted(group: &Group, observations: &GroupObservations, now: MonoTime) -> bool {
    observations.opinions.values().any(|(o, _)| o.down) && is_seen_serving(group, observations, now)
}

/// Whether the master replies to this node, and a replica is linked to it.
pub(crate) fn is_seen_serving(group: &Group, observations: &GroupObservations, now: MonoTime) -> bool {
    let gets_replies = |m: &InstanceFacts| {
        m.connected && m.class == EvidenceClass::Alive && m.silent_since.is_none() && m.sdown_since.is_none()
    };
    let recent = MonoTime(now.0.saturating_sub(RECENT_REPORT_MS));
    witnesses_apply(group, observations, now)
        && observations
            .instances
            .get(&group.address)
            .is_some_and(gets_replies)
        // `true`: the master replies to a sentinel, namely this one.
        && linked_replica(&observations.replicas(group), &group.address, true, recent).is_some()
}

/// Whether the master has only just resumed replying to some sentinel.
pub(crate) fn just_recovered(group: &Group, observations: &GroupObservations, now: MonoTime) -> bool {
    let since = |class, age_ms| {
        matches!(class, EvidenceClass::Alive | EvidenceClass::Loading) && age_ms < RETURN_NOTICED_MS
    };
    let master = observations.instances.get(&group.address);
    let mine = master.is_some_and(|m| since(m.class, now.ms_since(m.class_since)));
    let is_current =
        |o: &Opinion| o.address == group.address && o.config_epoch == group.config_epoch && !o.down;
    let mut others = observations.opinions.values().filter(|(o, _)| is_current(o));
    mine || others.any(|(o, at)| since(o.class, o.class_age_ms.saturating_add(now.ms_since(*at))))
}

/// How long to wait for a peer's fresh opinion.
const OPINION_WAIT_MS: u64 = 50;

/// How long to wait for the final offset of a replica that has lost its master. INFO is requested once a second.
pub(crate) const OFFSET_WAIT_MS: u64 = 1_000;

/// The maximum age of a recent report. The replicas of a healthy group are probed once a second.
pub(crate) const RECENT_REPORT_MS: u64 = 2_000;

/// Within this time, every sentinel that can reach a recovered master notices it.
pub(crate) const RETURN_NOTICED_MS: u64 = 1_000;

/// Within this time every sentinel notices that a master does not answer.
const NOTICED_MS: u64 = 500;

/// The failover leader, and the selection of a replica; `None` leaves the selection to that leader.
pub(crate) type Decision = (NodeId, Option<Selection>);

/// The sentinels, as this node sees them.
pub(crate) struct Sentinels<'a> {
    pub(crate) state: &'a State,
    pub(crate) me: NodeId,
    /// This node monitors the group.
    pub(crate) monitors: bool,
    pub(crate) connected: &'a BTreeSet<NodeId>,
    pub(crate) presence: Presence,
    /// The longest round trip to another sentinel.
    pub(crate) round_trip_ms: u64,
}

pub(crate) fn decide(
    group: &Group,
    observations: &GroupObservations,
    sentinels: &Sentinels<'_>,
    odown_since: MonoTime,
    (now, wall): (MonoTime, WallTime),
) -> Result<Decision, Delay> {
    if observations.backoff.not_before().is_some_and(|t| t > now) {
        return Err(Delay::Backoff);
    }
    // The wait for reports starts when fast probing does.
    let odown_since = match observations.probing.turn() {
        Turn::Immediate => odown_since,
        Turn::Queued => return Err(Delay::Reports),
        Turn::Since(since) => odown_since.max(since),
    };
    if let Some(ledger) = &group.ledger {
        return super::sync::decide(group, ledger, observations, sentinels, odown_since, (now, wall));
    }
    let replicas = observations.replicas(group);
    let view = observations.view(group, now, wall);
    // No configuration file need confirm a master that a Redis Sentinel promoted, or that the old master replicates from.
    let report = observations
        .instances
        .get(&group.address)
        .and_then(|m| m.report.as_ref());
    let successor = promoted_by_redis_sentinel(&view).or(report.and_then(|r| r.follows.as_ref()));
    let is_master = |r: &&&InstanceFacts| {
        r.connected && r.role() == Some(ReportedRole::Master) && successor != Some(&r.address)
    };
    if let Some(master) = replicas.iter().find(is_master) {
        let followed = has_linked_replica(&master.address, replicas.iter().copied());
        let enabled = enabled_at(group, observations.config_since, sentinels.presence, followed);
        if enabled.is_some_and(|at| at > now) {
            return Err(Delay::AnotherMaster(master.address.clone()));
        }
    }
    check_witnesses(group, observations, sentinels, odown_since, now)?;
    // Do not replace a master that has just recovered and is fit to stay, merely because some sentinels have not noticed yet.
    if just_recovered(group, observations, now)
        && matches!(verdict(&view), None | Some(Verdict::Keep | Verdict::Wait))
    {
        return Err(Delay::Reports);
    }
    let selection = observations.choose(group, SelectionRound::now(now), (now, wall));
    if awaits_reports(group, observations, &selection, odown_since, (now, wall)) {
        return Err(Delay::Reports);
    }
    if should_restore_master(&view, &selection) {
        return Err(Delay::ServesAgain);
    }

    if selection.chosen.is_some() && sentinels.monitors {
        return Ok((sentinels.me, Some(selection)));
    }
    delegate(group, observations, sentinels, selection, now)
}

/// This node sees no promotable replica, but another sentinel may.
fn delegate(
    group: &Group,
    observations: &GroupObservations,
    sentinels: &Sentinels<'_>,
    selection: Selection,
    now: MonoTime,
) -> Result<Decision, Delay> {
    let own = observations
        .opinions
        .get(&sentinels.me)
        .filter(|_| sentinels.monitors);
    let mine = own.map_or(0, |(o, _)| o.promotable_replicas);
    let is_eligible = |node: NodeId| {
        let monitors = is_counted(sentinels.state, sentinels.me, node, &group.name);
        monitors && sentinels.connected.contains(&node)
    };
    match sentinel_with_most_candidates(&observations.opinions, is_eligible) {
        Some((node, count)) if count > mine => Ok((node, None)),
        _ if !selection.awaited.is_empty() => Err(Delay::Awaiting(selection.awaited)),
        _ if delayed_by_peer(observations, group, is_eligible) => Err(Delay::AwaitingElsewhere),
        _ if observations
            .has_slow_candidate(&selection, |server| observations.is_slow(group, server, now)) =>
        {
            Err(Delay::Reports)
        }
        _ => Err(no_candidate_reason(&selection)),
    }
}

/// Delays the failover if there is a witness, or if one may appear in a moment.
pub(crate) fn check_witnesses(
    group: &Group,
    observations: &GroupObservations,
    sentinels: &Sentinels<'_>,
    odown_since: MonoTime,
    now: MonoTime,
) -> Result<(), Delay> {
    if !witnesses_apply(group, observations, now) {
        return Ok(());
    }
    let replicas = observations.replicas(group);
    let contact = master_contact(group, observations, sentinels.connected, now);
    let recent = MonoTime(now.0.saturating_sub(RECENT_REPORT_MS));
    let linked = || linked_replica(&replicas, &group.address, contact == Contact::Yes, recent);
    if let Some(witness) = receiving_replica(group, observations, now).or_else(linked) {
        return Err(Delay::Witness(witness.clone()));
    }
    let is_asked = contact == Contact::Pending
        && now.ms_since(odown_since) < OPINION_WAIT_MS.saturating_add(sentinels.round_trip_ms);
    let master = observations.instances.get(&group.address);
    let silent = master.and_then(|m| m.silent_since);
    // Unless the master has crashed, it may be unreachable only for the sentinels. The margin is for startup, when all roles are new.
    let doubted = silent.filter(|_| master.is_some_and(|m| !m.has_crashed()));
    let doubted = doubted.map(|since| since.plus(RETURN_NOTICED_MS));
    let may_receive = |r: &&InstanceFacts| {
        is_resuming(r, &group.address, silent, now)
            || contact == Contact::Yes && is_attaching(r, &group.address, None, now)
            || doubted.is_some() && is_attaching(r, &group.address, doubted, now)
            || doubted.is_some_and(|after| is_connecting(r, &group.address, after, now))
    };
    match is_asked || replicas.iter().any(may_receive) {
        true => Err(Delay::Reports),
        false => Ok(()),
    }
}

/// Why no replica can be promoted. A replica in downtime is reported in preference to the general reason.
fn no_candidate_reason(selection: &Selection) -> Delay {
    let mut refused = selection.refused.iter();
    let in_downtime = refused.find(|refusal| refusal.reason == RefusalReason::Downtime);
    in_downtime.map_or(Delay::NoGoodReplica, |refusal| {
        Delay::ReplicaInDowntime(refusal.replica.clone())
    })
}

/// What slow links add to the wait for a report: two round trips, as it is requested only after the previous one has arrived.
pub(crate) fn report_delay_ms(observations: &GroupObservations) -> u64 {
    observations.round_trip_ms().saturating_mul(2)
}

/// Whether the choice has to wait for the fresh report of another replica.
fn awaits_reports(
    group: &Group,
    observations: &GroupObservations,
    selection: &Selection,
    odown_since: MonoTime,
    (now, wall): (MonoTime, WallTime),
) -> bool {
    let odown_ms = now.ms_since(odown_since.plus(report_delay_ms(observations)));
    let mut refused = selection.refused.iter();
    let is_stale = refused.any(|r| r.reason == RefusalReason::StaleReport);
    // The replica has lost its link, but its snapshot predates that.
    let has_old_offset = |f: &&InstanceFacts| {
        let lost = f.report.as_ref().is_some_and(|r| r.link != ReplicationLink::Up);
        f.connected && lost && f.snapshot.as_ref().is_some_and(|snapshot| snapshot.is_linked)
    };
    // If the failover had to queue, this node is busy and reports take longer.
    let timeout_ms = if observations.probing.turn() == Turn::Immediate {
        REPORT_WAIT_MS
    } else {
        TURN_MS
    };
    // A command has closed the connection on which the master reported the replica role. That command may have promoted it again.
    let has_old_role = |f: &InstanceFacts| {
        f.connected
            && f.snapshot.is_some()
            && !f.has_current_snapshot
            && f.role() == Some(ReportedRole::Replica)
    };
    is_stale && odown_ms < timeout_ms
        || odown_ms < RECENT_REPORT_MS
            && observations
                .instances
                .get(&group.address)
                .is_some_and(has_old_role)
        || odown_ms < OFFSET_WAIT_MS && observations.replicas(group).iter().any(has_old_offset)
        || selection.awaits_report(&observations.view(group, now, wall))
}

/// Whether another sentinel sees a candidate, but is delaying its promotion.
fn delayed_by_peer(observations: &GroupObservations, group: &Group, counts: impl Fn(NodeId) -> bool) -> bool {
    let mut delaying = observations
        .opinions
        .iter()
        .filter(|(_, (o, _))| o.flags.delays_promotion && o.config_epoch == group.config_epoch);
    delaying.any(|(node, _)| counts(*node))
}

/// Whether this node would delay a promotion, for a witness or for an unreachable server that may have more data.
pub(crate) fn delays_promotion(
    group: &Group,
    observations: &GroupObservations,
    view: &GroupView<'_>,
    now: MonoTime,
) -> bool {
    let is_pending = observations.odown.since().is_some() && group.plan.is_none();
    if is_pending && receiving_replica(group, observations, now).is_some() {
        return true;
    }
    let selected = || select_by_reports(view, FRESH_REPORT_MS, now);
    is_pending && !selected().awaited.is_empty()
}

/// How many replicas this node could promote, according to the latest probes.
pub(crate) fn promotable(
    group: &Group,
    observations: &GroupObservations,
    view: &GroupView<'_>,
    now: MonoTime,
) -> u32 {
    if receiving_replica(group, observations, now).is_some() || is_outvoted(group, observations, now) {
        return 0;
    }
    u32::try_from(select_by_reports(view, RECENT_REPORT_MS, now).promotable()).unwrap_or(u32::MAX)
}

fn select_by_reports(view: &GroupView<'_>, within_ms: u64, now: MonoTime) -> Selection {
    let reports_since = MonoTime(now.0.saturating_sub(within_ms));
    select(
        view,
        Criteria {
            reports_since,
            failed: &[],
            is_early: false,
        },
    )
}

/// How many sentinels agreed to the open automatic failover; `None` once it has switched.
pub(crate) fn committed_agreement(group: &Group) -> Option<u32> {
    let plan = group
        .plan
        .as_deref()
        .filter(|plan| !matches!(plan.phase, Phase::Switched { .. }))?;
    match plan.cause {
        PlanCause::ObjectivelyDown { agreeing, .. } => Some(agreeing),
        PlanCause::Forced | PlanCause::Coordinated | PlanCause::Named { .. } => None,
    }
}
