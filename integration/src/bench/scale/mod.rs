//! Benchmarks deployments with many masters, using simulated servers: the cost of monitoring, and the speed of mass failovers.

mod fleet;
mod hogs;
mod modelled_sentinel;
mod models;
mod query_latency;
mod run;
mod sentinels;
mod serve;

pub use hogs::{CpuContention, fail_over_under_load};
pub use run::{Deaths, Figures, IdleCost, Plan, measure};
pub use serve::serve_if_asked;
pub(super) use {
    models::SimulatedServers,
    run::kill_masters,
    sentinels::{SentinelConfig, Sentinels, name},
};
