//! What `apply` changed: published by every node as Sentinel events, in log order, once.

use std::sync::Arc;

use sentinel_proto::types::{HostPort, MasterName, NodeId};
use serde::{Deserialize, Serialize};

use super::options::OptionChange;
use super::plan::PlanOutcome;
use super::state::{Group, Member};

/// One change of the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// A sentinel is new.
    MemberAdded(NodeId, Member),
    /// A sentinel moved; the second is the address before.
    MemberMoved(NodeId, Member, HostPort),
    /// A sentinel is none of this group any more.
    MemberGone(NodeId, Member),
    /// The group may act on this name from now on.
    FailoverEnabled(MasterName),
    /// Another settled group acts on this name; its gid.
    Suspended(MasterName, u64),
    /// An operator lifted that.
    Resumed(MasterName),
    /// The group was dissolved for another one.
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
    /// `+downtime` of a server for so many seconds; 0 = `-downtime`.
    Downtime(MasterName, HostPort, u64),
    /// `+new-epoch`.
    EpochRaised(u64),
    /// `+try-failover`, `+vote-for-leader`, `+elected-leader`, `+failover-state-select-slave`.
    PlanOpened(MasterName),
    /// `+selected-slave`, `+failover-state-send-slaveof-noone`.
    ReplicaChosen(MasterName, HostPort),
    /// `+elected-leader` of the new executor (with `+vote-for-leader`).
    FailoverLeaderChanged {
        /// Group.
        master: MasterName,
        /// Before.
        from: NodeId,
        /// Now.
        to: NodeId,
    },
    /// `+promoted-slave`, `+config-update-from`, `+switch-master`, then `+slave` for each replica.
    Switched {
        /// Group.
        master: MasterName,
        /// Old address.
        from: HostPort,
        /// New address.
        to: HostPort,
        /// Who executed.
        failover_leader: NodeId,
        /// Epoch of the new address.
        config_epoch: u64,
    },
    /// An operator gave up what the others hold beside the master.
    LossAccepted(MasterName),
    /// The master is read-only for a while.
    Parked(MasterName),
    /// It serves again.
    Released(MasterName),
    /// An operator moved the first address of a group in the file, or a newer file of a classic Sentinel was imported.
    AddressSet {
        /// Group.
        master: MasterName,
        /// Old address.
        from: HostPort,
        /// New address.
        to: HostPort,
    },
    /// `+failover-end`, `-failover-abort-...`.
    PlanClosed {
        /// Group.
        master: MasterName,
        /// Plan.
        failover_epoch: u64,
        /// Who executed.
        failover_leader: NodeId,
        /// How it ended.
        outcome: PlanOutcome,
        /// The chosen replica, if any.
        replica: Option<HostPort>,
    },
}
