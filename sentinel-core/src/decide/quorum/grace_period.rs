//! For how long candidates are held, or a master is parked, for the sake of what may come back (`data-grace`): summed in the log, so that neither a new
//! raft_leader nor a candidate that goes and comes starts it again. Time without a candidate does not count: whoever comes back
//! first after an outage of hours is not promoted because the outage was long.

use sentinel_proto::types::MasterName;

use crate::commit::{Command, Group};
use crate::decide::groups::Delay;
use crate::decide::groups::GroupsCore;
use crate::decide::groups::HeldClock;
use crate::decide::groups::{GroupObservations, GroupsEffect};
use crate::time::MonoTime;

/// So much is forgotten at most when the raft_leader changes.
const STEP_MS: u64 = 1_000;
/// A master that has served for this long is back.
const BACK_MS: u64 = 10_000;

/// The raft_leader has in the log what it counted.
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

/// What the log should say, if that is something else.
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
