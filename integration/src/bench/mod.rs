//! Measurements: failovers split into their parts, and address queries.

pub mod budgets;
pub mod conditions;
pub mod failover;
pub mod idle;
pub mod outage;
pub mod queries;
pub mod scale;
pub mod stats;
