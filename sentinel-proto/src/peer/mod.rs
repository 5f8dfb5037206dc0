//! What sentinels say to each other after `SENTINEL PEER` upgraded a connection.
//!
//! Every frame is a 4-byte big-endian length and one encoded [`PeerFrame`]. The encoding (bincode behind a
//! version byte) lives in `raft-store::codec`; Raft RPCs travel as opaque bytes so that only that
//! crate knows openraft.
//!
//! A large frame may be cut into pieces, so that small ones (heartbeats) pass between them: [`PIECE_BIT`] in the
//! length marks a piece, [`LAST_PIECE_BIT`] the last one. At most one cut frame is under way in each direction.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::evidence::EvidenceClass;
use crate::types::{HostPort, MasterName, NodeId, PublicKey};

mod reachability;
mod statement;

pub use reachability::{REACHABILITY_SINCE, Reachability, Seen, Targets};
pub use statement::{
    ClusterStatement, JoinAnswer, JoinRefusal, KnownCluster, Left, LeftBecause, MasterStatement, Statement,
};

/// Version spoken by this build; carried in `SENTINEL PEER <version> ...`.
pub const PEER_VERSION: u32 = 2;

/// What this build understands of the log, said in each [`Statement`]. Builds that speak the same [`PEER_VERSION`] may differ in it:
/// what came with a version is used once all members understand it.
///
/// | Version | Came with it |
/// |---|---|
/// | 2 | the first builds |
/// | 3 | signed changes and the audit; a state may have parts that its reader does not know |
/// | 4 | [`PeerBody::CheckReachability`]; the log is as before |
/// | 5 | [`PeerBody::Digest`]; the log is as before |
/// | 6 | the positions of many groups in one entry |
/// | 7 | protected servers; Raft requests that name their receiver |
/// | 8 | `durability sync` |
/// | 9 | servers are parked at [`HostPort::nowhere`]; sentinels report their disks |
/// | 10 | automatic recovery |
/// | 11 | strays in the ledger of `durability sync` |
/// | 12 | `Reset` keeps the replicas; marks of `drain`; merging the state of another cluster |
pub const LOG_VERSION: u32 = 12;

/// The first [`LOG_VERSION`] whose `Reset` entry forgets no replica.
pub const RESET_KEEPS_SINCE: u32 = 12;

/// The first [`LOG_VERSION`] in which `drain` marks its server.
pub const DRAIN_MARKS_SINCE: u32 = 12;

/// The first [`LOG_VERSION`] with [`PeerBody::Merge`], and with the entries that it leads to.
pub const MERGE_SINCE: u32 = 12;

/// The first [`LOG_VERSION`] whose ledger remembers strays.
pub const STRAYS_SINCE: u32 = 11;

/// The first [`LOG_VERSION`] with automatic recovery and [`PeerBody::Back`].
pub const RECOVERY_SINCE: u32 = 10;

/// The first [`LOG_VERSION`] that recognises a replica of [`HostPort::nowhere`] as parked.
pub const NOWHERE_SINCE: u32 = 9;

/// A peer of an earlier [`LOG_VERSION`] cannot read a [`DiskReport`], and would close the connection.
pub const DISK_REPORT_SINCE: u32 = 9;

/// The first [`LOG_VERSION`] with the `durability` option.
pub const DURABILITY_SINCE: u32 = 8;

/// The first [`LOG_VERSION`] that can protect a server.
pub const PROTECTION_SINCE: u32 = 7;

/// The first [`LOG_VERSION`] whose Raft requests name their receiver.
pub const RECEIVER_SINCE: u32 = 7;

/// The [`LOG_VERSION`] with which an entry for the positions of many groups came.
pub const POSITIONS_SINCE: u32 = 6;

/// Who says an earlier [`LOG_VERSION`] cannot read a [`Digest`], and would close the connection.
pub const DIGEST_SINCE: u32 = 5;

/// The [`LOG_VERSION`] with which signed changes came.
pub const SIGNATURES_SINCE: u32 = 3;

/// Largest frame accepted, in bytes. Checked before anything is allocated.
pub const MAX_FRAME_BYTES: usize = 64 * 1024 * 1024;

/// In the length of a frame: this is a piece of a large frame.
pub const PIECE_BIT: u32 = 1 << 31;

/// In the length of a piece: the large frame is complete with it.
pub const LAST_PIECE_BIT: u32 = 1 << 30;

/// First frame in each direction: who claims to be there, and a number that it never used before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerHello {
    /// The speaker's key, to be proved by [`PeerBody::Proof`].
    pub key: PublicKey,
    /// Random, new for each connection: a recorded proof is worth nothing.
    pub nonce: [u8; 32],
    /// `announce-ip`; `None` = use the address the connection comes from.
    pub announce_host: Option<String>,
    /// `announce-port`, else `port`: where the speaker accepts clients and peers.
    pub announce_port: u16,
    /// The address under which the speaker reached (or was reached by) the listener: tells a node its own address.
    pub dialed: Option<HostPort>,
    /// Random number of this run of the process: tells a connection to ourselves (same key, same boot) from a copied data
    /// directory (same key, other boot).
    pub boot: u64,
}

/// One node's opinion of one group's master. Soft state: pushed on change, refreshed each second, expires.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opinion {
    /// Group.
    pub master: MasterName,
    /// The address judged; an opinion about another address than the committed one is ignored.
    pub address: HostPort,
    /// Config epoch of that address: opinions of an earlier one are ignored.
    pub config_epoch: u64,
    /// Subjectively down here.
    pub down: bool,
    /// Last evidence.
    pub class: EvidenceClass,
    /// Milliseconds since this class was first seen in a row.
    pub class_age_ms: u64,
    /// Consecutive refused probes (for `crash-down-after-milliseconds`).
    pub refused_count: u32,
    /// Milliseconds since the last acceptable reply; `None` = never in this role.
    pub silent_ms: Option<u64>,
    /// Replicas of the group that the speaker reaches and could promote: who could execute a failover.
    pub promotable_replicas: u32,
    /// The speaker reaches one that it holds, for the sake of what may come back (`data-grace`).
    pub holds_candidate: bool,
}

impl Opinion {
    /// The speaker waits for no answer, and wants nothing done: a [`Digest`] keeps this from expiring.
    #[must_use]
    pub fn is_calm(&self) -> bool {
        !self.down && self.silent_ms.is_none()
    }
}

/// For each sentinel, the speaker included, a hash of all its opinions as the speaker has them. Sent each second.
pub type Digest = BTreeMap<NodeId, u64>;

/// Payload of a frame.
///
/// Order on a connection: both say `Hello`, both answer with `Proof`, both say their `Statement`; nothing else is accepted
/// before. `Raft` and `Opinions` are taken from members of the own group only, in the name of the member whose key was proved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerBody {
    /// First frame in both directions.
    Hello(PeerHello),
    /// Second frame in both directions: the signature (Ed25519, 64 bytes) of both hellos.
    Proof(#[serde(with = "as_bytes")] Vec<u8>),
    /// Third frame in both directions, and again when anything in it changed.
    Statement(Box<Statement>),
    /// Liveness of the connection; echoed.
    Ping,
    /// Echo of a ping.
    Pong,
    /// Opinions that changed, or are repeated.
    Opinions(Vec<Opinion>),
    /// A request for `raft-store` (Raft RPC, forwarded proposal, authority check); opaque here.
    Raft(#[serde(with = "as_bytes")] Vec<u8>),
    /// The answer to it.
    RaftReply(#[serde(with = "as_bytes")] Vec<u8>),
    /// The answer to any request that is not served (yet): nothing was done.
    Refused(String),
    /// A lone node, or one that has joined and got no entry yet, asks to be let into this group.
    Join {
        /// The group it asks.
        cluster_id: u64,
    },
    /// The answer. One-way, too: the asker may have been told meanwhile by somebody else.
    JoinAnswer {
        /// The group that was asked.
        cluster_id: u64,
        /// What it says.
        answer: JoinAnswer,
    },
    /// Closes the connection with a reason that the other side logs.
    Goodbye(String),
    /// A member asks what the other one sees.
    CheckReachability(Targets),
    /// The answer.
    Reachability(Reachability),
    /// In place of opinions that have not changed.
    Digest(Digest),
    /// Sent with each ping.
    Disk(DiskReport),
    /// Sent every second, while there is no Raft leader, to the survivor with the newest log.
    Back(Support),
    /// Between a Raft leader and a sentinel that has left another branch of its cluster.
    Merge(MergeMessage),
}

/// A sentinel hands over the state of the cluster that it has left, before it joins the one that remains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MergeMessage {
    /// Some of its masters. It is repeated until it is taken.
    Offer {
        /// The number of this part.
        part: u32,
        /// No part follows.
        is_last: bool,
        /// A replicated state, encoded as in a snapshot.
        #[serde(with = "as_bytes")]
        state: Vec<u8>,
    },
    /// The part with this number is merged.
    Taken(u32),
}

/// A sentinel's answer to whether a survivor may start a successor cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Support {
    /// The survivor's cluster.
    pub cluster_id: u64,
    /// The sender forbids it.
    pub objects: bool,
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

/// Bytes as one piece instead of element by element: a snapshot has megabytes of them.
mod as_bytes {
    use std::fmt;

    use serde::de::{Deserializer, Error, Visitor};
    use serde::ser::Serializer;

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        deserializer.deserialize_byte_buf(Bytes)
    }

    struct Bytes;

    impl Visitor<'_> for Bytes {
        type Value = Vec<u8>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("bytes")
        }

        fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
            Ok(bytes.to_vec())
        }

        fn visit_byte_buf<E: Error>(self, bytes: Vec<u8>) -> Result<Vec<u8>, E> {
            Ok(bytes)
        }
    }
}
