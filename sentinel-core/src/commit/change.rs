//! The changes that `apply` reports. Every node publishes them as Sentinel events, once each and in log order.

use std::sync::Arc;

use sentinel_proto::types::{HostPort, MasterName, NodeId};
use serde::{Deserialize, Serialize};

use super::options::OptionChange;
use super::plan::PlanOutcome;
use super::state::{Group, Member};

/// One change of the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// A sentinel joined the cluster.
    MemberAdded(NodeId, Member),
    /// A sentinel changed its address. The last field is the previous address.
    MemberMoved(NodeId, Member, HostPort),
    /// A sentinel is no longer a member.
    MemberGone(NodeId, Member),
    /// Failover is now enabled for this master.
    FailoverEnabled(MasterName),
    /// Failover is suspended in favour of another cluster, or paused by an operator.
    Suspended(MasterName, super::Suspension),
    /// The suspension or pause ended.
    Resumed(MasterName),
    /// The cluster was dissolved in favour of the one with this ID.
    Dissolved(u64),
    /// `+monitor`.
    Monitored(Arc<Group>),
    /// `-monitor`; the group as it was.
    Removed(Arc<Group>),
    /// `+set`, one per option.
    OptionSet(MasterName, OptionChange),
    /// `+reset-master`.
    Reset(MasterName),
    /// `+slave`.
    ReplicaAdded(MasterName, HostPort),
    /// `+downtime` of a server for this many seconds, or `-downtime` for 0.
    Downtime(MasterName, HostPort, u64),
    /// `+new-epoch`.
    EpochRaised(u64),
    /// `+try-failover`, `+vote-for-leader`, `+elected-leader`, `+failover-state-select-slave`.
    PlanOpened(MasterName),
    /// `+selected-slave`, `+failover-state-send-slaveof-noone`.
    ReplicaChosen(MasterName, HostPort),
    /// `+elected-leader` and `+vote-for-leader` for the new failover leader.
    FailoverLeaderChanged {
        /// The master's name.
        master: MasterName,
        /// The previous failover leader.
        from: NodeId,
        /// The new failover leader.
        to: NodeId,
    },
    /// `+promoted-slave`, `+config-update-from`, `+switch-master`, then `+slave` for each replica.
    Switched {
        /// The master's name.
        master: MasterName,
        /// Old address.
        from: HostPort,
        /// New address.
        to: HostPort,
        /// The sentinel that leads the failover.
        failover_leader: NodeId,
        /// Epoch of the new address.
        config_epoch: u64,
    },
    /// An operator accepted the loss of data that the master lacks.
    LossAccepted(MasterName),
    /// The master is temporarily read-only (`data-park`).
    Parked(MasterName),
    /// The parked master may accept writes again.
    Released(MasterName),
    /// The address changed without a failover, for example through an edited `monitor` line or an imported Redis Sentinel file.
    AddressSet {
        /// The master's name.
        master: MasterName,
        /// Old address.
        from: HostPort,
        /// New address.
        to: HostPort,
    },
    /// `+failover-end`, `-failover-abort-...`.
    PlanClosed {
        /// The master's name.
        master: MasterName,
        /// The epoch that identifies the plan.
        failover_epoch: u64,
        /// The sentinel that leads the failover.
        failover_leader: NodeId,
        /// How it ended.
        outcome: PlanOutcome,
        /// The chosen replica, if any.
        replica: Option<HostPort>,
    },
    /// `+set-aside`, `+set-aside-failed`: the attempt with this number has ended.
    SetAside(MasterName, u64),
}
