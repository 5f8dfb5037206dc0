//! Counts what a failover lost when the old master is demoted: the bytes of its stream beyond the offset at which the new master
//! branched off. Until then the loss is an estimate, or unknown.
//!
//! Only the process that was replaced can be counted, because a restarted one may lack what it had in memory.

use sentinel_proto::info::{InstanceReport, ReportedRole};

use crate::commit::{Command, Plan};
use crate::decide::data::set_aside::bytes_after_fork;
use crate::model::history::Position;
use crate::reconcile::context::{Context, Reply};
use crate::reconcile::steps::pause::unsigned;
use crate::reconcile::steps::switch::LossBound;

/// Whether the replying server is the process in the log. `REPLICAOF` has closed the monitor's connection, so its last report counts.
fn is_recorded_process(cx: &Context<'_>, reply: &Reply<'_>) -> bool {
    let recorded = cx
        .group
        .lineage
        .servers
        .get(reply.server)
        .map(|record| &record.run_id);
    cx.facts(reply.server).map(|facts| &facts.run_id) == recorded
}

/// Handles the reply to `REPLICAOF`, which has the server's INFO from just before. `durability sync` computes its loss elsewhere.
pub(super) fn count(cx: &mut Context<'_>, reply: &Reply<'_>) {
    if let Some(before) = reply
        .report()
        .filter(|_| cx.group.ledger.is_none() && is_recorded_process(cx, reply))
        && let Some(plan) = cx
            .view()
            .switches()
            .next()
            .filter(|plan| plan.old_address == *reply.server)
        && let Some(bytes) = lost_bytes(cx, before)
    {
        cx.work.repairs.unrecorded_loss = Some((plan.failover_epoch, bytes));
    }
}

fn lost_bytes(cx: &Context<'_>, before: &InstanceReport) -> Option<u64> {
    // Without a backlog the offset stands still, whatever is written.
    if before.role != Some(ReportedRole::Master) || before.repl_backlog_active == Some(false) {
        return None;
    }
    let position = Position {
        id: before.replid.clone()?,
        offset: unsigned(before.master_repl_offset)?,
    };
    // While the new master shows the old ID, it has not been probed since its promotion.
    let view = cx.view();
    view.snapshot(&cx.group.address)
        .filter(|snapshot| snapshot.id != position.id)?;
    bytes_after_fork(&view, &position, None)
}

/// Whether the old master had restarted as a master and may have taken writes, which the estimate does not cover.
pub(crate) fn voids_estimate(cx: &Context<'_>, reply: &Reply<'_>) -> bool {
    let snapshot = cx.facts(reply.server).and_then(|facts| facts.snapshot.as_ref());
    let is_untouched = snapshot.is_some_and(|snapshot| {
        !snapshot.has_aof && snapshot.change.as_ref().is_some_and(|mark| mark.changes == 0)
    });
    reply
        .report()
        .is_some_and(|before| before.role == Some(ReportedRole::Master))
        && !is_recorded_process(cx, reply)
        && !is_untouched
}

/// The loss to record when the plan closes.
pub(crate) fn at_close(cx: &Context<'_>, plan: &Plan, bound: &LossBound) -> Option<u64> {
    let old = cx.facts(&plan.old_address);
    // A master that still answers as one may take more writes. They are counted when it is demoted.
    let may_take_writes =
        old.is_some_and(|facts| facts.connected && facts.role() == Some(ReportedRole::Master));
    // Another process has run there since the estimate, and cannot be asked how many writes it accepted.
    let recorded = cx
        .group
        .lineage
        .servers
        .get(&plan.old_address)
        .filter(|record| record.was_master);
    let is_void = bound
        .estimated_for
        .as_ref()
        .zip(old)
        .is_some_and(|(run_id, facts)| {
            (!facts.has_current_snapshot || facts.silent_since.is_some())
                && (facts.run_id != *run_id || recorded.is_some_and(|record| record.run_id != *run_id))
        });
    match cx.work.repairs.unrecorded_loss {
        Some((failover_epoch, bytes)) if failover_epoch == plan.failover_epoch => Some(bytes),
        _ => bound.bytes.filter(|_| !may_take_writes && !is_void),
    }
}

/// Commits a loss that was counted after its plan had closed.
pub(super) fn record(cx: &mut Context<'_>) {
    let Some((failover_epoch, bytes)) = cx.work.repairs.unrecorded_loss else {
        return;
    };
    let closed = cx
        .group
        .history
        .iter()
        .find(|closed| closed.plan.failover_epoch == failover_epoch);
    if closed.is_some_and(|closed| closed.loss_bound_bytes != Some(bytes)) {
        cx.propose(Command::RecordLoss {
            master: cx.group.name.clone(),
            failover_epoch,
            bytes,
        });
    } else {
        cx.work.repairs.unrecorded_loss = None;
    }
}
