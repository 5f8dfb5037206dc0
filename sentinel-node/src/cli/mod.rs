//! Implements the command line: the daemon's Redis-style arguments, and the subcommands, most of which call the admin API.
//!
//! | Exit status | Meaning |
//! |---|---|
//! | 0 | Success, or healthy |
//! | 1 | Refused, or the sentinel is unreachable. Nothing was changed, unless the error says otherwise |
//! | 2 | Unfinished or unhealthy; the output gives the reason |
//! | 3 | Done with warnings |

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
mod hosts;
mod http;
mod members;
mod members_page;
mod options;
mod output;
mod progress;
mod recovery;
mod reference;
mod render;
mod replicas;
mod rollback;
mod servers;
mod set_aside;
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
pub use output::failed;
pub use reference::markdown;
