//! The promotion is confirmed: the group's address moves.

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::{HostPort, WallTime};

use super::drive::conclude;
use super::work::Scene;
use crate::data::{Branch, Record, Shown, shown_line};
use crate::groups::{GroupSoft, GroupsCore, GroupsEffect};
use crate::quorum::has_stranger;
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
        let estimate = || scene.room(soft).loss_bound(&plan.old_address, replica);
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

/// How the id of a replica's snapshot belongs to the line, where it was chosen on that conclusion. Once it is a master nobody can draw it
/// again, and the group would seem to have begun anew. Not where it may have copied a stranger.
pub(super) fn concluded(soft: &GroupSoft, scene: &Scene<'_>, replica: &HostPort) -> Option<Branch> {
    let recorded = scene.group.lineage.servers.get(replica)?.keys;
    let own = soft.instances.get(replica)?.shown.as_ref();
    // With fewer it may have copied a master that began anew: who has the data of before is to keep it.
    let id = &own.filter(|own| own.keys >= Some(recorded))?.id;
    let is_gone = soft.instances.get(&scene.group.address)?.class == EvidenceClass::Refused;
    let shown = shown_line(scene.group, &soft.instances);
    if shown.knows(id) || !is_gone || has_stranger(scene.group, soft, scene.now, scene.wall) {
        return None;
    }
    scene
        .room(soft)
        .line()
        .beyond(&shown)
        .into_iter()
        .find(|branch| branch.id == *id)
}

/// The switch, with what is known of the process that was promoted, and of the ids that any server of the group showed: the old
/// master may have been back for a moment, and given its replicas one that nobody else can explain. An id that goes back to
/// nothing known is not entered: it may be one that a stranger has, too, whom the promoted server had copied.
fn switch_to(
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
    let Some(shown) = shown.filter(|shown| !shown.run_id.is_empty() && same(&shown.run_id)) else {
        return match as_promoted(soft, scene, replica) {
            Some((branch, process)) => Conclusion::SwitchTo {
                address,
                steps,
                branches: vec![branch],
                process: Box::new(process),
            },
            None => Conclusion::Switch { address, steps },
        };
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
    let mut line = shown_line(scene.group, &soft.instances).into_owned();
    if let Some(branch) = soft.work.promoting().and_then(|a| a.target.concluded.clone()) {
        line.enter(branch);
    }
    if let Some(branch) = shown.branch(&line) {
        line.enter(branch);
    }
    for mark in scene.room(soft).marks_by_hand(replica) {
        line.enter(mark);
    }
    Conclusion::SwitchTo {
        address,
        steps,
        branches: line.beyond(&scene.group.lineage.line),
        process: Box::new(shown.record(&line, true, scene.wall)),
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
    is_recorded || shown.followed().is_some() || shown.former.is_some() && is_older
}

/// What a process that is gone had when it was promoted, by its answer to that. Without it nobody could tell that the old master holds
/// what its successor has lost, and it would be made a replica of whatever came back.
fn as_promoted(soft: &GroupSoft, scene: &Scene<'_>, replica: &HostPort) -> Option<(Branch, Record)> {
    let lineage = &scene.group.lineage;
    let answer = soft.work.promoting()?.target.promoted_shows.as_ref()?;
    let (branch, position) = Branch::of_promoted(answer, &lineage.line)?;
    // The log has no record yet of a replica that has just come.
    let as_chosen = soft
        .work
        .chosen_shows(replica)
        .map(|shown| shown.record(&lineage.line, true, scene.wall));
    let record = Record {
        in_sync: true,
        was_master: true,
        run_id: soft.work.chosen_run(replica)?.clone(),
        position: Some(position),
        ..as_chosen.or_else(|| lineage.servers.get(replica).cloned())?
    };
    Some((branch, record))
}
