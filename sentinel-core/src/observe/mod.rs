//! The first stage: what this sentinel learns about servers, the network and its own process. None of it is in the Raft log.

pub mod delegation;
pub mod infrastructure;
pub mod monitor;
pub mod odown;
pub mod overload;
pub mod preflight;
pub mod repair_delay;
