//! Invariant: only the failover leader sends `REPLICAOF NO ONE`, and only to the replica chosen in the committed plan. The command
//! never arrives after a planned failover was rolled back, which would leave two masters. The address never switches to a server
//! that has not been a master.
//!
//! Source: docs/dev/ARCHITECTURE.md (intent is committed before the act); `sentinel-core/src/reconcile/steps/revoke.rs`.

use sentinel_core::commit::{ClosedPlan, Phase, Plan, State};
use sentinel_core::operation::{Guard, Operation};
use sentinel_proto::types::HostPort;

use super::super::log::node_id;
use super::super::world::World;
use super::Kind;

impl World {
    /// Checks that a command's recipient belongs to the group, and is not told to replicate from itself under another address.
    pub(super) fn check_recipient(&mut self, server: usize, operation: &Operation) {
        if self.is_standalone(server) {
            self.invariants.fail(
                Kind::Permit,
                format!("R{server} is not of the group, and is told {operation:?}"),
            );
        }
        if matches!(operation, Operation::Follow { master, .. } if self.servers.number_of(master) == Some(server))
        {
            self.invariants
                .fail(Kind::Permit, format!("R{server} is made its own replica"));
        }
    }

    /// Checks a proposed switch.
    pub(super) fn check_switch(&mut self, node: usize, to: &HostPort) {
        if self
            .servers
            .number_of(to)
            .is_none_or(|server| !self.servers.have_been_masters.contains(&server))
        {
            self.invariants.fail(
                Kind::Permit,
                format!("n{node} switches to {to}, which nobody promoted"),
            );
        }
    }
}

/// Checks an operation when it is sent. `committed` is the state at the time when its lease was granted.
pub(crate) fn sent(
    node: usize,
    operation: &Operation,
    guard: &Guard,
    committed: &State,
    to: &HostPort,
) -> Result<(), String> {
    if !matches!(operation, Operation::Promote { .. }) {
        return Ok(());
    }
    let plan = committed
        .groups
        .get(&guard.master)
        .and_then(|g| g.plan.as_deref());
    let Some(plan) = plan else {
        return Err(format!("n{node} promotes {to} without an open plan"));
    };
    match &plan.phase {
        Phase::Chosen { replica } if replica == to && plan.failover_leader == node_id(node) => Ok(()),
        phase => Err(format!(
            "n{node} promotes {to} while the plan of {:?} is at {phase:?}",
            plan.failover_leader
        )),
    }
}

/// Checks an operation when it reaches its server.
pub(crate) fn arrived(operation: &Operation, guard: &Guard, committed: &State) -> Result<(), String> {
    let Some(plan) = guard
        .plan
        .as_ref()
        .filter(|_| matches!(operation, Operation::Promote { .. }))
    else {
        return Ok(());
    };
    let group = committed.groups.get(&guard.master);
    // Under `sync`, a server removed from the ledger may be promoted late, because it has no replica to confirm
    // anything. A server still in the ledger may not.
    if let Some(ledger) = group.and_then(|group| group.ledger.as_ref()) {
        let enrolled = plan
            .replica
            .as_ref()
            .filter(|server| ledger.replicas.contains_key(*server));
        return enrolled.map_or(Ok(()), |server| Err(format!("sync replica {server} is promoted")));
    }
    let mut history = group.into_iter().flat_map(|group| &group.history);
    let closed = history.find(|closed| closed.plan.failover_epoch == plan.failover_epoch);
    // A candidate that was abandoned for another is exempt, because it is reattached as soon as its promotion takes effect.
    let is_last = |plan: &Plan| {
        guard
            .plan
            .as_ref()
            .is_some_and(|mark| mark.replica.as_ref() == plan.phase.replica())
    };
    let is_over = |closed: &&ClosedPlan| closed.plan.cause.is_requested() && !closed.outcome.switched();
    match closed.filter(|closed| is_over(closed) && is_last(&closed.plan)) {
        None => Ok(()),
        Some(closed) => Err(format!(
            "plan {} ended with {:?}, and {:?} is promoted after that",
            plan.failover_epoch, closed.outcome, plan.replica
        )),
    }
}
