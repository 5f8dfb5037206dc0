//! The uncommitted state of the monitored groups: observations and opinions.
//!
//! [`crate::decide::quorum`] judges this state, [`crate::reconcile`] acts on it, and [`crate::engine`] decides when.

mod backoff;
pub(crate) mod candidates;
mod core;
mod delay;
pub(crate) mod digests;
mod observations;
mod odown_state;
pub(crate) mod position_batch;
pub(crate) mod probe_level;
pub(crate) mod proposal;
mod published;
pub(crate) mod schedule;
pub(crate) mod tilt;
mod timeline;
mod types;
pub(crate) mod unreachable;

pub use self::core::GroupsCore;
pub use delay::Delay;
pub(crate) use delay::GraceClock;
pub use observations::GroupObservations;
pub use proposal::Proposer;
pub use tilt::TiltTimes;
pub(crate) use timeline::Timeline;
pub use types::{CopyProgress, Executing, GroupsEffect, GroupsInput, Reconf, Times};
