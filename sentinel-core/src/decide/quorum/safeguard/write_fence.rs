//! Says whether `fence-isolated-master` is in force, and why not.

use super::{Cause, IN_FORCE, NO_MASTER, cause, not_enabled};
use crate::commit::{Group, State};
use crate::decide::groups::GroupObservations;
use crate::observe::preflight::write_fence::FENCE_UNSUITABLE;

pub(super) const OPTION: &str = "fence-isolated-master";

/// `None` once the option is off on every server.
pub(super) fn state(state: &State, group: &Group, observations: &GroupObservations) -> Option<Cause> {
    if group.options.fences_master {
        return Some(not_enabled(state, group).unwrap_or_else(|| when_enabled(group, observations)));
    }
    let server = group.servers_to_unfence().next()?;
    Some(cause(
        "ending",
        format!("it is off, but {server} may still have min-replicas-to-write 1"),
        "make that server reachable, and allow config|set and config|rewrite",
    ))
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
