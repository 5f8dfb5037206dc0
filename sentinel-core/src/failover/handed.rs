//! What the operations of a hand-over came to: see [`super::coordinated`].

use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::role::RoleReport;
use sentinel_proto::types::{HostPort, WallTime};

use super::coordinated::MASTER_POLL_MS;
use super::drive::offset_of;
use crate::groups::execution::{Attempt, Claim, Handover, Promoting};
use crate::operation::{Operation, OperationResult};

use crate::groups::GroupSoft;
use crate::time::MonoTime;

/// A release without an answer is sent again after this long.
const RELEASE_PAUSE_MS: u64 = 200;

/// What a server says about a hand-over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stand {
    /// A master that hands nothing over.
    Master,
    /// At it.
    Trying,
    /// A replica.
    Replica,
}

fn stand(report: &InstanceReport) -> Option<Stand> {
    let trying = report.is_handing_over();
    match report.role? {
        _ if trying => Some(Stand::Trying),
        ReportedRole::Master => Some(Stand::Master),
        ReportedRole::Replica => Some(Stand::Replica),
    }
}

fn accepted(attempt: &mut Promoting, report: Option<&InstanceReport>, now: MonoTime) -> Handover {
    let offset = report.and_then(|r| r.master_repl_offset);
    attempt.old.handed_id = report.and_then(|r| r.replid.clone());
    Handover::Accepted {
        since: now,
        offset: offset.and_then(|o| u64::try_from(o).ok()),
        reached: false,
        look_at: now.plus(MASTER_POLL_MS),
        claim: Claim::None,
    }
}

/// Takes the result of an operation of the hand-over on the chosen replica (`by_replica`) or on the master. `None` = not one of
/// it; else whether the replica said that it is a master.
pub(super) fn advance(
    attempt: &mut Promoting,
    by_replica: bool,
    what: &Operation,
    result: &OperationResult,
    now: MonoTime,
    wall: WallTime,
) -> Option<bool> {
    if matches!(result, OperationResult::Denied(_)) {
        return None;
    }
    match (what, result) {
        (Operation::HandOver { .. }, OperationResult::Done { report, .. }) => {
            attempt.old.revoked_at = attempt.old.revoked_at.or(Some(wall));
            attempt.handover = accepted(attempt, report.as_deref(), now);
        }
        (Operation::HandOver { .. }, OperationResult::Refused(_)) => {
            attempt.handover = Handover::Look { refused: true };
        }
        (Operation::HandOver { .. }, _) => {
            attempt.handover = Handover::Look { refused: false };
            attempt.backoff.retry(now);
        }
        (Operation::ReadReplication, result) if by_replica => return claimed(attempt, result, wall),
        (
            Operation::ReadReplication | Operation::CallOff,
            OperationResult::Done {
                report: Some(report), ..
            },
        ) => looked(attempt, what, report, now),
        (Operation::ReadReplication | Operation::CallOff, _) => attempt.backoff.retry(now),
        (Operation::ResumeWrites, OperationResult::Unreachable(_) | OperationResult::Unanswered(_))
            if attempt.handover == Handover::Resume =>
        {
            attempt.backoff.retry(now);
        }
        (Operation::ResumeWrites, _) if attempt.handover == Handover::Resume => {
            attempt.handover = Handover::Undone;
        }
        (Operation::ReadRole, result) => return polled(attempt, result, wall),
        _ => return None,
    }
    Some(false)
}

fn looked(attempt: &mut Promoting, what: &Operation, report: &InstanceReport, now: MonoTime) {
    let Some(stand) = stand(report) else {
        return attempt.backoff.retry(now);
    };
    attempt.old.follows = report.master();
    attempt.handover = match (attempt.handover, stand) {
        (Handover::Look { refused: false }, Stand::Master) => Handover::Idle,
        (Handover::Look { .. } | Handover::Accepted { .. }, Stand::Master) => Handover::Resume,
        (Handover::Look { .. }, Stand::Trying) => accepted(attempt, Some(report), now),
        (Handover::Look { .. } | Handover::Accepted { .. }, Stand::Replica) => {
            Handover::Handed { since: now }
        }
        (same, _) => same,
    };
    if *what == Operation::CallOff && stand == Stand::Trying {
        attempt.backoff.retry(now);
    }
}

fn polled(attempt: &mut Promoting, result: &OperationResult, wall: WallTime) -> Option<bool> {
    let (Handover::Accepted { .. } | Handover::Handed { .. }) = attempt.handover else {
        return None;
    };
    let OperationResult::Done { role, report } = result else {
        return Some(false);
    };
    if matches!(role, Some(RoleReport::Master { .. })) {
        // Another process may have been started in its place.
        if let Handover::Accepted { claim, .. } = &mut attempt.handover {
            if attempt.old.handed_id.is_some() {
                *claim = Claim::Made;
                attempt.backoff.not_before = None;
                return Some(false);
            }
        }
        attempt.take_over_seen(wall);
        return Some(true);
    }
    if let Handover::Accepted {
        offset: Some(offset),
        reached,
        ..
    } = &mut attempt.handover
    {
        *reached |= offset_of(role.as_ref(), report.as_deref()).is_some_and(|o| o >= *offset);
    }
    Some(false)
}

/// A master in the place of the chosen replica is that replica if its stream branched off where the master's ended.
fn claimed(attempt: &mut Promoting, result: &OperationResult, wall: WallTime) -> Option<bool> {
    let Handover::Accepted { offset, claim, .. } = &mut attempt.handover else {
        return None;
    };
    let report = match result {
        OperationResult::Done {
            report: Some(report), ..
        } => report,
        // Nothing can be compared.
        OperationResult::Refused(_) => {
            attempt.take_over_seen(wall);
            return Some(true);
        }
        _ => return Some(false),
    };
    if report.role != Some(ReportedRole::Master) {
        *claim = Claim::None;
        return Some(false);
    }
    let branched = report.second_repl_offset.and_then(|o| u64::try_from(o).ok());
    let has_all = offset.is_none_or(|offset| branched.is_some_and(|first| first > offset));
    if report.replid2 != attempt.old.handed_id || !has_all {
        *claim = Claim::False;
        return Some(false);
    }
    attempt.target.promoted_shows = Some(report.clone());
    attempt.take_over_seen(wall);
    Some(true)
}

/// Takes the result of a release. An old master that refuses because it still is one is demoted like any other.
pub(super) fn released(soft: &mut GroupSoft, instance: &HostPort, result: &OperationResult, now: MonoTime) {
    let releases = match soft.work.attempt.as_deref_mut() {
        Some(Attempt::Promoting(promoting)) => &mut promoting.releases,
        Some(Attempt::Reconfiguring(reconfiguring)) => &mut reconfiguring.releases,
        Some(Attempt::Choosing(..)) | None => return,
    };
    if result.is_answer() {
        releases.done.insert(instance.clone());
    } else {
        releases.not_before = Some(now.plus(RELEASE_PAUSE_MS));
    }
}
