//! Defines the operations that a sentinel performs on Redis servers, their results, and the guards that cancel outdated ones.
//! It also has the types of a client's failover request. `commands.rs` lists the Redis commands of each operation.
//!
//! A *plan* is the committed record of a failover in progress. To *park* a server is to make it a read-only replica of an
//! unreachable address. The *ledger* is the committed state of `durability sync` (see `model::durability`).

use sentinel_proto::info::InstanceReport;
use sentinel_proto::role::RoleReport;
use sentinel_proto::types::{HostPort, MasterName, NodeId, PARKING_ADDRESS, SentinelId};
use smol_str::SmolStr;

use crate::commit::disabled::DisabledReason;
use crate::commit::{Group, Phase, Plan, State};
use crate::time::MonoTime;

mod commands;
mod recheck;

pub use commands::RedisCommand;
pub use recheck::{Condition, Recheck, Unfit};

/// The longest time from confirming a Raft majority to sending a command. The confirmation is valid for half of it, and the
/// concurrent recheck of the server may take the other half.
pub const LEASE_MS: u64 = 20;

/// How long a write pause is delayed at most for the candidate's trial `CONFIG REWRITE`.
pub const DISK_TEST_MS: u64 = 100;

/// A deliberate crash, armed by `SENTINEL SIMULATE-FAILURE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Crash {
    /// After applying a plan that names this node as failover leader.
    AfterOpen,
    /// After applying the choice of replica, before sending any command.
    AfterChoose,
    /// After the promotion is confirmed, before the switch is committed.
    AfterPromotion,
    /// After applying the switch, before reconfiguring the replicas.
    AfterSwitch,
}

/// An action on one Redis server. Every reply is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Closes the command connections of a former failover leader, to cancel its late commands.
    CutConnections {
        /// The `myid` of the former failover leader.
        of: SentinelId,
    },
    /// Pauses writes on the master, and reports the offset that the candidate must reach.
    PauseWrites {
        /// Milliseconds after which the server ends the pause by itself.
        ms: u64,
        /// A replica on which to run [`Operation::RewriteFile`] first, waiting [`DISK_TEST_MS`] at most. If its disk hangs, the
        /// offset comparison detects that, so the promotion need not wait for the file.
        disk_test: Option<HostPort>,
        /// Also sets `min-replicas-to-write` to 0. Redis tests that before the pause, so clients would get `-NOREPLICAS` once the
        /// only replica is promoted.
        lifts_fence: bool,
    },
    /// Saves the server's role in its configuration file.
    RewriteFile,
    /// Ends a write pause.
    ResumeWrites,
    /// Closes the normal clients of a demoted master, so that they ask for the master again.
    CloseClients,
    /// Reads whether the server has the write fence of `fence-isolated-master`, and how far its replicas lag.
    ReadWriteFence,
    /// Changes nothing, but needs a lease. Its success shows that a majority has no other master, and no open failover.
    ConfirmMaster,
    /// Sets `min-replicas-to-write` to 1 or 0.
    SetWriteFence(bool),
    /// Sets it to 0, also in the server's file. See [`OperationResult::has_removed_fence`].
    RemoveWriteFence,
    /// Ends a script that has not written anything yet.
    KillScript,
    /// Reads the server's role and offset.
    ReadRole,
    /// Reads what `ROLE` omits: the state of a handover, or where a promoted replica forked.
    ReadReplication,
    /// Reads the server's full state, just before a replica is chosen.
    ReadAll,
    /// Makes the chosen replica a master, and reports its new replication ID. It also saves the role, which reveals a hung disk
    /// before clients are sent to the server.
    Promote {
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
        /// The server has just rewritten its file and clients are paused, so the role is saved after they resume. On a shared
        /// disk, an immediate rewrite would also delay the commit of the switch.
        is_disk_tested: bool,
    },
    /// Makes a server a replica of `master`.
    Follow {
        /// The master to replicate from.
        master: HostPort,
        /// End a write pause in the same transaction, so that writes never resume on a server that is still a master. The role
        /// is then saved a moment later.
        resume_writes: bool,
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// Parks the old master before the switch. It keeps its data but takes no more writes, and reports where its stream ended.
    StepDown {
        /// It has accepted `CLIENT PAUSE WRITE`.
        is_paused: bool,
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// Undoes `StepDown` by promoting the old master again.
    StepUp {
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// Parks a server: it keeps its data, is read-only, and cannot be copied. The role is not saved, so a restart ends this.
    Park {
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// Makes a parked server a master again.
    Unpark {
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// Parks a server whose data must not be overwritten, and saves the role so that it survives a restart.
    Protect {
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// Pauses the writes of a server that is about to be copied, and reports its state. A replica becomes a master, because it
    /// refuses `PSYNC` while its link is down. The role is not saved.
    Freeze {
        /// Milliseconds after which the server ends the pause by itself.
        ms: u64,
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// Parks a server that is sending its snapshot to a sentinel, and leaves that connection open.
    ParkSource {
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
    /// Undoes a promotion that came too late to be lossless, by making the promoted server a replica again.
    TakeBack {
        /// The original master, which keeps its role.
        master: HostPort,
        /// Checked first, on the same connection.
        recheck: Box<Recheck>,
    },
}

impl Operation {
    /// What the server is asked to do, as it continues "refused to".
    #[must_use]
    pub fn request_text(&self) -> String {
        let fixed = match self {
            Self::Follow { master, .. } | Self::TakeBack { master, .. } => {
                return format!("replicate from {master}");
            }
            Self::Promote { .. } | Self::StepUp { .. } | Self::Unpark { .. } => "become the master",
            Self::StepDown { .. } | Self::Park { .. } | Self::Protect { .. } | Self::ParkSource { .. } => {
                "become read-only"
            }
            Self::CutConnections { .. } => "close the connections of the former failover leader",
            Self::PauseWrites { .. } | Self::Freeze { .. } => "pause writes",
            Self::ResumeWrites => "resume writes",
            Self::RewriteFile => "rewrite its file",
            Self::CloseClients => "close its clients",
            Self::ReadWriteFence => "report min-replicas-to-write",
            Self::SetWriteFence(_) | Self::RemoveWriteFence => "set min-replicas-to-write",
            Self::KillScript => "end a script",
            Self::ReadRole | Self::ReadReplication | Self::ReadAll | Self::ConfirmMaster => {
                "report its state"
            }
        };
        fixed.to_owned()
    }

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
            | Self::Freeze { recheck, .. }
            | Self::ParkSource { recheck }
            | Self::TakeBack { recheck, .. } => Some(recheck),
            _ => None,
        }
    }

    /// For a role change under `durability sync`, the server to replicate from, if any.
    ///
    /// Such a change has one form. Check the `run_id`, then ask a majority, then send `REPLICAOF`, `CLIENT KILL` and `INFO` as one
    /// transaction on the same connection. The kill cancels every earlier command that is still on its way, so it is never left out.
    #[must_use]
    pub fn sync_role_change(&self) -> Option<Option<&HostPort>> {
        (self.recheck()?.condition == Condition::Strict).then_some(match self {
            Self::Follow { master, .. } => Some(master),
            Self::Park { .. } => Some(&PARKING_ADDRESS),
            _ => None,
        })
    }

    /// Whether it leaves the server unchanged, and so needs no lease.
    #[must_use]
    pub fn is_read(&self) -> bool {
        matches!(
            self,
            Self::ReadRole | Self::ReadReplication | Self::ReadAll | Self::ReadWriteFence
        )
    }
}

/// The outcome of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperationResult {
    /// It succeeded.
    Done {
        /// The server's reply to `ROLE`, if it was queried.
        role: Option<RoleReport>,
        /// The server's reply to `INFO`, if it was queried.
        report: Option<Box<InstanceReport>>,
    },
    /// The server refused with this error.
    Refused(String),
    /// It was not sent, because there is no connection.
    Unreachable(String),
    /// It was sent, but timed out or lost its connection. It may have taken effect, or may still do so.
    Unanswered(String),
    /// It was not sent, because the server failed the recheck.
    Unfit(Unfit),
    /// It was not sent, because the guard no longer holds or this node has no lease.
    Denied(String),
}

impl OperationResult {
    /// Whether [`Operation::RemoveWriteFence`] is complete. A file that can never be rewritten has never received the fence.
    #[must_use]
    pub fn has_removed_fence(&self) -> bool {
        const UNWRITABLE: [&str; 5] = [
            "without a config file",
            "config|rewrite",
            "Permission denied",
            "Read-only",
            "resource busy",
        ];
        match self {
            Self::Refused(error) => UNWRITABLE.iter().any(|text| error.contains(text)),
            other => matches!(other, Self::Done { .. }),
        }
    }

    /// Whether the server replied, with success or not.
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
    /// The master's name.
    pub master: MasterName,
    /// The group's incarnation, which distinguishes it from earlier groups of the same name.
    pub incarnation: u64,
    /// The group's config epoch.
    pub config_epoch: u64,
    /// The open plan; `None` requires that no plan is open.
    pub plan: Option<PlanMark>,
    /// The `run_id` of the master process that `data-park` keeps read-only.
    pub parked: Option<SmolStr>,
    /// The version of the ledger, under `durability sync`.
    pub ledger: Option<u64>,
    /// The deadline for sending, after which the operation's preconditions expire.
    pub not_after: Option<MonoTime>,
    /// The record on which a `Follow` is based. A Raft leader that has just started may decide on one before it has applied all
    /// committed entries.
    pub record: Option<Box<RecordMark>>,
}

/// The log's record of a server, without its offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordMark {
    server: HostPort,
    /// `run_id`, `in_sync` and `was_master`.
    record: Option<(SmolStr, bool, bool)>,
    is_protected: bool,
    is_being_copied: bool,
}

impl RecordMark {
    /// Captures the current record of `server`.
    #[must_use]
    pub fn of(group: &Group, server: &HostPort) -> Self {
        let record = group.lineage.servers.get(server);
        Self {
            server: server.clone(),
            record: record.map(|r| (r.run_id.clone(), r.in_sync, r.was_master)),
            is_protected: group.lineage.protected.contains_key(server),
            is_being_copied: group.open_set_aside(server).is_some(),
        }
    }
}

impl Guard {
    /// Captures the group's current state.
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
            record: None,
        }
    }

    /// Whether failover is still enabled and the group's state is unchanged.
    #[must_use]
    pub fn holds(&self, state: &State) -> bool {
        let group = state.groups.get(&self.master);
        let now = group.filter(|_| state.may_act(&self.master)).map(|group| Self {
            not_after: self.not_after,
            record: self.record.clone(),
            ..Self::of(group)
        });
        now.as_ref() == Some(self)
    }

    /// Whether the guard holds and the server's record is unchanged too. The sender must also check [`Guard::not_after`].
    #[must_use]
    pub fn permits(&self, state: &State) -> bool {
        let group = state.groups.get(&self.master);
        let is_same = |r: &RecordMark| group.is_some_and(|group| *r == RecordMark::of(group, &r.server));
        self.holds(state) && self.record.as_deref().is_none_or(is_same)
    }
}

/// Identifies the state of an open plan. A command is void once the chosen replica or the failover leader has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanMark {
    /// The plan's failover epoch.
    pub failover_epoch: u64,
    /// The failover leader's generation, which rises when the plan is reassigned.
    pub leader_generation: u32,
    /// The chosen replica, if any.
    pub replica: Option<HostPort>,
    /// The new master's address is committed.
    pub switched: bool,
}

impl PlanMark {
    /// Captures the plan's current state.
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

/// A client's request for a failover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailoverRequest {
    /// The master's name.
    pub master: MasterName,
    /// The replica to promote; `None` selects the best one.
    pub target: Option<HostPort>,
    /// Proceed even if data is lost (`ACCEPT-LOSS`).
    pub accept_loss: bool,
}

/// How a requested failover would begin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailoverPreview {
    /// The sentinel that would lead it.
    pub failover_leader: NodeId,
    /// The server that it would promote now; `None` if another sentinel will choose.
    pub target: Option<HostPort>,
}

/// Why a failover request is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoChoice {
    /// Unknown master.
    #[error("No such master with that name")]
    NoSuchMaster,
    /// Failover is disabled for the master.
    #[error("{0}")]
    DisabledReason(DisabledReason),
    /// No Raft leader is known.
    #[error("no Raft leader is known")]
    NoRaftLeader,
    /// This node does not monitor the master.
    #[error("this sentinel does not watch that master")]
    NotMonitored,
    /// Too many requests are pending.
    #[error("too many failover requests are pending")]
    Busy,
    /// A failover is under way.
    #[error("Failover already in progress")]
    PlanOpen,
    /// No replica can be promoted.
    #[error("No suitable replica to promote")]
    NoGoodReplica,
    /// The target is not a replica of this master.
    #[error("{0} is not a known replica of this master")]
    NotAReplica(HostPort),
    /// The target does not reply to this node.
    #[error("{0} cannot be reached from this sentinel")]
    Unreachable(HostPort),
    /// The target is empty while other servers have keys, has unrelated data, or was promoted manually and lacks the master's
    /// later writes.
    #[error("{0} lacks some of this group's data: add ACCEPT-LOSS to promote it anyway")]
    WouldLose(HostPort),
    /// It would break the guarantee of `durability sync`.
    #[error("{0}: 'sentinelctl why' shows how to continue")]
    Unproven(crate::model::durability::Blocker),
    /// The master is serving and nothing is blocked, so `ACCEPT-LOSS` could only do harm.
    #[error("the master is serving, so there is no loss to accept: name a replica to promote it anyway")]
    NothingHeld,
    /// Under `durability sync`, either the restarted master or this surviving replica may have the later data.
    #[error(
        "it is unknown whether the master {0} or the replica {1} has the later data: compare them, and name the server to keep"
    )]
    Incomparable(HostPort, HostPort),
    /// Under `durability sync`, this running server may turn out to have the latest data.
    #[error(
        "{0} is loading its data or has not reported yet, and may have the latest: try again, or name the server to keep"
    )]
    NotReported(HostPort),
}
