//! Tests the store with real files and several Raft nodes.
#![allow(
    unreachable_pub,
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod chaos;
mod cluster;
mod common;
mod damage;
mod generations;
mod identity;
mod latency;
mod released;
