//! Runs a forced failover: `SENTINEL FAILOVER`, with or without a named replica. It loses no write while the master is reachable.
//!
//! ```text
//! pause writes -> the replica catches up -> promote it -> the old master steps down -> propose Switch
//! ```

use super::context::{Context, Flow, Reply, aborted};
use super::procedure::Strategy;
use super::steps::promote::Promotion;
use super::steps::revoke::Revocation;
use super::steps::{rollback, select, switch};
use crate::commit::{Plan, PlanOutcome};

/// The progress in promoting the chosen replica, and in stopping writes on the old master (the revocation).
#[derive(Debug)]
pub(super) struct Forced {
    promotion: Promotion,
    revocation: Revocation,
}

impl Strategy for Forced {
    fn start(cx: &Context<'_>, promotion: Promotion) -> Self {
        Self {
            promotion,
            revocation: Revocation::new(cx),
        }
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
        self.revocation.on_reply(cx, &mut self.promotion, reply, rollback)
    }

    fn act(
        &mut self,
        cx: &mut Context<'_>,
        plan: &Plan,
        rollback: Option<PlanOutcome>,
    ) -> Option<PlanOutcome> {
        let Self {
            promotion,
            revocation,
        } = self;
        revocation.observe(cx, plan, &promotion.replica);
        promotion.observe(cx, plan);
        let outcome = rollback.or_else(|| aborted(promote(cx, plan, promotion, revocation)))?;
        rollback::step(cx, plan, promotion, Some(revocation), outcome)
    }
}

fn promote(
    cx: &mut Context<'_>,
    plan: &Plan,
    promotion: &mut Promotion,
    revocation: &mut Revocation,
) -> Flow {
    select::confirm(cx, plan, promotion)?;
    if promotion.is_promoted() {
        revocation.step(cx, plan, promotion)?;
        promotion.loss.bytes = revocation.loss(&promotion.replica);
        return switch::step(cx, plan, promotion, revocation.revoked_at);
    }
    promotion.check(cx, plan)?;
    revocation.step(cx, plan, promotion)?;
    promotion.send(cx, plan, revocation.comparison(cx, &promotion.replica))
}
