//! A choice that had to wait, for the log or for the replica, is compared with the other replicas again.
//!
//! It was the best when it was made. A master that went on, and died before the promotion, may have given more to another
//! replica meanwhile. Nothing was sent to the chosen one yet, so another one can still take its place.

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

use super::inquire::may_choose;
use super::revoke::ASK_AGAIN_MS;
use crate::data::Loss;
use crate::data::selection::{is_late_and_ahead, trails};
use crate::data::unrelated::is_unrelated;
use crate::groups::execution::{Promoting, Scene, Unknown, wake_at};
use crate::groups::{GroupSoft, GroupsCore, GroupsEffect};
use crate::instance::InstanceFacts;
use crate::operation::Operation;
use crate::replicated::{Plan, PlanOutcome, Refusal, RefusalReason, Step};
use crate::time::MonoTime;

/// A choice stands for this long.
const STANDS_MS: u64 = 300;
/// A sentinel that has just started waits this long for the first word of a replica.
const FIRST_WORD_MS: u64 = 1_000;

/// It has neither told what it holds nor failed to, since this sentinel was started.
fn is_untried(facts: &InstanceFacts) -> bool {
    facts.shown.is_none() && matches!(facts.class, EvidenceClass::Unknown | EvidenceClass::Alive)
}

/// What stands in the way of a replica that was well when it was chosen: it is not that server any more, or an operator took it out.
fn is_another(reason: RefusalReason) -> bool {
    use RefusalReason::{Blank, ForeignLineage, ForeignMaster, NotAReplica, PriorityZero};
    matches!(
        reason,
        Blank | ForeignLineage | ForeignMaster | NotAReplica | PriorityZero
    )
}

/// It does not answer: nobody knows what it would be when it gets the order.
fn is_unheard(reason: RefusalReason) -> bool {
    use RefusalReason::{Disconnected, Down, StalePing, StaleReport};
    matches!(reason, Disconnected | Down | StalePing | StaleReport)
}

impl GroupsCore {
    /// Whether the choice needs no second look. One that is inherited always does: the old master may have served while nobody executed
    /// the plan, and a moment is enough for thousands of writes.
    fn choice_stands(&self, scene: &Scene<'_>, plan: &Plan) -> bool {
        let chosen = plan.timeline.iter().rfind(|(step, _)| *step == Step::Chosen);
        chosen.is_some_and(|(_, at)| scene.wall.0.abs_diff(at.0) <= STANDS_MS)
            && self
                .promoting(scene.name)
                .is_some_and(|a| !a.tenure.is_inherited())
    }

    /// An executor that has just been started hears the other replicas before it goes on with a choice. Returns whether to wait.
    pub(super) fn awaits_first_words(&mut self, scene: &Scene<'_>, plan: &Plan) -> bool {
        let is_new = scene.now.ms_since(self.started) < scene.allow(FIRST_WORD_MS);
        let Some(soft) = self.groups.get_mut(scene.name).filter(|_| is_new) else {
            return false;
        };
        let mut replicas = scene.group.replicas.keys();
        let waits = may_choose(plan) && replicas.any(|r| soft.instances.get(r).is_none_or(is_untried));
        if waits {
            wake_at(soft, scene.now.plus(ASK_AGAIN_MS));
        }
        waits
    }

    /// Returns whether to wait: for the answers of the replicas, or because another one is chosen.
    pub(super) fn look_again(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        replica: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let Some(attempt) = self
            .promoting(scene.name)
            .filter(|a| a.is_open() && !a.is_compared_with(replica))
        else {
            return false;
        };
        let started = attempt.tenure.started;
        if may_choose(plan) && self.has_waited_for_nobody(scene, plan, replica, started) {
            self.abandon(scene, plan, replica, effects);
            return true;
        }
        if self.choice_stands(scene, plan) || !may_choose(plan) {
            return false;
        }
        if !self.ask_afresh(scene, effects) {
            return true;
        }
        let Some(soft) = self.groups.get(scene.name) else {
            return true;
        };
        let selection = scene.choose(soft, &plan.failed, started);
        let refused = selection.refusal_of(replica);
        if refused.is_some_and(is_another) {
            if let Some(attempt) = self.promoting_mut(scene.name) {
                attempt.target.is_unfit = true;
            }
            // It is given up there.
            self.give_up(scene, plan, replica, effects);
            return true;
        }
        let Some(soft) = self.groups.get(scene.name) else {
            return true;
        };
        let view = scene.view(soft);
        // Who is late, and told a moment ago that it holds more, is still the best.
        let is_away =
            |other: &HostPort| refused.is_some_and(is_unheard) && !is_late_and_ahead(&view, replica, other);
        let is_better = |other: &HostPort| {
            is_away(other)
                || !view.is_classic()
                    && view.shown(replica).is_some()
                    && view.loss(replica, other) != Loss::None
        };
        let best = selection.chosen.as_ref();
        if best.is_some_and(|best| best != replica && is_better(best)) {
            self.choose(scene, plan, Some(replica), effects);
            return true;
        }
        let is_held_with_more =
            |r: &Refusal| r.reason == RefusalReason::Awaiting && trails(&view, replica, &r.replica);
        if best.is_none() && selection.refused.iter().any(is_held_with_more) {
            self.abandon(scene, plan, replica, effects);
            return true;
        }
        // The order would be bound to no process, and nobody has seen what this one holds.
        let is_unknown =
            refused.is_some_and(is_unheard) && soft.work.chosen_run(replica).is_none() && !view.is_classic();
        let is_early = is_unknown || selection.is_early_for(replica, &view);
        if let Some(soft) = self.groups.get_mut(scene.name).filter(|_| is_early) {
            wake_at(soft, scene.now.plus(ASK_AGAIN_MS));
        }
        is_early
    }

    /// A promotion that nobody was told of for long is compared again, too: the old master may have served meanwhile, and be gone now.
    /// Returns whether to wait, as [`Self::look_again`] does. A switch that is on its way is committed before that choice, or is void.
    pub(super) fn is_overtaken(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        replica: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let is_master = |soft: &GroupSoft| {
            soft.instances.get(replica).and_then(InstanceFacts::role) == Some(ReportedRole::Master)
        };
        let soft = self.groups.get(scene.name).filter(|soft| is_master(soft));
        let is_overtaken = |soft: &GroupSoft| {
            let view = scene.view(soft);
            // An old master that answers is compared itself.
            let is_gone = view.shown(&plan.old_address).is_none();
            let mut others = scene
                .group
                .replicas
                .keys()
                .filter(|other| !plan.failed.contains(other));
            let is_unwritten = view.shown(replica).is_some_and(|shown| !shown.is_written());
            let may_be_promoted = |other| soft.instances.get(other).is_some_and(|facts| facts.priority > 0);
            is_gone
                && is_unwritten
                && !view.is_classic()
                && others.any(|other| may_be_promoted(other) && trails(&view, replica, other))
        };
        if !may_choose(plan)
            || self.choice_stands(scene, plan)
            || !soft.is_some_and(|soft| is_overtaken(soft))
        {
            return false;
        }
        self.choose(scene, plan, Some(replica), effects);
        true
    }

    /// Ends the plan: the next one decides with all that is known by now.
    fn abandon(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        replica: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) {
        if let Some(attempt) = self.promoting_mut(scene.name) {
            attempt.way_back = Some(PlanOutcome::NoGoodReplica);
        }
        self.go_back(scene, plan, replica, &PlanOutcome::NoGoodReplica, effects);
    }

    /// Whether the replica comes from its disk while others are away, and the plan knows nothing of that: it was started again since the
    /// choice, or who chose it had not applied yet what the log remembers.
    fn has_waited_for_nobody(
        &self,
        scene: &Scene<'_>,
        plan: &Plan,
        replica: &HostPort,
        since: MonoTime,
    ) -> bool {
        let is_awaited = |r: &Refusal| {
            r.reason == RefusalReason::NotAwaited
                || r.reason == RefusalReason::Awaiting && r.replica == *replica
        };
        self.groups.get(scene.name).is_some_and(|soft| {
            let refused = || scene.choose(soft, &plan.failed, since).refused;
            !plan.refused.iter().any(is_awaited)
                && !scene.view(soft).is_recorded_process(replica)
                && refused().iter().any(is_awaited)
        })
    }

    /// Asks a replica that may have been promoted already, by a predecessor or by an order that got no answer, whether it is still one.
    /// Returns whether to wait for that. Nothing that was sent before can arrive any more. A master is told again, for the order looks
    /// at who it is.
    pub(super) fn resolve(
        &mut self,
        scene: &Scene<'_>,
        replica: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let facts = self.groups.get(scene.name).and_then(|g| g.instances.get(replica));
        let is_master = facts.is_some_and(|f| f.role() == Some(ReportedRole::Master));
        let is_unresolved = !is_master && self.promoting(scene.name).is_some_and(|a| !a.is_open());
        if is_unresolved {
            self.execute(scene, replica, Operation::ReadRole, effects);
            if let Some(soft) = self.groups.get_mut(scene.name) {
                wake_at(soft, scene.now.plus(ASK_AGAIN_MS));
            }
        }
        is_unresolved
    }
}

impl Promoting {
    /// Whether the chosen replica has no order yet that may be carried out: this node saw the plan being opened and sent nothing, or
    /// what was sent came to nothing. A promoted server has an id that nobody knows, so it looks like a stranger for a moment.
    pub(super) fn is_open(&self) -> bool {
        !self.target.is_unresolved || self.old.unknown_pause == Unknown::No && !self.waiting_announced
    }
}

/// Whether the master at the chosen address cannot be the result of the promotion. An executor that has restarted does not know
/// which process was chosen.
pub(super) fn is_usurped(soft: &GroupSoft, scene: &Scene<'_>, replica: &HostPort) -> bool {
    let view = scene.view(soft);
    let never_promoted = view
        .shown(replica)
        .filter(|shown| shown.former.is_none() && shown.memory.followed.is_none());
    let is_unknown = soft.work.chosen_run(replica).is_none() && view.has_restarted(replica);
    never_promoted.is_some_and(|shown| is_unrelated(&view, replica) || is_unknown && shown.is_empty)
}
