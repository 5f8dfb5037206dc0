//! Every decision of Sentinel on Raft, as pure functions and clock-free state machines.
//!
//! ```text
//! observe (monitor) -> decide (this crate) -> commit (raft-store) -> reconcile (this crate's effects)
//! ```
//!
//! No clock, no IO, no async, no randomness: time and every choice come in as arguments.
#![forbid(unsafe_code)]
#![deny(missing_docs)]
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used))]

pub mod acl;
pub mod boot;
pub mod credentials;
pub mod data;
pub mod deadlines;
pub mod drain;
pub mod durability;
pub mod engine;
pub mod events;
pub mod failover;
mod few;
pub mod fitness;
#[cfg(test)]
mod fixture;
pub mod groups;
pub mod history;
pub mod infrastructure;
pub mod instance;
pub mod membership;
pub mod monitor;
pub mod names;
pub mod odown;
pub mod operation;
pub mod overload;
pub mod preflight;
pub mod proxy;
pub mod quorum;
pub mod replicated;
pub mod requests;
pub mod route;
pub mod scripts;
pub mod settle;
pub mod stale;
pub mod standstill;
pub mod switching;
pub mod time;
pub mod watching;
