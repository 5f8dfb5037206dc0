//! The orders that make a returned master read-only, and let it serve again (`data-park`); those that keep who is held from copying
//! one that comes back with less; and the one to a master that says that it is a replica, where nobody is to take its place.

use crate::data::gate::RoleChange;
use crate::data::restart::{Verdict, verdict};
use crate::data::selection::{better_than_master, is_to_serve_again};
use crate::data::unrelated::is_unrelated;
use crate::groups::execution::{OldMaster, Revoke, Scene, wake_at};
use crate::groups::{GroupSoft, GroupsCore, GroupsEffect};
use crate::instance::ReplicationLink;
use crate::replicated::{Plan, PlanCause};
use crate::time::MonoTime;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

/// An order whose effect is not seen is given again after this long.
const AGAIN_MS: u64 = 500;
/// Who answers, and has not told for so long what it is, will not: its user may not see that.
const TOLD_WITHIN_MS: u64 = 10_000;

impl GroupsCore {
    /// What the log says of the master is done.
    pub(super) fn park(&mut self, scene: &Scene<'_>, effects: &mut Vec<GroupsEffect>) {
        let address = &scene.group.address;
        let Some(order) = self.groups.get(scene.name).and_then(|soft| order(soft, scene)) else {
            return;
        };
        let again = self.now_and_then(scene, address, order, effects);
        if let Some((soft, again)) = self.groups.get_mut(scene.name).zip(again) {
            wake_at(soft, again);
        }
    }

    /// Gives an order, unless that server got one a moment ago. Returns when it may get the next.
    pub(super) fn now_and_then(
        &mut self,
        scene: &Scene<'_>,
        server: &HostPort,
        order: RoleChange<'_>,
        effects: &mut Vec<GroupsEffect>,
    ) -> Option<MonoTime> {
        let repairs = &mut self.groups.get_mut(scene.name)?.work.repairs;
        let repair = repairs.entry(server.clone()).or_default();
        if repair.not_before > Some(scene.now) {
            return repair.not_before;
        }
        let again = Some(scene.now.plus(scene.allow(AGAIN_MS)));
        repair.not_before = again;
        self.change_role(scene, server, order, None, effects);
        again
    }

    /// Whoever waits for servers that may come back with more has lost the master, and looks for it once a second: would that come back
    /// with less, its copy were there before anybody could judge it. So with `data-park` it follows nobody meanwhile. What it
    /// needs after that it gets like any replica that follows another server than the master.
    pub(super) fn shelter(&mut self, scene: &Scene<'_>, effects: &mut Vec<GroupsEffect>) {
        let soft = self.groups.get(scene.name);
        for replica in soft.map(|soft| exposed(soft, scene)).unwrap_or_default() {
            self.now_and_then(scene, &replica, RoleChange::Park, effects);
        }
    }
}

/// An operator names the server for whose sake the master is parked. That master takes no writes, and nobody streams from it: their
/// offsets would never become equal, and the way back would let it serve.
pub(super) fn skip_revocation(soft: &mut GroupSoft, scene: &Scene<'_>, plan: &Plan, replica: &HostPort) {
    // Nor is anything sent to an unrelated server at the master's address.
    let is_foreign = is_unrelated(&scene.view(soft), &plan.old_address);
    if let Some(attempt) = soft.work.promoting_mut().filter(|_| is_foreign) {
        attempt.old = OldMaster {
            revoke: Revoke::Blind,
            ..OldMaster::default()
        };
        return;
    }
    let is_named = plan.cause == PlanCause::Named { accept_loss: false };
    let parked = scene.group.lineage.parked.as_ref().filter(|_| is_named);
    let Some((run_id, master)) = parked.zip(soft.instances.get(&plan.old_address)) else {
        return;
    };
    let is_parked = master.run_id == *run_id && master.follows_itself();
    let is_better = better_than_master(&scene.view(soft)) == Some(replica);
    let Some(attempt) = soft.work.promoting_mut() else {
        return;
    };
    match attempt.old.revoke {
        Revoke::Idle if is_parked && is_better => attempt.old.revoke = Revoke::Blind,
        // A restart ends the parking.
        Revoke::Blind if !is_parked => attempt.old.revoke = Revoke::Idle,
        Revoke::Idle | Revoke::Blind | Revoke::NoPause | Revoke::Paused(_) => {}
    }
}

/// Replicas that hold data, would copy the master if it came back now, and are not promoted for the sake of what may come back.
fn exposed(soft: &GroupSoft, scene: &Scene<'_>) -> Vec<HostPort> {
    let master = &scene.group.address;
    if !scene.group.options.data_park || soft.odown_since.is_none() {
        return Vec::new();
    }
    let view = scene.view(soft);
    if view.shown(master).is_some() && !is_unrelated(&view, master) {
        return Vec::new();
    }
    let looks_for_master = |replica: &&HostPort| {
        let facts = soft.instances.get(replica);
        let facts = facts.filter(|_| view.has_data(replica));
        let report = facts.and_then(|facts| facts.report.as_ref());
        report.is_some_and(|r| r.follows.as_ref() == Some(master) && r.link == ReplicationLink::Down)
    };
    let exposed: Vec<HostPort> = scene
        .group
        .replicas
        .keys()
        .filter(looks_for_master)
        .cloned()
        .collect();
    match !exposed.is_empty() && soft.awaits_others(scene.group, scene.now, scene.wall) {
        true => exposed,
        false => Vec::new(),
    }
}

/// What the master is to be told.
fn order(soft: &GroupSoft, scene: &Scene<'_>) -> Option<RoleChange<'static>> {
    let address = &scene.group.address;
    let facts = soft.instances.get(address)?;
    if !facts.answers(scene.now, 1_000) || !facts.is_shown {
        return None;
    }
    let parked = scene.group.lineage.parked.as_ref();
    if parked.is_some_and(|run_id| *run_id == facts.run_id) {
        let serves = facts.role() == Some(ReportedRole::Master);
        return serves.then_some(RoleChange::Park);
    }
    let turned = facts.report.as_ref().filter(|r| r.role == ReportedRole::Replica);
    let is_heard = |since| scene.now.ms_since(since) >= TOLD_WITHIN_MS || all_have_told(soft, scene, since);
    if let Some(turned) = turned.filter(|r| parked.is_none() && is_heard(r.role_since)) {
        let selection = scene.choose(soft, &[], turned.role_since);
        if is_to_serve_again(&scene.view(soft), &selection) {
            return Some(RoleChange::StepUp);
        }
    }
    // Nobody knows why it is read-only any more: an order that came late, or a restart of all sentinels.
    let follows = facts.shown.as_ref().and_then(|shown| shown.follows.as_ref());
    if parked.is_some() || follows != Some(address) {
        return None;
    }
    let view = scene.view(soft);
    let may_serve = matches!(verdict(&view), None | Some(Verdict::Keep));
    (may_serve && view.is_fenced(address)).then_some(RoleChange::Unpark)
}

/// Whoever can be asked has said since then what it is: it may have been made the master in this one's place, and while a master is
/// well its replicas are seldom asked.
fn all_have_told(soft: &GroupSoft, scene: &Scene<'_>, since: MonoTime) -> bool {
    let replicas = scene.group.replicas.keys();
    let replicas = replicas.filter_map(|replica| soft.instances.get(replica));
    let mut there = replicas.filter(|facts| facts.answers(scene.now, 1_000));
    there.all(|facts| {
        let told = facts
            .report
            .as_ref()
            .filter(|r| r.at >= since && r.offset_at >= since);
        let shown = facts.shown.as_ref().filter(|_| facts.is_shown);
        told.zip(shown)
            .is_some_and(|(told, shown)| shown.role == told.role)
    })
}
