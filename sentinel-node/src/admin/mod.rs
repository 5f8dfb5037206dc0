//! Serves the HTTP API, the metrics and the web console on `admin-port`.
//!
//! Each handler declares its route with `utoipa::path`. `routes.rs` builds the router and the OpenAPI document from those.
//!
//! Reads come from the same snapshots as RESP replies. Errors are `{"error", "remedy"}`. Passwords never
//! appear: the replies are built from types that do not hold them.

mod access;
mod apply;
pub mod audit;
pub mod check;
mod cluster;
mod console;
mod events;
mod failover;
mod failure;
mod health;
mod listen;
mod logins;
mod members;
mod metrics;
pub mod model;
mod openapi;
mod plan;
mod reachability;
pub(crate) mod recovery;
mod replicas;
mod report;
mod roles;
mod rollback;
mod routes;
pub mod servers;
pub mod set_aside;
mod snapshot;
mod status;
pub mod why;

pub use access::Access;
pub use check::Surveyor;
pub(crate) use listen::serve_routes;
pub use listen::{bind, serve, serve_when_free};
pub use openapi::document;
pub use routes::Admin;

/// Marks the answer to a read on a sentinel without a majority, so that the CLI can ask another one.
pub(crate) const NO_MAJORITY_HEADER: &str = "sentinel-no-majority";
