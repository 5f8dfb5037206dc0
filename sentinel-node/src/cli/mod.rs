//! The command line: the daemon's arguments as Redis reads them, and subcommands that ask a running sentinel.
//!
//! | Exit status | Means |
//! |---|---|
//! | 0 | done, or all is well |
//! | 1 | refused, or the sentinel cannot be asked: nothing was changed |
//! | 2 | not done yet, or not all is well: the output says what |
//! | 3 | done, with remarks |

mod apply;
mod args;
mod audit;
mod check;
mod check_config;
mod commands;
mod descriptions;
mod downtime;
mod events;
mod failover;
mod http;
mod members;
mod members_page;
mod options;
mod output;
mod per_master;
mod progress;
mod recovery;
mod reference;
mod render;
mod replicas;
mod rollback;
mod servers;
mod status;
mod switchover;
mod target;
mod timeline;
mod token;
mod top;
mod topology;
mod why;

pub use args::{Invocation, parse, version};
pub use commands::Cli;
pub use reference::markdown;
