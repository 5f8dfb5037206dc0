//! Converts the membership snapshot to JSON, and explains why failover is disabled for one master or for all.

use sentinel_core::commit::Suspension;
use sentinel_core::commit::disabled::DisabledReason;
use sentinel_core::decide::groups::Delay;
use sentinel_core::membership::{ClusterSnapshot, MasterSnapshot, MemberSnapshot};
use sentinel_core::operators::Obstacle;
use sentinel_proto::MasterName;
use sentinel_proto::reply::members::cluster_id_text;

use super::model;

/// The most masters that the readiness probe lists with a reason. Further ones are only counted.
const MAX_LISTED_MASTERS: usize = 10;

/// The response to `GET /v1/members`.
pub(super) fn members(snapshot: &ClusterSnapshot) -> model::Members {
    model::Members {
        cluster_id: (snapshot.cluster_id != 0).then(|| cluster_id_text(snapshot.cluster_id)),
        names: snapshot.masters.iter().map(master_entry).collect(),
        failures_tolerated: snapshot.failures_tolerated,
        reason: snapshot.reason.clone(),
        members: snapshot.members.iter().map(member).collect(),
    }
}

fn master_entry(snapshot: &MasterSnapshot) -> model::MemberName {
    model::MemberName {
        name: snapshot.name.to_string(),
        enabled: snapshot.enabled,
        suspended_for: other_cluster(snapshot),
        paused: is_paused(snapshot),
        redis_sentinels: snapshot.redis_sentinels,
        reason: why_disabled(Some(snapshot)),
    }
}

fn member(snapshot: &MemberSnapshot) -> model::Member {
    model::Member {
        myid: snapshot.myid.as_ref().map(ToString::to_string),
        address: snapshot.address.to_string(),
        role: snapshot.role.name().to_owned(),
        this: snapshot.is_self,
        raft_leader: snapshot.leads,
        monitors: snapshot.monitors.iter().map(ToString::to_string).collect(),
        healthy: snapshot.healthy,
        last_contact_ms: snapshot.last_contact_ms,
        last_index: snapshot.last_index,
        stable_since_ms: snapshot.stable_ms,
        version: snapshot.version,
        round_trip_us: snapshot.measured.round_trip_us,
        fsync_us: snapshot.measured.disk.map(|disk| disk.fsync_us),
        disk_stalled: snapshot.measured.is_stalled(),
    }
}

/// The ID of the other sentinel cluster that manages this master, if there is one.
pub(super) fn other_cluster(snapshot: &MasterSnapshot) -> Option<String> {
    snapshot
        .suspended_for
        .and_then(Suspension::cluster_id)
        .map(cluster_id_text)
}

pub(super) fn is_paused(snapshot: &MasterSnapshot) -> bool {
    snapshot.suspended_for == Some(Suspension::Paused)
}

/// What to do about an obstacle. Only membership knows why failover has not been enabled.
pub(super) fn remedy(snapshot: &ClusterSnapshot, master: &MasterName, obstacle: &Obstacle) -> String {
    let reason = snapshot
        .master(master)
        .and_then(|name| name.reason.as_ref())
        .or(snapshot.reason.as_ref());
    match (obstacle, reason) {
        (
            Obstacle::Delayed(Delay::NotEnabled(DisabledReason::Unjoined | DisabledReason::NotEnabled)),
            Some(reason),
        ) => reason.clone(),
        _ => obstacle.remedy(master),
    }
}

/// Why failover is disabled for a master, or `None` if it is enabled. A master without a snapshot was only just added.
pub(super) fn why_disabled(name: Option<&MasterSnapshot>) -> Option<String> {
    let Some(name) = name else {
        return Some("not checked yet".to_owned());
    };
    match (&name.reason, name.enabled, name.suspended_for) {
        (Some(reason), _, _) => Some(reason.clone()),
        (None, true, None) => None,
        (None, true, Some(Suspension::ForCluster(cluster_id))) => Some(format!(
            "suspended: cluster {} manages it",
            cluster_id_text(cluster_id)
        )),
        (None, true, Some(Suspension::Paused)) => Some(DisabledReason::Paused.to_string()),
        (None, true, Some(Suspension::Merging)) => Some(DisabledReason::Merging.to_string()),
        (None, false, _) => Some("failover is not enabled yet".to_owned()),
    }
}

/// Why this sentinel can fail over no master at all; otherwise empty. A problem with some masters must not turn away
/// the clients of others. `snapshot.reason` alone is not enough either, because it may concern a non-member.
pub(super) fn why_all_disabled(snapshot: &ClusterSnapshot, has_majority: bool) -> Vec<String> {
    if snapshot.cluster_id == 0 && snapshot.members.is_empty() {
        return vec!["the cluster is not known yet: this sentinel is starting".to_owned()];
    }
    let unjoined = snapshot.cluster_id == 0;
    let is_unhealthy = snapshot
        .members
        .iter()
        .any(|member| member.is_self && !member.healthy);
    // A pause is deliberate, so it does not affect readiness.
    let mut masters = snapshot.masters.iter().filter(|name| !is_paused(name)).peekable();
    let all_disabled = masters.peek().is_some() && masters.all(|name| why_disabled(Some(name)).is_some());
    if has_majority && !unjoined && !is_unhealthy && !all_disabled {
        return Vec::new();
    }
    let mut reasons = Vec::new();
    if unjoined {
        reasons.push("this sentinel has not joined a cluster, and does not reconfigure Redis".to_owned());
    }
    reasons.extend(snapshot.reason.clone());
    let per_master = snapshot.masters.iter().filter_map(|name| {
        let why = why_disabled(Some(name))?;
        (snapshot.reason.as_ref() != Some(&why)).then(|| format!("{}: {why}", name.name))
    });
    let per_master: Vec<String> = per_master.collect();
    let more = per_master.len().saturating_sub(MAX_LISTED_MASTERS);
    reasons.extend(per_master.into_iter().take(MAX_LISTED_MASTERS));
    if more > 0 {
        reasons.push(format!("and {more} more: 'sentinelctl members' lists them"));
    }
    reasons
}

#[cfg(test)]
#[path = "members_tests.rs"]
mod tests;
