//! Selects the replica to promote and commits it to the plan, the log's record of the failover. A delayed choice is checked again.
//!
//! The ranking is in [`crate::decide::data::selection`]. This step decides when the reports are good enough to apply it.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::types::HostPort;

use super::promote::{Objection, Promotion};
use crate::commit::payload::Choose;
use crate::commit::{Command, Plan, PlanCause, PlanOutcome, Refusal, RefusalReason, Step};
use crate::deadlines::{ROUND_TRIPS_TO_ASK, silence_ms};
use crate::decide::data::Loss;
use crate::decide::data::selection::{Selection, is_late_and_ahead, trails};
use crate::decide::groups::GroupObservations;
use crate::decide::groups::candidates::{Candidate, FRESH_REPORT_MS};
use crate::model::instance::{InstanceFacts, ServerSnapshot};
use crate::operation::Operation;
use crate::reconcile::context::{ASK_AGAIN_MS, Context, Flow, REEVALUATE_MS, Stop, WAIT};
use crate::time::MonoTime;

/// On a local network, a choice waits this long for a replica's reply if another replica qualifies.
const REPLY_WITHIN_MS: u64 = 200;
/// The plan is closed if no replica qualifies for this long.
const NO_REPLICA_TIMEOUT_MS: u64 = 1_000;
/// A choice that is older than this is checked again.
const CHOICE_FRESH_MS: u64 = 300;
/// A sentinel that has just started waits this long for each replica's first report.
const FIRST_REPORT_MS: u64 = 1_000;

/// One round of INFO requests to the replicas.
#[derive(Debug)]
pub(crate) struct Inquiry {
    pub(crate) since: MonoTime,
    /// The replicas that have not replied yet.
    pub(crate) waiting: BTreeSet<HostPort>,
}

/// [`REPLY_WITHIN_MS`], plus the time to ask the most distant server over a new connection.
pub(crate) fn reply_within_ms(cx: &Context<'_>) -> u64 {
    cx.observations
        .round_trip_ms()
        .saturating_mul(ROUND_TRIPS_TO_ASK)
        .saturating_add(REPLY_WITHIN_MS)
}

/// Whether the plan may promote a replica other than its current one.
pub(crate) fn may_choose(plan: &Plan) -> bool {
    !matches!(plan.cause, PlanCause::Named { .. })
}

/// Proposes the best replica, or closes the plan if there is none.
pub(crate) fn step(cx: &mut Context<'_>, plan: &Plan) {
    if refresh_reports(cx).is_ok() {
        propose(cx, plan, None);
    }
}

/// Proposes another replica. There is no time for new reports, but it is checked again before its promotion.
pub(crate) fn replace(cx: &mut Context<'_>, plan: &Plan, failed: &mut Promotion) -> Flow {
    failed.is_replacement_proposed |= propose(cx, plan, Some(failed));
    WAIT
}

/// Asks all reachable replicas for INFO, so that a change made a moment ago counts. A replica that does not reply in time is
/// judged by its last report.
pub(crate) fn refresh_reports(cx: &mut Context<'_>) -> Flow {
    let within_ms = reply_within_ms(cx);
    let fresh_ms = within_ms.saturating_add(FRESH_REPORT_MS - REPLY_WITHIN_MS);
    let fresh = cx
        .work
        .inquiry
        .take()
        .filter(|inquiry| cx.now.ms_since(inquiry.since) <= fresh_ms);
    let inquiry = fresh.unwrap_or_else(|| {
        let mut waiting = BTreeSet::new();
        for replica in cx.group.replicas.keys() {
            if cx
                .facts(replica)
                .is_some_and(|f| f.connected && f.sdown_since.is_none())
                && cx.send(replica, Operation::ReadAll)
            {
                waiting.insert(replica.clone());
            }
        }
        Inquiry {
            since: cx.now,
            waiting,
        }
    });
    let deadline = (!inquiry.waiting.is_empty()).then(|| inquiry.since.plus(within_ms));
    cx.work.inquiry = Some(inquiry);
    cx.not_before(deadline)
}

/// Applies a replica's INFO without waiting for its monitor, which receives the same report.
pub(crate) fn update_facts(
    observations: &mut GroupObservations,
    replica: &HostPort,
    report: &InstanceReport,
    now: MonoTime,
) {
    let Some(facts) = observations.instances.get_mut(replica) else {
        return;
    };
    if report.role.is_some() {
        facts.priority = u32::try_from(report.priority()).unwrap_or(100);
    }
    if let Some(run_id) = &report.run_id {
        facts.run_id.clone_from(run_id);
    }
    let same = |s: &ServerSnapshot| report.run_id.as_ref() == Some(&s.run_id) && report.role == Some(s.role);
    if let Some(snapshot) = facts.snapshot.as_mut().filter(|snapshot| same(snapshot))
        && let Some(newer) = ServerSnapshot::of(report, Some(snapshot), snapshot.follows.clone(), now)
    {
        *snapshot = Arc::new(newer);
    }
    if let (Some(known), Some(offset)) = (
        &mut facts.report,
        super::pause::unsigned(report.slave_repl_offset),
    ) && report.role == Some(known.role)
    {
        (known.offset, known.offset_at) = (offset, now);
    }
}

/// Returns whether a choice was proposed.
fn propose(cx: &mut Context<'_>, plan: &Plan, failed: Option<&Promotion>) -> bool {
    let (started, replaced) = (cx.work.term.started, failed.map(|promotion| &promotion.replica));
    let failures: Vec<HostPort> = plan.failed.iter().chain(replaced).cloned().collect();
    let mut selection = cx.select(&failures, started);
    // The log distinguishes replicas that were never sent a promotion: if one of those becomes a master, it was promoted manually.
    let is_own =
        plan.leader_generation <= 1 && cx.observations.own_plan.proposed == Some(plan.failover_epoch);
    let untouched = replaced
        .filter(|_| is_own && !cx.work.term.has_sent() && failed.is_some_and(|failed| !failed.is_unfit()));
    for Refusal { replica, reason } in &mut selection.refused {
        let was_untouched = plan.failed.contains(replica) && !plan.may_have_promoted(replica);
        if *reason == RefusalReason::PromotionFailed && (was_untouched || untouched == Some(replica)) {
            *reason = RefusalReason::RankedLower;
        }
    }
    let waited_ms = cx.now.ms_since(started);
    let timeout_ms = match cx.has_slow_candidate(&selection) {
        true => silence_ms(cx.group.options.down_after_ms),
        false => NO_REPLICA_TIMEOUT_MS,
    };
    if selection
        .refused
        .iter()
        .any(|r| r.reason == RefusalReason::StaleReport)
        && waited_ms < reply_within_ms(cx)
        || selection.chosen.is_none() && waited_ms < cx.with_slack(timeout_ms)
        || selection.awaits_report(&cx.view())
    {
        cx.wake_in(REEVALUATE_MS);
        return false;
    }
    let Some((replica, refused)) = cx.observations.plan_choice(cx.group, selection) else {
        cx.close(plan, PlanOutcome::NoGoodReplica);
        return false;
    };
    cx.work.candidates.proposed = Some((
        plan.failover_epoch,
        Candidate::of(&replica, &cx.observations.instances),
    ));
    cx.propose(Command::Choose(Choose {
        master: cx.group.name.clone(),
        failover_epoch: plan.failover_epoch,
        leader_generation: plan.leader_generation,
        replica,
        failed: replaced.cloned(),
        refused,
        at: cx.wall,
    }))
}

/// Whether the choice is recent enough to need no recheck. An inherited one never is, because the old master may have accepted
/// writes while the plan had no leader.
fn is_choice_fresh(cx: &Context<'_>, plan: &Plan) -> bool {
    let chosen = plan.timeline.iter().rfind(|(step, _)| *step == Step::Chosen);
    chosen.is_some_and(|(_, at)| cx.wall.0.abs_diff(at.0) <= CHOICE_FRESH_MS) && !cx.work.term.is_inherited
}

/// Replaces a promoted replica that no client has written to, if the old master has meanwhile given more to another replica and
/// is gone now. A switch in flight is either committed before the new choice, or void.
pub(crate) fn confirm(cx: &mut Context<'_>, plan: &Plan, promotion: &mut Promotion) -> Flow {
    if !may_choose(plan) {
        return Ok(());
    }
    let replicas = || cx.group.replicas.keys();
    let is_untried = |f: &InstanceFacts| {
        f.snapshot.is_none() && matches!(f.class, EvidenceClass::Unknown | EvidenceClass::Alive)
    };
    if cx.now.ms_since(cx.node.started) < cx.with_slack(FIRST_REPORT_MS)
        && replicas().any(|other| cx.facts(other).is_none_or(is_untried))
    {
        return cx.wait(ASK_AGAIN_MS);
    }
    let (view, replica) = (cx.view(), &promotion.replica);
    let is_ahead = |other: &HostPort| {
        !plan.failed.contains(other)
            && cx.facts(other).is_some_and(|facts| facts.priority > 0)
            && trails(&view, replica, other)
    };
    let is_overtaken = !is_choice_fresh(cx, plan)
        && cx.facts(replica).and_then(InstanceFacts::role) == Some(ReportedRole::Master)
        && view.snapshot(&plan.old_address).is_none()
        && view
            .snapshot(replica)
            .is_some_and(|snapshot| !snapshot.is_written())
        && !view.are_rules_off()
        && replicas().any(is_ahead);
    if is_overtaken {
        replace(cx, plan, promotion)
    } else {
        Ok(())
    }
}

/// Whether the replica has restarted while others are unreachable, and the plan did not consider waiting for them. The next plan will.
fn needs_new_plan(cx: &Context<'_>, plan: &Plan, replica: &HostPort) -> bool {
    use RefusalReason::{Awaiting, NotAwaited};
    let is_awaited = |r: &Refusal| r.reason == NotAwaited || r.reason == Awaiting && r.replica == *replica;
    !plan.refused.iter().any(is_awaited)
        && !cx.view().is_recorded_process(replica)
        && cx
            .select(&plan.failed, cx.work.term.started)
            .refused
            .iter()
            .any(is_awaited)
}

/// Compares a replica that was not sent anything with the others again. The master may have given one of them more since the choice.
pub(super) fn reselect(cx: &mut Context<'_>, plan: &Plan, promotion: &mut Promotion) -> Flow {
    use RefusalReason::{Blank, ForeignLineage, ForeignMaster, NotAReplica, PriorityZero};
    let (replica, started) = (&promotion.replica, cx.work.term.started);
    if needs_new_plan(cx, plan, replica) {
        return Err(Stop::Abort(PlanOutcome::NoGoodReplica));
    }
    if is_choice_fresh(cx, plan) {
        return Ok(());
    }
    refresh_reports(cx)?;
    let selection = cx.select(&plan.failed, started);
    let refusal = selection.refusal_of(replica);
    if matches!(
        refusal,
        Some(Blank | ForeignLineage | ForeignMaster | NotAReplica | PriorityZero)
    ) {
        promotion.objection = Some(Objection::Unfit);
        return promotion.check(cx, plan).and(WAIT);
    }
    keep_or_replace(cx, plan, promotion, &selection)
}

/// Completes if the chosen replica stays chosen, given a new selection.
fn keep_or_replace(
    cx: &mut Context<'_>,
    plan: &Plan,
    promotion: &mut Promotion,
    selection: &Selection,
) -> Flow {
    use RefusalReason::{Awaiting, Disconnected, Down, StalePing, StaleReport};
    let (view, replica) = (cx.view(), &promotion.replica);
    let is_silent = matches!(
        selection.refusal_of(replica),
        Some(Disconnected | Down | StalePing | StaleReport)
    );
    // A slow replica that has just reported the most data is still the best.
    let is_better = |other: &HostPort| {
        is_silent && !is_late_and_ahead(&view, replica, other)
            || !view.are_rules_off()
                && view.snapshot(replica).is_some()
                && view.loss(replica, other) != Loss::None
    };
    let is_waiting_with_more = |r: &Refusal| r.reason == Awaiting && trails(&view, replica, &r.replica);
    // Without a known run ID, the promotion would apply to any process at that address, whatever its data.
    let is_unknown = is_silent && cx.work.candidates.run_id(replica).is_none() && !view.are_rules_off();
    match &selection.chosen {
        Some(best) if best != replica && is_better(best) => replace(cx, plan, promotion),
        None if selection.refused.iter().any(is_waiting_with_more) => {
            Err(Stop::Abort(PlanOutcome::NoGoodReplica))
        }
        _ if is_unknown || selection.awaits_report_for(replica, &view) => cx.wait(ASK_AGAIN_MS),
        _ => Ok(()),
    }
}
