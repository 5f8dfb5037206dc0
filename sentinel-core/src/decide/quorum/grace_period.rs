//! Records how much of `data-grace` has been spent waiting for unreachable servers, with a candidate held back or the master
//! parked (read-only).
//!
//! The total is in the log, so neither a new Raft leader nor a flapping candidate restarts it. Time without a candidate does not
//! count; otherwise the first server to return from a long outage would be promoted at once.

use sentinel_proto::types::MasterName;

use crate::commit::{Command, Group};
use crate::decide::groups::Delay;
use crate::decide::groups::GroupsCore;
use crate::decide::groups::HeldClock;
use crate::decide::groups::{GroupObservations, GroupsEffect};
use crate::time::MonoTime;

/// The recording interval, and so the most time that a change of Raft leader loses.
const STEP_MS: u64 = 1_000;
/// The total is reset once the master has served for this long.
const BACK_MS: u64 = 10_000;

/// On the Raft leader, proposes the time that it has counted.
pub(super) fn record(
    core: &mut GroupsCore,
    name: &MasterName,
    group: &Group,
    now: MonoTime,
    effects: &mut Vec<GroupsEffect>,
) {
    let records = core.leads() && core.has_majority && core.state.membership.dissolved.is_none();
    let Some(observations) = core.groups.get_mut(name) else {
        return;
    };
    if !records {
        observations.held = HeldClock::default();
        return;
    }
    let Some(held_ms) =
        unrecorded(group, observations, now).filter(|_| observations.proposing.busy(now).is_none())
    else {
        return;
    };
    observations.held.recorded(now);
    let command = Command::RecordHeld {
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
    let holds = matches!(
        observations.hold,
        Some(Delay::Awaiting(_) | Delay::AwaitingElsewhere)
    );
    let is_parked = group.lineage.parked.is_some();
    let is_held = group.plan.is_none() && (is_parked || is_down && holds);
    let counted = observations.held.tick(is_held, now);
    let known = group.lineage.held_ms;
    let is_back = !is_down && !observations.is_suspect() && !is_held && group.plan.is_none();
    let back_since = is_back.then(|| observations.held.back_since.unwrap_or(now));
    observations.held.back_since = back_since;
    if back_since.is_some_and(|since| now.ms_since(since) >= BACK_MS) {
        observations.held.recorded(now);
        return (known > 0).then_some(0);
    }
    let left = group.options.data_grace_ms.saturating_sub(known);
    let is_due = left > 0 && counted >= left.min(STEP_MS);
    is_due.then(|| known.saturating_add(counted))
}
