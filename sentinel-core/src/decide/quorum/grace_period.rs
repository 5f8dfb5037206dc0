//! Records how much of `data-grace` has been spent waiting for unreachable servers, with a candidate held back or the master
//! parked (read-only).
//!
//! The total is in the log, so neither a new Raft leader nor a flapping candidate restarts it. Time without a candidate does not
//! count; otherwise the first server to return from a long outage would be promoted at once.

use sentinel_proto::types::MasterName;

use crate::commit::{Command, Group};
use crate::decide::groups::Delay;
use crate::decide::groups::GraceClock;
use crate::decide::groups::GroupsCore;
use crate::decide::groups::{GroupObservations, GroupsEffect};
use crate::time::MonoTime;

/// The recording interval, and so the most time that a change of Raft leader loses.
const STEP_MS: u64 = 1_000;
/// The total is reset once the master has served for this long.
const RESET_AFTER_MS: u64 = 10_000;

/// On the Raft leader, proposes the time that it has counted.
pub(super) fn record(
    core: &mut GroupsCore,
    name: &MasterName,
    group: &Group,
    now: MonoTime,
    effects: &mut Vec<GroupsEffect>,
) {
    let may_record = core.is_raft_leader() && core.has_majority && core.state.membership.dissolved.is_none();
    let Some(observations) = core.groups.get_mut(name) else {
        return;
    };
    if !may_record {
        observations.grace_clock = GraceClock::default();
        return;
    }
    let Some(held_ms) =
        unrecorded(group, observations, now).filter(|_| observations.proposing.busy_until(now).is_none())
    else {
        return;
    };
    observations.grace_clock.recorded(now);
    let command = Command::RecordGraceUsed {
        master: name.clone(),
        address: group.address.clone(),
        before_ms: group.lineage.held_ms,
        held_ms,
    };
    observations.propose(name, command, now, effects);
}

/// The new total, if the log is due for an update.
fn unrecorded(group: &Group, observations: &mut GroupObservations, now: MonoTime) -> Option<u64> {
    let is_down = observations.odown.since().is_some();
    let awaits_data = matches!(
        observations.delay,
        Some(Delay::Awaiting(_) | Delay::AwaitingElsewhere)
    );
    let is_parked = group.lineage.parked.is_some();
    let is_waiting = group.plan.is_none() && (is_parked || is_down && awaits_data);
    let counted = observations.grace_clock.tick(is_waiting, now);
    let recorded_ms = group.lineage.held_ms;
    let is_healthy = !is_down && !observations.is_suspect() && !is_waiting && group.plan.is_none();
    let healthy_since = is_healthy.then(|| observations.grace_clock.healthy_since.unwrap_or(now));
    observations.grace_clock.healthy_since = healthy_since;
    if healthy_since.is_some_and(|since| now.ms_since(since) >= RESET_AFTER_MS) {
        observations.grace_clock.recorded(now);
        return (recorded_ms > 0).then_some(0);
    }
    let left = group.options.data_grace_ms.saturating_sub(recorded_ms);
    let is_due = left > 0 && counted >= left.min(STEP_MS);
    is_due.then(|| recorded_ms.saturating_add(counted))
}
