//! The uncommitted state of the monitored groups: observations, opinions, and work in progress.
//!
//! [`crate::quorum`] and [`crate::failover`] act on this state, and [`crate::engine`] decides when.

pub(crate) mod agenda;
pub(crate) mod attention;
pub(crate) mod away;
pub(crate) mod choice;
mod chronicle;
mod core;
pub(crate) mod digests;
pub(crate) mod execution;
pub(crate) mod gathered;
mod hold;
pub(crate) mod proposing;
pub(crate) mod tilt;
mod types;

pub use self::core::GroupsCore;
pub use chronicle::Chronicle;
pub use execution::Reconf;
pub(crate) use hold::HeldClock;
pub use hold::Hold;
pub use proposing::Proposer;
pub use tilt::TiltTimes;
pub use types::{Executing, GroupSoft, GroupsEffect, GroupsInput, Times};
