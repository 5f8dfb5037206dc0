//! Says whether `fence-isolated-master` is in force, and why not.

use sentinel_proto::WallTime;

use super::{CANNOT_PAUSE, Cause, IN_FORCE, NO_MASTER, PAUSING, cause, not_enabled};
use crate::commit::{Fence, Group, PAUSE_SINCE, State};
use crate::decide::groups::GroupObservations;
use crate::observe::preflight::write_fence::FENCE_UNSUITABLE;

pub(super) const OPTION: &str = "fence-isolated-master";

/// Whether the sentinels may pause a master of this group.
pub(crate) fn is_pause_on(state: &State, group: &Group) -> bool {
    wants_pause(group) && state.supports(PAUSE_SINCE) && state.may_act(&group.name)
}

/// Under `durability sync`, an isolated master confirms nothing anyway.
fn wants_pause(group: &Group) -> bool {
    group.options.fence != Fence::No && !group.options.is_sync && group.ledger.is_none()
}

/// Why the other sentinels would not replace an isolated master, which is then not paused either.
pub(crate) fn pause_exception(group: &Group, wall: WallTime) -> Option<Cause> {
    if !group.options.auto_failover {
        let remedy = format!("run 'sentinelctl set {} auto-failover=yes'", group.name);
        return Some(cause("manual", "auto-failover is off", remedy));
    }
    let downtime = group.downtime(&group.address, wall);
    downtime.map(|_| cause("downtime", "the master is in downtime", "wait for its end"))
}

/// Whether the state needs an event although none was published before. The default is in force for most masters.
pub(super) fn is_notable(group: &Group, observations: &GroupObservations) -> bool {
    let cannot_pause = observations
        .surveyed
        .master
        .is_some_and(|master| !master.can_pause);
    group.may_have_fence() || observations.is_master_paused || cannot_pause && wants_pause(group)
}

/// `None` once the option is off on every server.
pub(super) fn state(
    state: &State,
    group: &Group,
    observations: &GroupObservations,
    wall: WallTime,
) -> Option<Cause> {
    if observations.is_master_paused {
        return Some(cause(
            PAUSING,
            "the master is cut off, so this sentinel pauses its writes",
            "",
        ));
    }
    if group.options.fences_master() {
        return Some(not_enabled(state, group).unwrap_or_else(|| when_enabled(group, observations)));
    }
    let Some(server) = group.servers_to_unfence().next() else {
        let exception = || not_enabled(state, group).or_else(|| pause_exception(group, wall));
        return wants_pause(group).then(|| exception().unwrap_or_else(|| of_pause(state, observations)));
    };
    Some(cause(
        "ending",
        format!("the write fence is off, but {server} may still have min-replicas-to-write 1"),
        "make that server reachable, and allow config|set and config|rewrite",
    ))
}

fn of_pause(state: &State, observations: &GroupObservations) -> Cause {
    match observations.surveyed.master {
        _ if !state.supports(PAUSE_SINCE) => cause(
            "upgrading",
            "a sentinel runs an older release",
            "upgrade all sentinels, and remove those that are gone",
        ),
        Some(master) if !master.can_pause => cause(
            CANNOT_PAUSE,
            "the master does not accept CLIENT PAUSE WRITE from the sentinels",
            "use Redis 6.2 or later, and run ACL SETUSER <auth-user> +client|pause on every server",
        ),
        _ => cause(
            IN_FORCE,
            "a sentinel that is cut off with the master pauses its writes",
            "",
        ),
    }
}

fn when_enabled(group: &Group, observations: &GroupObservations) -> Cause {
    let master = observations
        .instances
        .get(&group.address)
        .filter(|facts| facts.sdown_since.is_none());
    let fault = observations
        .surveyed
        .findings
        .iter()
        .find(|finding| finding.code == FENCE_UNSUITABLE);
    let answers = |replica| {
        observations
            .instances
            .get(replica)
            .is_none_or(|facts| facts.sdown_since.is_none())
    };
    match (fault, master.and_then(|facts| facts.snapshot.as_deref())) {
        (Some(fault), _) => cause(
            "unsuitable",
            format!("{}: {}", fault.about, fault.what),
            &fault.remedy,
        ),
        (None, None) => cause(
            NO_MASTER,
            "the master does not answer",
            "wait for the failover, or start it",
        ),
        (None, Some(_))
            if observations
                .surveyed
                .master
                .is_some_and(|master| !master.fences_scripts) =>
        {
            cause(
                "scripts-unfenced",
                "scripts ignore min-replicas-to-write before Redis 6.2.7, so only a sentinel on the master's side stops them",
                "upgrade the servers",
            )
        }
        (None, Some(master)) if master.has_write_fence && !group.replicas.keys().any(answers) => cause(
            IN_FORCE,
            "no replica answers, so the master refuses writes until one returns, or most sentinels lower the fence",
            "",
        ),
        (None, Some(master)) if master.has_write_fence => {
            cause(IN_FORCE, "the master stops taking writes if it is cut off", "")
        }
        (None, Some(_)) => cause(
            "no-replica",
            "the master has no current replica, so it takes writes alone",
            "attach a replica, or end its downtime",
        ),
    }
}
