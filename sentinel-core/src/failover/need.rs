//! What each replica needs in order to replicate from the committed master.

use crate::data::protection::{Overwrite, overwrite};
use crate::groups::GroupSoft;
use crate::groups::execution::Scene;
use crate::instance::{ReplicationLink, Report};
use crate::time::MonoTime;
use sentinel_proto::EvidenceClass;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

/// What a replica needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// Follows the master, link up.
    Nothing,
    /// Follows the master, link not up yet.
    Patience,
    /// Is a master.
    Demotion,
    /// Follows another master.
    Correction,
    /// Not reachable, or nothing known since the switch.
    Unknown,
    /// Wrong, but still loading its data: it takes no orders until it has.
    Loading,
    /// Not a server of this group: it is left alone.
    Foreign,
    /// It would lose data that the master does not have: it is left alone until an operator says what is to be.
    Held(&'static str),
}

pub(super) fn need(soft: &GroupSoft, replica: &HostPort, master: &HostPort, now: MonoTime) -> Need {
    let facts = soft.instances.get(replica);
    let Some(facts) = facts.filter(|f| f.is_reachable(now, 1_000) || f.cannot_persist()) else {
        return Need::Unknown;
    };
    let of_master = soft.instances.get(master).map(|f| &f.run_id);
    if !facts.run_id.is_empty() && of_master == Some(&facts.run_id) {
        // The master itself under another address: it must never be told to follow itself.
        return Need::Nothing;
    }
    match &facts.report {
        Some(report) if report.at >= soft.config_since => match need_by_report(report, master) {
            Need::Demotion | Need::Correction if facts.class == EvidenceClass::Loading => Need::Loading,

            need => need,
        },
        _ => Need::Unknown,
    }
}

pub(super) fn need_by_report(report: &Report, master: &HostPort) -> Need {
    match report.role {
        ReportedRole::Master => Need::Demotion,
        _ => match (&report.follows, report.link) {
            (Some(followed), _) if followed != master => Need::Correction,
            (Some(_), ReplicationLink::Up) => Need::Nothing,
            // Not connected yet, or the name of what it follows is being looked up.
            _ => Need::Patience,
        },
    }
}

/// What each replica of the group needs, and may be given.
pub(super) fn needs(soft: &GroupSoft, scene: &Scene<'_>) -> Vec<(HostPort, Need)> {
    let master = &scene.group.address;
    let replicas = scene.group.replicas.keys();
    let wanted = replicas.map(|r| (r.clone(), need(soft, r, master, scene.now)));
    // Mostly nobody needs anything.
    let mut view = None;
    let permitted = wanted.map(|(replica, need)| {
        if let Some(ledger) = &scene.group.ledger {
            let need = super::sync_replicas::need(soft, ledger, &replica, need);
            return (replica, need);
        }
        if !matches!(need, Need::Demotion | Need::Correction | Need::Patience) {
            return (replica, need);
        }
        let need = match overwrite(view.get_or_insert_with(|| scene.view(soft)), &replica) {
            Overwrite::Wait if need != Need::Patience => Need::Unknown,
            Overwrite::Unrelated => Need::Foreign,
            other => other.held().map_or(need, Need::Held),
        };
        (replica, need)
    });
    permitted.collect()
}
