//! Processes, ports, waiting and the small clients that tests are made of.

mod asks;
pub mod boot_role;
pub mod browser;
pub mod cases;
pub mod cli;
pub mod client_runtime;
pub mod cluster;
pub mod conditions;
pub mod daemon;
pub mod data;
pub mod driver;
pub mod events;
pub mod fate;
pub mod http;
pub mod latency;
pub mod libraries;
pub mod located;
pub mod located_group;
pub mod lone;
pub mod members;
pub mod observer;
pub mod ports;
pub mod process;
pub mod redis;
pub mod relay;
pub mod resp;
pub mod scenario;
pub mod sentinel;
pub mod time;
pub mod wait;
pub mod watch;
pub mod world;
pub mod writer;

pub use cluster::{Cluster, ClusterOptions};
pub use scenario::{runs, scenario};
