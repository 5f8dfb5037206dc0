//! Requests and answers between the `raft-store`s of two nodes; the transport carries them as bytes.
//!
//! Every request names the group and the sender. A node answers only requests of its own group: a node of
//! another group, or one whose data directory was removed, can neither vote nor be replicated to by mistake.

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
    /// Group of the sender, XOR the receiver's Raft ID. A sentinel that has rejoined keeps its connections, and must not answer
    /// for its former ID. Release c481cb4 sends and expects the group alone.
    pub(crate) cluster_id: u64,
    /// Raft id of the sender; must be that of the connection's other end.
    pub(crate) from: u64,
    /// What is asked.
    pub(crate) body: Request,
}

/// A request (or an answer) decoded and encoded again; `None` = the bytes are none. For tests of the decoder.
#[must_use]
pub fn recode(bytes: &[u8]) -> Option<Vec<u8>> {
    let request = codec::decode::<Envelope>(bytes).and_then(|request| codec::encode(&request));
    let reply = || codec::decode::<Reply>(bytes).and_then(|reply| codec::encode(&reply));
    request.or_else(|_| reply()).ok()
}

/// What a peer asks.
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
        /// What the snapshot contains.
        meta: SnapshotMeta,
        /// The state.
        state: SnapshotBytes,
    },
    /// Leadership transfer.
    Transfer(Transfer),
    /// Propose this to the log, if the receiver is the Raft leader.
    Propose {
        /// The command.
        command: Command,
        /// How long to wait at least.
        deadline_ms: u64,
    },
    /// Up to which index must be applied to act with authority, if the receiver is the Raft leader?
    ReadIndex {
        /// How long to wait at least.
        deadline_ms: u64,
    },
    /// The same to answer clients: asked all the time, so it waits for the next heartbeats instead of causing some.
    ReadIndexSoon {
        /// How long to wait at least.
        deadline_ms: u64,
    },
    /// Take these out of the group, if the receiver is the Raft leader and the membership in use is still the one at that index.
    Remove {
        /// Voters and learners.
        nodes: BTreeSet<NodeId>,
        /// Index of the membership that this was decided on.
        config_index: u64,
        /// How long to wait at least.
        deadline_ms: u64,
    },
    /// Which of these has the receiver heard a moment ago?
    Hears(BTreeSet<NodeId>),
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
    /// The receiver does not answer such a request (now); it did nothing.
    Refused(String),
    /// To [`Request::Remove`]: they are out, or why that is not so, or not known.
    Removed(Result<(), String>),
    /// To [`Request::Hears`].
    Hears(BTreeSet<NodeId>),
}

/// What became of a proposal at one node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Proposed {
    /// Committed and applied there.
    Applied {
        /// Index of the entry.
        index: u64,
        /// What `apply` said.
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
