//! Lists the reasons for delaying a failover, and measures how much of `data-grace` a delay has used.

use std::fmt;

use sentinel_proto::types::HostPort;

use crate::commit::disabled::DisabledReason;
use crate::time::MonoTime;

/// Why an objectively down master is not failed over now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Delay {
    /// This replica received data after the master stopped replying to this node.
    Witness(HostPort),
    /// No replica can be promoted, as far as any sentinel sees.
    NoGoodReplica,
    /// Waiting for fresh reports of the replicas.
    Reports,
    /// An attempt failed: waiting before the next.
    Backoff,
    /// This node cannot reach a Raft majority.
    NoMajority,
    /// Failover is disabled for this master.
    NotEnabled(DisabledReason),
    /// These servers are unreachable, and may return with more data than any candidate has (`data-grace`).
    Awaiting(Vec<HostPort>),
    /// Only another sentinel sees a candidate, and it is delaying for the reason of `Awaiting` or `Witness`.
    AwaitingElsewhere,
    /// Redis Sentinels have a member's vote, or a majority of their own.
    RedisSentinels,
    /// The master reports that it is a replica, and is being promoted again.
    ServesAgain,
    /// Only an operator may start a failover (`auto-failover no`).
    Manual,
    /// The master is under maintenance (`SENTINEL DOWNTIME`).
    MasterInDowntime,
    /// This replica is under maintenance, and no other one can be promoted.
    ReplicaInDowntime(HostPort),
    /// This replica reports that it is a master, and another sentinel's configuration file may yet confirm that.
    AnotherMaster(HostPort),
    /// Under `durability sync`, no candidate can be proved to have every confirmed write.
    Unproven(crate::model::durability::Blocker),
}

impl fmt::Display for Delay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Witness(replica) => {
                write!(f, "replica {replica} still receives data from the master")
            }
            Self::NoGoodReplica => f.write_str("no replica can be promoted"),
            Self::Reports => f.write_str("waiting for fresh reports from the replicas"),
            Self::Unproven(blocker) => blocker.fmt(f),
            Self::Backoff => f.write_str("waiting before the next attempt"),
            Self::NoMajority => f.write_str("no Raft majority"),
            Self::NotEnabled(why) => why.fmt(f),
            Self::Awaiting(servers) => {
                f.write_str("waiting for unreachable servers that may hold more data than any candidate:")?;
                servers.iter().try_for_each(|server| write!(f, " {server}"))
            }
            Self::AwaitingElsewhere => f.write_str(
                "another sentinel is delaying the failover: an unreachable server may have more data, or \
                 a replica still receives data from the master",
            ),
            Self::RedisSentinels => f.write_str("its failover is left to the Redis Sentinels"),
            Self::Manual => f.write_str("auto-failover is 'no' for this master"),
            Self::MasterInDowntime => f.write_str("it is in downtime"),
            Self::ReplicaInDowntime(replica) => {
                write!(f, "{replica} is in downtime, and no other replica can be promoted")
            }
            Self::ServesAgain => f.write_str(
                "the master reports that it is a replica; it has the most data, so it is being promoted again",
            ),
            Self::AnotherMaster(replica) => {
                write!(
                    f,
                    "replica {replica} is a master: waiting for the other sentinels' configuration"
                )
            }
        }
    }
}

/// Measures the `data-grace` time that is not yet recorded in the log.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct GraceClock {
    /// When the current wait began, or was last recorded.
    pub(crate) since: Option<MonoTime>,
    /// The unrecorded time of earlier waits.
    pub(crate) carried_ms: u64,
    /// Since when the master has been healthy.
    pub(crate) healthy_since: Option<MonoTime>,
}

impl GraceClock {
    /// Starts or stops the clock, and returns the unrecorded milliseconds.
    pub(crate) fn tick(&mut self, is_waiting: bool, now: MonoTime) -> u64 {
        let running = self.since.map_or(0, |since| now.ms_since(since));
        if !is_waiting {
            self.carried_ms = self.carried_ms.saturating_add(running);
            self.since = None;
            return self.carried_ms;
        }
        self.since.get_or_insert(now);
        self.carried_ms.saturating_add(running)
    }

    pub(crate) fn recorded(&mut self, now: MonoTime) {
        self.carried_ms = 0;
        self.since = self.since.map(|_| now);
    }
}
