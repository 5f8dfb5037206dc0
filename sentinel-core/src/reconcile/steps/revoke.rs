//! Stops writes on a master that is still reachable and demotes it, without losing any write.
//!
//! ```text
//! Idle --CLIENT PAUSE--> Comparing --the replica has caught up--> [promotion] --> the master steps down
//!  |  ^                     | the time is up
//!  |  `--worth another try--+--> abort
//!  v refused
//! NoPause --the master steps down first, and reports its final offset--> Comparing
//! ```
//!
//! Invariants:
//! * While the master is reachable, no promotion is sent without a comparison, and no switch is proposed before it has stepped down.
//! * If the master steps down so late that the pause may have ended, the comparison counts only if it has taken no write.
//! * A promotion that is found later is compared again, by the offset at which the replica branched off.

use sentinel_proto::info::ReportedRole;
use sentinel_proto::role::RoleReport;
use sentinel_proto::types::{HostPort, WallTime};

use super::pause::{CatchUp, LONGEST_PAUSE_MS, OFFSET_POLL_MS, Pause, Progress};
use super::promote::{Backoff, Comparison, Promotion};
use super::select::reply_within_ms;
use crate::commit::{Plan, PlanCause, PlanOutcome};
use crate::decide::data::gate::RoleChange;
use crate::decide::data::restart::{Verdict, verdict};
use crate::decide::data::selection::better_than_master;
use crate::decide::data::unrelated::is_unrelated;
use crate::operation::{Operation, OperationResult};
use crate::reconcile::context::{ASK_AGAIN_MS, Context, Flow, Reply, Stop, WAIT};
use crate::time::MonoTime;

/// The replica must catch up within this percentage of the pause.
const CATCH_UP_PERCENT: u64 = 25;
/// Commands that rely on the pause are sent within this percentage. The rest allows for their time in transit.
const TRUSTED_PERCENT: u64 = 40;
/// Slow links extend both up to this percentage, which is certain even if the server's clock runs faster.
const CERTAIN_PERCENT: u64 = 80;
/// The maximum number of pauses by one leader before a promotion. A promotion that is detected late gets one more.
const MAX_PAUSES: u32 = 2;

const TIMEOUT: Flow = Err(Stop::Abort(PlanOutcome::RevokeTimeout));

/// The progress on the old master.
#[derive(Debug, Default)]
pub(crate) struct Revocation {
    stage: Stage,
    pause: Pause,
    /// When writes were paused, for the plan's timeline.
    pub(crate) revoked_at: Option<WallTime>,
    demotion: Demotion,
    /// It refused to become the master again, and is not asked before this time.
    restore_after: Option<MonoTime>,
    /// The replica that wrote its configuration file just before the last pause.
    disk_tested: Option<HostPort>,
    /// The replica that was found to be a master without all writes of the old one.
    diverged: Option<HostPort>,
}

/// Whether the old master has stepped down.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Demotion {
    #[default]
    NotSent,
    /// A command to step down may take effect, or may have already.
    Sent,
    /// It reported the replica role. `late_bytes` is how far its offset moved after the comparison, if known.
    Confirmed { late_bytes: Option<u64> },
}

impl Demotion {
    fn is_confirmed(self) -> bool {
        matches!(self, Self::Confirmed { .. })
    }

    fn sent(self) -> Self {
        if self.is_confirmed() { self } else { Self::Sent }
    }

    /// The command did not take effect.
    fn failed(self) -> Self {
        if self.is_confirmed() { self } else { Self::NotSent }
    }
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    /// The server lacks `CLIENT PAUSE WRITE`, or denies it.
    NoPause,
    Comparing(CatchUp),
    /// Nothing can be compared, or the operator accepts the loss.
    Skipped,
}

fn percent(catch_up: &CatchUp, percent: u64) -> u64 {
    catch_up.ms.saturating_mul(percent) / 100
}

fn deadline(cx: &Context<'_>, catch_up: &CatchUp, share: u64) -> MonoTime {
    catch_up.answered.plus(
        cx.with_slack(percent(catch_up, share))
            .min(percent(catch_up, CERTAIN_PERCENT)),
    )
}

impl Revocation {
    pub(crate) fn new(cx: &Context<'_>) -> Self {
        Self {
            pause: Pause::after(cx.work.term.origin),
            ..Self::default()
        }
    }

    /// Whether a rollback must make it a master again.
    fn may_be_demoted(&self) -> bool {
        self.demotion != Demotion::NotSent
    }

    /// Skips the revocation where it makes no sense.
    pub(crate) fn observe(&mut self, cx: &Context<'_>, plan: &Plan, replica: &HostPort) {
        // Nothing is sent to an unrelated server at the master's address, or to one that has lost its data.
        if is_unrelated(&cx.view(), &plan.old_address) || super::rollback::has_lost_data(cx, plan, replica) {
            *self = Self {
                stage: Stage::Skipped,
                ..Self::default()
            };
            return;
        }
        // The master was parked because a replica has more data, and the operator names that replica. It does not replicate from the
        // master, so it would never catch up, and the rollback would make the master writable.
        let parked = cx
            .group
            .lineage
            .parked
            .as_ref()
            .filter(|_| plan.cause == PlanCause::Named { accept_loss: false });
        if let Some((run_id, master)) = parked.zip(cx.facts(&plan.old_address)) {
            let is_parked = master.run_id == *run_id && master.follows_itself();
            match self.stage {
                Stage::Idle if is_parked && better_than_master(&cx.view()) == Some(replica) => {
                    self.stage = Stage::Skipped
                }
                // A restart makes it writable.
                Stage::Skipped if !is_parked => self.stage = Stage::Idle,
                _ => {}
            }
        }
    }

    /// Before the promotion, complete once the replica has caught up. After it, complete once the master has also stepped down.
    pub(crate) fn step(&mut self, cx: &mut Context<'_>, plan: &Plan, promotion: &mut Promotion) -> Flow {
        let (master, is_promoted) = (&plan.old_address, promotion.is_promoted());
        // The replicas are about to copy a master that has restarted with less, and data rule 1 waits for this plan to end.
        if !is_promoted && !matches!(self.stage, Stage::Skipped) && is_stale_master(cx, master) {
            return self.give_up(cx, plan);
        }
        let is_reachable = cx.may_serve(master);
        if is_reachable && cx.work.term.unanswered.contains(master) {
            return cx.cancel_late_commands(plan, master);
        }
        let catch_up = match &self.stage {
            Stage::Skipped => return Ok(()),
            Stage::Idle | Stage::NoPause if cx.work.in_flight.contains_key(master) => return WAIT,
            Stage::Idle | Stage::NoPause if !is_reachable => return Ok(()),
            Stage::Idle => return self.pause(cx, plan, promotion),
            Stage::NoPause => return self.step_down(cx, plan),
            Stage::Comparing(catch_up) => catch_up,
        };
        let has_caught_up = catch_up.is_reached_by(&promotion.replica);
        let until = deadline(
            cx,
            catch_up,
            if is_promoted || has_caught_up {
                TRUSTED_PERCENT
            } else {
                CATCH_UP_PERCENT
            },
        );
        if self.diverged.as_ref() == Some(&promotion.replica) && !has_caught_up {
            return self.give_up(cx, plan);
        }
        if has_caught_up && self.demotion.is_confirmed() {
            return Ok(());
        }
        if cx.now >= until && !self.demotion.is_confirmed() && !is_reachable {
            self.reset();
            return Ok(());
        }
        if cx.now >= until {
            let again_at =
                (is_promoted || catch_up.is_reached()).then(|| catch_up.answered.plus(catch_up.ms));
            return self.time_out(cx, plan, &promotion.replica, again_at);
        }
        match (has_caught_up, is_promoted) {
            (true, true) => self.step_down(cx, plan),
            (true, false) => Ok(()),
            (false, _) => {
                cx.wake_at(until);
                poll(cx, &promotion.replica, &mut promotion.backoff)
            }
        }
    }

    fn pause(&mut self, cx: &mut Context<'_>, plan: &Plan, promotion: &Promotion) -> Flow {
        let (replica, is_promoted) = (&promotion.replica, promotion.is_promoted());
        // Clients do not wait for a replica that has stalled, and no second pause is spent on one that is gone.
        if !is_promoted && !accepts_loss(plan) {
            if self.pause.count > 0 && !cx.may_serve(replica) {
                return TIMEOUT;
            }
            if cx.is_slow(replica) {
                return cx.wait(ASK_AGAIN_MS);
            }
        }
        if self.pause.count >= MAX_PAUSES.saturating_add(is_promoted.into()) {
            return TIMEOUT;
        }
        cx.cancel_late_commands(plan, &plan.old_address)?;
        let longest_ms = LONGEST_PAUSE_MS.min(cx.group.options.failover_timeout_ms);
        self.pause
            .begin(cx, longest_ms, (!is_promoted).then(|| replica.clone()))
    }

    /// `again_at` is the end of this pause, if some replica has caught up and another pause is worthwhile.
    fn time_out(
        &mut self,
        cx: &mut Context<'_>,
        plan: &Plan,
        replica: &HostPort,
        again_at: Option<MonoTime>,
    ) -> Flow {
        let is_overdue = cx
            .work
            .in_flight
            .get(replica)
            .is_some_and(|command| cx.now.ms_since(command.sent) > reply_within_ms(cx));
        let has_stalled = is_overdue && cx.is_slow(replica);
        if accepts_loss(plan) || self.demotion.is_confirmed() || again_at.is_none() && !has_stalled {
            return self.give_up(cx, plan);
        }
        cx.not_before(again_at)?;
        self.reset();
        if again_at.is_some() {
            return cx.wait(0);
        }
        // The next pause begins when the replica has answered.
        self.pause.end(cx);
        WAIT
    }

    fn give_up(&mut self, cx: &mut Context<'_>, plan: &Plan) -> Flow {
        if !accepts_loss(plan) {
            return TIMEOUT;
        }
        self.stage = Stage::Skipped;
        cx.wait(0)
    }

    /// Parks the master, so that it keeps its data and its replicas still get the rest of it. It is not pointed at the chosen
    /// replica before the switch, because it would copy whichever server is at that address by now.
    fn step_down(&mut self, cx: &mut Context<'_>, plan: &Plan) -> Flow {
        if cx.cancel_late_commands(plan, &plan.old_address).is_ok() {
            let not_after = self.valid_until(cx);
            let is_paused = !matches!(self.stage, Stage::NoPause);
            if cx.change_role(&plan.old_address, RoleChange::StepDown { is_paused }, not_after) {
                self.demotion = self.demotion.sent();
            }
        }
        cx.wait(ASK_AGAIN_MS)
    }

    /// Complete once a reachable master takes writes again.
    pub(super) fn restore(&self, cx: &mut Context<'_>, master: &HostPort) -> Flow {
        if self.may_be_demoted() && cx.may_answer(master) {
            if self.restore_after <= Some(cx.now) {
                cx.change_role(master, RoleChange::StepUp, None);
            }
            return WAIT;
        }
        if self.pause.may_be_active(cx.now) && cx.may_serve(master) {
            self.pause.end(cx);
            return WAIT;
        }
        Ok(())
    }

    /// Forgets what it knew of the replica, when a rollback is given up.
    pub(super) fn restart(&mut self) {
        self.diverged = None;
        self.reset();
    }

    /// Discards the comparison.
    fn reset(&mut self) {
        if let Stage::Comparing(catch_up) = std::mem::take(&mut self.stage) {
            self.pause.abandon(&catch_up);
        }
    }

    fn valid_until(&self, cx: &Context<'_>) -> Option<MonoTime> {
        match &self.stage {
            Stage::Comparing(catch_up) if !self.demotion.is_confirmed() => {
                Some(deadline(cx, catch_up, TRUSTED_PERCENT))
            }
            _ => None,
        }
    }

    fn has_caught_up(&self, replica: &HostPort) -> bool {
        matches!(&self.stage, Stage::Comparing(catch_up) if catch_up.is_reached_by(replica))
    }

    pub(crate) fn comparison(&self, cx: &Context<'_>, replica: &HostPort) -> Comparison {
        let has_caught_up = self.has_caught_up(replica);
        Comparison {
            has_caught_up,
            is_disk_tested: has_caught_up && self.disk_tested.as_ref() == Some(replica),
            valid_until: self.valid_until(cx),
        }
    }

    /// The bytes that the old master had beyond this replica, if the two were compared.
    pub(crate) fn loss(&self, replica: &HostPort) -> Option<u64> {
        match self.demotion {
            Demotion::Confirmed { late_bytes } if self.has_caught_up(replica) => late_bytes,
            _ => None,
        }
    }

    /// Handles a reply, and passes it to the promotion. `rollback` is the outcome of a rollback in progress; returns its new value.
    pub(crate) fn on_reply(
        &mut self,
        cx: &mut Context<'_>,
        promotion: &mut Promotion,
        reply: &Reply<'_>,
        rollback: Option<PlanOutcome>,
    ) -> Option<PlanOutcome> {
        use OperationResult::{Denied, Done, Refused, Unfit, Unreachable};
        promotion.on_reply(
            cx,
            reply,
            rollback.is_some() || matches!(self.stage, Stage::Comparing(_)),
        );
        let paused = self.pause.on_reply(cx, reply);
        if let (Operation::PauseWrites { disk_test, .. }, result) = reply.parts() {
            self.disk_tested = disk_test.clone().filter(|_| matches!(result, Done { .. }));
        }
        match reply.parts() {
            // A predecessor has demoted it already.
            (Operation::PauseWrites { .. }, _)
                if reply.report().and_then(|report| report.role) == Some(ReportedRole::Replica) =>
            {
                self.note_demotion(cx, reply)
            }
            (Operation::PauseWrites { .. }, Done { .. }) => {
                (self.stage, self.revoked_at) =
                    (paused.map_or(Stage::Skipped, Stage::Comparing), Some(cx.wall))
            }
            (Operation::PauseWrites { .. }, Refused(_)) => self.stage = Stage::NoPause,
            (Operation::ResumeWrites, Done { .. } | Refused(_)) => self.stage = Stage::Idle,
            (
                Operation::StepDown { .. },
                Done {
                    role: Some(RoleReport::Replica { .. }),
                    ..
                },
            ) => self.note_demotion(cx, reply),
            (Operation::StepDown { .. }, Denied(_) | Unreachable(_)) => {
                self.demotion = self.demotion.failed()
            }
            // A master that cannot be demoted must not get a second master beside it.
            (Operation::StepDown { .. }, Refused(_)) => {
                self.demotion = self.demotion.failed();
                return Some(PlanOutcome::RevokeTimeout);
            }
            // The master has restarted, which ended the pause.
            (Operation::StepDown { .. }, Unfit(_)) => {
                self.demotion = self.demotion.failed();
                self.reset();
            }
            (
                Operation::StepUp { .. },
                Done {
                    role: Some(RoleReport::Master { .. }),
                    ..
                },
            ) => (self.stage, self.demotion) = (Stage::Idle, Demotion::NotSent),
            (Operation::StepUp { .. }, Refused(_) | Unfit(_)) => {
                self.restore_after = Some(cx.now.plus(ASK_AGAIN_MS))
            }
            // Once the replica's position is final, the promotion need not wait.
            (Operation::ReadReplication, Done { .. }) => {
                if let Some(Progress::Reached | Progress::Diverged) = self.compare(&promotion.replica, reply)
                {
                    promotion.backoff.end_delay();
                }
            }
            _ => {}
        }
        rollback
    }

    /// Records the replica's position. Returns `None` if no comparison is running.
    fn compare(&mut self, replica: &HostPort, reply: &Reply<'_>) -> Option<Progress> {
        let Stage::Comparing(catch_up) = &mut self.stage else {
            return None;
        };
        let progress = catch_up.on_reply(reply);
        if progress == Progress::Diverged {
            self.diverged = Some(replica.clone());
        }
        Some(progress)
    }

    /// Records the master's final offset. If it may have accepted a write since the pause, the replica is compared again.
    fn note_demotion(&mut self, cx: &Context<'_>, reply: &Reply<'_>) {
        // The `PING`s to its replicas move the offset too, but not the write counter.
        let may_have_written = |paused: &CatchUp, last: &CatchUp| {
            last.offset > paused.offset
                && cx.now > paused.sent.plus(percent(paused, CERTAIN_PERCENT))
                && (paused.mark.is_none() || paused.mark != last.mark)
        };
        let late_bytes = match (&self.stage, CatchUp::new(cx, reply, LONGEST_PAUSE_MS)) {
            (Stage::Comparing(paused), Some(last)) if !may_have_written(paused, &last) => {
                Some(last.offset.saturating_sub(paused.offset))
            }
            (Stage::Comparing(_), None) => None,
            (_, Some(last)) => {
                self.stage = Stage::Comparing(last);
                Some(0)
            }
            (_, None) => {
                self.stage = Stage::Skipped;
                None
            }
        };
        self.demotion = Demotion::Confirmed { late_bytes };
    }
}

fn poll(cx: &mut Context<'_>, replica: &HostPort, backoff: &mut Backoff) -> Flow {
    backoff.take_turn(cx, OFFSET_POLL_MS)?;
    // ROLE does not say which stream an offset belongs to.
    cx.send(replica, Operation::ReadReplication);
    cx.wait(OFFSET_POLL_MS)
}

fn is_stale_master(cx: &Context<'_>, master: &HostPort) -> bool {
    let view = cx.view();
    view.has_restarted(master) && verdict(&view) == Some(Verdict::Stale)
}

fn accepts_loss(plan: &Plan) -> bool {
    plan.cause == PlanCause::Named { accept_loss: true }
}
