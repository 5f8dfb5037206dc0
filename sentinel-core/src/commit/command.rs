//! Defines the commands that the Raft log stores, and the outcomes of applying them.
//!
//! A plan is the log's record of one failover (see `plan.rs`). A ledger is its record of the replicas that may have confirmed a
//! write under `durability sync` (see `model/durability.rs`).

use sentinel_proto::types::{HostPort, MasterName, NodeId, SentinelId, WallTime};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::audit::Attribution;
use super::options::{GroupOptions, OptionChange};
use super::payload;
use super::plan::{PlanOutcome, Step};
use super::positions::Positions;
use super::state::{Expected, Member, Suspension};
use crate::model::history::{Branch, ChosenData, Record};

/// A proposed change. It carries the proposer's wall time and all decisions, so that applying it is deterministic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Records or moves a sentinel without a key. Earlier releases wrote this instead of [`Command::Admit`].
    SetMember {
        /// Raft identity.
        node: NodeId,
        /// Identity shown to clients.
        myid: SentinelId,
        /// The sentinel's address.
        address: HostPort,
    },
    /// Starts monitoring a master. Identical arguments for a known name are `Done` without a change.
    Monitor {
        /// The master's name.
        master: MasterName,
        /// First address.
        address: HostPort,
        /// All options.
        options: GroupOptions,
        /// Proposer's clock.
        at: WallTime,
    },
    /// Stops monitoring.
    Remove {
        /// The master's name.
        master: MasterName,
    },
    /// Changes options, all or nothing.
    SetOptions {
        /// The master's name.
        master: MasterName,
        /// In the order given.
        changes: Vec<OptionChange>,
    },
    /// Moves a group that never failed over to another first address (an edited `monitor` line).
    SetAddress {
        /// The master's name.
        master: MasterName,
        /// New first address.
        address: HostPort,
        /// The current address. The command is rejected if the committed one differs.
        expected: HostPort,
    },
    /// `SENTINEL RESET`: stops expecting the sentinels that files name. [`Command::ForgetAliases`] forgets the replicas that are gone.
    Reset {
        /// Masters to reset.
        masters: Vec<MasterName>,
    },
    /// Replicas seen in the master's report.
    AddReplicas {
        /// The master's name.
        master: MasterName,
        /// The master address that listed them; stale when it is not the committed one.
        listed_by: HostPort,
        /// Addresses.
        replicas: Vec<HostPort>,
        /// Proposer's clock.
        at: WallTime,
    },
    /// Opens a failover.
    OpenFailover(payload::OpenFailover),
    /// Names the replica to promote (again, after a failed promotion).
    Choose(payload::Choose),
    /// Commits the chosen replica as the master, without a generation check. Superseded by [`Command::Conclude`].
    Switch {
        /// The master's name.
        master: MasterName,
        /// The epoch that identifies the plan.
        failover_epoch: u64,
        /// Must be the chosen replica.
        address: HostPort,
        /// Steps since the choice (revoked, promoted).
        steps: Vec<(Step, WallTime)>,
        /// Proposer's clock.
        at: WallTime,
    },
    /// Assigns an open plan to another failover leader.
    Reassign {
        /// The master's name.
        master: MasterName,
        /// The epoch that identifies the plan.
        failover_epoch: u64,
        /// The generation that the proposer saw. The command is rejected if it has changed.
        leader_generation: u32,
        /// The new failover leader.
        failover_leader: NodeId,
        /// Proposer's clock.
        at: WallTime,
    },
    /// Ends a plan without a generation check. Superseded by [`Command::Conclude`].
    Close {
        /// The master's name.
        master: MasterName,
        /// The epoch that identifies the plan.
        failover_epoch: u64,
        /// Result.
        outcome: PlanOutcome,
        /// Upper bound of what may be lost, in bytes; `None` = unknown.
        loss_bound_bytes: Option<u64>,
        /// Proposer's clock.
        at: WallTime,
    },
    /// Imports the state that Redis Sentinel wrote to its file. See [`super::apply_import`].
    Import(payload::Import),
    /// Records the replication history, which distinguishes the group's servers from unrelated ones. See [`crate::model::history`].
    RecordLineage {
        /// The master's name.
        master: MasterName,
        /// The master that it was learned from; stale when it is not the committed one.
        address: HostPort,
        /// New replication IDs in the group's history, oldest first.
        branches: Vec<Branch>,
        /// The server records that have changed.
        servers: Vec<(HostPort, Record)>,
    },
    /// Records a sentinel before it becomes a learner, or updates its record.
    Admit {
        /// Raft identity.
        node: NodeId,
        /// Its identity, address and monitored masters.
        member: Box<Member>,
    },
    /// Records the sentinels that a member's file lists, so that they are counted before they join.
    Expect {
        /// The sentinels to expect. Existing members are skipped.
        sentinels: Vec<Expected>,
    },
    /// Expected sentinels that turned out to be members under other addresses.
    ExpectedArrived {
        /// The entries to remove from the expected set.
        sentinels: Vec<Expected>,
    },
    /// Allows this cluster to fail over and reconfigure a master's servers.
    EnableFailover {
        /// The master's name.
        master: MasterName,
    },
    /// Suspends failover, because a cluster with precedence manages the master or an operator has paused it.
    Suspend {
        /// The master's name.
        master: MasterName,
        /// The cause.
        other: Suspension,
    },
    /// Ends a suspension or a pause.
    Resume {
        /// The master's name.
        master: MasterName,
    },
    /// Ends a cluster that has not enabled failover for any master, so that its members can join another.
    Dissolve {
        /// The other cluster's ID.
        into: u64,
    },
    /// Bans the key of a sentinel that an operator removes, so that it cannot rejoin.
    BanKey {
        /// Its Raft ID. A separate configuration change removes it.
        node: NodeId,
        /// Its key.
        key: sentinel_proto::types::PublicKey,
    },
    /// Stops expecting a sentinel that a file lists, at an operator's request.
    Unexpect {
        /// Its `myid`, if the file gave one.
        myid: Option<SentinelId>,
        /// Its address.
        address: HostPort,
    },
    /// Corrects the address before failover is enabled, as when two files disagree in the same config epoch and only one of their
    /// servers reports the master role.
    CorrectAddress {
        /// The master's name.
        master: MasterName,
        /// The server that reports the master role.
        address: HostPort,
        /// The current address. The command is rejected if the committed one differs.
        expected: HostPort,
        /// Its config epoch.
        config_epoch: u64,
    },
    /// Makes every member monitor a master that an operator added with `SENTINEL MONITOR`.
    MonitorByAll {
        /// The master's name.
        master: MasterName,
    },
    /// Forgets replicas that are gone, or whose addresses are aliases of the master or of another replica.
    ForgetAliases {
        /// The master's name.
        master: MasterName,
        /// The master address that the proposer saw; stale when it is not the committed one.
        address: HostPort,
        /// The addresses to forget.
        aliases: Vec<HostPort>,
    },
    /// The failover leader ends a phase of its plan. A leader of an earlier generation is rejected, because what it saw or did may
    /// have been undone since.
    Conclude(payload::Conclude),
    /// An operator declares the master's data authoritative (`SENTINEL ACCEPT-LOSS`).
    AcceptLoss {
        /// The master's name.
        master: MasterName,
        /// The master address that the proposer saw; stale when it is not the committed one.
        address: HostPort,
        /// The run IDs and replication IDs that the servers reported at that time.
        chosen: ChosenData,
    },
    /// Records exactly what a failover lost: how far the old master was ahead of the new one when it was demoted.
    RecordLoss {
        /// The master's name.
        master: MasterName,
        /// The epoch of the closed plan.
        failover_epoch: u64,
        /// Bytes of replication stream.
        bytes: u64,
    },
    /// The master is made read-only for a while, or may serve again (`data-park`).
    Park {
        /// The master's name.
        master: MasterName,
        /// The master; stale when it is not the committed one.
        address: HostPort,
        /// The process to park, or `None` to release the master.
        run_id: Option<SmolStr>,
        /// Its replication ID, if the history lacks it. The server takes a new ID when it is released.
        branches: Vec<Branch>,
    },
    /// Records how much of `data-grace` has been spent waiting for an unreachable server that may have more data than the
    /// candidates for promotion, or resets that time when the master is back.
    RecordGraceUsed {
        /// The master's name.
        master: MasterName,
        /// The master that they are to replace; stale when it is not the committed one.
        address: HostPort,
        /// The previously committed value. A mismatch means that another sentinel recorded the time first.
        before_ms: u64,
        /// The total wait in milliseconds, or 0 once it has ended.
        held_ms: u64,
    },
    /// A change that a user requested, which is also recorded in the audit log.
    Attributed {
        /// Who requested the change.
        by: Box<Attribution>,
        /// The change.
        #[serde(deserialize_with = "super::attributed::unsigned")]
        command: Box<Command>,
    },
    /// Records that all members support this log version, so that its entries may be used.
    RaiseLogVersion {
        /// See [`sentinel_proto::peer::LOG_VERSION`].
        version: u32,
    },
    /// Starts, changes or ends planned maintenance of a server. See [`super::downtime`].
    SetDowntime(payload::SetDowntime),
    /// Records the replication offsets of many groups whose servers are otherwise unchanged.
    RecordPositions {
        /// Each group is applied independently, and stale positions are skipped.
        groups: Vec<Positions>,
    },
    /// Starts or ends the protection of a server's data from being overwritten.
    Protect {
        /// The master's name.
        master: MasterName,
        /// The master with which the server was compared; stale when it is not the committed one.
        address: HostPort,
        /// The server.
        server: HostPort,
        /// `None` ends the protection.
        protection: Option<crate::model::history::Protection>,
    },
    /// Changes the ledger of `durability sync`.
    Ledger(MasterName, Box<super::LedgerChange>),
    /// Every voter has stored the entry with this index, which enabled `durability sync`.
    SyncStored(u64),
    /// [`Self::Ledger`] with the new ledger's strays: replicas that were released while unreachable.
    LedgerWithStrays(
        MasterName,
        Box<super::LedgerChange>,
        crate::model::durability::Strays,
    ),
    /// Marks a server that the `drain` command is preparing for shutdown, so that no other `drain` promotes it.
    Drain(MasterName, Box<super::Drain>),
    /// A step of merging another cluster's state.
    Merge(Box<super::merge::MergeStep>),
    /// Records the options in a member's file.
    RecordFile(Box<super::files::RecordFile>),
    /// These servers and their files have `min-replicas-to-write 0` again.
    Unfenced(MasterName, Vec<HostPort>),
    /// Records whether the master's AOF has every confirmed write.
    TrustAof {
        /// The master's name.
        master: MasterName,
        /// The ledger's version when the master was asked.
        version: u64,
        /// The result.
        is_trusted: bool,
    },
    /// Records which writes were copied before their server was overwritten.
    SetAside(MasterName, Box<super::SetAsideStep>),
    /// Adds a step that followed the switch to a failover's timeline.
    RecordStep {
        /// The master's name.
        master: MasterName,
        /// The failover.
        failover_epoch: u64,
        /// What happened.
        step: Step,
        /// When the proposer saw it.
        at: WallTime,
    },
}

impl Command {
    /// Whether it asks for `durability sync`.
    #[must_use]
    pub fn enables_sync(&self) -> bool {
        match self {
            Self::Monitor { options, .. } => options.is_sync,
            Self::Import(import) => import.options.is_sync,
            Self::SetOptions { changes, .. } => changes.contains(&OptionChange::Durability(true)),
            Self::Attributed { command, .. } => command.enables_sync(),
            _ => false,
        }
    }
}

/// How a failover leader ends a phase of its plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Conclusion {
    /// The promotion is confirmed: the chosen replica becomes the committed address.
    Switch {
        /// Must be the chosen replica.
        address: HostPort,
        /// Steps since the choice (revoked, promoted).
        steps: Vec<(Step, WallTime)>,
    },
    /// Ends the plan.
    Close {
        /// Result.
        outcome: PlanOutcome,
        /// Upper bound of what may be lost, in bytes; `None` = unknown.
        loss_bound_bytes: Option<u64>,
    },
    /// Like [`Self::Switch`], but also records the promoted process. It then counts as part of the group as soon as it is the master,
    /// whatever it reports.
    SwitchTo {
        /// Must be the chosen replica.
        address: HostPort,
        /// Steps since the choice (revoked, promoted).
        steps: Vec<(Step, WallTime)>,
        /// New replication IDs in the group's history, oldest first.
        branches: Vec<Branch>,
        /// The process that was promoted.
        process: Box<Record>,
    },
}

/// The result of `apply`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Applied (possibly without a change).
    Done,
    /// Refused; nothing changed.
    Rejected(Rejection),
}

/// Why a command was refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// Unknown master.
    #[error("No such master with that name")]
    NoSuchMaster,
    /// The name exists with other arguments.
    #[error("Duplicate master name.")]
    DuplicateMaster,
    /// An option has an invalid value.
    #[error("Invalid argument '{value}' for SENTINEL SET '{option}'")]
    InvalidOption {
        /// Option name.
        option: String,
        /// Value as given.
        value: String,
    },
    /// A plan is open already.
    #[error("Failover already in progress")]
    PlanOpen,
    /// No plan is open with this epoch and generation.
    #[error("that failover is no longer in progress")]
    StalePlan,
    /// The epoch or address has changed since the proposer read it.
    #[error("the state has changed: {0}")]
    Stale(String),
    /// The address is not a known replica.
    #[error("{0} is not a known replica of this master")]
    NotAReplica(HostPort),
    /// The plan's phase does not allow it.
    #[error("not possible at this stage of the failover")]
    WrongPhase,
    /// The failover leader is not a member, or does not monitor the master.
    #[error("{0} is not a member that watches this master")]
    NotAMember(NodeId),
    /// Failover is not enabled for this master.
    #[error("failover is not enabled for this master yet")]
    NotEnabled,
    /// The command is allowed only before failover is enabled.
    #[error("the cluster has already enabled failover")]
    FailoverEnabled,
    /// The cluster was dissolved, and applies no further commands.
    #[error("the cluster was dissolved")]
    Dissolved,
    /// Removing a parked master would leave it read-only forever.
    #[error("the master is parked: release it first, as 'sentinelctl why' describes")]
    Parked,
    /// A size limit would be exceeded. See [`super::limits`].
    #[error("{0}")]
    Limit(String),
    /// Only a failover may change the master of a `sync` group.
    #[error("not possible under durability sync: use SENTINEL FAILOVER, or change to async first")]
    Sync,
    /// Under `durability sync`, an isolated master already confirms nothing.
    #[error("fence-isolated-master and durability sync exclude each other: turn one of them off")]
    FenceWithSync,
}
