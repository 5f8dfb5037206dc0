//! Decides from a server's facts whether it is subjectively down (SDOWN).

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::ReportedRole;

use super::links::refusal_period_ms;
use super::types::{Assignment, ProbeLevel, probe_period_ms};
use crate::model::instance::{InstanceFacts, Report};
use crate::time::MonoTime;

/// A server that replies `-BUSY` is running, so it gets at least this long: three times Redis's default busy threshold.
const BUSY_TIMEOUT_MS: u64 = 15_000;
/// Refused connects needed for an early SDOWN.
pub(super) const CRASH_REFUSED_COUNT: u32 = 3;

/// Why an instance is subjectively down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// No acceptable answer for down-after.
    Silence,
    /// It has refused connections for crash-down-after, or closed them and accepted none.
    Crash,
    /// A master has reported the replica role for down-after.
    WrongRole,
    /// A master that restarted and is not ready after `master-reboot-down-after-period`.
    Reboot,
}

/// A verdict, and when it could change by the passing of time alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Judgement {
    /// Why the server is down; `None` if it is up.
    pub down: Option<Cause>,
    /// The next deadline; `None` if only an input can change the verdict.
    pub next: Option<MonoTime>,
}

/// Computes the verdict. The deadline for silence is extended by `own_delay_ms`, the time that a reply may wait in this process.
#[must_use]
pub fn judge(facts: &InstanceFacts, assignment: &Assignment, own_delay_ms: u64, now: MonoTime) -> Judgement {
    if facts.class == EvidenceClass::OurFault && facts.sdown_since.is_none() {
        return Judgement {
            down: None,
            next: None,
        };
    }
    // A failure's start is known only to within one probe period, so assume the earliest if a quorum agrees, and keep to that.
    let agreed = assignment.probe_level == ProbeLevel::Agreed && assignment.role == ReportedRole::Master;
    let assumes_earliest = agreed || facts.sdown_since.is_some();
    let margin = |period_ms: u64| if assumes_earliest { period_ms } else { 0 };
    let [mut silence, mut crash, mut reboot, mut wrong_role] = [None; 4];
    if let Some(since) = facts.silent_since.filter(|_| facts.class != EvidenceClass::Auth) {
        let limit_ms = match facts.class {
            EvidenceClass::Busy if !facts.is_unkillable => assignment.down_after_ms.max(BUSY_TIMEOUT_MS),
            _ if assignment.role == ReportedRole::Master => {
                let down_after_ms = assignment.down_after_ms;
                let half = probe_period_ms(down_after_ms) / 2;
                down_after_ms.saturating_sub(half).saturating_sub(margin(half))
            }
            _ => assignment.down_after_ms,
        };
        silence = Some((since.plus(limit_ms).plus(own_delay_ms), Cause::Silence));
        let crashed = facts.class == EvidenceClass::Refused && facts.refused_count >= CRASH_REFUSED_COUNT;
        if facts.has_vanished && assignment.crash_down_after_ms > 0 {
            crash = Some((since, Cause::Crash));
        } else if crashed && assignment.crash_down_after_ms > 0 {
            let limit_ms = assignment.crash_down_after_ms;
            let limit_ms = limit_ms.saturating_sub(margin(refusal_period_ms(limit_ms)));
            crash = Some((facts.class_since.plus(limit_ms), Cause::Crash));
        }
    }
    if assignment.role == ReportedRole::Master {
        if let Some(since) = facts
            .rebooting_since
            .filter(|_| assignment.reboot_down_after_ms > 0)
        {
            reboot = Some((since.plus(assignment.reboot_down_after_ms), Cause::Reboot));
        }
        wrong_role = wrong_role_deadline(facts, assignment).map(|at| (at, Cause::WrongRole));
    }
    let deadlines = [silence, crash, reboot, wrong_role].into_iter().flatten();
    match deadlines.clone().find(|(deadline, _)| *deadline <= now) {
        Some((_, cause)) => Judgement {
            down: Some(cause),
            next: None,
        },
        None => Judgement {
            down: None,
            next: deadlines.map(|(deadline, _)| deadline).min(),
        },
    }
}

/// When a master that reports the replica role counts as down.
fn wrong_role_deadline(facts: &InstanceFacts, assignment: &Assignment) -> Option<MonoTime> {
    // A replica of itself was parked by the sentinels (`data-park`), which is not a wrong role.
    let is_replica =
        |r: &&Report| r.role == ReportedRole::Replica && r.follows.as_ref() != Some(&facts.address);
    let report = facts.report.as_ref().filter(is_replica)?;
    // Sentinel's two INFO periods leave time to import data from an outside server.
    let import_ms = match &report.follows {
        Some(master) if assignment.group.contains(master) => 0,
        _ => assignment.conditions.periods.info_ms.saturating_mul(2),
    };
    Some(report.role_since.plus(assignment.down_after_ms).plus(import_ms))
}
