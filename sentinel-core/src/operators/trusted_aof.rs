//! Validates requests for `trust-aof`, and derives the log entries that it needs.

use super::requests::{Denial, options_after};
use crate::commit::{Command, Group, OptionChange, State};
use crate::observe::preflight::Surveyed;
use crate::observe::preflight::trusted_aof::AofDoubt;

/// Checks a command that may turn the option on.
///
/// # Errors
/// The master does not use `durability sync`.
pub fn check(state: &State, command: &Command) -> Result<(), Denial> {
    let turns_on = match command {
        Command::SetOptions { changes, .. } => changes.contains(&OptionChange::TrustAof(true)),
        Command::Monitor { options, .. } => options.trusts_aof,
        _ => false,
    };
    match options_after(state, command) {
        Some(options) if turns_on && !options.is_sync => Err(Denial::Refused(
            "trust-aof applies only under durability sync: set that first".to_owned(),
        )),
        _ => Ok(()),
    }
}

/// The entry that starts or ends the trust in the master's AOF after a regular survey. A later rewrite does not end it, because the
/// old files stay complete until the new one is.
pub(super) fn review(group: &Group, servers: &[Surveyed]) -> Option<Command> {
    let ledger = group.ledger.as_deref().filter(|_| group.options.trusts_aof)?;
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
