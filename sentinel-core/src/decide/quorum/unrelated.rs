//! Publishes `+foreign-instance` once each time that a server of another deployment appears at one of a group's addresses.

use sentinel_proto::event::{Event, InstanceRef};
use sentinel_proto::{HostPort, WallTime};

use crate::commit::Group;
use crate::decide::data::unrelated::is_unrelated;
use crate::decide::groups::{GroupObservations, GroupsEffect};
use crate::time::MonoTime;

/// A sentinel that has just started may not have applied the entry that explains the server.
const WARN_AFTER_MS: u64 = 1_000;

pub(super) fn warn(
    group: &Group,
    observations: &mut GroupObservations,
    (now, wall): (MonoTime, WallTime),
    effects: &mut Vec<GroupsEffect>,
) {
    let view = observations.view(group, now, wall);
    let unrelated: Vec<&HostPort> = group
        .servers()
        .filter(|server| is_unrelated(&view, server))
        .collect();
    if unrelated.len() != observations.unrelated.len()
        || unrelated
            .iter()
            .any(|server| !observations.unrelated.contains_key(*server))
    {
        effects.push(GroupsEffect::Changed(group.name.clone()));
    }
    observations
        .unrelated
        .retain(|server, _| unrelated.contains(&server));
    for server in unrelated {
        let due = observations
            .unrelated
            .entry(server.clone())
            .or_insert(Some(now.plus(WARN_AFTER_MS)));
        if due.take_if(|due| *due <= now).is_some() {
            let instance = match *server == group.address {
                true => InstanceRef::master(&group.name, server),
                false => InstanceRef::replica(server, &group.name, &group.address),
            };
            effects.push(GroupsEffect::Event(Event::foreign_instance(
                &instance,
                "nothing that it shows is of this group",
            )));
        }
    }
}
