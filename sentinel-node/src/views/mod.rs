//! Holds the immutable snapshots that clients, the admin API and scripts read, and tracks whether they are up to date.
//!
//! Each snapshot has one writer, and reading it never waits for an actor. The cores do not read the snapshots: they receive
//! everything that they need as inputs.

pub(crate) mod counters;
pub mod freshness;
pub mod holds;
pub(crate) mod instances;
pub mod replicas;
mod sentinels;
pub mod tuning;
pub mod view;
