//! Connects to Redis servers, probes them and sends commands. This module makes no decisions.
//!
//! Each server has a [`probe::Probe`] connection, which its monitor polls. Its [`link::LinkHandle`] starts a task with a second
//! connection when commands have to be sent. Both run on the actors' thread. With RESP3, the probe connection also receives other
//! sentinels' hellos. If no server of a group allows that, a [`hello_link::HelloLink`] subscribes to them.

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
pub(crate) mod operate;
pub(crate) mod pipeline;
pub mod probe;
mod recheck;
pub(crate) mod replication;
mod reply;
pub(crate) mod survey;
mod transaction;
mod warnings;
