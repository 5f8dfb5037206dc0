//! Making a master harmless that came back with less than servers that are away may hold (`data-park yes`), and letting it serve
//! again. Both are in the log: each raft_leader releases what it cannot justify.

use sentinel_proto::types::{MasterName, WallTime};
use smol_str::SmolStr;

use super::has_stranger;
use super::lineage::branches;
use crate::data::{Branch, Return, ReturnRow, Shown};
use crate::groups::GroupsCore;
use crate::groups::{GroupSoft, GroupsEffect};
use crate::replicated::{Command, Group};
use crate::time::MonoTime;

/// Proposes what has to change.
pub(super) fn decide(
    core: &mut GroupsCore,
    name: &MasterName,
    group: &Group,
    (now, wall): (MonoTime, WallTime),
    effects: &mut Vec<GroupsEffect>,
) {
    let concerns = group.options.data_park || group.lineage.parked.is_some();
    if !concerns || group.plan.is_some() || !core.records(name) || !core.state.may_act(name) {
        return;
    }
    let Some(soft) = core.groups.get_mut(name) else {
        return;
    };
    let Some((run_id, branches)) = wanted(group, soft, now, wall) else {
        return;
    };
    if run_id == group.lineage.parked || soft.proposing.busy(now).is_some() {
        return;
    }
    let command = Command::Park {
        master: name.clone(),
        address: group.address.clone(),
        run_id,
        branches,
    };
    soft.propose(name, command, now, effects);
}

type Wanted = (Option<SmolStr>, Vec<Branch>);

/// Which process is to be parked, and what the line lacks of it; `None` = nobody can say now.
fn wanted(group: &Group, soft: &GroupSoft, now: MonoTime, wall: WallTime) -> Option<Wanted> {
    let facts = soft.instances.get(&group.address)?;
    let shown = facts
        .shown
        .as_ref()
        .filter(|_| facts.connected && facts.is_shown)?;
    let decision = soft.room(group, now, wall).returned();
    // Who is to take its place may have to wait for others: until then it had better not serve, either.
    let is_kept_waiting =
        matches!(decision, Some((Return::Replace, _))) && soft.awaits_others(group, now, wall);
    match decision {
        // Parked, it would pass for one of the group's, and be overwritten. The replicas are sheltered from it instead.
        Some((_, ReturnRow::ForeignReplaced)) => None,
        _ if is_kept_waiting && group.options.data_park => Some(parked(group, soft, shown, now, wall)),
        Some((Return::Park, _)) => Some(parked(group, soft, shown, now, wall)),
        // It takes no writes as it is, and may be the one to serve again.
        Some((_, ReturnRow::WrongRole)) => Some((None, Vec::new())),
        // Its end is near anyway.
        Some((Return::Replace | Return::Wait | Return::Ask, _)) => None,
        // Somebody may have let it serve for a moment: with the id that it got then it would be a stranger once it is released.
        Some((Return::Keep, _)) if group.lineage.parked.as_ref() == Some(&shown.run_id) => {
            Some((None, parked(group, soft, shown, now, wall).1))
        }
        Some((Return::Keep, _)) => Some((None, Vec::new())),
        // The process that was judged, if it can be seen at all.
        None => facts.is_reachable(now, 1_000).then(|| (None, Vec::new())),
    }
}

fn parked(group: &Group, soft: &GroupSoft, shown: &Shown, now: MonoTime, wall: WallTime) -> Wanted {
    let recorded = group.lineage.servers.get(&group.address);
    let branches = branches(group, shown, recorded, || has_stranger(group, soft, now, wall));
    (Some(shown.run_id.clone()), branches)
}
