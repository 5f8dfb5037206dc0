//! The automatic and forced failovers share this state machine. They differ only in how they promote the chosen replica.
//!
//! ```text
//! Selecting --Choose--> Promoting --Switch--> Reconfiguring --> Close
//!     |                   |   ^
//!     | no replica        |   | another replica is chosen, or the master is down and the replica may be promoted
//!     v                   v   |
//!   Close <----------- RollingBack
//! ```
//!
//! `Choose` and `Switch` are log entries that advance the plan, the committed record of the failover. A sentinel that takes over
//! therefore starts in `Selecting`, and reaches the right state by following the log.

use super::context::{Context, Input, Reply};
use super::steps::promote::Promotion;
use super::steps::reconfigure::Reconfiguration;
use super::steps::select;
use crate::commit::{Phase, Plan, PlanOutcome};

/// What one kind of failover does between `Choose` and `Switch`.
///
/// `rollback` is the outcome with which a rollback in progress will close the plan. Methods return its new value.
pub(super) trait Strategy: Sized {
    fn select(cx: &mut Context<'_>, plan: &Plan) {
        select::step(cx, plan);
    }

    fn start(cx: &Context<'_>, promotion: Promotion) -> Self;

    fn promotion(&mut self) -> &mut Promotion;

    /// Takes the next steps that are due.
    fn act(
        &mut self,
        cx: &mut Context<'_>,
        plan: &Plan,
        rollback: Option<PlanOutcome>,
    ) -> Option<PlanOutcome>;

    /// Handles a server's reply.
    fn take(
        &mut self,
        cx: &mut Context<'_>,
        reply: &Reply<'_>,
        rollback: Option<PlanOutcome>,
    ) -> Option<PlanOutcome>;
}

#[derive(Debug, Default)]
pub(super) enum Failover<S> {
    #[default]
    Selecting,
    Promoting(Box<S>),
    RollingBack(Box<S>, PlanOutcome),
    Reconfiguring(Reconfiguration),
}

impl<S: Strategy> Failover<S> {
    pub(super) fn step(&mut self, cx: &mut Context<'_>, plan: &Plan, input: Input<'_>) {
        if matches!(input, Input::Evaluate) {
            *self = std::mem::take(self).follow_log(cx, plan);
        }
        let (mut strategy, rollback) = match std::mem::take(self) {
            Self::Selecting if matches!(input, Input::Evaluate) => return S::select(cx, plan),
            Self::Selecting => return,
            Self::Promoting(strategy) => (strategy, None),
            Self::RollingBack(strategy, outcome) => (strategy, Some(outcome)),
            Self::Reconfiguring(mut reconfiguration) => {
                match input {
                    Input::Evaluate => reconfiguration.step(cx, plan),
                    Input::Reply(reply) => reconfiguration.on_reply(cx, plan, reply),
                }
                *self = Self::Reconfiguring(reconfiguration);
                return;
            }
        };
        let rollback = match input {
            Input::Evaluate => strategy.act(cx, plan, rollback),
            Input::Reply(reply) => strategy.take(cx, reply, rollback),
        };
        *self = match rollback {
            Some(outcome) => Self::RollingBack(strategy, outcome),
            None => Self::Promoting(strategy),
        };
    }

    /// Makes the transitions that the log has committed.
    fn follow_log(mut self, cx: &Context<'_>, plan: &Plan) -> Self {
        let is_replaced = match &mut self {
            Self::Promoting(strategy) | Self::RollingBack(strategy, _) => {
                Some(&strategy.promotion().replica) != plan.phase.replica()
            }
            Self::Selecting | Self::Reconfiguring(_) => false,
        };
        match (self, &plan.phase) {
            (Self::Selecting, Phase::Chosen { replica } | Phase::Switched { replica }) => {
                Self::Promoting(Box::new(S::start(cx, Promotion::first(cx, replica)))).follow_log(cx, plan)
            }
            (
                Self::Promoting(mut strategy) | Self::RollingBack(mut strategy, _),
                Phase::Chosen { replica },
            ) if is_replaced => {
                *strategy.promotion() = Promotion::new(cx, replica);
                Self::Promoting(strategy)
            }
            (Self::Promoting(mut strategy) | Self::RollingBack(mut strategy, _), Phase::Switched { .. }) => {
                let loss = std::mem::take(&mut strategy.promotion().loss);
                Self::Reconfiguring(Reconfiguration::new(cx, loss))
            }
            (same, _) => same,
        }
    }
}
