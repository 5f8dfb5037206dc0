//! Derives the calls of `client-reconfig-script`, and their arguments, from changes to the replicated state.

use std::sync::Arc;

use sentinel_core::commit::{Change, Group, State};
use sentinel_proto::{HostPort, MasterName, NodeId};

/// A callback that queues a call of the script. It must not block.
pub type ReconfigSink = Arc<dyn Fn(ClientReconfig) + Send + Sync>;

/// One call of a master's `client-reconfig-script`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientReconfig {
    /// The master that failed over.
    pub master: MasterName,
    /// Whether this node led the failover. The script's role argument is then `leader`, and otherwise `observer`.
    pub as_failover_leader: bool,
    /// Old address.
    pub from: HostPort,
    /// New address.
    pub to: HostPort,
}

impl ClientReconfig {
    /// The script's path, followed by the seven arguments that Redis Sentinel passes.
    #[must_use]
    pub fn argv(&self, path: String) -> Vec<String> {
        vec![
            path,
            self.master.to_string(),
            if self.as_failover_leader {
                "leader"
            } else {
                "observer"
            }
            .to_owned(),
            "start".to_owned(),
            self.from.host.to_string(),
            self.from.port.to_string(),
            self.to.host.to_string(),
            self.to.port.to_string(),
        ]
    }
}

/// Returns one call for each failover whose new address an applied entry commits. As in Redis Sentinel, an address edited
/// in the configuration file causes no call.
///
/// `changes` is empty after a Raft snapshot is installed. The failovers are then found by comparing `before` and `after`.
#[must_use]
pub fn client_reconfigs(
    changes: &[Change],
    before: &State,
    after: &State,
    me: NodeId,
) -> Vec<ClientReconfig> {
    if changes.is_empty() {
        return after_snapshot(before, after);
    }
    let calls = changes.iter().filter_map(|change| match change {
        Change::Switched {
            master,
            from,
            to,
            failover_leader,
            ..
        } => Some(ClientReconfig {
            master: master.clone(),
            as_failover_leader: *failover_leader == me,
            from: from.clone(),
            to: to.clone(),
        }),
        _ => None,
    });
    calls.collect()
}

fn after_snapshot(before: &State, after: &State) -> Vec<ClientReconfig> {
    let calls = after.groups_changed_since(before).filter_map(|group| {
        let known = before.groups.get(&group.name)?;
        let moved = group.config_epoch > known.config_epoch && group.address != known.address;
        (moved && by_failover(group)).then(|| ClientReconfig {
            master: group.name.clone(),
            as_failover_leader: false,
            from: known.address.clone(),
            to: group.address.clone(),
        })
    });
    calls.collect()
}

/// Whether the current address came from a failover, in which case the config epoch equals that failover's epoch.
fn by_failover(group: &Group) -> bool {
    let closed = group.history.iter().map(|closed| &closed.plan);
    closed
        .chain(group.plan.as_deref())
        .any(|plan| plan.failover_epoch == group.config_epoch)
}
