//! Asks all members which servers or sentinels they can reach, and answers such requests. It runs only when an operator asks.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use sentinel_proto::peer::{PeerBody, Reachability, TargetStatus, Targets};
use sentinel_proto::{EvidenceClass, HostPort, MasterName, NodeId};

use super::service::{Peers, Shared};

use crate::deadlines::{CONNECT, STEP};

/// Returns the reports of all members that reply in time, including this node.
pub type ReachabilityPort =
    Arc<dyn Fn(Targets) -> BoxFuture<'static, BTreeMap<NodeId, Reachability>> + Send + Sync>;

impl Peers {
    /// Creates the callback with which the admin server queries the members.
    #[must_use]
    pub fn reachability_port(&self) -> ReachabilityPort {
        let shared = Arc::clone(&self.shared);
        Arc::new(move |targets| {
            let shared = Arc::clone(&shared);
            Box::pin(async move {
                let state = shared.view.state.load_full();
                let each = state
                    .members
                    .keys()
                    .map(|node| ask(&shared, *node, targets.clone()));
                join_all(each).await.into_iter().flatten().collect()
            })
        })
    }
}

async fn ask(shared: &Shared, node: NodeId, targets: Targets) -> Option<(NodeId, Reachability)> {
    if node == shared.view.node() {
        return Some((node, check_reachability(shared, &targets).await));
    }
    let link = shared.route_to(node).filter(|link| link.is_responsive())?;
    match link.request(PeerBody::CheckReachability(targets), STEP).await {
        Ok(PeerBody::Reachability(report)) => Some((node, report)),
        Ok(_) | Err(_) => None,
    }
}

/// Builds this node's report. It connects only to committed addresses, never to one that the requester supplies.
pub(super) async fn check_reachability(shared: &Shared, targets: &Targets) -> Reachability {
    let results = match targets {
        Targets::Servers(master) => servers(shared, master),
        Targets::Sentinels => {
            let state = shared.view.state.load_full();
            let others = state
                .members
                .iter()
                .filter(|(node, _)| **node != shared.view.node());
            join_all(others.map(|(_, member)| try_connect(shared, &member.address))).await
        }
    };
    Reachability {
        at: shared.clock.wall(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        results,
    }
}

fn servers(shared: &Shared, master: &MasterName) -> Vec<TargetStatus> {
    let (state, now) = (shared.view.state.load(), shared.clock.mono());
    let group = state.groups.get(master).into_iter();
    let addresses = group.flat_map(|group| group.servers());
    let views = addresses.filter_map(|address| Some((address, shared.view.instance(master, address)?)));
    views
        .map(|(address, view)| TargetStatus {
            address: address.clone(),
            class: view.class,
            sdown_ms: view.sdown_since.map(|since| now.ms_since(since)),
        })
        .collect()
}

/// Tests a member's announced address. An existing connection proves nothing about it, because the member may have dialed.
async fn try_connect(shared: &Shared, address: &HostPort) -> TargetStatus {
    let connecting = shared.settings.outgoing.tcp(&address.host, address.port);
    let class = match tokio::time::timeout(CONNECT, connecting).await {
        Ok(Ok(_)) => EvidenceClass::Alive,
        Ok(Err(_)) => EvidenceClass::Unreachable,
        Err(_) => EvidenceClass::Silent,
    };
    TargetStatus {
        address: address.clone(),
        class,
        sdown_ms: None,
    }
}
