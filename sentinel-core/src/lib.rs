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

pub mod clients;
pub mod commit;
pub mod deadlines;
pub mod decide;
pub mod engine;
#[cfg(test)]
mod fixture;
pub mod membership;
pub mod model;
pub mod observe;
pub mod operation;
pub mod operators;
pub mod proxy;
pub mod reconcile;
pub mod time;
