//! Promotes the replica that the plan (the log's record of the failover) has chosen, with `REPLICAOF NO ONE`. If the replica is
//! unreachable, refuses or has become unfit, this step replaces it or aborts the failover.

use sentinel_proto::event::EventName;
use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::role::RoleReport;
use sentinel_proto::types::{HostPort, WallTime};

use super::pause::reports_role;
use super::select::{self, may_choose};
use super::switch::LossBound;
use crate::commit::{Plan, PlanCause, PlanOutcome};
use crate::deadlines::ANSWERING_MS;
use crate::decide::data::gate::RoleChange;
use crate::decide::data::lag::estimate_loss;
use crate::decide::data::restart::has_copied_stale_master;
use crate::decide::data::unrelated::is_unrelated;
use crate::model::history::Position;
use crate::model::instance::InstanceFacts;
use crate::operation::{Crash, Operation, OperationResult};
use crate::reconcile::context::{ASK_AGAIN_MS, Context, Flow, REEVALUATE_MS, Reply, Stop, WAIT};
use crate::reconcile::work::{Origin, Sent};
use crate::time::MonoTime;

/// An unreachable replica is given up after this long, if there is another.
const GIVE_UP_MS: u64 = 500;
/// A promotion that could not be sent for this long is considered again, because other replicas may have more by then.
const COMMAND_VALID_MS: u64 = 500;
/// A server that has reconnected reports its `run_id` within this time.
const IDENTIFY_MS: u64 = 2_500;

/// The progress on one chosen replica.
#[derive(Debug)]
pub(crate) struct Promotion {
    pub(crate) replica: HostPort,
    pub(super) status: Status,
    /// The status before the promotion in flight was sent.
    status_before: Status,
    /// Earlier reports of its role do not count.
    since: MonoTime,
    pub(crate) backoff: Backoff,
    pub(super) objection: Option<Objection>,
    pub(super) demotion: super::rollback::Demotion,
    /// Its INFO right after the promotion.
    pub(crate) report: Option<Box<InstanceReport>>,
    pub(crate) loss: LossBound,
    /// The switch, or (below) another replica, has been proposed. Either proposal may be committed at any time.
    pub(crate) is_switch_proposed: bool,
    pub(super) is_replacement_proposed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Replica,
    /// A promotion may be in flight or done. The plan must not be closed.
    Unknown,
    Promoted(WallTime),
}

/// Why the chosen replica may have to be given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Objection {
    /// It has refused a command.
    Refused,
    /// It is no longer the server that was chosen. This is final.
    Unfit,
}

/// What a pause has established about the replica. The default is nothing.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Comparison {
    pub(super) has_caught_up: bool,
    /// It has caught up, and wrote its configuration file just before the pause.
    pub(super) is_disk_tested: bool,
    /// Until when a command may rely on the pause.
    pub(super) valid_until: Option<MonoTime>,
}

/// When the next command may be sent.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    tries: u32,
    failing_since: Option<MonoTime>,
    pub(crate) not_before: Option<MonoTime>,
}

impl Backoff {
    /// Delays the next command by 0.1 s, doubling up to 5 s.
    pub(crate) fn retry(&mut self, now: MonoTime) {
        self.not_before = Some(now.plus(100u64.saturating_mul(1 << self.tries.min(6)).min(5_000)));
        self.tries = self.tries.saturating_add(1);
    }

    /// Complete if a command may be sent now. The next one then waits for `interval_ms`.
    pub(super) fn take_turn(&mut self, cx: &mut Context<'_>, interval_ms: u64) -> Flow {
        cx.not_before(self.not_before)?;
        self.not_before = Some(cx.now.plus(interval_ms));
        Ok(())
    }

    pub(crate) fn end_delay(&mut self) {
        self.not_before = None;
    }

    /// Like `retry`, but also starts the timer after which the replica is given up.
    fn fail(&mut self, now: MonoTime) {
        self.failing_since.get_or_insert(now);
        self.retry(now);
    }
}

impl Promotion {
    pub(crate) fn new(cx: &Context<'_>, replica: &HostPort) -> Self {
        Self {
            replica: replica.clone(),
            status: Status::Replica,
            status_before: Status::Replica,
            since: cx.now,
            backoff: Backoff::default(),
            objection: None,
            demotion: super::rollback::Demotion::NotStarted,
            report: None,
            loss: LossBound::default(),
            is_switch_proposed: false,
            is_replacement_proposed: false,
        }
    }

    /// Starts the first promotion of this node's term as failover leader. A predecessor may already have sent the command.
    pub(crate) fn first(cx: &Context<'_>, replica: &HostPort) -> Self {
        let status = if cx.work.term.may_have_begun() {
            Status::Unknown
        } else {
            Status::Replica
        };
        Self {
            status,
            ..Self::new(cx, replica)
        }
    }

    pub(crate) fn is_promoted(&self) -> bool {
        matches!(self.status, Status::Promoted(_))
    }

    pub(super) fn is_unfit(&self) -> bool {
        self.objection == Some(Objection::Unfit)
    }

    /// Whether it is not promoted, and has ended or is subjectively down. A promotion that it may have received is not waited for.
    pub(super) fn is_gone(&self, cx: &Context<'_>) -> bool {
        let facts = cx.facts(&self.replica);
        !self.is_promoted()
            && facts.is_some_and(|facts| {
                facts.has_crashed() || !facts.answers(cx.now, ANSWERING_MS) && facts.sdown_since.is_some()
            })
    }

    fn is_failing(&self, cx: &Context<'_>) -> bool {
        let since = self.backoff.failing_since;
        since.is_some_and(|since| cx.now.ms_since(since) >= GIVE_UP_MS)
    }

    /// Whether another replica would be tried now.
    pub(crate) fn has_failed(&self, cx: &Context<'_>) -> bool {
        !self.is_promoted() && (self.is_unfit() || self.is_failing(cx) || self.is_gone(cx))
    }

    fn note_promoted(&mut self, cx: &Context<'_>) {
        if !self.is_promoted() {
            self.status = Status::Promoted(cx.wall);
        }
    }

    /// Continues after a rollback was given up, with all of `failover-timeout`.
    pub(crate) fn restart(&mut self, cx: &mut Context<'_>) {
        self.demotion = super::rollback::Demotion::NotStarted;
        (cx.work.term.started, self.backoff) = (cx.now, Backoff::default());
    }

    /// No promotion can still take effect. A promoted server has a new replication ID, so it looks unrelated for a moment.
    pub(crate) fn is_untouched(&self, cx: &Context<'_>) -> bool {
        self.status == Status::Replica || cx.work.term.origin == Origin::Own && !cx.work.term.has_sent()
    }

    /// Reads the monitor's report. This is how a successor detects that the promotion has already happened.
    pub(crate) fn observe(&mut self, cx: &Context<'_>, plan: &Plan) {
        if !self.is_switch_proposed && self.was_overwritten(cx) {
            (self.objection, self.status) = (Some(Objection::Unfit), Status::Replica);
            return;
        }
        if may_choose(plan) && self.is_impostor(cx) {
            if !self.is_promoted() {
                (self.objection, self.status) = (Some(Objection::Unfit), Status::Replica);
            }
            return;
        }
        let facts = cx
            .facts(&self.replica)
            .filter(|facts| facts.connected && !cx.work.candidates.may_be_other(plan, facts));
        let report = facts.and_then(|facts| facts.report.as_ref());
        if report.is_some_and(|report| report.role == ReportedRole::Master && report.at > self.since) {
            self.note_promoted(cx);
        }
    }

    /// Whether it was promoted without the history that it was chosen for. It can copy a restarted master even after its recheck.
    fn was_overwritten(&self, cx: &Context<'_>) -> bool {
        let Some(chosen) = cx.work.candidates.snapshot(&self.replica) else {
            return false;
        };
        let monitored = || {
            let snapshot = cx.facts(&self.replica)?.snapshot.as_ref()?;
            let is_promoted = snapshot.run_id == chosen.run_id && snapshot.role == ReportedRole::Master;
            snapshot.former.clone().filter(|_| is_promoted)
        };
        let fork = self.report.as_deref().map_or_else(monitored, Position::before);
        let is_other_history = |fork: &Position| {
            let view = cx.view();
            Some(&fork.id) != view.recorded_master_id()
                && chosen.position().is_some_and(|had| !view.includes(fork, &had))
        };
        chosen.role == ReportedRole::Replica
            && fork.is_some_and(|fork| fork.id != chosen.id && is_other_history(&fork))
    }

    /// Whether the master at the replica's address cannot result from the promotion. A leader that has restarted does not know
    /// which process was chosen.
    fn is_impostor(&self, cx: &Context<'_>) -> bool {
        let (view, replica) = (cx.view(), &self.replica);
        let never_promoted = view
            .snapshot(replica)
            .filter(|snapshot| snapshot.former.is_none() && snapshot.memory.followed.is_none());
        let is_unknown = cx.work.candidates.run_id(replica).is_none() && view.has_restarted(replica);
        never_promoted.is_some_and(|snapshot| is_unrelated(&view, replica) || is_unknown && snapshot.is_empty)
    }

    /// Complete if the replica is still worth promoting, and may be sent a command. Otherwise replaces it, or aborts.
    pub(crate) fn check(&mut self, cx: &mut Context<'_>, plan: &Plan) -> Flow {
        let (facts, started) = (cx.facts(&self.replica), cx.work.term.started);
        let is_master = facts.and_then(InstanceFacts::role) == Some(ReportedRole::Master);
        if is_master
            && facts.is_some_and(|f| {
                !f.has_current_snapshot
                    && f.connected
                    && cx.now.ms_since(f.class_since) < cx.with_slack(IDENTIFY_MS)
            })
        {
            return cx.wait(REEVALUATE_MS);
        }
        if may_choose(plan)
            && is_unrelated(&cx.view(), &self.replica)
            && (!is_master || self.is_untouched(cx))
        {
            self.objection = Some(Objection::Unfit);
        }
        // A leader that has restarted does not know which history was named.
        if plan.cause == (PlanCause::Named { accept_loss: false })
            && has_copied_stale_master(&cx.view(), &self.replica)
        {
            self.objection = Some(Objection::Unfit);
        }
        let is_failing = self.is_failing(cx);
        if may_choose(plan) && (self.is_unfit() || is_failing) {
            let failed: Vec<HostPort> = plan.failed.iter().chain([&self.replica]).cloned().collect();
            if cx.select(&failed, started).chosen.is_some() {
                return select::replace(cx, plan, self);
            }
        }
        // An open plan keeps a master that starts through `boot-role` from returning.
        if self.is_unfit() || !plan.cause.is_requested() && is_failing && self.is_gone(cx) {
            return Err(Stop::Abort(PlanOutcome::NoGoodReplica));
        }
        // Paused clients do not wait for a replica that refuses.
        if self.objection == Some(Objection::Refused) && plan.cause.is_requested()
            || cx.now.ms_since(started) > cx.group.options.failover_timeout_ms
        {
            return Err(Stop::Abort(PlanOutcome::ReplicaTimeout));
        }
        cx.not_before(self.backoff.not_before)?;
        cx.cancel_late_commands(plan, &self.replica)
    }

    /// Sends the promotion. [`Self::on_reply`] handles the reply.
    pub(crate) fn send(&mut self, cx: &mut Context<'_>, plan: &Plan, comparison: Comparison) -> Flow {
        if self.is_untouched(cx) {
            if may_choose(plan) && !comparison.has_caught_up {
                select::reselect(cx, plan, self)?;
            }
        } else if cx.facts(&self.replica).and_then(InstanceFacts::role) != Some(ReportedRole::Master) {
            // No earlier command can still arrive, so its role is conclusive. A master is promoted again, to check its identity.
            cx.send(&self.replica, Operation::ReadRole);
            return cx.wait(ASK_AGAIN_MS);
        }
        if self.is_replacement_proposed {
            cx.reassign(plan, plan.failover_leader);
            return WAIT;
        }
        let chosen = cx.work.candidates.snapshot(&self.replica).cloned();
        let change = RoleChange::Promote {
            chosen: chosen.as_deref(),
            is_disk_tested: comparison.is_disk_tested,
        };
        let not_after = comparison
            .valid_until
            .or_else(|| may_choose(plan).then(|| cx.now.plus(cx.with_slack(COMMAND_VALID_MS))));
        if cx.change_role(&self.replica, change, not_after) {
            self.status_before = std::mem::replace(&mut self.status, Status::Unknown);
            announce(cx, &self.replica);
        }
        WAIT
    }

    /// Handles any reply before the switch. A read that finds a master counts as a promotion only if `trusts_reads`; otherwise the
    /// monitor, which also knows the process, decides.
    pub(crate) fn on_reply(&mut self, cx: &mut Context<'_>, reply: &Reply<'_>, trusts_reads: bool) {
        use OperationResult::{Denied, Done, Refused, Unanswered};
        let (operation, result) = reply.parts();
        if matches!(result, Unanswered(_))
            && !operation.is_read()
            && !matches!(operation, Operation::CutConnections { .. })
        {
            cx.work.term.unanswered.insert(reply.server.clone());
        }
        match (operation, result) {
            (Operation::ReadAll, _) => {}
            (_, Denied(_)) => self.backoff.retry(cx.now),
            (Operation::Promote { .. }, _) => self.on_promote_reply(cx, reply),
            (Operation::CutConnections { .. }, _) if reply.is_lost() => self.backoff.fail(cx.now),
            (Operation::PauseWrites { .. } | Operation::ResumeWrites, _) if reply.is_lost() => {
                self.backoff.retry(cx.now)
            }
            (Operation::ReadRole, _) if reply.is_lost() && self.status == Status::Unknown => {
                self.backoff.fail(cx.now)
            }
            // A replica that is busy with a script would refuse the promotion too.
            (Operation::ReadRole, Refused(_)) if self.status == Status::Unknown => {
                self.objection.get_or_insert(Objection::Refused);
                self.backoff.fail(cx.now);
            }
            (Operation::ReadRole | Operation::ReadReplication, Done { .. }) => {
                if reports_role(reply.role(), reply.report(), ReportedRole::Replica) {
                    self.status = Status::Replica;
                }
                if trusts_reads && reports_role(reply.role(), reply.report(), ReportedRole::Master) {
                    self.note_promoted(cx);
                }
            }
            (
                Operation::TakeBack { .. },
                Done {
                    role: Some(RoleReport::Replica { .. }),
                    ..
                },
            ) => {
                (self.status, self.since, self.backoff.not_before) =
                    (Status::Replica, reply.command.sent, None);
            }
            // The repair between plans deals with a second master.
            (Operation::TakeBack { .. }, Refused(_)) => self.status = Status::Replica,
            _ => {}
        }
    }

    fn on_promote_reply(&mut self, cx: &mut Context<'_>, reply: &Reply<'_>) {
        if !self.is_promoted() {
            self.status = match reply.result {
                OperationResult::Unanswered(_) => Status::Unknown,
                OperationResult::Unreachable(_) => self.status_before,
                _ => Status::Replica,
            };
        }
        match reply.result {
            OperationResult::Done {
                role: Some(RoleReport::Master { .. }),
                report,
            } => {
                (self.status, self.report) = (Status::Promoted(cx.wall), report.clone());
                cx.crash_if_armed(Crash::AfterPromotion);
            }
            // A retry would be refused too, so another candidate is tried at once.
            OperationResult::Refused(_) => {
                self.objection.get_or_insert(Objection::Refused);
                self.backoff.failing_since = Some(MonoTime(cx.now.0.saturating_sub(GIVE_UP_MS)));
                self.backoff.retry(cx.now);
            }
            OperationResult::Unfit(_) => self.objection = Some(Objection::Unfit),
            _ => self.backoff.fail(cx.now),
        }
    }

    /// Estimates what the old master had beyond this replica, unless the loss is known.
    pub(crate) fn estimate_loss(&mut self, cx: &Context<'_>, plan: &Plan) {
        if self.loss.bytes.is_none() {
            self.loss = LossBound {
                bytes: estimate_loss(&cx.view(), &plan.old_address, &self.replica),
                estimated_for: cx.facts(&plan.old_address).map(|facts| facts.run_id.clone()),
            };
        }
    }
}

/// Publishes `+failover-state-wait-promotion`, once per term as failover leader.
pub(crate) fn announce(cx: &mut Context<'_>, replica: &HostPort) {
    if std::mem::replace(&mut cx.work.term.sent, Sent::ByThisNode) != Sent::ByThisNode {
        cx.publish(EventName::FailoverStateWaitPromotion, replica);
    }
}
