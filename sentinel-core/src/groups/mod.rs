//! The uncommitted state of the monitored groups: observations and opinions.
//!
//! [`crate::quorum`] judges this state, [`crate::failover`] acts on it, and [`crate::engine`] decides when.

pub(crate) mod agenda;
pub(crate) mod attention;
pub(crate) mod away;
pub(crate) mod choice;
mod chronicle;
mod core;
pub(crate) mod digests;
pub(crate) mod gathered;
mod hold;
pub(crate) mod proposing;
pub(crate) mod tilt;
mod types;

pub use self::core::GroupsCore;
pub use chronicle::Chronicle;
pub(crate) use hold::HeldClock;
pub use hold::Hold;
pub use proposing::Proposer;
pub use tilt::TiltTimes;
pub use types::{Executing, GroupSoft, GroupsEffect, GroupsInput, Reconf, Times};
