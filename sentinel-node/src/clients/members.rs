//! Builds the reply to `SENTINEL RAFT MEMBERS` from the membership snapshot.

use sentinel_core::membership::{MasterSnapshot, MemberSnapshot};
use sentinel_proto::reply::members::{MemberDescription, MemberMasterDescription, MembersDescription};

use crate::views::view::NodeView;

/// The cluster as this node sees it, with the addresses that are announced to clients.
pub(super) fn description(view: &NodeView) -> MembersDescription {
    let snapshot = view.cluster();
    MembersDescription {
        cluster_id: (snapshot.cluster_id != 0).then_some(snapshot.cluster_id),
        masters: snapshot.masters.iter().map(master).collect(),
        failures_tolerated: snapshot.failures_tolerated,
        reason: snapshot.reason.clone(),
        members: snapshot
            .members
            .iter()
            .map(|snapshot| member(view, snapshot))
            .collect(),
    }
}

fn master(snapshot: &MasterSnapshot) -> MemberMasterDescription {
    MemberMasterDescription {
        name: snapshot.name.clone(),
        enabled: snapshot.enabled,
        // An operator's pause is reported in `reason`, not as a suspension.
        suspended_for: snapshot
            .suspended_for
            .filter(|cluster_id| sentinel_core::commit::is_cluster(*cluster_id)),
        redis_sentinels: snapshot.redis_sentinel,
        reason: snapshot.reason.clone(),
    }
}

fn member(view: &NodeView, snapshot: &MemberSnapshot) -> MemberDescription {
    MemberDescription {
        myid: snapshot.myid.clone(),
        address: view.resolver.announced(&snapshot.address),
        role: snapshot.role.name(),
        is_self: snapshot.is_self,
        is_leader: snapshot.leads,
        monitors: snapshot.monitors.iter().cloned().collect(),
        healthy: snapshot.healthy,
        last_contact_ms: snapshot.last_contact_ms,
        last_index: snapshot.last_index,
        stable_ms: snapshot.stable_ms,
        version: snapshot.version,
        round_trip_us: snapshot.measured.round_trip_us,
        disk: snapshot.measured.disk,
    }
}
