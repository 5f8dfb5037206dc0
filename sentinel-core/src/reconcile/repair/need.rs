//! Determines what each replica needs in order to replicate from the committed master.

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

use crate::decide::data::protection::{Overwrite, overwrite};
use crate::decide::groups::GroupObservations;
use crate::model::instance::ReplicationLink;
use crate::reconcile::context::Context;
use crate::time::MonoTime;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// It replicates from the master, and its link is up.
    Nothing,
    /// Its link to the master is not up yet.
    AwaitLink,
    /// It is a master.
    Demotion,
    /// It replicates from another master.
    Correction,
    /// It is unreachable, or has not reported since the switch.
    Unknown,
    /// It needs a command, but takes none while it loads its data.
    Loading,
    /// It is an unrelated server, and is left alone.
    Foreign,
    /// It would lose data that the master lacks, and is left alone until an operator decides.
    DataHeld(&'static str),
}

/// What each replica needs, restricted to what the data safety rules allow.
pub(crate) fn needs(cx: &Context<'_>) -> Vec<(HostPort, Need)> {
    // Usually no replica needs anything, so the view is built lazily.
    let mut view = None;
    let mut permitted = |replica: &HostPort, need: Need| match &cx.group.ledger {
        Some(ledger) => super::sync::need(cx, ledger, replica, need),
        None if !matches!(need, Need::Demotion | Need::Correction | Need::AwaitLink) => need,
        None => match overwrite(view.get_or_insert_with(|| cx.view()), replica) {
            Overwrite::Wait if need != Need::AwaitLink => Need::Unknown,
            Overwrite::Unrelated => Need::Foreign,
            other => other.protection_text().map_or(need, Need::DataHeld),
        },
    };
    let replicas = cx.group.replicas.keys();
    replicas
        .map(|replica| {
            (
                replica.clone(),
                permitted(
                    replica,
                    reported(cx.observations, replica, &cx.group.address, cx.now),
                ),
            )
        })
        .collect()
}

/// What a replica needs according to its monitor's report, before the data safety rules apply.
pub(crate) fn reported(
    observations: &GroupObservations,
    replica: &HostPort,
    master: &HostPort,
    now: MonoTime,
) -> Need {
    let Some(facts) = observations
        .instances
        .get(replica)
        .filter(|f| f.is_reachable(now, 1_000) || f.cannot_persist())
    else {
        return Need::Unknown;
    };
    // The master under another address must never be told to replicate from itself.
    if !facts.run_id.is_empty()
        && observations
            .instances
            .get(master)
            .is_some_and(|master| master.run_id == facts.run_id)
    {
        return Need::Nothing;
    }
    let Some(report) = facts
        .report
        .as_ref()
        .filter(|report| report.at >= observations.config_since)
    else {
        return Need::Unknown;
    };
    let need = match (&report.follows, report.link) {
        _ if report.role == ReportedRole::Master => Need::Demotion,
        (Some(followed), _) if followed != master => Need::Correction,
        (Some(_), ReplicationLink::Up) => return Need::Nothing,
        // It is not connected yet, or its master's name is being resolved.
        _ => return Need::AwaitLink,
    };
    if facts.class == EvidenceClass::Loading {
        Need::Loading
    } else {
        need
    }
}
