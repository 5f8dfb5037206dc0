//! Pauses writes on the master, and detects when a replica has caught up with it.
//!
//! Writes are never paused for longer than [`LONGEST_PAUSE_MS`] without a break. A predecessor's pause may be in force, or one
//! whose reply was lost. A new pause then gets only the rest of that time, or the old one is ended first.

use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::role::{ReplicaLink, RoleReport};
use sentinel_proto::types::HostPort;
use smol_str::SmolStr;

use crate::model::history::PING_BYTES;
use crate::model::instance::ChangeMark;
use crate::operation::{Operation, OperationResult};
use crate::reconcile::context::{Context, Flow, Reply, WAIT};
use crate::reconcile::work::Origin;
use crate::time::MonoTime;

/// A client that writes meanwhile sees a delay, not an error.
pub(crate) const LONGEST_PAUSE_MS: u64 = 4_500;
/// Offsets are compared this often while writes are paused.
pub(crate) const OFFSET_POLL_MS: u64 = 3;
/// An earlier pause up to this age is continued.
const CONTINUE_WITHIN_MS: u64 = 2_000;
/// An earlier pause that cannot be ended is waited out for this long.
const WAIT_OUT_MS: u64 = 5_000;
/// A shorter pause is not worth starting.
const SHORTEST_PAUSE_MS: u64 = 2_000;

/// `CLIENT PAUSE WRITE` on the master.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    earlier: Earlier,
    /// Pauses that may have reached the master.
    pub(super) count: u32,
    /// When this node's pause expires.
    until: Option<MonoTime>,
}

/// A pause whose end this node does not know.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Earlier {
    #[default]
    None,
    Possible,
    /// It was requested at this time or later.
    Since(MonoTime),
    /// Like `Since`, but the server refuses `CLIENT UNPAUSE`.
    Stuck(MonoTime),
}

#[derive(Debug, PartialEq, Eq)]
enum Next {
    PauseFor(u64),
    EndFirst,
    WaitUntil(MonoTime),
}

fn next(earlier: Earlier, longest_ms: u64, now: MonoTime) -> Next {
    match earlier {
        Earlier::Since(since) if now.ms_since(since) <= CONTINUE_WITHIN_MS => Next::PauseFor(
            longest_ms
                .saturating_sub(now.ms_since(since))
                .max(SHORTEST_PAUSE_MS.min(longest_ms)),
        ),
        Earlier::Possible | Earlier::Since(_) => Next::EndFirst,
        Earlier::Stuck(since) if now.ms_since(since) < WAIT_OUT_MS => {
            Next::WaitUntil(since.plus(WAIT_OUT_MS))
        }
        Earlier::None | Earlier::Stuck(_) => Next::PauseFor(longest_ms),
    }
}

impl Pause {
    pub(super) fn after(origin: Origin) -> Self {
        let earlier = match origin {
            Origin::Own => Earlier::None,
            Origin::TakenOver { opened } => Earlier::Since(opened),
            Origin::Unknown => Earlier::Possible,
        };
        Self {
            earlier,
            ..Self::default()
        }
    }

    /// Requests a pause; `on_reply` handles the reply. `disk_test` is a replica whose disk is tested first.
    pub(crate) fn begin(
        &mut self,
        cx: &mut Context<'_>,
        longest_ms: u64,
        disk_test: Option<HostPort>,
    ) -> Flow {
        super::hold::step(cx)?;
        match next(self.earlier, longest_ms, cx.now) {
            Next::PauseFor(ms) => {
                let lifts_fence =
                    cx.group.options.fences_master() && cx.observations.surveyed.findings.is_empty();
                if cx.send(
                    &cx.group.address,
                    Operation::PauseWrites {
                        ms,
                        disk_test,
                        lifts_fence,
                    },
                ) {
                    (self.count, self.until) = (self.count.saturating_add(1), Some(cx.now.plus(ms)));
                }
            }
            Next::EndFirst => self.end(cx),
            Next::WaitUntil(at) => cx.wake_at(at),
        }
        WAIT
    }

    pub(crate) fn end(&self, cx: &mut Context<'_>) {
        cx.send(&cx.group.address, Operation::ResumeWrites);
    }

    pub(super) fn may_be_active(&self, now: MonoTime) -> bool {
        self.until > Some(now)
    }

    /// Stops relying on a pause. By the server's clock it may last a little longer.
    pub(super) fn abandon(&mut self, catch_up: &CatchUp) {
        self.earlier = Earlier::Since(catch_up.sent);
    }

    /// Returns the catch-up that a new pause begins, if the master has reported its offset.
    pub(crate) fn on_reply(&mut self, cx: &Context<'_>, reply: &Reply<'_>) -> Option<CatchUp> {
        use OperationResult::{Denied, Done, Refused, Unanswered, Unreachable};
        match reply.parts() {
            (Operation::PauseWrites { ms, .. }, Done { .. }) => {
                if reply.report().and_then(|report| report.role) != Some(ReportedRole::Replica) {
                    (self.earlier, self.until) = (Earlier::None, Some(cx.now.plus(*ms)));
                }
                return CatchUp::new(cx, reply, *ms);
            }
            (Operation::PauseWrites { .. }, Refused(_)) => self.until = None,
            (Operation::PauseWrites { .. }, Denied(_) | Unreachable(_)) => {
                (self.count, self.until) = (self.count.saturating_sub(1), None)
            }
            (Operation::PauseWrites { .. }, Unanswered(_)) if self.earlier == Earlier::None => {
                self.earlier = Earlier::Since(reply.command.sent)
            }
            (Operation::ResumeWrites, Done { .. }) => (self.earlier, self.until) = (Earlier::None, None),
            (Operation::ResumeWrites, Refused(_)) => {
                self.until = None;
                self.earlier = match self.earlier {
                    Earlier::None => Earlier::None,
                    Earlier::Possible => Earlier::Stuck(cx.now),
                    Earlier::Since(since) | Earlier::Stuck(since) => Earlier::Stuck(since),
                };
            }
            _ => {}
        }
        None
    }
}

/// The end of a master's replication stream, and the replicas that have reached it.
#[derive(Debug, Clone)]
pub(crate) struct CatchUp {
    /// The server stopped taking writes between these two times.
    pub(crate) sent: MonoTime,
    pub(crate) answered: MonoTime,
    /// The requested length of the pause.
    pub(crate) ms: u64,
    pub(crate) offset: u64,
    pub(crate) replid: Option<SmolStr>,
    /// The master's write counter.
    pub(crate) mark: Option<ChangeMark>,
    reached_by: Vec<HostPort>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Behind,
    Reached,
    /// The replica was promoted before the stream ended, so it will never reach that end.
    Diverged,
}

impl CatchUp {
    pub(super) fn new(cx: &Context<'_>, reply: &Reply<'_>, ms: u64) -> Option<Self> {
        let report = reply.report()?;
        Some(Self {
            sent: reply.command.sent,
            answered: cx.now,
            ms,
            offset: unsigned(report.master_repl_offset)?,
            replid: report.replid.clone(),
            mark: ChangeMark::of(report),
            reached_by: Vec::new(),
        })
    }

    pub(crate) fn is_reached_by(&self, replica: &HostPort) -> bool {
        self.reached_by.contains(replica)
    }

    pub(super) fn is_reached(&self) -> bool {
        !self.reached_by.is_empty()
    }

    /// Handles a replica's reply to ROLE or INFO.
    pub(crate) fn on_reply(&mut self, reply: &Reply<'_>) -> Progress {
        let progress = self.progress(reply.role(), reply.report());
        if progress == Progress::Reached && !self.is_reached_by(reply.server) {
            self.reached_by.push(reply.server.clone());
        }
        progress
    }

    fn progress(&self, role: Option<&RoleReport>, report: Option<&InstanceReport>) -> Progress {
        let is_ours = |replid: &Option<SmolStr>| self.replid.is_some() && *replid == self.replid;
        if !reports_role(role, report, ReportedRole::Master) {
            // An offset counts only in its own stream. A replica that is about to copy the master may show a higher one from before.
            let is_same_stream =
                match report.filter(|report| self.replid.is_some() && report.replid.is_some()) {
                    Some(report) => is_ours(&report.replid),
                    None => matches!(
                        role,
                        None | Some(RoleReport::Replica {
                            link: ReplicaLink::Connected,
                            ..
                        })
                    ),
                };
            return if is_same_stream && offset_of(role, report) >= Some(self.offset) {
                Progress::Reached
            } else {
                Progress::Behind
            };
        }
        // A paused master still sends its `PING`, which is shorter than any write.
        let lacks_no_write =
            |next: u64| next > self.offset || self.offset.saturating_sub(next) == PING_BYTES - 1;
        match report {
            // A predecessor has demoted the master, which already replicates from this server.
            Some(report) if is_ours(&report.replid) => Progress::Reached,
            // `second_repl_offset` is the first offset after the old stream.
            Some(report)
                if is_ours(&report.replid2)
                    && unsigned(report.second_repl_offset).is_some_and(lacks_no_write) =>
            {
                Progress::Reached
            }
            Some(report) if report.second_repl_offset.is_some() => Progress::Diverged,
            _ => Progress::Behind,
        }
    }
}

/// Whether ROLE or INFO reports this role.
pub(super) fn reports_role(
    role: Option<&RoleReport>,
    report: Option<&InstanceReport>,
    wanted: ReportedRole,
) -> bool {
    matches!(
        (role, wanted),
        (Some(RoleReport::Master { .. }), ReportedRole::Master)
            | (Some(RoleReport::Replica { .. }), ReportedRole::Replica)
    ) || report.and_then(|report| report.role) == Some(wanted)
}

fn offset_of(role: Option<&RoleReport>, report: Option<&InstanceReport>) -> Option<u64> {
    unsigned(match role {
        Some(RoleReport::Replica { offset, .. }) => Some(*offset),
        _ => report.and_then(|r| r.slave_repl_offset.or(r.master_repl_offset)),
    })
}

/// Redis reports -1 for an unknown offset.
pub(crate) fn unsigned(offset: Option<i64>) -> Option<u64> {
    u64::try_from(offset?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_pause_is_never_extended_beyond_the_limit() {
        let since = MonoTime(1_000);
        let at = |age_ms: u64, earlier| next(earlier, LONGEST_PAUSE_MS, since.plus(age_ms));
        for earlier in [Earlier::Possible, Earlier::Since(since), Earlier::Stuck(since)] {
            for age in 0..20_000 {
                let is_stuck = matches!(earlier, Earlier::Stuck(_));
                match at(age, earlier) {
                    Next::PauseFor(ms) => {
                        assert!(age + ms <= LONGEST_PAUSE_MS || is_stuck && age >= WAIT_OUT_MS)
                    }
                    Next::EndFirst => assert!(!is_stuck),
                    Next::WaitUntil(time) => assert_eq!((time, is_stuck), (since.plus(WAIT_OUT_MS), true)),
                }
            }
        }
        assert_eq!(at(0, Earlier::None), Next::PauseFor(LONGEST_PAUSE_MS));
    }

    fn paused_at_500() -> CatchUp {
        CatchUp {
            sent: MonoTime(1),
            answered: MonoTime(2),
            ms: 1_000,
            offset: 500,
            replid: Some("new".into()),
            mark: None,
            reached_by: Vec::new(),
        }
    }

    #[test]
    fn a_promoted_replica_may_lack_one_ping() {
        for (lacked, expected) in [
            (0, Progress::Reached),
            (14, Progress::Reached),
            (17, Progress::Diverged),
            (28, Progress::Diverged),
        ] {
            let report = InstanceReport {
                role: Some(ReportedRole::Master),
                replid2: Some("new".into()),
                second_repl_offset: Some(501 - lacked),
                ..InstanceReport::default()
            };
            assert_eq!(
                paused_at_500().progress(None, Some(&report)),
                expected,
                "{lacked}"
            );
        }
    }

    #[test]
    fn an_offset_under_another_replication_id_is_ignored() {
        let catch_up = paused_at_500();
        let reached = |link, offset, replid: Option<&str>| {
            let role = RoleReport::Replica {
                master: HostPort::new("10.0.0.1", 6379),
                link,
                offset,
            };
            let info = replid.map(|id| InstanceReport {
                replid: Some(id.into()),
                slave_repl_offset: Some(offset),
                ..InstanceReport::default()
            });
            catch_up.progress(Some(&role), info.as_ref()) == Progress::Reached
        };
        assert!(reached(ReplicaLink::Connected, 500, None));
        assert!(!reached(ReplicaLink::Connected, 499, None));
        assert!(!reached(ReplicaLink::Sync, 9_000, None));
        assert!(!reached(ReplicaLink::Sync, 9_000, Some("old")));
        assert!(reached(ReplicaLink::Connect, 500, Some("new")));
    }
}
