//! Runs an automatic failover, which replaces a master that is objectively down.
//!
//! The plan (the log's record of the failover) may be committed seconds after it was proposed. If the master has recovered by then,
//! it stays the master. If it restarts during the plan, no other replica is tried. A promotion that was already sent is undone only
//! if that master is known to have all that the replica has.

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::NodeId;

use super::context::{Context, Flow, REEVALUATE_MS, Reply, Stop};
use super::procedure::Strategy;
use super::steps::promote::{Comparison, Promotion};
use super::steps::{rollback, select, switch};
use super::work::Origin;
use crate::commit::{Plan, PlanOutcome};
use crate::deadlines::ANSWERING_MS;
use crate::decide::data::restart::{Verdict, has_all_of, verdict};
use crate::decide::quorum::{is_seen_serving, just_recovered, receiving_replica};
use crate::model::instance::InstanceFacts;

#[derive(Debug)]
pub(super) struct Automatic {
    promotion: Promotion,
}

impl Strategy for Automatic {
    fn select(cx: &mut Context<'_>, plan: &Plan) {
        if has_recovered(cx, plan) {
            cx.close(plan, PlanOutcome::MasterReturned);
        } else if is_recovering(cx) {
            cx.wake_in(REEVALUATE_MS);
        } else {
            select::step(cx, plan);
        }
    }

    fn start(_: &Context<'_>, promotion: Promotion) -> Self {
        Self { promotion }
    }

    fn promotion(&mut self) -> &mut Promotion {
        &mut self.promotion
    }

    fn take(
        &mut self,
        cx: &mut Context<'_>,
        reply: &Reply<'_>,
        rollback: Option<PlanOutcome>,
    ) -> Option<PlanOutcome> {
        self.promotion.on_reply(cx, reply, rollback.is_some());
        rollback
    }

    fn act(
        &mut self,
        cx: &mut Context<'_>,
        plan: &Plan,
        mut rollback: Option<PlanOutcome>,
    ) -> Option<PlanOutcome> {
        let promotion = &mut self.promotion;
        // A master that loads its data is judged afterwards, with no plan open.
        let has_recovered =
            has_recovered(cx, plan) || is_substitute_due(cx, plan, promotion) && is_loading(cx, plan);
        if !has_recovered
            && rollback
                .take_if(|outcome| *outcome == PlanOutcome::MasterReturned)
                .is_some()
        {
            promotion.restart(cx);
        }
        let flow = keep_master(cx, plan, promotion, has_recovered).and_then(|()| {
            promotion.observe(cx, plan);
            match &rollback {
                // A promotion that succeeds late is kept, unless the master is back with all its data.
                Some(outcome)
                    if !promotion.is_promoted()
                        || *outcome == PlanOutcome::MasterReturned
                            && (!cx.view().has_restarted(&plan.old_address)
                                || has_all_of(&cx.view(), &promotion.replica)) =>
                {
                    Err(Stop::Abort(outcome.clone()))
                }
                _ => promote(cx, plan, promotion),
            }
        });
        if let Err(Stop::Abort(outcome)) = flow {
            rollback = rollback::step(cx, plan, promotion, None, outcome);
        }
        rollback
    }
}

fn promote(cx: &mut Context<'_>, plan: &Plan, promotion: &mut Promotion) -> Flow {
    select::confirm(cx, plan, promotion)?;
    if promotion.is_promoted() {
        promotion.estimate_loss(cx, plan);
        return switch::step(cx, plan, promotion, None);
    }
    promotion.check(cx, plan)?;
    promotion.send(cx, plan, Comparison::default())
}

/// The old master during the plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Master {
    Down,
    /// See [`is_recovering`].
    Recovering,
    /// It is recovering, as another process that has all of the chosen replica's data.
    Returning,
    /// It has recovered, but does not answer this sentinel as a master.
    Unconfirmed,
    /// It has recovered and serves, as another process that may lack some of the chosen replica's data.
    Restarted,
    /// It serves again, as the recorded process or with all of that data.
    Serving,
}

impl Master {
    fn of(cx: &Context<'_>, plan: &Plan, promotion: &Promotion, has_recovered: bool) -> Self {
        let has_all = || has_all_of(&cx.view(), &promotion.replica);
        match has_recovered {
            false if is_recovering(cx) && has_all() => Self::Returning,
            false if is_recovering(cx) => Self::Recovering,
            false => Self::Down,
            true if !serves(cx, plan) => Self::Unconfirmed,
            true if cx.view().is_recorded_process(&plan.old_address) => Self::Serving,
            true if has_all() => Self::Serving,
            true => Self::Restarted,
        }
    }
}

/// How far the promotion of the chosen replica has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Replica {
    /// See [`is_substitute_due`].
    Substitute,
    /// No leader has sent a promotion.
    NeverSent,
    /// It is a replica, but a previous leader's promotion may still arrive.
    NotArrived,
    /// It has not reported its role since this leader inherited the plan.
    Unreported,
    /// It may be a master, but clients still write only to the old one.
    PerhapsPromoted,
    /// Its switch may be committed at any time.
    Switching,
}

impl Replica {
    fn of(cx: &Context<'_>, plan: &Plan, promotion: &Promotion) -> Self {
        if is_substitute_due(cx, plan, promotion) {
            return Self::Substitute;
        }
        let term = &cx.work.term;
        let role = if term.has_sent() || promotion.is_promoted() {
            Some(ReportedRole::Master)
        } else if term.origin == Origin::Own {
            Some(ReportedRole::Replica)
        } else {
            // A predecessor's command would have been executed by then.
            let report = cx
                .facts(&promotion.replica)
                .and_then(|facts| facts.report.as_ref());
            report
                .filter(|report| report.at > term.started)
                .map(|report| report.role)
        };
        match role {
            None => Self::Unreported,
            Some(ReportedRole::Replica) if plan.leader_generation <= 1 => Self::NeverSent,
            Some(ReportedRole::Replica) => Self::NotArrived,
            Some(ReportedRole::Master) if promotion.is_switch_proposed => Self::Switching,
            Some(ReportedRole::Master) => Self::PerhapsPromoted,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    Promote,
    Wait,
    /// Keep the master. There is nothing to undo.
    Close,
    /// Keep the master, and cancel or undo the promotion.
    RollBack,
}

fn next(master: Master, replica: Replica) -> Next {
    use {Master::*, Replica::*};
    match (master, replica) {
        (Down, _) | (Recovering, Unreported | PerhapsPromoted | Switching) => Next::Promote,
        (Recovering, Substitute | NeverSent | NotArrived) => Next::Wait,
        (Returning, Switching) => Next::Promote,
        (Returning, _) => Next::Wait,
        (Unconfirmed | Restarted | Serving, Unreported) => Next::Wait,
        (Unconfirmed | Restarted | Serving, NeverSent) => Next::Close,
        (Unconfirmed | Restarted | Serving, Substitute)
        | (Restarted | Serving, NotArrived)
        | (Serving, PerhapsPromoted) => Next::RollBack,
        (Unconfirmed, NotArrived | PerhapsPromoted | Switching)
        | (Restarted, PerhapsPromoted | Switching)
        | (Serving, Switching) => Next::Promote,
    }
}

/// Ends the plan for a master that has recovered, and waits for one that is recovering.
fn keep_master(cx: &mut Context<'_>, plan: &Plan, promotion: &Promotion, has_recovered: bool) -> Flow {
    match next(
        Master::of(cx, plan, promotion, has_recovered),
        Replica::of(cx, plan, promotion),
    ) {
        Next::Promote => Ok(()),
        Next::Wait => cx.wait(REEVALUATE_MS),
        Next::Close => {
            cx.close(plan, PlanOutcome::MasterReturned);
            Err(Stop::Wait)
        }
        Next::RollBack => Err(Stop::Abort(PlanOutcome::MasterReturned)),
    }
}

/// Whether the next promotion would go to a replica other than the first choice. That can be replaced without having failed, and
/// the master can return while the new choice is being committed.
fn is_substitute_due(cx: &Context<'_>, plan: &Plan, promotion: &Promotion) -> bool {
    promotion.has_failed(cx) || !plan.failed.is_empty() && promotion.is_untouched(cx)
}

/// Whether the old master answers as a master.
fn serves(cx: &Context<'_>, plan: &Plan) -> bool {
    cx.facts(&plan.old_address)
        .is_some_and(|f| f.is_reachable(cx.now, ANSWERING_MS) && f.role() == Some(ReportedRole::Master))
}

fn is_loading(cx: &Context<'_>, plan: &Plan) -> bool {
    cx.facts(&plan.old_address)
        .is_some_and(|facts| facts.connected && facts.class == EvidenceClass::Loading)
}

/// Whether the master is about to be judged, or some sentinel has just reached it again, so that the others are about to.
fn is_recovering(cx: &Context<'_>) -> bool {
    match verdict(&cx.view()) {
        Some(Verdict::Wait) => true,
        None | Some(Verdict::Keep) => just_recovered(cx.group, cx.observations, cx.now),
        Some(_) => false,
    }
}

/// Whether the old master should stay. A reply to this node is not enough, because this node may have been outvoted. The fault
/// that the other sentinels saw must have ended too.
fn has_recovered(cx: &Context<'_>, plan: &Plan) -> bool {
    // A replica may still be receiving from the master. The sentinel that opened the plan may not have reached that replica.
    let feeds_a_replica = receiving_replica(cx.group, cx.observations, cx.now).is_some();
    let is_reason_gone =
        || others_are_cut_off(cx, plan) || is_heard_again(cx, plan) || is_restart_accepted(cx, plan);
    feeds_a_replica
        || cx.facts(&plan.old_address).is_some_and(is_healthy_master)
            && is_reason_gone()
            && rollback::may_stay_master(cx, plan)
}

/// A parked master counts too, because it is made writable when the plan has ended.
fn is_healthy_master(master: &InstanceFacts) -> bool {
    let report = master
        .report
        .as_ref()
        .filter(|report| report.at >= master.class_since);
    master.connected
        && master.class == EvidenceClass::Alive
        && master.silent_since.is_none()
        && master.sdown_since.is_none()
        && report.is_some_and(|report| report.role == ReportedRole::Master || master.follows_itself())
}

/// Whether the master serves its replicas, and the other sentinels merely cannot reach it.
fn others_are_cut_off(cx: &Context<'_>, plan: &Plan) -> bool {
    // Their opinions may not have reached this node, but the plan records what they saw.
    (cx.observations.opinions.values().any(|(opinion, _)| opinion.down) || has_evidence(plan, is_down))
        && is_seen_serving(cx.group, cx.observations, cx.now)
        && !has_evidence(plan, |class| {
            matches!(class, EvidenceClass::Foreign | EvidenceClass::WrongRole)
        })
}

/// Whether the master restarted with less data, and the log has accepted the new process since.
fn is_restart_accepted(cx: &Context<'_>, plan: &Plan) -> bool {
    has_evidence(plan, |class| class == EvidenceClass::Foreign)
        && !cx.view().are_rules_off()
        && cx.view().is_recorded_process(&plan.old_address)
}

fn has_evidence(plan: &Plan, is: fn(EvidenceClass) -> bool) -> bool {
    plan.evidence.iter().any(|evidence| is(evidence.class))
}

/// Whether this node was among those that reported the master down, or all of those that are still connected can reach it again.
fn is_heard_again(cx: &Context<'_>, plan: &Plan) -> bool {
    let members = &cx.node.state.members;
    let had_lost = |node: &NodeId| {
        let myid = members.get(node).map(|member| &member.myid);
        plan.evidence
            .iter()
            .any(|e| Some(&e.observer) == myid && is_down(e.class))
    };
    let hears = |node: &NodeId| {
        cx.observations
            .opinions
            .get(node)
            .is_some_and(|(opinion, _)| !opinion.down && opinion.address == plan.old_address)
    };
    let mut lost = members.keys().filter(|node| had_lost(node)).peekable();
    had_lost(&cx.node.me)
        || lost.peek().is_some() && lost.all(|node| hears(node) || !cx.node.connected.contains(node))
}

fn is_down(class: EvidenceClass) -> bool {
    !matches!(class, EvidenceClass::Alive | EvidenceClass::Loading)
}

#[cfg(test)]
mod tests {
    use super::{Master::*, Next::*, Replica::*, next};

    #[test]
    fn a_returning_master_stays_unless_the_promotion_has_gone_too_far() {
        let replicas = [
            Substitute,
            NeverSent,
            NotArrived,
            Unreported,
            PerhapsPromoted,
            Switching,
        ];
        for (master, expected) in [
            (Down, [Promote, Promote, Promote, Promote, Promote, Promote]),
            (Recovering, [Wait, Wait, Wait, Promote, Promote, Promote]),
            (Returning, [Wait, Wait, Wait, Wait, Wait, Promote]),
            (Unconfirmed, [RollBack, Close, Promote, Wait, Promote, Promote]),
            (Restarted, [RollBack, Close, RollBack, Wait, Promote, Promote]),
            (Serving, [RollBack, Close, RollBack, Wait, RollBack, Promote]),
        ] {
            assert_eq!(
                replicas.map(|replica| next(master, replica)),
                expected,
                "{master:?}"
            );
        }
    }
}
