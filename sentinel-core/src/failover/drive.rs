//! The executor's work up to the switch: choose, revoke, promote, confirm.

use sentinel_proto::event::{Event, EventName, InstanceRef};
use sentinel_proto::info::ReportedRole;
use sentinel_proto::role::RoleReport;
use sentinel_proto::types::{HostPort, WallTime};

use super::inquire::{answers_within_ms, may_choose};
use super::park::skip_revocation;
use super::reselection::is_usurped;
use super::revoke::renewed;
use crate::data::gate::RoleChange;
use crate::data::selection::Selection;
use crate::data::unrelated::is_unrelated;
use crate::deadlines::silence_ms;
use crate::groups::execution::{Handover, Order, Promoting, Revoke, Scene, wake_at};
use crate::groups::{GroupSoft, GroupsCore, GroupsEffect};
use crate::instance::InstanceFacts;
use crate::operation::{Operation, OperationResult, PERMITS_LAST_MS};
use crate::replicated::{Command, Conclusion, Phase, Plan, PlanCause, PlanOutcome, RefusalReason};
use crate::time::MonoTime;

/// No eligible replica for this long ends the attempt.
const NO_REPLICA_PATIENCE_MS: u64 = 1_000;
/// How often to look again while waiting for reports, in milliseconds.
const LOOK_AGAIN_MS: u64 = 25;
/// A chosen replica that cannot be reached is given up after this long, if there is another.
const GIVE_UP_REPLICA_MS: u64 = 500;
/// A promotion that could not be sent for so long is considered anew.
const ORDER_STANDS_MS: u64 = 500;
/// Who answers again says within this time what it is.
const UNREAD_PATIENCE_MS: u64 = 2_500;
/// Offsets are compared this often while writes are paused.
pub(super) const OFFSET_POLL_MS: u64 = 3;

impl GroupsCore {
    /// One look at an open plan that this node executes.
    pub(super) fn drive(&mut self, scene: &Scene<'_>, plan: &Plan, effects: &mut Vec<GroupsEffect>) {
        let is_before = matches!(plan.phase, Phase::Opened | Phase::Chosen { .. });
        let tenure = self.groups.get(scene.name).and_then(|soft| soft.work.tenure());
        if let Some(outcome) = tenure
            .and_then(|tenure| tenure.closing.clone())
            .filter(|_| is_before)
        {
            self.propose(scene, close(scene, plan, outcome, None), effects);
            return;
        }
        if let Some(ledger) = scene.group.ledger.as_deref().filter(|_| is_before) {
            self.drive_sync(scene, plan, ledger, effects);
            return;
        }
        if is_before && self.leave_it(scene, plan, effects) {
            return;
        }
        match &plan.phase {
            Phase::Opened => self.choose(scene, plan, None, effects),
            Phase::Chosen { replica } => self.promote(scene, plan, replica, effects),
            Phase::Switched { .. } => {
                self.reconfigure(scene, plan, effects);
                self.maintain_ledger(scene, effects);
            }
        }
    }

    /// Proposes the best replica; `failed` is the one that could not be promoted.
    pub(super) fn choose(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        failed: Option<&HostPort>,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        let Some(started) = soft.work.tenure().map(|tenure| tenure.started) else {
            return;
        };
        // Another one is chosen in the middle of a failover: there is no time to ask again, and it is asked before its order.
        if failed.is_none() && !self.ask_afresh(scene, effects) {
            return;
        }
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        let failures: Vec<HostPort> = plan.failed.iter().chain(failed).cloned().collect();
        let mut selection = scene.choose(soft, &failures, started);
        note_untold(&mut selection, soft, plan, failed);
        let waited = scene.now.ms_since(started);
        let incomplete = selection
            .refused
            .iter()
            .any(|r| r.reason == RefusalReason::StaleReport);
        let patience_ms = match soft.has_slow_candidate(scene.group, &selection, scene.now) {
            true => silence_ms(scene.group.options.down_after_ms),
            false => NO_REPLICA_PATIENCE_MS,
        };
        if incomplete && waited < answers_within_ms(soft)
            || selection.chosen.is_none() && waited < scene.allow(patience_ms)
            || selection.is_early(&scene.view(soft))
        {
            return wake_at(soft, scene.now.plus(LOOK_AGAIN_MS));
        }
        if let Some(replica) = &selection.chosen {
            soft.foresee(replica, plan.failover_epoch);
        }
        let command = match soft.for_the_plan(scene.group, selection) {
            Some((replica, refused)) => Command::Choose {
                master: scene.name.clone(),
                failover_epoch: plan.failover_epoch,
                executor_generation: plan.executor_generation,
                replica,
                failed: failed.cloned(),
                refused,
                at: scene.wall,
            },
            None => close(scene, plan, PlanOutcome::NoGoodReplica, None),
        };
        self.propose(scene, command, effects);
    }

    fn promote(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        replica: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        skip_revocation(soft, scene, plan, replica);
        let facts = soft.instances.get(replica);
        let is_usurped = may_choose(plan) && is_usurped(soft, scene, replica);
        let facts = facts.filter(|facts| !is_usurped && !soft.work.may_be_other(plan, facts));
        let old = soft.instances.get(&plan.old_address);
        let old_says_master = old.is_some_and(|old| old.role() == Some(ReportedRole::Master));
        let Some(attempt) = soft.work.promoting_mut() else {
            return;
        };
        notice_promotion(attempt, facts, scene);
        if is_usurped && attempt.target.promoted_at.is_none() {
            (attempt.target.is_unfit, attempt.target.is_unresolved) = (true, false);
        }
        let revokes = plan.cause.revokes();
        let promoted = attempt.target.promoted_at.is_some();
        // A master that was gone in the middle of its hand-over may answer again before the switch is committed.
        let is_back =
            attempt.handover == Handover::Over && (old_says_master || attempt.old.revoke != Revoke::Idle);
        // Who replaces a master that came back with less is not taken back for it.
        let may_go_back = |outcome: &PlanOutcome| {
            !promoted || plan.cause.is_requested() || *outcome == PlanOutcome::MasterReturned
        };
        if let Some(outcome) = attempt.way_back.clone().filter(may_go_back) {
            return self.go_back(scene, plan, replica, &outcome, effects);
        }
        if self.awaits_first_words(scene, plan) || self.is_overtaken(scene, plan, replica, effects) {
            return;
        }
        if promoted {
            if self.release_promoted(scene, replica, effects) {
                return;
            }
            if (revokes || is_back) && self.revoke(scene, plan, replica, effects) {
                return;
            }
            return self.switch(scene, plan, replica, effects);
        }
        if plan.cause == PlanCause::Coordinated && self.hand_over(scene, plan, replica, effects) {
            return;
        }
        let attempt = self.promoting(scene.name);
        if attempt.is_some_and(|a| a.target.promoted_at.is_some()) {
            return self.switch(scene, plan, replica, effects);
        }
        if self.give_up(scene, plan, replica, effects) {
            return;
        }
        if revokes && self.revoke(scene, plan, replica, effects) {
            return;
        }
        if self.resolve(scene, replica, effects) || self.look_again(scene, plan, replica, effects) {
            return;
        }
        self.send_promotion(scene, plan, replica, effects);
    }

    /// Ends the attempt, chooses another replica, or waits for a moment: then there is nothing else to be done now.
    pub(super) fn give_up(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        replica: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return true;
        };
        // It says that it is a master: whether as the process that was chosen, it says in a moment.
        let facts = soft.instances.get(replica);
        if facts.is_some_and(|f| !f.is_shown && f.connected && f.role() == Some(ReportedRole::Master))
            && facts.is_some_and(|f| scene.now.ms_since(f.class_since) < scene.allow(UNREAD_PATIENCE_MS))
        {
            wake_at(soft, scene.now.plus(LOOK_AGAIN_MS));
            return true;
        }
        let alternative = may_choose(plan) && has_alternative(soft, scene, plan, replica);
        let is_foreign = is_unrelated(&scene.view(soft), replica);
        let is_master = facts.is_some_and(|f| f.role() == Some(ReportedRole::Master));
        let Some(attempt) = soft.work.promoting_mut() else {
            return true;
        };
        // Another process took its place before it was promoted. A master may be the chosen one, under the id of its promotion.
        attempt.target.is_unfit |= is_foreign && may_choose(plan) && (!is_master || attempt.is_open());
        let failing_for = attempt
            .backoff
            .first_failure
            .map_or(0, |since| scene.now.ms_since(since));
        if (attempt.target.is_unfit || failing_for >= GIVE_UP_REPLICA_MS) && alternative {
            self.choose(scene, plan, Some(replica), effects);
            return true;
        }
        let too_late = scene.now.ms_since(attempt.tenure.started) > scene.group.options.failover_timeout_ms;
        // Clients of a master that can be reached are not kept waiting for one that does not want to.
        let hopeless = plan.cause.revokes() && attempt.target.is_refused;
        if attempt.target.is_unfit || hopeless || too_late {
            let outcome = match attempt.target.is_unfit {
                true => PlanOutcome::NoGoodReplica,
                false => PlanOutcome::ReplicaTimeout,
            };
            attempt.way_back = Some(outcome.clone());
            self.go_back(scene, plan, replica, &outcome, effects);
            return true;
        }
        if let Some(not_before) = attempt.backoff.not_before.filter(|t| *t > scene.now) {
            wake_at(soft, not_before);
            return true;
        }
        self.cut_former_executor(scene, plan, replica, effects)
    }

    fn send_promotion(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        replica: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let Some(soft) = self.groups.get(scene.name) else {
            return;
        };
        if soft.work.promoting().is_some_and(|a| a.target.other_proposed) {
            // A new generation makes that proposal void, unless it is committed before.
            self.propose(scene, renewed(scene, plan), effects);
            return;
        }
        let chosen = soft.work.chosen_shows(replica).cloned();
        let not_after = soft
            .work
            .promoting()
            .and_then(|attempt| attempt.may_order_until(scene));
        // A replica that stands still takes the order when it wakes: the others may hold more by then.
        let not_after =
            not_after.or_else(|| may_choose(plan).then(|| scene.now.plus(scene.allow(ORDER_STANDS_MS))));
        let is_rehearsed = |a: &Promoting| a.target.is_rehearsed && a.is_compared_with(replica);
        let is_rehearsed = soft.work.promoting().is_some_and(is_rehearsed);
        let change = RoleChange::Promote {
            chosen: chosen.as_ref(),
            is_rehearsed,
        };
        if self.change_role(scene, replica, change, not_after, effects) {
            if let Some(attempt) = self.promoting_mut(scene.name) {
                attempt.promotion_sent();
            }
            self.announce_waiting(scene, replica, effects);
        }
    }

    /// `+failover-state-wait-promotion`, once an attempt.
    pub(super) fn announce_waiting(
        &mut self,
        scene: &Scene<'_>,
        replica: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let Some(attempt) = self.promoting_mut(scene.name) else {
            return;
        };
        if !attempt.waiting_announced {
            attempt.waiting_announced = true;
            let instance = InstanceRef::replica(replica, scene.name, &scene.group.address);
            let event = Event::about(EventName::FailoverStateWaitPromotion, &instance);
            effects.push(GroupsEffect::Event(event));
        }
    }

    /// A new executor first closes its predecessor's connections on what it touches, and this node its own former ones
    /// where an order was not answered: nothing may arrive late. Returns whether to wait.
    pub(super) fn cut_former_executor(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        instance: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let Some(tenure) = self.groups.get(scene.name).and_then(|soft| soft.work.tenure()) else {
            return false;
        };
        if tenure.recut.contains(instance) {
            if let Some(of) = self.state.members.get(&self.me).map(|m| m.myid.clone()) {
                self.execute(scene, instance, Operation::CutConnections { of }, effects);
                return true;
            }
        }
        let Some(former) = plan.previous_executor.filter(|former| *former != self.me) else {
            return false;
        };
        let Some(of) = self.state.members.get(&former).map(|m| m.myid.clone()) else {
            return false;
        };
        if tenure.cut.contains(instance) {
            return false;
        }
        // What it was permitted before it was replaced may be on its way: then it would come behind this.
        let from = tenure.started.plus(PERMITS_LAST_MS);
        if let Some(soft) = self.groups.get_mut(scene.name).filter(|_| scene.now < from) {
            wake_at(soft, from);
            return true;
        }
        self.execute(scene, instance, Operation::CutConnections { of }, effects);
        true
    }
}

pub(super) fn conclude(scene: &Scene<'_>, plan: &Plan, conclusion: Conclusion) -> Command {
    Command::Conclude {
        master: scene.name.clone(),
        failover_epoch: plan.failover_epoch,
        executor_generation: plan.executor_generation,
        conclusion,
        at: scene.wall,
    }
}

pub(super) fn close(
    scene: &Scene<'_>,
    plan: &Plan,
    outcome: PlanOutcome,
    loss_bound_bytes: Option<u64>,
) -> Command {
    let conclusion = Conclusion::Close {
        outcome,
        loss_bound_bytes,
    };
    conclude(scene, plan, conclusion)
}

/// A replica that was given up before it got any order cannot become a master late: if it is one, somebody made it one by hand.
fn note_untold(selection: &mut Selection, soft: &GroupSoft, plan: &Plan, failed: Option<&HostPort>) {
    let is_own = plan.executor_generation <= 1 && soft.work.plan_proposed == Some(plan.failover_epoch);
    let is_untouched = |a: &Promoting| !a.waiting_announced && !a.target.is_unfit;
    let untold = failed.filter(|_| is_own && soft.work.promoting().is_some_and(is_untouched));
    for refusal in &mut selection.refused {
        let was_untold = plan.failed.contains(&refusal.replica) && !plan.may_have_ordered(&refusal.replica);
        if refusal.reason == RefusalReason::PromotionFailed
            && (was_untold || untold == Some(&refusal.replica))
        {
            refusal.reason = RefusalReason::RankedLower;
        }
    }
}

fn has_alternative(soft: &GroupSoft, scene: &Scene<'_>, plan: &Plan, replica: &HostPort) -> bool {
    let since = soft.work.tenure().map_or(scene.now, |tenure| tenure.started);
    let failed: Vec<HostPort> = plan.failed.iter().chain([replica]).cloned().collect();
    scene.choose(soft, &failed, since).chosen.is_some()
}

/// A successor finds the replica promoted already: the probe that this node itself made since then says so.
fn notice_promotion(attempt: &mut Promoting, facts: Option<&InstanceFacts>, scene: &Scene<'_>) {
    let since = attempt.target.since;
    let is_handed = matches!(attempt.handover, Handover::Handed { .. } | Handover::Over);
    if attempt.is_coordinated && !is_handed {
        // Nobody has promoted it as long as the master does not say that it is none any more: it was made one by hand.
        return;
    }
    let report = facts.filter(|f| f.connected).and_then(|f| f.report.as_ref());
    if attempt.target.promoted_at.is_none()
        && report.is_some_and(|r| r.role == ReportedRole::Master && r.at > since)
    {
        attempt.target.promoted_at = Some(scene.wall);
    }
}

/// Takes the result of an operation before the switch. Returns whether it confirmed the promotion.
pub(super) fn advance(
    soft: &mut GroupSoft,
    instance: &HostPort,
    order: &Order,
    result: &OperationResult,
    now: MonoTime,
    wall: WallTime,
) -> bool {
    let Some(attempt) = soft.work.promoting_mut() else {
        return false;
    };
    let what = &order.what;
    if attempt.is_coordinated {
        let by_replica = order.guard.plan.as_ref().and_then(|plan| plan.replica.as_ref()) == Some(instance);
        if let Some(promoted) = super::handed::advance(attempt, by_replica, what, result, now, wall) {
            return promoted;
        }
    }
    let replica = order.guard.plan.as_ref().and_then(|plan| plan.replica.as_ref());
    let is_order = !what.is_read() && !matches!(what, Operation::CutConnections { .. });
    if is_order && matches!(result, OperationResult::Unanswered(_)) {
        attempt.tenure.recut.insert(instance.clone());
    }
    super::revoked::advance(attempt, replica, (what, result), (order.sent, now), wall);
    match (what, result) {
        (_, OperationResult::Denied(_)) => attempt.backoff.retry(now),
        (
            Operation::CutConnections { .. },
            OperationResult::Unreachable(_) | OperationResult::Unanswered(_),
        ) => attempt.backoff.fail(now),
        (
            Operation::PauseWrites { .. } | Operation::ResumeWrites,
            OperationResult::Unreachable(_) | OperationResult::Unanswered(_),
        ) => attempt.backoff.retry(now),
        (Operation::Promote { .. }, result) => return attempt.promotion_ended(result, now, wall),
        // Who does not say whether it was promoted is no better than who cannot be told to be.
        (Operation::ReadRole, OperationResult::Unreachable(_) | OperationResult::Unanswered(_))
            if attempt.target.is_unresolved =>
        {
            attempt.backoff.fail(now);
        }
        _ => {}
    }
    false
}

impl Promoting {
    /// From here on it may be done at any time, until the answer is here.
    fn promotion_sent(&mut self) {
        self.target.before_promotion = self.target.is_unresolved;
        self.target.is_unresolved = true;
    }

    /// Takes the answer. Returns whether it confirmed the promotion.
    fn promotion_ended(&mut self, result: &OperationResult, now: MonoTime, wall: WallTime) -> bool {
        // An answer says how it is now: what was sent before has been done, or was lost, unless nothing was asked.
        let resolved = match result {
            OperationResult::Done { .. } | OperationResult::Refused(_) | OperationResult::Unfit(_) => false,
            OperationResult::Unreachable(_) | OperationResult::Denied(_) => self.target.before_promotion,
            OperationResult::Unanswered(_) => true,
        };
        self.target.is_unresolved = resolved;
        match result {
            OperationResult::Done {
                role: Some(RoleReport::Master { .. }),
                report,
            } => {
                self.target.promoted_at = Some(wall);
                self.target.promoted_shows.clone_from(report);
                return true;
            }
            OperationResult::Denied(_) => {}
            OperationResult::Refused(_) => {
                // The server will not change its mind: give it up for another candidate at once.
                self.target.is_refused = true;
                self.backoff.first_failure = Some(MonoTime(now.0.saturating_sub(GIVE_UP_REPLICA_MS)));
                self.backoff.retry(now);
            }
            OperationResult::Unfit(_) => {
                self.target.is_unfit = true;
                self.backoff.first_failure = self.backoff.first_failure.or(Some(now));
            }
            _ => self.backoff.fail(now),
        }
        false
    }
}

pub(super) fn offset_of(
    role: Option<&RoleReport>,
    report: Option<&sentinel_proto::info::InstanceReport>,
) -> Option<u64> {
    let offset = match role {
        Some(RoleReport::Replica { offset, .. }) => Some(*offset),
        _ => report.and_then(|r| r.slave_repl_offset.or(r.master_repl_offset)),
    };
    offset.and_then(|o| u64::try_from(o).ok())
}
