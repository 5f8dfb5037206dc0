//! Implements the RESP server, which redis-cli and the client libraries connect to.
//!
//! ```text
//! listen -> accept loop -> connection task --words--> dispatch (pure) --+-> Frame
//!                             |      ^                                  +-> control operation (async)
//!                             |      +-- Delivery <- pubsub hub         +-> subscribe, close, ...
//!                             +-- SENTINEL PEER: the stream goes to the PeerAcceptor
//! ```
//!
//! - Everything runs on one thread ([`ClientThread`]). Disk IO, and network IO other than with the client, runs in tasks
//!   elsewhere.
//! - Requests of one connection are answered in order; a batch of pipelined requests is answered with one write.
//! - Reads do not wait for an actor: the connection's task answers them from [`NodeView`](crate::views::view::NodeView).
//! - Memory: an idle connection holds no buffer; a connection that does not read its replies is not read from;
//!   a subscriber that does not read is closed (bounded queue in the hub).
//! - Malformed input cannot end the process: a protocol error closes only its connection.
//!
//! References: networking.c `processInputBuffer`, `clientAcceptHandler`; sentinel.c `sentinelCommand`.

mod acl;
mod address_wait;
mod audit;
mod connection;
mod context;
mod deferred;
mod dispatch;
mod downtime;
pub(crate) mod info;
mod listen;
mod members;
mod open_files;
mod outside;
mod pause;
mod pool;
mod rates;
mod sentinel;
mod session;
mod sockets;
#[cfg(test)]
mod tests;
mod thread;

pub use context::{Context, Counters, Settings};
pub(crate) use listen::check_listeners;
pub use listen::{ClientListeners, serve};
pub use open_files::{OpenFiles, raise_open_files};
pub use thread::ClientThread;
