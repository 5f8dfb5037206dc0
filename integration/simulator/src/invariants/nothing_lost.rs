//! Nothing that was committed is lost when a group is made anew, and only one of its two voters makes it anew.
//!
//! Source: MEMBERS R10 ("state = all my entries, also those not known to be committed").

use std::collections::{BTreeMap, BTreeSet};

use crate::raft_model::Applied;

#[derive(Debug, Default)]
pub(crate) struct NothingLost {
    /// By group: entries in order of their index.
    committed: BTreeMap<u64, BTreeMap<u64, u64>>,
    /// Groups that were made anew.
    anew: BTreeSet<u64>,
}

impl NothingLost {
    pub(crate) fn applied(&mut self, applied: &Applied) {
        let group = self.committed.entry(applied.cluster_id).or_default();
        group.insert(applied.index, applied.entry.id);
    }

    pub(crate) fn rebuilds(&mut self, old: u64, kept: &[u64]) -> Result<(), String> {
        if !self.anew.insert(old) {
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
