//! The payloads of the larger commands. The log stores their fields in order, so none may be added, removed or moved.

use sentinel_proto::types::{HostPort, MasterName, NodeId, WallTime};
use serde::{Deserialize, Serialize};

use super::command::Conclusion;
use super::downtime::Downtime;
use super::options::GroupOptions;
use super::plan::{EvidenceNote, PlanCause, Refusal, Step};

/// The payload of [`Command::OpenFailover`](super::Command::OpenFailover).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenFailover {
    /// The master's name.
    pub master: MasterName,
    /// The config epoch that the proposer saw. A later one means that the master has already been replaced.
    pub config_epoch: u64,
    /// Must be above `current_epoch`.
    pub failover_epoch: u64,
    /// The sentinel that leads the failover.
    pub failover_leader: NodeId,
    /// Why the failover starts.
    pub cause: PlanCause,
    /// What each sentinel observed.
    pub evidence: Vec<EvidenceNote>,
    /// Steps before opening (first down, ODOWN).
    pub earlier_steps: Vec<(Step, WallTime)>,
    /// The chosen and the refused replicas, if the proposer could already choose. This saves one commit.
    pub choice: Option<(HostPort, Vec<Refusal>)>,
    /// Proposer's clock.
    pub at: WallTime,
}

/// The payload of [`Command::Choose`](super::Command::Choose).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choose {
    /// The master's name.
    pub master: MasterName,
    /// The epoch that identifies the plan.
    pub failover_epoch: u64,
    /// The failover leader's generation.
    pub leader_generation: u32,
    /// Chosen replica.
    pub replica: HostPort,
    /// A replica whose promotion failed before.
    pub failed: Option<HostPort>,
    /// The replicas that were not chosen, with reasons.
    pub refused: Vec<Refusal>,
    /// Proposer's clock.
    pub at: WallTime,
}

/// The payload of [`Command::Import`](super::Command::Import).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Import {
    /// The master's name.
    pub master: MasterName,
    /// Address in the rewritten `monitor` line.
    pub address: HostPort,
    /// All options. Used only if the master is new.
    pub options: Box<GroupOptions>,
    /// `config-epoch`: epoch of that address.
    pub config_epoch: u64,
    /// Highest epoch that the file names.
    pub current_epoch: u64,
    /// `known-replica` lines.
    pub replicas: Vec<HostPort>,
    /// Proposer's clock.
    pub at: WallTime,
}

/// The payload of [`Command::Conclude`](super::Command::Conclude).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conclude {
    /// The master's name.
    pub master: MasterName,
    /// The epoch that identifies the plan.
    pub failover_epoch: u64,
    /// The failover leader's generation.
    pub leader_generation: u32,
    /// Whether to switch the address or close the plan.
    pub conclusion: Conclusion,
    /// Proposer's clock.
    pub at: WallTime,
}

/// The payload of [`Command::SetDowntime`](super::Command::SetDowntime).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetDowntime {
    /// The name of the server's master.
    pub master: MasterName,
    /// The server.
    pub server: HostPort,
    /// The end time and the reason. A time in the past ends the downtime.
    pub downtime: Downtime,
    /// Proposer's clock.
    pub at: WallTime,
}
