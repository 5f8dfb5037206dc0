//! Invariant: a cluster that has enabled failover never loses its majority because members took it for half-formed and left.
//! A half-formed cluster is one that stalled before it had enabled failover for any master.
//!
//! Source: docs/dev/MEMBERSHIP.md, R7, which lets a member leave only if nothing in its log enables failover.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::types::NodeId;

use crate::raft_log::{Payload, RaftConfig};
use crate::raft_model::Applied;

#[derive(Debug, Default)]
pub(crate) struct MajorityKept {
    /// The last committed configuration and its log index, by cluster ID.
    votes: BTreeMap<u64, (u64, RaftConfig)>,
    left: BTreeMap<u64, BTreeSet<NodeId>>,
    enabled: BTreeSet<u64>,
    wiped: BTreeSet<NodeId>,
}

impl MajorityKept {
    pub(crate) fn applied(&mut self, applied: &Applied) {
        if let Payload::Config(votes) = &applied.entry.payload {
            let last = self.votes.entry(applied.cluster_id).or_default();
            if applied.index >= last.0 {
                *last = (applied.index, votes.clone());
            }
        }
        if !applied.after.membership.enabled.is_empty() {
            self.enabled.insert(applied.cluster_id);
        }
    }

    pub(crate) fn left_half_formed(&mut self, raft_id: NodeId, cluster_id: u64) {
        self.left.entry(cluster_id).or_default().insert(raft_id);
    }

    pub(crate) fn wiped(&mut self, raft_id: NodeId) {
        self.wiped.insert(raft_id);
    }

    /// The last committed configuration of a cluster.
    pub(crate) fn votes(&self, cluster_id: u64) -> Option<&RaftConfig> {
        self.votes.get(&cluster_id).map(|(_, votes)| votes)
    }

    /// Runs at the end of a history. `disk_exists` says whether a disk with this cluster ID and Raft ID still exists.
    pub(crate) fn check(&self, disk_exists: impl Fn(u64, NodeId) -> bool) -> Result<(), String> {
        for cluster_id in &self.enabled {
            let (Some(votes), Some(left)) = (self.votes(*cluster_id), self.left.get(cluster_id)) else {
                continue;
            };
            let exists = |node: NodeId| disk_exists(*cluster_id, node);
            let exists_or_left = |node: NodeId| exists(node) || left.contains(&node);
            if !votes.is_majority(exists) && votes.is_majority(exists_or_left) {
                return Err(format!(
                    "the settled group {:x} lost its majority because members left it as half-made",
                    cluster_id >> 48
                ));
            }
        }
        Ok(())
    }
}
