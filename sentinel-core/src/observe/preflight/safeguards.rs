//! Checks a survey of a group's servers against what `fence-isolated-master` and `trust-aof` need.

use sentinel_proto::info::ReportedRole;

use super::{Access, Finding, Surveyed};
use crate::commit::Group;

/// With a shorter `min-replicas-max-lag`, Redis refuses writes before the sentinels have seen that a replica is silent.
const LEAST_MAX_LAG_S: u64 = 3;
/// The code of a finding that keeps the write fence from working.
pub(crate) const FENCE_UNSUITABLE: &str = "fence-unsuitable";

/// The settings and permissions that keep the write fence from working. A server that cannot be asked has none.
#[must_use]
pub fn fence_faults(servers: &[Surveyed]) -> Vec<Finding> {
    let answering = servers.iter().filter(|server| server.access == Access::Open);
    let faults = answering.filter_map(|server| {
        let (what, remedy) = match server.number("min-replicas-max-lag") {
            _ if server.missing_permissions.contains(&"config|get") || server.refuses_config_set => (
                "the sentinels may not read or change its settings".to_owned(),
                "ACL SETUSER <auth-user> +config|get +config|set",
            ),
            None => (
                "it shows no min-replicas-max-lag".to_owned(),
                "use Redis or Valkey, and name a renamed CONFIG with rename-command",
            ),
            Some(lag_s) if lag_s < LEAST_MAX_LAG_S => (
                format!("its min-replicas-max-lag is {lag_s}"),
                "set it to 3 or more, in its file and with CONFIG SET",
            ),
            _ if server.number("min-replicas-to-write") > Some(1) => (
                "it has a min-replicas-to-write of its own".to_owned(),
                "set it to 0, in its file and with CONFIG SET",
            ),
            Some(_) => return None,
        };
        Some(Finding::new(
            FENCE_UNSUITABLE,
            &server.address,
            what,
            "fence-isolated-master cannot work",
            remedy,
        ))
    });
    faults.collect()
}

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
