//! The second stage: turns observations into proposals for the Raft log.
//!
//! [`groups`] holds the observations, [`quorum`] decides when to fail over, and [`data`] decides which role changes are safe.

pub mod data;
pub mod groups;
pub mod quorum;
