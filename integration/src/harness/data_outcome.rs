//! What became of the data that a server started with, by its own log.

use anyhow::Result;

use super::Daemon;

/// See the module's description.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// No copy has replaced it.
    Kept,
    /// It copied the master that it was started with.
    CopiedUnasked,
    /// It copied a master after a `REPLICAOF`.
    CopiedByCommand,
}

impl Fate {
    /// Of the server's last process.
    pub fn of(server: &Daemon) -> Result<Self> {
        Ok(Self::in_log(&std::fs::read_to_string(server.log_path())?))
    }

    fn in_log(log: &str) -> Self {
        let last_process = log.rsplit(" is starting ").next().unwrap_or(log);
        match last_process.split_once("Flushing old data") {
            None => Self::Kept,
            Some((before, _)) if before.contains(" enabled (user request") => Self::CopiedByCommand,
            Some(_) => Self::CopiedUnasked,
        }
    }
}
