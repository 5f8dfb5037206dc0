//! Serves operators: explains the state of a master, and turns their requests into log entries.

mod advice;
pub mod drain;
pub mod requests;
mod server_notes;
pub mod trusted_aof;
mod verdict;
mod why;
pub mod write_fence;

pub use advice::{loss_text, refusal_text};
pub use server_notes::{SECOND_MASTER, SYNC_LOOP, ServerNote};
pub use verdict::{Severity, Verdict};
pub use why::{Explanation, Forecast, Obstacle, Stage};
