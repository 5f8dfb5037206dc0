//! What the operations of a revocation came to: see [`super::revoke`].

use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::role::{ReplicaLink, RoleReport};
use sentinel_proto::types::{HostPort, WallTime};

use super::drive::offset_of;
use crate::groups::execution::{Pause, Promoting, Revoke, Unknown};
use crate::operation::{Operation, OperationResult};
use crate::replicated::PlanOutcome;
use crate::time::MonoTime;

/// Takes the result of an operation of the revocation. `replica` is the chosen one.
pub(super) fn advance(
    attempt: &mut Promoting,
    replica: Option<&HostPort>,
    (what, result): (&Operation, &OperationResult),
    (sent, now): (MonoTime, MonoTime),
    wall: WallTime,
) {
    match (what, result) {
        (Operation::PauseWrites { ms, rehearsal }, _) => {
            let is_paused = matches!(result, OperationResult::Done { .. });
            attempt.target.is_rehearsed = is_paused && rehearsal.as_ref() == replica;
            paused(attempt, result, *ms, (sent, now), wall);
        }
        (Operation::ResumeWrites, OperationResult::Done { .. }) => attempt.resumed(false, now),
        (Operation::ResumeWrites, OperationResult::Refused(_)) => attempt.resumed(true, now),
        (Operation::StepDown { .. }, OperationResult::Done { role, report }) => {
            if matches!(role, Some(RoleReport::Replica { .. })) {
                attempt.note_step_down(report.as_deref(), (sent, now));
            }
        }
        // One that cannot be demoted must not get a second master beside it.
        (Operation::StepDown { .. }, OperationResult::Denied(_) | OperationResult::Unreachable(_)) => {
            attempt.old.may_have_stepped = false;
        }
        (Operation::StepDown { .. }, OperationResult::Refused(_)) => {
            attempt.old.may_have_stepped = false;
            attempt.way_back = Some(PlanOutcome::RevokeTimeout);
        }
        // The master has restarted, which ended the pause and voids the comparison.
        (Operation::StepDown { .. }, OperationResult::Unfit(_)) => {
            attempt.old.may_have_stepped = false;
            attempt.forget_pause();
        }
        (Operation::StepUp { .. }, OperationResult::Done { role, .. }) => {
            if matches!(role, Some(RoleReport::Master { .. })) {
                (attempt.old.stepped_down, attempt.old.may_have_stepped) = (false, false);
                attempt.old.revoke = Revoke::Idle;
            }
        }
        (Operation::StepUp { .. }, OperationResult::Refused(_) | OperationResult::Unfit(_)) => {
            attempt.old.step_up_after = Some(now.plus(super::revoke::ASK_AGAIN_MS))
        }
        (Operation::TakeBack { .. }, OperationResult::Done { role, .. }) => {
            if matches!(role, Some(RoleReport::Replica { .. })) {
                attempt.target.promoted_at = None;
                attempt.target.is_unresolved = false;
                attempt.backoff.not_before = None;
                // What was seen of it before does not count.
                attempt.target.since = sent;
            }
        }
        (Operation::TakeBack { .. }, OperationResult::Refused(_)) => {
            // What a master is that should be none is put right between plans, too.
            attempt.target.promoted_at = None;
            attempt.target.is_unresolved = false;
        }
        (Operation::ReadRole | Operation::ReadReplication, OperationResult::Done { role, report }) => {
            looked(attempt, replica, (role.as_ref(), report.as_deref()), wall);
        }
        _ => {}
    }
}

/// The answer to CLIENT PAUSE, with what the server says about its stream.
fn paused(
    attempt: &mut Promoting,
    result: &OperationResult,
    ms: u64,
    (sent, now): (MonoTime, MonoTime),
    wall: WallTime,
) {
    match result {
        // A predecessor came this far.
        OperationResult::Done { report, .. }
            if report
                .as_ref()
                .is_some_and(|r| r.role == Some(ReportedRole::Replica)) =>
        {
            attempt.note_step_down(report.as_deref(), (sent, now));
        }
        OperationResult::Done { report, .. } => {
            let offset = report.as_ref().and_then(|r| r.master_repl_offset);
            attempt.old.unknown_pause = Unknown::No;
            attempt.old.revoked_at = Some(wall);
            attempt.old.paused_until = Some(now.plus(ms));
            attempt.old.revoke = match offset.and_then(|o| u64::try_from(o).ok()) {
                Some(offset) => Revoke::Paused(Pause {
                    sent,
                    answered: now,
                    ms,
                    offset,
                    mark: report.as_deref().and_then(crate::instance::ChangeMark::of),
                    replid: report.as_ref().and_then(|r| r.replid.clone()),
                    equal: None,
                }),
                None => Revoke::Blind,
            };
        }
        OperationResult::Refused(_) => {
            attempt.old.paused_until = None;
            attempt.old.revoke = Revoke::NoPause;
        }
        OperationResult::Denied(_) | OperationResult::Unreachable(_) => {
            attempt.old.pauses = attempt.old.pauses.saturating_sub(1);
            attempt.old.paused_until = None;
        }
        OperationResult::Unanswered(_) if attempt.old.unknown_pause == Unknown::No => {
            attempt.old.unknown_pause = Unknown::Since(sent);
        }
        OperationResult::Unanswered(_) | OperationResult::Unfit(_) => {}
    }
}

/// What the chosen replica says about itself.
fn looked(
    attempt: &mut Promoting,
    replica: Option<&HostPort>,
    (role, report): (Option<&RoleReport>, Option<&InstanceReport>),
    wall: WallTime,
) {
    let by_info = report.and_then(|r| r.role);
    let is_master = matches!(role, Some(RoleReport::Master { .. })) || by_info == Some(ReportedRole::Master);
    let is_replica =
        matches!(role, Some(RoleReport::Replica { .. })) || by_info == Some(ReportedRole::Replica);
    if is_replica {
        attempt.target.promoted_at = None;
        attempt.target.is_unresolved = false;
    }
    // Where nothing is compared or taken back, who it is decides as well: its monitor knows.
    if is_master && (attempt.way_back.is_some() || matches!(attempt.old.revoke, Revoke::Paused(_))) {
        attempt.target.promoted_at = attempt.target.promoted_at.or(Some(wall));
    }
    let Revoke::Paused(pause) = &mut attempt.old.revoke else {
        return;
    };
    let has_all = match is_master {
        true => report.is_some_and(|report| pause.is_contained_in(report)),
        false => pause.is_reached_by(role, report),
    };
    if has_all {
        pause.equal = replica.cloned();
        attempt.backoff.not_before = None;
    } else if is_master && report.is_some_and(|r| r.second_repl_offset.is_some()) {
        // The master went on after it had branched off.
        attempt.target.has_branched_off = true;
        attempt.backoff.not_before = None;
    }
}

impl Pause {
    /// Whether a replica has got all of this stream. An offset counts in the stream that it belongs to: one that lost the master, and
    /// is about to copy it, may show a higher one of what was before.
    fn is_reached_by(&self, role: Option<&RoleReport>, report: Option<&InstanceReport>) -> bool {
        let ids = self.replid.as_ref().zip(report.and_then(|r| r.replid.as_ref()));
        let is_linked = |role: &RoleReport| {
            matches!(
                role,
                RoleReport::Replica {
                    link: ReplicaLink::Connected,
                    ..
                }
            )
        };
        let is_of_it = match ids {
            Some((stream, of)) => stream == of,
            None => role.is_none_or(is_linked),
        };
        is_of_it && offset_of(role, report).is_some_and(|reached| reached >= self.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_of_another_stream_says_nothing() {
        let pause = Pause {
            mark: Default::default(),
            sent: MonoTime(1),
            answered: MonoTime(2),
            ms: 1_000,
            offset: 500,
            replid: Some("new".into()),
            equal: None,
        };
        let role = |link, offset| RoleReport::Replica {
            master: HostPort::new("10.0.0.1", 6379),
            link,
            offset,
        };
        let info = |id: &str, offset| InstanceReport {
            replid: Some(id.into()),
            slave_repl_offset: Some(offset),
            ..InstanceReport::default()
        };
        let connected = |offset| role(ReplicaLink::Connected, offset);
        assert!(pause.is_reached_by(Some(&connected(500)), None));
        assert!(!pause.is_reached_by(Some(&connected(499)), None));
        assert!(!pause.is_reached_by(Some(&role(ReplicaLink::Sync, 9_000)), None));
        let copying = role(ReplicaLink::Sync, 9_000);
        assert!(!pause.is_reached_by(Some(&copying), Some(&info("old", 9_000))));
        let cut_off = role(ReplicaLink::Connect, 500);
        assert!(pause.is_reached_by(Some(&cut_off), Some(&info("new", 500))));
    }
}
