//! Connections to the other sentinels: one port, one protocol, proved keys, statements, liveness. Nothing is decided here
//! about who belongs to whom.
//!
//! ```text
//!   dial (one task per address) --\                                /--> RaftService::serve (Raft, from keys on the roll)
//!                                  >-- handshake --> link (each) --> PeerPorts (statements, joins, opinions, liveness)
//!   door -- accept (client port) -/        |
//!                                          v
//!                     roster (one task): who is connected, routes by key, PeerView snapshots
//! ```
//!
//! * A connection starts as RESP on the client port (`SENTINEL PEER <version> <gid> [<user>] [<password>]`), is answered `+OK`,
//!   and carries frames from there on: hello, proof of the key, statement (`handshake`), then everything else.
//! * Who presented the group's secret is told upwards, and so is who did not where none is asked for. Where a connection comes
//!   from says nothing about who is there.
//! * Raft requests and opinions are taken from the keys on the [`Allowlist`] that is given to this layer, in the name of the node
//!   that it gives, and only while the other side says that it is of the same group.
//! * Connections are symmetric: requests go over the one we dialed, and over an accepted one while there is none, so
//!   that a restarted node is reached as soon as it reaches us.
//! * Heartbeats never wait behind bulk: large frames are cut into pieces with small ones in between.
//! * Every queue is bounded, a frame's length is checked before anything is reserved for it, and what a peer sends can
//!   close its own connection and nothing else.
//!
//! Pure and tested on their own: `roll`, `crowd`, `complaints`, `allowance`, `own_address`, and
//! [`sentinel_core::membership::liveness`] (s_down of sentinels).

mod accept;
mod allowlist;
mod dial;
mod eviction;
mod frame;
mod handshake;
mod handshake_limit;
mod keys;
mod link;
mod own_address;
mod ports;
mod rate_limit;
mod reachability;
mod registry;
mod service;
mod settings;
mod transport;
mod warnings;

pub use accept::PeerAcceptor;
pub use allowlist::{Allowlist, AllowlistEntry};
pub(crate) use dial::{refusal, upgrade_request};
pub use frame::{FrameDecoder, FrameError};
pub use keys::{KeyError, KeyPair, verify};
pub use own_address::{OwnAddress, own_address, own_address_change};
pub use ports::{LineIs, PeerConnected, PeerPorts, RaftService};
pub use reachability::ReachabilityPort;
pub use service::Peers;
pub use settings::{PeerSecret, PeerSettings, PeerTiming};
pub use transport::PeerTransport;

#[cfg(test)]
mod tests;
