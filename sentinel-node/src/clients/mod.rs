//! The RESP server: what redis-cli and every client library talk to.
//!
//! ```text
//! listen -> accept loop -> connection task --words--> dispatch (pure) --+-> Frame
//!                             |      ^                                  +-> control operation (async)
//!                             |      +-- Delivery <- pubsub hub         +-> connection's own business
//!                             +-- SENTINEL PEER: the stream goes to the PeerAcceptor
//! ```
//!
//! - All of it runs on one thread ([`ClientThread`]); what waits for the disk or the network beyond the client is a task
//!   elsewhere.
//! - Requests of one connection are answered in order; a batch of pipelined requests is answered with one write.
//! - Reads never wait: they are answered from [`NodeView`](crate::views::view::NodeView) in the connection's task.
//! - Memory: an idle connection holds no buffer; a connection that does not read its replies is not read from;
//!   a subscriber that does not read is closed (bounded queue in the hub).
//! - Nothing that a client sends can end the process: protocol errors end the connection.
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
mod pause;
mod pool;
mod rates;
mod sentinel;
mod session;
mod sockets;
#[cfg(test)]
mod tests;
mod thread;

pub use context::{Context, Counters, NoPeers, Settings};
pub(crate) use listen::check_listeners;
pub use listen::{Bound, serve};
pub use open_files::{OpenFiles, raise_open_files};
pub use thread::ClientThread;
