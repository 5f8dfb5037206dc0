//! End-to-end tests of failure detection, and of automatic and planned failovers.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod auto_failover;
mod behaviour;
mod busy_master;
mod changed_options;
mod coordinated_failover;
mod cut_off;
mod cycle;
mod failover_command;
mod foreign_sentinel;
mod half_open;
mod hang;
mod hello_messages;
mod leader_and_master;
mod manual_failover;
mod many_masters;
mod minority;
mod most_complete_replica;
mod no_good_replica;
mod other_servers;
mod overload;
mod restart;
mod short_down_after;
mod slow_servers;
mod sparse_info;
mod stops;
mod takeover;
mod tutorial;
