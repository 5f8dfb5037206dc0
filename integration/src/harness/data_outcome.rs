//! Reads a server's log to determine whether a full sync replaced the data that it started with.

use anyhow::Result;

use super::Daemon;

/// What happened to a server's initial data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DataOutcome {
    /// No full sync replaced the data.
    Kept,
    /// The server synced from the master that was configured at startup.
    SyncedAtStartup,
    /// The server synced from a master after a `REPLICAOF` command.
    SyncedByCommand,
}

impl DataOutcome {
    /// Examines the log since the server's last start.
    pub fn of(server: &Daemon) -> Result<Self> {
        Ok(Self::in_log(&std::fs::read_to_string(server.log_path())?))
    }

    fn in_log(log: &str) -> Self {
        let last_process = log.rsplit(" is starting ").next().unwrap_or(log);
        match last_process.split_once("Flushing old data") {
            None => Self::Kept,
            Some((before, _)) if before.contains(" enabled (user request") => Self::SyncedByCommand,
            Some(_) => Self::SyncedAtStartup,
        }
    }
}
