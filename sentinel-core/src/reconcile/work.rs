//! Holds the reconciler's local state for one group: commands in flight, timers, repairs, and what this node knows about the open
//! plan (the log's record of a failover). Each failover procedure keeps its own state separately.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::types::HostPort;

use super::candidate::Candidates;
use super::context::Context;
use super::repair::Repairs;
use super::repair::sync::LedgerWork;
use super::request::PendingRequest;
use super::steps::select::Inquiry;
use crate::commit::{Group, Plan, PlanOutcome};
use crate::decide::groups::proposal::Proposing;
use crate::operation::{Guard, Operation, PlanMark};
use crate::time::MonoTime;

/// A plan that is older than this when it is applied here may have been started before this node restarted.
const JUST_OPENED_MS: u64 = 1_000;
/// The corresponding limit for a forced failover, whose pause may still be in force.
const JUST_FORCED_MS: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct Work {
    pub(super) in_flight: BTreeMap<HostPort, InFlight>,
    pub(super) proposing: Proposing,
    /// When to evaluate the group again, unless an input arrives first.
    pub(super) wake: Option<MonoTime>,
    /// The open plan, whichever sentinel leads it.
    pub(super) plan_progress: Option<Box<PlanProgress>>,
    pub(super) candidates: Candidates,
    /// Meaningful while a procedure runs.
    pub(super) term: LeaderTerm,
    pub(super) hold: Option<Box<super::steps::hold::ProxyHold>>,
    /// The latest round of INFO requests to the replicas, which precedes a choice.
    pub(super) inquiry: Option<Inquiry>,
    pub(super) requests: Vec<PendingRequest>,
    /// This process has granted a request while no plan was open, and has not led a plan since.
    pub(super) expects_plan: bool,
    pub(super) repairs: Repairs,
    /// Present while `durability sync` is in force.
    pub(super) ledger: Option<Box<LedgerWork>>,
}

/// A command that awaits its reply.
#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) number: u64,
    pub(super) operation: Operation,
    pub(super) guard: Guard,
    pub(super) sent: MonoTime,
}

#[derive(Debug)]
pub(super) struct PlanProgress {
    mark: PlanMark,
    opened: MonoTime,
    /// When its phase, replica or generation last changed.
    pub(super) progressed: MonoTime,
    pub(super) failover_leader_missing_since: Option<MonoTime>,
}

impl Work {
    /// Handles a new committed state of the group.
    pub(super) fn follow_log(&mut self, group: &Group, now: MonoTime) {
        LedgerWork::follow_log(&mut self.ledger, group);
        let mark = group.plan.as_deref().map(PlanMark::of);
        if mark.as_ref() == self.plan_progress.as_ref().map(|seen| &seen.mark) {
            return;
        }
        let before = self.plan_progress.take();
        self.proposing = Proposing::default();
        self.plan_progress = mark.map(|mark| {
            let same = before.filter(|before| before.mark.failover_epoch == mark.failover_epoch);
            Box::new(PlanProgress {
                mark,
                opened: same.map_or(now, |before| before.opened),
                progressed: now,
                failover_leader_missing_since: None,
            })
        });
    }
}

/// This node's term as the failover leader of one generation of a plan.
#[derive(Debug, Default)]
pub(super) struct LeaderTerm {
    /// The failover epoch and the generation.
    pub(super) id: (u64, u32),
    /// `failover-timeout` counts from here.
    pub(super) started: MonoTime,
    pub(super) origin: Origin,
    /// Another sentinel, or an earlier process of this one, led the plan before.
    pub(super) is_inherited: bool,
    pub(super) sent: Sent,
    /// Servers on which the previous leader's connections are closed.
    pub(super) predecessor_cut: BTreeSet<HostPort>,
    /// Servers that did not reply to a command of this node, which may still arrive.
    pub(super) unanswered: BTreeSet<HostPort>,
    /// The outcome with which this node has proposed to close the plan.
    pub(super) closing: Option<PlanOutcome>,
}

/// Since when another process may have sent commands for the plan.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Origin {
    /// Never: this node has led it from the start.
    #[default]
    Own,
    TakenOver {
        opened: MonoTime,
    },
    Unknown,
}

/// Whether a promotion was sent for the plan.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Sent {
    #[default]
    No,
    PerhapsByPredecessor,
    /// This also means that `+failover-state-wait-promotion` was published.
    ByThisNode,
}

impl LeaderTerm {
    pub(super) fn new(cx: &Context<'_>, plan: &Plan) -> Self {
        let (is_resumed, opened) = (is_resumed(cx, plan), observed_opening(cx, plan));
        let is_first_leader = plan.leader_generation <= 1;
        let origin = match opened {
            Some(_) if is_first_leader => Origin::Own,
            Some(opened) => Origin::TakenOver { opened },
            None => Origin::Unknown,
        };
        // A replica that the operator named is in the plan from its beginning.
        let is_just_named = plan.cause.is_requested() && is_first_leader && opened == Some(cx.now);
        let sent = match is_resumed || plan.phase.replica().is_some() && !is_just_named {
            true => Sent::PerhapsByPredecessor,
            false => Sent::No,
        };
        Self {
            id: (plan.failover_epoch, plan.leader_generation),
            started: cx.now,
            origin,
            is_inherited: is_resumed || !is_first_leader,
            sent,
            ..Self::default()
        }
    }

    pub(super) fn may_have_begun(&self) -> bool {
        self.sent != Sent::No
    }

    pub(super) fn has_sent(&self) -> bool {
        self.sent == Sent::ByThisNode
    }
}

/// The process that proposed a plan has seen all of it, however late it was committed.
fn is_proposer(cx: &Context<'_>, plan: &Plan) -> bool {
    cx.observations.own_plan.proposed == Some(plan.failover_epoch)
}

/// Whether the plan is older than this process.
fn is_resumed(cx: &Context<'_>, plan: &Plan) -> bool {
    !is_proposer(cx, plan) && plan.age_ms(cx.wall) > cx.now.ms_since(cx.node.started)
}

/// When the plan was opened, if this process has certainly seen it from its beginning.
fn observed_opening(cx: &Context<'_>, plan: &Plan) -> Option<MonoTime> {
    let recent_ms = if plan.cause.is_requested() {
        JUST_FORCED_MS
    } else {
        JUST_OPENED_MS
    };
    let is_expected = cx.work.expects_plan && plan.cause.is_requested() && plan.leader_generation <= 1;
    let is_observed =
        is_proposer(cx, plan) || !is_resumed(cx, plan) && (is_expected || plan.age_ms(cx.wall) <= recent_ms);
    is_observed.then_some(cx.work.plan_progress.as_ref()?.opened)
}
