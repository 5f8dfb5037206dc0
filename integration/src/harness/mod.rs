//! The test harness starts real servers and sentinels, injects faults, and observes the results through small clients.
//! Start with `scenario` and `Cluster`, or with `Deployment` for a custom layout.

pub mod boot_role;
pub mod browser;
mod built;
pub mod cases;
pub mod cli;
pub mod client_runtime;
pub mod cluster;
pub mod conditions;
pub mod console;
pub mod daemon;
pub mod data;
pub mod data_outcome;
pub mod deployment;
pub mod driver;
pub mod events;
pub mod firewall;
pub mod hosts;
pub mod http;
pub mod latency;
pub mod libraries;
pub mod members;
pub mod names;
pub mod needs;
pub mod observer;
pub mod ports;
pub mod process;
pub mod proxy;
pub mod redis;
pub mod relay;
pub mod resp;
pub mod sample;
pub mod scenario;
pub mod sentinel;
mod set_aside;
pub mod time;
pub mod tmpfs;
pub mod wait;
pub mod watch;
pub mod writer;

pub use cluster::{Cluster, ClusterOptions};
pub use daemon::Daemon;
pub use deployment::Deployment;
pub use scenario::{runs, scenario};
