//! Invariant: `EnableFailover` is never undone, no cluster dissolves after it, and nothing changes after `Dissolve`.
//! A cluster dissolves so that its members can join another. Messages call `EnableFailover` "Settle".
//!
//! Source: docs/dev/MEMBERSHIP.md, R4 to R6.

use crate::raft_log::Payload;
use crate::raft_model::Applied;

pub(super) fn applied(applied: &Applied) -> Result<(), String> {
    if matches!(applied.entry.payload, Payload::Base(_)) {
        return Ok(());
    }
    let (before, after) = (&applied.before.membership, &applied.after.membership);
    if before.enabled.difference(&after.enabled).next().is_some() {
        return Err("a Settle was taken back".to_owned());
    }
    if before.dissolved.is_none() && after.dissolved.is_some() && !before.enabled.is_empty() {
        return Err("Dissolve after Settle".to_owned());
    }
    if before.dissolved.is_some() && (before != after || applied.before.groups != applied.after.groups) {
        return Err("something changed after Dissolve".to_owned());
    }
    Ok(())
}
