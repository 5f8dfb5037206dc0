//! SENTINEL FAILOVER: who executes it, and the command that opens it.
//!
//! ```text
//! the sentinel that was asked    executor
//! watches the master             itself: scripts look there for how far it is, and `SIMULATE-FAILURE` set there acts
//! does not                       the raft_leader, if that watches it; else the watcher that sees most replicas
//! ```

use sentinel_proto::types::{HostPort, MasterName, NodeId, WallTime};

use crate::groups::GroupsCore;
use crate::operation::{NoChoice, Wish};
use crate::replicated::{Command, PlanCause, State};
use crate::standstill::standstill;
use crate::watching::{best_sighted, counts, watches_here};

/// What the log alone says against a failover. It is asked first: the answer then waits for no actor, however busy that is.
///
/// # Errors
/// Why none may be begun.
pub fn check(state: &State, master: &MasterName) -> Result<(), NoChoice> {
    let group = state.groups.get(master).ok_or(NoChoice::NoSuchMaster)?;
    if let Some(why) = standstill(state, master) {
        return Err(NoChoice::Standstill(why));
    }
    match group.plan {
        Some(_) => Err(NoChoice::PlanOpen),
        None => Ok(()),
    }
}

impl GroupsCore {
    /// Who executes a failover that this node is asked for.
    pub(super) fn executor_for(&self, master: &MasterName) -> Result<NodeId, NoChoice> {
        let (state, me) = (&*self.state, self.me);
        // The entry that made it may not have come here yet.
        state.groups.get(master).ok_or(NoChoice::NotWatched)?;
        let raft_leader = self.raft_leader.ok_or(NoChoice::NoRaftLeader)?;
        if watches_here(state, me, master) {
            return Ok(me);
        }
        if state.watches(raft_leader, master) {
            return Ok(raft_leader);
        }
        let is_eligible = |node: NodeId| counts(state, me, node, master) && self.connected.contains(&node);
        let best = self
            .groups
            .get(master)
            .and_then(|soft| best_sighted(&soft.opinions, is_eligible));
        best.map(|(node, _)| node).ok_or(NoChoice::NoGoodReplica)
    }
}

/// The failover to propose in this state. The executor chooses, unless the replica is named.
///
/// # Errors
/// Why there is none.
pub fn open(state: &State, wish: &Wish, executor: NodeId, at: WallTime) -> Result<Command, NoChoice> {
    let group = state.groups.get(&wish.master).ok_or(NoChoice::NoSuchMaster)?;
    if group.plan.is_some() {
        return Err(NoChoice::PlanOpen);
    }
    if wish.coordinated && group.ledger.is_some() {
        return Err(NoChoice::Coordinated);
    }
    if group.replicas.is_empty() && group.ledger.is_none() {
        return Err(NoChoice::NoGoodReplica);
    }
    let named = |replica: &HostPort| (replica.clone(), Vec::new());
    let accept_loss = wish.accept_loss;
    Ok(Command::OpenFailover {
        master: wish.master.clone(),
        config_epoch: group.config_epoch,
        failover_epoch: state.current_epoch.saturating_add(1),
        executor,
        cause: match (&wish.target, wish.coordinated) {
            (Some(_), _) => PlanCause::Named { accept_loss },
            (None, true) => PlanCause::Coordinated,
            (None, false) => PlanCause::Forced,
        },
        evidence: Vec::new(),
        before: Vec::new(),
        choice: wish
            .target
            .as_ref()
            .filter(|target| group.ledger.is_none() || **target != group.address)
            .map(named),
        at,
    })
}

#[cfg(test)]
#[path = "request_tests.rs"]
mod tests;
