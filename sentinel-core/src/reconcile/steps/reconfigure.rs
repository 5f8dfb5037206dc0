//! Finishes a failover after the new address is committed. It demotes the old master at once, points the replicas at the new one
//! `parallel-syncs` at a time, and closes the plan (the log's record of the failover).

use sentinel_proto::EvidenceClass;
use sentinel_proto::event::EventName;
use sentinel_proto::types::HostPort;

use super::switch::LossBound;
use crate::commit::{Conclusion, Plan, PlanOutcome, Step};
use crate::decide::data::protection::is_manually_promoted;
use crate::decide::data::restart::{Verdict, verdict};
use crate::decide::groups::Reconf;
use crate::model::instance::{InstanceFacts, ReplicationLink};
use crate::operation::Operation;
use crate::reconcile::context::{ASK_AGAIN_MS, Context, Reply};
use crate::reconcile::repair::need::{Need, needs};
use crate::reconcile::repair::replicas::{self, Writes};
use crate::reconcile::repair::{loss, master, set_aside, sync};
use crate::time::MonoTime;

/// `REPLICAOF` also closes the monitor's connection, so a replica may appear unreachable for this long afterwards.
const RECONNECT_TIMEOUT_MS: u64 = 1_500;
/// A switch is usually committed within this time. A faster restart of the new master goes unnoticed.
const RESTART_MS: u64 = 50;

#[derive(Debug)]
pub(crate) struct Reconfiguration {
    since: MonoTime,
    loss: LossBound,
}

impl Reconfiguration {
    pub(crate) fn new(cx: &Context<'_>, loss: LossBound) -> Self {
        Self { since: cx.now, loss }
    }

    pub(crate) fn step(&mut self, cx: &mut Context<'_>, plan: &Plan) {
        let needs = needs(cx);
        replicas::announce_held(cx, &needs);
        for (replica, need) in &needs {
            note_copying(cx, plan, replica, *need);
            announce_progress(cx, replica, *need);
        }
        match cx.group.ledger {
            Some(_) => sync::attach(cx, &needs),
            None if cx
                .facts(&cx.group.address)
                .is_some_and(InstanceFacts::has_crashed) =>
            {
                master::detach_replicas(cx)
            }
            None => repoint(cx, plan, &needs),
        }
        // Replicas cannot sync from a new master that is down or has restarted with less data, and the next failover must not wait.
        let is_hopeless = || {
            cx.facts(&cx.group.address)
                .is_some_and(|facts| facts.sdown_since.is_some())
                || verdict(&cx.view()).is_some_and(Verdict::needs_failover)
                || cx.now.ms_since(self.since) > cx.group.options.failover_timeout_ms
        };
        let outcome = match needs.iter().any(|(replica, need)| is_awaited(cx, replica, *need)) {
            false => PlanOutcome::Done,
            true if is_hopeless() => PlanOutcome::DoneForTimeout,
            true => return cx.wake_in(ASK_AGAIN_MS),
        };
        let loss_bound_bytes = loss::at_close(cx, plan, &self.loss);
        cx.conclude(
            plan,
            Conclusion::Close {
                outcome,
                loss_bound_bytes,
            },
        );
    }

    pub(crate) fn on_reply(&mut self, cx: &Context<'_>, plan: &Plan, reply: &Reply<'_>) {
        let is_demotion = matches!(
            reply.command.operation,
            Operation::Follow { .. } | Operation::Freeze { .. }
        ) && *reply.server == plan.old_address;
        if is_demotion && loss::voids_estimate(cx, reply) {
            self.loss.bytes = None
        }
    }
}

/// Sends `REPLICAOF` to every master at once, and to the replicas `parallel-syncs` at a time.
fn repoint(cx: &mut Context<'_>, plan: &Plan, needs: &[(HostPort, Need)]) {
    let parallel = usize::try_from(cx.group.options.parallel_syncs)
        .unwrap_or(1)
        .max(1);
    for (server, reported) in needs {
        let writes = writes_of(plan, server);
        let need = match writes {
            Writes::Paused if may_demote_at_once(cx, plan) => Need::Demotion,
            Writes::Paused | Writes::Untouched => *reported,
        };
        let is_due = need == Need::Demotion || need == Need::Correction && syncing(cx, plan) < parallel;
        if is_due && cx.cancel_late_commands(plan, server).is_ok() {
            replicas::send_replicaof(cx, server, need, writes);
        }
    }
}

/// A planned failover has paused the writes of its old master.
fn writes_of(plan: &Plan, server: &HostPort) -> Writes {
    match plan.cause.is_requested() && *server == plan.old_address {
        true => Writes::Paused,
        false => Writes::Untouched,
    }
}

/// Whether the old master of a planned failover is demoted without waiting for the monitors, because its clients are waiting.
fn may_demote_at_once(cx: &Context<'_>, plan: &Plan) -> bool {
    if cx.work.repairs.attempts.contains_key(&plan.old_address) {
        return false;
    }
    let (view, old) = (cx.view(), &plan.old_address);
    let may_have_restarted = view.snapshot(&cx.group.address).is_none()
        && plan
            .at(Step::Promoted)
            .is_some_and(|at| cx.wall.0.abs_diff(at.0) > RESTART_MS);
    !may_have_restarted
        && verdict(&view).is_none()
        && view.is_recorded_process(old)
        && !is_manually_promoted(&view, old)
}

/// The number of replicas between `reconf_sent` and `reconf_done`. As in Redis Sentinel, none waits for the old master.
fn syncing(cx: &Context<'_>, plan: &Plan) -> usize {
    let attempts = cx.work.repairs.attempts.iter();
    attempts
        .filter(|(server, attempt)| {
            **server != plan.old_address
                && attempt.is_syncing()
                && cx.now.ms_since(attempt.progressed_at) < cx.node.times.reconf_timeout_ms
        })
        .count()
}

/// A reachable replica that does not replicate from the new master yet keeps the plan open.
fn is_awaited(cx: &Context<'_>, replica: &HostPort, need: Need) -> bool {
    let attempt = cx.work.repairs.attempts.get(replica);
    let is_given_up = attempt.is_some_and(|attempt| attempt.stage == Some(Reconf::Done));
    let is_reconnecting = attempt.is_some_and(|attempt| {
        attempt.stage.is_some()
            && cx.now.ms_since(attempt.progressed_at) < cx.with_slack(RECONNECT_TIMEOUT_MS)
    });
    match need {
        Need::Nothing | Need::Loading | Need::Foreign | Need::DataHeld(_) => false,
        Need::Unknown => {
            !is_given_up
                && (is_reconnecting
                    || cx
                        .facts(replica)
                        .is_some_and(|facts| facts.is_reachable(cx.now, 1_000)))
        }
        Need::AwaitLink => !is_given_up,
        Need::Demotion | Need::Correction => !set_aside::is_giving_snapshot(cx, replica),
    }
}

/// Receiving or loading a full copy counts as progress, so the replica does not time out. Nothing waits that long for the old master.
fn note_copying(cx: &mut Context<'_>, plan: &Plan, replica: &HostPort, need: Need) {
    let is_copying = cx.facts(replica).is_some_and(|facts| {
        let link = facts.report.as_ref().map(|report| report.link);
        link == Some(ReplicationLink::Syncing) || facts.class == EvidenceClass::Loading
    });
    if let Some(attempt) = cx.work.repairs.attempts.get_mut(replica)
        && is_copying
        && need == Need::AwaitLink
        && *replica != plan.old_address
    {
        attempt.progressed_at = cx.now;
    }
}

/// Publishes `+slave-reconf-inprog`, `+slave-reconf-done` and `-slave-reconf-sent-timeout`.
fn announce_progress(cx: &mut Context<'_>, replica: &HostPort, need: Need) {
    while let Some(attempt) = cx.work.repairs.attempts.get_mut(replica) {
        let (name, stage) = match (attempt.stage, need) {
            (Some(Reconf::Sent), Need::AwaitLink | Need::Nothing) => {
                (EventName::SlaveReconfInprog, Reconf::InProgress)
            }
            (Some(Reconf::InProgress), Need::Nothing) => (EventName::SlaveReconfDone, Reconf::Done),
            _ if attempt.is_syncing()
                && cx.now.ms_since(attempt.progressed_at) > cx.node.times.reconf_timeout_ms =>
            {
                (EventName::SlaveReconfSentTimeout, Reconf::Done)
            }
            _ => return,
        };
        attempt.stage = Some(stage);
        cx.publish(name, replica);
        replicas::flag(cx, replica, stage);
    }
}
