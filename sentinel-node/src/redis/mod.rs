//! Connections to Redis servers: connect, authenticate, probe, command. No decisions.
//!
//! Each instance has a connection for its [`probe::Probe`], which its monitor polls, and where something is done to it another
//! one for commands, with a task from then on until the [`link::LinkHandle`] is dropped; all on the thread of the actors. The
//! probe connection also brings the hellos of other sentinels, where the server can (RESP3); where none of a group's servers can, one more
//! connection does ([`hello_link::HelloLink`]).

mod channel;
mod command;
mod connect;
#[cfg(test)]
mod fake;
pub mod hello;
pub mod hello_link;
pub mod host_limit;
pub mod info_text;
pub mod link;
mod local_errors;
mod operate;
pub(crate) mod pipeline;
pub mod probe;
mod recheck;
mod reply;
pub(crate) mod survey;
mod transaction;
mod warnings;
