//! Remembers the replica's run ID and data at the time it was chosen. A failover promotes only that process, and not one that later
//! answers at the same address.

use std::sync::Arc;

use sentinel_proto::types::HostPort;
use smol_str::SmolStr;

use crate::commit::{Plan, PlanCause};
use crate::decide::groups::candidates::Candidate;
use crate::model::instance::{InstanceFacts, Instances, ServerSnapshot};

/// Every sentinel keeps this, because any of them may take the plan over.
#[derive(Debug, Default)]
pub(super) struct Candidates {
    committed: Option<Box<Candidate>>,
    /// This node's last proposal, with its failover epoch. The replica may copy another master before that is committed.
    pub(super) proposed: Option<(u64, Box<Candidate>)>,
}

impl Candidates {
    /// Updates the candidate from the committed plan.
    pub(super) fn update(&mut self, plan: Option<&Plan>, instances: &Instances) {
        let Some((plan, replica)) = plan.zip(plan.and_then(|plan| plan.phase.replica())) else {
            self.committed = None;
            return;
        };
        if self.at(replica).is_none() {
            let proposed = self.proposed.take();
            let proposed = proposed
                .filter(|(when, proposed)| *when == plan.failover_epoch && proposed.replica == *replica);
            self.committed =
                Some(proposed.map_or_else(|| Candidate::of(replica, instances), |(_, proposed)| proposed));
        }
    }

    fn at(&self, replica: &HostPort) -> Option<&Candidate> {
        self.committed
            .as_deref()
            .filter(|chosen| chosen.replica == *replica)
    }

    /// The `run_id` of the chosen process, if this node knows it.
    pub(super) fn run_id(&self, replica: &HostPort) -> Option<&SmolStr> {
        self.at(replica)?.run_id.as_ref()
    }

    /// What the chosen process reported when it was chosen.
    pub(super) fn snapshot(&self, replica: &HostPort) -> Option<&Arc<ServerSnapshot>> {
        let run_id = self.run_id(replica)?;
        self.at(replica)?
            .snapshot
            .as_ref()
            .filter(|snapshot| snapshot.run_id == *run_id)
    }

    /// Whether these facts may come from a process other than the chosen one. An operator names an address, so any process counts.
    pub(super) fn may_be_other(&self, plan: &Plan, facts: &InstanceFacts) -> bool {
        let is_other = |run_id: &SmolStr| *run_id != facts.run_id;
        !matches!(plan.cause, PlanCause::Named { .. })
            && self.at(&facts.address).is_some_and(|chosen| {
                !facts.has_current_snapshot || chosen.run_id.as_ref().is_some_and(is_other)
            })
    }
}
