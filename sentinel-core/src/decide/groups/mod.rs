//! The uncommitted state of the monitored groups: observations and opinions.
//!
//! [`crate::decide::quorum`] judges this state, [`crate::reconcile`] acts on it, and [`crate::engine`] decides when.

pub(crate) mod schedule;
pub(crate) mod probe_level;
pub(crate) mod unreachable;
pub(crate) mod candidates;
mod timeline;
mod core;
pub(crate) mod digests;
pub(crate) mod position_batch;
mod delay;
pub(crate) mod proposal;
pub(crate) mod tilt;
mod backoff;
mod observations;
mod odown_state;
mod published;
mod types;

pub use self::core::GroupsCore;
pub use timeline::Chronicle;
pub(crate) use delay::HeldClock;
pub use delay::Hold;
pub use proposal::Proposer;
pub use tilt::TiltTimes;
pub use observations::GroupSoft;
pub use types::{Executing, GroupsEffect, GroupsInput, Reconf, Times};
