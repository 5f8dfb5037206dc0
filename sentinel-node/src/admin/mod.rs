//! HTTP and JSON on `admin-port`: what the node knows, for people, dashboards and scripts.
//!
//! | Path | Answer |
//! |---|---|
//! | `GET /v1/status` | node, Raft, sentinels, one line per master |
//! | `GET /v1/masters`, `/v1/masters/{name}` | masters; instances, opinions, plan and history of one |
//! | `GET /v1/raft`, `/v1/events?limit=&after=`, `/v1/events/stream` | the fields of SENTINEL RAFT STATUS; events (`events.rs`) |
//! | `GET /v1/why`, `/v1/masters/{name}/why` | what holds a failover back, what would happen if the master died now |
//! | `GET /v1/masters/{name}/sight` | each server as each sentinel sees it (`sight.rs`) |
//! | `GET /v1/check`, `/v1/masters/{name}/check` | what would spoil a failover (`check.rs`) |
//! | `GET /v1/audit?limit=&after=`, `/v1/masters/{name}/history` | who changed what (`audit.rs`) |
//! | `GET /v1/members` | the fields of SENTINEL RAFT MEMBERS |
//! | `POST /v1/masters/{name}/failover`, `.../accept-loss`, `.../reset`, `.../pause`, `.../resume` | changes: need a token (`access.rs`) |
//! | `POST /v1/apply?dry_run=` | masters and options as a text says (`apply.rs`) |
//! | `POST /v1/masters/{name}/rollback?before=&dry_run=` | its options as they were (`rollback.rs`) |
//! | `GET /v1/boot-role?server=`, `POST /v1/drain?server=` | one data server starts, or is to be stopped (`servers.rs`) |
//! | `POST /v1/downtime?server=&seconds=&reason=` | somebody works on a server (`servers.rs`) |
//! | `POST /v1/members/found`, `/v1/members/{myid}/remove?dry_run=` | the same |
//! | `GET /primary/{master}/{host:port}`, `/replica/...`, `/read-only/...`, `/health/...` | for load balancers (`roles.rs`) |
//! | `GET /`, `/console` | a page for people that shows all this (`console.rs`) |
//! | `GET /v1/openapi.json` | all of this for programs (`openapi.rs`) |
//! | `GET /healthz`, `/readyz`, `/metrics` | for probes and Prometheus |
//!
//! Reads come from the same snapshots as RESP replies. Errors are `{"error", "remedy"}`. Passwords never
//! appear: the replies are built from types that do not hold them.

mod access;
mod apply;
pub mod audit;
pub mod check;
mod console;
mod events;
mod failure;
mod health;
mod listen;
mod members;
mod metrics;
pub mod model;
mod openapi;
mod orders;
mod plan;
pub(crate) mod recovery;
mod roles;
mod rollback;
mod routes;
pub mod servers;
mod sight;
mod snapshot;
pub mod why;

pub use access::Access;
pub use check::Surveyor;
pub use listen::{bind, serve, serve_when_free};
pub use routes::Admin;
