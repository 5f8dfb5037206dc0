//! Forgets replicas after `SENTINEL RESET`. All sentinels share the list, so only replicas that are seen to be gone are removed.

use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use futures::{StreamExt as _, stream};
use raft_store::RaftHandle;
use sentinel_core::commit::{Command, Group};
use sentinel_core::operators::requests::{still_belongs, unlisted_replicas};
use sentinel_proto::HostPort;

use crate::deadlines::NO_MAJORITY;
use crate::net::outgoing::Outgoing;
use crate::redis::link::LinkSettings;
use crate::redis::survey::replication;
use crate::views::view::NodeView;

const GROUPS_AT_ONCE: usize = 32;

/// Asks a group's servers which of its replicas are gone.
pub type GoneReplicasPort = Arc<dyn Fn(Arc<Group>) -> BoxFuture<'static, Vec<HostPort>> + Send + Sync>;

/// The port that asks real servers, over connections of its own.
#[must_use]
pub fn gone_replicas_port(view: &Arc<NodeView>, outgoing: &Outgoing) -> GoneReplicasPort {
    let (view, outgoing) = (Arc::clone(view), outgoing.clone());
    Arc::new(move |group| Box::pin(gone_replicas(group, Arc::clone(&view), outgoing.clone())))
}

async fn gone_replicas(group: Arc<Group>, view: Arc<NodeView>, outgoing: Outgoing) -> Vec<HostPort> {
    let ask = async |server: &HostPort| {
        replication(&LinkSettings::of(&group, server.clone(), &view.myid, &outgoing)).await
    };
    let Some(master) = ask(&group.address).await else {
        return Vec::new();
    };
    let names = view.resolver.names();
    let unlisted = unlisted_replicas(&group, &master, &names);
    let reports = join_all(unlisted.iter().map(&ask)).await;
    let gone = unlisted.into_iter().zip(reports).filter(|(_, report)| {
        !report
            .as_ref()
            .is_some_and(|report| still_belongs(&group, report, &names))
    });
    gone.map(|(replica, _)| replica).collect()
}

/// Removes the replicas that are gone, once `Reset` is committed. `groups` are snapshots from before that entry.
pub(super) async fn forget_replicas(raft: RaftHandle, gone: GoneReplicasPort, groups: Vec<Arc<Group>>) {
    stream::iter(groups)
        .for_each_concurrent(GROUPS_AT_ONCE, |group| forget_in(&raft, &gone, group))
        .await;
}

async fn forget_in(raft: &RaftHandle, gone: &GoneReplicasPort, group: Arc<Group>) {
    let (master, address) = (group.name.clone(), group.address.clone());
    let aliases = gone(group).await;
    if !aliases.is_empty() {
        // Despite its name, this command also forgets replicas that are gone. It is rejected if a failover has begun meanwhile,
        // which makes the master's list out of date.
        raft.propose(
            Command::ForgetAliases {
                master,
                address,
                aliases,
            },
            NO_MAJORITY,
        )
        .await;
    }
}
