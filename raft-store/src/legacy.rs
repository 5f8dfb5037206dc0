//! Directories of builds before generations: taken over once, at the first start of this build.
//!
//! ```text
//! then                                    now
//!   identity   node, myid, place            identity   the same myid and place, a new key
//!   group      cluster id                   lone       what the old log held: masters, options, epochs
//!   log.redb, committed, snapshot           CURRENT    generation 1, lone, a new raft id; left: the old node and group
//!                                           gen-0/     all the old files; never removed
//! ```
//!
//! Order: the old identity is copied, `lone` and CURRENT are written, then the new identity takes the old one's place.
//! That rename is the one step that counts: a crash before it repeats everything, after it only the moving of the rest.
//!
//! What becomes of the old state: members are dropped (the node is lone; where they were is in `left`), and so are
//! failovers that were under way. An old log that is damaged is an error like any other.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use openraft::EntryPayload;
use sentinel_core::commit::{Command, State, apply};
use sentinel_proto::peer::{Left, LeftBecause};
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

/// File that held the cluster id.
pub(crate) const GROUP: &str = "group";
/// Number of the directory for what an earlier build left.
const OLD_GENERATION: u64 = 0;

#[derive(Serialize, Deserialize)]
struct OldIdentity {
    node: NodeId,
    myid: SentinelId,
    fingerprint: DirFingerprint,
}

/// The counter of starts, if an earlier build wrote it.
pub(crate) fn boot(file: &Path) -> Result<Option<u64>, OpenError> {
    let Some(bytes) = sealed::read(file, Kind::Boot)? else {
        return Ok(None);
    };
    match codec::decode_version(OLD_VERSION, &bytes) {
        Ok(boot) => Ok(Some(boot)),
        Err(CodecError::Version { .. }) => Ok(None),
        Err(e) => Err(OpenError::undecodable(file, &e)),
    }
}

/// Makes a lone node of the directory of an earlier build. After an error everything is as it was.
pub(crate) fn take_over(dir: &Path, here: &DirFingerprint, options: &DirOptions) -> Result<(), OpenError> {
    let file = dir.join(IDENTITY);
    let Some(old) = read_old_value::<OldIdentity>(&file, Kind::OldIdentity)? else {
        return Ok(());
    };
    check_fingerprint(dir, &old.myid, &old.fingerprint, here, options)?;
    let group = read_old_value::<u64>(&dir.join(GROUP), Kind::OldGroup)?;
    let state = state(dir, old.node, group)?;
    let left = left(&old, group, state.as_ref());
    // From here on files are written, all of them beside the old ones.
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
    let identity = Identity::new(old.myid, here.clone());
    sealed::write_value(&file, Kind::Identity, &identity)?;
    tracing::info!(dir = %dir.display(), "raft: converted the data directory of an earlier release; this node will rejoin its cluster");
    Ok(())
}

/// The state in a directory of release 1247ca4, without its own member; `None` for any other directory. Converts nothing.
///
/// # Errors
/// If the directory cannot be read.
pub fn read_unconverted(dir: &Path) -> Result<Option<State>, OpenError> {
    let file = dir.join(IDENTITY);
    if !sealed::is_of_kind(&file, Kind::OldIdentity)? {
        return Ok(None);
    }
    let Some(old) = read_old_value::<OldIdentity>(&file, Kind::OldIdentity)? else {
        return Ok(None);
    };
    let mut state =
        state(dir, old.node, read_old_value(&dir.join(GROUP), Kind::OldGroup)?)?.unwrap_or_default();
    state.members.remove(&old.node);
    Ok(Some(state))
}

/// Whether a directory was converted from release 1247ca4.
#[must_use]
pub fn was_converted(dir: &Path) -> bool {
    generation::path(dir, OLD_GENERATION).exists()
}

/// Moves the files of an earlier build out of the way, once the directory is taken over.
pub(crate) fn set_aside(dir: &Path) -> Result<(), OpenError> {
    let aside = generation::path(dir, OLD_GENERATION);
    for name in [GROUP, LOG, COMMITTED, SNAPSHOT] {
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

/// The last state that the old files tell of; `None` = there is no log: the node was in no group.
fn state(dir: &Path, node: NodeId, group: Option<u64>) -> Result<Option<State>, OpenError> {
    let snapshot_file = dir.join(SNAPSHOT);
    let snapshot = snapshot::load_old(&snapshot_file)?;
    let log_file = dir.join(LOG);
    if !log_file.exists() {
        if group.is_some() || snapshot.is_some() {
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
    let (reached, mut state) = match snapshot {
        None => (None, State::default()),
        Some((meta, bytes)) => {
            let old: OldState = codec::decode_version(OLD_VERSION, &bytes)
                .map_err(|e| OpenError::undecodable(&snapshot_file, &e))?;
            (Some(index_of(meta.last_log_id.as_ref())), old.into())
        }
    };
    let expected = reached.map_or(0, |index| index.saturating_add(1));
    let after_purged = purged.map_or(expected, |id| id.index.saturating_add(1));
    let first = entries.first().map_or(after_purged, |e| e.log_id.index);
    if first > expected {
        return Err(OpenError::Corrupt {
            path: snapshot_file,
            reason: format!("the log starts with entry {first}, not with {expected}"),
        });
    }
    // The old rules asked for no permission; `apply` asks for a group in which the name is settled.
    Arc::make_mut(&mut state.membership).cluster_id = group.unwrap_or(1);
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
    // Only while a failover is opened: an import would no longer move an address.
    if let Command::OpenFailover { master, .. } = &logged.0 {
        let membership = Arc::make_mut(&mut state.membership);
        membership.enabled.insert(master.clone());
    }
    apply(state, index, &logged.0);
    if !state.membership.enabled.is_empty() {
        Arc::make_mut(&mut state.membership).enabled = Default::default();
    }
}

/// What of an old state a lone node goes on with.
fn settings(mut state: State) -> State {
    state.members.clear();
    state.membership = Arc::default();
    for group in state.groups.values_mut().filter(|g| g.plan.is_some()) {
        Arc::make_mut(group).plan = None;
    }
    state
}

/// Only who was in a group has left one.
fn left(old: &OldIdentity, group: Option<u64>, state: Option<&State>) -> Vec<Left> {
    if group.is_none() && state.is_none() {
        return Vec::new();
    }
    let members = state.into_iter().flat_map(|s| &s.members);
    let others = members.filter(|(node, _)| **node != old.node);
    vec![Left {
        raft_id: old.node,
        cluster_id: group.unwrap_or(0),
        why: LeftBecause::Upgraded,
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
