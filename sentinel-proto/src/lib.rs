//! The shared types and wire formats of Sentinel on Raft: RESP, commands, replies, events and peer messages.
//!
//! This crate has no IO, clocks or async code. It defines the formats on which sentinels and their clients must agree.
//! The word `slave` is confined to this crate, where the protocol requires it.
#![forbid(unsafe_code)]
#![deny(unreachable_pub, clippy::unwrap_used, clippy::arithmetic_side_effects)]
#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::arithmetic_side_effects,
        reason = "a test fails by panicking"
    )
)]

#[cfg(not(target_os = "linux"))]
compile_error!("Sentinel on Raft builds only on Linux, whose boot clock and file metadata it relies on.");

pub mod command;
pub mod conf;
pub mod event;
pub mod evidence;
pub mod glob;
pub mod hello;
pub mod info;
pub mod info_delta;
pub mod literal;
pub mod peer;
pub mod reply;
pub mod resp;
pub mod role;
pub mod tail;
pub mod types;

pub use event::{Event, EventName, InstanceRef, Level};
pub use evidence::EvidenceClass;
/// A string that is cheap to clone, used for the IDs and paths that servers report.
pub use smol_str::SmolStr;
pub use types::{HostPort, KeyHash, MasterName, NodeId, PublicKey, SentinelId, WallTime};
