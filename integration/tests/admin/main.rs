//! End-to-end tests of the admin API, the CLI, the web console and the metrics.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod addresses;
mod alerts;
mod api_document;
mod audit;
mod check;
mod console;
mod daily_work;
mod declared;
mod downtime;
mod drain;
mod limits;
mod load_balancer;
mod manual;
mod many_masters;
mod pause;
mod printed;
mod procedures;
mod rpc;
mod sight;
mod switchover;
mod why;
mod why_held;
