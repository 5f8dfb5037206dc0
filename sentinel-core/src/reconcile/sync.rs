//! Runs a failover under `durability sync`, automatic or planned.
//!
//! The log holds the failover's progress (the plan) and the replicas that may have confirmed a write (the ledger). Each server is
//! parked, which detaches it and makes it read-only, and replies with a receipt: its run ID and final offset. The rules in
//! `model/durability.rs` then decide which server may be promoted.
//! Releasing a replica removes it from the ledger.
//!
//! ```text
//! Starting --planned: pause writes--> Pausing --> CatchingUp --> Parking --> Promoted --Switch--> Reconfiguring --> Close
//!    |  \                                            |             ^
//!    |   `--automatic, or the master is gone---------|-------------'
//!    v the master is back                            v no replica catches up
//!  Close                                          CatchUpFailed --resume writes--> Close
//!
//! Parking: park the replicas, then the master -> commit their releases and the choice -> promote
//! ```
//!
//! A successor starts again at the top. A plan may close in any state: replicas are attached again only if the committed
//! master process still serves, and otherwise the next plan continues from the ledger.

use std::collections::BTreeSet;

use sentinel_proto::EvidenceClass;
use sentinel_proto::event::{Event, EventName, InstanceRef};
use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::types::{HostPort, WallTime};

use super::context::{Context, Flow, Input, REEVALUATE_MS, Reply, Stop, WAIT};
use super::repair::sync::{self as repair, is_due, park, receipts};
use super::steps::hold;
use super::steps::pause::{CatchUp, LONGEST_PAUSE_MS, Pause};
use super::steps::promote::announce;
use super::steps::reconfigure::Reconfiguration;
use super::steps::switch::{LossBound, conclusion};
use crate::commit::{Conclusion, LedgerChange, Phase, Plan, PlanCause, PlanOutcome, Step};
use crate::deadlines::silence_ms;
use crate::decide::data::gate::RoleChange;
use crate::decide::data::sync;
use crate::decide::groups::GroupsEffect;
use crate::decide::quorum::sync::is_replicating;
use crate::decide::quorum::{is_seen_serving, receiving_replica};
use crate::model::durability::{Ledger, Receipt};
use crate::model::history::Position;
use crate::operation::{Crash, Operation, OperationResult};
use crate::time::MonoTime;

/// The length of the write pause. It is short, because a successor pauses again. If it runs out, the old master is ahead when it is
/// parked, and is promoted again.
const PAUSE_MS: u64 = 1_500;
/// All replicas get this long to catch up, so that priority can decide between them.
const ALL_CAUGHT_UP_MS: u64 = 100;
/// The catch-up fails if no replica has caught up by then.
const ONE_CAUGHT_UP_MS: u64 = 1_000;
/// A plan that has no candidate by then is closed.
const CHOICE_MS: u64 = 2_500;

#[derive(Debug, Default)]
pub(super) struct SyncFailover {
    state: State,
    pause: Pause,
    /// The master may be paused, and this node has not yet tried to end that.
    owes_resume: bool,
    /// When the plan last waited for a slow server, or for the proxies.
    waited_at: Option<MonoTime>,
    /// Servers whose promotion failed.
    failed: BTreeSet<HostPort>,
    /// A server that was found unparked after a restart, with the version of the ledger that did not know it.
    alarm: Option<(u64, HostPort)>,
}

#[derive(Debug, Default)]
enum State {
    /// An automatic plan parks from this state, because it has no pause to record.
    #[default]
    Starting,
    Pausing,
    CatchingUp(CatchUp),
    CatchUpFailed,
    /// Holds the result of the pause, if a replica caught up during it.
    Parking(Option<CatchUp>),
    Promoted(Box<Promoted>),
    Reconfiguring(Reconfiguration),
}

#[derive(Debug)]
struct Promoted {
    server: HostPort,
    receipt: Receipt,
    report: InstanceReport,
    at: WallTime,
    loss: LossBound,
}

impl SyncFailover {
    pub(super) fn step(&mut self, cx: &mut Context<'_>, plan: &Plan, input: Input<'_>) {
        if matches!(plan.phase, Phase::Switched { .. }) {
            self.state = match std::mem::take(&mut self.state) {
                same @ State::Reconfiguring(_) => same,
                State::Promoted(promoted) => State::Reconfiguring(Reconfiguration::new(cx, promoted.loss)),
                _ => State::Reconfiguring(Reconfiguration::new(cx, LossBound::default())),
            };
        }
        match (&mut self.state, input, cx.group.ledger.as_deref()) {
            (State::Reconfiguring(reconfiguration), Input::Evaluate, _) => {
                reconfiguration.step(cx, plan);
                repair::maintain(cx);
            }
            (_, Input::Reply(reply), _) => self.on_reply(cx, reply),
            (_, Input::Evaluate, None) => {}
            (_, Input::Evaluate, Some(ledger)) => {
                cx.wake_in(REEVALUATE_MS);
                match self.act(cx, plan, ledger) {
                    // The pause is ended first, because commands for a closed plan are not sent.
                    Err(Stop::Abort(_)) if self.owes_resume => self.pause.end(cx),
                    Err(Stop::Abort(outcome)) => cx.close(plan, outcome),
                    _ => {}
                }
            }
        }
    }

    fn act(&mut self, cx: &mut Context<'_>, plan: &Plan, ledger: &Ledger) -> Flow {
        if let State::Promoted(promoted) = &mut self.state {
            return promoted.commit(cx, plan, ledger);
        }
        let is_serving = sync::is_serving(&cx.view(), ledger);
        if plan.cause.is_requested() {
            self.await_slow_servers(cx, plan, ledger)?;
            if !ledger.replicas.is_empty() {
                self.catch_up(cx, plan, ledger, is_serving)?;
            }
        } else if receipts(cx).is_empty() && has_returned(cx, plan, is_serving) {
            // The plan may have been committed late, and a replica may have heard from the master since.
            return Err(Stop::Abort(PlanOutcome::MasterReturned));
        }
        self.park_all(cx, plan, ledger);
        self.promote(cx, plan, ledger, is_serving)
    }

    /// A planned failover needs the master and every sync replica, so it does not pause writes while one of them is slow.
    fn await_slow_servers(&mut self, cx: &Context<'_>, plan: &Plan, ledger: &Ledger) -> Flow {
        let waits = matches!(self.state, State::Starting)
            && !accepts_loss(plan)
            && receipts(cx).is_empty()
            && cx.now.ms_since(cx.work.term.started)
                < cx.with_slack(silence_ms(cx.group.options.down_after_ms))
            && ledger
                .replicas
                .keys()
                .chain([&cx.group.address])
                .any(|server| cx.is_slow(server));
        if waits {
            self.waited_at = Some(cx.now);
            return WAIT;
        }
        Ok(())
    }

    fn catch_up(&mut self, cx: &mut Context<'_>, plan: &Plan, ledger: &Ledger, is_serving: bool) -> Flow {
        let catch_up = match &self.state {
            State::Starting | State::Pausing if is_serving => {
                (self.state, self.owes_resume) = (State::Pausing, true);
                hold::step(cx).inspect_err(|_| self.waited_at = Some(cx.now))?;
                let ms = PAUSE_MS
                    .saturating_add(cx.slack_ms.saturating_mul(2))
                    .min(LONGEST_PAUSE_MS);
                return self.pause.begin(cx, ms, None);
            }
            State::CatchingUp(catch_up) => catch_up,
            State::CatchUpFailed if accepts_loss(plan) => return self.begin_parking(cx, None),
            State::CatchUpFailed => return Err(Stop::Abort(PlanOutcome::RevokeTimeout)),
            _ => return Ok(()),
        };
        let wanted = ledger
            .replicas
            .keys()
            .filter(|server| named_target(plan).is_none_or(|named| named == *server));
        let (ready, behind): (Vec<_>, Vec<_>) = wanted.partition(|server| catch_up.is_reached_by(server));
        let waited_ms = cx.now.ms_since(catch_up.answered);
        if !ready.is_empty()
            && (behind.is_empty()
                || waited_ms > ALL_CAUGHT_UP_MS.saturating_add(cx.observations.round_trip_ms()))
        {
            return self.begin_parking(cx, Some(catch_up.clone()));
        }
        if waited_ms > cx.with_slack(ONE_CAUGHT_UP_MS) {
            self.state = State::CatchUpFailed;
            return self.catch_up(cx, plan, ledger, is_serving);
        }
        for server in behind {
            if is_due(cx, server) {
                cx.send(server, Operation::ReadAll);
            }
        }
        WAIT
    }

    fn begin_parking(&mut self, cx: &mut Context<'_>, caught_up: Option<CatchUp>) -> Flow {
        self.state = State::Parking(caught_up);
        repair::forget_delays(cx);
        Ok(())
    }

    /// The master comes last, so that it keeps serving if a sync replica cannot be parked.
    fn park_all(&mut self, cx: &mut Context<'_>, plan: &Plan, ledger: &Ledger) {
        let view = cx.view();
        let is_sealed = accepts_loss(plan) || is_sealed(cx, ledger);
        // After a restart, this node may not have applied the choice that explains a master.
        let earlier = self
            .alarm
            .take()
            .filter(|(version, _)| *version == ledger.version);
        self.alarm = earlier.or_else(|| Some((ledger.version, sync::unparked(&view)?.clone())));
        for server in cx.group.servers() {
            let is_next = match *server == cx.group.address {
                true => is_sealed && view.snapshot(server).is_some(),
                false => {
                    ledger.replicas.contains_key(server)
                        || view.snapshot(server).is_some()
                            && !sync::is_alias(&view, server)
                            && !self.is_alias_of_choice(cx, plan, server)
                }
            };
            if is_next {
                park(cx, server);
            }
        }
    }

    /// A choice empties the ledger's list of replicas, by which second addresses are otherwise recognised. Parking the chosen
    /// process through one would close the connection that promotes it, or undo the promotion.
    fn is_alias_of_choice(&self, cx: &Context<'_>, plan: &Plan, server: &HostPort) -> bool {
        let view = cx.view();
        let run_id = |server| view.last_snapshot(server).map(|snapshot| &snapshot.run_id);
        plan.phase.replica().is_some_and(|chosen| {
            chosen != server && !self.failed.contains(chosen) && run_id(chosen) == run_id(server)
        })
    }

    /// Commits a choice once the receipts allow one, then promotes that server.
    fn promote(&mut self, cx: &mut Context<'_>, plan: &Plan, ledger: &Ledger, is_serving: bool) -> Flow {
        let master = &cx.group.address;
        // A planned failover also keeps unconfirmed writes, so it needs the master's last offset.
        let awaits_master = plan.cause.is_requested()
            && (is_serving || cx.work.in_flight.contains_key(master))
            && !receipts(cx).contains_key(master);
        let chosen = receipts(cx).iter().find(|(server, receipt)| {
            !self.failed.contains(*server) && ledger.may_promote(plan.failover_epoch, server, receipt)
        });
        let age_ms = cx.now.ms_since(self.waited_at.unwrap_or(cx.work.term.started));
        if let Some((server, receipt)) = chosen.map(|(server, receipt)| (server.clone(), receipt.clone())) {
            if is_due(cx, &server)
                && cx.change_role(&server, RoleChange::PromoteParked(&receipt), None)
                && plan.phase.replica().is_some()
            {
                announce(cx, &server);
            }
        } else if !awaits_master && let Some((choice, is_from_aof)) = self.choice(cx, plan, ledger) {
            if cx.propose(choice.into_command(cx.group.name.clone())) && is_from_aof {
                let master = InstanceRef::master(&cx.group.name, &cx.group.address);
                cx.effects.push(GroupsEffect::Event(Event::about(
                    EventName::ResumedFromAof,
                    &master,
                )));
            }
        } else if age_ms > CHOICE_MS.saturating_add(cx.slack_ms.saturating_mul(3)) {
            return Err(Stop::Abort(PlanOutcome::NoGoodReplica));
        }
        WAIT
    }

    /// Also returns whether only the master's AOF proves the choice.
    fn choice(&self, cx: &Context<'_>, plan: &Plan, ledger: &Ledger) -> Option<(LedgerChange, bool)> {
        let (view, parked) = (cx.view(), receipts(cx));
        if !accepts_loss(plan) && !is_sealed(cx, ledger) {
            return None;
        }
        // Confirmed writes must not depend on a clock, so the master's write counter has to agree that the pause held.
        let is_same_process = parked
            .get(&cx.group.address)
            .is_some_and(|master| master.run_id == ledger.master);
        let mark = cx
            .work
            .ledger
            .as_ref()
            .and_then(|work| work.master_mark)
            .filter(|_| is_same_process);
        let last_write = match &self.state {
            State::Parking(Some(pause))
                if cx.now < pause.sent.plus(pause.ms) && mark.is_some() && mark == pause.mark =>
            {
                pause.replid.clone().map(|id| Position {
                    id,
                    offset: pause.offset,
                })
            }
            _ => None,
        };
        let released = match named_target(plan).filter(|_| accepts_loss(plan)) {
            Some(kept) => {
                // The operator chose the data of one process. A later one may have started with less.
                let named = cx.work.candidates.run_id(kept);
                let receipt = parked
                    .get(kept)
                    .filter(|receipt| named.is_none_or(|named| *named == receipt.run_id))?;
                Some(ledger.overridden(receipt, parked, &cx.group.address))
            }
            None if plan.cause.is_requested() => Some(ledger.handed_over(parked, last_write.as_ref()).ok()?),
            // An automatic failover need not keep the old master's unconfirmed writes.
            None => None,
        };
        let allowed = |server: &HostPort| {
            !self.failed.contains(server)
                && match named_target(plan) {
                    Some(named) => server == named || *server == plan.old_address && !accepts_loss(plan),
                    None if !plan.cause.is_requested() && sync::keeps_master(&view) => {
                        *server == plan.old_address
                    }
                    None => sync::exclusion(&view, parked, server).is_none(),
                }
        };
        let (chosen, mut next, is_from_aof) = match released {
            Some(released) => (
                sync::best(&view, &released, parked, true, allowed).ok()?,
                released,
                false,
            ),
            None => {
                let choice = sync::automatic(&view, ledger, parked, allowed).ok();
                let choice = choice.filter(|choice| !choice.is_from_aof || self.alarm.is_none())?;
                (choice.server, choice.released, choice.is_from_aof)
            }
        };
        next.choose(plan.failover_epoch, &chosen, parked.get(&chosen)?);
        next.alarm = next.alarm.or(self.alarm.clone().map(|(_, server)| server));
        let change = LedgerChange::Choose {
            ledger: next,
            leader_generation: plan.leader_generation,
            refused: sync::refusals(&view, parked, Some(&chosen)),
            at: cx.wall,
        };
        Some((change, is_from_aof))
    }

    fn on_reply(&mut self, cx: &mut Context<'_>, reply: &Reply<'_>) {
        let paused = self.pause.on_reply(cx, reply);
        match (reply.parts(), &mut self.state) {
            ((Operation::PauseWrites { .. }, _), State::Pausing) => {
                self.state = paused.map_or(State::CatchUpFailed, State::CatchingUp)
            }
            ((Operation::ReadAll, _), State::CatchingUp(catch_up)) => drop(catch_up.on_reply(reply)),
            ((Operation::ResumeWrites, _), _) => self.owes_resume = false,
            ((_, OperationResult::Denied(_)), _) => {}
            ((Operation::Promote { .. } | Operation::Unpark { .. }, _), _) => {
                let report = reply
                    .report()
                    .filter(|report| report.role == Some(ReportedRole::Master));
                let server = reply.server.clone();
                if let Some((report, receipt)) = report.cloned().zip(report.and_then(Receipt::of)) {
                    self.state = State::Promoted(Box::new(Promoted {
                        server,
                        receipt,
                        report,
                        at: cx.wall,
                        loss: LossBound::default(),
                    }));
                    cx.crash_if_armed(Crash::AfterPromotion);
                } else {
                    repair::forget_receipt(cx, &server);
                    self.failed.insert(server);
                }
            }
            _ => {}
        }
    }
}

impl Promoted {
    fn commit(&mut self, cx: &mut Context<'_>, plan: &Plan, ledger: &Ledger) -> Flow {
        if !ledger.is_chosen(plan.failover_epoch, &self.server, &self.receipt) {
            return Err(Stop::Abort(PlanOutcome::NoGoodReplica));
        }
        // After a repeated choice, or with strays (replicas that were released while unreachable), the ledger's master is already the
        // promoted server.
        let old = receipts(cx).get(&plan.old_address);
        let old = old.filter(|receipt| receipt.run_id == ledger.master && ledger.replicas.is_empty());
        let branch = old
            .zip(self.receipt.fork.as_ref())
            .filter(|(old, fork)| old.position.id == fork.id);
        self.loss.bytes = branch.map(|(old, fork)| old.position.offset.saturating_sub(fork.offset));
        let conclusion = match self.server == cx.group.address {
            true => Conclusion::Close {
                outcome: PlanOutcome::MasterReturned,
                loss_bound_bytes: self.loss.bytes,
            },
            false => conclusion(
                cx,
                &self.server,
                Some(&self.report),
                vec![(Step::Promoted, self.at)],
            ),
        };
        let change = LedgerChange::Conclude {
            ledger: ledger.switched(&self.receipt, receipts(cx)),
            leader_generation: plan.leader_generation,
            conclusion,
            at: cx.wall,
        };
        repair::propose(cx, change);
        WAIT
    }
}

/// Whether the reason for an automatic plan is gone. If the master answered, but had restarted or could not confirm, it must also
/// reach a replica again.
fn has_returned(cx: &Context<'_>, plan: &Plan, is_serving: bool) -> bool {
    match plan
        .evidence
        .iter()
        .any(|evidence| evidence.class == EvidenceClass::Foreign)
    {
        true => is_serving && is_replicating(cx.group, cx.observations, cx.now),
        false => {
            is_serving && is_seen_serving(cx.group, cx.observations, cx.now)
                || receiving_replica(cx.group, cx.observations, cx.now).is_some()
        }
    }
}

/// Whether every sync replica is parked, destroyed (it has no run ID), or so clearly unreachable that the parked master's receipt
/// should stand in for its own.
fn is_sealed(cx: &Context<'_>, ledger: &Ledger) -> bool {
    ledger.replicas.iter().all(|(server, replica)| {
        replica.run_id.is_none() || receipts(cx).contains_key(server) || !cx.may_serve(server)
    })
}

fn accepts_loss(plan: &Plan) -> bool {
    plan.cause == PlanCause::Named { accept_loss: true }
}

/// The server that an operator named. A named plan without a replica is about the master's own address.
fn named_target(plan: &Plan) -> Option<&HostPort> {
    matches!(plan.cause, PlanCause::Named { .. }).then(|| plan.phase.replica().unwrap_or(&plan.old_address))
}
