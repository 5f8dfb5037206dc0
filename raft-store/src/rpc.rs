//! Defines the requests and replies between the stores of two nodes. The transport carries them as opaque bytes.
//!
//! Every request names its cluster and sender, and a node serves only its own cluster. A node of another cluster, or one whose
//! data directory was removed, therefore cannot vote or receive entries by mistake.

use std::collections::BTreeSet;

use sentinel_core::commit::{Command, Outcome};
use sentinel_proto::types::NodeId;
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::types::SnapshotBytes;
use crate::wire::{Append, Appended, SnapshotMeta, Transfer, TransferError, Vote, VoteRequest, Voted};

/// A request with its addressing.
#[derive(Serialize, Deserialize)]
pub(crate) struct Envelope {
    /// The sender's cluster ID, XOR the receiver's Raft ID. A sentinel that has rejoined keeps its connections, and must not
    /// answer for its former ID.
    pub(crate) cluster_id: u64,
    /// The sender's Raft ID, which must match the authenticated peer.
    pub(crate) from: u64,
    pub(crate) body: Request,
}

/// Decodes and re-encodes a request or reply, for tests of the decoder. Returns `None` if the bytes are neither.
#[must_use]
pub fn recode(bytes: &[u8]) -> Option<Vec<u8>> {
    let request = codec::decode::<Envelope>(bytes).and_then(|request| codec::encode(&request));
    let reply = || codec::decode::<Reply>(bytes).and_then(|reply| codec::encode(&reply));
    request.or_else(|_| reply()).ok()
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// Raft AppendEntries; heartbeats too.
    Append(Append),
    /// Raft RequestVote.
    Vote(VoteRequest),
    /// Pre-Vote.
    PreVote(VoteRequest),
    /// Raft InstallSnapshot, in one piece.
    Snapshot {
        /// The sender's vote.
        vote: Vote,
        meta: SnapshotMeta,
        state: SnapshotBytes,
    },
    /// Leadership transfer.
    Transfer(Transfer),
    /// Forwards a proposal to the Raft leader.
    Propose {
        command: Command,
        /// How long the receiver waits for the commit. It waits longer while it hears a majority.
        deadline_ms: u64,
    },
    /// Asks the Raft leader for the index that the sender must apply before it may act.
    ReadIndex {
        /// How long the receiver waits for a majority's confirmation. It waits longer while it hears a majority.
        deadline_ms: u64,
    },
    /// ReadIndex for client reads. It is sent continuously, so it waits for the regular heartbeats instead of causing more.
    ReadIndexSoon {
        /// As in `ReadIndex`.
        deadline_ms: u64,
    },
    /// Asks the Raft leader to remove members, unless the membership has changed since `config_index`.
    Remove {
        /// Voters and learners.
        nodes: BTreeSet<NodeId>,
        /// The index of the membership that the request is based on.
        config_index: u64,
        /// How long the receiver waits for the removal to be committed.
        deadline_ms: u64,
    },
    /// Asks which of these nodes the receiver has heard recently.
    RecentlyHeard(BTreeSet<NodeId>),
    /// The receiver lacks entries that it had acknowledged. The answer is always [`Reply::Refused`].
    Reverted,
}

/// The answer to a [`Request`].
#[derive(Serialize, Deserialize)]
pub(crate) enum Reply {
    /// To [`Request::Append`].
    Append(Appended),
    /// To [`Request::Vote`] and [`Request::PreVote`].
    Vote(Voted),
    /// To [`Request::Snapshot`].
    Snapshot(Vote),
    /// To [`Request::Transfer`].
    Transfer(Result<(), TransferError>),
    /// To [`Request::Propose`].
    Proposed(Proposed),
    /// To [`Request::ReadIndex`] and [`Request::ReadIndexSoon`]: the index, or why not.
    ReadIndex(Result<u64, String>),
    /// The receiver rejected the request without acting on it.
    Refused(String),
    /// To [`Request::Remove`]. An error means that the removal failed or that its outcome is unknown.
    Removed(Result<(), String>),
    /// To `Request::RecentlyHeard`.
    RecentlyHeard(BTreeSet<NodeId>),
}

/// The result of a proposal on the node that handled it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Proposed {
    /// Committed and applied there.
    Applied {
        /// Index of the entry.
        index: u64,
        /// The result of `apply`.
        outcome: Outcome,
    },
    /// Certainly not accepted: not the Raft leader, or without a majority.
    NotAccepted {
        /// The Raft leader, as known there.
        raft_leader: Option<u64>,
    },
    /// May be committed or not.
    Unknown(String),
}
