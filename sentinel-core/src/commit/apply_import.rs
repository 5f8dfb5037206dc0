//! Imports the master address, epochs and replicas from a configuration file that Redis Sentinel has rewritten.
//!
//! | Group | The file's `config_epoch` | Result |
//! |---|---|---|
//! | not known | any | it is monitored with the file's address, epoch and replicas |
//! | no failover was ever opened, and failover is not enabled | higher | the file's address, epoch and replicas are used |
//! | no failover was ever opened | equal, with the same address | replicas that only this file lists are added |
//! | anything else | | only `current_epoch` may rise |
//!
//! Redis Sentinels that were stopped together may have written different files. As in sentinel.c
//! `sentinelProcessHelloMessage`, the highest config epoch wins, whatever the order of the imports. Once failover is enabled
//! for the master, the log is authoritative and no file changes the address.

use std::sync::Arc;

use litemap::LiteMap;
use sentinel_proto::types::{HostPort, MasterName, WallTime};

use super::apply::group_mut;
use super::apply_group::check_options;
use super::change::Change;
use super::command::Rejection;
use super::limits::MAX_REPLICAS;
use super::options::GroupOptions;
use super::payload::Import;
use super::state::{Group, KnownReplica, State};

/// What an import would do to a group that is known already.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImportEffect {
    /// Address, epoch and replicas of the file replace the group's.
    Replaces,
    /// Replicas may be added.
    AddsReplicas,
    /// Only `current_epoch` may change.
    Nothing,
}

/// Returns what importing this address and config epoch would do to `group`.
#[must_use]
pub fn effect_of(state: &State, group: &Group, address: &HostPort, config_epoch: u64) -> ImportEffect {
    let untouched = group.plan.is_none() && group.history.is_empty();
    let enabled = state.membership.enabled.contains(&group.name);
    if untouched && !enabled && config_epoch > group.config_epoch {
        ImportEffect::Replaces
    } else if untouched && config_epoch == group.config_epoch && *address == group.address {
        ImportEffect::AddsReplicas
    } else {
        ImportEffect::Nothing
    }
}

/// Whether an import for a known group would change the state, and is therefore worth proposing.
#[must_use]
pub fn is_change<'a>(
    state: &State,
    group: &Group,
    (address, config_epoch): (&HostPort, u64),
    mut replicas: impl Iterator<Item = &'a HostPort>,
    current_epoch: u64,
) -> bool {
    let is_about_group = match effect_of(state, group, address, config_epoch) {
        ImportEffect::Replaces => true,
        ImportEffect::AddsReplicas => replicas.any(|replica| !group.has_server(replica)),
        ImportEffect::Nothing => false,
    };
    is_about_group || current_epoch.max(config_epoch) > state.current_epoch
}

pub(super) fn apply_import(
    state: &mut State,
    index: u64,
    command: &Import,
) -> Result<Vec<Change>, Rejection> {
    let Import {
        master,
        address,
        options,
        config_epoch,
        current_epoch,
        replicas,
        at,
    } = command;
    // Checked before anything changes; a known group keeps its options.
    let effect = match state.groups.get(master) {
        None => {
            check_options(options)?;
            None
        }
        Some(group) => Some(effect_of(state, group, address, *config_epoch)),
    };
    let mut changes = raise_epoch(state, (*current_epoch).max(*config_epoch));
    match effect {
        Some(ImportEffect::Nothing) => {}
        Some(ImportEffect::AddsReplicas) => {
            changes.extend(add_missing_replicas(state, master, replicas, *at)?)
        }
        Some(ImportEffect::Replaces) => {
            let group = group_mut(state, master)?;
            group.config_epoch = *config_epoch;
            group.replicas = known_replicas(replicas, address, *at);
            let from = std::mem::replace(&mut group.address, address.clone());
            if from != *address {
                changes.push(Change::AddressSet {
                    master: master.clone(),
                    from,
                    to: address.clone(),
                });
            }
        }
        None => {
            let group = Arc::new(Group {
                name: master.clone(),
                incarnation: index,
                options: GroupOptions::clone(options),
                address: address.clone(),
                config_epoch: *config_epoch,
                replicas: known_replicas(replicas, address, *at),
                plan: None,
                history: Default::default(),
                lineage: Default::default(),
                downtimes: Default::default(),
                ledger: None,
                draining: None,
                left_fenced: Default::default(),
                set_aside: Default::default(),
                stamps: Default::default(),
            });
            changes.push(Change::Monitored(Arc::clone(&group)));
            let added = |replica: &HostPort| Change::ReplicaAdded(master.clone(), replica.clone());
            changes.extend(group.replicas.keys().map(added));
            state.groups.insert(master.clone(), group);
        }
    }
    Ok(changes)
}

fn raise_epoch(state: &mut State, to: u64) -> Vec<Change> {
    if to <= state.current_epoch {
        return Vec::new();
    }
    state.current_epoch = to;
    vec![Change::EpochRaised(to)]
}

fn known_replicas(replicas: &[HostPort], master: &HostPort, at: WallTime) -> LiteMap<HostPort, KnownReplica> {
    let others = replicas.iter().filter(|replica| *replica != master);
    others
        .map(|replica| (replica.clone(), KnownReplica { since: at }))
        .collect()
}

fn add_missing_replicas(
    state: &mut State,
    master: &MasterName,
    replicas: &[HostPort],
    at: WallTime,
) -> Result<Vec<Change>, Rejection> {
    let Some(group) = state.groups.get(master) else {
        return Err(Rejection::NoSuchMaster);
    };
    let mut new = known_replicas(replicas, &group.address, at);
    new.retain(|replica, _| !group.replicas.contains_key(replica));
    let room = MAX_REPLICAS.saturating_sub(group.replicas.len());
    new = new.into_iter().take(room).collect();
    if new.is_empty() {
        return Ok(Vec::new());
    }
    let changes = new
        .keys()
        .map(|replica| Change::ReplicaAdded(master.clone(), replica.clone()))
        .collect();
    group_mut(state, master)?.replicas.extend(new);
    Ok(changes)
}

#[cfg(test)]
#[path = "apply_import_tests.rs"]
mod tests;
