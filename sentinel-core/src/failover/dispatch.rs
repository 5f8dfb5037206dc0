//! One look at a group: whose the open plan is, and what is to be done now.

use sentinel_proto::types::{MasterName, WallTime};

use crate::groups::execution::{Attempt, Scene, wake_at};
use crate::groups::proposing::Proposing;
use crate::groups::{Executing, GroupsCore, GroupsEffect, Proposer};
use crate::operation::Crash;
use crate::replicated::{Command, Group, Phase, Plan, PlanCause};
use crate::time::MonoTime;
use crate::watching::{caretaker, watches_here};

/// An older plan may have been worked on by this node before it was started again.
const JUST_OPENED_MS: u64 = 1_000;
/// ... and sooner where that holds writes back: what may still be in force is ended first.
const JUST_REVOKED_MS: u64 = 100;

impl GroupsCore {
    /// Does what is to be done for a group: an open plan, or repairs.
    pub(crate) fn execute_plan(
        &mut self,
        group: &Group,
        now: MonoTime,
        wall: WallTime,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let name = &group.name;
        let round_trip_ms = self.groups.get(name).map_or(0, |soft| soft.round_trip_ms());
        let scene = Scene {
            name,
            group,
            now,
            wall,
            slack_ms: self.infrastructure.slack_ms(round_trip_ms),
        };
        if let Some(soft) = self.groups.get_mut(name) {
            soft.work.wake = None;
            soft.work.is_amiss = false;
        }
        // What this node believes is out of date: others go on, and may take its plans over.
        if self.in_tilt() {
            return;
        }
        self.expire_orders(name, now, wall);
        self.answer_questions(&scene, effects);
        let watches = watches_here(&self.state, self.me, name);
        match &group.plan {
            // Whatever is under way stays as it is: once the name may be acted on, it is begun anew from the log.
            _ if !self.state.may_act(name) => self.end_attempt(name),
            Some(plan) if plan.executor == self.me && watches => {
                if self.begin(&scene, plan, effects) {
                    self.drive(&scene, plan, effects);
                }
            }
            Some(plan) => {
                self.end_attempt(name);
                self.consider_take_over(&scene, plan, effects);
            }
            None => {
                self.end_attempt(name);
                let caretaker = caretaker(&self.state, self.me, self.raft_leader, &self.connected, name);
                if caretaker == Some(self.me) && self.has_majority {
                    if group.ledger.is_some() {
                        self.maintain_ledger(&scene, effects);
                    } else {
                        self.record_loss(&scene, effects);
                        self.park(&scene, effects);
                        self.shelter(&scene, effects);
                    }
                    self.repair(&scene, effects);
                }
            }
        }
        self.show(&scene, effects);
    }

    /// Makes sure that an attempt for this plan and generation exists; `false` = the node is to crash now.
    fn begin(&mut self, scene: &Scene<'_>, plan: &Plan, effects: &mut Vec<GroupsEffect>) -> bool {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return false;
        };
        let known = soft.work.attempt.take().filter(|attempt| attempt.is_for(plan));
        let current = known.is_some();
        soft.work.attempt = known.map(|attempt| Box::new(attempt.follow(plan, scene.now)));
        if !current {
            // Who proposed it in this process saw it being opened, however late it was committed.
            let is_own = soft.work.plan_proposed == Some(plan.failover_epoch);
            let just_ms = match plan.cause.revokes() {
                true => JUST_REVOKED_MS,
                false => JUST_OPENED_MS,
            };
            let is_resumed = !is_own && plan.age_ms(scene.wall) > scene.now.ms_since(self.started);
            let is_live = is_own || !is_resumed && plan.age_ms(scene.wall) <= just_ms;
            let opened = soft.work.plan_opened.filter(|_| is_live);
            let attempt = Attempt::new(plan, opened.map(|(_, at)| at), is_resumed, scene.now);
            soft.work.attempt = Some(Box::new(attempt));
            soft.work.repairs.clear();
        }
        let crash = match (&plan.phase, current) {
            (Phase::Opened | Phase::Chosen { .. }, false) if self.armed.contains(&Crash::AfterOpen) => {
                Some(Crash::AfterOpen)
            }
            (Phase::Chosen { .. }, _) if self.armed.contains(&Crash::AfterChoose) => Some(Crash::AfterChoose),
            (Phase::Switched { .. }, _) if self.armed.contains(&Crash::AfterSwitch) => {
                Some(Crash::AfterSwitch)
            }
            _ => None,
        };
        effects.extend(crash.map(GroupsEffect::Crash));
        crash.is_none()
    }

    fn end_attempt(&mut self, name: &MasterName) {
        if let Some(soft) = self.groups.get_mut(name) {
            if soft.work.attempt.take().is_some() {
                soft.work.repairs.clear();
            }
        }
    }

    /// Proposes, unless a proposal for this group is on its way. Returns whether it was proposed.
    pub(super) fn propose(
        &mut self,
        scene: &Scene<'_>,
        command: Command,
        effects: &mut Vec<GroupsEffect>,
    ) -> bool {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return false;
        };
        let busy = soft.work.proposing.busy(scene.now);
        if busy.is_none() {
            soft.work.proposing = Proposing::sent(scene.now);
            soft.work.note_proposal(&command);
            effects.push(GroupsEffect::Propose(
                scene.name.clone(),
                Proposer::Executor,
                command,
            ));
        }
        if let Some(until) = soft.work.proposing.busy(scene.now) {
            wake_at(soft, until);
        }
        busy.is_none()
    }

    /// Tells the view which of Sentinel's failover states this node is in.
    fn show(&mut self, scene: &Scene<'_>, effects: &mut Vec<GroupsEffect>) {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        let plan = scene.group.plan.as_deref();
        let shown = plan
            .zip(soft.work.attempt.as_ref())
            .map(|(plan, attempt)| Executing {
                state: attempt.state(),
                forced: plan.cause.revokes(),
                coordinated: plan.cause == PlanCause::Coordinated,
            });
        if shown != soft.work.shown {
            soft.work.shown = shown;
            effects.push(GroupsEffect::Changed(scene.name.clone()));
        }
        if shown.is_none() {
            // Libraries choose replicas by their flags: none may outlive the plan.
            for replica in std::mem::take(&mut soft.work.flagged) {
                effects.push(GroupsEffect::ReplicaFlag(scene.name.clone(), replica, None));
            }
        }
    }
}
