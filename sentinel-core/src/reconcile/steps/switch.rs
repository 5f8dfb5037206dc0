//! Commits the new master's address, once its promotion is confirmed.

use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::types::{HostPort, WallTime};
use smol_str::SmolStr;

use super::promote::{Promotion, Status};
use crate::commit::{Conclusion, Plan, Step};
use crate::decide::data::recording::{adopt, record};
use crate::model::instance::ServerSnapshot;
use crate::reconcile::context::{Context, Flow, WAIT};

/// What the failover loses at most.
#[derive(Debug, Default)]
pub(crate) struct LossBound {
    pub(crate) bytes: Option<u64>,
    /// For an estimate, the `run_id` of the old master.
    pub(crate) estimated_for: Option<SmolStr>,
}

pub(crate) fn step(
    cx: &mut Context<'_>,
    plan: &Plan,
    promotion: &mut Promotion,
    revoked_at: Option<WallTime>,
) -> Flow {
    let mut steps: Vec<_> = revoked_at.map(|at| (Step::Revoked, at)).into_iter().collect();
    if let Status::Promoted(at) = promotion.status {
        steps.push((Step::Promoted, at));
    }
    let conclusion = conclusion(cx, &promotion.replica, promotion.report.as_deref(), steps);
    promotion.is_switch_proposed |= cx.conclude(plan, conclusion);
    WAIT
}

/// The switch, with the promoted process and its replication history. `report` is its INFO right after the promotion.
pub(crate) fn conclusion(
    cx: &Context<'_>,
    replica: &HostPort,
    report: Option<&InstanceReport>,
    steps: Vec<(Step, WallTime)>,
) -> Conclusion {
    let (address, facts, candidates) = (replica.clone(), cx.facts(replica), &cx.work.candidates);
    // The promotion closed the monitor's connection, so its last report may be from before. If another process answers by now,
    // the chosen one is recorded, and the other is judged as a restarted master.
    let is_chosen = |snapshot: &ServerSnapshot| match candidates.run_id(replica) {
        Some(chosen) => *chosen == snapshot.run_id,
        None => {
            facts.is_some_and(|facts| facts.has_current_snapshot)
                && may_have_been_chosen(cx, replica, snapshot)
        }
    };
    let snapshot = facts
        .and_then(|facts| facts.snapshot.as_ref())
        .filter(|snapshot| !snapshot.run_id.is_empty() && is_chosen(snapshot));
    let Some(snapshot) = snapshot.or(candidates.snapshot(replica)) else {
        return Conclusion::Switch { address, steps };
    };
    // The monitor may not have seen the new replication ID yet.
    let mut snapshot = ServerSnapshot::clone(snapshot);
    if let Some(report) = report.filter(|_| snapshot.role != ReportedRole::Master) {
        snapshot.update(report, None, cx.now);
    }
    let view = cx.view();
    Conclusion::SwitchTo {
        address,
        steps,
        branches: adopt(&view, replica, &snapshot),
        process: Box::new(record(&view, replica, &snapshot, ReportedRole::Master)),
    }
}

/// Lets a leader that did not see the choice identify the process. One that started as a master has no former replication ID.
fn may_have_been_chosen(cx: &Context<'_>, replica: &HostPort, snapshot: &ServerSnapshot) -> bool {
    let is_recorded = cx
        .group
        .lineage
        .servers
        .get(replica)
        .is_none_or(|record| record.run_id == snapshot.run_id);
    let age_s = cx
        .group
        .plan
        .as_deref()
        .map_or(0, |plan| plan.age_ms(cx.wall) / 1_000);
    let is_older = snapshot.uptime_s.is_none_or(|uptime_s| uptime_s >= age_s);
    is_recorded || snapshot.memory.followed.is_some() || snapshot.former.is_some() && is_older
}
