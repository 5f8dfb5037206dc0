//! Replaces a failover leader that is gone, has a stalled disk, no longer monitors the master, or makes no progress.

use super::context::Context;
use crate::commit::{Phase, Plan};
use crate::observe::delegation::successor;

/// A failover leader whose connection is missing may just be reconnecting.
const RECONNECT_GRACE_MS: u64 = 100;
/// A leader that makes no progress before the switch for this long is replaced.
const PROGRESS_TIMEOUT_MS: u64 = 3_000;
/// A forced failover may have to wait for a replica to catch up.
const FORCED_TIMEOUT_MS: u64 = 12_000;
/// A phase that may take all of `failover-timeout` gets this much longer.
const TIMEOUT_GRACE_MS: u64 = 5_000;
/// How often to evaluate again while no sentinel could take over.
const NO_SUCCESSOR_MS: u64 = 500;

/// Supervises another sentinel's failover. The Raft leader takes it over, or assigns it to a sentinel that monitors the master.
pub(super) fn step(cx: &mut Context<'_>, plan: &Plan) {
    let (node, name) = (cx.node, &cx.group.name);
    let Some(progress) = &mut cx.work.plan_progress else {
        return;
    };
    let stalled = &node.infrastructure.stalled;
    let is_stalled = stalled.contains(&plan.failover_leader) && !stalled.contains(&node.me);
    let is_present = node.state.monitors(plan.failover_leader, name)
        && node.connected.contains(&plan.failover_leader)
        && !is_stalled;
    // Followers note this too, so that a new Raft leader need not wait again.
    progress.failover_leader_missing_since =
        (!is_present).then(|| progress.failover_leader_missing_since.unwrap_or(cx.now));
    let timeout_ms = match (&plan.phase, &plan.cause) {
        (Phase::Switched { .. }, _) => cx
            .group
            .options
            .failover_timeout_ms
            .saturating_add(TIMEOUT_GRACE_MS),
        (_, cause) if cause.is_requested() => FORCED_TIMEOUT_MS,
        _ => PROGRESS_TIMEOUT_MS,
    };
    // A phase has up to three steps.
    let stuck = progress
        .progressed
        .plus(timeout_ms.saturating_add(cx.slack_ms.saturating_mul(3)));
    let due = progress
        .failover_leader_missing_since
        .map_or(stuck, |since| since.plus(RECONNECT_GRACE_MS).min(stuck));
    if !node.is_raft_leader() || !node.has_majority || cx.not_before(Some(due)).is_err() {
        return;
    }
    match successor(&node.state, node.me, plan.failover_leader, &node.connected, name) {
        Some(failover_leader) => cx.reassign(plan, failover_leader),
        None => cx.wake_in(NO_SUCCESSOR_MS),
    }
}
