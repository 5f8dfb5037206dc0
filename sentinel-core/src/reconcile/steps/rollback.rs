//! Rolls back a failover before its switch: the old master accepts writes again, and a promoted replica replicates from it.
//!
//! The plan (the log's record of the failover) is closed only when no switch can still be committed, and the replica is known to be
//! a replica or to hold writes of its own. An automatic plan does not wait for a replica that has crashed, nor for a stalled
//! one once the master is back: the repair between plans demotes it if it returns as a master.

use sentinel_proto::types::HostPort;

use super::promote::{Promotion, Status};
use super::revoke::Revocation;
use crate::commit::{Plan, PlanOutcome};
use crate::decide::data::gate::RoleChange;
use crate::decide::data::protection::{Overwrite, overwrite};
use crate::decide::data::restart::{Verdict, verdict};
use crate::operation::Operation;
use crate::reconcile::context::{ASK_AGAIN_MS, Context, Flow, WAIT};
use crate::time::MonoTime;

/// A promoted replica whose data cannot be compared for this long stays a master.
const COMPARE_TIMEOUT_MS: u64 = 3_000;

/// The progress in making a promoted replica a replica again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Demotion {
    #[default]
    NotStarted,
    Since(MonoTime),
    /// It holds writes that the master lacks. The repair between plans protects it.
    Declined,
}

/// Returns the outcome while the rollback continues, and `None` if the master is gone and the promotion continues instead.
pub(crate) fn step(
    cx: &mut Context<'_>,
    plan: &Plan,
    promotion: &mut Promotion,
    revocation: Option<&mut Revocation>,
    outcome: PlanOutcome,
) -> Option<PlanOutcome> {
    let master = &plan.old_address;
    cx.wake_in(ASK_AGAIN_MS);
    let has_crashed = cx
        .facts(&promotion.replica)
        .is_some_and(|facts| facts.has_crashed());
    let is_dispensable = has_crashed || outcome == PlanOutcome::MasterReturned;
    if !plan.cause.is_requested() && !promotion.is_switch_proposed && promotion.is_gone(cx) && is_dispensable
    {
        cx.close(plan, outcome.clone());
        return Some(outcome);
    }
    if restore_master(cx, plan, promotion, revocation.as_deref()).is_err() {
        return Some(outcome);
    }
    let is_down = !cx.may_answer(master) && cx.facts(master).is_none_or(|facts| facts.sdown_since.is_some());
    if (is_down || has_lost_data(cx, plan, &promotion.replica)) && promotion.status != Status::Replica {
        revocation.into_iter().for_each(Revocation::restart);
        promotion.restart(cx);
        return None;
    }
    if demote_replica(cx, plan, promotion).is_ok() {
        cx.close(plan, outcome.clone());
    }
    Some(outcome)
}

fn restore_master(
    cx: &mut Context<'_>,
    plan: &Plan,
    promotion: &Promotion,
    revocation: Option<&Revocation>,
) -> Flow {
    if promotion.is_switch_proposed {
        cx.reassign(plan, plan.failover_leader);
        return WAIT;
    }
    let master = Some(&plan.old_address).filter(|master| cx.may_answer(master));
    let mut servers = master.into_iter().chain([&promotion.replica]);
    if let Some(server) = servers.find(|server| cx.work.term.unanswered.contains(*server)) {
        if promotion.backoff.not_before <= Some(cx.now) {
            cx.cancel_late_commands(plan, server)?;
        }
        return WAIT;
    }
    revocation.map_or(Ok(()), |revocation| revocation.restore(cx, &plan.old_address))
}

fn demote_replica(cx: &mut Context<'_>, plan: &Plan, promotion: &mut Promotion) -> Flow {
    promotion.backoff.take_turn(cx, ASK_AGAIN_MS)?;
    let replica = &promotion.replica;
    cx.cancel_late_commands(plan, replica)?;
    let since = match (promotion.status, promotion.demotion) {
        (Status::Replica, _) | (_, Demotion::Declined) => {
            promotion.backoff.end_delay();
            return Ok(());
        }
        (Status::Unknown, _) => {
            cx.send(replica, Operation::ReadRole);
            return WAIT;
        }
        (Status::Promoted(_), Demotion::NotStarted) => cx.now,
        (Status::Promoted(_), Demotion::Since(since)) => since,
    };
    promotion.demotion = Demotion::Since(since);
    match overwrite(&cx.view(), replica) {
        Overwrite::Allowed => cx.change_role(replica, RoleChange::TakeBack, None),
        Overwrite::Wait if cx.now.ms_since(since) < cx.with_slack(COMPARE_TIMEOUT_MS) => {
            cx.send(replica, Operation::ReadAll)
        }
        _ => {
            promotion.demotion = Demotion::Declined;
            promotion.backoff.end_delay();
            return cx.wait(0);
        }
    };
    WAIT
}

/// Whether the old master has restarted with less than it had, and either takes no writes or has a successor already. It is then
/// neither compared nor restored, like a master that is down.
pub(super) fn has_lost_data(cx: &Context<'_>, plan: &Plan, replica: &HostPort) -> bool {
    let (view, master) = (cx.view(), &plan.old_address);
    view.has_restarted(master)
        && (!view.is_master(master) || view.is_master(replica))
        && verdict(&view) == Some(Verdict::Stale)
}

/// Whether the server at the old master's address is the recorded process, or has lost nothing by its restart.
pub(crate) fn may_stay_master(cx: &Context<'_>, plan: &Plan) -> bool {
    let view = cx.view();
    verdict(&view).map_or_else(
        || view.is_recorded_process(&plan.old_address),
        |verdict| verdict == Verdict::Keep,
    )
}
