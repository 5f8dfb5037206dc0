//! The execution of one plan by this node: what it has to remember in each phase, and what passes from one to the next.

use std::collections::BTreeSet;

use sentinel_proto::types::{HostPort, MasterName};
use smol_str::SmolStr;

use super::{Promoting, Unknown, Work};
use crate::groups::GroupsCore;
use crate::operation::OperationResult;
use crate::replicated::{Command, Conclusion, Phase, Plan, PlanOutcome};
use crate::time::MonoTime;

/// The execution of one plan by this node. It follows [`Phase`].
#[derive(Debug, Clone)]
pub(crate) enum Attempt {
    /// Nothing was ordered yet.
    Choosing(Tenure, Unknown),
    Promoting(Box<Promoting>),
    Reconfiguring(Reconfiguring),
}

/// What lasts as long as this node is the executor.
#[derive(Debug, Clone)]
pub(crate) struct Tenure {
    failover_epoch: u64,
    generation: u32,
    pub(crate) started: MonoTime,
    /// The plan is older than this process: a choice that it applies only now may have been carried out already.
    is_resumed: bool,
    /// Servers on which the connections of the former executor are closed.
    pub(crate) cut: BTreeSet<HostPort>,
    /// Servers with an order of this node that got no answer: it may still be on its way, on a former connection.
    pub(crate) recut: BTreeSet<HostPort>,
    /// This end of the plan was proposed, and may be committed at any time: nothing is begun any more.
    pub(crate) closing: Option<PlanOutcome>,
}

impl Tenure {
    /// Another sentinel, or an earlier process of this one, executed the plan before.
    pub(crate) fn is_inherited(&self) -> bool {
        self.is_resumed || self.generation > 1
    }
}

/// After the switch.
#[derive(Debug, Clone)]
pub(crate) struct Reconfiguring {
    tenure: Tenure,
    pub(crate) since: MonoTime,
    pub(crate) loss_bound_bytes: Option<u64>,
    /// The `run_id` of the old master of which that is an estimate; `None` = it is none.
    pub(crate) estimated_process: Option<SmolStr>,
    /// See [`Promoting::was_handed_over`].
    pub(crate) was_handed_over: bool,
    pub(crate) releases: Releases,
}

/// After a coordinated hand-over both servers send their clients away.
#[derive(Debug, Clone, Default)]
pub(crate) struct Releases {
    pub(crate) done: BTreeSet<HostPort>,
    pub(crate) not_before: Option<MonoTime>,
}

impl Attempt {
    /// In whatever phase the plan is. `opened`: when this node saw it being opened; `None` = that was before it was started.
    pub(crate) fn new(plan: &Plan, opened: Option<MonoTime>, is_resumed: bool, now: MonoTime) -> Self {
        let tenure = Tenure {
            failover_epoch: plan.failover_epoch,
            generation: plan.executor_generation,
            started: now,
            is_resumed,
            cut: BTreeSet::new(),
            recut: BTreeSet::new(),
            closing: None,
        };
        let pause = match opened {
            Some(_) if plan.executor_generation <= 1 => Unknown::No,
            Some(opened) => Unknown::Since(opened),
            None => Unknown::Maybe,
        };
        let Some(replica) = plan.phase.replica() else {
            return Self::Choosing(tenure, pause);
        };
        let mut found = Promoting::new(tenure, pause, plan, replica, now).inherited();
        // A replica that an operator named is in the plan from its beginning: who sees that just now has sent nothing to it.
        found.target.is_unresolved = !(plan.cause.revokes() && pause == Unknown::No && opened == Some(now));
        Self::Promoting(Box::new(found)).follow(plan, now)
    }

    /// Goes on to the phase of the plan, and to the replica that it names.
    pub(crate) fn follow(self, plan: &Plan, now: MonoTime) -> Self {
        match (self, &plan.phase) {
            (same, Phase::Opened) | (same @ Self::Reconfiguring(_), _) => same,
            (Self::Choosing(tenure, pause), Phase::Chosen { replica } | Phase::Switched { replica }) => {
                let is_inherited = tenure.is_resumed;
                let chosen = Promoting::new(tenure, pause, plan, replica, now);
                let chosen = if is_inherited { chosen.inherited() } else { chosen };
                Self::Promoting(Box::new(chosen)).follow(plan, now)
            }
            (Self::Promoting(mut promoting), Phase::Chosen { replica }) => {
                promoting.turn_to(replica, now);
                Self::Promoting(promoting)
            }
            (Self::Promoting(promoted), Phase::Switched { .. }) => Self::Reconfiguring(Reconfiguring {
                since: now,
                loss_bound_bytes: promoted.loss_bound_bytes,
                was_handed_over: promoted.was_handed_over(),
                estimated_process: promoted.estimated_process,
                releases: promoted.releases,
                tenure: promoted.tenure,
            }),
        }
    }

    /// Whether it is for this plan, under its present executor generation.
    pub(crate) fn is_for(&self, plan: &Plan) -> bool {
        let tenure = self.tenure();
        (tenure.failover_epoch, tenure.generation) == (plan.failover_epoch, plan.executor_generation)
    }

    /// Sentinel's `failover-state`.
    pub(crate) fn state(&self) -> &'static str {
        match self {
            Self::Choosing(..) => "select_slave",
            Self::Promoting(promoting) if !promoting.waiting_announced => "send_slaveof_noone",
            Self::Promoting(_) => "wait_promotion",
            Self::Reconfiguring(_) => "reconf_slaves",
        }
    }

    fn tenure(&self) -> &Tenure {
        match self {
            Self::Choosing(tenure, _) | Self::Reconfiguring(Reconfiguring { tenure, .. }) => tenure,
            Self::Promoting(promoting) => &promoting.tenure,
        }
    }

    pub(crate) fn tenure_mut(&mut self) -> &mut Tenure {
        match self {
            Self::Choosing(tenure, _) | Self::Reconfiguring(Reconfiguring { tenure, .. }) => tenure,
            Self::Promoting(promoting) => &mut promoting.tenure,
        }
    }

    /// Takes the result of closing connections. Without the right to list or kill them the guard is what is left.
    pub(crate) fn connections_cut(&mut self, instance: &HostPort, result: &OperationResult) {
        let tenure = self.tenure_mut();
        if result.is_answer() && !tenure.recut.remove(instance) {
            tenure.cut.insert(instance.clone());
        }
    }
}

impl Work {
    pub(crate) fn note_proposal(&mut self, command: &Command) {
        if let (Command::Choose { .. }, Some(attempt)) = (command, self.promoting_mut()) {
            attempt.target.other_proposed = true;
        }
        let Command::Conclude { conclusion, .. } = command else {
            return;
        };
        if let (Conclusion::Close { outcome, .. }, Some(attempt)) = (conclusion, &mut self.attempt) {
            attempt.tenure_mut().closing = Some(outcome.clone());
        }
    }

    pub(crate) fn tenure(&self) -> Option<&Tenure> {
        self.attempt.as_deref().map(Attempt::tenure)
    }

    pub(crate) fn promoting(&self) -> Option<&Promoting> {
        match self.attempt.as_deref()? {
            Attempt::Promoting(promoting) => Some(promoting),
            Attempt::Choosing(..) | Attempt::Reconfiguring(_) => None,
        }
    }

    pub(crate) fn promoting_mut(&mut self) -> Option<&mut Promoting> {
        match self.attempt.as_deref_mut()? {
            Attempt::Promoting(promoting) => Some(promoting),
            Attempt::Choosing(..) | Attempt::Reconfiguring(_) => None,
        }
    }

    pub(crate) fn reconfiguring(&self) -> Option<&Reconfiguring> {
        match self.attempt.as_deref()? {
            Attempt::Reconfiguring(reconfiguring) => Some(reconfiguring),
            Attempt::Choosing(..) | Attempt::Promoting(_) => None,
        }
    }
}

impl GroupsCore {
    pub(crate) fn promoting(&self, master: &MasterName) -> Option<&Promoting> {
        self.groups.get(master)?.work.promoting()
    }

    pub(crate) fn promoting_mut(&mut self, master: &MasterName) -> Option<&mut Promoting> {
        self.groups.get_mut(master)?.work.promoting_mut()
    }
}
