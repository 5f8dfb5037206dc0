//! Invariant: a cluster never commits two entries at one index, and no Raft ID is used in two clusters.
//!
//! Source: Raft, section 5.4.3 (state machine safety); docs/dev/MEMBERSHIP.md, Terms.

use std::collections::BTreeMap;

use sentinel_proto::types::NodeId;

use crate::raft_model::Applied;

#[derive(Debug, Default)]
pub(crate) struct OneLog {
    /// Entry IDs by cluster ID and log index.
    committed: BTreeMap<(u64, u64), u64>,
    /// The cluster ID in which each Raft ID was used.
    used: BTreeMap<NodeId, u64>,
}

impl OneLog {
    /// Returns whether this is the first time that any node applies the entry.
    pub(crate) fn applied(&mut self, applied: &Applied) -> Result<bool, String> {
        let (cluster_id, index, id) = (applied.cluster_id, applied.index, applied.entry.id);
        match self.committed.insert((cluster_id, index), id) {
            None => Ok(true),
            Some(known) if known == id => Ok(false),
            Some(_) => Err(format!(
                "two entries for index {index} of group {:x}",
                cluster_id >> 48
            )),
        }
    }

    pub(crate) fn enters(&mut self, raft_id: NodeId, cluster_id: u64) -> Result<(), String> {
        match self.used.insert(raft_id, cluster_id) {
            Some(before) if before != cluster_id => Err(format!("raft id {raft_id} is used in two groups")),
            _ => Ok(()),
        }
    }
}
