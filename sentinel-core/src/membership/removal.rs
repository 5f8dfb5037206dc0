//! Checks whether the cluster can do without a sentinel, for `SENTINEL RAFT REMOVE`, `SENTINEL RESET` and shutdown.

use std::collections::BTreeSet;

use sentinel_proto::peer::Statement;
use sentinel_proto::types::{HostPort, NodeId, PublicKey, SentinelId};

use super::knowledge::Knowledge;
use super::peers::Peer;
use super::presence::MIN_VOTERS;
use crate::time::MonoTime;

/// Why a sentinel is not removed; the text names the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RemoveRefusal {
    /// No such sentinel.
    #[error("no sentinel with the id {0} is a member or expected: SENTINEL RAFT MEMBERS lists them")]
    Unknown(SentinelId),
    /// It is this node.
    #[error("a sentinel cannot remove itself: stop it, and run the command on another one")]
    Myself,
    /// It is still running.
    #[error("the sentinel at {0} is connected: stop it first")]
    Connected(HostPort),
    /// This node has not joined a cluster.
    #[error("this sentinel has not joined a cluster")]
    Unjoined,
    /// There is no Raft leader.
    #[error(
        "there is no Raft leader at the moment. If this lasts, {}",
        super::recovery::NO_MAJORITY_REMEDY
    )]
    NoLeader,
    /// Another configuration change is in flight.
    #[error("another membership change is in progress: try again in a moment")]
    Busy,
    /// Too few of the remaining voters are connected.
    #[error(
        "this would leave {voters} voter(s) with only {connected} connected, which is no majority. Bring \
         back {missing} first"
    )]
    EndsMajority {
        /// The number of remaining voters.
        voters: usize,
        /// How many of them are connected.
        connected: usize,
        /// How many are missing for a majority.
        missing: usize,
    },
}

/// What a removal does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Removal {
    /// Removes a member.
    Member {
        /// Its Raft IDs. A sentinel that lost its directory may have several.
        nodes: BTreeSet<NodeId>,
        /// Its keys, which are banned.
        keys: Vec<(NodeId, PublicKey)>,
        /// Failures that are tolerated afterwards.
        failures_tolerated: u64,
    },
    /// Stops waiting for a sentinel that a file names.
    Expected {
        /// Its `myid`.
        myid: SentinelId,
        /// Its addresses in the files.
        addresses: Vec<HostPort>,
    },
}

impl Removal {
    /// The consequence, for the operator.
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

/// Checks whether a sentinel may be removed. `is_changing` says that a configuration change is in flight.
pub(super) fn check(
    known: &Knowledge,
    myid: &SentinelId,
    is_changing: bool,
) -> Result<Removal, RemoveRefusal> {
    let raft = &known.raft;
    if raft.cluster_id == 0 {
        return Err(RemoveRefusal::Unjoined);
    }
    if *myid == known.local.myid {
        return Err(RemoveRefusal::Myself);
    }
    let members: Vec<_> = raft
        .state
        .members
        .iter()
        .filter(|(_, member)| member.myid == *myid)
        .collect();
    if members.is_empty() {
        let expected = raft
            .state
            .membership
            .expected
            .iter()
            .filter(|expected| expected.myid.as_ref() == Some(myid));
        let addresses: BTreeSet<HostPort> = expected.map(|expected| expected.address.clone()).collect();
        return match addresses.is_empty() {
            true => Err(RemoveRefusal::Unknown(myid.clone())),
            false => Ok(Removal::Expected {
                myid: myid.clone(),
                addresses: addresses.into_iter().collect(),
            }),
        };
    }
    if let Some((_, member)) = members
        .iter()
        .find(|(_, member)| known.peers.contains(&member.key))
    {
        return Err(RemoveRefusal::Connected(member.address.clone()));
    }
    if !raft.leads && known.raft_leader().is_none() {
        return Err(RemoveRefusal::NoLeader);
    }
    if raft.config.old.is_some() || !raft.config.committed || is_changing {
        return Err(RemoveRefusal::Busy);
    }
    let nodes: BTreeSet<NodeId> = members.iter().map(|(node, _)| **node).collect();
    let remaining = &raft.config.new - &nodes;
    let (connected, majority) = (
        remaining.intersection(&known.connected_members()).count(),
        remaining.len() / 2 + 1,
    );
    if connected < majority {
        return Err(RemoveRefusal::EndsMajority {
            voters: remaining.len(),
            connected,
            missing: majority.saturating_sub(connected),
        });
    }
    Ok(Removal::Member {
        keys: members
            .iter()
            .map(|(node, member)| (**node, member.key))
            .collect(),
        failures_tolerated: known.failures_tolerated(&nodes),
        nodes,
    })
}

/// The members that are not connected, as long as three voters remain.
pub(super) fn forgotten_by_reset(known: &Knowledge) -> BTreeSet<NodeId> {
    let (config, connected) = (&known.raft.config, known.connected_members());
    let voters = config
        .new
        .difference(&connected)
        .take(config.new.len().saturating_sub(MIN_VOTERS));
    config
        .learners
        .difference(&connected)
        .chain(voters)
        .copied()
        .collect()
}

/// Whether stopping this voter now would cost a majority that a pending change is about to secure.
pub(super) fn is_needed_for_change(known: &Knowledge, has_surplus_voter: bool, now: MonoTime) -> bool {
    let (raft, config) = (&known.raft, &known.raft.config);
    let is_newcomer = |statement: &Statement| {
        [0, raft.cluster_id].contains(&statement.cluster_id) && !config.is_voter(statement.raft_id)
    };
    // A replacement that this node has dialled is not trusted until its first hello arrives.
    let may_join = |key, peer: &Peer| {
        let mut members = raft.state.members.values();
        known.is_trusted(key, peer, now)
            || members.any(|member| member.address == peer.address || member.myid == peer.statement.myid)
    };
    let mut others = known.connected_members();
    let has_majority = config.is_majority(&others);
    others.remove(&raft.raft_id);
    has_majority
        && !config.is_majority(&others)
        && config.new.len() >= MIN_VOTERS
        && (config.old.is_some()
            || has_surplus_voter
            || known
                .peers
                .iter()
                .any(|(key, peer)| is_newcomer(&peer.statement) && may_join(key, peer)))
}
