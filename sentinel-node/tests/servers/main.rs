//! The RESP and admin servers and the command line, without Redis.
#![allow(unreachable_pub, clippy::unwrap_used, clippy::expect_used)]

mod acl;
mod admin_api;
mod cli;
mod resp_manners;
mod resp_server;
mod server_support;
