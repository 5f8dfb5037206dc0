//! Validates requests for `fence-isolated-master`, and finds the requests that must lift the fence.

use sentinel_proto::types::HostPort;

use super::requests::{Denial, options_after};
use crate::commit::{Command, Fence, Group, OptionChange, Rejection, State};
use crate::observe::preflight::Surveyed;
use crate::observe::preflight::write_fence::fence_faults;

/// Returns the group as the command would leave it, if its servers must be surveyed first. Pass the results to [`after_survey`].
///
/// # Errors
/// The master would have both this option and `durability sync`.
pub fn group_to_survey(state: &State, command: &Command) -> Result<Option<Group>, Denial> {
    match (command, options_after(state, command)) {
        (_, Some(options)) if options.has_conflict() => Err(Denial::Rejected(Rejection::FenceWithSync)),
        (Command::SetOptions { master, changes }, Some(options))
            if changes.contains(&OptionChange::FenceMaster(Fence::Yes)) =>
        {
            Ok(state.groups.get(master).map(|group| Group {
                options,
                ..Group::clone(group)
            }))
        }
        _ => Ok(None),
    }
}

/// Checks the servers before the write fence is turned on.
///
/// # Errors
/// It could not work on one of them.
pub fn after_survey(servers: &[Surveyed]) -> Result<(), Denial> {
    let reasons: Vec<String> = fence_faults(servers)
        .iter()
        .map(|fault| format!("{}: {} ({})", fault.about, fault.what, fault.remedy))
        .collect();
    match reasons.is_empty() {
        true => Ok(()),
        false => Err(Denial::Refused(format!(
            "cannot enable fence-isolated-master. {}",
            reasons.join("; ")
        ))),
    }
}

/// The group whose write fence the proposer must remove once this command is committed, because no repair runs afterwards.
#[must_use]
pub fn fence_ended_by<'a>(state: &'a State, command: &Command) -> Option<&'a Group> {
    let (Command::Remove { master } | Command::Suspend { master, .. }) = command else {
        return None;
    };
    let group = state.groups.get(master)?;
    group.may_have_fence().then_some(group)
}

/// What to tell the operator about the servers on which that failed.
#[must_use]
pub fn missed_text(missed: &[HostPort]) -> String {
    let servers: Vec<String> = missed.iter().map(ToString::to_string).collect();
    format!(
        "the change is made, but fence-isolated-master may still block writes on {}: run CONFIG SET min-replicas-to-write 0 and CONFIG REWRITE there",
        servers.join(", ")
    )
}
