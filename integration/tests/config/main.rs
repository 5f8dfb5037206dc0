//! End-to-end tests of configuration files, addresses, scripts, logging and the data directory.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod credentials;
mod edits;
mod errors;
mod every_directive;
mod hostnames;
mod ipv6;
mod located;
mod log_and_title;
mod migration;
mod rewrite_config;
mod scripts;
mod stale_file;
mod stock_file;
mod storage_errors;
