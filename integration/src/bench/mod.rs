//! Measurements: failovers split into their parts, and address queries.

pub mod conditions;
pub mod failover;
pub mod queries;
pub mod scale;
pub mod stats;
