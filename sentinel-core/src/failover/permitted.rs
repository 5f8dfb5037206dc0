//! What a replica may be given of what it needs.

use sentinel_proto::types::HostPort;

use super::reconf::{Need, need_by_report};
use crate::data::{AttachRow, Attachment, Room};
use crate::groups::GroupSoft;
use crate::lineage::{Kinship, Sign};

/// What becomes of an order, by what it does to the data.
pub(super) fn permitted(room: &Room<'_>, replica: &HostPort, need: Need) -> Need {
    match room.attach(replica) {
        (Attachment::Do | Attachment::DoWithLoss, _) => need,
        (Attachment::Wait, _) => Need::Unknown,
        (Attachment::Refuse, AttachRow::Foreign) => Need::Foreign,
        (Attachment::Refuse | Attachment::Candidate | Attachment::Ask, row) => Need::Held(row),
    }
}

/// By its own history alone it is somebody else's; another server, or an earlier process, showed the id between.
pub(super) fn traced(room: &Room<'_>, soft: &GroupSoft, replica: &HostPort, master: &HostPort) -> Need {
    let facts = soft.instances.get(replica);
    let is_by_history = |sign| matches!(sign, Sign::OtherHistory | Sign::NoHistory);
    let shows_others = facts.filter(|f| matches!(f.kinship, Kinship::Foreign(sign) if is_by_history(sign)));
    let report = shows_others.and_then(|f| f.report.as_ref());
    let is_placed = room.server(replica).position().is_some() && room.is_traced(replica);
    let need = report
        .filter(|_| is_placed)
        .map(|report| need_by_report(report, master));
    need.map_or(Need::Foreign, |need| permitted(room, replica, need))
}
