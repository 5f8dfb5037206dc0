//! Extracts from a survey of the master what the default rules need to know, and `INFO` does not show.

use super::{Access, Surveyed};
use crate::commit::Group;

/// The sentinels replace a restarted master well within this many seconds.
const SAFE_SYNC_DELAY_S: u64 = 3;

/// The settings, version and permissions of a master. A setting that it does not show counts as the less safe one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MasterSettings {
    /// It syncs its AOF before each reply, so a power loss discards no acknowledged write.
    pub(crate) syncs_every_write: bool,
    /// It has neither save points nor an AOF, so it does not save as it stops.
    pub(crate) keeps_nothing: bool,
    /// It keeps a replica waiting before a full sync.
    pub(crate) delays_full_syncs: bool,
    /// It lets the sentinels send `CLIENT PAUSE WRITE`.
    pub(crate) can_pause: bool,
    /// Its scripts obey `min-replicas-to-write`, which they do not before Redis 6.2.7.
    pub(crate) fences_scripts: bool,
    /// Its `replica-priority`, which `INFO` shows only for a replica.
    pub priority: Option<u32>,
}

impl MasterSettings {
    /// `None` if the master could not be asked.
    pub(super) fn of(group: &Group, servers: &[Surveyed]) -> Option<Self> {
        let master = servers
            .iter()
            .find(|server| server.address == group.address && server.access == Access::Open)?;
        let is_denied = |(command, error): &(String, String)| {
            command == "CLIENT PAUSE" && (error.starts_with("NOPERM") || error.starts_with("ERR"))
        };
        Some(Self {
            syncs_every_write: master.has_config("appendonly", "yes")
                && master.has_config("appendfsync", "always")
                && !master.has_config("no-appendfsync-on-rewrite", "yes"),
            keeps_nothing: master.keeps_nothing(),
            delays_full_syncs: master.has_config("repl-diskless-sync", "yes")
                && master.number("repl-diskless-sync-delay") >= Some(SAFE_SYNC_DELAY_S)
                && master.number("repl-diskless-sync-max-replicas").unwrap_or(0) == 0,
            can_pause: !master.is_limited() && !master.refused.iter().any(is_denied),
            priority: master
                .config
                .get("replica-priority")
                .and_then(|text| text.parse().ok()),
            fences_scripts: !master.is_older_than([6, 2, 7]),
        })
    }
}
