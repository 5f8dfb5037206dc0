//! Writes that clients may ask for. RESP and admin requests go through [`Control`], never to an actor directly.

use futures::future::BoxFuture;
use sentinel_core::commit::{Attribution, Command, GroupOptions, Rejection, State};
use sentinel_core::operation::NoChoice;
use sentinel_core::operators::requests::Denial;
use sentinel_proto::command::{FailoverKind, SimulatedFailure};
use sentinel_proto::hello::Hello;
use sentinel_proto::{HostPort, MasterName, SentinelId};

/// Why a write was not done.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ControlError {
    /// The replicated state says no.
    #[error("{0}")]
    Rejected(Rejection),
    /// No Raft majority: replied as `-NOQUORUM <text>`.
    #[error("{0}")]
    NoMajority(String),
    /// Not known whether it was done: replied as `-NOQUORUM outcome unknown: <text>`.
    #[error("outcome unknown: {0}")]
    Unknown(String),
    /// `-INPROG Failover already in progress`.
    #[error("Failover already in progress")]
    InProgress,
    /// `-NOGOODSLAVE No suitable replica to promote`.
    #[error("No suitable replica to promote")]
    NoGoodReplica,
    /// It must not be done now; the text says why, and what to do. Replied as `-ERR <text>`.
    #[error("{0}")]
    Refused(String),
}

/// In the words of the command.
impl From<NoChoice> for ControlError {
    fn from(why: NoChoice) -> Self {
        match why {
            NoChoice::NoSuchMaster => Self::Rejected(Rejection::NoSuchMaster),
            NoChoice::DisabledReason(_) | NoChoice::NoRaftLeader => Self::NoMajority(why.to_string()),
            NoChoice::PlanOpen => Self::InProgress,
            NoChoice::NoGoodReplica => Self::NoGoodReplica,
            NoChoice::NotMonitored
            | NoChoice::Busy
            | NoChoice::ForeignMaster(_)
            | NoChoice::NotAReplica(_)
            | NoChoice::Unreachable(_)
            | NoChoice::Unproven(_)
            | NoChoice::Coordinated
            | NoChoice::NothingHeld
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

/// What somebody wants to have changed: the one form in which the Redis port, the admin API and the command line reach the log.
#[derive(Debug, Clone)]
pub enum Write {
    /// One command of the log, as it is.
    Commit(Box<Command>),
    /// `SENTINEL MONITOR`: a new master, which every sentinel watches.
    Monitor(MasterName, HostPort, Box<GroupOptions>),
    /// `SENTINEL FAILOVER`: opens a forced plan, or one in which the master itself hands over.
    Failover(MasterName, FailoverKind),
    /// `SENTINEL ACCEPT-LOSS` under `durability sync`: promotes this server, or else the fullest, without proof.
    Override(MasterName, Option<HostPort>),
    /// About the group of sentinels itself.
    Members(MembersWrite),
}

impl From<Command> for Write {
    fn from(command: Command) -> Self {
        Self::Commit(Box::new(command))
    }
}

/// What takes more than an entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembersWrite {
    /// `SENTINEL RAFT FOUND`: a group with this node alone.
    Bootstrap,
    /// `SENTINEL RESET`: forgets members that are not connected.
    ForgetAbsent,
    /// `recover`; answered with what becomes of each master.
    Recover {
        /// Only that answer.
        dry_run: bool,
    },
    /// `SENTINEL RAFT REMOVE`; answered with what is the case afterwards.
    Remove {
        /// Whom.
        myid: SentinelId,
        /// Only that answer.
        dry_run: bool,
    },
}

/// Comes within about 2 s.
pub type Answer<T> = BoxFuture<'static, Result<T, ControlError>>;

/// The command as it is proposed for somebody. While a sentinel of an earlier build is in the group, nothing is signed: it could not
/// read that. Then only this sentinel's log tells who it was.
#[must_use]
pub fn attributed(state: &State, by: Attribution, command: Command) -> Command {
    if state.takes_signatures() {
        let (by, command) = (Box::new(by), Box::new(command));
        return Command::Attributed { by, command };
    }
    let author = &by.author;
    tracing::warn!(
        "Not in the audit log, because some sentinels run an earlier version: {} by '{}' from {}",
        author.request,
        author.name.escape_debug(),
        author.address
    );
    command
}

/// What the servers of clients and operators may ask of the rest of the node.
pub trait Control: Send + Sync + 'static {
    /// Answered when the asker's next read shows it (a failover: when it is opened), with what there is to say beside "done": mostly nothing.
    fn write(&self, by: Attribution, write: Write) -> Answer<String>;
    /// Whom that failover would promote, after the same checks; `None` = another sentinel would choose. Nothing is changed.
    fn would_promote(&self, master: MasterName, kind: FailoverKind) -> Answer<Option<HostPort>>;
    /// The server that [`Write::Override`] would keep by default. Nothing is changed.
    fn would_keep(&self, master: MasterName) -> Answer<Option<HostPort>>;
    /// `SENTINEL SIMULATE-FAILURE`: replaces the armed set.
    fn simulate(&self, failures: Vec<SimulatedFailure>);
    /// `PUBLISH __sentinel__:hello`: a classic sentinel that knows this node.
    fn heard(&self, hello: Hello);
    /// Raft status as the field/value pairs of `SENTINEL RAFT STATUS`, in order.
    fn raft_status(&self) -> Vec<(&'static str, String)>;
}
