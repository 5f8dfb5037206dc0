//! Runs a coordinated failover, in which the master hands over to the chosen replica with `FAILOVER TO`. The plan, which is the
//! log's record of the failover, names that replica.
//!
//! Within the `Promoting` state of [`super::procedure`], the [`Stage`] follows what the master reports:
//!
//! ```text
//! Ready --FAILOVER TO--> Waiting --the master is a replica--> Demoted --the replica is a master--> propose Switch
//!  ^  \                   |    \                                 \
//!  |   v no reply         |     v the master is gone              v the replica stays a replica
//! Unknown (successors     |    Fallback: promote it as in an automatic failover
//!          start here)    v refused, timed out or aborted
//!                      Resuming --CLIENT UNPAUSE--> Resumed --> Close
//! ```
//!
//! Invariants:
//! * Once `FAILOVER TO` may have reached the master, the plan is closed only after the master reports that it is not handing over.
//!   Otherwise it could promote a replica that no plan knows of.
//! * Writes are resumed on the old master only then, or after it has become a replica (see [`Operation::Release`]).
//! * Every transition follows a server's report, so a repeated command or a successor does no harm.
//!
//! Unlike Valkey 9's `sentinelFailoverSendFailover`, this does not wait until `failover-timeout` for a replica that is down.

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::role::RoleReport;
use sentinel_proto::types::HostPort;
use smol_str::SmolStr;

use super::context::{Context, Flow, Reply, Stop, WAIT, aborted};
use super::procedure::Strategy;
use super::steps::pause::{LONGEST_PAUSE_MS, OFFSET_POLL_MS, offset_of, unsigned};
use super::steps::promote::{MasterRole, Promotion, announce};
use super::steps::reconfigure::Releases;
use super::steps::revoke::Revocation;
use super::steps::{hold, rollback, select, switch};
use crate::commit::{Plan, PlanOutcome};
use crate::decide::data::Loss;
use crate::decide::data::unrelated::is_unrelated;
use crate::decide::quorum::receiving_replica;
use crate::model::instance::InstanceFacts;
use crate::operation::{Crash, Operation, OperationResult};
use crate::time::MonoTime;

/// No hand-over starts with less than this left of `failover-timeout`.
const MIN_TIME_LEFT_MS: u64 = 1_000;
const MASTER_POLL_MS: u64 = 100;
/// A hand-over usually takes milliseconds, so the replica is polled quickly for this long, and slowly afterwards.
const EAGER_MS: u64 = 1_000;
const SLOW_POLL_MS: u64 = 25;

#[derive(Debug)]
pub(super) struct Coordinated {
    stage: Stage,
    promotion: Promotion,
    /// Stops writes on a master that returns after the fallback has promoted the replica.
    revocation: Revocation,
    /// After the hand-over, both servers disconnect their clients, end the pause and rewrite their files.
    releases: Releases,
    /// The ID of the replication stream that the master hands over.
    replid: Option<SmolStr>,
    /// The server that the old master replicated from when it was last asked.
    master_follows: Option<HostPort>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Ready,
    /// `FAILOVER TO` may have been sent: ask the master.
    Unknown {
        /// If the master turns out not to be handing over, resume writes and give up instead of sending the command again.
        was_refused: bool,
    },
    Waiting(Waiting),
    Demoted {
        since: MonoTime,
    },
    Resuming,
    Resumed,
    Fallback,
}

/// The master has paused writes and waits for the replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Waiting {
    since: MonoTime,
    /// The master's final offset, and whether the replica has reached it.
    offset: Option<u64>,
    is_reached: bool,
    ask_master_at: MonoTime,
    claim: RoleClaim,
}

/// The server at the replica's address reports the master role. It may be another process, so its replication history is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RoleClaim {
    None,
    Unchecked,
    Refuted,
}

impl Strategy for Coordinated {
    fn start(cx: &Context<'_>, promotion: Promotion) -> Self {
        let stage = match cx.work.term.may_have_begun() {
            true => Stage::Unknown { was_refused: false },
            false => Stage::Ready,
        };
        Self {
            stage,
            promotion,
            revocation: Revocation::new(cx),
            releases: Releases::default(),
            replid: None,
            master_follows: None,
        }
    }

    fn promotion(&mut self) -> &mut Promotion {
        &mut self.promotion
    }

    fn act(
        &mut self,
        cx: &mut Context<'_>,
        plan: &Plan,
        rollback: Option<PlanOutcome>,
    ) -> Option<PlanOutcome> {
        let master_role = match self.stage {
            Stage::Demoted { .. } | Stage::Fallback => MasterRole::IsPromotion,
            // The old master is still a master.
            _ => MasterRole::IsManual,
        };
        self.revocation.observe(cx, plan, &self.promotion.replica);
        self.promotion.observe(cx, plan, master_role);
        let outcome = rollback.or_else(|| aborted(self.promote(cx, plan)))?;
        rollback::step(cx, plan, &mut self.promotion, Some(&mut self.revocation), outcome)
    }

    fn take(
        &mut self,
        cx: &mut Context<'_>,
        reply: &Reply<'_>,
        mut rollback: Option<PlanOutcome>,
    ) -> Option<PlanOutcome> {
        let (from_replica, backoff) = (
            *reply.server == self.promotion.replica,
            &mut self.promotion.backoff,
        );
        match (reply.parts(), self.stage) {
            ((Operation::Release { .. }, _), _) => self.releases.on_reply(cx, reply),
            ((_, OperationResult::Denied(_)), _) => {
                rollback = self.revocation.on_reply(cx, &mut self.promotion, reply, rollback)
            }
            ((Operation::HandOver { .. }, OperationResult::Done { .. }), _) => {
                self.revocation.revoked_at.get_or_insert(cx.wall);
                self.begin_waiting(cx, reply.report());
            }
            ((Operation::HandOver { .. }, OperationResult::Refused(_)), _) => {
                self.stage = Stage::Unknown { was_refused: true }
            }
            ((Operation::HandOver { .. }, _), _) => {
                backoff.retry(cx.now);
                self.stage = Stage::Unknown { was_refused: false };
            }
            ((Operation::ReadReplication, _), Stage::Waiting(waiting)) if from_replica => {
                self.check_claim(cx, waiting, reply)
            }
            ((Operation::ReadReplication | Operation::AbortHandOver, _), _) if !from_replica => {
                self.on_master_report(cx, reply)
            }
            ((Operation::ResumeWrites, _), Stage::Resuming) if reply.is_lost() => backoff.retry(cx.now),
            ((Operation::ResumeWrites, _), Stage::Resuming) => self.stage = Stage::Resumed,
            ((Operation::ReadRole, _), Stage::Waiting(_) | Stage::Demoted { .. }) => {
                self.on_replica_role(cx, reply)
            }
            _ => rollback = self.revocation.on_reply(cx, &mut self.promotion, reply, rollback),
        }
        rollback
    }

    fn into_releases(self) -> Option<Releases> {
        (self.stage != Stage::Fallback).then_some(self.releases)
    }
}

impl Coordinated {
    fn promote(&mut self, cx: &mut Context<'_>, plan: &Plan) -> Flow {
        select::confirm(cx, plan, &mut self.promotion)?;
        let old_role = cx.facts(&plan.old_address).and_then(InstanceFacts::role);
        if !self.promotion.is_promoted() {
            self.hand_over(cx, plan)?;
        } else if self.stage != Stage::Fallback {
            self.releases.before_switch(cx, &self.promotion.replica)?;
        } else if old_role == Some(ReportedRole::Master) || self.revocation.has_begun() {
            self.revocation.step(cx, plan, &mut self.promotion)?;
        }
        if self.promotion.is_promoted() {
            self.promotion.estimate_loss(cx, plan);
            return switch::step(cx, plan, &mut self.promotion, self.revocation.revoked_at);
        }
        self.promotion.check(cx, plan)?;
        let comparison = self.revocation.comparison(cx, &self.promotion.replica);
        self.promotion.send(cx, plan, comparison)
    }

    /// Complete when the replica counts as promoted, or this node must promote it.
    fn hand_over(&mut self, cx: &mut Context<'_>, plan: &Plan) -> Flow {
        let (master, replica) = (&plan.old_address, &self.promotion.replica.clone());
        let spent_ms = cx.now.ms_since(cx.work.term.started);
        let left_ms = cx.group.options.failover_timeout_ms.saturating_sub(spent_ms);
        let next = self.next(cx, plan, left_ms);
        if next == Next::FallBack {
            if std::mem::replace(&mut self.stage, Stage::Fallback) != Stage::Fallback {
                self.promotion.restart_clock(cx);
            }
            return Ok(());
        }
        cx.wake_in(MASTER_POLL_MS);
        cx.not_before(self.promotion.backoff.not_before)?;
        let operation = match next {
            Next::Poll => return self.poll(cx, master),
            // The reply to a command in flight decides first.
            _ if cx.work.in_flight.contains_key(master) => return WAIT,
            Next::Wait | Next::FallBack => return WAIT,
            Next::Send(operation) => operation,
            Next::Close(outcome) => {
                if matches!(self.stage, Stage::Demoted { .. }) {
                    self.stage = Stage::Fallback;
                    self.revocation.note_hand_over();
                }
                if self.revocation.may_be_demoted() || cx.work.term.unanswered.contains(replica) {
                    return Err(Stop::Abort(outcome));
                }
                cx.close(plan, outcome);
                return WAIT;
            }
            Next::AskAgain => {
                self.stage = Stage::Unknown { was_refused: true };
                return self.hand_over(cx, plan);
            }
            Next::AssumePromoted => {
                self.promotion.handed_over(cx);
                self.releases.skip(replica);
                return Ok(());
            }
        };
        cx.cancel_late_commands(plan, master)?;
        let begins = matches!(operation, Operation::HandOver { .. });
        if begins {
            hold::step(cx)?;
        }
        if cx.send(master, operation) && begins {
            announce(cx, replica);
        }
        WAIT
    }

    fn next(&self, cx: &Context<'_>, plan: &Plan, left_ms: u64) -> Next {
        let (address, replica, view) = (&plan.old_address, &self.promotion.replica, cx.view());
        let (master, master_answers) = (cx.facts(address), cx.may_answer(address));
        let master_is_down = !master_answers && master.is_some_and(|f| f.sdown_since.is_some());
        // Wait for a silent master to answer or become SDOWN before giving up its writes. These two classes can last forever.
        let is_undecided = master.is_some_and(|f| {
            f.sdown_since.is_none() && !matches!(f.class, EvidenceClass::Auth | EvidenceClass::OurFault)
        });
        // If a replica still receives from the master, only this node has lost it.
        let master_is_lost = master_is_down && receiving_replica(cx.group, cx.observations, cx.now).is_none()
            || !master_answers && left_ms == 0 && !is_undecided;
        let replica_is_down = cx.facts(replica).is_some_and(|f| f.sdown_since.is_some());
        let timeout = Next::Close(PlanOutcome::ReplicaTimeout);
        match self.stage {
            Stage::Ready if master_is_down || is_unrelated(&view, address) || left_ms < MIN_TIME_LEFT_MS => {
                Next::Close(PlanOutcome::RevokeTimeout)
            }
            Stage::Ready if replica_is_down => timeout,
            Stage::Ready if master_answers => Next::Send(Operation::HandOver {
                to: replica.clone(),
                ms: left_ms.min(LONGEST_PAUSE_MS),
            }),
            Stage::Unknown { .. } if master_is_lost => Next::FallBack,
            Stage::Unknown { .. } if master_answers => Next::Send(Operation::ReadReplication),
            Stage::Waiting(waiting) => match master_answers {
                false if master_is_lost || waiting.is_reached => Next::FallBack,
                true if left_ms == 0 || replica_is_down || waiting.claim == RoleClaim::Refuted => {
                    Next::Send(Operation::AbortHandOver)
                }
                _ => Next::Poll,
            },
            // The master steps down only after the replica has taken over. If the replica then hangs, the next failover replaces it.
            Stage::Demoted { .. } if replica_is_down && master_answers => match self.was_redirected(cx, plan)
            {
                true => timeout,
                false => Next::AssumePromoted,
            },
            // The replica has restarted since it took over, and replicates from the master in its file.
            Stage::Demoted { since } if self.stays_a_replica(cx, since) => {
                let master_has_more =
                    master_answers && !view.are_rules_off() && view.loss(replica, address) != Loss::None;
                if master_has_more { timeout } else { Next::FallBack }
            }
            Stage::Demoted { .. } if left_ms == 0 => Next::FallBack,
            Stage::Demoted { .. } => Next::Poll,
            // The pause expires by itself, and a lost master is a matter for the next plan.
            Stage::Resuming if master_is_lost => timeout,
            Stage::Resuming if master_answers => Next::Send(Operation::ResumeWrites),
            Stage::Ready | Stage::Unknown { .. } | Stage::Resuming => Next::Wait,
            Stage::Resumed => timeout,
            Stage::Fallback => {
                let serves =
                    master_answers && master.and_then(InstanceFacts::role) == Some(ReportedRole::Master);
                if serves && rollback::may_stay_master(cx, plan) {
                    Next::AskAgain
                } else {
                    Next::FallBack
                }
            }
        }
    }

    /// Whether the old master replicates from a replica other than the chosen one, which means that an operator reconfigured it.
    fn was_redirected(&self, cx: &Context<'_>, plan: &Plan) -> bool {
        let record = cx.group.lineage.servers.get(&plan.old_address);
        let is_same_process = cx
            .facts(&plan.old_address)
            .zip(record)
            .is_some_and(|(facts, record)| record.run_id == facts.run_id);
        is_same_process
            && self.master_follows.as_ref().is_some_and(|other| {
                *other != self.promotion.replica && cx.group.replicas.contains_key(other)
            })
    }

    /// Uses the monitor's report, because the connection for commands may still be waiting for a reply.
    fn stays_a_replica(&self, cx: &Context<'_>, since: MonoTime) -> bool {
        cx.facts(&self.promotion.replica).is_some_and(|facts| {
            facts
                .report
                .as_ref()
                .is_some_and(|report| report.role == ReportedRole::Replica && report.at > since)
                && facts.answers(cx.now, EAGER_MS)
                && cx.now.ms_since(since) > cx.with_slack(EAGER_MS)
        })
    }

    /// Asks the replica whether it is a master, and from time to time the master whether it is still trying.
    fn poll(&mut self, cx: &mut Context<'_>, master: &HostPort) -> Flow {
        let replica = &self.promotion.replica;
        announce(cx, replica);
        let (since, claim) = match self.stage {
            Stage::Waiting(waiting) => (waiting.since, waiting.claim),
            Stage::Demoted { since } => (since, RoleClaim::None),
            _ => return WAIT,
        };
        cx.send(
            replica,
            if claim == RoleClaim::Unchecked {
                Operation::ReadReplication
            } else {
                Operation::ReadRole
            },
        );
        if let Stage::Waiting(waiting) = &mut self.stage
            && waiting.ask_master_at <= cx.now
        {
            waiting.ask_master_at = cx.now.plus(MASTER_POLL_MS);
            cx.send(master, Operation::ReadReplication);
        }
        let pause_ms = if cx.now.ms_since(since) < EAGER_MS {
            OFFSET_POLL_MS
        } else {
            SLOW_POLL_MS
        };
        self.promotion.backoff.not_before = Some(cx.now.plus(pause_ms));
        cx.wait(pause_ms)
    }

    fn begin_waiting(&mut self, cx: &Context<'_>, report: Option<&InstanceReport>) {
        self.replid = report.and_then(|report| report.replid.clone());
        self.stage = Stage::Waiting(Waiting {
            since: cx.now,
            offset: unsigned(report.and_then(|report| report.master_repl_offset)),
            is_reached: false,
            ask_master_at: cx.now.plus(MASTER_POLL_MS),
            claim: RoleClaim::None,
        });
    }

    fn on_master_report(&mut self, cx: &Context<'_>, reply: &Reply<'_>) {
        let Some((report, role)) = reply.report().and_then(|report| Some((report, report.role?))) else {
            return self.promotion.backoff.retry(cx.now);
        };
        self.master_follows = report.master();
        let is_trying = report.is_handing_over();
        match (self.stage, role) {
            (Stage::Unknown { .. }, _) if is_trying => self.begin_waiting(cx, Some(report)),
            _ if is_trying => {}
            (Stage::Unknown { was_refused: false }, ReportedRole::Master) => self.stage = Stage::Ready,
            (Stage::Unknown { .. } | Stage::Waiting(_), ReportedRole::Master) => self.stage = Stage::Resuming,
            (Stage::Unknown { .. } | Stage::Waiting(_), ReportedRole::Replica) => {
                self.stage = Stage::Demoted { since: cx.now }
            }
            _ => {}
        }
        if is_trying && reply.command.operation == Operation::AbortHandOver {
            self.promotion.backoff.retry(cx.now);
        }
    }

    fn on_replica_role(&mut self, cx: &mut Context<'_>, reply: &Reply<'_>) {
        match (
            &mut self.stage,
            matches!(reply.role(), Some(RoleReport::Master { .. })),
        ) {
            (Stage::Waiting(waiting), true) if self.replid.is_some() => {
                waiting.claim = RoleClaim::Unchecked;
                self.promotion.backoff.end_delay();
            }
            (_, true) => self.confirm(cx),
            (Stage::Waiting(waiting), false) => {
                waiting.is_reached |=
                    waiting.offset.is_some() && offset_of(reply.role(), reply.report()) >= waiting.offset
            }
            (_, false) => {}
        }
    }

    /// The master at the replica's address is that replica if its history branched off where the old master's ended.
    fn check_claim(&mut self, cx: &mut Context<'_>, waiting: Waiting, reply: &Reply<'_>) {
        let Some(report) = reply.report() else {
            // Without INFO, nothing can be compared.
            if matches!(reply.result, OperationResult::Refused(_)) {
                self.confirm(cx);
            }
            return;
        };
        let has_all = waiting.offset.is_none() || unsigned(report.second_repl_offset) > waiting.offset;
        if report.role != Some(ReportedRole::Master) {
            self.stage = Stage::Waiting(Waiting {
                claim: RoleClaim::None,
                ..waiting
            });
        } else if report.replid2 != self.replid || !has_all {
            self.stage = Stage::Waiting(Waiting {
                claim: RoleClaim::Refuted,
                ..waiting
            });
        } else {
            self.promotion.report = Some(Box::new(report.clone()));
            self.confirm(cx);
        }
    }

    fn confirm(&mut self, cx: &mut Context<'_>) {
        self.promotion.handed_over(cx);
        cx.crash_if_armed(Crash::AfterPromotion);
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Next {
    Wait,
    Poll,
    /// Send this command to the master.
    Send(Operation),
    Close(PlanOutcome),
    /// The replica has taken over, although it has not confirmed that.
    AssumePromoted,
    /// The master is back before the fallback has promoted anything.
    AskAgain,
    FallBack,
}
