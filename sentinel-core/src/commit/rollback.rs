//! Reconstructs a master's earlier options by undoing the changes in the audit log, newest first.
//!
//! The audit log has no passwords, so a changed password keeps its current value.

use sentinel_proto::types::MasterName;

use super::audit::OptionDiff;
use super::options::OptionChange;
use super::state::State;

/// The changes that restore a master's earlier options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rollback {
    /// The options that differ, with the current value in `before` and the earlier one in `after`.
    pub options: Vec<OptionDiff>,
    /// A password that has changed since, and cannot be restored.
    pub lost_secret: Option<OptionChange>,
}

/// Why the earlier options cannot be restored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoRollback {
    /// The master is not monitored.
    #[error("No such master with that name")]
    NoSuchMaster,
    /// The audit entry has been dropped, or never existed.
    #[error("the audit log has no entry {0}")]
    NoSuchEntry(u64),
    /// The master was not monitored before the entry with this index.
    #[error("the master was not monitored before entry {0}")]
    NotMonitored(u64),
}

/// Computes a master's options as they were before the audit entry with this index.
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
    let (mut options, mut lost_secret) = (group.options.clone(), None);
    let since = state.audit.entries().rev().take_while(|e| e.index >= index);
    let own = since.filter(|entry| entry.master.as_ref() == Some(master));
    for altered in own.flat_map(|entry| entry.options.iter().rev()) {
        // Only the oldest value counts, because a password may have been set, changed and removed since.
        let is_masked = altered.before.is_masked();
        if is_masked || altered.before.is_secret() {
            lost_secret = is_masked.then(|| altered.before.clone());
        }
        let then = match is_masked {
            true => altered.before.value_in(&group.options),
            false => altered.before.clone(),
        };
        then.apply_to(&mut options);
    }
    Ok(Rollback {
        options: OptionDiff::between(&group.options, &options),
        lost_secret,
    })
}

#[cfg(test)]
#[path = "rollback_tests.rs"]
mod tests;
