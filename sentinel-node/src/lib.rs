//! The sentinel process: configuration, actors, connections to Redis, the RESP server, the admin server and the CLI.
//!
//! ```text
//! thread "main"    raft, peers, membership
//! thread "admin"   the admin server
//! thread "clients" all client connections
//! thread "actors"  one actix System: monitors, quorum, peers, gateway, supervisor
//! ```
//!
//! Client reads never go through an actor: they read [`views::view::NodeView`].
#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::expect_used,
        reason = "a test fails by panicking"
    )
)]

pub mod acl;
pub mod actors;
pub mod admin;
pub mod changes;
pub mod cli;
pub mod client_table;
pub mod clients;
pub mod clock;
pub mod config;
mod deadlines;
pub mod dns;
mod file_changes;
pub mod log;
pub mod membership;
pub mod net;
mod operations;
pub mod peers;
pub mod proxy;
pub mod pubsub;
pub mod redis;
pub mod scripts;
pub mod service;
pub mod set_aside;
pub mod startup;
pub mod tls;
pub mod views;
