//! Decides which script this node runs for a master: the one in its own file or, with `sentinel deny-scripts-reconfig no`,
//! the one in the replicated state.

use std::collections::BTreeMap;

use sentinel_core::commit::State;
use sentinel_proto::MasterName;

use super::types::Config;

/// One of a master's two scripts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScriptKind {
    /// `notification-script`.
    Notification,
    /// `client-reconfig-script`.
    ClientReconfig,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct OwnPaths {
    notification: Option<String>,
    client_reconfig: Option<String>,
}

/// The script paths in this node's file, and whether replicated paths override them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScriptPaths {
    own: BTreeMap<MasterName, OwnPaths>,
    /// Use the replicated paths (`sentinel deny-scripts-reconfig no`).
    replicated: bool,
}

impl Default for ScriptPaths {
    /// Uses only the replicated paths, for callers without a configuration file.
    fn default() -> Self {
        Self {
            own: BTreeMap::new(),
            replicated: true,
        }
    }
}

impl ScriptPaths {
    /// Reads the paths and `deny-scripts-reconfig` from the configuration.
    #[must_use]
    pub fn from_config(config: &Config) -> Self {
        let own = config.masters.iter().map(|master| {
            let paths = OwnPaths {
                notification: master.options.notification_script.clone(),
                client_reconfig: master.options.client_reconfig_script.clone(),
            };
            (master.name.clone(), paths)
        });
        Self {
            own: own.collect(),
            replicated: !config.sentinel.deny_scripts_reconfig,
        }
    }

    /// The effective path, if there is a script. A master that has just been removed uses the file's path, so that the script
    /// still receives its `-monitor` event.
    #[must_use]
    pub fn path(&self, kind: ScriptKind, master: &MasterName, state: &State) -> Option<String> {
        let group = state.groups.get(master).filter(|_| self.replicated);
        let path = match (group, kind) {
            (Some(group), ScriptKind::Notification) => &group.options.notification_script,
            (Some(group), ScriptKind::ClientReconfig) => &group.options.client_reconfig_script,
            (None, ScriptKind::Notification) => &self.own.get(master)?.notification,
            (None, ScriptKind::ClientReconfig) => &self.own.get(master)?.client_reconfig,
        };
        path.clone()
    }
}
