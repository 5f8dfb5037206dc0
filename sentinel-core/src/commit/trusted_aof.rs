//! Applies what the log records for `trust-aof`: one bit beside the ledger, set while the master's AOF has every confirmed write.

use super::apply::group_mut;
use super::change::Change;
use super::command::{Command, Rejection};
use super::options::GroupOptions;
use super::state::{Group, State};

/// Called before `options` replace the group's.
pub(super) fn follow_options(group: &mut Group, options: &GroupOptions) {
    if let Some(ledger) = &mut group.ledger {
        ledger.is_aof_trusted &= options.trusts_aof;
    }
}

/// `version` is the ledger's when the master was asked. Trust is refused if the master may have changed since.
pub(super) fn record(state: &mut State, index: u64, command: &Command) -> Result<Vec<Change>, Rejection> {
    let &Command::TrustAof {
        ref master,
        version,
        is_trusted,
    } = command
    else {
        return Err(Rejection::WrongPhase);
    };
    let group = group_mut(state, master)?;
    let may_trust = group.options.trusts_aof && !group.is_replacing_master();
    match group.ledger.as_deref_mut() {
        Some(ledger) if is_trusted && may_trust && ledger.version == version => ledger.is_aof_trusted = true,
        // The new version voids a choice that relied on the trust, and a late entry that would restore it.
        Some(ledger) if !is_trusted && ledger.is_aof_trusted => {
            (ledger.is_aof_trusted, ledger.version) = (false, index)
        }
        _ => {
            return Err(Rejection::Stale(
                "the master or its options are different now".to_owned(),
            ));
        }
    }
    Ok(Vec::new())
}
