//! Parks a restarted master (makes it read-only and impossible to copy) while an unreachable server may have more data: if that
//! would replace it, or under `data-park yes`. Parking and release are both committed, so any later Raft leader releases a master once the reason is gone.

use sentinel_proto::types::{MasterName, WallTime};
use smol_str::SmolStr;

use crate::commit::{Command, Group};
use crate::decide::data::restart::{Verdict, verdict};
use crate::decide::groups::GroupsCore;
use crate::decide::groups::{GroupObservations, GroupsEffect};
use crate::time::MonoTime;

/// Proposes to park or release the master, if needed.
pub(super) fn decide(
    core: &mut GroupsCore,
    name: &MasterName,
    group: &Group,
    (now, wall): (MonoTime, WallTime),
    effects: &mut Vec<GroupsEffect>,
) {
    // Only the node that records this group's server reports proposes parking.
    if group.plan.is_some() || !core.is_recorder(name) || !core.state.may_act(name) {
        return;
    }
    let Some(observations) = core.groups.get_mut(name) else {
        return;
    };
    let applies = group.options.data_park || observations.has_unrecorded_master(group);
    if !applies && group.lineage.parked.is_none() {
        return;
    }
    let run_id = match wanted(group, observations, now, wall) {
        Wanted::Parked(run_id) => Some(run_id),
        Wanted::Released => None,
        Wanted::Unchanged => return,
    };
    if run_id == group.lineage.parked || observations.proposing.busy_until(now).is_some() {
        return;
    }
    let command = Command::Park {
        master: name.clone(),
        address: group.address.clone(),
        run_id,
        branches: Vec::new(),
    };
    observations.propose(name, command, now, effects);
}

/// What should become of the master.
enum Wanted {
    /// The process with this `run_id` is parked.
    Parked(SmolStr),
    Released,
    Unchanged,
}

fn wanted(group: &Group, observations: &GroupObservations, now: MonoTime, wall: WallTime) -> Wanted {
    let view = observations.view(group, now, wall);
    let Some(master) = view.snapshot(&group.address) else {
        return Wanted::Unchanged;
    };
    match verdict(&view) {
        Some(Verdict::Park) => Wanted::Parked(master.run_id.clone()),
        // Writes that the master accepts while the failover waits for unreachable servers would be lost.
        Some(Verdict::Stale) if group.options.data_park && observations.awaits_others(group, now, wall) => {
            Wanted::Parked(master.run_id.clone())
        }
        Some(Verdict::Stale | Verdict::Wait | Verdict::Usurper | Verdict::Unrelated) => Wanted::Unchanged,
        Some(Verdict::Keep | Verdict::WrongRole) | None => Wanted::Released,
    }
}
