//! What an operator reads of an [`Explanation`]: what is, and what to do about it.

use sentinel_proto::types::{HostPort, MasterName};

use super::why::{Explanation, Obstacle, Stage};
use crate::groups::Hold;
use crate::replicated::RefusalReason;
use crate::standstill::Standstill;

impl Stage {
    /// For programs.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Parked => "parked",
            Self::Suspect => "suspect",
            Self::Down => "down",
            Self::FailingOver => "failing-over",
        }
    }
}

impl Obstacle {
    /// For programs.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::NoRaftLeader => "no-raft-leader",
            Self::TooFewSentinels { .. } => "too-few-sentinels",
            Self::NoReplica => "no-replica",
            Self::Held(hold) => match hold {
                Hold::Witness(_) => "replica-witness",
                Hold::NoGoodReplica => "no-good-replica",
                Hold::Reports => "reports",
                Hold::Backoff => "backoff",
                Hold::NoMajority => "no-majority",
                Hold::NotSettled(Standstill::Lone) => "lone",
                Hold::NotSettled(Standstill::Dissolved(_)) => "dissolved",
                Hold::NotSettled(Standstill::NotSettled) => "not-settled",
                Hold::NotSettled(Standstill::Suspended(_)) => "suspended",
                Hold::NotSettled(Standstill::Paused) => "paused",
                Hold::Awaiting(_) | Hold::AwaitingElsewhere => "awaiting-data",
                Hold::Unsettled(_) => "another-master",
                Hold::ServesAgain => "serves-again",
                Hold::ByHand => "auto-failover-off",
                Hold::MasterRests | Hold::ReplicaRests(_) => "downtime",
            },
        }
    }

    /// What is the case.
    #[must_use]
    pub fn text(&self) -> String {
        match self {
            Self::NoRaftLeader => "the sentinels have no leader at this moment".to_owned(),
            Self::TooFewSentinels {
                present,
                odown_quorum,
            } => format!(
                "only {present} of the sentinels that watch it can be reached, and {odown_quorum} must agree (quorum)"
            ),
            Self::NoReplica => "it has no replica".to_owned(),
            Self::Held(hold) => hold.to_string(),
        }
    }

    /// What to do.
    #[must_use]
    pub fn remedy(&self, master: &MasterName) -> String {
        let fixed = match self {
            Self::NoRaftLeader => {
                "nothing: they elect one within a second; if not, look at SENTINEL RAFT MEMBERS"
            }
            Self::TooFewSentinels { .. } => {
                return format!(
                    "start those that are away (SENTINEL RAFT MEMBERS shows them), or SENTINEL SET {master} quorum N"
                );
            }
            Self::NoReplica => "add one: REPLICAOF with the master's address, said to another server",
            Self::Held(hold) => return remedy_of_hold(hold, master),
        };
        fixed.to_owned()
    }
}

fn remedy_of_hold(hold: &Hold, master: &MasterName) -> String {
    match hold {
        Hold::Witness(_) => format!(
            "repair the network between the sentinels and the master, which lives; to replace it all the same: SENTINEL \
             FAILOVER {master}"
        ),
        Hold::NoGoodReplica => {
            format!(
                "each replica has its reason: remove it, or name one: SENTINEL FAILOVER {master} TO host port"
            )
        }
        Hold::Reports | Hold::ServesAgain => "nothing: this takes a moment".to_owned(),
        Hold::Backoff => "nothing: it is tried again; the log of the raft_leader says what failed".to_owned(),
        Hold::NoMajority => crate::membership::recovery::NO_MAJORITY_REMEDY.to_owned(),
        Hold::NotSettled(why) => remedy_of_standstill(*why, master),
        Hold::Awaiting(_) | Hold::AwaitingElsewhere => format!(
            "start one of them; or name a server: SENTINEL FAILOVER {master} TO host port; or go on now: SENTINEL SET \
             {master} data-grace 0"
        ),
        Hold::ByHand => {
            format!(
                "replace it when you want: SENTINEL FAILOVER {master}; or SENTINEL SET {master} auto-failover yes"
            )
        }
        Hold::MasterRests => {
            format!("nothing, if the work is still going on; to replace it now: SENTINEL FAILOVER {master}")
        }
        Hold::ReplicaRests(HostPort { host, port }) => format!(
            "when the work is done: SENTINEL DOWNTIME {host} {port} 0; to promote it all the same: SENTINEL FAILOVER {master} TO {host} {port}"
        ),
        Hold::Unsettled(_) => {
            "start the sentinels that are away: the file of one of them may name another master".to_owned()
        }
    }
}

fn remedy_of_standstill(why: Standstill, master: &MasterName) -> String {
    match why {
        Standstill::Lone => "start the other sentinels; if there are none: SENTINEL RAFT FOUND. If they run, 'sentinel-node members' says why this one has not joined".to_owned(),
        Standstill::Dissolved(_) => "nothing: its members join the other group by themselves".to_owned(),
        Standstill::NotSettled => {
            "start the sentinels that are waited for: SENTINEL RAFT MEMBERS names them".to_owned()
        }
        Standstill::Paused => format!("when your work is done: SENTINEL RESUME {master}"),
        Standstill::Suspended(_) => format!(
            "stop the sentinels of one of the two groups, or let this one go on: SENTINEL RAFT RESUME {master}"
        ),
    }
}

/// Why a replica would not be promoted, and what changes that.
#[must_use]
pub fn refusal_text(reason: RefusalReason) -> &'static str {
    match reason {
        RefusalReason::Down => "it is down: start it",
        RefusalReason::Disconnected => {
            "this sentinel has no connection to it: look at its network and its password"
        }
        RefusalReason::StalePing => "it does not answer: look whether it hangs",
        RefusalReason::PriorityZero => "its replica-priority is 0",
        RefusalReason::StaleReport => "it has not said lately how far it is",
        RefusalReason::LinkDownTooLong => "it lost its master too long ago",
        RefusalReason::Syncing => "it is loading a copy of the master: wait",
        RefusalReason::NotAReplica => "it is a master by itself: REPLICAOF makes it a replica",
        RefusalReason::ForeignMaster => "it follows a server that is not of this group",
        RefusalReason::RankedLower => "another one is better",
        RefusalReason::PromotionFailed => "it was tried in this failover, and did not become a master",
        RefusalReason::Blank => "it is empty, and another server holds keys",
        RefusalReason::ForeignLineage => "its data is not of this group",
        RefusalReason::Awaiting => "a server that is away may come back with more",
        RefusalReason::Downtime => "somebody works on it (downtime)",
        RefusalReason::NotAwaited => "it is away, and is not waited for any longer",
    }
}

impl Explanation {
    /// One or two sentences: how it is, and what would happen.
    #[must_use]
    pub fn summary(&self) -> String {
        let Self { master, address, .. } = self;
        let state = match self.stage {
            Stage::Healthy => format!("{master} ({address}) is healthy."),
            Stage::Parked => format!("{master} ({address}) is parked: it takes no writes."),
            Stage::Suspect => format!(
                "{master} ({address}) does not answer {} of the sentinels; {} must agree.",
                self.agreeing.max(1),
                self.odown_quorum
            ),
            Stage::Down => format!("{master} ({address}) is down."),
            Stage::FailingOver => format!("{master} ({address}) is being replaced."),
        };
        format!("{state} {}", self.outlook())
    }

    /// What a failover to `target` that somebody asks for now would lose at most, in bytes; `None` = nobody can say. A master that
    /// answers holds its writes back until the replica has them all.
    #[must_use]
    pub fn loss_if_asked(&self, target: Option<&HostPort>, accepts_loss: bool) -> Option<u64> {
        match self.stage {
            _ if accepts_loss => None,
            Stage::Healthy => self.master_answers.then_some(0),
            Stage::Down if target == self.forecast.target.as_ref() => self.forecast.loss_bytes,
            Stage::Down | Stage::Parked | Stage::Suspect | Stage::FailingOver => None,
        }
    }

    fn outlook(&self) -> String {
        let is_down = matches!(self.stage, Stage::Down | Stage::FailingOver);
        let end = self.until_ms.map_or_else(String::new, |ms| match ms {
            0..1_000 => format!(" (for at most {ms} ms)"),
            _ => format!(" (for at most {} s)", ms.div_ceil(1_000)),
        });
        match (&self.obstacle, is_down) {
            (Some(obstacle), true) => format!("It is not replaced: {}{end}.", obstacle.text()),
            (Some(obstacle), false) => format!(
                "If it died now, it would not be replaced: {}{end}.",
                obstacle.text()
            ),
            (None, true) => match &self.forecast.target {
                Some(target) => format!("{target} takes its place."),
                None => "Another sentinel chooses who takes its place.".to_owned(),
            },
            (None, false) => format!("If it died now, {}.", self.successor()),
        }
    }

    fn successor(&self) -> String {
        let Some(target) = &self.forecast.target else {
            return "another sentinel would choose who takes its place".to_owned();
        };
        format!(
            "{target} would take its place, {}",
            loss_text(self.forecast.loss_bytes)
        )
    }
}

/// Ends a sentence about a failover.
#[must_use]
pub fn loss_text(bytes: Option<u64>) -> String {
    match bytes {
        Some(0) => "and nothing would be lost".to_owned(),
        Some(bytes) => format!("and an estimated {bytes} bytes of writes would be lost"),
        None => "and nobody can say how much would be lost".to_owned(),
    }
}
