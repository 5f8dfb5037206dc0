//! What the executor remembers between the choice and the switch: of the chosen replica, and of the master that it is to replace.

use sentinel_proto::info::InstanceReport;
use sentinel_proto::types::{HostPort, WallTime};
use smol_str::SmolStr;

use super::{Handover, Releases, Revoke, Tenure, Unknown};
use crate::replicated::{Plan, PlanCause, PlanOutcome};
use crate::time::MonoTime;

/// See the module's description.
#[derive(Debug, Clone)]
pub(crate) struct Promoting {
    pub(crate) tenure: Tenure,
    pub(crate) target: Target,
    pub(crate) old: OldMaster,
    pub(crate) backoff: Backoff,
    /// The plan is to end like this, once everything is as it was.
    pub(crate) way_back: Option<PlanOutcome>,
    pub(crate) is_coordinated: bool,
    pub(crate) handover: Handover,
    pub(crate) releases: Releases,
    pub(crate) waiting_announced: bool,
    pub(crate) loss_bound_bytes: Option<u64>,
    /// The `run_id` of the old master of which that is an estimate; `None` = it is none.
    pub(crate) estimated_process: Option<SmolStr>,
    replica: HostPort,
}

/// The chosen replica. Nothing of it is true of the next one.
#[derive(Debug, Clone, Default)]
pub(crate) struct Target {
    /// What was seen of it before does not count.
    pub(crate) since: MonoTime,
    /// It is not what was chosen any more.
    pub(crate) is_unfit: bool,
    /// It was told to write its file before the pause.
    pub(crate) is_rehearsed: bool,
    /// It refused the promotion.
    pub(crate) is_refused: bool,
    /// A promotion may be on its way, or done, without an answer: the plan must not be closed.
    pub(crate) is_unresolved: bool,
    /// The same, before the promotion that is on its way was sent.
    pub(crate) before_promotion: bool,
    /// ROLE said master after the promotion was sent, at this wall time.
    pub(crate) promoted_at: Option<WallTime>,
    /// What it showed of its stream right after that.
    pub(crate) promoted_shows: Option<Box<InstanceReport>>,
    /// It is a master by now, and the old one has writes that it does not have.
    pub(crate) has_branched_off: bool,
    /// Since when it is to be made a replica again.
    pub(crate) taking_back_since: Option<MonoTime>,
    /// It stays a master, for what it holds.
    pub(crate) is_left: bool,
    /// A switch to it may be committed at any time.
    pub(crate) switch_proposed: bool,
    /// So may the choice of another one.
    pub(crate) other_proposed: bool,
}

/// A master that can still be reached: see `failover/revoke.rs`.
#[derive(Debug, Clone, Default)]
pub(crate) struct OldMaster {
    pub(crate) revoke: Revoke,
    pub(crate) revoked_at: Option<WallTime>,
    /// Pauses of writes that were asked for.
    pub(crate) pauses: u32,
    pub(crate) unknown_pause: Unknown,
    /// It may hold writes back until then, as far as this node asked for it.
    pub(crate) paused_until: Option<MonoTime>,
    /// It was told to be a replica.
    pub(crate) may_have_stepped: bool,
    /// It refused to become the master again, and is not asked before this time.
    pub(crate) step_up_after: Option<MonoTime>,
    /// It is one, and takes no writes.
    pub(crate) stepped_down: bool,
    /// What it took after it had been compared, in bytes; `None` = not known.
    pub(crate) written_late: Option<u64>,
    /// The id of the stream that it hands over.
    pub(crate) handed_id: Option<SmolStr>,
    /// Whom it followed when it was last asked about its hand-over.
    pub(crate) follows: Option<HostPort>,
}

/// When the next order may be given.
#[derive(Debug, Clone, Default)]
pub(crate) struct Backoff {
    tries: u32,
    pub(crate) first_failure: Option<MonoTime>,
    pub(crate) not_before: Option<MonoTime>,
}

impl Backoff {
    /// 0.1 s doubling to 5 s.
    pub(crate) fn retry(&mut self, now: MonoTime) {
        let pause = 100u64.saturating_mul(1 << self.tries.min(6)).min(5_000);
        self.tries = self.tries.saturating_add(1);
        self.not_before = Some(now.plus(pause));
    }

    /// The same, and it counts against the replica.
    pub(crate) fn fail(&mut self, now: MonoTime) {
        self.first_failure = self.first_failure.or(Some(now));
        self.retry(now);
    }
}

impl Promoting {
    /// The choice was applied just now: nobody has sent anything.
    pub(crate) fn new(
        tenure: Tenure,
        unknown_pause: Unknown,
        plan: &Plan,
        replica: &HostPort,
        now: MonoTime,
    ) -> Self {
        Self {
            tenure,
            target: Target {
                since: now,
                ..Target::default()
            },
            old: OldMaster {
                unknown_pause,
                ..OldMaster::default()
            },
            backoff: Backoff::default(),
            way_back: None,
            is_coordinated: plan.cause == PlanCause::Coordinated,
            handover: Handover::Idle,
            releases: Releases::default(),
            waiting_announced: false,
            loss_bound_bytes: None,
            estimated_process: None,
            replica: replica.clone(),
        }
    }

    /// A former executor, or this node before it was started again, may have sent any order.
    pub(crate) fn inherited(mut self) -> Self {
        self.target.is_unresolved = true;
        self.handover = Handover::Look { refused: false };
        self
    }

    /// The plan names this replica, which may be another one than before.
    pub(crate) fn turn_to(&mut self, replica: &HostPort, now: MonoTime) {
        if self.replica != *replica {
            self.replica = replica.clone();
            self.target = Target {
                since: now,
                ..Target::default()
            };
            self.backoff = Backoff::default();
            self.way_back = None;
        }
    }

    /// It has all of failover-timeout once more.
    pub(crate) fn restart_clock(&mut self, now: MonoTime) {
        self.tenure.started = now;
        self.backoff = Backoff::default();
    }
}

impl Promoting {
    pub(crate) fn take_over_seen(&mut self, wall: WallTime) {
        self.target.promoted_at = Some(wall);
        // The master waits for equal offsets before it steps down.
        self.loss_bound_bytes = Some(0);
    }

    /// As far as known, the master itself promoted the replica; one that this node promoted needs no release.
    pub(crate) fn was_handed_over(&self) -> bool {
        self.is_coordinated && self.handover != Handover::Over
    }
}
