//! What a replica may be given of what it needs.

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

use super::reconf::{Need, need_by_report};
use super::work::Scene;
use crate::data::{AttachRow, Attachment, Room, Standing};
use crate::groups::GroupSoft;
use crate::lineage::{Kinship, Sign};
use crate::replicated::Step;

/// A switch is mostly committed well within this, and paused clients do not wait for another look then. A faster restart goes unnoticed.
const RESTART_MS: u64 = 50;

/// What becomes of an order, by what it does to the data.
pub(super) fn permitted(room: &Room<'_>, replica: &HostPort, need: Need) -> Need {
    match room.attach(replica) {
        (Attachment::Do | Attachment::DoWithLoss, _) => need,
        (Attachment::Wait, _) => Need::Unknown,
        (Attachment::Refuse, AttachRow::Foreign) => Need::Foreign,
        (Attachment::Refuse | Attachment::Candidate | Attachment::Ask, row) => Need::Held(row),
    }
}

/// What everybody seems to be beside a master of which nothing new is known.
const AHEAD_OF_UNREAD: Need = Need::Held(AttachRow::MasterDownYAhead);

/// A promotion closes the connections of the monitors. Until the new master is read again, or down, nobody is said to hold more, and
/// the plan stays open: closed, it would leave the old master's writes paused.
pub(super) fn await_new_master(soft: &GroupSoft, scene: &Scene<'_>, needs: &mut [(HostPort, Need)]) {
    let master = soft.instances.get(&scene.group.address);
    let is_unread = master.is_some_and(|facts| {
        let shown = facts.shown.as_ref().filter(|_| facts.is_shown && facts.connected);
        facts.sdown_since.is_none() && shown.is_none_or(|shown| shown.role == ReportedRole::Replica)
    });
    for (_, need) in needs
        .iter_mut()
        .filter(|(_, need)| is_unread && *need == AHEAD_OF_UNREAD)
    {
        *need = Need::Unknown;
    }
}

/// Whether the old master of a planned failover is demoted without another probe. One that would copy a master that came back without
/// its data is not hurried on.
pub(super) fn may_follow_at_once(soft: &GroupSoft, scene: &Scene<'_>, old: &HostPort) -> bool {
    let room = scene.room(soft);
    // What the monitors have is of before the pause, and of two moments: the executor has compared them since.
    let was_equal = || {
        let shown = room.server(&scene.group.address).shown;
        let compared = soft
            .work
            .reconfiguring()
            .and_then(|attempt| attempt.loss_bound_bytes);
        compared == Some(0) && shown.is_some_and(|shown| shown.role == ReportedRole::Replica)
    };
    let is_permitted = match permitted(&room, old, Need::Demotion) {
        AHEAD_OF_UNREAD => was_equal(),
        need => !matches!(need, Need::Foreign | Need::Held(_)),
    };
    is_permitted
        && !may_have_restarted(&room, scene)
        && !room.has_stepped_up(old)
        && room.returned().is_none()
}

/// Whether the new master has not been read on its present connection, or loads, and its promotion is long enough ago for another process to be there.
fn may_have_restarted(room: &Room<'_>, scene: &Scene<'_>) -> bool {
    let mut steps = scene.group.plan.iter().flat_map(|plan| &plan.timeline);
    room.server(&scene.group.address).standing == Standing::Unread
        && steps.any(|(step, at)| *step == Step::Promoted && scene.wall.0.abs_diff(at.0) > RESTART_MS)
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
