//! Keeps the log's list of a group's replicas up to date.
//!
//! * A replica is added when the master lists it.
//! * An alias is removed. It either resolves to another address in the log ([`crate::observe::monitor`]), or reaches the same
//!   process as one, as with a second or virtual IP. The master's address is preferred, then the one that the master lists,
//!   then an IP.
//! * A replica is removed once it has been unreachable for `forget-replicas-after`, if the master is healthy and does not list it.
//!   It is added again as soon as it replicates from the master.

use std::collections::BTreeSet;

use sentinel_proto::event::{Event, InstanceRef};
use sentinel_proto::types::{HostPort, MasterName, WallTime};

use crate::commit::limits::{MAX_HOST_BYTES, MAX_REPLICAS};
use crate::commit::{Command, Group};
use crate::decide::groups::GroupsCore;
use crate::decide::groups::{GroupObservations, GroupsEffect};
use crate::model::instance::{InstanceFacts, Instances};
use crate::time::MonoTime;

/// Proposes to add new replicas, or else to remove aliases and expired replicas.
pub(super) fn discover(
    core: &mut GroupsCore,
    name: &MasterName,
    group: &Group,
    now: MonoTime,
    wall: WallTime,
    effects: &mut Vec<GroupsEffect>,
) {
    let is_recorder = core.is_recorder(name);
    let Some(observations) = core.groups.get_mut(name).filter(|_| is_recorder) else {
        return;
    };
    let listing = observations
        .listed
        .as_ref()
        .filter(|(by, _)| *by == group.address);
    let listed = listing.map_or(&[][..], |(_, listing)| &listing.replicas);
    let new = unknown(group, listed);
    let resolved = listing.map_or(&[][..], |(_, listing)| &listing.aliases);
    let is_known = |replica: &&HostPort| group.replicas.contains_key(*replica);
    let mut aliases: BTreeSet<HostPort> = resolved.iter().filter(is_known).cloned().collect();
    aliases.extend(same_process(group, &observations.instances, listed));
    let gone = gone(group, observations, now);
    aliases.extend(gone.iter().map(|replica| (*replica).clone()));
    let command = if !new.is_empty() {
        Command::AddReplicas {
            master: name.clone(),
            listed_by: group.address.clone(),
            replicas: new,
            at: wall,
        }
    } else if !aliases.is_empty() && group.plan.is_none() && group.ledger.is_none() {
        Command::ForgetAliases {
            master: name.clone(),
            address: group.address.clone(),
            aliases: aliases.into_iter().collect(),
        }
    } else {
        return;
    };
    if observations.proposing.busy_until(now).is_some() {
        return;
    }
    if matches!(command, Command::ForgetAliases { .. }) {
        effects.extend(gone.into_iter().map(|replica| {
            let instance = InstanceRef::replica(replica, name, &group.address);
            let after_ms = group.options.forget_replicas_after_ms;
            GroupsEffect::Event(Event::replica_forgotten(&instance, after_ms))
        }));
    }
    observations.propose(name, command, now, effects);
}

/// Replicas that have been unreachable for too long, and that the healthy master does not list.
fn gone<'a>(group: &'a Group, observations: &GroupObservations, now: MonoTime) -> Vec<&'a HostPort> {
    let is_healthy = |m: &InstanceFacts| m.connected && m.sdown_since.is_none() && m.silent_since.is_none();
    let listing = observations
        .listed
        .as_ref()
        .filter(|(by, _)| *by == group.address);
    let (Some((_, listing)), true) = (
        listing,
        observations.instances.get(&group.address).is_some_and(is_healthy),
    ) else {
        return Vec::new();
    };
    let unreachable = unreachable(group, observations)
        .filter(|(replica, until)| *until <= now && !listing.replicas.contains(replica));
    unreachable.map(|(replica, _)| replica).collect()
}

/// Replicas that are down, and when each is to be forgotten.
fn unreachable<'a>(
    group: &'a Group,
    observations: &GroupObservations,
) -> impl Iterator<Item = (&'a HostPort, MonoTime)> {
    let after_ms = group.options.forget_replicas_after_ms;
    let replicas = group
        .replicas
        .keys()
        .filter(move |replica| after_ms > 0 && !group.lineage.protected.contains_key(*replica));
    replicas.filter_map(move |replica| {
        let since = observations.instances.get(replica)?.sdown_since?;
        Some((replica, since.plus(after_ms)))
    })
}

/// When the next replica expires. This needs a timer, because there may be no other input until then.
pub(crate) fn next_to_forget(
    group: &Group,
    observations: &GroupObservations,
    now: MonoTime,
) -> Option<MonoTime> {
    unreachable(group, observations)
        .map(|(_, at)| at)
        .filter(|at| *at > now)
        .min()
}

/// The listed replicas that the log lacks. Those beyond the log's limits are skipped, or they would be proposed endlessly.
fn unknown(group: &Group, listed: &[HostPort]) -> Vec<HostPort> {
    let room = MAX_REPLICAS.saturating_sub(group.replicas.len());
    let is_new = |r: &&HostPort| **r != group.address && !group.replicas.contains_key(*r);
    let fits = |r: &&HostPort| r.host.len() <= MAX_HOST_BYTES;
    let new = listed.iter().filter(is_new).filter(fits).take(room);
    new.cloned().collect()
}

/// Replica addresses that reach the same process as another address of the group.
fn same_process(group: &Group, instances: &Instances, listed: &[HostPort]) -> Vec<HostPort> {
    let mut replicas: Vec<&HostPort> = group.replicas.keys().collect();
    replicas.sort_by_key(|replica| (!listed.contains(replica), replica.ip().is_none()));
    let mut taken = BTreeSet::new();
    let mut second = Vec::new();
    for address in std::iter::once(&group.address).chain(replicas) {
        // The last `run_id` of a server that does not reply may be out of date.
        let answers = |facts: &&InstanceFacts| facts.connected && facts.sdown_since.is_none();
        let run_id = instances.get(address).filter(answers).map(|facts| &facts.run_id);
        let Some(run_id) = run_id.filter(|run_id| !run_id.is_empty()) else {
            continue;
        };
        if !taken.insert(run_id) && *address != group.address {
            second.push(address.clone());
        }
    }
    second
}
