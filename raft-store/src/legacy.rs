//! Converts a data directory of release 1247ca4 (layout 2), which predates generations, the first time it is opened.
//!
//! ```text
//! before                                  after
//!   identity   node, myid, fingerprint      identity   the same myid and fingerprint, a new key
//!   group      cluster ID                   lone       the old log's masters, options and epochs
//!   log.redb, committed, snapshot           CURRENT    generation 1: not joined, new Raft ID, a record of the old IDs
//!                                           gen-0/     all the old files; never removed
//! ```
//!
//! The old identity is copied, `lone` and `CURRENT` are written, and then the new identity replaces the old one. That rename
//! is the commit point. After an earlier crash the conversion starts again; after a later one, only the old files need moving.
//!
//! The converted node is not joined, so the members are dropped, and only their addresses remain in `former_memberships`.
//! Failovers in progress are dropped too. A damaged old log is reported as an error.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use openraft::EntryPayload;
use sentinel_core::commit::payload::OpenFailover;
use sentinel_core::commit::{Command, State, apply};
use sentinel_proto::peer::{FormerMembership, LeaveReason};
use sentinel_proto::types::{NodeId, SentinelId};
use serde::{Deserialize, Serialize};

use crate::codec::{self, CodecError, OLD_VERSION};
use crate::error::OpenError;
use crate::fingerprint::DirFingerprint;
use crate::generation::{self, Generation};
use crate::identity::{
    COMMITTED, DirOptions, IDENTITY, Identity, LOG, SNAPSHOT, check_fingerprint, unjoined_file,
};
use crate::log::{self, StoredLog};
use crate::sealed::{self, Kind};
use crate::snapshot;
use crate::types::{Entry, index_of};

mod layout;
#[cfg(test)]
mod written;

pub(crate) use layout::OldEntry;
use layout::OldState;

/// The file that held the cluster ID.
pub(crate) const CLUSTER_ID_FILE: &str = "group";
/// The generation directory that keeps the old files.
const OLD_GENERATION: u64 = 0;

#[derive(Serialize, Deserialize)]
struct OldIdentity {
    node: NodeId,
    myid: SentinelId,
    fingerprint: DirFingerprint,
}

/// Reads the start counter, if it is in the old layout.
pub(crate) fn read_boot_count(file: &Path) -> Result<Option<u64>, OpenError> {
    let Some(bytes) = sealed::read(file, Kind::Boot)? else {
        return Ok(None);
    };
    match codec::decode_version(OLD_VERSION, &bytes) {
        Ok(boot) => Ok(Some(boot)),
        Err(CodecError::Version { .. }) => Ok(None),
        Err(e) => Err(OpenError::undecodable(file, &e)),
    }
}

/// Converts an old directory into that of an unjoined node. An error leaves the old files intact.
pub(crate) fn convert(
    dir: &Path,
    fingerprint: &DirFingerprint,
    options: &DirOptions,
) -> Result<(), OpenError> {
    let file = dir.join(IDENTITY);
    let Some(old) = read_old_value::<OldIdentity>(&file, Kind::OldIdentity)? else {
        return Ok(());
    };
    check_fingerprint(dir, &old.myid, &old.fingerprint, fingerprint, options)?;
    let cluster_id = read_old_value::<u64>(&dir.join(CLUSTER_ID_FILE), Kind::OldClusterId)?;
    let state = state(dir, old.node, cluster_id)?;
    let left = former_memberships(&old, cluster_id, state.as_ref());
    // Writing starts here. Only the last write replaces an old file.
    let aside = generation::path(dir, OLD_GENERATION);
    sealed::create_dir(&aside)?;
    if let Some(bytes) = sealed::read_whole(&file)? {
        sealed::write_whole(&aside.join(IDENTITY), &bytes)?;
    }
    if let Some(state) = state {
        crate::layout::write(&unjoined_file(dir), Kind::Unjoined, &settings(state))?;
    }
    let first = Generation::first(left);
    generation::make_empty(dir, first.number)?;
    generation::write(dir, &first)?;
    let identity = Identity::new(old.myid, fingerprint.clone());
    sealed::write_value(&file, Kind::Identity, &identity)?;
    tracing::info!(dir = %dir.display(), "raft: converted the data directory of an earlier release; this node will rejoin its cluster");
    Ok(())
}

/// The state in a directory of release 1247ca4, without its own member; `None` for any other directory. Converts nothing.
///
/// # Errors
/// If the directory cannot be read.
pub(crate) fn read_unconverted(dir: &Path) -> Result<Option<State>, OpenError> {
    let file = dir.join(IDENTITY);
    if !sealed::is_of_kind(&file, Kind::OldIdentity)? {
        return Ok(None);
    }
    let Some(old) = read_old_value::<OldIdentity>(&file, Kind::OldIdentity)? else {
        return Ok(None);
    };
    let mut state = state(
        dir,
        old.node,
        read_old_value(&dir.join(CLUSTER_ID_FILE), Kind::OldClusterId)?,
    )?
    .unwrap_or_default();
    state.members.remove(&old.node);
    Ok(Some(state))
}

/// Moves the old files into `gen-0` after the conversion.
pub(crate) fn set_aside(dir: &Path) -> Result<(), OpenError> {
    let aside = generation::path(dir, OLD_GENERATION);
    for name in [CLUSTER_ID_FILE, LOG, COMMITTED, SNAPSHOT] {
        let (from, to) = (dir.join(name), aside.join(name));
        if !from.exists() {
            continue;
        }
        if !aside.exists() || to.exists() {
            return Err(OpenError::Corrupt {
                path: from,
                reason: "does not belong here".to_owned(),
            });
        }
        fs::rename(&from, &to)
            .and_then(|()| sealed::sync_parent(&to))
            .and_then(|()| sealed::sync_parent(&from))
            .map_err(|e| OpenError::from_io(&from, e))?;
    }
    Ok(())
}

/// Recovers the state from the old files. Returns `None` if there is no log, because the node was in no cluster.
fn state(dir: &Path, node: NodeId, cluster_id: Option<u64>) -> Result<Option<State>, OpenError> {
    let snapshot_file = dir.join(SNAPSHOT);
    let snapshot = snapshot::load_old(&snapshot_file)?;
    let log_file = dir.join(LOG);
    if !log_file.exists() {
        if cluster_id.is_some() || snapshot.is_some() {
            return Err(OpenError::Corrupt {
                path: log_file,
                reason: "missing, although this node belongs to a cluster".to_owned(),
            });
        }
        return Ok(None);
    }
    let StoredLog { purged, entries } = log::read_old(&log_file, &dir.join(COMMITTED), node.0)?;
    if snapshot.is_none() && entries.is_empty() && purged.is_none() {
        return Ok(None);
    }
    let (snapshot_index, mut state) = match snapshot {
        None => (None, State::default()),
        Some((meta, bytes)) => {
            let old: OldState = codec::decode_version(OLD_VERSION, &bytes)
                .map_err(|e| OpenError::undecodable(&snapshot_file, &e))?;
            (Some(index_of(meta.last_log_id.as_ref())), old.into())
        }
    };
    let expected = snapshot_index.map_or(0, |index| index.saturating_add(1));
    let after_purged = purged.map_or(expected, |id| id.index.saturating_add(1));
    let first = entries.first().map_or(after_purged, |e| e.log_id.index);
    if first > expected {
        return Err(OpenError::Corrupt {
            path: snapshot_file,
            reason: format!("the log starts with entry {first}, not with {expected}"),
        });
    }
    // Unlike the old release, `apply` opens a failover only in a cluster that has enabled failover for the master.
    Arc::make_mut(&mut state.membership).cluster_id = cluster_id.unwrap_or(1);
    for entry in entries.into_iter().filter(|e| e.log_id.index >= expected) {
        apply_old(&mut state, entry);
    }
    Ok(Some(state))
}

fn apply_old(state: &mut State, entry: Entry) {
    let index = entry.log_id.index;
    state.last_applied = index;
    let EntryPayload::Normal(logged) = entry.payload else {
        return;
    };
    // Enable failover for this entry only. While it is enabled, `Import` cannot change a master's address.
    if let Command::OpenFailover(OpenFailover { master, .. }) = &logged.0 {
        let membership = Arc::make_mut(&mut state.membership);
        membership.enabled.insert(master.clone());
    }
    apply(state, index, &logged.0);
    if !state.membership.enabled.is_empty() {
        Arc::make_mut(&mut state.membership).enabled = Default::default();
    }
}

/// Reduces an old state to the settings that an unjoined node keeps.
fn settings(mut state: State) -> State {
    state.members.clear();
    state.membership = Arc::default();
    for group in state.groups.values_mut().filter(|g| g.plan.is_some()) {
        Arc::make_mut(group).plan = None;
    }
    state
}

/// Records the former membership, if the node was in a cluster.
fn former_memberships(
    old: &OldIdentity,
    cluster_id: Option<u64>,
    state: Option<&State>,
) -> Vec<FormerMembership> {
    if cluster_id.is_none() && state.is_none() {
        return Vec::new();
    }
    let members = state.into_iter().flat_map(|s| &s.members);
    let others = members.filter(|(node, _)| **node != old.node);
    vec![FormerMembership {
        raft_id: old.node,
        cluster_id: cluster_id.unwrap_or(0),
        why: LeaveReason::Upgraded,
        others: others.map(|(_, member)| member.address.clone()).collect(),
    }]
}

fn read_old_value<T: serde::de::DeserializeOwned>(path: &Path, kind: Kind) -> Result<Option<T>, OpenError> {
    let Some(bytes) = sealed::read(path, kind)? else {
        return Ok(None);
    };
    let value = codec::decode_version(OLD_VERSION, &bytes).map_err(|e| OpenError::undecodable(path, &e))?;
    Ok(Some(value))
}

#[cfg(test)]
mod tests;
