//! The one test of the store that starts processes. A new process briefly shares the file locks of all its parent's threads, so
//! other tests in the same binary would find their directories in use.
#![allow(
    unreachable_pub,
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

#[expect(dead_code, reason = "shared with the other tests of the store")]
#[path = "../store/common.rs"]
mod common;
mod crash;
