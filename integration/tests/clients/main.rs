//! End-to-end tests of client libraries, access control, misbehaving clients and running as a service.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod bad_input;
mod libraries;
mod outside;
mod replay_switch;
mod rules;
mod service;
mod users;
