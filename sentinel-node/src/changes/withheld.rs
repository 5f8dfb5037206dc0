//! Delays an edited address of a master until a master answers there, and the address means the same to all sentinels. An edit of
//! one file moves the whole cluster, so a mistake in it could disable failover everywhere.

use raft_store::RaftHandle;
use sentinel_core::commit::{Command, Group, State};
use sentinel_proto::{HostPort, MasterName, SentinelId};

use super::submitting::run_bounded;
use crate::config::{MasterConfig, seed};
use crate::net::outgoing::Outgoing;
use crate::redis::link::LinkSettings;
use crate::redis::survey::is_master;

/// An edited address that is delayed until it is safe.
pub struct WithheldAddress {
    master: MasterName,
    /// The group's address when the edit was withheld.
    committed: HostPort,
    edited: HostPort,
}

/// Takes the addresses that are not yet safe out of `masters`. `remembered` holds the lines before the edits.
pub(super) async fn withhold(
    masters: &mut [MasterConfig],
    remembered: Option<&str>,
    state: &State,
    via: (&SentinelId, &Outgoing),
) -> Vec<WithheldAddress> {
    let remembered = remembered.and_then(seed::from_lines).unwrap_or_default();
    // This sentinel opens no failover until its file is applied, so silent servers must not delay that for long.
    let deadline = tokio::time::sleep(crate::deadlines::TASK).deadline();
    let each = masters.iter_mut().map(|master| async {
        let before = remembered.iter().find(|before| before.name == master.name)?;
        let group = state.groups.get(&master.name)?;
        let (Group { name, address, .. }, edited) = (&**group, &master.address);
        // Until failover is enabled, an edit is how an operator corrects the first version.
        let is_move = state.membership.enabled.contains(name) && *address == before.address && address != edited;
        if !is_move || tokio::time::timeout_at(deadline, is_safe(edited, group, state, via)).await == Ok(true) {
            return None;
        }
        tracing::warn!(
            "The file now names {edited} as the master of {name}, but the sentinels cannot all find a master there. {address} stays \
             in use until they can. Start that server, or correct the file"
        );
        Some(WithheldAddress {
            master: name.clone(),
            committed: address.clone(),
            edited: std::mem::replace(&mut master.address, address.clone()),
        })
    });
    run_bounded(each.collect()).await
}

async fn is_safe(address: &HostPort, group: &Group, state: &State, via: (&SentinelId, &Outgoing)) -> bool {
    let is_ambiguous =
        address.is_loopback() && state.members.values().any(|member| !member.address.is_loopback());
    (!is_ambiguous || group.address.is_loopback())
        && is_master(&LinkSettings::of(group, address.clone(), via.0, via.1)).await
}

impl WithheldAddress {
    /// The group, until this edit or a later change has replaced its address.
    pub(super) fn pending_group<'a>(&self, state: &'a State) -> Option<&'a Group> {
        let group = state.groups.get(&self.master)?;
        (group.address == self.committed).then_some(group)
    }

    /// The command that applies the edit, if it is safe now.
    pub(super) async fn command_if_safe(
        &self,
        raft: &RaftHandle,
        via: (&SentinelId, &Outgoing),
    ) -> Option<Command> {
        let state = raft.state();
        let is_safe = is_safe(&self.edited, self.pending_group(&state)?, &state, via).await;
        (is_safe && self.pending_group(&raft.state()).is_some()).then(|| Command::SetAddress {
            master: self.master.clone(),
            address: self.edited.clone(),
            expected: self.committed.clone(),
        })
    }

    /// Enters the edit into the lines that count as applied.
    pub(super) fn record(&self, applied: &mut [MasterConfig]) {
        if let Some(master) = applied.iter_mut().find(|master| master.name == self.master) {
            master.address = self.edited.clone();
        }
    }
}
