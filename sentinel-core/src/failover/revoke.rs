//! Revoking a master that can still be reached, and the way back.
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
//! * a comparison counts only for the replica that was compared, and only while the server certainly takes no writes: it is a
//!   replica by then, or still holds them back (counted from before the order was sent, and less than was asked for, for its
//!   clock may be the faster one);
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

use super::drive::{OFFSET_POLL_MS, close};
use crate::data::gate::RoleChange;
use crate::data::protection::{Overwrite, overwrite};
use crate::groups::execution::{Pause, Pausing, Promoting, Revoke, Scene, Unknown, pausing, wake_at};
use crate::groups::{GroupSoft, GroupsCore, GroupsEffect};
use crate::instance::InstanceFacts;
use crate::operation::MASTER_PATIENCE_MS;
use crate::operation::Operation;
use crate::replicated::{Command, Plan, PlanCause, PlanOutcome};
use crate::time::MonoTime;

/// Writes are paused for at most this long; a client that waits sees a delay, not an error.
const PAUSE_MS: u64 = 4_500;
/// A replica that has not got everything by then, in parts of the pause, does not get it.
const EQUAL_WITHIN: (u64, u64) = (1, 4);
/// So long the order that ends all writes may still be given, in parts of the pause. The rest is for its way: it is given up,
/// and its connection cut, before the pause is over, also if the server's clock is the faster one.
const TRUSTED: (u64, u64) = (2, 5);
/// Pauses of one executor before a promotion ...
const MAX_PAUSES: u32 = 2;
/// ... and one more to compare a promotion that was found late.
const MAX_PAUSES_PROMOTED: u32 = 3;
/// What a promoted replica holds is looked for this long before it is left as it is.
const LOOK_PATIENCE_MS: u64 = 3_000;
/// A replica whose promotion is unresolved is asked this often.
pub(super) const ASK_AGAIN_MS: u64 = 100;

impl Pause {
    fn until(&self, (part, of): (u64, u64)) -> MonoTime {
        self.sent.plus(self.ms.saturating_mul(part) / of)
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

fn old_master<'a>(soft: &'a GroupSoft, plan: &Plan) -> Option<&'a InstanceFacts> {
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
        let reachable = old_master(soft, plan).is_some_and(|f| f.is_reachable(scene.now, MASTER_PATIENCE_MS));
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
            Revoke::Idle => return self.pause(scene, plan, replica, effects),
            Revoke::NoPause => return self.step_down(scene, plan, effects),
            Revoke::Paused(pause) => pause,
        };
        let (compared, stepped) = (pause.equal.as_ref() == Some(replica), attempt.old.stepped_down);
        let until = pause.until(if promoted || compared {
            TRUSTED
        } else {
            EQUAL_WITHIN
        });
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
            if may_lose(plan) {
                attempt.old.revoke = Revoke::Blind;
            } else if stepped || !again {
                attempt.way_back = Some(PlanOutcome::RevokeTimeout);
            } else if scene.now >= over {
                attempt.forget_pause();
            } else {
                wake_at(soft, over);
                return true;
            }
            wake_at(soft, scene.now);
            return true;
        }
        if compared {
            return promoted && self.step_down(scene, plan, effects);
        }
        wake_at(soft, until);
        self.compare(scene, replica, promoted, effects);
        true
    }

    /// Ends all writes to the master: it follows itself, which comes to nothing, so it keeps its data, and its replicas still get the
    /// rest from it. Behind the chosen replica it would copy whoever is at that address by now: one that lacks something, or
    /// somebody else's server. It follows that one after the switch, like the others. Always to be waited for.
    fn step_down(&mut self, scene: &Scene<'_>, plan: &Plan, effects: &mut Vec<GroupsEffect>) -> bool {
        if !self.cut_former_executor(scene, plan, &plan.old_address, effects) {
            let not_after = self.promoting(scene.name).and_then(Promoting::may_order_until);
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

    /// Ends the plan with everything as it was: one step.
    pub(super) fn go_back(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        replica: &HostPort,
        outcome: &PlanOutcome,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        let master = old_master(soft, plan);
        let answering = answers(master, scene.now);
        let master_is_down = !answering && master.is_none_or(|f| f.sdown_since.is_some());
        let reachable = master.is_some_and(|f| f.is_reachable(scene.now, MASTER_PATIENCE_MS));
        wake_at(soft, scene.now.plus(ASK_AGAIN_MS));
        let Some(attempt) = soft.work.promoting_mut() else {
            return;
        };
        if attempt.target.switch_proposed {
            // Whatever was proposed under this generation is void from then on.
            self.propose(scene, renewed(scene, plan), effects);
            return;
        }
        if let Some(instance) = to_be_cut(attempt, plan, replica, answering) {
            if attempt.backoff.not_before.is_none_or(|t| t <= scene.now) {
                self.cut_former_executor(scene, plan, instance, effects);
            }
            return;
        }
        if (attempt.old.stepped_down || attempt.old.may_have_stepped) && answering {
            self.change_role(scene, &plan.old_address, RoleChange::StepUp, None, effects);
            return;
        }
        if attempt.old.paused_until.is_some_and(|until| until > scene.now) && reachable {
            self.execute(scene, &plan.old_address, Operation::ResumeWrites, effects);
            return;
        }
        if master_is_down && (attempt.target.promoted_at.is_some() || attempt.target.is_unresolved) {
            // There is nobody to go back to.
            attempt.begin_again(scene.now);
            return;
        }
        if let Some(not_before) = attempt.backoff.not_before.filter(|t| *t > scene.now) {
            return wake_at(soft, not_before);
        }
        attempt.backoff.not_before = Some(scene.now.plus(ASK_AGAIN_MS));
        // Nor may a promotion arrive later that a predecessor sent.
        if self.cut_former_executor(scene, plan, replica, effects) {
            return;
        }
        let Some(attempt) = self.promoting_mut(scene.name) else {
            return;
        };
        if attempt.target.promoted_at.is_some() && !attempt.target.is_left {
            self.take_back(scene, replica, effects);
        } else if attempt.target.is_unresolved && !attempt.target.is_left {
            self.execute(scene, replica, Operation::ReadRole, effects);
        } else {
            attempt.backoff.not_before = None;
            let command = close(scene, plan, outcome.clone(), None);
            self.propose(scene, command, effects);
        }
    }

    /// Makes a promoted replica a replica again, unless it holds writes that the master does not have: somebody made it a
    /// master by hand, or clients found it. It is left as it is then, as between plans.
    fn take_back(&mut self, scene: &Scene<'_>, replica: &HostPort, effects: &mut Vec<GroupsEffect>) {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        let attachment = overwrite(&scene.view(soft), replica);
        let Some(attempt) = soft.work.promoting_mut() else {
            return;
        };
        let since = *attempt.target.taking_back_since.get_or_insert(scene.now);
        match attachment {
            Overwrite::Allowed => {
                self.change_role(scene, replica, RoleChange::TakeBack, None, effects);
            }
            Overwrite::Wait if scene.now.ms_since(since) < LOOK_PATIENCE_MS => {
                self.execute(scene, replica, Operation::ReadAll, effects);
            }
            _ => {
                attempt.target.is_left = true;
                attempt.backoff.not_before = None;
                wake_at(soft, scene.now);
            }
        }
    }
}

/// Whose connections a predecessor of this executor may still use.
fn to_be_cut<'a>(
    attempt: &Promoting,
    plan: &'a Plan,
    replica: &'a HostPort,
    master_answers: bool,
) -> Option<&'a HostPort> {
    let is_to_be = |server: &&HostPort| attempt.tenure.recut.contains(*server);
    let master = Some(&plan.old_address).filter(|_| master_answers);
    master.filter(is_to_be).or(Some(replica).filter(is_to_be))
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
    pub(super) fn may_order_until(&self) -> Option<MonoTime> {
        match &self.old.revoke {
            Revoke::Paused(pause) if !self.old.stepped_down => Some(pause.until(TRUSTED)),
            _ => None,
        }
    }

    /// Where the master's stream ended when it became a replica.
    pub(super) fn note_step_down(&mut self, report: Option<&InstanceReport>, sent: MonoTime) {
        self.old.stepped_down = true;
        let offset = report.and_then(|r| r.master_repl_offset);
        let offset = offset.and_then(|o| u64::try_from(o).ok());
        match (&self.old.revoke, offset) {
            // Zero, but for an order that was on its way for longer than the pause.
            (Revoke::Paused(pause), Some(offset)) => {
                self.old.written_late = Some(offset.saturating_sub(pause.offset));
            }
            (Revoke::Paused(_), None) => self.old.written_late = None,
            (_, Some(offset)) => {
                self.old.written_late = Some(0);
                self.old.revoke = Revoke::Paused(Pause {
                    sent,
                    answered: sent,
                    ms: PAUSE_MS,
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

/// Also one that is subjectively down for saying that it is a replica, which it was told to be.
fn answers(master: Option<&InstanceFacts>, now: MonoTime) -> bool {
    let silent = |since: MonoTime| now.ms_since(since) > MASTER_PATIENCE_MS;
    master.is_some_and(|f| f.connected && !f.silent_since.is_some_and(silent))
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
