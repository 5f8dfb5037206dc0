//! Validates requests for the options `fence-isolated-master` and `trust-aof`, and derives the log entries that they need.

use sentinel_proto::types::HostPort;

use super::requests::Denial;
use crate::commit::{Command, Group, OptionChange, Rejection, State};
use crate::observe::preflight::Surveyed;
use crate::observe::preflight::safeguards::{AofDoubt, fence_faults};

/// Why these options are refused during an upgrade.
pub const NEEDS_UPGRADE: &str =
    "fence-isolated-master and trust-aof need this version on every sentinel: finish the upgrade first";

/// Returns the group as the command would leave it, if its servers must be surveyed first. Pass the results to [`after_survey`].
///
/// # Errors
/// A member is too old, or the durability does not suit the option.
pub fn group_to_survey(state: &State, command: &Command) -> Result<Option<Group>, Denial> {
    let (group, options, changes) = match command {
        Command::SetOptions { master, changes } => {
            let Some(group) = state.groups.get(master) else {
                return Ok(None);
            };
            let mut options = group.options.clone();
            changes.iter().for_each(|change| change.apply_to(&mut options));
            (Some(group), options, changes.clone())
        }
        Command::Monitor { options, .. } => {
            let set = [
                (options.fences_master, OptionChange::FenceMaster(true)),
                (options.trusts_aof, OptionChange::TrustAof(true)),
            ];
            (
                None,
                options.clone(),
                set.into_iter()
                    .filter_map(|(is_set, change)| is_set.then_some(change))
                    .collect(),
            )
        }
        _ => return Ok(None),
    };
    if changes.iter().any(OptionChange::is_safeguard) && !state.supports_safeguards() {
        return Err(Denial::Refused(NEEDS_UPGRADE.to_owned()));
    }
    if options.has_conflict() {
        return Err(Denial::Rejected(Rejection::FenceWithSync));
    }
    if changes.contains(&OptionChange::TrustAof(true)) && !options.is_sync {
        return Err(Denial::Refused(
            "trust-aof applies only under durability sync: set that first".to_owned(),
        ));
    }
    let group = group.filter(|_| changes.contains(&OptionChange::FenceMaster(true)));
    Ok(group.map(|group| Group {
        options,
        ..Group::clone(group)
    }))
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

/// The entry that starts or ends the trust in the master's AOF after a regular survey. A later rewrite does not end it, because the
/// old files stay complete until the new one is.
pub(super) fn review_aof(state: &State, group: &Group, servers: &[Surveyed]) -> Option<Command> {
    let ledger = group
        .ledger
        .as_deref()
        .filter(|_| group.options.trusts_aof && state.supports_safeguards())?;
    let is_trusted = match AofDoubt::of_master(group, servers) {
        None => true,
        Some(AofDoubt::Settings) => false,
        Some(AofDoubt::Unchecked | AofDoubt::Rewrite) => return None,
    };
    (is_trusted != ledger.is_aof_trusted).then(|| Command::TrustAof {
        master: group.name.clone(),
        version: ledger.version,
        is_trusted,
    })
}

/// The group whose write fence the proposer must remove once this command is committed, because no repair runs afterwards.
#[must_use]
pub fn fence_ended_by<'a>(state: &'a State, command: &Command) -> Option<&'a Group> {
    let (Command::Remove { master } | Command::Suspend { master, .. }) = command else {
        return None;
    };
    let group = state.groups.get(master)?;
    (group.options.fences_master || group.servers_to_unfence().next().is_some()).then_some(group)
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
