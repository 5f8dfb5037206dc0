//! Says whether `trust-aof` is in force, and why not.

use super::{Cause, IN_FORCE, cause, not_enabled};
use crate::commit::{Group, State};
use crate::decide::groups::GroupObservations;
use crate::observe::preflight::trusted_aof::AofDoubt;

pub(super) const OPTION: &str = "trust-aof";

/// `None` if the option is off.
pub(super) fn state(state: &State, group: &Group, observations: &GroupObservations) -> Option<Cause> {
    let is_on = group.options.trusts_aof;
    is_on.then(|| not_enabled(state, group).unwrap_or_else(|| when_enabled(group, observations)))
}

fn when_enabled(group: &Group, observations: &GroupObservations) -> Cause {
    match (
        &group.ledger,
        observations.surveyed.aof_doubt.unwrap_or(AofDoubt::Unchecked),
    ) {
        (None, _) => cause("not-sync", "durability sync is not in force", "enable it"),
        (Some(ledger), _) if ledger.is_aof_trusted => cause(
            IN_FORCE,
            "the group resumes from the master's AOF after a power cut",
            "",
        ),
        (_, doubt @ AofDoubt::Settings) => cause("weak-persistence", doubt, "set these on every server"),
        (_, doubt @ AofDoubt::Rewrite) => cause(
            "rewriting",
            doubt,
            "wait, or repair its disk and run BGREWRITEAOF",
        ),
        (_, doubt @ AofDoubt::Unchecked) => cause("unchecked", doubt, "wait a few seconds"),
    }
}
