//! Raft's values as they are stored and sent. openraft is built without serde, so upgrading it cannot change these bytes.
//!
//! The encoding is positional: never reorder fields or variants. `wire/b786344.txt` has an example of each.

use std::collections::BTreeSet;

use openraft::EntryPayload;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::raft::{AppendEntriesRequest, VoteResponse};
use sentinel_core::commit::Command;
use serde::{Deserialize, Serialize};

use crate::types::{self, Logged, TypeConfig};

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct LogId {
    term: u64,
    node: u64,
    index: u64,
}

impl From<types::LogId> for LogId {
    fn from(id: types::LogId) -> Self {
        Self {
            term: id.leader_id.term,
            node: id.leader_id.node_id,
            index: id.index,
        }
    }
}

impl From<LogId> for types::LogId {
    fn from(LogId { term, node, index }: LogId) -> Self {
        let leader_id = LeaderId { term, node_id: node };
        Self { leader_id, index }
    }
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Vote {
    term: u64,
    node: u64,
    /// The node has won its election.
    committed: bool,
}

impl From<types::Vote> for Vote {
    fn from(vote: types::Vote) -> Self {
        Self {
            term: vote.leader_id.term,
            node: vote.leader_id.node_id,
            committed: vote.committed,
        }
    }
}

impl From<Vote> for types::Vote {
    fn from(
        Vote {
            term,
            node,
            committed,
        }: Vote,
    ) -> Self {
        let leader_id = LeaderId { term, node_id: node };
        Self { leader_id, committed }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Membership {
    /// Two sets in a joint configuration, and otherwise one.
    voters: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    nodes: BTreeSet<u64>,
}

impl From<&types::Membership> for Membership {
    fn from(membership: &types::Membership) -> Self {
        Self {
            voters: membership.get_joint_config().clone(),
            nodes: membership.nodes().map(|(node, ())| *node).collect(),
        }
    }
}

impl From<Membership> for types::Membership {
    fn from(membership: Membership) -> Self {
        Self::new_with_defaults(membership.voters, membership.nodes)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Entry {
    log_id: LogId,
    payload: Payload,
}

#[derive(Serialize, Deserialize)]
enum Payload {
    Blank,
    Normal(Command),
    Membership(Membership),
}

impl From<types::Entry> for Entry {
    fn from(entry: types::Entry) -> Self {
        Self {
            log_id: entry.log_id.into(),
            payload: match entry.payload {
                EntryPayload::Blank => Payload::Blank,
                EntryPayload::Normal(Logged(command)) => Payload::Normal(command),
                EntryPayload::Membership(membership) => Payload::Membership((&membership).into()),
            },
        }
    }
}

impl From<Entry> for types::Entry {
    fn from(entry: Entry) -> Self {
        Self {
            log_id: entry.log_id.into(),
            payload: match entry.payload {
                Payload::Blank => EntryPayload::Blank,
                Payload::Normal(command) => EntryPayload::Normal(Logged(command)),
                Payload::Membership(membership) => EntryPayload::Membership(membership.into()),
            },
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotMeta {
    last_log_id: Option<LogId>,
    membership_log_id: Option<LogId>,
    membership: Membership,
    /// Unused, and written empty.
    snapshot_id: String,
}

impl From<&types::SnapshotMeta> for SnapshotMeta {
    fn from(meta: &types::SnapshotMeta) -> Self {
        Self {
            last_log_id: meta.last_log_id.map(Into::into),
            membership_log_id: meta.last_membership.log_id().map(Into::into),
            membership: meta.last_membership.membership().into(),
            snapshot_id: String::new(),
        }
    }
}

impl From<SnapshotMeta> for types::SnapshotMeta {
    fn from(meta: SnapshotMeta) -> Self {
        let membership_log_id = meta.membership_log_id.map(Into::into);
        Self {
            last_log_id: meta.last_log_id.map(Into::into),
            last_membership: types::StoredMembership::new(membership_log_id, meta.membership.into()),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Append {
    vote: Vote,
    prev_log_id: Option<LogId>,
    entries: Vec<Entry>,
    leader_commit: Option<LogId>,
}

impl From<AppendEntriesRequest<TypeConfig>> for Append {
    fn from(request: AppendEntriesRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote.into(),
            prev_log_id: request.prev_log_id.map(Into::into),
            entries: request.entries.into_iter().map(Into::into).collect(),
            leader_commit: request.leader_commit.map(Into::into),
        }
    }
}

impl From<Append> for AppendEntriesRequest<TypeConfig> {
    fn from(request: Append) -> Self {
        Self {
            vote: request.vote.into(),
            prev_log_id: request.prev_log_id.map(Into::into),
            entries: request.entries.into_iter().map(Into::into).collect(),
            leader_commit: request.leader_commit.map(Into::into),
        }
    }
}

/// The reply to AppendEntries.
#[derive(Serialize, Deserialize)]
pub(crate) enum Appended {
    All,
    /// Partial success. No release sends it, but it keeps the positions of the later variants.
    UpTo(Option<LogId>),
    /// The log lacks the request's previous entry.
    Conflict,
    HigherVote(Vote),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteRequest {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    /// The Raft leader of the previous term asked for this election, so its lease does not apply.
    pub(crate) is_transfer: bool,
}

impl From<openraft::raft::VoteRequest<TypeConfig>> for VoteRequest {
    fn from(request: openraft::raft::VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote.into(),
            last_log_id: request.last_log_id.map(Into::into),
            is_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl VoteRequest {
    /// Converts a received request, which does not name the Raft leader that authorised a transfer. That is taken to be the
    /// leader in `own`, the receiver's current vote, if the request is for the next term.
    pub(crate) fn received(self, own: types::Vote) -> openraft::raft::VoteRequest<TypeConfig> {
        let is_authorised = self.is_transfer && own.leader_id.term.checked_add(1) == Some(self.vote.term);
        openraft::raft::VoteRequest {
            vote: self.vote.into(),
            last_log_id: self.last_log_id.map(Into::into),
            leadership_transfer_from: is_authorised.then_some(own),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Voted {
    vote: Vote,
    is_granted: bool,
    last_log_id: Option<LogId>,
}

impl From<VoteResponse<TypeConfig>> for Voted {
    fn from(response: VoteResponse<TypeConfig>) -> Self {
        Self {
            vote: response.vote.into(),
            is_granted: response.vote_granted,
            last_log_id: response.last_log_id.map(Into::into),
        }
    }
}

impl From<Voted> for VoteResponse<TypeConfig> {
    fn from(response: Voted) -> Self {
        Self {
            vote: response.vote.into(),
            vote_granted: response.is_granted,
            last_log_id: response.last_log_id.map(Into::into),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Transfer {
    from: Vote,
    to: u64,
    last_log_id: Option<LogId>,
}

impl From<openraft::raft::TransferLeaderRequest<TypeConfig>> for Transfer {
    fn from(request: openraft::raft::TransferLeaderRequest<TypeConfig>) -> Self {
        Self {
            from: (*request.from_leader()).into(),
            to: *request.to_node_id(),
            last_log_id: request.last_log_id().map(|id| (*id).into()),
        }
    }
}

impl From<Transfer> for openraft::raft::TransferLeaderRequest<TypeConfig> {
    fn from(request: Transfer) -> Self {
        Self::new(
            request.from.into(),
            request.to,
            request.last_log_id.map(Into::into),
        )
    }
}

/// Each variant holds the expected value, and then the actual one.
#[derive(Serialize, Deserialize)]
pub(crate) enum TransferError {
    VoteChanged(Vote, Vote),
    LogNotFlushed(Option<LogId>, Option<LogId>),
}

type TransferLeaderError = openraft::raft::TransferLeaderError<TypeConfig>;

impl From<TransferLeaderError> for TransferError {
    fn from(error: TransferLeaderError) -> Self {
        match error {
            TransferLeaderError::VoteChanged { expected, actual } => {
                Self::VoteChanged(expected.into(), actual.into())
            }
            TransferLeaderError::LogNotFlushed { expected, actual } => {
                Self::LogNotFlushed(expected.map(Into::into), actual.map(Into::into))
            }
        }
    }
}

impl From<TransferError> for TransferLeaderError {
    fn from(error: TransferError) -> Self {
        match error {
            TransferError::VoteChanged(expected, actual) => Self::VoteChanged {
                expected: expected.into(),
                actual: actual.into(),
            },
            TransferError::LogNotFlushed(expected, actual) => Self::LogNotFlushed {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        }
    }
}

#[cfg(test)]
mod tests;
