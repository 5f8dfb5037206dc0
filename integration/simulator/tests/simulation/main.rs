//! Runs both simulators for thousands of histories, and checks that they detect every mutation.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod data;
mod membership;
