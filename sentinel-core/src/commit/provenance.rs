//! Tracks which cluster last changed each setting, so that two clusters that have diverged can be merged.
//!
//! Each setting has the stamp of the entry that last changed it, and each state knows how much of every other cluster's log it
//! contains. A stamp that a state has not seen marks a change that was made elsewhere after the two diverged. This also holds for
//! siblings, and for chains of recoveries.
//!
//! A recovery also inherits entries that may never be committed. Their changes get an [inherited](Stamp::inherited) stamp.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::types::MasterName;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::change::Change;
use super::options::OptionChange;
use super::state::{State, Suspension};

/// One entry of one cluster's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The cluster's ID.
    pub cluster_id: u64,
    /// The entry's index.
    pub index: u64,
}

impl Stamp {
    /// The stamp for a copy of this change, taken before the entry was known to be committed. Its cluster may still put another
    /// entry at that index, so the copy counts as coming from a cluster of its own. All copies of one change get the same stamp.
    #[must_use]
    pub fn inherited(self, master: &MasterName, setting: &Setting) -> Self {
        let Self { cluster_id, index } = self;
        // The hash is stored, so this text must never change.
        let setting = match setting {
            Setting::Monitor => "Monitor".to_owned(),
            Setting::Address => "Address".to_owned(),
            Setting::Pause => "Pause".to_owned(),
            Setting::Option(name) => format!("Option({:?})", name.as_str()),
        };
        let hash = sha1_smol::Sha1::from(format!("{cluster_id} {index} {master} {setting}")).digest();
        let cluster_id = hash.bytes().iter().fold(0, |id, byte| id << 8 | u64::from(*byte));
        Self { cluster_id, index }
    }
}

/// A setting of a master whose changes are stamped.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Setting {
    /// That the master is monitored.
    Monitor,
    /// Its address.
    Address,
    /// Whether an operator has paused it.
    Pause,
    /// An option, by name.
    Option(SmolStr),
}

impl Setting {
    /// The setting that a change concerns.
    #[must_use]
    pub fn of(change: &OptionChange) -> Self {
        Self::Option(match change {
            OptionChange::RenameCommand(old, _) => {
                format!("rename-command {}", old.to_ascii_uppercase()).into()
            }
            other => other.row().map(|row| row.name).unwrap_or_default().into(),
        })
    }
}

/// The stamps of one group. A setting without one has not changed since the first cluster was bootstrapped or upgraded.
pub type Stamps = super::sparse_map::SparseMap<Setting, Stamp>;

/// Records how much of other clusters' logs a state contains.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// For each predecessor, each merged cluster and each inherited change, the last index that this state contains.
    pub included: BTreeMap<u64, u64>,
    /// Present in the settings of a sentinel that has left its cluster for another branch of it.
    pub departure: Option<Departure>,
}

/// Facts about a sentinel's former cluster that its local settings cannot otherwise represent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Departure {
    /// That cluster's ID.
    pub cluster_id: u64,
    /// The masters in these settings that come from the sentinel's own file, and not from that cluster.
    pub file_masters: BTreeSet<MasterName>,
    /// The masters for which `durability sync` was in force.
    pub sync_masters: BTreeSet<MasterName>,
    /// The masters that an operator had paused.
    pub paused: BTreeSet<MasterName>,
}

impl State {
    /// Whether this state contains an entry.
    #[must_use]
    pub fn has_seen(&self, stamp: Stamp) -> bool {
        let last = match stamp.cluster_id == self.membership.cluster_id {
            true => Some(&self.last_applied),
            false => self.provenance.included.get(&stamp.cluster_id),
        };
        last.is_some_and(|last| stamp.index <= *last)
    }

    /// Whether this state contains a change in any form, or has a committed entry in its place.
    #[must_use]
    pub fn has_passed(&self, stamp: Stamp, master: &MasterName, setting: &Setting) -> bool {
        let is_original = |cluster_id: &u64| {
            let original = Stamp {
                cluster_id: *cluster_id,
                ..stamp
            };
            self.has_seen(original) && original.inherited(master, setting) == stamp
        };
        self.has_seen(stamp)
            || self.has_seen(stamp.inherited(master, setting))
            || self.provenance.included.keys().any(is_original)
    }

    /// Whether this state contains every entry that a departed sentinel has from its former cluster.
    #[must_use]
    pub fn has_merged(&self, departed: &Self) -> bool {
        let provenance = &departed.provenance;
        provenance
            .departure
            .as_ref()
            .is_some_and(|Departure { cluster_id, .. }| {
                let index = provenance.included.get(cluster_id).copied().unwrap_or(0);
                self.has_seen(Stamp {
                    cluster_id: *cluster_id,
                    index,
                })
            })
    }
}

/// Stored entries of earlier log versions leave no stamps.
const STAMPS_SINCE: u32 = 12;

/// Stamps the settings that an entry has changed.
pub(super) fn stamp(state: &mut State, index: u64, changes: &[Change]) {
    if state.is_unjoined() || !state.supports(STAMPS_SINCE) {
        return;
    }
    let cluster_id = state.membership.cluster_id;
    for change in changes {
        let (master, setting) = match change {
            Change::Monitored(group) => (&group.name, Setting::Monitor),
            Change::OptionSet(master, option) => (master, Setting::of(option)),
            Change::Switched { master, .. } | Change::AddressSet { master, .. } => (master, Setting::Address),
            Change::Suspended(master, Suspension::Paused) => (master, Setting::Pause),
            // The same entry also ends a suspension, which must not count as a decision about a master that was never paused.
            Change::Resumed(master) if is_stamped(state, master, &Setting::Pause) => (master, Setting::Pause),
            _ => continue,
        };
        if let Some(group) = state.groups.get_mut(master) {
            Arc::make_mut(group)
                .stamps
                .insert(setting, Stamp { cluster_id, index });
        }
    }
}

fn is_stamped(state: &State, master: &MasterName, setting: &Setting) -> bool {
    state
        .groups
        .get(master)
        .is_some_and(|group| group.stamps.contains_key(setting))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inherited_stamps_keep_their_stored_values() {
        let (stamp, master) = (
            Stamp {
                cluster_id: 7,
                index: 42,
            },
            MasterName::new("m").unwrap(),
        );
        for (setting, cluster_id) in [
            (Setting::Monitor, 0xc605af6c24c221e3),
            (Setting::Address, 0xcb15c8e5da09c285),
            (Setting::Pause, 0x8c050b7d979cde58),
            (Setting::Option("rename-command A\"B".into()), 0x555f451c3e04bf63),
        ] {
            assert_eq!(
                stamp.inherited(&master, &setting),
                Stamp {
                    cluster_id,
                    index: 42
                }
            );
        }
    }
}
