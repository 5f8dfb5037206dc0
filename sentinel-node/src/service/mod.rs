//! Manages the process's lifecycle: daemonising, systemd notifications, the process title, signals, and giving up Raft
//! leadership at shutdown or when the disk stalls.

pub mod background;
pub mod disk;
pub mod resign;
pub mod signals;
pub mod supervise;
pub mod title;
