//! Gives the core's [`Sources`] the monitors' observations, while no majority confirms this sentinel's state, or its cluster is suspended.

use std::collections::BTreeMap;

use sentinel_core::clients::late_address::{Sources, doubtful_groups};
use sentinel_core::membership::MembershipCore;
use sentinel_core::time::MonoTime;
use sentinel_proto::HostPort;

use crate::views::instances::observation;
use crate::views::view::{LateAddresses, NodeView};

/// Updates the addresses that the gateway is to serve. `has_sync` says that the file has `durability sync`.
pub(super) fn update(core: &MembershipCore, view: &NodeView, has_sync: bool, now: MonoTime) {
    let wanted = find(core, view, has_sync, now);
    view.found_addresses
        .send_if_modified(|found| std::mem::replace(found, wanted) != *found);
}

fn find(core: &MembershipCore, view: &NodeView, has_sync: bool, now: MonoTime) -> LateAddresses {
    let (is_fresh, state) = (view.freshness.is_fresh(), view.state.load());
    let doubtful = doubtful_groups(&state, is_fresh, &core.voted_ahead_of(&state));
    if doubtful.is_empty() {
        return LateAddresses::new();
    }
    let current = view.found_addresses.borrow().clone();
    let sources = Sources {
        peers: &core.related_statements(now),
        cluster_id: state.membership.cluster_id,
        may_infer: !has_sync && !view.freshness.has_majority() && !view.freshness.is_catching_up(),
        hostnames: &view.resolver.names(),
    };
    let found = doubtful.into_iter().filter_map(|group| {
        let own = group
            .servers()
            .filter(|server| !view.is_foreign(&group.name, server));
        let instances: BTreeMap<_, _> = own
            .filter_map(|server| Some((server, view.instance(&group.name, server)?)))
            .collect();
        let observe = |server: &HostPort| {
            instances
                .get(server)
                .filter(|instance| instance.connected)
                .map(|instance| observation(instance))
        };
        Some((
            group.name.clone(),
            sources.late_address(group, current.get(&group.name), observe)?,
        ))
    });
    found.collect()
}
