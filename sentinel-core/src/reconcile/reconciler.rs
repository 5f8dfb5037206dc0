//! The reconciler's entry point. For each group, it decides whether this node leads the open plan (a failover recorded in the log),
//! supervises another sentinel's plan, or repairs servers. It also routes the servers' replies.

use std::collections::BTreeMap;

use sentinel_proto::types::{HostPort, MasterName, WallTime};

use super::automatic::Automatic;
use super::context::{Context, Input, Reply};
use super::forced::Forced;
use super::procedure::Failover;
use super::steps::{hold, select};
use super::sync::SyncFailover;
use super::work::{LeaderTerm, Work};
use super::{repair, request, take_over};
use crate::commit::{Group, Phase, Plan, PlanCause};
use crate::decide::groups::proposal::Proposing;
use crate::decide::groups::{CopyProgress, Executing, GroupObservations, GroupsCore, GroupsEffect};
use crate::observe::delegation::monitors_here;
use crate::operation::{Crash, FailoverRequest, Guard, Operation, OperationResult};
use crate::time::MonoTime;

/// Longer than the node takes for any command, including its time in the queue.
const REPLY_TIMEOUT_MS: u64 = 15_000;

/// Runs the failovers and repairs of all groups on one node.
#[derive(Debug, Default)]
pub(crate) struct Reconciler {
    groups: BTreeMap<MasterName, Box<GroupReconciler>>,
    /// The number of the last command sent, counted over all groups. It matches replies to commands.
    last_command: u64,
}

/// The reconciler's state for one group.
#[derive(Debug, Default)]
pub(crate) struct GroupReconciler {
    pub(super) work: Work,
    pub(super) procedure: Option<Box<Procedure>>,
}

#[derive(Debug)]
pub(super) enum Procedure {
    Automatic(Failover<Automatic>),
    Forced(Failover<Forced>),
    Sync(SyncFailover),
}

impl Procedure {
    fn new(group: &Group, plan: &Plan) -> Self {
        match plan.cause {
            _ if group.ledger.is_some() => Self::Sync(SyncFailover::default()),
            PlanCause::ObjectivelyDown { .. } => Self::Automatic(Failover::Selecting),
            PlanCause::Forced | PlanCause::Coordinated | PlanCause::Named { .. } => {
                Self::Forced(Failover::Selecting)
            }
        }
    }

    fn step(&mut self, cx: &mut Context<'_>, plan: &Plan, input: Input<'_>) {
        match self {
            Self::Automatic(procedure) => procedure.step(cx, plan, input),
            Self::Forced(procedure) => procedure.step(cx, plan, input),
            Self::Sync(procedure) => procedure.step(cx, plan, input),
        }
    }
}

impl Reconciler {
    pub(crate) fn group(&mut self, name: &MasterName) -> &mut GroupReconciler {
        self.groups.entry(name.clone()).or_default()
    }

    pub(crate) fn get(&mut self, name: &MasterName) -> Option<&mut GroupReconciler> {
        self.groups.get_mut(name).map(Box::as_mut)
    }

    pub(crate) fn all(&mut self) -> impl Iterator<Item = &mut GroupReconciler> {
        self.groups.values_mut().map(Box::as_mut)
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&MasterName) -> bool) {
        self.groups.retain(|name, _| keep(name));
    }

    /// No plan is open, and nothing is in flight, to be repaired or to be answered.
    pub(crate) fn is_idle(&self, name: &MasterName) -> bool {
        self.groups.get(name).is_none_or(|group| {
            let work = &group.work;
            group.procedure.is_none()
                && work.plan_progress.is_none()
                && work.hold.is_none()
                && work.in_flight.is_empty()
                && work.requests.is_empty()
                && work.repairs.is_idle()
        })
    }

    /// Does the work that is due for a group. Returns when to evaluate it again.
    pub(crate) fn evaluate(
        &mut self,
        node: &mut GroupsCore,
        name: &MasterName,
        time: (MonoTime, WallTime),
        effects: &mut Vec<GroupsEffect>,
    ) -> Option<MonoTime> {
        // The replica's process as this node saw it, if it proposed a plan that already names the replica.
        let opened_with = node.groups.get_mut(name)?.own_plan.opened_with.take();
        let (mut cx, procedure) = self.context(node, name, time, effects)?;
        if opened_with.is_some() {
            cx.work.candidates.proposed = opened_with;
        }
        (cx.work.wake, cx.work.repairs.is_needed) = (None, false);
        repair::isolation::step(&mut cx);
        // In TILT this node's reports are out of date. Other sentinels may take its plans over.
        let executing = match node.tilt.is_on() {
            true => cx.observations.own_plan.executing,
            false => reconcile(&mut cx, procedure),
        };
        let pauses = cx.work.repairs.pauses.as_ref();
        let is_master_paused = pauses.is_some_and(|pauses| pauses.is_master_paused());
        if is_master_paused != cx.observations.is_master_paused {
            // The next evaluation publishes the event.
            cx.wake_in(1);
        }
        let wake = cx.work.wake;
        let observations = node.groups.get_mut(name)?;
        (observations.own_plan.executing, observations.is_master_paused) = (executing, is_master_paused);
        wake
    }

    /// Handles the result of a command, unless it is a duplicate or is no longer awaited.
    pub(crate) fn on_result(
        &mut self,
        node: &mut GroupsCore,
        (number, server, guard): (u64, &HostPort, &Guard),
        result: &OperationResult,
        time: (MonoTime, WallTime),
        effects: &mut Vec<GroupsEffect>,
    ) -> Option<()> {
        let in_flight = &mut self.get(&guard.master)?.work.in_flight;
        in_flight
            .get(server)
            .filter(|command| command.number == number && command.guard == *guard)?;
        let command = &in_flight.remove(server)?;
        let reply = Reply {
            server,
            command,
            result,
        };
        if let Some(report) = reply.report().filter(|_| command.operation == Operation::ReadAll) {
            select::update_facts(node.groups.get_mut(&guard.master)?, server, report, time.0);
        }
        let (mut cx, procedure) = self.context(node, &guard.master, time, effects)?;
        route(&mut cx, procedure, &reply);
        Some(())
    }

    /// Handles a client's failover request. Returns `true` if the group must be evaluated first, and `false` if it has been answered.
    pub(crate) fn request_failover(
        &mut self,
        node: &GroupsCore,
        number: u64,
        requested: FailoverRequest,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let requests = self.get(&requested.master).map(|group| &mut group.work.requests);
        let answer = request::answer_or_queue(node, requests, number, requested);
        let waits = answer.is_none();
        effects.extend(answer.map(|answer| GroupsEffect::Answer { number, answer }));
        waits
    }

    fn context<'a>(
        &'a mut self,
        node: &'a GroupsCore,
        name: &MasterName,
        (now, wall): (MonoTime, WallTime),
        effects: &'a mut Vec<GroupsEffect>,
    ) -> Option<(Context<'a>, &'a mut Option<Box<Procedure>>)> {
        let (group, observations) = (node.state.groups.get(name)?, node.groups.get(name)?);
        let GroupReconciler { work, procedure } = &mut **self.groups.get_mut(name)?;
        let slack_ms = node.infrastructure.slack_ms(observations.round_trip_ms());
        let last_command = &mut self.last_command;
        Some((
            Context {
                node,
                group,
                observations,
                now,
                wall,
                slack_ms,
                work,
                last_command,
                effects,
            },
            procedure,
        ))
    }
}

impl GroupReconciler {
    /// Handles a new committed state of the group.
    pub(crate) fn follow_log(&mut self, group: &Group, observations: &GroupObservations, now: MonoTime) {
        self.work.follow_log(group, now);
        self.work
            .candidates
            .update(group.plan.as_deref(), &observations.instances);
    }

    /// Called when this node changes its identity or cluster. Commands in flight stay, so that no server gets two at once.
    pub(crate) fn forget_plan(&mut self) {
        (self.procedure, self.work.plan_progress, self.work.proposing) = (None, None, Proposing::default());
        self.work.expects_plan = false;
        self.forget_repairs(None);
    }

    /// Forgets the attempts to repair one server, or all.
    pub(crate) fn forget_repairs(&mut self, server: Option<&HostPort>) {
        self.work
            .repairs
            .attempts
            .retain(|other, _| server.is_some_and(|server| server != other));
    }

    /// The proxies have drained for this plan.
    pub(crate) fn on_drained(&mut self, failover_epoch: u64) {
        self.work
            .hold
            .iter_mut()
            .for_each(|hold| hold.acknowledge(failover_epoch));
    }

    /// The node reports on the copy with this number.
    pub(crate) fn on_copied(&mut self, number: u64, progress: CopyProgress) {
        if let Some(copies) = &mut self.work.repairs.copies {
            copies.on_progress(number, progress);
        }
    }

    pub(crate) fn proposing(&mut self) -> &mut Proposing {
        &mut self.work.proposing
    }
}

/// Returns the failover that this node leads.
fn reconcile(cx: &mut Context<'_>, procedure: &mut Option<Box<Procedure>>) -> Option<Executing> {
    expire_commands(cx, procedure);
    request::answer_pending(cx);
    repair::set_aside::step(cx);
    act(cx, procedure);
    repair::stragglers::step(cx);
    repair::write_fence::step(cx);
    hold::release(cx, procedure.is_some());
    let plan = cx.group.plan.as_deref().filter(|_| procedure.is_some());
    let executing = plan.map(|plan| executing(plan, &cx.work.term));
    if executing != cx.observations.own_plan.executing {
        cx.effects.push(GroupsEffect::Changed(cx.group.name.clone()));
    }
    if executing.is_none() {
        repair::replicas::clear_flags(cx);
    }
    executing
}

fn act(cx: &mut Context<'_>, procedure: &mut Option<Box<Procedure>>) {
    let (node, name, plan) = (cx.node, &cx.group.name, cx.group.plan.as_deref());
    let (may_act, neglected_since) = (node.state.may_act(name), cx.work.repairs.neglected_since.take());
    if let Some(plan) = plan.filter(|plan| {
        may_act && plan.failover_leader == node.me && monitors_here(&node.state, node.me, name)
    }) {
        return lead(cx, plan, procedure);
    }
    // If failover was disabled and is later resumed, the procedure starts again from the log.
    if procedure.take().is_some() {
        cx.work.repairs.attempts.clear();
    }
    match plan {
        Some(plan) if may_act => take_over::step(cx, plan),
        // One sentinel is responsible for each group's repairs. The others step in only if a replica stays misconfigured.
        None if may_act && node.is_recorder(name) => repair::step(cx),
        None if may_act && node.has_majority && monitors_here(&node.state, node.me, name) => {
            repair::step_if_neglected(cx, neglected_since)
        }
        _ => {}
    }
}

/// Steps the procedure for a plan that this node leads.
fn lead(cx: &mut Context<'_>, plan: &Plan, procedure: &mut Option<Box<Procedure>>) {
    let is_switched = matches!(plan.phase, Phase::Switched { .. });
    let is_new = procedure.is_none() || cx.work.term.id != (plan.failover_epoch, plan.leader_generation);
    if is_new {
        *procedure = None;
        cx.work.term = LeaderTerm::new(cx, plan);
        cx.work.expects_plan = false;
        cx.work.repairs.attempts.clear();
    }
    let procedure = procedure.get_or_insert_with(|| Box::new(Procedure::new(cx.group, plan)));
    let has_crashed = is_new && !is_switched && cx.crash_if_armed(Crash::AfterOpen)
        || matches!(plan.phase, Phase::Chosen { .. }) && cx.crash_if_armed(Crash::AfterChoose)
        || is_switched && cx.crash_if_armed(Crash::AfterSwitch);
    match cx.work.term.closing.clone() {
        _ if has_crashed => {}
        Some(outcome) if !is_switched => cx.close(plan, outcome),
        _ => procedure.step(cx, plan, Input::Evaluate),
    }
    // An automatic promotion must not wait for these commands while the master is gone.
    let is_at_risk = plan.cause.is_requested() || cx.view().has_restarted(&plan.old_address);
    if is_at_risk && !is_switched && !has_crashed && cx.group.ledger.is_none() {
        repair::master::detach_replicas(cx);
    }
}

fn route(cx: &mut Context<'_>, procedure: &mut Option<Box<Procedure>>, reply: &Reply<'_>) {
    if let Some(inquiry) = cx
        .work
        .inquiry
        .as_mut()
        .filter(|_| reply.command.operation == Operation::ReadAll)
    {
        inquiry.waiting.remove(reply.server);
    }
    // The plan has moved on. The monitors will show what the command did.
    if !reply.command.guard.holds(&cx.node.state) {
        return;
    }
    // If the server refuses to list or kill connections, only the guard protects it.
    let is_cut =
        matches!(reply.command.operation, Operation::CutConnections { .. }) && reply.result.is_answer();
    // This node's own connections are closed first. With no unanswered command, those closed were the previous leader's.
    if is_cut && !cx.work.term.unanswered.remove(reply.server) {
        cx.work.term.predecessor_cut.insert(reply.server.clone());
    }
    repair::on_reply(cx, reply);
    if let Some((procedure, plan)) = procedure.as_mut().zip(cx.group.plan.as_deref()) {
        procedure.step(cx, plan, Input::Reply(reply));
    }
}

fn expire_commands(cx: &mut Context<'_>, procedure: &mut Option<Box<Procedure>>) {
    let now = cx.now;
    let expired: Vec<_> = cx
        .work
        .in_flight
        .iter()
        .filter(|(_, command)| now.ms_since(command.sent) >= REPLY_TIMEOUT_MS)
        .map(|(server, _)| server.clone())
        .collect();
    for server in &expired {
        if let Some(command) = &cx.work.in_flight.remove(server) {
            let result = &OperationResult::Unanswered("the command timed out".to_owned());
            route(
                cx,
                procedure,
                &Reply {
                    server,
                    command,
                    result,
                },
            );
        }
    }
    if let Some(oldest) = cx.work.in_flight.values().map(|command| command.sent).min() {
        cx.wake_at(oldest.plus(REPLY_TIMEOUT_MS));
    }
}

/// The `failover-state` and flags that Redis Sentinel would show.
fn executing(plan: &Plan, term: &LeaderTerm) -> Executing {
    Executing {
        state: match plan.phase {
            Phase::Opened => "select_slave",
            Phase::Chosen { .. } if term.has_sent() => "wait_promotion",
            Phase::Chosen { .. } => "send_slaveof_noone",
            Phase::Switched { .. } => "reconf_slaves",
        },
        forced: plan.cause.is_requested(),
    }
}
