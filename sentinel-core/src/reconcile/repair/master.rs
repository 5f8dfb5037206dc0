//! Repairs the master's role between failovers.
//!
//! Under `data-park`, a restarted master and the replicas that might copy it are parked: pointed at an unreachable master, so that
//! they keep their data and accept no writes. The replicas of a master whose process has ended are parked in any case.
//! A master that wrongly reports the replica role is made writable again.

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

use super::send_throttled;
use crate::decide::data::gate::RoleChange;
use crate::decide::data::restart::{Verdict, copies_to_detach, seeks_master, verdict};
use crate::decide::data::selection::should_restore_master;
use crate::decide::data::unrelated::is_unrelated;
use crate::reconcile::context::Context;
use crate::time::MonoTime;

/// A reachable server that has not reported its role for this long never will: our user may lack the permission.
const REPORT_WITHIN_MS: u64 = 10_000;
/// The other sentinels need this long to see that the repairer has parked the replicas, or has opened a plan.
const STEP_IN_AFTER_MS: u64 = 150;
/// The replicas' links close within this long of the master's end. A sentinel that a firewall refuses must not keep interrupting their syncs.
const STEP_IN_UNTIL_MS: u64 = 3_000;

pub(super) fn step(cx: &mut Context<'_>) {
    if let Some(change) = change(cx) {
        let again = send_throttled(cx, &cx.group.address, change);
        cx.wake_at(again);
    }
    detach_replicas(cx);
}

/// Parks the replicas that would copy the next process at the master's address.
pub(crate) fn detach_replicas(cx: &mut Context<'_>) {
    for replica in copies_to_detach(&cx.view())
        .into_iter()
        .chain(replicas_at_risk(cx))
    {
        send_throttled(cx, replica, RoleChange::Detach);
    }
}

/// Parks the replicas that the repairer has left, because it may be cut off from the master. Returns whether there are any.
pub(super) fn detach_if_neglected(cx: &mut Context<'_>, since: MonoTime) -> bool {
    let ended = cx
        .facts(&cx.group.address)
        .and_then(|facts| (facts.silent_since).or_else(|| facts.snapshot.as_ref()?.memory.predecessor_seen));
    if ended.is_none_or(|at| cx.now.ms_since(at) >= cx.with_slack(STEP_IN_UNTIL_MS)) {
        return false;
    }
    let replicas = copies_to_detach(&cx.view());
    let from = since.plus(cx.with_slack(STEP_IN_AFTER_MS));
    for replica in &replicas {
        if cx.not_before(Some(from)).is_ok() {
            send_throttled(cx, replica, RoleChange::Detach);
        }
    }
    !replicas.is_empty()
}

/// The role change that the master needs.
fn change(cx: &Context<'_>) -> Option<RoleChange<'static>> {
    let (address, parked) = (&cx.group.address, cx.group.lineage.parked.as_ref());
    let facts = cx
        .facts(address)
        .filter(|facts| facts.answers(cx.now, 1_000) && facts.has_current_snapshot)?;
    if let Some(run_id) = parked {
        return (*run_id == facts.run_id && facts.role() == Some(ReportedRole::Master))
            .then_some(RoleChange::Park);
    }
    if let Some(report) = facts
        .report
        .as_ref()
        .filter(|report| report.role == ReportedRole::Replica)
        && (cx.now.ms_since(report.role_since) >= REPORT_WITHIN_MS
            || all_have_reported(cx, report.role_since))
        && should_restore_master(&cx.view(), &cx.select(&[], report.role_since))
    {
        return Some(RoleChange::StepUp);
    }
    // It is parked and the log does not say why: a command arrived late, or all sentinels have restarted.
    facts
        .snapshot
        .as_ref()
        .filter(|snapshot| snapshot.follows.as_ref() == Some(address))?;
    let view = cx.view();
    (matches!(verdict(&view), None | Some(Verdict::Keep)) && view.is_parked(address))
        .then_some(RoleChange::Unpark)
}

/// Whether every reachable replica has reported since `since`. One may have been promoted in the master's place, and replicas are
/// seldom queried while the master is healthy.
fn all_have_reported(cx: &Context<'_>, since: MonoTime) -> bool {
    cx.observations
        .replicas(cx.group)
        .iter()
        .filter(|facts| facts.answers(cx.now, 1_000))
        .all(|facts| {
            let report = facts
                .report
                .as_ref()
                .filter(|r| r.at >= since && r.offset_at >= since);
            let snapshot = facts.snapshot.as_ref().filter(|_| facts.has_current_snapshot);
            report
                .zip(snapshot)
                .is_some_and(|(report, snapshot)| snapshot.role == report.role)
        })
}

/// Replicas with data that are not promoted yet, because an unreachable server may have more. They try to reach the master once a
/// second, and would copy it before any sentinel could see that it came back with less.
fn replicas_at_risk<'a>(cx: &Context<'a>) -> Vec<&'a HostPort> {
    if !cx.group.options.data_park || cx.observations.odown.since().is_none() {
        return Vec::new();
    }
    let (view, master) = (cx.view(), &cx.group.address);
    let is_master_gone = view.snapshot(master).is_none() || is_unrelated(&view, master);
    let is_at_risk =
        |replica: &&HostPort| is_master_gone && view.has_data(replica) && seeks_master(&view, replica);
    let at_risk: Vec<&HostPort> = cx.group.replicas.keys().filter(is_at_risk).collect();
    if at_risk.is_empty() || cx.select(&[], cx.now).awaited.is_empty() {
        Vec::new()
    } else {
        at_risk
    }
}
