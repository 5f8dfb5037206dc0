//! From the snapshot of the group to the description that RAFT MEMBERS answers.

use sentinel_core::membership::{MemberShown, NameShown};
use sentinel_proto::reply::members::{MemberDescription, MembersDescription, NameDescription};

use crate::views::view::NodeView;

/// The group as this node sees it; addresses as clients are told them.
pub(super) fn description(view: &NodeView) -> MembersDescription {
    let shown = view.members.load();
    MembersDescription {
        cluster_id: (shown.cluster_id != 0).then_some(shown.cluster_id),
        names: shown.names.iter().map(name).collect(),
        failures_tolerated: shown.failures_tolerated,
        reason: shown.reason.clone(),
        members: shown.members.iter().map(|shown| member(view, shown)).collect(),
    }
}

fn name(shown: &NameShown) -> NameDescription {
    NameDescription {
        name: shown.name.clone(),
        settled: shown.settled,
        // Of a pause the reason tells.
        suspended_for: shown
            .suspended_for
            .filter(|cluster_id| sentinel_core::commit::is_cluster(*cluster_id)),
        classic_sentinels: shown.classic,
        reason: shown.reason.clone(),
    }
}

fn member(view: &NodeView, shown: &MemberShown) -> MemberDescription {
    MemberDescription {
        myid: shown.myid.clone(),
        address: view.names.shown(&shown.address),
        role: shown.role.name(),
        is_self: shown.is_self,
        leads: shown.leads,
        watches: shown.watches.iter().cloned().collect(),
        healthy: shown.healthy,
        last_contact_ms: shown.last_contact_ms,
        last_index: shown.last_index,
        stable_ms: shown.stable_ms,
        version: shown.version,
        round_trip_us: shown.measured.round_trip_us,
        disk: shown.measured.disk,
    }
}
