//! Holds the state on which the decide and reconcile stages work.

use crate::commit::State;
use crate::decide::groups::digests::Refresh;
use crate::decide::groups::position_batch::PositionBatch;
use crate::decide::groups::probe_level::ProbeLevels;
use crate::decide::groups::schedule::Schedule;
use crate::decide::groups::tilt::Tilt;
use crate::decide::groups::unreachable::Unreachable;
use crate::decide::groups::{GroupObservations, Times};
use crate::observe::repair_delay::Presence;
use crate::operation::Crash;
use crate::time::MonoTime;
use sentinel_proto::types::{MasterName, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The applied state, the observations of every group, and this node's view of the cluster.
#[derive(Debug)]
pub struct GroupsCore {
    pub(crate) me: NodeId,
    pub(crate) started: MonoTime,
    pub(crate) state: Arc<State>,
    pub(crate) groups: BTreeMap<MasterName, Box<GroupObservations>>,
    pub(crate) raft_leader: Option<NodeId>,
    pub(crate) has_majority: bool,
    pub(crate) connected: BTreeSet<NodeId>,
    /// Most voters have fallen silent.
    pub(crate) is_cut_off: bool,
    /// The masters whose failover this sentinel leaves to Redis Sentinels.
    pub(crate) abstains: BTreeSet<MasterName>,
    /// This sentinel copies a server before it overwrites it. `set-aside-max-size 0` turns that off.
    pub(crate) sets_aside: bool,
    pub(crate) infrastructure: crate::observe::infrastructure::Infrastructure,
    /// Since when all expected sentinels have been connected.
    pub(crate) presence: Presence,
    /// The highest failover epoch proposed. Proposals for several groups may be in flight at once.
    pub(crate) proposed_epoch: u64,
    pub(crate) probe_levels: ProbeLevels,
    pub(crate) tilt: Tilt,
    pub(crate) times: Times,
    /// Set by `SENTINEL SIMULATE-FAILURE`.
    pub(crate) armed_crashes: BTreeSet<Crash>,
    /// Groups whose proposals were applied at an index that this core has not seen yet.
    pub(crate) awaiting_apply: BTreeMap<u64, Vec<MasterName>>,
    pub(crate) refresh: Refresh,
    pub(crate) position_batch: PositionBatch,
    pub(crate) schedule: Schedule,
    pub(crate) unreachable: Unreachable,
}

impl GroupsCore {
    /// Whether this node is the Raft leader.
    pub(crate) fn is_raft_leader(&self) -> bool {
        self.raft_leader == Some(self.me)
    }
}
