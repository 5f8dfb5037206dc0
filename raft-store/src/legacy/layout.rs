//! Defines the types of layout version 2 and converts them to the current ones.
//!
//! bincode is positional, so a type needs an old copy here if a field or variant has since been inserted. Types that were
//! only extended at the end are decoded directly.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::EntryPayload;
use sentinel_core::commit::payload::{Choose, Import, OpenFailover};
use sentinel_core::commit::{
    ClosedPlan, Command, EvidenceNote, Group, GroupOptions, KnownReplica, Member, OptionChange, Plan,
    PlanCause, PlanOutcome, Refusal, State, Step,
};
use sentinel_core::model::history::Branch;
use sentinel_core::model::history::Lineage;
use sentinel_proto::types::{HostPort, MasterName, NodeId, SentinelId, WallTime};
use serde::{Deserialize, Serialize};

use crate::types::{Entry, Logged};
use crate::wire::{LogId, Membership};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct OldMember {
    pub(super) myid: SentinelId,
    pub(super) address: HostPort,
}

/// The state in a snapshot.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct OldState {
    pub(super) last_applied: u64,
    pub(super) current_epoch: u64,
    pub(super) members: BTreeMap<NodeId, OldMember>,
    pub(super) groups: BTreeMap<MasterName, OldGroup>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct OldGroup {
    pub(super) name: MasterName,
    /// The log index of the group's `Monitor` command.
    pub(super) incarnation: u64,
    pub(super) options: OldOptions,
    pub(super) address: HostPort,
    pub(super) config_epoch: u64,
    pub(super) replicas: BTreeMap<HostPort, KnownReplica>,
    pub(super) plan: Option<Plan>,
    pub(super) history: Vec<ClosedPlan>,
    pub(super) lineage: OldLineage,
}

/// `GroupOptions` without `data-grace`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct OldOptions {
    pub(super) odown_quorum: u32,
    pub(super) down_after_ms: u64,
    pub(super) failover_timeout_ms: u64,
    pub(super) parallel_syncs: u32,
    pub(super) auth_user: Option<String>,
    pub(super) auth_pass: Option<String>,
    pub(super) crash_down_after_ms: u64,
    pub(super) replica_witness: bool,
    pub(super) notification_script: Option<String>,
    pub(super) client_reconfig_script: Option<String>,
    pub(super) master_reboot_down_after_ms: u64,
    pub(super) rename_commands: BTreeMap<String, String>,
}

/// The replication history as bare IDs, without fork offsets or server positions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct OldLineage {
    pub(super) ids: Vec<String>,
    /// The `config_file` paths of the group's servers. The conversion drops them.
    pub(super) files: Vec<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum OldOptionChange {
    OdownQuorum(u32),
    DownAfterMs(u64),
    FailoverTimeoutMs(u64),
    ParallelSyncs(u32),
    AuthUser(Option<String>),
    AuthPass(Option<String>),
    CrashDownAfterMs(u64),
    ReplicaWitness(bool),
    NotificationScript(Option<String>),
    ClientReconfigScript(Option<String>),
    MasterRebootDownAfterMs(u64),
    RenameCommand(String, String),
}

/// The fields are those of [`Command`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum OldCommand {
    SetMember {
        node: NodeId,
        myid: SentinelId,
        address: HostPort,
    },
    Monitor {
        master: MasterName,
        address: HostPort,
        options: OldOptions,
        at: WallTime,
    },
    Remove {
        master: MasterName,
    },
    SetOptions {
        master: MasterName,
        changes: Vec<OldOptionChange>,
    },
    SetAddress {
        master: MasterName,
        address: HostPort,
        expected: HostPort,
    },
    Reset {
        masters: Vec<MasterName>,
    },
    AddReplicas {
        master: MasterName,
        listed_by: HostPort,
        replicas: Vec<HostPort>,
        at: WallTime,
    },
    OpenFailover {
        master: MasterName,
        config_epoch: u64,
        failover_epoch: u64,
        failover_leader: NodeId,
        cause: PlanCause,
        evidence: Vec<EvidenceNote>,
        earlier_steps: Vec<(Step, WallTime)>,
        choice: Option<(HostPort, Vec<Refusal>)>,
        at: WallTime,
    },
    Choose {
        master: MasterName,
        failover_epoch: u64,
        leader_generation: u32,
        replica: HostPort,
        failed: Option<HostPort>,
        refused: Vec<Refusal>,
        at: WallTime,
    },
    Switch {
        master: MasterName,
        failover_epoch: u64,
        address: HostPort,
        steps: Vec<(Step, WallTime)>,
        at: WallTime,
    },
    Reassign {
        master: MasterName,
        failover_epoch: u64,
        leader_generation: u32,
        failover_leader: NodeId,
        at: WallTime,
    },
    Close {
        master: MasterName,
        failover_epoch: u64,
        outcome: PlanOutcome,
        loss_bound_bytes: Option<u64>,
        at: WallTime,
    },
    Import {
        master: MasterName,
        address: HostPort,
        options: Box<OldOptions>,
        config_epoch: u64,
        current_epoch: u64,
        replicas: Vec<HostPort>,
        at: WallTime,
    },
    RecordLineage {
        master: MasterName,
        address: HostPort,
        ids: Vec<String>,
        files: Vec<String>,
    },
}

/// An entry of the log, with openraft's three kinds of payload.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct OldEntry {
    pub(super) log_id: LogId,
    pub(super) payload: OldPayload,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum OldPayload {
    Blank,
    Normal(OldCommand),
    Membership(Membership),
}

impl From<OldEntry> for Entry {
    fn from(old: OldEntry) -> Self {
        let payload = match old.payload {
            OldPayload::Blank => EntryPayload::Blank,
            OldPayload::Normal(command) => EntryPayload::Normal(Logged(command.into())),
            OldPayload::Membership(membership) => EntryPayload::Membership(membership.into()),
        };
        Self {
            log_id: old.log_id.into(),
            payload,
        }
    }
}

impl From<OldState> for State {
    fn from(old: OldState) -> Self {
        let member = |(node, m): (NodeId, OldMember)| (node, Member::without_key(m.myid, m.address));
        let group = |(name, group): (MasterName, OldGroup)| (name, Arc::new(group.into()));
        Self {
            last_applied: old.last_applied,
            current_epoch: old.current_epoch,
            members: old.members.into_iter().map(member).collect(),
            groups: old.groups.into_iter().map(group).collect(),
            ..Self::default()
        }
    }
}

impl From<OldGroup> for Group {
    fn from(old: OldGroup) -> Self {
        let mut lineage = Lineage::default();
        for branch in branches(old.lineage.ids) {
            lineage.chain.insert(branch);
        }
        Self {
            name: old.name,
            incarnation: old.incarnation,
            options: old.options.into(),
            address: old.address,
            config_epoch: old.config_epoch,
            replicas: old.replicas.into_iter().collect(),
            plan: old.plan.map(Box::new),
            history: old.history,
            lineage: Arc::new(lineage),
            downtimes: Default::default(),
            ledger: None,
            draining: None,
            left_fenced: Default::default(),
            set_aside: Default::default(),
            stamps: Default::default(),
        }
    }
}

/// Layout 2 did not record where a replication ID forked.
fn branches(ids: Vec<String>) -> Vec<Branch> {
    ids.into_iter()
        .map(|id| Branch {
            id: id.into(),
            fork: None,
        })
        .collect()
}

impl From<OldOptions> for GroupOptions {
    fn from(old: OldOptions) -> Self {
        Self {
            down_after_ms: old.down_after_ms,
            failover_timeout_ms: old.failover_timeout_ms,
            parallel_syncs: old.parallel_syncs,
            auth_user: old.auth_user,
            auth_pass: old.auth_pass,
            crash_down_after_ms: old.crash_down_after_ms,
            replica_witness: old.replica_witness,
            notification_script: old.notification_script,
            client_reconfig_script: old.client_reconfig_script,
            master_reboot_down_after_ms: old.master_reboot_down_after_ms,
            rename_commands: old.rename_commands,
            ..Self::with_quorum(old.odown_quorum)
        }
    }
}

impl From<OldOptionChange> for OptionChange {
    fn from(old: OldOptionChange) -> Self {
        use OldOptionChange as Old;
        match old {
            Old::OdownQuorum(n) => Self::OdownQuorum(n),
            Old::DownAfterMs(n) => Self::DownAfterMs(n),
            Old::FailoverTimeoutMs(n) => Self::FailoverTimeoutMs(n),
            Old::ParallelSyncs(n) => Self::ParallelSyncs(n),
            Old::AuthUser(v) => Self::AuthUser(v),
            Old::AuthPass(v) => Self::AuthPass(v),
            Old::CrashDownAfterMs(n) => Self::CrashDownAfterMs(n),
            Old::ReplicaWitness(b) => Self::ReplicaWitness(b),
            Old::NotificationScript(v) => Self::NotificationScript(v),
            Old::ClientReconfigScript(v) => Self::ClientReconfigScript(v),
            Old::MasterRebootDownAfterMs(n) => Self::MasterRebootDownAfterMs(n),
            Old::RenameCommand(old, new) => Self::RenameCommand(old, new),
        }
    }
}

/// Converts between enums with the same variant names. Variants whose fields differ come first, as explicit match arms.
macro_rules! converted {
    ($value:expr, $from:ident => $to:ident, { $($arms:tt)* } $($name:ident { $($field:ident)+ })+) => {
        match $value {
            $($arms)*
            $($from::$name { $($field),+ } => $to::$name { $($field),+ },)+
        }
    };
}

impl From<OldCommand> for Command {
    fn from(old: OldCommand) -> Self {
        converted!(old, OldCommand => Command, {
            OldCommand::Monitor { master, address, options, at } => {
                let options = options.into();
                Self::Monitor { master, address, options, at }
            }
            OldCommand::SetOptions { master, changes } => {
                let changes = changes.into_iter().map(OptionChange::from).collect();
                Self::SetOptions { master, changes }
            }
            OldCommand::Import { master, address, options, config_epoch, current_epoch, replicas, at } => {
                let options = Box::new((*options).into());
                Self::Import(Import { master, address, options, config_epoch, current_epoch, replicas, at })
            }
            OldCommand::OpenFailover { master, config_epoch, failover_epoch, failover_leader, cause, evidence, earlier_steps, choice, at } => {
                Self::OpenFailover(OpenFailover { master, config_epoch, failover_epoch, failover_leader, cause, evidence, earlier_steps, choice, at })
            }
            OldCommand::Choose { master, failover_epoch, leader_generation, replica, failed, refused, at } => {
                Self::Choose(Choose { master, failover_epoch, leader_generation, replica, failed, refused, at })
            }
            OldCommand::RecordLineage { master, address, ids, files: _ } => {
                let (branches, servers) = (branches(ids), Vec::new());
                Self::RecordLineage { master, address, branches, servers }
            }
        }
            SetMember { node myid address }
            Remove { master }
            SetAddress { master address expected }
            Reset { masters }
            AddReplicas { master listed_by replicas at }
            Switch { master failover_epoch address steps at }
            Reassign { master failover_epoch leader_generation failover_leader at }
            Close { master failover_epoch outcome loss_bound_bytes at }
        )
    }
}
