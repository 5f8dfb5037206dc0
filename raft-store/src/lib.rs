//! The replicated log of Sentinel on Raft: openraft over redb.
//!
//! ```text
//!   node ── propose / serve / confirm_authority ──> RaftHandle ──> openraft ──> log.redb (fsync, then callback)
//!   node <── Applied (bounded, in log order) ────── state machine <── committed entries
//!   node <── Transport::call ─────────────────────── network
//! ```
//!
//! A node that has not joined a cluster does not run openraft, and only stores its settings. A node's Raft ID and log form a
//! *generation*. Bootstrapping, joining and leaving replace the handle's engine at run time: see [`generation`] and [`exchange`].
//!
//! * This is the only crate that names openraft, and none of its types appears in the public API.
//! * Nothing is acknowledged before it is durable on a majority. After a storage error, a node does not vote until its disk works.
//! * The state machine is `sentinel_core::commit::apply` and nothing else.
//!
//! References: Raft sections 5 and 6 (log, elections), Ongaro's thesis 6.4 (ReadIndex, lease), 9.6 (Pre-Vote).
#![forbid(unsafe_code)]
#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::expect_used,
        reason = "a test fails by panicking"
    )
)]

mod clock;
pub mod codec;
mod committed;
mod deadlines;
mod disk;
mod election;
mod engine;
pub mod error;
pub mod exchange;
pub mod facts;
mod fingerprint;
pub mod generation;
pub mod handle;
pub mod identity;
pub mod layout;
mod legacy;
mod log;
mod machine;
pub mod members;
mod mirror;
mod network;
mod observe;
mod offline;
pub mod outlet;
mod propose;
mod reserve;
mod restart;
mod rpc;
mod sealed;
mod serve;
pub mod settings;
mod snapshot;
pub mod status;
mod tail;
pub mod transport;
mod types;
mod unjoined;
mod wire;
mod writer;

pub use error::{ExchangeError, OpenError};
pub use exchange::LogContents;
pub use facts::LocalFacts;
pub use generation::Generation;
pub use handle::{Authority, Proposal, RaftHandle};
pub use identity::{DataDir, DirOptions};
pub use members::ChangeError;
pub use offline::read_state;
pub use outlet::Applied;
pub use rpc::recode as recode_rpc;
pub use settings::RaftSettings;
pub use status::{Config, RaftRole, RaftStatus};
pub use transport::{Transport, TransportError};
