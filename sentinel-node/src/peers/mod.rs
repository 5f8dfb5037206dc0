//! Maintains authenticated connections to the other sentinels, and tracks their liveness. It makes no membership decisions.
//!
//! ```text
//!   dial (one task per address) --\                                /--> RaftService::serve (keys on the allowlist)
//!                                  >-- handshake --> link (each) --> PeerPorts (statements, joins, opinions, liveness)
//!   accept (client port) ---------/        |
//!                                          v
//!                     registry (one task): connections, routes by key, PeerView snapshots
//! ```
//!
//! A *statement* is a sentinel's description of its identity, cluster and masters. An *opinion* says whether it sees a master
//! as down.
//!
//! * A connection starts as RESP on the client port, with `SENTINEL PEER`. After `+TLS` it is encrypted (`tunnel`), and carries
//!   frames: first the `login`, the hello and the statement (`handshake`). With release 0.6.0, the reply is `+OK` and nothing is encrypted.
//! * Each peer is reported together with whether it has proved this node's secret. Its source address never identifies it.
//! * Raft requests and opinions are accepted only from keys on the [`Allowlist`], under the Raft ID listed there, and only while
//!   the peer claims to be in the same cluster.
//! * Connections are symmetric. Requests prefer the outgoing one and fall back to an incoming one, so a restarted node is
//!   reachable as soon as it connects.
//! * Large frames are split, with small ones sent in between, so that heartbeats never wait behind bulk data.
//! * Every queue is bounded, and a frame's length is checked before memory is reserved. Bad input closes only its own connection.
//!
//! [`sentinel_core::membership::liveness`] decides when a sentinel is subjectively down.

mod accept;
mod allowlist;
mod copies;
mod dial;
mod eviction;
mod frame;
mod handshake;
mod handshake_limit;
mod keys;
mod link;
mod login;
mod own_address;
mod ports;
mod rate_limit;
mod reachability;
mod registry;
mod service;
mod settings;
mod transport;
mod tunnel;
mod warnings;

pub use accept::PeerAcceptor;
pub use allowlist::{Allowlist, AllowlistEntry};
pub use copies::CopyReader;
pub use frame::{FrameDecoder, FrameError};
pub use keys::{KeyError, KeyPair, verify};
pub use own_address::{OwnAddress, own_address, own_address_change};
pub use ports::{DialResult, PeerConnected, PeerPorts, RaftService};
pub use reachability::ReachabilityPort;
pub use service::Peers;
pub use settings::{PeerSecret, PeerSettings, PeerTiming};
pub use transport::PeerTransport;

#[cfg(test)]
mod tests;
