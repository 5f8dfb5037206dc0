//! A forced failover: `SENTINEL FAILOVER`, with or without a named replica. It loses no write while the master is reachable.
//!
//! ```text
//! Selecting --Choose--> Promoting --Switch--> Reconfiguring --> Close
//!                         |   ^
//!   the replica does not  |   | the master is down, and the replica may be promoted
//!   catch up, or refuses  v   |
//!                      RollingBack --> Close
//!
//! Promoting: pause writes -> the replica catches up -> promote it -> the old master steps down -> propose Switch
//! ```

use super::context::{Context, Flow, Input, aborted};
use super::steps::promote::Promotion;
use super::steps::reconfigure::Reconfiguration;
use super::steps::revoke::Revocation;
use super::steps::{rollback, select, switch};
use crate::commit::{Phase, Plan, PlanOutcome};

#[derive(Debug, Default)]
pub(super) struct Forced(State);

#[derive(Debug, Default)]
enum State {
    #[default]
    Selecting,
    Promoting(Box<Servers>),
    RollingBack(Box<Servers>, PlanOutcome),
    Reconfiguring(Reconfiguration),
}

/// The progress on the chosen replica and on the old master.
#[derive(Debug)]
struct Servers {
    promotion: Promotion,
    revocation: Revocation,
}

impl Forced {
    pub(super) fn step(&mut self, cx: &mut Context<'_>, plan: &Plan, input: Input<'_>) {
        self.0 = match (std::mem::take(&mut self.0), input) {
            (state, Input::Look) => state.follow(cx, plan).act(cx, plan),
            (State::Selecting, Input::Reply(_)) => State::Selecting,
            (State::Promoting(mut servers), Input::Reply(reply)) => {
                let outcome = servers.revocation.take(cx, &mut servers.promotion, reply, None);
                State::of(servers, outcome)
            }
            (State::RollingBack(mut servers, outcome), Input::Reply(reply)) => {
                let outcome = servers
                    .revocation
                    .take(cx, &mut servers.promotion, reply, Some(outcome));
                State::of(servers, outcome)
            }
            (State::Reconfiguring(mut reconfiguration), Input::Reply(reply)) => {
                reconfiguration.take(cx, plan, reply);
                State::Reconfiguring(reconfiguration)
            }
        };
    }
}

impl State {
    fn of(servers: Box<Servers>, rollback: Option<PlanOutcome>) -> Self {
        match rollback {
            Some(outcome) => Self::RollingBack(servers, outcome),
            None => Self::Promoting(servers),
        }
    }

    /// The transitions that the log makes.
    fn follow(self, cx: &Context<'_>, plan: &Plan) -> Self {
        match (self, &plan.phase) {
            (Self::Selecting, Phase::Chosen { replica } | Phase::Switched { replica }) => {
                let (promotion, revocation) = (Promotion::first(cx, replica), Revocation::new(cx));
                Self::Promoting(Box::new(Servers {
                    promotion,
                    revocation,
                }))
                .follow(cx, plan)
            }
            (Self::Promoting(mut servers) | Self::RollingBack(mut servers, _), Phase::Chosen { replica })
                if servers.promotion.replica != *replica =>
            {
                servers.promotion = Promotion::new(cx, replica);
                Self::Promoting(servers)
            }
            (Self::Promoting(servers) | Self::RollingBack(servers, _), Phase::Switched { .. }) => {
                Self::Reconfiguring(Reconfiguration::new(cx, servers.promotion.loss, None))
            }
            (same, _) => same,
        }
    }

    fn act(self, cx: &mut Context<'_>, plan: &Plan) -> Self {
        let (mut servers, rollback) = match self {
            Self::Selecting => {
                select::step(cx, plan);
                return self;
            }
            Self::Promoting(servers) => (servers, None),
            Self::RollingBack(servers, outcome) => (servers, Some(outcome)),
            Self::Reconfiguring(mut reconfiguration) => {
                reconfiguration.step(cx, plan);
                return Self::Reconfiguring(reconfiguration);
            }
        };
        let Servers {
            promotion,
            revocation,
        } = &mut *servers;
        revocation.observe(cx, plan, &promotion.replica);
        promotion.observe(cx, plan, true);
        let abort = rollback.or_else(|| aborted(promote(cx, plan, promotion, revocation)));
        let rollback =
            abort.and_then(|outcome| rollback::step(cx, plan, promotion, Some(revocation), outcome));
        Self::of(servers, rollback)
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
