//! Tests that passwords reach no stranger, no other user of the host, and no file or page that does not need them.
//!
//! With `SENTINEL_PROGRAM=target/releases/ffc65577`, they show the faults of release 0.6.0.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod files;
mod host;
mod logins;
mod password_files;
mod rollouts;
mod setup;
mod strangers;
