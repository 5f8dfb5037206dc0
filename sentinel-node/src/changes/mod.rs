//! What clients, operators and the file want to have changed, on its way into the log.
//!
//! ```text
//! RESP, admin API, CLI --Write--> Proposals --Command--> Raft --applied--> shown in `read`, then answered
//! lines of the file --seeding-----------'
//! ```

pub mod control;
pub mod credentials;
pub mod majority;
pub mod proposals;
pub mod reset;
pub mod rewriter;
pub mod rewriting;
pub mod seeding;
pub mod sync;
pub mod withheld;
