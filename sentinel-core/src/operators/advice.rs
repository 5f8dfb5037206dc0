//! Words an [`Explanation`] for operators: the master's state, what blocks its failover, and the remedy.

use sentinel_proto::types::{HostPort, MasterName};

use super::server_notes::ServerNote;
use super::why::{Explanation, Obstacle, Stage};
use crate::commit::RefusalReason;
use crate::commit::disabled::DisabledReason;
use crate::decide::groups::Delay;
use crate::decide::quorum::sync::Level;
use crate::model::durability::Blocker;

impl Stage {
    /// The machine-readable name.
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
    /// Every [`Self::name`] that the `Delayed` variant can have.
    pub const DELAY_NAMES: [&str; 17] = [
        "replica-witness",
        "no-good-replica",
        "reports",
        "backoff",
        "sync-unproven",
        "no-majority",
        "lone",
        "dissolved",
        "not-settled",
        "suspended",
        "paused",
        "awaiting-data",
        "another-master",
        "serves-again",
        "auto-failover-off",
        "downtime",
        "redis-sentinels",
    ];

    /// The machine-readable name.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::NoRaftLeader => "no-raft-leader",
            Self::Infrastructure(_) => "infrastructure",
            Self::TooFewSentinels { .. } => "too-few-sentinels",
            Self::LoginRefused => "login-refused",
            Self::NoReplica | Self::MisnamedReplicas(_) => "no-replica",
            Self::NoneProven(_) => "sync-unproven",
            Self::Delayed(delay) => match delay {
                Delay::Witness(_) => "replica-witness",
                Delay::NoGoodReplica => "no-good-replica",
                Delay::Reports => "reports",
                Delay::Backoff => "backoff",
                Delay::Unproven(_) => "sync-unproven",
                Delay::NoMajority => "no-majority",
                Delay::NotEnabled(DisabledReason::Unjoined) => "lone",
                Delay::NotEnabled(DisabledReason::Dissolved(_) | DisabledReason::Merging) => "dissolved",
                Delay::NotEnabled(DisabledReason::NotEnabled) => "not-settled",
                Delay::NotEnabled(DisabledReason::Suspended(_)) => "suspended",
                Delay::NotEnabled(DisabledReason::Paused) => "paused",
                Delay::Awaiting(_) | Delay::AwaitingElsewhere => "awaiting-data",
                Delay::AnotherMaster(_) => "another-master",
                Delay::ServesAgain => "serves-again",
                Delay::RedisSentinels => "redis-sentinels",
                Delay::Manual => "auto-failover-off",
                Delay::MasterInDowntime | Delay::ReplicaInDowntime(_) => "downtime",
            },
        }
    }

    /// A description for operators.
    #[must_use]
    pub fn text(&self) -> String {
        match self {
            Self::NoRaftLeader => "the sentinels have no Raft leader at the moment".to_owned(),
            Self::Infrastructure(trouble) => trouble.to_string(),
            Self::TooFewSentinels {
                present,
                odown_quorum,
            } => format!("only {present} of its sentinels are reachable, and the quorum is {odown_quorum}"),
            Self::LoginRefused => "its servers refuse this sentinel's login".to_owned(),
            Self::NoReplica => "it has no replica".to_owned(),
            Self::MisnamedReplicas(address) => {
                format!("it lists its replicas as {address}, which is not their address")
            }
            Self::NoneProven(blocker) => Delay::Unproven(blocker.clone()).to_string(),
            // The replies of the Redis port word these two with its own commands.
            Self::Delayed(Delay::NotEnabled(DisabledReason::Paused)) => {
                "it is paused by an operator".to_owned()
            }
            Self::Delayed(Delay::NotEnabled(DisabledReason::NotEnabled)) => {
                "failover is not enabled yet".to_owned()
            }
            Self::Delayed(Delay::Backoff) => {
                "the last attempt failed, and the next is not due yet".to_owned()
            }
            Self::Delayed(delay) => delay.to_string(),
        }
    }

    /// How an operator can remove the obstacle.
    #[must_use]
    pub fn remedy(&self, master: &MasterName) -> String {
        let fixed = match self {
            Self::NoRaftLeader => "wait a second for the election; if this lasts, run 'sentinelctl members'",
            Self::Infrastructure(trouble) => trouble.remedy(),
            Self::TooFewSentinels { .. } => {
                return format!(
                    "start the sentinels that 'sentinelctl members' shows as missing, or run 'sentinelctl set {master} quorum=N'"
                );
            }
            Self::LoginRefused => {
                "correct 'sentinel auth-user' and 'sentinel auth-pass'. The sentinel's log has the server's answer"
            }
            Self::NoReplica => "add one: run REPLICAOF with the master's address on another server",
            Self::MisnamedReplicas(_) => "set replica-announce-ip on each replica to its own address",
            Self::NoneProven(_) => return crate::decide::quorum::sync::remedy_when_all_answer(master),
            Self::Delayed(delay) => return remedy_of_delay(delay, master),
        };
        fixed.to_owned()
    }
}

fn remedy_of_delay(delay: &Delay, master: &MasterName) -> String {
    match delay {
        Delay::Witness(_) => format!(
            "repair the network between the sentinels and the master. To replace it anyway, run \
             'sentinelctl failover {master}'"
        ),
        Delay::NoGoodReplica => {
            format!(
                "fix the problem listed for a replica, or choose one: sentinelctl failover {master} --to <host:port>"
            )
        }
        Delay::Reports | Delay::ServesAgain => "wait a moment".to_owned(),
        Delay::Backoff => format!(
            "wait for the retry. 'sentinelctl timeline {master}' shows how the attempt ended, and the sentinels' logs show \
             any command that a server refused"
        ),
        Delay::RedisSentinels => {
            "finish the migration, or its rollback. If nothing happens, read their logs".to_owned()
        }
        Delay::NoMajority => crate::membership::recovery::NO_MAJORITY_REMEDY.to_owned(),
        Delay::NotEnabled(why) => remedy_of_disabled_reason(*why, master),
        Delay::Awaiting(_) | Delay::AwaitingElsewhere => format!(
            "start the server that it waits for, or let the wait end. To give up that server's data now, run \
             'sentinelctl failover {master} --to <host:port>'"
        ),
        Delay::Unproven(Blocker::Unreachable(server)) => format!(
            "make {server} reachable. If the master is down and that is impossible, give up confirmed writes: sentinelctl accept-loss {master}"
        ),
        Delay::Unproven(_) => crate::decide::quorum::sync::remedy_when_one_is_missing(master),
        Delay::Manual => {
            format!(
                "run 'sentinelctl failover {master}' when you are ready, or 'sentinelctl auto on {master}'"
            )
        }
        Delay::MasterInDowntime => {
            format!(
                "end its downtime with 'sentinelctl downtime <host:port> 0', or replace it now with 'sentinelctl failover {master}'"
            )
        }
        Delay::ReplicaInDowntime(replica) => format!(
            "end the downtime with 'sentinelctl downtime {replica} 0', or promote it anyway with \
             'sentinelctl failover {master} --to {replica}'"
        ),
        Delay::AnotherMaster(_) => {
            "start the missing sentinels: their files may name another master".to_owned()
        }
    }
}

fn remedy_of_disabled_reason(why: DisabledReason, master: &MasterName) -> String {
    match why {
        DisabledReason::Unjoined => {
            "start the other sentinels, or run 'sentinelctl found' if there are none. If they are running, \
         'sentinelctl members' shows why this one has not joined"
                .to_owned()
        }
        DisabledReason::Dissolved(_) => {
            "wait for its members to join the other cluster; 'sentinelctl members' shows their progress"
                .to_owned()
        }
        DisabledReason::Merging => "wait a moment".to_owned(),
        DisabledReason::NotEnabled => {
            "start the missing sentinels: 'sentinelctl members' lists them".to_owned()
        }
        DisabledReason::Paused => {
            format!("when the maintenance is done, run 'sentinelctl resume {master}'")
        }
        DisabledReason::Suspended(_) => format!(
            "stop one of the two clusters. This one resumes 10 s after the other has gone, or with 'sentinelctl resume {master}'"
        ),
    }
}

/// Why a replica would not be promoted, with the remedy if there is one.
#[must_use]
pub fn refusal_text(reason: RefusalReason) -> &'static str {
    match reason {
        RefusalReason::Down => "it is down: start it",
        RefusalReason::Disconnected => {
            "this sentinel has no connection to it: start it, or check its network and password"
        }
        RefusalReason::StalePing => "it does not answer: check whether it hangs",
        RefusalReason::PriorityZero => "its replica-priority is 0",
        RefusalReason::StaleReport => "it has not reported its offset recently",
        RefusalReason::LinkDownTooLong => {
            "its replication link has been down for too long: check its masterauth and its log"
        }
        RefusalReason::Syncing => "it is synchronising with the master",
        RefusalReason::NotAReplica => "it reports that it is a master: attach it with REPLICAOF",
        RefusalReason::ForeignMaster => "it receives data from a server other than the master",
        RefusalReason::RankedLower => "another replica ranks higher",
        RefusalReason::PromotionFailed => "its promotion already failed in this failover",
        RefusalReason::Blank => "it is empty, and another server has data",
        RefusalReason::ForeignLineage => "it holds unrelated data",
        RefusalReason::Awaiting => "an unreachable server may have more data",
        RefusalReason::Downtime => "it is in downtime",
        RefusalReason::NotAwaited => "it is unreachable, and the wait for it has expired",
    }
}

impl Explanation {
    /// The master's state and the forecast, in a few sentences.
    #[must_use]
    pub fn summary(&self) -> String {
        let Self { master, address, .. } = self;
        let state = match self.stage {
            Stage::Healthy if self.server_notes.iter().any(ServerNote::is_isolated) => {
                format!("{master} ({address}) is cut off, and takes no writes.")
            }
            Stage::Healthy => format!("{master} ({address}) is healthy."),
            Stage::Parked => format!("{master} ({address}) is parked: it is read-only."),
            Stage::Suspect if self.agreeing == 0 => format!("{master} ({address}) does not answer."),
            Stage::Suspect => format!(
                "{master} ({address}) is down according to {} of the {} sentinels that must agree.",
                self.agreeing, self.odown_quorum
            ),
            Stage::Down => format!("{master} ({address}) is down."),
            Stage::FailingOver => format!("{master} ({address}) is being replaced."),
        };
        let durability = self
            .sync_health
            .as_ref()
            .map(|g| format!(" Durability sync is {}: {}.", g.level.name(), g.level.text()));
        let crash_delay = (self.forecast.crash_delay.as_ref()).filter(|_| self.can_fail_over());
        let crash_delay = crash_delay.map(|why| {
            format!(" After a crash, the failover waits for down-after-milliseconds, because {why}.")
        });
        format!(
            "{state} {}{}{}",
            self.outlook(),
            crash_delay.unwrap_or_default(),
            durability.unwrap_or_default()
        )
    }

    /// The bytes that a requested failover to `target` would lose now; `None` if unknown. A responsive master loses nothing,
    /// because it pauses writes until the replica has caught up.
    #[must_use]
    pub fn loss_if_requested(&self, target: Option<&HostPort>, accepts_loss: bool) -> Option<u64> {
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
        // The master has died, as far as the reader knows, although too few sentinels agree so far.
        if self.stage == Stage::Suspect {
            return match (&self.obstacle, &self.forecast.target) {
                (Some(obstacle), _) => format!("No failover is possible: {}{end}.", obstacle.text()),
                (None, Some(target)) => {
                    format!("{target} takes its place once enough sentinels find it down.")
                }
                (None, None) => "It is replaced once enough sentinels find it down.".to_owned(),
            };
        }
        match (&self.obstacle, is_down) {
            (Some(obstacle), true) => format!("No failover is possible: {}{end}.", obstacle.text()),
            (Some(obstacle), false) => format!(
                "If it died now, it would not be replaced: {}{end}.",
                obstacle.text()
            ),
            (None, true) => match (&self.stall, &self.forecast.target) {
                (Some(stall), _) => format!(
                    "The failover has taken {} s so far. Read the log of sentinel {}, which leads it, and run 'sentinelctl check'.",
                    stall.age_ms / 1_000,
                    stall.failover_leader
                ),
                (None, Some(target)) => format!("{target} takes its place."),
                (None, None) => "Another sentinel is choosing the new master.".to_owned(),
            },
            (None, false) => format!("If it died now, {}.", self.successor()),
        }
    }

    fn successor(&self) -> String {
        let Some(target) = &self.forecast.target else {
            return "another sentinel would choose the new master".to_owned();
        };
        if self
            .sync_health
            .as_ref()
            .is_some_and(|sync_health| matches!(sync_health.level, Level::Healthy | Level::Degraded))
        {
            return format!("{target} would take its place, with every confirmed write");
        }
        if self.forecast.loss_bytes == Some(0) {
            return format!("{target} would take its place, with every write that the sentinels have seen");
        }
        format!(
            "{target} would take its place, {}",
            loss_text(self.forecast.loss_bytes)
        )
    }
}

/// Words a loss as the final clause of a sentence about a failover.
#[must_use]
pub fn loss_text(bytes: Option<u64>) -> String {
    match bytes {
        Some(0) => "and nothing would be lost".to_owned(),
        Some(bytes) => {
            format!("with an estimated loss of {bytes} bytes (its lag, plus an allowance for unseen writes)")
        }
        None => "with an unknown loss".to_owned(),
    }
}
