//! What a failover lost, counted when its old master is made a replica: the bytes of its stream beyond the place where the new
//! one branched off. Until then there is an estimate, or "unknown".
//!
//! Only the process that was replaced can be counted: what it had in memory, one that was started again may not have.

use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::types::{HostPort, WallTime};

use crate::data::{GroupView, Loss};
use crate::groups::GroupsEffect;
use crate::groups::execution::{Attempt, Counted, Scene, Work};
use crate::groups::{GroupSoft, GroupsCore};
use crate::history::Position;
use crate::instance::ChangeMark;
use crate::operation::OperationResult;
use crate::replicated::{Command, Group};
use crate::time::MonoTime;

/// Takes the receipt of an order to follow the master.
pub(super) fn followed(
    soft: &mut GroupSoft,
    group: &Group,
    instance: &HostPort,
    result: &OperationResult,
    (now, wall): (MonoTime, WallTime),
) {
    let OperationResult::Done {
        report: Some(before), ..
    } = result
    else {
        return;
    };
    // The order itself has closed the connections to it: what they showed last counts.
    let process = soft.instances.get(instance).map(|facts| &facts.run_id);
    let recorded = group.lineage.servers.get(instance).map(|record| &record.run_id);
    if process != recorded {
        return took_writes(soft, group, instance, before);
    }
    let view = GroupView::new(group, &soft.instances, now, wall);
    let Some(plan) = view
        .switches()
        .next()
        .filter(|plan| plan.old_address == *instance)
    else {
        return;
    };
    if let Some(bytes) = beyond(&view, group, before) {
        soft.work.counted = Some(Counted {
            failover_epoch: plan.failover_epoch,
            bytes,
        });
    }
}

/// The old master came back as another process, and as a master: clients may have written to it until now, and the estimate is of
/// what was before.
fn took_writes(soft: &mut GroupSoft, group: &Group, instance: &HostPort, before: &InstanceReport) {
    let is_replaced = group
        .plan
        .as_deref()
        .is_some_and(|plan| plan.old_address == *instance);
    let shown = soft
        .instances
        .get(instance)
        .and_then(|facts| facts.shown.as_ref());
    let is_as_loaded = |mark: &ChangeMark| mark.changes == 0;
    let is_untouched = shown.is_some_and(|s| !s.has_aof && s.change.as_ref().is_some_and(is_as_loaded));
    if is_replaced && before.role == Some(ReportedRole::Master) && !is_untouched {
        if let Some(Attempt::Reconfiguring(attempt)) = soft.work.attempt.as_deref_mut() {
            attempt.loss_bound_bytes = None;
        }
    }
}

/// Whether another process of the old master was there than the one that the estimate is of, and cannot be asked what it was given.
pub(super) fn is_estimate_void(soft: &GroupSoft, group: &Group, old: &HostPort) -> bool {
    let estimated = soft
        .work
        .reconfiguring()
        .and_then(|attempt| attempt.estimated_process.as_ref());
    let facts = soft
        .instances
        .get(old)
        .filter(|facts| !facts.is_shown || facts.silent_since.is_some());
    let recorded = group.lineage.servers.get(old).filter(|record| record.was_master);
    estimated.zip(facts).is_some_and(|(estimated, facts)| {
        facts.run_id != *estimated || recorded.is_some_and(|record| record.run_id != *estimated)
    })
}

/// Bytes that the old master had and the new one has not; `None` = nobody can say.
fn beyond(view: &GroupView<'_>, group: &Group, before: &InstanceReport) -> Option<u64> {
    // Without a backlog the offset stands still, whatever is written.
    if before.role != Some(ReportedRole::Master) || before.repl_backlog_active == Some(false) {
        return None;
    }
    let place = Position {
        id: before.replid.clone()?,
        offset: u64::try_from(before.master_repl_offset?).ok()?,
    };

    // As long as it shows the old id, it was not looked at since it was promoted.
    view.shown(&group.address).filter(|shown| shown.id != place.id)?;
    match view.lacks(&group.address, &place) {
        Loss::None => Some(0),
        Loss::Bytes(bytes) => Some(bytes),
        Loss::Unknown => None,
    }
}

impl Work {
    /// What was counted for this plan.
    pub(super) fn counted_loss(&self, failover_epoch: u64) -> Option<u64> {
        let of_plan = |counted: &Counted| counted.failover_epoch == failover_epoch;
        self.counted.filter(of_plan).map(|counted| counted.bytes)
    }
}

impl GroupsCore {
    /// Has the log know what was counted after the plan was closed.
    pub(super) fn record_loss(&mut self, scene: &Scene<'_>, effects: &mut Vec<GroupsEffect>) {
        let Some(soft) = self.groups.get_mut(scene.name) else {
            return;
        };
        let Some(counted) = soft.work.counted else { return };
        let mut history = scene.group.history.iter();
        let closed = history.find(|closed| closed.plan.failover_epoch == counted.failover_epoch);
        match closed {
            Some(closed) if closed.loss_bound_bytes != Some(counted.bytes) => {
                let command = Command::RecordLoss {
                    master: scene.name.clone(),
                    failover_epoch: counted.failover_epoch,
                    bytes: counted.bytes,
                };
                self.propose(scene, command, effects);
            }
            _ => soft.work.counted = None,
        }
    }
}
