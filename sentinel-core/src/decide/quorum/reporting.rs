//! Reports to operators why a failover is delayed, and collects the evidence that is committed when one opens.

use sentinel_proto::EvidenceClass;
use sentinel_proto::event::{Event, EventName, InstanceRef};
use sentinel_proto::types::{MasterName, NodeId, WallTime};

use crate::commit::{EvidenceNote, Group, LATER_STEPS_SINCE, State, Step};
use crate::decide::groups::{Delay, GroupObservations, GroupsEffect};
use crate::time::MonoTime;

/// Publishes the event for a delay, once for each ODOWN and reason.
pub(super) fn announce(
    delay: &Delay,
    observations: &mut GroupObservations,
    group: &Group,
    effects: &mut Vec<GroupsEffect>,
) {
    match delay {
        Delay::NoGoodReplica | Delay::ReplicaInDowntime(_) | Delay::Unproven(_) => {
            announce_no_good_replica(observations, &group.name, group, effects)
        }
        Delay::Awaiting(servers) if observations.published.note_awaited(servers) => {
            let master = InstanceRef::master(&group.name, &group.address);
            let event = Event::data_awaited(&master, servers, group.options.data_grace_ms);
            effects.push(GroupsEffect::Event(event));
        }
        _ => {}
    }
}

/// Publishes `-failover-abort-no-good-slave`, once for each ODOWN.
fn announce_no_good_replica(
    observations: &mut GroupObservations,
    name: &MasterName,
    group: &Group,
    effects: &mut Vec<GroupsEffect>,
) {
    if observations.published.note_no_good_replica() {
        let master = InstanceRef::master(name, &group.address);
        let event = Event::about(EventName::FailoverAbortNoGoodSlave, &master);
        effects.push(GroupsEffect::Event(event));
    }
}

/// The timeline's steps before the opening of a failover.
pub(super) fn earlier_steps(
    observations: &GroupObservations,
    state: &State,
    (now, wall): (MonoTime, WallTime),
) -> Vec<(Step, WallTime)> {
    let opinions = observations.opinions.values().filter(|(opinion, _)| opinion.down);
    let silences =
        opinions.filter_map(|(opinion, at)| Some(opinion.silent_ms?.saturating_add(now.ms_since(*at))));
    let first_miss = silences.max().filter(|_| state.supports(LATER_STEPS_SINCE));
    let first_miss = first_miss.map(|ms| (Step::FirstMiss, WallTime(wall.0.saturating_sub(ms))));
    first_miss.into_iter().chain(observations.odown.steps()).collect()
}

pub(super) fn evidence(
    observations: &GroupObservations,
    members: &std::collections::BTreeMap<NodeId, crate::commit::Member>,
    now: MonoTime,
) -> Vec<EvidenceNote> {
    let note = |(node, (opinion, at)): (&NodeId, &(sentinel_proto::peer::Opinion, MonoTime))| {
        let observer = members.get(node)?.myid.clone();
        let age_ms = opinion.class_age_ms.saturating_add(now.ms_since(*at));
        Some(EvidenceNote {
            observer,
            class: match opinion.class {
                // This sentinel reaches the master, and only its replicas do not. Its replies must not pass for a recovery.
                EvidenceClass::Unreachable if opinion.is_healthy() => EvidenceClass::Alive,
                class => class,
            },
            age_ms,
        })
    };
    observations.opinions.iter().filter_map(note).collect()
}
