//! Builds the responses to the liveness and readiness probes of service managers and load balancers.

use crate::views::instances::Reader;

use super::members::why_all_disabled;
use super::model::Health;

/// The reasons why clients should avoid this sentinel. Empty if it is ready.
pub(super) fn unready_reasons(reader: &Reader<'_>) -> Vec<String> {
    let snapshot = reader.view.cluster();
    let mut reasons = why_all_disabled(&snapshot, reader.has_majority());
    // A sentinel that has not joined a cluster has no majority to lose.
    if snapshot.cluster_id != 0 {
        if !reader.has_majority() {
            reasons.push(format!(
                "no contact with a Raft majority of the sentinels: {}",
                sentinel_core::membership::recovery::NO_MAJORITY_REMEDY
            ));
        }
        if !reader.state.members.contains_key(&reader.me) {
            reasons.push(
                "the replicated state does not list this sentinel yet: it has not caught up".to_owned(),
            );
        }
    }
    // The monitors of all masters start together.
    let first = reader.monitored_groups().next();
    if first.is_some_and(|group| reader.instance(group, &group.address).is_none()) {
        reasons.push("the masters are not probed yet".to_owned());
    }
    reasons
}

pub(super) fn response(reasons: Vec<String>) -> Health {
    let status = if reasons.is_empty() { "ok" } else { "not ready" };
    Health {
        status: status.to_owned(),
        reasons,
    }
}
