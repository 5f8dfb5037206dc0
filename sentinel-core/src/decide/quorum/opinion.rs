//! Forms this node's opinion on whether a master is down, and decides when peers must be sent it.

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::peer::{Opinion, OpinionFlags};
use sentinel_proto::types::WallTime;

use super::open;
use crate::commit::{Group, State};
use crate::decide::data::restart::{Verdict, saw_clean_end, verdict};
use crate::decide::data::witness::is_cut_off;
use crate::decide::groups::digests::without_ages;
use crate::decide::groups::{GroupObservations, GroupsEffect};
use crate::model::instance::{InstanceFacts, Report};
use crate::time::MonoTime;

/// The log version from which all members can read [`OpinionFlags::saw_clean_end`].
const CLEAN_END_SINCE: u32 = 14;

/// This node's opinion of the master, which is never "down" in TILT, or while it leaves the failover to Redis Sentinels.
/// `None` if there are no current facts yet.
pub(super) fn own_opinion(
    state: &State,
    group: &Group,
    observations: &GroupObservations,
    (in_tilt, abstains): (bool, bool),
    now: MonoTime,
    wall: WallTime,
) -> Option<Opinion> {
    let facts = observations.instances.get(&group.address)?;
    if predates_switch(group, observations, facts) {
        return None;
    }
    // A restarted master is judged by its data, without waiting for `down-after-milliseconds`.
    let view = observations.view(group, now, wall);
    let is_alive = facts.class == EvidenceClass::Alive;
    // A report from before the master was unreachable is out of date.
    let current = facts
        .report
        .as_ref()
        .filter(|report| report.at >= facts.class_since);
    // A replica of itself was parked by the sentinels, for an offset comparison or by `data-park`, and may serve again shortly.
    let says_replica = current.is_some_and(|report| report.role == ReportedRole::Replica)
        && !facts.follows_itself()
        && !view.is_parked(&group.address);
    let wrong_role = is_alive && says_replica;
    let replaced = verdict(&view).is_some_and(Verdict::needs_failover)
        || super::sync::cannot_confirm(group, observations, now, wall);
    // SDOWN is not updated in TILT, so a leftover flag must not count afterwards.
    let is_healthy = is_alive && facts.silent_since.is_none() && facts.rebooting_since.is_none();
    let is_down = facts.sdown_since.is_some() && (!is_healthy || says_replica);
    // This only stops linked replicas from blocking the failover (data rule 6). The others still need their ODOWN quorum.
    let is_cut_off = observations.odown.reached_since().is_some()
        && is_cut_off(facts, &observations.replicas(group), group.options.down_after_ms);
    Some(Opinion {
        master: group.name.clone(),
        address: group.address.clone(),
        config_epoch: group.config_epoch,
        down: !in_tilt && !abstains && (is_down || replaced),
        class: match (wrong_role, replaced) {
            (true, _) => EvidenceClass::WrongRole,
            (_, true) => EvidenceClass::Foreign,
            _ if is_cut_off => EvidenceClass::Unreachable,
            // The write fence is lowered only while most sentinels reach the master, and a change of class is sent at once.
            _ if group.options.fences_master() && is_alive && facts.silent_since.is_some() => {
                EvidenceClass::Hung
            }
            _ => facts.class,
        },
        class_age_ms: now.ms_since(facts.class_since),
        // A nonzero count makes an early SDOWN depend on the replicas' confirmation.
        refused_count: facts.refused_count.max(facts.has_vanished.into()),
        silent_ms: facts.silent_since.map(|since| now.ms_since(since)),
        promotable_replicas: open::promotable(group, observations, &view, now),
        flags: OpinionFlags {
            delays_promotion: abstains || open::delays_promotion(group, observations, &view, now),
            saw_clean_end: state.supports(CLEAN_END_SINCE) && saw_clean_end(&view),
        },
    })
}

/// Whether the new master's last report still shows it as a replica, because probes pause during a planned failover
/// ([`crate::observe::monitor::probe_pause_ms`]).
fn predates_switch(group: &Group, observations: &GroupObservations, master: &InstanceFacts) -> bool {
    let is_planned = group
        .plan
        .as_deref()
        .is_some_and(|plan| plan.cause.is_requested());
    let is_old =
        |report: &Report| report.role == ReportedRole::Replica && report.at < observations.config_since;
    is_planned && master.is_healthy() && master.report.as_ref().is_some_and(is_old)
}

/// Marks the opinions' groups as changed. Readers see each opinion's age, so even a repeated one is a change.
pub(crate) fn mark_changed(opinions: &[Opinion], effects: &mut Vec<GroupsEffect>) {
    effects.extend(opinions.iter().map(|o| GroupsEffect::Changed(o.master.clone())));
}

/// Whether the change must be sent to peers at once. Ages alone can wait for the refresh.
pub(super) fn differs(a: &Opinion, b: &Opinion) -> bool {
    without_ages(a) != without_ages(b)
}
