//! Commits the changes that clients, operators and the configuration file request, and writes changes back to the file.
//!
//! ```text
//! RESP, admin API, CLI --Write--> Proposals --Command--> Raft --applied--> visible in `views`, then answered
//! configuration file --seeding----------------------------^
//! ```
//!
//! Seeding is the import of the file's per-master lines into the log at startup.

pub mod control;
pub mod credentials;
pub mod file_records;
pub mod logins;
pub mod majority;
pub mod master_surveys;
pub mod proposals;
pub mod reset;
pub mod rewriter;
pub mod rewriting;
pub mod seeding;
mod submitting;
pub mod sweeps;
pub mod sync;
pub mod unfencing;
pub mod withheld;
