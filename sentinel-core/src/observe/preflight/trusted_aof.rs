//! Checks a survey of a group's servers against what `trust-aof` needs.

use sentinel_proto::info::ReportedRole;

use super::Surveyed;
use crate::commit::Group;

/// Why the master's AOF may lack a confirmed write after a power cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AofDoubt {
    /// The ledger's master process did not answer as a master.
    #[error("the master has not been checked yet")]
    Unchecked,
    /// Its settings are weaker, or cannot be read.
    #[error("the master needs 'appendonly yes', 'appendfsync always' and 'no-appendfsync-on-rewrite no'")]
    Settings,
    /// After a full copy, its AOF is incomplete until a rewrite has ended.
    #[error("a rewrite of the master's AOF is running, scheduled or has failed")]
    Rewrite,
}

impl AofDoubt {
    /// `None` if the serving master has every confirmed write on its disk.
    pub(crate) fn of_master(group: &Group, servers: &[Surveyed]) -> Option<Self> {
        let is_serving = |server: &&Surveyed| {
            server.address == group.address
                && server.report.role == Some(ReportedRole::Master)
                && server.report.run_id.as_ref() == group.ledger.as_ref().map(|ledger| &ledger.master)
        };
        let Some(master) = servers.iter().find(is_serving) else {
            return Some(Self::Unchecked);
        };
        let needed = [
            ("appendonly", "yes"),
            ("appendfsync", "always"),
            ("no-appendfsync-on-rewrite", "no"),
        ];
        match needed
            .iter()
            .all(|(option, value)| master.has_config(option, value))
        {
            true => master.report.has_unfinished_aof_rewrite.then_some(Self::Rewrite),
            false => Some(Self::Settings),
        }
    }
}
