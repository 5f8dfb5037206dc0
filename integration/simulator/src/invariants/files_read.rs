//! Invariant: no cluster enables failover for a master while a connected member's file has a higher config epoch for it.
//!
//! Files cannot move the address afterwards, so the former master would win. Source: docs/dev/MEMBERSHIP.md, R4 and R12.

use std::collections::BTreeSet;

use sentinel_core::membership::RaftFacts;
use sentinel_proto::peer::Statement;
use sentinel_proto::types::{MasterName, NodeId};

/// A Raft leader's proposal to enable failover for a master.
#[derive(Debug)]
pub(crate) struct EnableProposal {
    pub(crate) master: MasterName,
    /// The master's config epoch in the leader's state.
    pub(crate) config_epoch: u64,
    /// The members that are connected to the leader.
    pub(crate) members: BTreeSet<NodeId>,
}

impl EnableProposal {
    /// Returns `None` if the leader has unapplied committed entries. They precede the proposal, and may import the newer file.
    pub(crate) fn new<'a>(
        raft: &RaftFacts,
        master: MasterName,
        statements: impl Iterator<Item = &'a Statement>,
    ) -> Option<Self> {
        if raft.state.last_applied < raft.committed {
            return None;
        }
        let members =
            statements.filter(|said| said.cluster_id == raft.cluster_id && raft.config.has(said.raft_id));
        Some(Self {
            config_epoch: raft
                .state
                .groups
                .get(&master)
                .map_or(0, |group| group.config_epoch),
            members: members.map(|said| said.raft_id).collect(),
            master,
        })
    }

    /// `files` gives the Raft ID of each node whose file names the master, and the config epoch in that file.
    pub(crate) fn check(&self, files: impl Iterator<Item = (NodeId, u64)>) -> Result<(), String> {
        let later = |(node, epoch): &(NodeId, u64)| self.members.contains(node) && *epoch > self.config_epoch;
        match { files }.find(later) {
            Some((_, epoch)) => Err(format!(
                "{} is settled at config epoch {}, and a connected member's file has {epoch}",
                self.master, self.config_epoch
            )),
            None => Ok(()),
        }
    }
}
