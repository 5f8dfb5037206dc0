//! Provisioning scripts send commands as soon as the sentinels list each other. Those commands wait for the cluster to form.

use std::time::Duration;

use sentinel_proto::MasterName;

use crate::read::view::NodeView;

const LONGEST_WAIT: Duration = Duration::from_secs(8);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Whether this sentinel is about to join a cluster or, given a master, to enable failover for it.
pub(super) fn is_pending(view: &NodeView, master: Option<&MasterName>) -> bool {
    let state = view.state.load();
    view.members.load().is_forming
        && master.map_or(state.is_lone(), |name| !state.membership.settled.contains(name))
}

/// Waits, for a bounded time, until that has happened.
pub(super) async fn wait(view: &NodeView, master: Option<&MasterName>) {
    let formed = async {
        while is_pending(view, master) {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    let _ = tokio::time::timeout(LONGEST_WAIT, formed).await;
}
