//! A plan is the Raft log's record of one failover: its cause, leader, chosen replica, progress and outcome.
//!
//! The failover leader is the sentinel that carries the plan out. Any other sentinel can take over from this record.

use sentinel_proto::evidence::EvidenceClass;
use sentinel_proto::types::{HostPort, NodeId, SentinelId, WallTime};
use serde::{Deserialize, Serialize};

/// Why a plan was opened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlanCause {
    /// At least `odown_quorum` sentinels judged the master down.
    ObjectivelyDown {
        /// Sentinels that agreed.
        agreeing: u32,
        /// `odown_quorum` of the group.
        odown_quorum: u32,
    },
    /// `SENTINEL FAILOVER`: writes are paused until the replica has caught up, and then the master is demoted.
    Forced,
    /// `SENTINEL FAILOVER ... COORDINATED`: only release 0.6.0 and earlier open such a plan, and they send the master
    /// `FAILOVER TO`. It is finished like [`PlanCause::Forced`], whose pause aborts that command or finds the roles swapped.
    Coordinated,
    /// `SENTINEL FAILOVER ... TO <host> <port>`: like [`PlanCause::Forced`], but only the named replica may be promoted.
    Named {
        /// `ACCEPT-LOSS`: promote it even if it is empty while others have keys, or lacks some of the master's writes.
        accept_loss: bool,
    },
}

impl PlanCause {
    /// Name in the admin API.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::ObjectivelyDown { .. } => "odown",
            Self::Forced => "forced",
            Self::Coordinated => "coordinated",
            Self::Named { .. } => "named",
        }
    }

    /// Whether an operator requested the failover. The old master may then be up, and must not accept writes after the switch.
    #[must_use]
    pub fn is_requested(&self) -> bool {
        matches!(self, Self::Forced | Self::Coordinated | Self::Named { .. })
    }
}

/// One sentinel's evidence when the plan was opened, kept for the audit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvidenceNote {
    /// The observer.
    pub observer: SentinelId,
    /// What it saw.
    pub class: EvidenceClass,
    /// For how long, in milliseconds.
    pub age_ms: u64,
}

/// Why a replica was not chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RefusalReason {
    /// The failover leader considers it subjectively down.
    Down,
    /// The failover leader has no working connection to it.
    Disconnected,
    /// No acceptable probe reply recently.
    StalePing,
    /// `slave_priority` 0.
    PriorityZero,
    /// No report fresh enough.
    StaleReport,
    /// Its replication link went down too long before the master failed.
    LinkDownTooLong,
    /// In the middle of a full synchronisation.
    Syncing,
    /// Reports `role:master`.
    NotAReplica,
    /// It replicates from a server other than the group's master.
    ForeignMaster,
    /// Eligible, but another one ranks higher (priority, then offset, then run id).
    RankedLower,
    /// Its promotion failed earlier in this plan.
    PromotionFailed,
    /// Never in sync since it started, and empty: promoting it would lose everything.
    Blank,
    /// Its data is unrelated to the group's replication history.
    ForeignLineage,
    /// The failover is waiting for an unreachable server that may have more data.
    Awaiting,
    /// It is unreachable and may have more data than the chosen replica, but the wait for it has ended.
    NotAwaited,
    /// It is under planned maintenance. See [`super::downtime`].
    Downtime,
}

impl RefusalReason {
    /// Short text for logs and the admin API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Disconnected => "disconnected",
            Self::StalePing => "stale-ping",
            Self::PriorityZero => "priority-zero",
            Self::StaleReport => "stale-report",
            Self::LinkDownTooLong => "link-down-too-long",
            Self::Syncing => "syncing",
            Self::NotAReplica => "not-a-replica",
            Self::ForeignMaster => "foreign-master",
            Self::RankedLower => "ranked-lower",
            Self::PromotionFailed => "promotion-failed",
            Self::Blank => "blank",
            Self::ForeignLineage => "foreign-lineage",
            Self::Awaiting => "awaiting-data",
            Self::NotAwaited => "not-awaited",
            Self::Downtime => "downtime",
        }
    }
}

/// A replica that was considered but not chosen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The replica.
    pub replica: HostPort,
    /// Why it was not chosen.
    pub reason: RefusalReason,
}

/// The progress of a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Opened; no replica chosen.
    Opened,
    /// A replica is chosen: from here `SLAVEOF NO ONE` may be sent to it, and to no other.
    Chosen {
        /// The one to promote.
        replica: HostPort,
    },
    /// The promotion was confirmed and the address switched; the other replicas are being pointed at it.
    Switched {
        /// The new master.
        replica: HostPort,
    },
}

impl Phase {
    /// The chosen replica, `None` while none is chosen.
    #[must_use]
    pub fn replica(&self) -> Option<&HostPort> {
        match self {
            Self::Opened => None,
            Self::Chosen { replica } | Self::Switched { replica } => Some(replica),
        }
    }
}

/// Steps of a plan's timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Step {
    /// First sentinel's SDOWN known to the proposer.
    FirstDown,
    /// ODOWN at the proposer.
    ObjectivelyDown,
    /// Plan opened.
    Opened,
    /// Replica chosen.
    Chosen,
    /// Failover leader replaced.
    Reassigned,
    /// Writes paused on the old master (planned failover).
    Revoked,
    /// `SLAVEOF NO ONE` confirmed by ROLE.
    Promoted,
    /// Address switched.
    Switched,
    /// Closed.
    Closed,
    /// The first probe that the master did not answer, at any sentinel.
    FirstMiss,
    /// The new master's first write.
    FirstWrite,
    /// The failed master became a replica.
    Demoted,
}

/// The log version that has [`Step::FirstMiss`] and the steps after it.
pub const LATER_STEPS_SINCE: u32 = 14;

impl Step {
    /// Name in the admin API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::FirstDown => "first-down",
            Self::ObjectivelyDown => "odown",
            Self::Opened => "opened",
            Self::Chosen => "chosen",
            Self::Reassigned => "reassigned",
            Self::Revoked => "revoked",
            Self::Promoted => "promoted",
            Self::Switched => "switched",
            Self::Closed => "closed",
            Self::FirstMiss => "first-miss",
            Self::FirstWrite => "first-write",
            Self::Demoted => "demoted",
        }
    }
}

/// An open failover of one group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Unique over all groups and time; becomes the `config_epoch` of the new address.
    pub failover_epoch: u64,
    /// Why it was opened.
    pub cause: PlanCause,
    /// The sentinel that executes it.
    pub failover_leader: NodeId,
    /// Starts at 1, and rises with each reassignment. A failover leader of an earlier generation must not act.
    pub leader_generation: u32,
    /// The leader before the last reassignment. The current leader closes its connections before sending commands.
    pub previous_failover_leader: Option<NodeId>,
    /// The master that is being replaced.
    pub old_address: HostPort,
    /// The current phase.
    pub phase: Phase,
    /// Evidence at opening.
    pub evidence: Vec<EvidenceNote>,
    /// Replicas refused at the last choice, with reasons.
    pub refused: Vec<Refusal>,
    /// Replicas whose promotion failed in this plan.
    pub failed: Vec<HostPort>,
    /// When each step happened, by the proposers' wall clocks.
    pub timeline: Vec<(Step, WallTime)>,
}

impl Plan {
    /// Whether writes on the master are paused, or are about to be.
    #[must_use]
    pub fn pauses_writes(&self) -> bool {
        self.cause.is_requested() && matches!(self.phase, Phase::Chosen { .. })
    }

    /// Whether the plan gave up on this replica after it may have been sent a promotion.
    #[must_use]
    pub fn may_have_promoted(&self, replica: &HostPort) -> bool {
        // A replica that was replaced before it was sent anything is recorded as `RankedLower` instead of `PromotionFailed`.
        let was_never_sent = |r: &Refusal| r.replica == *replica && r.reason == RefusalReason::RankedLower;
        self.failed.contains(replica) && !self.refused.iter().any(was_never_sent)
    }

    /// The absolute difference in milliseconds between `wall` and the proposer's clock when the plan was opened.
    #[must_use]
    pub fn age_ms(&self, wall: WallTime) -> u64 {
        self.at(Step::Opened).map_or(u64::MAX, |at| wall.0.abs_diff(at.0))
    }

    /// The time of the last step before the plan was closed.
    pub(crate) fn decided_at(&self) -> Option<WallTime> {
        self.timeline
            .iter()
            .filter(|(step, _)| *step < Step::Closed)
            .map(|(_, at)| *at)
            .max()
    }

    /// The time from the first sign of the failure, or from the request, until the switch or the abort.
    #[must_use]
    pub fn duration_ms(&self) -> Option<u64> {
        let began = self.timeline.iter().map(|(_, at)| *at).min()?;
        Some(self.at(Step::Switched).or(self.at(Step::Closed))?.ms_since(began))
    }

    /// When a step was first taken, if it was.
    #[must_use]
    pub fn at(&self, wanted: Step) -> Option<WallTime> {
        let found = self.timeline.iter().find(|(step, _)| *step == wanted);
        found.map(|(_, at)| *at)
    }
}

/// How a plan ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlanOutcome {
    /// The address was switched, and all reachable replicas replicate from the new master.
    Done,
    /// The address was switched, but some replicas were not reconfigured within `failover-timeout`. Repairs continue.
    DoneForTimeout,
    /// Nothing was promoted: no eligible replica.
    NoGoodReplica,
    /// Nothing was promoted: the chosen replica could not be promoted within failover-timeout.
    ReplicaTimeout,
    /// A planned failover was rolled back because the replica did not catch up in time.
    RevokeTimeout,
    /// The master came back before anything irreversible was done.
    MasterReturned,
}

impl PlanOutcome {
    /// Every outcome.
    pub const ALL: [Self; 6] = [
        Self::Done,
        Self::DoneForTimeout,
        Self::NoGoodReplica,
        Self::ReplicaTimeout,
        Self::RevokeTimeout,
        Self::MasterReturned,
    ];
    /// Name in the admin API.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::DoneForTimeout => "done-for-timeout",
            Self::NoGoodReplica => "no-good-replica",
            Self::ReplicaTimeout => "replica-timeout",
            Self::RevokeTimeout => "revoke-timeout",
            Self::MasterReturned => "master-returned",
        }
    }

    /// Whether the address was switched.
    #[must_use]
    pub fn switched(&self) -> bool {
        matches!(self, Self::Done | Self::DoneForTimeout)
    }
}

/// A finished plan, kept in the group's history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedPlan {
    /// The plan as it was when closed, with its whole timeline.
    pub plan: Plan,
    /// How it ended.
    pub outcome: PlanOutcome,
    /// Upper bound, in bytes of replication stream, of what the old master may have acknowledged and the new
    /// one lacks, as far as it was known; `None` = unknown.
    /// Replaced by the count once the old master is made a replica: see [`super::Command::RecordLoss`].
    pub loss_bound_bytes: Option<u64>,
}
