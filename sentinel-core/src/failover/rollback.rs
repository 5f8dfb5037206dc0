//! Ending a plan before its switch: the old master serves again, and a promoted replica replicates from it.

use sentinel_proto::types::HostPort;

use super::drive::close;
use super::revoke::{ASK_AGAIN_MS, old_master, renewed};
use crate::data::gate::RoleChange;
use crate::data::protection::{Overwrite, overwrite};
use crate::groups::execution::{Promoting, Scene, wake_at};
use crate::groups::{GroupsCore, GroupsEffect};
use crate::operation::Operation;
use crate::replicated::{Plan, PlanOutcome};

/// What a promoted replica holds is looked for this long before it is left as it is.
const LOOK_PATIENCE_MS: u64 = 3_000;

impl GroupsCore {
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
        let answering = scene.may_answer(master);
        let master_is_down = !answering && master.is_none_or(|f| f.sdown_since.is_some());
        let reachable = scene.may_serve(master);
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
            if attempt.old.step_up_after.is_none_or(|t| t <= scene.now) {
                self.change_role(scene, &plan.old_address, RoleChange::StepUp, None, effects);
            }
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
            Overwrite::Wait if scene.now.ms_since(since) < scene.allow(LOOK_PATIENCE_MS) => {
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
