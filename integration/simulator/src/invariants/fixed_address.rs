//! Invariant: after `EnableFailover` ("Settle" in messages), neither a config file nor a joining node changes the master's address.
//!
//! Source: docs/dev/MEMBERSHIP.md, R12.

use sentinel_core::commit::Command;
use sentinel_core::commit::payload::Import;

use crate::raft_log::Payload;
use crate::raft_model::Applied;

pub(super) fn applied(applied: &Applied) -> Result<(), String> {
    let Payload::Command(Command::Import(Import { master, .. }) | Command::CorrectAddress { master, .. }) =
        &applied.entry.payload
    else {
        return Ok(());
    };
    let address =
        |state: &sentinel_core::commit::State| state.groups.get(master).map(|group| group.address.clone());
    // A removed master has no address to move. A newcomer's file may add it again.
    let moved = address(&applied.before).is_some_and(|before| Some(before) != address(&applied.after));
    if moved && applied.before.membership.enabled.contains(master) {
        return Err(format!("a newcomer moved the address of {master} after Settle"));
    }
    Ok(())
}
