//! Invariant: automatic recovery never runs under `durability sync`, and never takes members from a cluster with a Raft leader.
//!
//! Automatic recovery replaces a cluster that has lost its majority with a successor, which a surviving member starts.
//! Source: docs/dev/MEMBERSHIP.md, R18.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_core::membership::RebuildCause;
use sentinel_proto::types::NodeId;

use crate::raft_log::RaftConfig;

/// A survivor has started a successor cluster.
#[derive(Debug)]
pub(crate) struct SuccessorStarted {
    pub(crate) old: u64,
    pub(crate) new: u64,
    pub(crate) survivor: NodeId,
    pub(crate) cause: RebuildCause,
    /// The survivor's log enables `durability sync`, possibly in an uncommitted entry.
    pub(crate) has_sync: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Succession {
    /// The ID of the cluster that each successor replaced, by the successor's ID.
    parents: BTreeMap<u64, u64>,
    /// The clusters that were rebuilt by an operator, or by the survivor of two voters (R10).
    ended: BTreeSet<u64>,
    /// The clusters that have committed `SyncStored`: every voter has stored the entry that enabled `durability sync`.
    pub(crate) confirmed_sync: BTreeSet<u64>,
    /// The number of automatic recoveries.
    pub(crate) automatic: u32,
}

impl Succession {
    /// `votes` is the old cluster's last committed configuration.
    pub(crate) fn succeeds(
        &mut self,
        event: &SuccessorStarted,
        votes: Option<&RaftConfig>,
    ) -> Result<(), String> {
        self.parents.insert(event.new, event.old);
        if event.cause != RebuildCause::Automatic {
            self.ended.insert(event.old);
            return Ok(());
        }
        self.automatic += 1;
        // `SyncStored` covers only the voters. Any other survivor may never have received the entry that enabled `sync`.
        let is_voter = votes.is_some_and(|votes| votes.voters().contains(&event.survivor));
        match event.has_sync || self.confirmed_sync.contains(&event.old) && is_voter {
            true => Err(format!(
                "group {:x} recovered automatically under sync",
                event.old >> 48
            )),
            false => Ok(()),
        }
    }

    /// A member that follows a Raft leader has left for another branch of its cluster.
    pub(crate) fn deserts(&self, cluster_id: u64) -> Result<(), String> {
        match self.ended.contains(&cluster_id) {
            true => Ok(()),
            false => Err(format!(
                "an automatic successor displaced group {:x}",
                cluster_id >> 48
            )),
        }
    }

    /// The bootstrapped cluster that `cluster_id` descends from.
    pub(crate) fn origin(&self, cluster_id: u64) -> u64 {
        self.parents
            .get(&cluster_id)
            .map_or(cluster_id, |parent| self.origin(*parent))
    }
}
