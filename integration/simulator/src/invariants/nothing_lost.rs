//! Invariant: rebuilding a two-voter cluster loses no committed entry, and only one of the voters rebuilds it.
//!
//! Source: docs/dev/MEMBERSHIP.md, R10, under which the survivor keeps all its entries, committed or not.

use std::collections::{BTreeMap, BTreeSet};

use crate::raft_model::Applied;

#[derive(Debug, Default)]
pub(crate) struct NothingLost {
    /// Entry IDs by cluster ID and log index.
    committed: BTreeMap<u64, BTreeMap<u64, u64>>,
    /// The clusters that were rebuilt.
    rebuilt: BTreeSet<u64>,
}

impl NothingLost {
    pub(crate) fn applied(&mut self, applied: &Applied) {
        let entries = self.committed.entry(applied.cluster_id).or_default();
        entries.insert(applied.index, applied.entry.id);
    }

    pub(crate) fn rebuilds(&mut self, old: u64, kept: &[u64]) -> Result<(), String> {
        if !self.rebuilt.insert(old) {
            return Err(format!("group {:x} was made anew twice", old >> 48));
        }
        let lost = self
            .committed
            .get(&old)
            .into_iter()
            .flatten()
            .find(|(_, id)| !kept.contains(id));
        match lost {
            Some((index, _)) => Err(format!(
                "group {:x} was made anew without its committed entry {index}",
                old >> 48
            )),
            None => Ok(()),
        }
    }
}
