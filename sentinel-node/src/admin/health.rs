//! Probes for service managers and load balancers.

use sentinel_core::operators::Explanation;

use crate::views::instances::Reader;

use super::members::why_nothing_acts;
use super::model::Health;

/// Why this node should not be asked by clients; empty = ready.
pub(super) fn not_ready(reader: &Reader<'_>) -> Vec<String> {
    let snapshot = reader.view.members.load();
    let mut reasons = why_nothing_acts(&snapshot, reader.has_majority());
    // A lone node has no majority to be in touch with.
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
        .listed()
        .filter(|group| reader.instance(group, &group.address).is_none())
        .count();
    if unseen > 0 {
        reasons.push(format!("{unseen} masters are not probed yet"));
    }
    reasons
}

/// The answer with its reasons.
pub(super) fn answer(reasons: Vec<String>) -> Health {
    let status = if reasons.is_empty() { "ok" } else { "not ready" };
    Health {
        status: status.to_owned(),
        reasons,
        remarks: Vec::new(),
    }
}

/// Remarks listed; the rest is counted.
const REMARKS: usize = 10;

/// The answer with the masters that would not get a successor. They are no reason to keep clients away: every sentinel would
/// be taken out of service for a master without a replica.
pub(super) fn remarked(reasons: Vec<String>, explained: &[Explanation]) -> Health {
    let stuck = explained.iter().filter_map(|explained| {
        let obstacle = explained.obstacle.as_ref()?;
        Some(format!(
            "{} cannot be failed over: {}",
            explained.master,
            obstacle.text()
        ))
    });
    let mut remarks: Vec<String> = stuck.collect();
    let more = remarks.len().saturating_sub(REMARKS);
    remarks.truncate(REMARKS);
    if more > 0 {
        remarks.push(format!("and {more} more: 'sentinel-node why' lists them"));
    }
    Health {
        remarks,
        ..answer(reasons)
    }
}
