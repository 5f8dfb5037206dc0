//! Revoking a master that can still be reached. The way back is in `rollback.rs`.
//!
//! ```text
//! Idle --CLIENT PAUSE, INFO--> Paused --the replica has that offset--> promote --> the master steps down --> switch
//!  |  ^                          |  the time is up                                 (SLAVEOF, in one transaction with INFO)
//!  |  `--- one was equal --------|
//!  | refused                     v never equal
//!  v                           way back: [make a late Switch void] -> resume writes -> [ask the replica, take it back] -> Close
//! NoPause --the master steps down first, and says where its stream ends--> Paused, without an end
//! ```
//!
//! Invariants:
//! * a comparison counts only for the replica that was compared. If the master steps down so late that the pause may have ended, it
//!   counts only if the master has taken no write;
//! * no promotion is sent without one, and no switch proposed before the master is a replica, as long as it can be reached;
//! * a promotion that is found later is compared anew, with where the replica branched off; if the master has more, it is
//!   taken back;
//! * the plan is not closed before it is known that the replica is not promoted, or that it holds writes of its own, and that
//!   no switch can be committed;
//! * who holds writes that the master does not have is not taken back (docs/DATA.md);
//! * writes are held back for at most [`PAUSE_MS`] without a break: where a pause may be in force that this node knows nothing of,
//!   a predecessor's or one whose answer was lost, only what is left of that is added; later it is ended first.

use sentinel_proto::info::InstanceReport;
use sentinel_proto::types::HostPort;

use super::drive::OFFSET_POLL_MS;
use super::inquire::answers_within_ms;
use crate::data::gate::RoleChange;
use crate::groups::execution::Order;
use crate::groups::execution::{Pause, Pausing, Promoting, Revoke, Scene, Unknown, pausing, wake_at};
use crate::groups::{GroupSoft, GroupsCore, GroupsEffect};
use crate::instance::{ChangeMark, InstanceFacts};
use crate::operation::Operation;
use crate::replicated::{Command, Plan, PlanCause, PlanOutcome};
use crate::time::MonoTime;

/// Writes are paused for at most this long; a client that waits sees a delay, not an error.
const PAUSE_MS: u64 = 4_500;
/// A replica that has not got everything by then, in parts of the pause, does not get it.
const EQUAL_WITHIN: (u64, u64) = (1, 4);
/// So long the order that ends all writes may still be given, in parts of the pause. The rest is for its way.
const TRUSTED: (u64, u64) = (2, 5);
/// Slow links extend both up to this part. So much of the pause is also certain, even if the server's clock runs faster.
const LATEST: (u64, u64) = (4, 5);
/// Pauses of one executor before a promotion ...
const MAX_PAUSES: u32 = 2;
/// ... and one more to compare a promotion that was found late.
const MAX_PAUSES_PROMOTED: u32 = 3;
/// A replica whose promotion is unresolved is asked this often.
pub(super) const ASK_AGAIN_MS: u64 = 100;

impl Pause {
    fn part(&self, (part, of): (u64, u64)) -> u64 {
        self.ms.saturating_mul(part) / of
    }

    fn until(&self, part: (u64, u64), scene: &Scene<'_>) -> MonoTime {
        self.answered
            .plus(scene.allow(self.part(part)).min(self.part(LATEST)))
    }

    /// Whether a master that gave this report as it stepped down may have taken a write since the pause. `PING`s move its offset too.
    fn may_have_leaked(&self, offset: u64, report: Option<&InstanceReport>, now: MonoTime) -> bool {
        let is_unwritten = self.mark.is_some() && self.mark == report.and_then(ChangeMark::of);
        offset > self.offset && now > self.sent.plus(self.part(LATEST)) && !is_unwritten
    }

    /// From then on it is certainly over.
    fn over(&self) -> MonoTime {
        self.answered.plus(self.ms)
    }

    /// Whether a promoted replica branched off where this stream ends, or later.
    pub(super) fn is_contained_in(&self, promoted: &InstanceReport) -> bool {
        let branched = promoted.second_repl_offset.and_then(|o| u64::try_from(o).ok());
        if self.replid.is_some() && promoted.replid == self.replid {
            // A predecessor made it a replica, and it streams from the promoted one already.
            return true;
        }
        let same_stream = self.replid.is_some() && promoted.replid2 == self.replid;
        // `second_repl_offset` is the first offset that is not of the old stream any more.
        same_stream && branched.is_some_and(|first| first > self.offset)
    }
}

pub(super) fn old_master<'a>(soft: &'a GroupSoft, plan: &Plan) -> Option<&'a InstanceFacts> {
    soft.instances.get(&plan.old_address)
}

impl GroupsCore {
    /// Holds writes back on a reachable master until the replica has everything. Returns whether to wait.
    pub(super) fn revoke(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        replica: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return true;
        };
        let reachable = scene.may_serve(old_master(soft, plan));
        let is_overdue = |order: &Order| scene.now.ms_since(order.sent) > answers_within_ms(soft);
        let has_stalled = soft.is_slow(scene.group, replica, scene.now)
            && soft.work.on_the_way.get(replica).is_some_and(is_overdue);
        let is_answered = !soft.work.on_the_way.contains_key(&plan.old_address);
        let Some(attempt) = soft.work.promoting_mut() else {
            return true;
        };
        if attempt.tenure.recut.contains(&plan.old_address) && reachable {
            return self.cut_former_executor(scene, plan, &plan.old_address, effects);
        }
        let promoted = attempt.target.promoted_at.is_some();
        if attempt.has_branched_off(replica) {
            // Nothing will bring them together.
            attempt.give_up_comparison(plan);
            wake_at(soft, scene.now);
            return true;
        }
        let pause = match &attempt.old.revoke {
            Revoke::Blind => return false,
            Revoke::Idle | Revoke::NoPause if !is_answered => return true,
            Revoke::Idle | Revoke::NoPause if !reachable => return false,
            Revoke::Idle => {
                return self.awaits_replica(scene, plan, replica)
                    || self.pause(scene, plan, replica, effects);
            }
            Revoke::NoPause => return self.step_down(scene, plan, effects),
            Revoke::Paused(pause) => pause,
        };
        let (compared, stepped) = (pause.equal.as_ref() == Some(replica), attempt.old.stepped_down);
        let until = pause.until(
            if promoted || compared {
                TRUSTED
            } else {
                EQUAL_WITHIN
            },
            scene,
        );
        if compared && stepped {
            return false;
        }
        if scene.now >= until {
            if !stepped && !reachable {
                attempt.forget_pause();
                return false;
            }
            // It was, or another was: worth another pause, once this one is over.
            let (again, over) = (promoted || pause.equal.is_some(), pause.over());
            self.end_comparison(scene, plan, again.then_some(over), has_stalled, effects);
            return true;
        }
        if compared {
            return promoted && self.step_down(scene, plan, effects);
        }
        wake_at(soft, until);
        self.compare(scene, replica, promoted, effects);
        true
    }

    /// The time for a comparison is up. `again` is when to pause once more, if that is worthwhile.
    fn end_comparison(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        again: Option<MonoTime>,
        has_stalled: bool,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        let Some(attempt) = soft.work.promoting_mut() else {
            return;
        };
        match again {
            _ if may_lose(plan) => attempt.old.revoke = Revoke::Blind,
            Some(over) if !attempt.old.stepped_down && scene.now < over => return wake_at(soft, over),
            Some(_) if !attempt.old.stepped_down => attempt.forget_pause(),
            None if !attempt.old.stepped_down && has_stalled => {
                // The next pause begins when the replica has answered.
                attempt.forget_pause();
                self.execute(scene, &plan.old_address, Operation::ResumeWrites, effects);
                return;
            }
            _ => attempt.way_back = Some(PlanOutcome::RevokeTimeout),
        }
        wake_at(soft, scene.now);
    }

    /// Clients do not wait for a replica that has stalled, and no second pause is spent on one that is gone. Returns whether to wait.
    fn awaits_replica(&mut self, scene: &Scene<'_>, plan: &Plan, replica: &HostPort) -> bool {
        let Some(soft) = self.groups.get_mut(scene.name).filter(|_| !may_lose(plan)) else {
            return false;
        };
        let is_slow = soft.is_slow(scene.group, replica, scene.now);
        let is_gone = !scene.may_serve(soft.instances.get(replica));
        let Some(attempt) = soft
            .work
            .promoting_mut()
            .filter(|attempt| attempt.target.promoted_at.is_none())
        else {
            return false;
        };
        if is_gone && attempt.old.pauses > 0 {
            attempt.way_back = Some(PlanOutcome::RevokeTimeout);
        } else if !is_slow {
            return false;
        }
        wake_at(soft, scene.now.plus(if is_slow { ASK_AGAIN_MS } else { 0 }));
        true
    }

    /// Ends all writes to the master by parking it, so it keeps its data, and its replicas still get the
    /// rest from it. Behind the chosen replica it would copy whoever is at that address by now: one that lacks something, or
    /// somebody else's server. It follows that one after the switch, like the others. Always to be waited for.
    fn step_down(&mut self, scene: &Scene<'_>, plan: &Plan, effects: &mut Vec<GroupsEffect>) -> bool {
        if !self.cut_former_executor(scene, plan, &plan.old_address, effects) {
            let not_after = self
                .promoting(scene.name)
                .and_then(|attempt| attempt.may_order_until(scene));
            let sent = self.change_role(scene, &plan.old_address, RoleChange::StepDown, not_after, effects);
            if let Some(attempt) = self.promoting_mut(scene.name) {
                attempt.old.may_have_stepped |= sent;
            }
        }
        if let Some(soft) = self.groups.get_mut(scene.name) {
            wake_at(soft, scene.now.plus(ASK_AGAIN_MS));
        }
        true
    }

    fn pause(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        replica: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let Some(attempt) = self.promoting_mut(scene.name) else {
            return true;
        };
        let (limit, rehearsal) = match attempt.target.promoted_at {
            Some(_) => (MAX_PAUSES_PROMOTED, None),
            None => (MAX_PAUSES, Some(replica.clone())),
        };
        if attempt.old.pauses >= limit {
            attempt.way_back = Some(PlanOutcome::RevokeTimeout);
            if let Some(soft) = self.groups.get_mut(scene.name) {
                wake_at(soft, scene.now);
            }
            return true;
        }
        if self.cut_former_executor(scene, plan, &plan.old_address, effects) {
            return true;
        }
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return true;
        };
        let longest = PAUSE_MS.min(scene.group.options.failover_timeout_ms);
        let unknown = soft.work.promoting().map_or(Unknown::No, |a| a.old.unknown_pause);
        let ms = match pausing(unknown, longest, scene.now) {
            Pausing::For(ms) => ms,
            Pausing::EndFirst => {
                self.execute(scene, &plan.old_address, Operation::ResumeWrites, effects);
                return true;
            }
            Pausing::NotBefore(not_before) => {
                wake_at(soft, not_before);
                return true;
            }
        };
        if self.execute(
            scene,
            &plan.old_address,
            Operation::PauseWrites { ms, rehearsal },
            effects,
        ) {
            if let Some(attempt) = self.promoting_mut(scene.name) {
                attempt.old.pauses = attempt.old.pauses.saturating_add(1);
                attempt.old.paused_until = Some(scene.now.plus(ms));
            }
        }
        true
    }

    fn compare(
        &mut self,
        scene: &Scene<'_>,
        replica: &HostPort,
        promoted: bool,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        let Some(attempt) = soft.work.promoting_mut() else {
            return;
        };
        if let Some(not_before) = attempt.backoff.not_before.filter(|t| *t > scene.now) {
            return wake_at(soft, not_before);
        }
        attempt.backoff.not_before = Some(scene.now.plus(OFFSET_POLL_MS));
        let has_turned = promoted || attempt.old.stepped_down;
        wake_at(soft, scene.now.plus(OFFSET_POLL_MS));
        // ROLE is shorter, but says nothing of a replica whose master is one, nor of which stream its offset is.
        let follows = soft
            .instances
            .get(replica)
            .and_then(|f| f.report.as_ref()?.follows.as_ref());
        let question = match has_turned || follows != Some(&scene.group.address) {
            true => Operation::ReadReplication,
            false => Operation::ReadRole,
        };
        self.execute(scene, replica, question, effects);
    }
}

impl Promoting {
    /// What the old master had and this replica lacks, in bytes; `None` = not compared.
    pub(super) fn compared_loss(&self, replica: &HostPort) -> Option<u64> {
        match &self.old.revoke {
            Revoke::Paused(pause) if self.old.stepped_down && pause.equal.as_ref() == Some(replica) => {
                self.old.written_late
            }
            _ => None,
        }
    }

    /// Whether this replica was seen to have all that the master has, and will have.
    pub(super) fn is_compared_with(&self, replica: &HostPort) -> bool {
        matches!(&self.old.revoke, Revoke::Paused(pause) if pause.equal.as_ref() == Some(replica))
    }

    /// Whether the paused master has writes that this replica, a master by now, does not have.
    fn has_branched_off(&self, replica: &HostPort) -> bool {
        let is_paused = matches!(self.old.revoke, Revoke::Paused(_));
        is_paused && self.target.has_branched_off && !self.is_compared_with(replica)
    }

    fn give_up_comparison(&mut self, plan: &Plan) {
        match may_lose(plan) {
            true => self.old.revoke = Revoke::Blind,
            false => self.way_back = Some(PlanOutcome::RevokeTimeout),
        }
    }

    /// Until when an order may be sent that rests on a pause; `None` = on none.
    pub(super) fn may_order_until(&self, scene: &Scene<'_>) -> Option<MonoTime> {
        match &self.old.revoke {
            Revoke::Paused(pause) if !self.old.stepped_down => Some(pause.until(TRUSTED, scene)),
            _ => None,
        }
    }

    /// Where the master's stream ended when it became a replica.
    pub(super) fn note_step_down(
        &mut self,
        report: Option<&InstanceReport>,
        (sent, now): (MonoTime, MonoTime),
    ) {
        self.old.stepped_down = true;
        let offset = report.and_then(|r| r.master_repl_offset);
        let offset = offset.and_then(|o| u64::try_from(o).ok());
        match (&self.old.revoke, offset) {
            // Only `PING`s can have moved the offset. Otherwise the replica is compared again.
            (Revoke::Paused(pause), Some(offset)) if !pause.may_have_leaked(offset, report, now) => {
                self.old.written_late = Some(offset.saturating_sub(pause.offset));
            }
            (Revoke::Paused(_), None) => self.old.written_late = None,
            (_, Some(offset)) => {
                self.old.written_late = Some(0);
                self.old.revoke = Revoke::Paused(Pause {
                    sent,
                    answered: now,
                    ms: PAUSE_MS,
                    mark: None,
                    offset,
                    replid: report.and_then(|r| r.replid.clone()),
                    equal: None,
                });
            }
            (_, None) => self.old.revoke = Revoke::Blind,
        }
    }

    /// The same plan under other circumstances, with its whole time.
    pub(super) fn begin_again(&mut self, now: MonoTime) {
        self.way_back = None;
        self.target.has_branched_off = false;
        self.target.is_left = false;
        self.target.taking_back_since = None;
        self.forget_pause();
        self.restart_clock(now);
    }
}

fn may_lose(plan: &Plan) -> bool {
    plan.cause == PlanCause::Named { accept_loss: true }
}

/// The same executor under a new generation.
pub(super) fn renewed(scene: &Scene<'_>, plan: &Plan) -> Command {
    Command::Reassign {
        master: scene.name.clone(),
        failover_epoch: plan.failover_epoch,
        executor_generation: plan.executor_generation,
        executor: plan.executor,
        at: scene.wall,
    }
}
