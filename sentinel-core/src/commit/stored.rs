//! Serializes a master's options in a fixed layout, so that sentinels on different releases can share one log.
//!
//! Newer options are stored in the `rename_commands` map, and only if they differ from the default. Their keys are in lower case, so
//! they cannot collide with the upper-case command names. A release that does not know them preserves and ignores them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::options::GroupOptions;
use super::write_fence::Fence;

const AUTO_FAILOVER: &str = "auto-failover";
const DURABILITY: &str = "durability";
const FENCE_MASTER: &str = "fence-isolated-master";
const NO_FENCE: &str = "no-fence";
const FORGET_REPLICAS_AFTER: &str = "forget-replicas-after";
const FROM_CLIENT: &str = "from-client";
const TRUST_AOF: &str = "trust-aof";

/// The fields are positional: none may be added, moved or left out.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Stored {
    odown_quorum: u32,
    down_after_ms: u64,
    failover_timeout_ms: u64,
    parallel_syncs: u32,
    auth_user: Option<String>,
    auth_pass: Option<String>,
    crash_down_after_ms: u64,
    replica_witness: bool,
    data_grace_ms: u64,
    data_park: bool,
    notification_script: Option<String>,
    client_reconfig_script: Option<String>,
    master_reboot_down_after_ms: u64,
    rename_commands: BTreeMap<String, String>,
}

impl From<Stored> for GroupOptions {
    fn from(stored: Stored) -> Self {
        let mut rename_commands = stored.rename_commands;
        let auto = rename_commands.remove(AUTO_FAILOVER);
        let is_sync = rename_commands.remove(DURABILITY).is_some();
        let fence = match (
            rename_commands.remove(FENCE_MASTER),
            rename_commands.remove(NO_FENCE),
        ) {
            (Some(_), _) => Fence::Yes,
            (None, Some(_)) => Fence::No,
            (None, None) => Fence::Auto,
        };
        let forget = rename_commands.remove(FORGET_REPLICAS_AFTER);
        Self {
            odown_quorum: stored.odown_quorum,
            down_after_ms: stored.down_after_ms,
            failover_timeout_ms: stored.failover_timeout_ms,
            parallel_syncs: stored.parallel_syncs,
            auth_user: stored.auth_user,
            auth_pass: stored.auth_pass,
            crash_down_after_ms: stored.crash_down_after_ms,
            replica_witness: stored.replica_witness,
            data_grace_ms: stored.data_grace_ms,
            data_park: stored.data_park,
            notification_script: stored.notification_script,
            client_reconfig_script: stored.client_reconfig_script,
            master_reboot_down_after_ms: stored.master_reboot_down_after_ms,
            fence,
            trusts_aof: rename_commands.remove(TRUST_AOF).is_some(),
            is_from_client: rename_commands.remove(FROM_CLIENT).is_some(),
            rename_commands,
            is_sync,
            auto_failover: auto.is_none_or(|value| value != "no"),
            forget_replicas_after_ms: forget.and_then(|ms| ms.parse().ok()).unwrap_or(0),
        }
    }
}

impl From<GroupOptions> for Stored {
    fn from(options: GroupOptions) -> Self {
        let mut rename_commands = options.rename_commands;
        if options.is_sync {
            rename_commands.insert(DURABILITY.to_owned(), "sync".to_owned());
        }
        for (key, is_on) in [
            (FENCE_MASTER, options.fence == Fence::Yes),
            (NO_FENCE, options.fence == Fence::No),
            (FROM_CLIENT, options.is_from_client),
            (TRUST_AOF, options.trusts_aof),
        ] {
            rename_commands.extend(is_on.then(|| (key.to_owned(), "yes".to_owned())));
        }
        if !options.auto_failover {
            rename_commands.insert(AUTO_FAILOVER.to_owned(), "no".to_owned());
        }
        if options.forget_replicas_after_ms > 0 {
            let ms = options.forget_replicas_after_ms.to_string();
            rename_commands.insert(FORGET_REPLICAS_AFTER.to_owned(), ms);
        }
        Self {
            odown_quorum: options.odown_quorum,
            down_after_ms: options.down_after_ms,
            failover_timeout_ms: options.failover_timeout_ms,
            parallel_syncs: options.parallel_syncs,
            auth_user: options.auth_user,
            auth_pass: options.auth_pass,
            crash_down_after_ms: options.crash_down_after_ms,
            replica_witness: options.replica_witness,
            data_grace_ms: options.data_grace_ms,
            data_park: options.data_park,
            notification_script: options.notification_script,
            client_reconfig_script: options.client_reconfig_script,
            master_reboot_down_after_ms: options.master_reboot_down_after_ms,
            rename_commands,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commit::OptionChange;

    #[test]
    fn newer_options_round_trip_and_defaults_are_not_stored() {
        let usual = GroupOptions::with_quorum(2);
        assert!(Stored::from(usual.clone()).rename_commands.is_empty());
        let mut options = usual;
        options.auto_failover = false;
        options.forget_replicas_after_ms = 7;
        options.is_from_client = true;
        // Renaming a command that has an option's name must not affect the option.
        let renamed = OptionChange::RenameCommand("auto-failover".to_owned(), "x".to_owned());
        renamed.apply_to(&mut options);
        let stored = Stored::from(options.clone());
        assert_eq!(stored.rename_commands.len(), 4);
        assert_eq!(GroupOptions::from(stored), options);
    }
}
