//! Pointing replicas at the committed master: after a switch (parallel-syncs at a time), and at any other time.

use sentinel_proto::event::{Event, EventName, InstanceRef};
use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

use super::drive::close;
use super::held::announce_held;
use super::loss::is_estimate_void;
use super::need::{Need, needs};
use crate::data::gate::RoleChange;
use crate::data::protection::{is_manually_promoted, left_alone_until};
use crate::data::restart::{Verdict, verdict};
use crate::groups::execution::{Reconf, Repair, Scene, wake_at};
use crate::groups::{GroupSoft, GroupsCore, GroupsEffect};
use crate::instance::InstanceFacts;
use crate::operation::OperationResult;
use crate::replicated::Step;
use crate::replicated::{Plan, PlanOutcome};
use crate::settle::{is_followed, settled_at};
use crate::time::MonoTime;

/// A replica that was just re-pointed may be out of sight for this long.
const RECONNECT_PATIENCE_MS: u64 = 1_500;
/// After a repair the result is awaited this long before it is tried again ...
const REPAIR_PAUSE_MS: u64 = 1_000;
/// ... doubling up to this.
const REPAIR_PAUSE_MAX_MS: u64 = 5_000;
/// A server without the command, or that denies it to us, will not soon change its mind.
const REFUSED_PAUSE_MAX_MS: u64 = 60_000;
/// A replica that follows another master is corrected after this long: it may be on its way already.
const WRONG_MASTER_GRACE_MS: u64 = 200;

/// A switch is usually committed within this time. A faster restart of the new master goes unnoticed.
const RESTART_MS: u64 = 50;

/// Whether the old master of a planned failover is demoted without waiting for the monitors, because its clients are waiting.
fn may_follow_at_once(soft: &GroupSoft, scene: &Scene<'_>, old: &HostPort) -> bool {
    let view = scene.view(soft);
    let promoted_at = scene
        .group
        .plan
        .as_deref()
        .and_then(|plan| plan.at(Step::Promoted));
    let may_have_restarted = view.shown(&scene.group.address).is_none()
        && promoted_at.is_some_and(|at| scene.wall.0.abs_diff(at.0) > RESTART_MS);
    !may_have_restarted
        && verdict(&view).is_none()
        && view.is_recorded_process(old)
        && !is_manually_promoted(&view, old)
}

fn announce_all(
    soft: &mut GroupSoft,
    scene: &Scene<'_>,
    needs: &[(HostPort, Need)],
    patience_ms: u64,
    effects: &mut Vec<GroupsEffect>,
) {
    announce_held(soft, scene, needs, effects);
    for (replica, need) in needs {
        announce(soft, scene, replica, (*need, patience_ms), effects);
    }
}

impl GroupsCore {
    /// The switched phase of a plan: demote the old master at once, the others parallel-syncs at a time, then close.
    pub(super) fn reconfigure(&mut self, scene: &Scene<'_>, plan: &Plan, effects: &mut Vec<GroupsEffect>) {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        let patience = self.times.reconf_timeout_ms;
        let counted = soft.work.counted_loss(plan.failover_epoch);
        let is_void = is_estimate_void(soft, scene.group, &plan.old_address);
        let Some(attempt) = soft.work.reconfiguring() else {
            return;
        };
        let switched_since = attempt.since;
        let loss = counted.or(attempt.loss_bound_bytes.filter(|_| !is_void));
        let handed_over = attempt.was_handed_over;
        let needs = needs(soft, scene);
        announce_all(soft, scene, &needs, patience, effects);
        let releasing = handed_over && self.release(scene, plan, effects);
        match scene.group.ledger {
            Some(_) => self.attach_enrolled(scene, &needs, effects),
            None => self.repoint(scene, plan, &needs, handed_over, effects),
        }
        let pending = releasing
            || needs
                .iter()
                .any(|(replica, need)| self.holds_plan_open(scene, replica, *need));
        let outcome = match (pending, self.waits_in_vain(scene, switched_since)) {
            (false, _) => PlanOutcome::Done,
            (true, true) => PlanOutcome::DoneForTimeout,
            (true, false) => {
                if let Some(soft) = self.groups.get_mut(scene.name) {
                    wake_at(soft, scene.now.plus(100));
                }
                return;
            }
        };
        // A master that answers and does not follow may still take writes: what it loses is counted when it does.
        let old = self
            .groups
            .get(scene.name)
            .and_then(|g| g.instances.get(&plan.old_address));
        let may_go_on =
            old.is_some_and(|facts| facts.connected && facts.role() == Some(ReportedRole::Master));
        let loss = if may_go_on { counted } else { loss };
        let command = close(scene, plan, outcome, loss);
        self.propose(scene, command, effects);
    }

    /// Gives the orders that may be given now: as many replicas at a time as `parallel-syncs` says.
    fn repoint(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        needs: &[(HostPort, Need)],
        handed_over: bool,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let patience = self.times.reconf_timeout_ms;
        let parallel = usize::try_from(scene.group.options.parallel_syncs)
            .unwrap_or(1)
            .max(1);
        for (replica, need) in needs {
            let forced = plan.cause.is_requested() && *replica == plan.old_address;
            // A master whose writes are paused is demoted at once, without waiting for another probe of it.
            let untouched = self
                .groups
                .get(scene.name)
                .is_some_and(|g| !g.work.repairs.contains_key(replica));
            let need = if forced
                && untouched
                && !handed_over
                && self
                    .groups
                    .get(scene.name)
                    .is_some_and(|soft| may_follow_at_once(soft, scene, replica))
            {
                Need::Demotion
            } else {
                *need
            };
            let has_room = |soft: &GroupSoft| syncing(soft, scene.now, patience) < parallel;
            // What a probe saw of it before it handed over is out of date; its release says what it is now.
            let asked = forced && handed_over && !self.is_released(scene, replica);
            let may_act = match need {
                _ if asked => false,
                Need::Demotion => true,
                Need::Correction => self.groups.get(scene.name).is_some_and(|soft| has_room(soft)),
                _ => false,
            };
            if may_act {
                if self.cut_former_executor(scene, plan, replica, effects) {
                    continue;
                }
                self.follow(scene, replica, need, forced, effects);
            }
        }
    }

    /// For too long; or nobody can follow a new master that is down: the next failover is not kept waiting.
    fn waits_in_vain(&self, scene: &Scene<'_>, switched_since: MonoTime) -> bool {
        let master = self
            .groups
            .get(scene.name)
            .and_then(|soft| soft.instances.get(&scene.group.address));
        let is_down = master.is_some_and(|facts| facts.sdown_since.is_some());
        // Or one that came back with less than others hold: it is replaced before they copy that.
        let returned = self.groups.get(scene.name).and_then(|g| verdict(&scene.view(g)));
        let is_down = is_down || returned.is_some_and(Verdict::replaces);
        is_down || scene.now.ms_since(switched_since) > scene.group.options.failover_timeout_ms
    }

    /// A reachable replica that does not follow yet keeps the plan open; an unreachable one does not.
    fn holds_plan_open(&self, scene: &Scene<'_>, replica: &HostPort, need: Need) -> bool {
        let Some(soft) = self.groups.get(scene.name) else {
            return false;
        };
        let given_up = soft
            .work
            .repairs
            .get(replica)
            .is_some_and(|r| r.stage == Some(Reconf::Done));
        let reachable = soft
            .instances
            .get(replica)
            .is_some_and(|f| f.is_reachable(scene.now, 1_000));
        let just_sent = soft.work.repairs.get(replica).is_some_and(|r| {
            r.stage.is_some() && scene.now.ms_since(r.sent_at) < scene.allow(RECONNECT_PATIENCE_MS)
        });
        match need {
            Need::Nothing | Need::Loading | Need::Foreign | Need::Held(_) => false,
            // The transaction itself cuts this node's own probe link: it is back in a moment.
            Need::Unknown => (reachable || just_sent) && !given_up,
            Need::Patience => !given_up,
            Need::Demotion | Need::Correction => true,
        }
    }

    /// Between plans: every known replica that is reachable and wrong is put right, as long as the master is sane and
    /// all that the sentinels' files know has had the time to come.
    pub(super) fn repair(&mut self, scene: &Scene<'_>, effects: &mut Vec<GroupsEffect>) {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        let master = &scene.group.address;
        let is_sane =
            |f: &InstanceFacts| f.is_reachable(scene.now, 1_000) && f.role() == Some(ReportedRole::Master);
        soft.work.is_amiss = true;
        if !soft.instances.get(master).is_some_and(is_sane) {
            return;
        }
        let needs = needs(soft, scene);
        soft.work.is_amiss = needs.iter().any(|(_, need)| !matches!(need, Need::Nothing));
        announce_held(soft, scene, &needs, effects);
        if scene.group.ledger.is_some() {
            return self.attach_enrolled(scene, &needs, effects);
        }
        for (replica, need) in needs {
            if matches!(need, Need::Held(_)) || scene.group.lineage.protected.contains_key(&replica) {
                self.protect(scene, &replica, effects);
                continue;
            }
            match need {
                Need::Nothing => self.forget_repair(scene, &replica),
                Need::Patience | Need::Unknown | Need::Loading | Need::Foreign | Need::Held(_) => {}
                Need::Demotion | Need::Correction if !self.is_settled(scene, &replica, need) => {}
                Need::Correction if !self.grace_is_over(scene, &replica) => {}
                Need::Demotion | Need::Correction if self.is_being_moved(scene, &replica) => {}
                Need::Demotion | Need::Correction => self.follow(scene, &replica, need, false, effects),
            }
        }
    }

    /// Whether somebody made it a master by hand a moment ago: the next step may be to have the master follow it.
    fn is_being_moved(&mut self, scene: &Scene<'_>, replica: &HostPort) -> bool {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return false;
        };
        let until = left_alone_until(&scene.view(soft), replica);
        if let Some(until) = until {
            wake_at(soft, until);
        }
        until.is_some()
    }

    /// Whether a file that is still to come cannot know better about this replica.
    fn is_settled(&mut self, scene: &Scene<'_>, replica: &HostPort, need: Need) -> bool {
        let presence = self.presence;
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return false;
        };
        let report = soft.instances.get(replica).and_then(|f| f.report.as_ref());
        let rival = match need {
            Need::Correction => report.and_then(|r| r.follows.as_ref()),
            _ => Some(replica),
        };
        let has_rival = rival.is_some_and(|rival| is_followed(rival, soft.instances.values()));
        // No file knows better about a server that these sentinels have seen in sync.
        if scene.group.lineage.servers.contains_key(replica) && !has_rival {
            return true;
        }
        match settled_at(scene.group, soft.config_since, presence, has_rival) {
            Some(at) if at > scene.now => {
                wake_at(soft, at);
                false
            }
            _ => true,
        }
    }

    pub(super) fn forget_repair(&mut self, scene: &Scene<'_>, replica: &HostPort) {
        if let Some(soft) = self.groups.get_mut(scene.name) {
            soft.work.repairs.remove(replica);
        }
    }

    fn grace_is_over(&mut self, scene: &Scene<'_>, replica: &HostPort) -> bool {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return false;
        };
        let repair = soft
            .work
            .repairs
            .entry(replica.clone())
            .or_insert_with(|| Repair {
                not_before: Some(scene.now.plus(WRONG_MASTER_GRACE_MS)),
                ..Repair::default()
            });
        let not_before = repair.not_before.unwrap_or(scene.now);
        if not_before > scene.now {
            wake_at(soft, not_before);
            return false;
        }
        true
    }

    pub(super) fn follow(
        &mut self,
        scene: &Scene<'_>,
        replica: &HostPort,
        need: Need,
        resume_writes: bool,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let in_plan = scene.group.plan.is_some();
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        if let Some(not_before) = soft.work.repairs.get(replica).and_then(|r| r.not_before) {
            if not_before > scene.now {
                return wake_at(soft, not_before);
            }
        }
        if !self.change_role(
            scene,
            replica,
            RoleChange::Follow { resume_writes },
            None,
            effects,
        ) {
            return;
        }
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        let repair = soft.work.repairs.entry(replica.clone()).or_default();
        let pause = REPAIR_PAUSE_MS
            .saturating_mul(1 << repair.tries.min(3))
            .min(REPAIR_PAUSE_MAX_MS);
        repair.tries = repair.tries.saturating_add(1);
        repair.not_before = Some(scene.now.plus(scene.allow(pause)));
        let name = match need {
            Need::Demotion => EventName::ConvertToSlave,
            _ if in_plan => EventName::SlaveReconfSent,
            _ => EventName::FixSlaveConfig,
        };
        if in_plan && repair.stage.is_none() {
            repair.stage = Some(Reconf::Sent);
            repair.sent_at = scene.now;
            effects.push(soft.work.flag(scene.name, replica, Reconf::Sent));
        }
        let instance = InstanceRef::replica(replica, scene.name, &scene.group.address);
        effects.push(GroupsEffect::Event(Event::about(name, &instance)));
    }
}

/// Replicas between sent and done.
fn syncing(soft: &GroupSoft, now: MonoTime, patience_ms: u64) -> usize {
    let counts = |r: &&Repair| {
        matches!(r.stage, Some(Reconf::Sent | Reconf::InProgress)) && now.ms_since(r.sent_at) < patience_ms
    };
    soft.work.repairs.values().filter(counts).count()
}

/// Publishes the progress of one replica: `+slave-reconf-inprog`, `+slave-reconf-done`.
fn announce(
    soft: &mut GroupSoft,
    scene: &Scene<'_>,
    replica: &HostPort,
    (need, patience_ms): (Need, u64),
    effects: &mut Vec<GroupsEffect>,
) {
    let Some(repair) = soft.work.repairs.get_mut(replica) else {
        return;
    };
    let mut said = Vec::new();
    if repair.stage == Some(Reconf::Sent) && matches!(need, Need::Patience | Need::Nothing) {
        repair.stage = Some(Reconf::InProgress);
        said.push((EventName::SlaveReconfInprog, Reconf::InProgress));
    }
    if repair.stage == Some(Reconf::InProgress) && need == Need::Nothing {
        repair.stage = Some(Reconf::Done);
        said.push((EventName::SlaveReconfDone, Reconf::Done));
    }
    let stuck = matches!(repair.stage, Some(Reconf::Sent | Reconf::InProgress))
        && scene.now.ms_since(repair.sent_at) > patience_ms;
    if stuck {
        repair.stage = Some(Reconf::Done);
        said.push((EventName::SlaveReconfSentTimeout, Reconf::Done));
    }
    let instance = InstanceRef::replica(replica, scene.name, &scene.group.address);
    for (name, flag) in said {
        effects.push(GroupsEffect::Event(Event::about(name, &instance)));
        effects.push(soft.work.flag(scene.name, replica, flag));
    }
}

/// Takes the result of a `Follow`: a failed one may be tried again soon.
pub(super) fn followed(soft: &mut GroupSoft, replica: &HostPort, result: &OperationResult, now: MonoTime) {
    let repair = soft.work.repairs.entry(replica.clone()).or_default();
    // It does not synchronise: others may, and so may it, as soon as it takes orders.
    let is_undone = !matches!(
        result,
        OperationResult::Done { .. } | OperationResult::Unanswered(_)
    );
    if is_undone && repair.stage == Some(Reconf::Sent) {
        repair.stage = None;
    }
    match result {
        OperationResult::Refused(text) if text.starts_with("ERR ") || text.starts_with("NOPERM") => {
            let pause = REPAIR_PAUSE_MS
                .saturating_mul(1 << repair.tries.min(6))
                .min(REFUSED_PAUSE_MAX_MS);
            repair.not_before = Some(now.plus(pause));
        }
        OperationResult::Done { .. } | OperationResult::Refused(_) | OperationResult::Unfit(_) => {}
        OperationResult::Unreachable(_) | OperationResult::Unanswered(_) | OperationResult::Denied(_) => {
            let pause = 100u64
                .saturating_mul(1 << repair.tries.min(6))
                .min(REPAIR_PAUSE_MAX_MS);
            repair.not_before = Some(now.plus(pause));
        }
    }
}
