//! Defines the writes that clients can request. RESP and admin requests go through [`Control`], never directly to an actor.

use futures::future::BoxFuture;
use sentinel_core::commit::{Attribution, Command, GroupOptions, Rejection};
use sentinel_core::membership::{Vote, VoteRequest};
use sentinel_core::operation::NoChoice;
use sentinel_core::operators::requests::Denial;
use sentinel_proto::command::{FailoverKind, SimulatedFailure};
use sentinel_proto::hello::Hello;
use sentinel_proto::{HostPort, MasterName, SentinelId};

/// Why a write failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ControlError {
    /// The state machine rejected the command.
    #[error("{0}")]
    Rejected(Rejection),
    /// No Raft majority: replied as `-NOQUORUM <text>`.
    #[error("{0}")]
    NoMajority(String),
    /// Failover is paused or not enabled, or there is no cluster or Raft leader yet: replied as `-NOQUORUM <text>`.
    #[error("{0}")]
    Disabled(String),
    /// The write may or may not have been applied: replied as `-NOQUORUM outcome unknown: <text>`.
    #[error("outcome unknown: {0}")]
    Unknown(String),
    /// `-INPROG Failover already in progress`.
    #[error("Failover already in progress")]
    InProgress,
    /// `-NOGOODSLAVE No suitable replica to promote`.
    #[error("No suitable replica to promote")]
    NoGoodReplica,
    /// The write is not allowed now. The text gives the reason and the remedy. Replied as `-ERR <text>`.
    #[error("{0}")]
    Refused(String),
}

impl From<NoChoice> for ControlError {
    fn from(why: NoChoice) -> Self {
        match why {
            NoChoice::NoSuchMaster => Self::Rejected(Rejection::NoSuchMaster),
            NoChoice::DisabledReason(_) | NoChoice::NoRaftLeader => Self::Disabled(why.to_string()),
            NoChoice::PlanOpen => Self::InProgress,
            NoChoice::NoGoodReplica => Self::NoGoodReplica,
            NoChoice::NotMonitored
            | NoChoice::Busy
            | NoChoice::NotAReplica(_)
            | NoChoice::Unreachable(_)
            | NoChoice::Unproven(_)
            | NoChoice::NothingHeld
            | NoChoice::Incomparable(..)
            | NoChoice::NotReported(_)
            | NoChoice::WouldLose(_) => Self::Refused(why.to_string()),
        }
    }
}

impl From<Denial> for ControlError {
    fn from(denial: Denial) -> Self {
        match denial {
            Denial::Rejected(Rejection::PlanOpen) => Self::InProgress,
            Denial::Rejected(rejection) => Self::Rejected(rejection),
            Denial::Refused(text) => Self::Refused(text),
        }
    }
}

/// A requested change. The Redis port, the admin API and the CLI reach the log only through this type.
#[derive(Debug, Clone)]
pub enum Write {
    /// Commits one log command.
    Commit(Box<Command>),
    /// `SENTINEL MONITOR`: adds a master, which every sentinel monitors.
    Monitor(MasterName, HostPort, Box<GroupOptions>),
    /// `SENTINEL FAILOVER`: starts a planned failover. Given a config epoch, it replaces only the master of that epoch.
    Failover(MasterName, FailoverKind, Option<u64>),
    /// `SENTINEL ACCEPT-LOSS` under `durability sync`: promotes this server, or the one with the most data, even if it lacks writes.
    Override(MasterName, Option<HostPort>),
    /// Changes the cluster's membership.
    Members(MembersWrite),
}

impl From<Command> for Write {
    fn from(command: Command) -> Self {
        Self::Commit(Box::new(command))
    }
}

/// A membership change, which takes more than one log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembersWrite {
    /// `SENTINEL RAFT FOUND`: bootstraps a cluster with only this node.
    Bootstrap,
    /// `SENTINEL RESET`: forgets members that are not connected.
    ForgetAbsent,
    /// `recover`: rebuilds the cluster. The reply gives the outcome for each master.
    Recover {
        /// Only report what would happen.
        dry_run: bool,
    },
    /// `SENTINEL RAFT REMOVE`: removes a sentinel. The reply describes the resulting cluster.
    Remove {
        /// The sentinel to remove.
        myid: SentinelId,
        /// Only report what would happen.
        dry_run: bool,
    },
}

/// The result of a request, which normally arrives within about 2 s.
pub type Answer<T> = BoxFuture<'static, Result<T, ControlError>>;

/// Attaches the author to a command, for the audit log.
#[must_use]
pub fn attributed(by: Attribution, command: Command) -> Command {
    let (by, command) = (Box::new(by), Box::new(command));
    Command::Attributed { by, command }
}

/// The requests that the client and admin servers can make of the rest of the node.
pub trait Control: Send + Sync + 'static {
    /// Resolves once reads show the write, or a failover has started. Returns a message for the operator, usually empty.
    fn write(&self, by: Attribution, write: Write) -> Answer<String>;
    /// Resolves once reads show everything that was committed before the call.
    fn catch_up(&self) -> Answer<()>;
    /// Dry-runs a failover, and returns the replica that it would promote. `None` means that another sentinel would choose.
    fn would_promote(&self, master: MasterName, kind: FailoverKind) -> Answer<Option<HostPort>>;
    /// The server that [`Write::Override`] would keep by default. Nothing is changed.
    fn would_keep(&self, master: MasterName) -> Answer<Option<HostPort>>;
    /// `SENTINEL SIMULATE-FAILURE`: replaces the set of simulated crashes.
    fn simulate(&self, failures: Vec<SimulatedFailure>);
    /// Handles a hello that a Redis Sentinel sent to this node with `PUBLISH __sentinel__:hello`.
    fn heard(&self, hello: Hello);
    /// Answers a Redis Sentinel's request for a vote. The vote is on disk when this resolves.
    fn vote(&self, request: VoteRequest) -> BoxFuture<'static, Option<Vote>>;
    /// Raft status as the field/value pairs of `SENTINEL RAFT STATUS`, in order.
    fn raft_status(&self) -> Vec<(&'static str, String)>;
}
