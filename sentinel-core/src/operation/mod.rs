//! Inputs, effects and operations on Redis servers.

use sentinel_proto::info::InstanceReport;
use sentinel_proto::role::RoleReport;
use sentinel_proto::types::{HostPort, MasterName, NodeId, SentinelId};
use smol_str::SmolStr;

use crate::commit::disabled::DisabledReason;
use crate::commit::{Group, Phase, Plan, State};
use crate::time::MonoTime;

mod commands;
mod recheck;

pub use commands::RedisCommand;
pub use recheck::{Condition, Recheck, Unfit};

/// An order is sent no later than this after a majority was asked whether it stands behind the sender: its answer counts for half of that
/// time, and the look at the server beside it may take the other half.
pub const LEASE_MS: u64 = 20;

/// A pause of writes waits no longer than this for the file of the replica that is to be promoted, in milliseconds.
pub const REHEARSAL_MS: u64 = 100;

/// A deliberate crash, armed by `SENTINEL SIMULATE-FAILURE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Crash {
    /// This node is the executor of an applied plan.
    AfterOpen,
    /// The choice is applied, nothing sent.
    AfterChoose,
    /// The promotion is confirmed, nothing committed about it.
    AfterPromotion,
    /// The switch is applied, replicas not yet re-pointed.
    AfterSwitch,
}

/// What is done to one Redis server. Each is one round trip, and every reply is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Closes the command connections of a former executor (CLIENT LIST, CLIENT KILL ID).
    CutConnections {
        /// `myid` of the former executor.
        of: SentinelId,
    },
    /// `CLIENT PAUSE <ms> WRITE`, then `INFO`.
    PauseWrites {
        /// Milliseconds after which the server ends the pause by itself.
        ms: u64,
        /// Before that, [`Operation::RewriteFile`] on this replica, for [`REHEARSAL_MS`] at most: one that hangs over its disk is found
        /// out by the comparison then, and its promotion need not wait for the file.
        rehearsal: Option<HostPort>,
    },
    /// `CONFIG REWRITE`.
    RewriteFile,
    /// `CLIENT UNPAUSE`.
    ResumeWrites,
    /// `SCRIPT KILL`: ends a script that has not written anything yet.
    KillScript,
    /// `ROLE` (or `INFO replication`).
    ReadRole,
    /// `INFO replication`: for what ROLE does not tell, the state of a hand-over, or where a promoted replica branched off.
    ReadReplication,
    /// All of `INFO`, right before a choice.
    ReadAll,
    /// To a master: MULTI, CLIENT PAUSE `<ms>` WRITE, FAILOVER TO `<replica>` TIMEOUT `<ms>`, EXEC; then
    /// `INFO replication`. Refused when the server does not take the order; writes may be paused all the same.
    HandOver {
        /// The replica.
        to: HostPort,
        /// Milliseconds for both.
        ms: u64,
    },
    /// `FAILOVER ABORT`, then `INFO replication`. That there is nothing to abort is no refusal.
    CallOff,
    /// MULTI, CLIENT KILL TYPE normal, CLIENT KILL TYPE pubsub, CLIENT UNPAUSE, CONFIG REWRITE, EXEC; then ROLE.
    Release {
        /// Only if it says that it is a replica: writes must not be resumed on a second master. Refused if not.
        demoted: bool,
    },
    /// INFO; where that shows what was chosen, on the same connection (so to the same process): MULTI, SLAVEOF NO ONE,
    /// INFO replication for the id under which it goes on, CLIENT KILL TYPE normal, CLIENT KILL TYPE pubsub, CONFIG REWRITE, EXEC;
    /// then ROLE. The file is part of it: who hangs over its disk is found out before clients are sent there.
    Promote {
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
        /// It has just written its file, and clients wait: CONFIG REWRITE follows when they are served again. Beside the commit
        /// of the switch it would keep that waiting, too, where both are on one disk.
        is_rehearsed: bool,
    },
    /// The same transaction with SLAVEOF `<master>` and, when asked, CLIENT UNPAUSE at its end: writes are never let go on
    /// a server that did not become a replica, and its file is rewritten a moment later. Then ROLE.
    Follow {
        /// New master.
        master: HostPort,
        /// End a pause of writes.
        resume_writes: bool,
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// To the old master, before the switch: MULTI, INFO, SLAVEOF `<parking>`, EXEC; then ROLE. It takes no write
    /// any more, its data and its clients stay, and the report says where its stream ended.
    StepDown {
        /// See [`State::parking_address`].
        parking: HostPort,
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// Undoes that: the transaction of `Promote`, to the old master.
    StepUp {
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// MULTI, INFO replication, SLAVEOF `<parking>`, CLIENT KILL TYPE slave, EXEC; then ROLE. Its data stays, it is
    /// read-only, and no replica can copy it. The file is not rewritten: a restart ends it.
    Park {
        /// See [`State::parking_address`].
        parking: HostPort,
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// Ends that: MULTI, SLAVEOF NO ONE, INFO replication, CLIENT KILL TYPE normal, EXEC; then ROLE.
    Unpark {
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// The transaction of `Park`, which also disconnects clients and rewrites the file, so that it survives a restart.
    Protect {
        /// See [`State::parking_address`].
        parking: HostPort,
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// Undoes a promotion that came too late to lose nothing: the transaction of `Follow`, to the promoted replica.
    TakeBack {
        /// The master that stays it.
        master: HostPort,
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
}

impl Operation {
    /// What to check before a role change; `None` for other operations.
    #[must_use]
    pub fn recheck(&self) -> Option<&Recheck> {
        match self {
            Self::Promote { recheck, .. }
            | Self::Follow { recheck, .. }
            | Self::StepDown { recheck, .. }
            | Self::StepUp { recheck }
            | Self::Park { recheck, .. }
            | Self::Unpark { recheck }
            | Self::Protect { recheck, .. }
            | Self::TakeBack { recheck, .. } => Some(recheck),
            _ => None,
        }
    }

    /// For a role change under `durability sync`, the server to replicate from, if any.
    ///
    /// Such a change has one form. Check the `run_id`, then ask a majority, then send `REPLICAOF`, `CLIENT KILL` and `INFO` as one
    /// transaction on the same connection. The kill cancels every earlier command that is still on its way, so it is never left out.
    #[must_use]
    pub fn strict_role(&self) -> Option<Option<&HostPort>> {
        (self.recheck()?.condition == Condition::Strict).then_some(match self {
            Self::Follow { master, .. } | Self::Park { parking: master, .. } => Some(master),
            _ => None,
        })
    }

    /// Changes nothing at the server: needs no authority.
    #[must_use]
    pub fn is_read(&self) -> bool {
        matches!(self, Self::ReadRole | Self::ReadReplication | Self::ReadAll)
    }
}

/// What came of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperationResult {
    /// Done; with what the server said about itself afterwards, where it was asked.
    Done {
        /// ROLE.
        role: Option<RoleReport>,
        /// INFO replication.
        report: Option<Box<InstanceReport>>,
    },
    /// The server refused: its error text.
    Refused(String),
    /// No connection: it was not sent.
    Unreachable(String),
    /// Sent, and no answer in time, or the connection broke: it may have happened, or may still happen.
    Unanswered(String),
    /// Not promoted, or not made a replica: the server is not what was chosen, or judged.
    Unfit(Unfit),
    /// Not sent: the plan is not the applied one any more, or no authority.
    Denied(String),
}

impl OperationResult {
    /// The server itself said it, whether yes or no.
    pub(crate) fn is_answer(&self) -> bool {
        match self {
            Self::Done { .. } | Self::Refused(_) | Self::Unfit(_) => true,
            Self::Unreachable(_) | Self::Unanswered(_) | Self::Denied(_) => false,
        }
    }
}

/// What must still be true of the applied state when the operation is sent, and when its result is taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guard {
    /// Group.
    pub master: MasterName,
    /// Its incarnation.
    pub incarnation: u64,
    /// Its config epoch.
    pub config_epoch: u64,
    /// The open plan; `None` = no plan may be open.
    pub plan: Option<PlanMark>,
    /// The process of the master that is to be read-only.
    pub parked: Option<SmolStr>,
    /// The version of the ledger, under `durability sync`.
    pub ledger: Option<u64>,
    /// Not sent later than this: what it rests on does not last longer.
    pub not_after: Option<MonoTime>,
    /// What an order to follow rests on: a raft_leader that has just been started may give it before it has applied all that is committed.
    pub remembered: Option<Box<Remembered>>,
}

/// What the log remembers of a server, but for how far it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remembered {
    server: HostPort,
    /// Its process, whether that was in sync, and whether it was a master.
    record: Option<(SmolStr, bool, bool)>,
    is_protected: bool,
}

impl Remembered {
    /// Of this server.
    #[must_use]
    pub fn of(group: &Group, server: &HostPort) -> Self {
        let record = group.lineage.servers.get(server);
        Self {
            server: server.clone(),
            record: record.map(|r| (r.run_id.clone(), r.in_sync, r.was_master)),
            is_protected: group.lineage.protected.contains_key(server),
        }
    }
}

impl Guard {
    /// What an operation of now needs.
    #[must_use]
    pub fn of(group: &Group) -> Self {
        Self {
            master: group.name.clone(),
            incarnation: group.incarnation,
            config_epoch: group.config_epoch,
            plan: group.plan.as_deref().map(PlanMark::of),
            parked: group.lineage.parked.clone(),
            ledger: group.ledger.as_ref().map(|ledger| ledger.version),
            not_after: None,
            remembered: None,
        }
    }

    /// Whether the state still allows it.
    #[must_use]
    pub fn holds(&self, state: &State) -> bool {
        let group = state.groups.get(&self.master);
        let now = group.filter(|_| state.may_act(&self.master)).map(|group| Self {
            not_after: self.not_after,
            remembered: self.remembered.clone(),
            ..Self::of(group)
        });
        now.as_ref() == Some(self)
    }

    /// Whether it may be sent by what is committed: also what it rests on is still so. [`Guard::not_after`] counts as well.
    #[must_use]
    pub fn permits(&self, state: &State) -> bool {
        let group = state.groups.get(&self.master);
        let is_same = |r: &Remembered| group.is_some_and(|group| *r == Remembered::of(group, &r.server));
        self.holds(state) && self.remembered.as_deref().is_none_or(is_same)
    }
}

/// What an open plan looks like. An order given for another choice, or by an executor of another generation, is void.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanMark {
    /// Which plan.
    pub failover_epoch: u64,
    /// The executor's generation.
    pub leader_generation: u32,
    /// The replica that it is about; `None` = none is chosen.
    pub replica: Option<HostPort>,
    /// The address is switched.
    pub switched: bool,
}

impl PlanMark {
    /// Of a plan.
    #[must_use]
    pub fn of(plan: &Plan) -> Self {
        Self {
            failover_epoch: plan.failover_epoch,
            leader_generation: plan.leader_generation,
            replica: plan.phase.replica().cloned(),
            switched: matches!(plan.phase, Phase::Switched { .. }),
        }
    }
}

/// The failover that a client wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailoverRequest {
    /// Group.
    pub master: MasterName,
    /// The replica that it names; `None` = the best one.
    pub target: Option<HostPort>,
    /// It says so: loss does not matter.
    pub accept_loss: bool,
    /// The master itself is to hand over (`COORDINATED`).
    pub coordinated: bool,
}

/// How a failover that a client wants would begin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailoverPreview {
    /// Who would execute it.
    pub failover_leader: NodeId,
    /// Whom it would promote at this moment; `None` = that is for another node to say.
    pub target: Option<HostPort>,
}

/// Why nobody would be promoted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoChoice {
    /// Unknown master.
    #[error("No such master with that name")]
    NoSuchMaster,
    /// Nothing may be done about the master now.
    #[error("{0}")]
    DisabledReason(DisabledReason),
    /// Nobody leads the sentinels.
    #[error("no Raft leader is known")]
    NoRaftLeader,
    /// This node does not watch the master.
    #[error("this sentinel does not watch that master")]
    NotMonitored,
    /// Too many clients ask.
    #[error("too many failover requests are pending")]
    Busy,
    /// A failover is under way.
    #[error("Failover already in progress")]
    PlanOpen,
    /// No replica can be promoted.
    #[error("No suitable replica to promote")]
    NoGoodReplica,
    /// Somebody else's server is in the master's place: to hand over would make it a replica of the group.
    #[error("{0} is an unrelated server and cannot hand over: fail over without COORDINATED")]
    ForeignMaster(HostPort),
    /// The server named is no replica of this master.
    #[error("{0} is not a known replica of this master")]
    NotAReplica(HostPort),
    /// The server named does not answer this node.
    #[error("{0} cannot be reached from this sentinel")]
    Unreachable(HostPort),
    /// The server named is empty while others hold keys, holds somebody else's data, or was made a master by hand and lacks
    /// what the master was given since.
    #[error("{0} lacks some of this group's data: add ACCEPT-LOSS to promote it anyway")]
    WouldLose(HostPort),
    /// It would break the guarantee of `durability sync`.
    #[error("{0}: 'sentinel-node why' shows how to continue")]
    Unproven(crate::model::durability::Blocker),
    /// Redis's own hand-over bypasses the ledger.
    #[error("COORDINATED is not possible under durability sync: use a plain failover")]
    Coordinated,
    /// Nothing is held, so an override would only do harm.
    #[error("the master is serving, so there is no loss to accept: name a replica to promote it anyway")]
    NothingHeld,
}
