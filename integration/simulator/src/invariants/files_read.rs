//! No group settles a name while the file of a member that is connected knows of a later master than the group does.
//!
//! Source: MEMBERS R4, R12: after Settle a file moves no address any more, and the former master would win.

use std::collections::BTreeSet;

use sentinel_core::membership::RaftFacts;
use sentinel_proto::peer::Statement;
use sentinel_proto::types::{MasterName, NodeId};

/// A raft_leader proposes to settle a name.
#[derive(Debug)]
pub(crate) struct Enables {
    pub(crate) master: MasterName,
    /// Of the group, as the raft_leader has it.
    pub(crate) config_epoch: u64,
    /// Members of the configuration that are connected with it.
    pub(crate) members: BTreeSet<NodeId>,
}

impl Enables {
    /// `None`: something committed is not applied there yet. It comes before the Settle, and may be the very file.
    pub(crate) fn new<'a>(
        raft: &RaftFacts,
        master: MasterName,
        said: impl Iterator<Item = &'a Statement>,
    ) -> Option<Self> {
        if raft.state.last_applied < raft.committed {
            return None;
        }
        let members = said.filter(|said| said.cluster_id == raft.cluster_id && raft.config.has(said.raft_id));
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

    /// `files`: raft ids of the nodes whose files name the master, with its config epoch there.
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
