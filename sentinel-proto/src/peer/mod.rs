//! Defines the messages that sentinels exchange after `SENTINEL PEER` has upgraded a connection.
//!
//! Every frame is a 4-byte big-endian length and one encoded [`PeerFrame`]. The encoding (bincode behind a
//! version byte) lives in `raft-store::codec`; Raft RPCs travel as opaque bytes so that only that
//! crate knows openraft.
//!
//! A large frame may be split into pieces, so that small frames such as heartbeats can pass between them. [`PIECE_BIT`] in the
//! length marks a piece, and [`LAST_PIECE_BIT`] the last one. At most one split frame is in flight in each direction.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::evidence::EvidenceClass;
use crate::types::{HostPort, MasterName, NodeId, PublicKey};

mod reachability;
mod statement;

pub use reachability::{Reachability, TargetStatus, Targets};
pub use statement::{
    ClusterStatement, FormerMembership, JoinAnswer, JoinRefusal, KnownCluster, LeaveReason, MasterStatement,
    Statement,
};

/// The peer protocol version of this build, sent in `SENTINEL PEER <version> ...`.
pub const PEER_VERSION: u32 = 2;

/// The feature level of this build, sent in each [`Statement`]. Builds with the same [`PEER_VERSION`] may differ in it.
/// A new kind of entry or frame needs a new version, and is used only once its readers support it.
pub const LOG_VERSION: u32 = 14;

/// The [`LOG_VERSION`] of the previous release. Older peers are refused, and an older log is raised to it before any proposal.
pub const OLDEST_LOG_VERSION: u32 = 13;

/// What to do about a peer that is older than the previous release.
pub const UPGRADE_REMEDY: &str =
    "upgrade through 0.6.0, or stop all sentinels and start them together with the new release";

/// Largest frame accepted, in bytes. Checked before anything is allocated.
pub const MAX_FRAME_BYTES: usize = 64 * 1024 * 1024;

/// Set in a frame's length to mark a piece of a larger frame.
pub const PIECE_BIT: u32 = 1 << 31;

/// Set in a piece's length to mark the last piece.
pub const LAST_PIECE_BIT: u32 = 1 << 30;

/// The sender's claimed identity, and a nonce.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerHello {
    /// The sender's public key. TLS or [`PeerBody::Proof`] shows that it has the private key.
    pub key: PublicKey,
    /// Random for each connection, so that a proof cannot be replayed.
    pub nonce: [u8; 32],
    /// `announce-ip`; `None` = use the address the connection comes from.
    pub announce_host: Option<String>,
    /// `announce-port`, else `port`: where the sender accepts clients and peers.
    pub announce_port: u16,
    /// The receiver's address as the sender sees it. A node learns its own address from this.
    pub dialed: Option<HostPort>,
    /// A random number chosen at process start. With an equal key, the same number means a connection to oneself, and a
    /// different one means a copied data directory.
    pub boot: u64,
}

/// One sentinel's view of a master's health. It is not in the log: it is sent on change, refreshed each second, and expires.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opinion {
    /// The master's name.
    pub master: MasterName,
    /// The address that was probed. The opinion is ignored unless this is the committed address.
    pub address: HostPort,
    /// Config epoch of that address: opinions of an earlier one are ignored.
    pub config_epoch: u64,
    /// The sender considers the master subjectively down.
    pub down: bool,
    /// The result of the last probe.
    pub class: EvidenceClass,
    /// How long `class` has been unchanged, in milliseconds.
    pub class_age_ms: u64,
    /// Consecutive refused probes (for `crash-down-after-milliseconds`).
    pub refused_count: u32,
    /// How long a valid reply has been overdue, in milliseconds; `None` if the master is replying.
    pub silent_ms: Option<u64>,
    /// How many replicas the sender can reach and could promote. This shows whether it could lead a failover.
    pub promotable_replicas: u32,
    /// What else bears on a failover.
    pub flags: OpinionFlags,
}

/// One byte on the wire, which release 0.6.0 reads as `delays_promotion`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u8", into = "u8")]
pub struct OpinionFlags {
    /// The sender would delay a promotion: replicas still receive from the master (`replica-witness`), or an unreachable server
    /// may have more data (`data-grace`).
    pub delays_promotion: bool,
    /// The recorded master had an AOF, and closed the sender's connection while it was still answering. Since log version 14.
    pub saw_clean_end: bool,
}

impl From<u8> for OpinionFlags {
    fn from(byte: u8) -> Self {
        Self {
            delays_promotion: byte & 1 != 0,
            saw_clean_end: byte & 2 != 0,
        }
    }
}

impl From<OpinionFlags> for u8 {
    fn from(flags: OpinionFlags) -> Self {
        Self::from(flags.delays_promotion) | Self::from(flags.saw_clean_end) << 1
    }
}

impl Opinion {
    /// Whether the master is up and no reply is overdue. A [`Digest`] is enough to refresh such an opinion.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        !self.down && self.silent_ms.is_none()
    }
}

/// A hash of each sentinel's opinions as the sender knows them, including its own. Sent every second.
pub type Digest = BTreeMap<NodeId, u64>;

/// Payload of a frame.
///
/// Each side sends `Login`, `Hello` and `Statement`, in that order, before anything else is accepted. Release 0.6.0 sends `Hello`,
/// `Proof` and `Statement`. `Raft` and `Opinions` are
/// accepted only from members of the same cluster, and are attributed to the member whose key was proved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerBody {
    /// Says who the sender is, and where.
    Hello(PeerHello),
    /// The signature (Ed25519, 64 bytes) of both hellos, on a link with release 0.6.0.
    Proof(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The sender's description of itself, its cluster and its masters. Third frame in both directions, and sent again on change.
    Statement(Box<Statement>),
    /// Liveness of the connection; echoed.
    Ping,
    /// Echo of a ping.
    Pong,
    /// Opinions that changed, or are repeated.
    Opinions(Vec<Opinion>),
    /// A request for `raft-store` (Raft RPC, forwarded proposal, authority check); opaque here.
    Raft(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The reply to `Raft`.
    RaftReply(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The reply to a request that the receiver rejected without acting on it.
    Refused(String),
    /// A request for admission, from a node that has not joined or has received no entry yet.
    Join {
        /// The cluster that the node wants to join.
        cluster_id: u64,
    },
    /// The answer to `Join`. Both are one-way messages, because another member may have answered in the meantime.
    JoinAnswer {
        /// The cluster that was asked.
        cluster_id: u64,
        /// The cluster's decision.
        answer: JoinAnswer,
    },
    /// Closes the connection with a reason that the other side logs.
    Goodbye(String),
    /// Asks another member which servers or sentinels it can reach.
    CheckReachability(Targets),
    /// The reply to `CheckReachability`.
    Reachability(Reachability),
    /// Refreshes unchanged opinions without repeating them.
    Digest(Digest),
    /// Sent with each ping.
    Disk(DiskReport),
    /// Supports or opposes an automatic recovery. Without a Raft leader, it is sent every second to the survivor with the newest log.
    RecoverySupport(Support),
    /// Merges diverged state after a cluster has split in two. A sentinel that has left one side sends its state to the other
    /// side's Raft leader.
    Merge(MergeMessage),
    /// Precedes `Hello` on an encrypted link. The dialler sends its own first.
    Login(Login),
    /// Asks a member for a piece of a copy that it has set aside. No copy exists before log version 14.
    ReadCopy {
        /// The master's name.
        master: MasterName,
        /// The copy's number.
        number: u64,
        /// The first byte.
        offset: u64,
    },
    /// The reply to `ReadCopy`.
    CopyPiece(#[serde(with = "serde_bytes")] Vec<u8>),
}

/// An HMAC-SHA256 that shows a password without revealing it. It is valid for one role on one TLS session.
pub type PasswordProof = [u8; 32];

/// Proves the secrets that the sender has. The acceptor answers only for those that the dialler has proved.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// `sentinel-user`.
    pub user: Option<String>,
    /// For `sentinel-pass` or `requirepass`.
    pub password: Option<PasswordProof>,
    /// For each `auth-pass`.
    pub masters: Vec<PasswordProof>,
}

/// A sentinel hands over the state of the cluster that it has left, before it joins the one that remains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MergeMessage {
    /// A batch of masters, which is sent again until it is acknowledged.
    Offer {
        /// The number of this part.
        part: u32,
        /// No part follows.
        is_last: bool,
        /// A replicated state, encoded as in a snapshot.
        #[serde(with = "serde_bytes")]
        state: Vec<u8>,
    },
    /// Acknowledges that the part with this number has been merged.
    Ack(u32),
}

/// A sentinel's answer to whether a surviving member of a cluster that has lost its majority may start a successor cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Support {
    /// The survivor's cluster.
    pub cluster_id: u64,
    /// The sender forbids the recovery.
    pub is_veto: bool,
}

/// The state of a sentinel's disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskReport {
    /// The time of the last `fsync` in microseconds, or of an unfinished one that has taken longer.
    pub fsync_us: u64,
    /// A write is long overdue.
    pub is_stalled: bool,
}

/// A frame: `id` pairs a request with its reply, 0 for one-way messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerFrame {
    /// Request number chosen by the requester; the reply repeats it.
    pub id: u64,
    /// Content.
    pub body: PeerBody,
}
