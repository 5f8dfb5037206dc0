//! Runs both simulators for a sample of each kind of history, and checks that they detect every mutation. `make sim` runs the
//! long searches, and checks their coverage.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod data;
mod membership;
