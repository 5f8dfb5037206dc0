//! Converts plans, the records of failovers in the replicated state, to the JSON types of the admin API.

use sentinel_core::commit::{ClosedPlan, Phase, Plan, PlanCause, State};

use super::model;

pub(super) fn plan(plan: &Plan, state: &State) -> model::Plan {
    let started = plan.timeline.iter().map(|(_, at)| *at).min();
    let agreeing = match &plan.cause {
        PlanCause::ObjectivelyDown { agreeing, .. } => Some(*agreeing),
        PlanCause::Forced | PlanCause::Coordinated | PlanCause::Named { .. } => None,
    };
    model::Plan {
        failover_epoch: plan.failover_epoch,
        cause: plan.cause.name().to_owned(),
        agreeing,
        failover_leader: state.members.get(&plan.failover_leader).map_or_else(
            || plan.failover_leader.to_string(),
            |member| member.myid.to_string(),
        ),
        leader_generation: plan.leader_generation,
        from: plan.old_address.to_string(),
        to: plan.phase.replica().map(ToString::to_string),
        phase: phase(&plan.phase).to_owned(),
        evidence: plan
            .evidence
            .iter()
            .map(|note| model::Evidence {
                observer: note.observer.to_string(),
                evidence: note.class.name().to_owned(),
                age_ms: note.age_ms,
            })
            .collect(),
        refused: plan
            .refused
            .iter()
            .map(|refusal| model::Refusal {
                replica: refusal.replica.to_string(),
                reason: refusal.reason.name().to_owned(),
            })
            .collect(),
        failed: plan.failed.iter().map(ToString::to_string).collect(),
        started_at: started.map(|at| at.0),
        timeline: plan
            .timeline
            .iter()
            .map(|(step, at)| model::Step {
                step: step.name().to_owned(),
                offset_ms: started.map_or(0, |started| at.ms_since(started)),
            })
            .collect(),
    }
}

pub(super) fn closed(closed: &ClosedPlan, state: &State) -> model::ClosedPlan {
    model::ClosedPlan {
        plan: plan(&closed.plan, state),
        outcome: closed.outcome.name().to_owned(),
        loss_bound_bytes: closed.loss_bound_bytes,
    }
}

pub(super) fn phase(phase: &Phase) -> &'static str {
    match phase {
        Phase::Opened => "opened",
        Phase::Chosen { .. } => "chosen",
        Phase::Switched { .. } => "switched",
    }
}
