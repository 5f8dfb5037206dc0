//! Benchmarks failover times, outages, queries, idle cost and scaling against Redis Sentinel.

pub mod budgets;
pub mod conditions;
pub mod failover;
pub mod haproxy;
pub mod idle;
pub mod outage;
pub mod queries;
pub mod scale;
pub mod stats;
pub mod surface;
