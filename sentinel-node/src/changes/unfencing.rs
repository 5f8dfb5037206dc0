//! Removes the write fence of `fence-isolated-master` after `pause` or `SENTINEL REMOVE`, which end the repairs that manage it.
//!
//! This follows the commit. Before it, a sentinel without a majority could remove the fence of an isolated master.

use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use sentinel_core::commit::Group;
use sentinel_proto::HostPort;

use crate::net::outgoing::Outgoing;
use crate::redis::link::LinkSettings;
use crate::redis::operate::remove_write_fence;
use crate::views::view::NodeView;

/// Removes the fence from a group's servers, and returns those on which that failed.
pub type UnfencePort = Arc<dyn Fn(&Group) -> BoxFuture<'static, Vec<HostPort>> + Send + Sync>;

/// The port that changes real servers, over connections of its own.
#[must_use]
pub fn port(view: &Arc<NodeView>, outgoing: &Outgoing) -> UnfencePort {
    let (view, outgoing) = (Arc::clone(view), outgoing.clone());
    Arc::new(move |group| {
        let own = group
            .servers()
            .filter(|server| !view.is_foreign(&group.name, server));
        let links: Vec<_> = own
            .map(|server| LinkSettings::of(group, server.clone(), &view.myid, &outgoing))
            .collect();
        Box::pin(async move {
            let attempts = links
                .iter()
                .map(async |link| (!remove_write_fence(link).await).then(|| link.address.clone()));
            join_all(attempts).await.into_iter().flatten().collect()
        })
    })
}
