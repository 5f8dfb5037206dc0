//! The promotion is confirmed: the group's address moves.

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::{HostPort, WallTime};

use super::drive::conclude;
use crate::data::recording::{adopt, record};
use crate::groups::execution::Scene;
use crate::groups::{GroupSoft, GroupsCore, GroupsEffect};
use crate::instance::Shown;
use crate::replicated::{Conclusion, Plan, Step};

impl GroupsCore {
    /// Proposes the switch, with what is lost by it.
    pub(super) fn switch(
        &mut self,
        scene: &Scene<'_>,
        plan: &Plan,
        replica: &HostPort,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        let estimate = || scene.view(soft).estimate_loss(&plan.old_address, replica);
        let loss = (!plan.cause.revokes()).then(estimate).flatten();
        let process = soft
            .instances
            .get(&plan.old_address)
            .map(|facts| facts.run_id.clone());
        let Some(attempt) = soft.work.promoting_mut() else {
            return;
        };
        if plan.cause.revokes() {
            attempt.loss_bound_bytes = attempt.compared_loss(replica);
        } else if attempt.loss_bound_bytes.is_none() {
            (attempt.loss_bound_bytes, attempt.estimated_process) = (loss, process);
        }
        let steps = [
            (Step::Revoked, attempt.old.revoked_at),
            (Step::Promoted, attempt.target.promoted_at),
        ];
        let steps = steps
            .into_iter()
            .filter_map(|(step, at)| at.map(|at| (step, at)))
            .collect();
        let conclusion = switch_to(soft, scene, replica, steps);
        let command = conclude(scene, plan, conclusion);
        if self.propose(scene, command, effects) {
            if let Some(attempt) = self.promoting_mut(scene.name) {
                attempt.target.switch_proposed = true;
            }
        }
    }
}

/// The switch, with the promoted process and its replication history.
pub(super) fn switch_to(
    soft: &GroupSoft,
    scene: &Scene<'_>,
    replica: &HostPort,
    steps: Vec<(Step, WallTime)>,
) -> Conclusion {
    let address = replica.clone();
    // Its connections may have been closed by the order: what it showed before is of the same process, for another one would
    // not have been promoted. Where another one answers by now, maybe without its data, that is none that the group has chosen: it is
    // judged as a master that came back.
    let facts = soft.instances.get(replica);
    let shown = facts.and_then(|facts| facts.shown.as_ref());
    let may_be =
        || facts.is_some_and(|f| f.is_shown) && shown.is_some_and(|s| ran_at_the_choice(s, scene, replica));
    let same = |run_id: &str| soft.work.is_chosen(replica, run_id).unwrap_or_else(may_be);
    let shown = shown
        .map(AsRef::as_ref)
        .filter(|shown| !shown.run_id.is_empty() && same(&shown.run_id));
    let Some(shown) = shown.or(soft.work.chosen_shows(replica)) else {
        return Conclusion::Switch { address, steps };
    };
    // Since its promotion it has an id of its own, which its monitor may not have heard of yet.
    let news = soft
        .work
        .promoting()
        .and_then(|a| a.target.promoted_shows.as_ref());
    let mut shown = Shown::clone(shown);
    if let Some(news) = news.filter(|_| shown.role != ReportedRole::Master) {
        shown.update(news, None, scene.now);
    }
    let view = scene.view(soft);
    Conclusion::SwitchTo {
        address,
        steps,
        branches: adopt(&view, replica, &shown),
        process: Box::new(record(&view, &shown, true)),
    }
}

/// Whether a process can be the chosen one, for an executor that has not seen the choice. One that was started as a master has no former id.
fn ran_at_the_choice(shown: &Shown, scene: &Scene<'_>, replica: &HostPort) -> bool {
    let record = scene.group.lineage.servers.get(replica);
    let is_recorded = record.is_none_or(|record| record.run_id == shown.run_id);
    let age_s = scene
        .group
        .plan
        .as_deref()
        .map_or(0, |plan| plan.age_ms(scene.wall) / 1_000);
    let is_older = shown.uptime_s.is_none_or(|uptime_s| uptime_s >= age_s);
    is_recorded || shown.memory.followed.is_some() || shown.former.is_some() && is_older
}
