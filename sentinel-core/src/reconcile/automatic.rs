//! An automatic failover: the master is objectively down.
//!
//! ```text
//! Selecting --Choose--> Promoting --Switch--> Reconfiguring --> Close
//!     |                   |   ^
//!     | no replica, or    |   | the master is down again
//!     | the master is     v   |
//!     | back           RollingBack
//!     v                   |
//!   Close <---------------'
//! ```
//!
//! The plan may be committed seconds after it was proposed. If the master has recovered by then, it stays the master.

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::NodeId;

use super::context::{Context, Flow, Input, LOOK_AGAIN_MS, Stop};
use super::steps::promote::{Comparison, Promotion};
use super::steps::reconfigure::Reconfiguration;
use super::steps::{rollback, select, switch};
use super::work::Origin;
use crate::decide::data::restart::{Verdict, verdict};
use crate::deadlines::ANSWERING_MS;
use crate::model::instance::InstanceFacts;
use crate::decide::quorum::{is_just_back, is_seen_serving, witness};
use crate::commit::{Phase, Plan, PlanOutcome};

#[derive(Debug, Default)]
pub(super) struct Automatic(State);

#[derive(Debug, Default)]
enum State {
    #[default]
    Selecting,
    Promoting(Box<Promotion>),
    RollingBack(Box<Promotion>, PlanOutcome),
    Reconfiguring(Reconfiguration),
}

impl Automatic {
    pub(super) fn step(&mut self, cx: &mut Context<'_>, plan: &Plan, input: Input<'_>) {
        match (&mut self.0, input) {
            (state, Input::Look) => *state = std::mem::take(state).follow(cx, plan).act(cx, plan),
            (State::Selecting, Input::Reply(_)) => {}
            (State::Promoting(promotion), Input::Reply(reply)) => promotion.take(cx, reply, false),
            (State::RollingBack(promotion, _), Input::Reply(reply)) => promotion.take(cx, reply, true),
            (State::Reconfiguring(reconfiguration), Input::Reply(reply)) => {
                reconfiguration.take(cx, plan, reply)
            }
        }
    }
}

impl State {
    /// The transitions that the log makes.
    fn follow(self, cx: &Context<'_>, plan: &Plan) -> Self {
        match (self, &plan.phase) {
            (Self::Selecting, Phase::Chosen { replica } | Phase::Switched { replica }) => {
                Self::Promoting(Box::new(Promotion::first(cx, replica))).follow(cx, plan)
            }
            (Self::Promoting(old) | Self::RollingBack(old, _), Phase::Chosen { replica })
                if old.replica != *replica =>
            {
                Self::Promoting(Box::new(Promotion::new(cx, replica)))
            }
            (Self::Promoting(promotion) | Self::RollingBack(promotion, _), Phase::Switched { .. }) => {
                Self::Reconfiguring(Reconfiguration::new(cx, promotion.loss, None))
            }
            (same, _) => same,
        }
    }

    fn act(self, cx: &mut Context<'_>, plan: &Plan) -> Self {
        let (mut promotion, mut rollback) = match self {
            Self::Selecting if has_recovered(cx, plan) => {
                cx.close(plan, PlanOutcome::MasterReturned);
                return self;
            }
            Self::Selecting => {
                match is_recovering(cx) {
                    true => cx.wake_in(LOOK_AGAIN_MS),
                    false => select::step(cx, plan),
                }
                return self;
            }
            Self::Promoting(promotion) => (promotion, None),
            Self::RollingBack(promotion, outcome) => (promotion, Some(outcome)),
            Self::Reconfiguring(mut reconfiguration) => {
                reconfiguration.step(cx, plan);
                return Self::Reconfiguring(reconfiguration);
            }
        };
        let has_recovered = has_recovered(cx, plan);
        if !has_recovered
            && rollback
                .take_if(|outcome| *outcome == PlanOutcome::MasterReturned)
                .is_some()
        {
            promotion.restart(cx);
        }
        let flow = keep_master(cx, plan, &promotion, has_recovered).and_then(|()| {
            promotion.observe(cx, plan, true);
            match &rollback {
                // A promotion that succeeds late is kept, unless the master is back.
                Some(outcome) if !promotion.is_promoted() || *outcome == PlanOutcome::MasterReturned => {
                    Err(Stop::Abort(outcome.clone()))
                }
                _ => promote(cx, plan, &mut promotion),
            }
        });
        if let Err(Stop::Abort(outcome)) = flow {
            rollback = rollback::step(cx, plan, &mut promotion, None, outcome);
        }
        match rollback {
            Some(outcome) => Self::RollingBack(promotion, outcome),
            None => Self::Promoting(promotion),
        }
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

/// Ends the plan for a master that has recovered, and waits for one that is recovering.
fn keep_master(cx: &mut Context<'_>, plan: &Plan, promotion: &Promotion, has_recovered: bool) -> Flow {
    match (has_recovered, may_be_promoted(cx, promotion)) {
        (false, Some(false)) if is_recovering(cx) => cx.wait(LOOK_AGAIN_MS),
        (true, None) => cx.wait(LOOK_AGAIN_MS),
        (true, Some(false)) if plan.executor_generation <= 1 => {
            cx.close(plan, PlanOutcome::MasterReturned);
            Err(Stop::Wait)
        }
        // Until the switch is proposed, clients write only to the old master, so a promotion can be undone.
        (true, _) if !promotion.is_switch_proposed && still_serves(cx, plan) => {
            Err(Stop::Abort(PlanOutcome::MasterReturned))
        }
        _ => Ok(()),
    }
}

/// `None` until the replica has reported its role to a leader that inherited the plan.
fn may_be_promoted(cx: &Context<'_>, promotion: &Promotion) -> Option<bool> {
    let tenure = &cx.work.tenure;
    if tenure.has_sent || promotion.is_promoted() {
        return Some(true);
    }
    if tenure.origin == Origin::Own {
        return Some(false);
    }
    // A predecessor's command would have been executed by then.
    let report = cx.facts(&promotion.replica)?.report.as_ref();
    Some(report.filter(|report| report.at > tenure.started)?.role == ReportedRole::Master)
}

/// Whether the old master serves, in the process that the log has recorded.
fn still_serves(cx: &Context<'_>, plan: &Plan) -> bool {
    let serves =
        |f: &InstanceFacts| f.is_reachable(cx.now, ANSWERING_MS) && f.role() == Some(ReportedRole::Master);
    cx.facts(&plan.old_address).is_some_and(serves) && cx.view().is_recorded_process(&plan.old_address)
}

/// Whether some sentinel has just heard the master again, and the others are about to.
fn is_recovering(cx: &Context<'_>) -> bool {
    is_just_back(cx.group, cx.soft, cx.now)
        && matches!(verdict(&cx.view()), None | Some(Verdict::Keep | Verdict::Wait))
}

/// A sentinel that heard the master all along was outvoted. It defers to the others, unless a replica is linked to the master.
fn has_recovered(cx: &Context<'_>, plan: &Plan) -> bool {
    // The sentinel that opened the plan may not have reached this replica.
    if witness(cx.group, cx.soft, cx.now).is_some() {
        return true;
    }
    let saw = |is: fn(EvidenceClass) -> bool| plan.evidence.iter().any(|evidence| is(evidence.class));
    // The others' opinions may not have reached this node, but the plan says what they saw.
    let others_are_cut_off = (cx.soft.opinions.values().any(|(opinion, _)| opinion.down) || saw(is_down))
        && is_seen_serving(cx.group, cx.soft, cx.now)
        && !saw(|class| matches!(class, EvidenceClass::Foreign | EvidenceClass::WrongRole));
    // It restarted with less data, and the log has accepted it since.
    let is_accepted = || {
        saw(|class| class == EvidenceClass::Foreign)
            && !cx.view().is_classic()
            && cx.view().is_recorded_process(&plan.old_address)
    };
    // A fenced master counts too: it is made writable when the plan has ended.
    let is_well = cx.facts(&plan.old_address).is_some_and(|master| {
        let report = master
            .report
            .as_ref()
            .filter(|report| report.at >= master.class_since);
        master.connected
            && master.class == EvidenceClass::Alive
            && master.silent_since.is_none()
            && master.sdown_since.is_none()
            && report.is_some_and(|report| report.role == ReportedRole::Master || master.follows_itself())
    });
    is_well
        && (others_are_cut_off || is_heard_again(cx, plan) || is_accepted())
        && rollback::may_stay_master(cx, plan)
}

/// Whether this node was among those that lost the master, or all of those hear it now.
fn is_heard_again(cx: &Context<'_>, plan: &Plan) -> bool {
    let members = &cx.node.state.members;
    let had_lost = |node: &NodeId| {
        let myid = members.get(node).map(|member| &member.myid);
        plan.evidence
            .iter()
            .any(|e| Some(&e.observer) == myid && is_down(e.class))
    };
    let hears = |node: &NodeId| {
        cx.soft
            .opinions
            .get(node)
            .is_some_and(|(opinion, _)| !opinion.down && opinion.address == plan.old_address)
    };
    let mut lost = members.keys().filter(|node| had_lost(node)).peekable();
    had_lost(&cx.node.me) || lost.peek().is_some() && lost.all(hears)
}

fn is_down(class: EvidenceClass) -> bool {
    !matches!(class, EvidenceClass::Alive | EvidenceClass::Loading)
}
