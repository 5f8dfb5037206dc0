//! A master that is well again before anybody was promoted stays the master: the entry that opens a plan may be committed seconds
//! after it was proposed.

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::NodeId;

use super::drive::close;
use crate::data::restart::{Verdict, verdict};
use crate::deadlines::ANSWERING_MS;
use crate::groups::execution::{Scene, Unknown, wake_at};
use crate::groups::{GroupSoft, GroupsCore, GroupsEffect};
use crate::instance::InstanceFacts;
use crate::quorum::{is_just_back, is_seen_serving, witness};
use crate::replicated::{Phase, Plan, PlanCause, PlanOutcome};

/// How often to look again while it is not known whether somebody was promoted, in milliseconds.
const LOOK_AGAIN_MS: u64 = 25;

impl GroupsCore {
    /// Ends the plan if it has nothing left to do. Returns whether nobody is to be promoted now.
    pub(super) fn leave_it(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let is_well = self.is_well_again(scene, plan);
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return false;
        };
        if !is_well {
            let attempt = soft.work.promoting_mut();
            if let Some(attempt) = attempt.filter(|a| a.way_back == Some(PlanOutcome::MasterReturned)) {
                attempt.begin_again(scene.now);
            }
            let waits = is_coming_back(scene, soft, plan) && is_promoted(soft, plan) == Some(false);
            if waits {
                wake_at(soft, scene.now.plus(LOOK_AGAIN_MS));
            }
            return waits;
        }
        let outcome = PlanOutcome::MasterReturned;
        match (is_promoted(soft, plan), plan.phase.replica()) {
            (None, _) => wake_at(soft, scene.now.plus(LOOK_AGAIN_MS)),
            (Some(false), replica) if replica.is_none() || plan.executor_generation <= 1 => {
                let command = close(scene, plan, outcome, None);
                self.propose(scene, command, effects);
            }
            (_, Some(replica)) if may_undo(scene, soft, plan) => {
                if let Some(attempt) = soft.work.promoting_mut() {
                    attempt.way_back = Some(outcome.clone());
                }
                self.go_back(scene, plan, replica, &outcome, effects);
            }
            _ => return false,
        }
        true
    }

    /// A sentinel that heard the master all the time was outvoted: it goes by the word of those that did not, unless a replica is
    /// linked to it by now.
    fn is_well_again(&self, scene: &Scene<'_>, plan: &Plan) -> bool {
        if !is_suspicion(plan) {
            return false;
        }
        let Some(soft) = self.groups.get(scene.name) else {
            return false;
        };
        // Who opened the plan may not have reached the replica that says so.
        if witness(scene.group, soft, scene.now).is_some() {
            return true;
        }
        let is_other = |class| matches!(class, EvidenceClass::Foreign | EvidenceClass::WrongRole);
        // Their opinions may not have reached this node: the plan says what they saw.
        let is_doubted =
            soft.opinions.values().any(|(o, _)| o.down) || plan.evidence.iter().any(|e| is_down(e.class));
        let are_cut_off = is_doubted
            && is_seen_serving(scene.group, soft, scene.now)
            && !plan.evidence.iter().any(|e| is_other(e.class));
        // It came back with less, and the log has accepted it since.
        let is_accepted = || {
            let view = scene.view(soft);
            plan.evidence.iter().any(|e| e.class == EvidenceClass::Foreign)
                && !view.is_classic()
                && view.is_recorded_process(&plan.old_address)
        };
        if !are_cut_off && !self.is_heard_again(soft, plan) && !is_accepted() {
            return false;
        }
        // One that follows itself was started so, to be compared, or is parked: it is let serve when the plan has ended.
        let is_well = soft.instances.get(&plan.old_address).is_some_and(|master| {
            let says_so = master.report.as_ref().filter(|r| r.at >= master.class_since);
            master.connected
                && master.class == EvidenceClass::Alive
                && master.silent_since.is_none()
                && master.sdown_since.is_none()
                && says_so.is_some_and(|r| r.role == ReportedRole::Master || master.follows_itself())
        });
        is_well && stays(scene, soft, plan)
    }

    /// Whether this node did not hear the master when the plan was opened, or all who did not hear it do so now.
    fn is_heard_again(&self, soft: &GroupSoft, plan: &Plan) -> bool {
        let missed_it = |node: &NodeId| {
            let myid = self.state.members.get(node).map(|member| &member.myid);
            let mut evidence = plan.evidence.iter();
            evidence.any(|e| Some(&e.observer) == myid && is_down(e.class))
        };
        let hears = |node: &NodeId| {
            let opinion = soft.opinions.get(node).map(|(opinion, _)| opinion);
            opinion.is_some_and(|o| !o.down && o.address == plan.old_address)
        };
        let mut missed = self
            .state
            .members
            .keys()
            .filter(|node| missed_it(node))
            .peekable();
        missed_it(&self.me) || missed.peek().is_some() && missed.all(hears)
    }
}

/// Whether what answers in its place is to stay the master: the process that it was, or one that lost nothing.
pub(super) fn stays(scene: &Scene<'_>, soft: &GroupSoft, plan: &Plan) -> bool {
    let view = scene.view(soft);
    match verdict(&view) {
        Some(verdict) => verdict == Verdict::Keep,
        None => view.is_recorded_process(&plan.old_address),
    }
}

fn is_down(class: EvidenceClass) -> bool {
    !matches!(class, EvidenceClass::Alive | EvidenceClass::Loading)
}

fn is_suspicion(plan: &Plan) -> bool {
    matches!(plan.cause, PlanCause::ObjectivelyDown { .. })
}

/// Whether some sentinel has heard the master again for a moment, and nothing says that it is not to stay: the others will hear it, too.
fn is_coming_back(scene: &Scene<'_>, soft: &GroupSoft, plan: &Plan) -> bool {
    let stays = || {
        matches!(
            verdict(&scene.view(soft)),
            None | Some(Verdict::Keep | Verdict::Wait)
        )
    };
    is_suspicion(plan) && is_just_back(scene.group, soft, scene.now) && stays()
}

/// A promotion that nobody was told of for long is undone where the master serves again, in the process that it was: it alone was written
/// to since. A switch that was proposed may be committed at any moment.
fn may_undo(scene: &Scene<'_>, soft: &GroupSoft, plan: &Plan) -> bool {
    let master = soft.instances.get(&plan.old_address);
    let serves =
        |f: &InstanceFacts| f.is_reachable(scene.now, ANSWERING_MS) && f.role() == Some(ReportedRole::Master);
    let is_proposed = soft.work.promoting().is_none_or(|a| a.target.switch_proposed);
    !is_proposed && master.is_some_and(serves) && scene.view(soft).is_recorded_process(&plan.old_address)
}

/// Whether the chosen replica may have been promoted; `None` = it has not said yet.
fn is_promoted(soft: &GroupSoft, plan: &Plan) -> Option<bool> {
    let Phase::Chosen { replica } = &plan.phase else {
        return Some(false);
    };
    let attempt = soft.work.promoting()?;
    if attempt.waiting_announced || attempt.target.promoted_at.is_some() {
        return Some(true);
    }
    if attempt.old.unknown_pause == Unknown::No {
        return Some(false);
    }
    // The order of this node before it was started again would have been carried out by now.
    let report = soft.instances.get(replica)?.report.as_ref();
    let report = report.filter(|r| r.at > attempt.tenure.started)?;
    Some(report.role == ReportedRole::Master)
}
