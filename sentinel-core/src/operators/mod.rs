//! Serves operators: explains the state of a master, and turns their requests into log entries.

mod advice;
pub mod drain;
pub mod requests;
pub mod safeguards;
mod server_notes;
mod why;

pub use advice::{loss_text, refusal_text};
pub use server_notes::ServerNote;
pub use why::{Explanation, Forecast, Obstacle, Stage};
