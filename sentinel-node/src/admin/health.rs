//! Builds the responses to the liveness and readiness probes of service managers and load balancers.

use sentinel_core::operators::Explanation;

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
    let unseen = reader
        .monitored_groups()
        .filter(|group| reader.instance(group, &group.address).is_none())
        .count();
    if unseen > 0 {
        reasons.push(format!("{unseen} masters are not probed yet"));
    }
    reasons
}

pub(super) fn response(reasons: Vec<String>) -> Health {
    let status = if reasons.is_empty() { "ok" } else { "not ready" };
    Health {
        status: status.to_owned(),
        reasons,
        remarks: Vec::new(),
    }
}

/// The most remarks to list. Further ones are only counted.
const MAX_REMARKS: usize = 10;

/// Like `response`, with a remark for each master that cannot fail over. These do not affect readiness, or one master
/// without a replica would take every sentinel out of service.
pub(super) fn response_with_remarks(reasons: Vec<String>, explained: &[Explanation]) -> Health {
    let stuck = explained.iter().filter_map(|explained| {
        let obstacle = explained.obstacle.as_ref()?;
        Some(format!(
            "{} cannot be failed over: {}",
            explained.master,
            obstacle.text()
        ))
    });
    let mut remarks: Vec<String> = stuck.collect();
    let more = remarks.len().saturating_sub(MAX_REMARKS);
    remarks.truncate(MAX_REMARKS);
    if more > 0 {
        remarks.push(format!("and {more} more: 'sentinelctl why' lists them"));
    }
    Health {
        remarks,
        ..response(reasons)
    }
}
