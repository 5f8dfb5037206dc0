//! `SENTINEL RAFT REMOVE <myid>`: what it would do, and when it is refused.

use std::collections::BTreeSet;

use sentinel_proto::types::{HostPort, NodeId, PublicKey, SentinelId};

use super::core::MembershipCore;

/// Why a sentinel is not removed; the text names the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RemoveRefusal {
    /// No such sentinel.
    #[error("no sentinel with the id {0} is a member or expected: SENTINEL RAFT MEMBERS lists them")]
    Unknown(SentinelId),
    /// This node itself.
    #[error("a sentinel cannot remove itself: stop it, and run the command on another one")]
    Myself,
    /// It runs.
    #[error("the sentinel at {0} is connected: stop it first")]
    Connected(HostPort),
    /// A lone node has no members.
    #[error("this sentinel has not joined a cluster")]
    Lone,
    /// Nobody can do it now.
    #[error(
        "there is no Raft leader at the moment. If this lasts, {}",
        super::recovery::NO_MAJORITY_REMEDY
    )]
    NoLeader,
    /// A change of the members is on its way.
    #[error("another membership change is in progress: try again in a moment")]
    Busy,
    /// The rest would not be a majority of itself.
    #[error(
        "this would leave {voters} voter(s) with only {connected} connected, which is no majority. Bring \
         back {missing} first"
    )]
    EndsMajority {
        /// Voters left.
        voters: usize,
        /// Of these connected.
        connected: usize,
        /// How many are missing for a majority.
        missing: usize,
    },
}

/// What a removal does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Removal {
    /// A member goes.
    Member {
        /// Its raft ids: a sentinel that was wiped may have more than one.
        nodes: BTreeSet<NodeId>,
        /// Its keys, which do not come back.
        keys: Vec<(NodeId, PublicKey)>,
        /// Failures that are tolerated afterwards.
        failures_tolerated: u64,
    },
    /// A sentinel that a file names, and that never came, is not waited for any more.
    Expected {
        /// Its id.
        myid: SentinelId,
        /// Where it was said to be.
        addresses: Vec<HostPort>,
    },
}

impl Removal {
    /// What is said before and after.
    #[must_use]
    pub fn prediction(&self) -> String {
        match self {
            Self::Member {
                failures_tolerated: 1,
                ..
            } => "after this, 1 failure is tolerated".to_owned(),
            Self::Member {
                failures_tolerated, ..
            } => format!("after this, {failures_tolerated} failures are tolerated"),
            Self::Expected { .. } => "after this, the cluster no longer waits for it".to_owned(),
        }
    }
}

impl MembershipCore {
    /// Judges the removal of a sentinel.
    ///
    /// # Errors
    /// [`RemoveRefusal`].
    pub fn removal(&self, myid: &SentinelId) -> Result<Removal, RemoveRefusal> {
        let raft = &self.raft;
        if raft.gid == 0 {
            return Err(RemoveRefusal::Lone);
        }
        if *myid == self.own.myid {
            return Err(RemoveRefusal::Myself);
        }
        let members: Vec<_> = raft
            .state
            .members
            .iter()
            .filter(|(_, m)| m.myid == *myid)
            .collect();
        if members.is_empty() {
            let expected = raft
                .state
                .membership
                .expected
                .iter()
                .filter(|e| e.myid.as_ref() == Some(myid));
            let addresses: BTreeSet<HostPort> = expected.map(|e| e.address.clone()).collect();
            if addresses.is_empty() {
                return Err(RemoveRefusal::Unknown(myid.clone()));
            }
            return Ok(Removal::Expected {
                myid: myid.clone(),
                addresses: addresses.into_iter().collect(),
            });
        }
        if let Some((_, member)) = members.iter().find(|(_, m)| self.peers.contains_key(&m.key)) {
            return Err(RemoveRefusal::Connected(member.address.clone()));
        }
        if !raft.leads && self.raft_leader().is_none() {
            return Err(RemoveRefusal::NoLeader);
        }
        if raft.config.old.is_some() || !raft.config.committed || self.is_changing() {
            return Err(RemoveRefusal::Busy);
        }
        let nodes: BTreeSet<NodeId> = members.iter().map(|(node, _)| **node).collect();
        let left: BTreeSet<NodeId> = raft.config.new.difference(&nodes).copied().collect();
        let connected = left.intersection(&self.connected_members()).count();
        let majority = left.len() / 2 + 1;
        if connected < majority {
            return Err(RemoveRefusal::EndsMajority {
                voters: left.len(),
                connected,
                missing: majority.saturating_sub(connected),
            });
        }
        Ok(Removal::Member {
            keys: members.iter().map(|(node, m)| (**node, m.key)).collect(),
            failures_tolerated: self.failures_tolerated(&nodes),
            nodes,
        })
    }
}
