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

pub mod deadlines;
pub mod engine;
pub mod reconcile;
#[cfg(test)]
mod fixture;
pub mod membership;
pub mod operation;
pub mod proxy;
pub mod commit;
pub mod time;
pub mod model;
pub mod observe;
pub mod decide;
pub mod clients;
pub mod operators;
