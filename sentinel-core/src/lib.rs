//! This crate makes every decision of Sentinel on Raft, in pure functions and state machines.
//!
//! ```text
//! observe (probe servers) -> decide (propose entries) -> commit (apply the Raft log) -> reconcile (send commands to Redis)
//! ```
//!
//! It uses no clock, IO, async or randomness. The caller passes in the time and the inputs, and runs the returned effects.
#![forbid(unsafe_code)]
#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::expect_used,
        reason = "a test fails by panicking"
    )
)]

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
