//! What operators ask: explanations, and requests that become log entries.

pub mod drain;
pub mod requests;
mod advice;
mod server_notes;
mod why;

pub use advice::{loss_text, refusal_text};
pub use server_notes::Remark;
pub use why::{Explanation, Forecast, Obstacle, Stage};
