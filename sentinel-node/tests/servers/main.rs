//! Tests the RESP server, the admin server and the command line. These tests do not need Redis.
#![allow(
    unreachable_pub,
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod acl;
mod admin_api;
mod cli;
mod resp_manners;
mod resp_server;
mod server_support;
