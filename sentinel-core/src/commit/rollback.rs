//! The way back: a master's options as they were before a change, from the audit.
//!
//! Newest first, each change since then is taken back. Passwords are not in the audit: where one was changed, the present one stays.

use sentinel_proto::types::MasterName;

use super::audit::Altered;
use super::options::OptionChange;
use super::state::State;

/// How it was.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rollback {
    /// What differs from the present, as it is and as it was.
    pub options: Vec<Altered>,
    /// A password that was changed since then, and is not known any more.
    pub forgotten: Option<OptionChange>,
}

/// Why there is no way back.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoRollback {
    /// It is not monitored.
    #[error("No such master with that name")]
    NoSuchMaster,
    /// Too old, or never there.
    #[error("the audit log has no entry {0}")]
    NoSuchEntry(u64),
    /// It begins later.
    #[error("the master was not monitored before entry {0}")]
    NotMonitored(u64),
}

/// What a master's options were before the entry of the audit with this index.
///
/// # Errors
/// [`NoRollback`].
pub fn options_before(state: &State, master: &MasterName, index: u64) -> Result<Rollback, NoRollback> {
    let group = state.groups.get(master).ok_or(NoRollback::NoSuchMaster)?;
    if !state.audit.entries().any(|entry| entry.index == index) {
        return Err(NoRollback::NoSuchEntry(index));
    }
    if index <= group.incarnation {
        return Err(NoRollback::NotMonitored(group.incarnation));
    }
    let (mut options, mut forgotten) = (group.options.clone(), None);
    let since = state.audit.entries().rev().take_while(|e| e.index >= index);
    let own = since.filter(|entry| entry.master.as_ref() == Some(master));
    for altered in own.flat_map(|entry| entry.options.iter().rev()) {
        // Only what is left at the end counts: a password may have come, changed and gone.
        let is_hidden = altered.before.is_hidden();
        if is_hidden || altered.before.is_secret() {
            forgotten = is_hidden.then(|| altered.before.clone());
        }
        let then = match is_hidden {
            true => altered.before.as_in(&group.options),
            false => altered.before.clone(),
        };
        then.make(&mut options);
    }
    Ok(Rollback {
        options: Altered::between(&group.options, &options),
        forgotten,
    })
}

#[cfg(test)]
#[path = "rollback_tests.rs"]
mod tests;
