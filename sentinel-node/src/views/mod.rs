//! What clients, the admin API and the scripts read: immutable snapshots, each with one writer, and until when they count.
//!
//! A read asks no actor and waits for nothing. Nothing is decided here, and no decision rests on it: what a core has to know comes to
//! it as an input.

pub(crate) mod counters;
pub mod freshness;
pub mod holds;
pub(crate) mod instances;
pub mod replicas;
mod sentinels;
pub mod tuning;
pub mod view;
