//! Commands of the log and their outcomes.

use sentinel_proto::types::{HostPort, MasterName, NodeId, SentinelId, WallTime};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::audit::Attribution;
use super::downtime::Downtime;
use super::options::{GroupOptions, OptionChange};
use super::plan::{EvidenceNote, PlanCause, PlanOutcome, Refusal, Step};
use super::positions::Positions;
use super::state::{Expected, Member};
use crate::model::history::{Branch, ChosenData, Record};

/// A change that is proposed to the log. Carries the proposer's wall time and every choice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Records or moves a sentinel, without a key: in logs of earlier builds, see [`Command::Admit`].
    SetMember {
        /// Raft identity.
        node: NodeId,
        /// Identity shown to clients.
        myid: SentinelId,
        /// Where it is reached.
        address: HostPort,
    },
    /// Starts monitoring a master. Identical arguments for a known name are `Done` without a change.
    Monitor {
        /// Name.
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
        /// Name.
        master: MasterName,
    },
    /// Changes options, all or nothing.
    SetOptions {
        /// Name.
        master: MasterName,
        /// In the order given.
        changes: Vec<OptionChange>,
    },
    /// Moves a group that never failed over to another first address (an edited `monitor` line).
    SetAddress {
        /// Name.
        master: MasterName,
        /// New first address.
        address: HostPort,
        /// The address this replaces; another committed one rejects the command.
        expected: HostPort,
    },
    /// `SENTINEL RESET`: stops expecting the sentinels that files name. [`Command::ForgetAliases`] forgets the replicas that are gone.
    Reset {
        /// Masters to reset.
        masters: Vec<MasterName>,
    },
    /// Replicas seen in the master's report.
    AddReplicas {
        /// Name.
        master: MasterName,
        /// The master address that listed them; stale when it is not the committed one.
        listed_by: HostPort,
        /// Addresses.
        replicas: Vec<HostPort>,
        /// Proposer's clock.
        at: WallTime,
    },
    /// Opens a failover.
    OpenFailover {
        /// Name.
        master: MasterName,
        /// Config epoch the proposer saw: a later one means that somebody switched already.
        config_epoch: u64,
        /// Must be above `current_epoch`.
        failover_epoch: u64,
        /// Who executes.
        failover_leader: NodeId,
        /// Why.
        cause: PlanCause,
        /// By whom it was seen.
        evidence: Vec<EvidenceNote>,
        /// Steps before opening (first down, ODOWN).
        before: Vec<(Step, WallTime)>,
        /// A choice made from reports at hand: saves one commit.
        choice: Option<(HostPort, Vec<Refusal>)>,
        /// Proposer's clock.
        at: WallTime,
    },
    /// Names the replica to promote (again, after a failed promotion).
    Choose {
        /// Name.
        master: MasterName,
        /// Plan.
        failover_epoch: u64,
        /// The executor's generation.
        leader_generation: u32,
        /// Chosen replica.
        replica: HostPort,
        /// A replica whose promotion failed before.
        failed: Option<HostPort>,
        /// The others, with reasons.
        refused: Vec<Refusal>,
        /// Proposer's clock.
        at: WallTime,
    },
    /// In logs of earlier builds, see [`Command::Conclude`]: the chosen replica becomes the committed address, whoever says so.
    Switch {
        /// Name.
        master: MasterName,
        /// Plan.
        failover_epoch: u64,
        /// Must be the chosen replica.
        address: HostPort,
        /// Steps since the choice (revoked, promoted).
        steps: Vec<(Step, WallTime)>,
        /// Proposer's clock.
        at: WallTime,
    },
    /// Gives an open plan to another executor.
    Reassign {
        /// Name.
        master: MasterName,
        /// Plan.
        failover_epoch: u64,
        /// Generation the proposer saw; another one rejects the command.
        leader_generation: u32,
        /// New executor.
        failover_leader: NodeId,
        /// Proposer's clock.
        at: WallTime,
    },
    /// In logs of earlier builds, see [`Command::Conclude`]: ends a plan, whoever says so.
    Close {
        /// Name.
        master: MasterName,
        /// Plan.
        failover_epoch: u64,
        /// Result.
        outcome: PlanOutcome,
        /// Upper bound of what may be lost, in bytes; `None` = unknown.
        loss_bound_bytes: Option<u64>,
        /// Proposer's clock.
        at: WallTime,
    },
    /// Brings what a classic Sentinel had learned and written into its file: see [`super::apply_import`].
    Import {
        /// Name.
        master: MasterName,
        /// Address in the rewritten `monitor` line.
        address: HostPort,
        /// All options, for a name that is not known yet.
        options: Box<GroupOptions>,
        /// `config-epoch`: epoch of that address.
        config_epoch: u64,
        /// Highest epoch that the file names.
        current_epoch: u64,
        /// `known-replica` lines.
        replicas: Vec<HostPort>,
        /// Proposer's clock.
        at: WallTime,
    },
    /// Records how servers of a group are told from foreign ones: see [`crate::model::history`].
    RecordLineage {
        /// Name.
        master: MasterName,
        /// The master that it was learned from; stale when it is not the committed one.
        address: HostPort,
        /// New ids of the line, oldest first.
        branches: Vec<Branch>,
        /// Servers as they are now, where that is new.
        servers: Vec<(HostPort, Record)>,
    },
    /// Records a sentinel, before it becomes a learner, or what is new about it.
    Admit {
        /// Raft identity.
        node: NodeId,
        /// Who and where it is, and what it watches.
        member: Box<Member>,
    },
    /// Sentinels that a member's file names, to be counted until they come.
    Expect {
        /// Those who are members already are left out.
        sentinels: Vec<Expected>,
    },
    /// Expected sentinels that turned out to be members under other addresses.
    PeerConnected {
        /// As they were expected.
        sentinels: Vec<Expected>,
    },
    /// From now on this group may act on a name.
    EnableFailover {
        /// Name.
        master: MasterName,
    },
    /// Another settled group acts on this name, and goes first.
    Suspend {
        /// Name.
        master: MasterName,
        /// Its gid.
        other: u64,
    },
    /// An operator says that this group acts on the name again.
    Resume {
        /// Name.
        master: MasterName,
    },
    /// Ends a group in which nothing is settled, for another one.
    Dissolve {
        /// The other's gid.
        into: u64,
    },
    /// An operator removes a sentinel: its key does not come back.
    Bar {
        /// Its Raft identity, soon no member any more.
        node: NodeId,
        /// Its key.
        key: sentinel_proto::types::PublicKey,
    },
    /// An operator no longer waits for a sentinel that some file names.
    Unexpect {
        /// Its `myid`, where it is expected by that.
        myid: Option<SentinelId>,
        /// Its address.
        address: HostPort,
    },
    /// A newcomer knows another address for a name, of the same config epoch, and only the server there says that it is a
    /// master. Moves the address while the name is not settled.
    Claim {
        /// Name.
        master: MasterName,
        /// The server that says that it is a master.
        address: HostPort,
        /// The address that this replaces; another committed one rejects the command.
        expected: HostPort,
        /// Its config epoch.
        config_epoch: u64,
    },
    /// A name that an operator added with `SENTINEL MONITOR`: every member watches it.
    WatchByAll {
        /// Name.
        master: MasterName,
    },
    /// Forgets replicas that are gone, or that are other names of the master or of another replica.
    ForgetAliases {
        /// Name.
        master: MasterName,
        /// The master address beside which they were seen; stale when it is not the committed one.
        address: HostPort,
        /// The names that are not needed.
        aliases: Vec<HostPort>,
    },
    /// The executor ends a phase of its plan. One of an earlier generation has nothing to say any more: what it saw or did
    /// may be undone by now.
    Conclude {
        /// Name.
        master: MasterName,
        /// Plan.
        failover_epoch: u64,
        /// The executor's generation.
        leader_generation: u32,
        /// What it ends with.
        conclusion: Conclusion,
        /// Proposer's clock.
        at: WallTime,
    },
    /// An operator says that what the master holds is the truth (`SENTINEL ACCEPT-LOSS`).
    AcceptLoss {
        /// Name.
        master: MasterName,
        /// The master that was meant; stale when it is not the committed one.
        address: HostPort,
        /// What it and the others showed then.
        truth: ChosenData,
    },
    /// The old master of a failover was made a replica: what it had beyond the new one is what that failover lost.
    RecordLoss {
        /// Name.
        master: MasterName,
        /// Plan, closed by now.
        failover_epoch: u64,
        /// Bytes of replication stream.
        bytes: u64,
    },
    /// The master is made read-only for a while, or may serve again (`data-park`).
    Park {
        /// Name.
        master: MasterName,
        /// The master; stale when it is not the committed one.
        address: HostPort,
        /// The process; `None` = it may serve.
        run_id: Option<SmolStr>,
        /// Its replication id, where the line does not have it: it gets another one when it may serve again.
        branches: Vec<Branch>,
    },
    /// For how long candidates have been held by now, or that the master is back.
    RecordHeld {
        /// Name.
        master: MasterName,
        /// The master that they are to replace; stale when it is not the committed one.
        address: HostPort,
        /// What the log said before: else another one was faster.
        before_ms: u64,
        /// Milliseconds, the ones before included; 0 = nothing is held any more.
        held_ms: u64,
    },
    /// A change that somebody asked for: it is applied, and written into the audit. Only once all members understand it, see
    /// [`State::takes_signatures`](super::State::takes_signatures).
    Attributed {
        /// Who.
        by: Box<Attribution>,
        /// The change.
        #[serde(deserialize_with = "super::attributed::unsigned")]
        command: Box<Command>,
    },
    /// All members understand this version of the log: what came with it may be used from now on.
    Understand {
        /// See [`sentinel_proto::peer::LOG_VERSION`].
        version: u32,
    },
    /// Somebody works on a server: see [`super::downtime`].
    SetDowntime {
        /// Whose server it is.
        master: MasterName,
        /// The server.
        server: HostPort,
        /// Until when, and why; a time that has passed ends it.
        downtime: Downtime,
        /// Proposer's clock.
        at: WallTime,
    },
    /// How far the servers of many groups have got, where nothing else is new of them. Only once all members understand it
    /// ([`sentinel_proto::peer::POSITIONS_SINCE`]).
    RecordPositions {
        /// Each by itself: what is out of date is passed over.
        groups: Vec<Positions>,
    },
    /// Starts or ends the protection of a server. Needs [`sentinel_proto::peer::PROTECTION_SINCE`].
    Protect {
        /// Name.
        master: MasterName,
        /// The master with which the server was compared; stale when it is not the committed one.
        address: HostPort,
        /// The server.
        server: HostPort,
        /// `None` ends the protection.
        protection: Option<crate::model::history::Protection>,
    },
    /// Changes the ledger of `durability sync`. Needs [`sentinel_proto::peer::DURABILITY_SINCE`].
    Ledger(MasterName, Box<super::LedgerChange>),
    /// Every voter has stored the entry with this index, which enabled `durability sync`. Needs
    /// [`sentinel_proto::peer::RECOVERY_SINCE`].
    SyncStored(u64),
    /// [`Self::Ledger`] with the strays of its new ledger. Needs [`sentinel_proto::peer::STRAYS_SINCE`].
    LedgerWithStrays(
        MasterName,
        Box<super::LedgerChange>,
        crate::model::durability::Strays,
    ),
    /// Marks a server as draining. Needs [`sentinel_proto::peer::DRAIN_MARKS_SINCE`].
    Drain(MasterName, Box<super::Drain>),
    /// A step of merging another cluster's state. Needs [`sentinel_proto::peer::MERGE_SINCE`].
    Merge(Box<super::merge::MergeStep>),
}

impl Command {
    /// Whether it asks for `durability sync`.
    #[must_use]
    pub fn enables_sync(&self) -> bool {
        match self {
            Self::Monitor { options, .. } => options.is_sync,
            Self::Import { options, .. } => options.is_sync,
            Self::SetOptions { changes, .. } => changes.contains(&OptionChange::Durability(true)),
            Self::Attributed { command, .. } => command.enables_sync(),
            _ => false,
        }
    }
}

/// How an executor ends a phase of its plan.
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
    /// The same as [`Self::Switch`], and what the log is to remember of the promoted process: from the moment at which it is the
    /// master it is the group's, whatever it shows.
    SwitchTo {
        /// Must be the chosen replica.
        address: HostPort,
        /// Steps since the choice (revoked, promoted).
        steps: Vec<(Step, WallTime)>,
        /// New ids of the line, oldest first.
        branches: Vec<Branch>,
        /// The process that was promoted.
        process: Box<Record>,
    },
}

/// The answer of `apply`.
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
    /// An option value that may not be.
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
    /// No such plan, or of another epoch or generation.
    #[error("that failover is no longer in progress")]
    StalePlan,
    /// Epoch or address moved on since the proposer looked.
    #[error("the state has changed: {0}")]
    Stale(String),
    /// The address is not a known replica.
    #[error("{0} is not a known replica of this master")]
    NotAReplica(HostPort),
    /// The plan's phase does not allow it.
    #[error("not possible at this stage of the failover")]
    WrongPhase,
    /// The executor is not a member, or does not watch the master.
    #[error("{0} is not a member that watches this master")]
    NotAMember(NodeId),
    /// The group of sentinels may not act on this name (yet).
    #[error("failover is not enabled for this master yet")]
    NotEnabled,
    /// Something is settled: the group cannot be dissolved any more.
    #[error("the cluster has already enabled failover")]
    FailoverEnabled,
    /// The group was dissolved: nothing is applied any more.
    #[error("the cluster was dissolved")]
    Dissolved,
    /// The master would stay read-only for ever.
    #[error(
        "the master is parked: run SENTINEL SET <name> data-park no first, or fail over to a server with more data"
    )]
    Parked,
    /// More than the log takes: see [`super::limits`].
    #[error("{0}")]
    Limit(String),
    /// Only a failover may change the master of a `sync` group.
    #[error("not possible under durability sync: use SENTINEL FAILOVER, or change to async first")]
    Sync,
}
