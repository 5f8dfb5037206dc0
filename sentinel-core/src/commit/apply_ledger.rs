//! Applies changes to the [`Ledger`], which records the replicas that may have confirmed a write under `durability sync`.
//!
//! The proposer computes the new ledger by the rules in `model/durability.rs`. This module checks that the state has not changed since.
//! A replica is enrolled when the ledger lists it, and released when it is taken off that list. The alarm names a server that was
//! found running without having been enrolled or parked.

use sentinel_proto::types::{HostPort, MasterName, WallTime};
use serde::{Deserialize, Serialize};

use crate::model::durability::{Ledger, Strays};

use super::apply::{apply_command, group_mut};
use super::payload::Conclude;
use super::{
    Change, Command, Conclusion, Group, KnownReplica, Phase, Refusal, Rejection, State, Step, limits,
};

/// The change that a [`Command::Ledger`] entry makes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LedgerChange {
    /// Activates `durability sync` at this config epoch. If it is already active, clears the alarm.
    Enable(u64, Ledger),
    /// Between failovers: enrols or releases replicas, or raises the alarm.
    Maintain(Ledger),
    /// Releases all sync replicas, and names the server to promote.
    Choose {
        /// The new ledger, which contains the choice.
        ledger: Ledger,
        /// The failover leader's generation.
        leader_generation: u32,
        /// The replicas that were not chosen, with reasons.
        refused: Vec<Refusal>,
        /// Proposer's clock.
        at: WallTime,
    },
    /// Commits the promoted process and its sync replicas.
    Conclude {
        /// The new ledger, which lists the new master and its sync replicas.
        ledger: Ledger,
        /// The failover leader's generation.
        leader_generation: u32,
        /// A switch; or the end of the plan, if the address stays the same.
        conclusion: Conclusion,
        /// Proposer's clock.
        at: WallTime,
    },
    /// An operator adds a parked server. It replicates from no master, so it cannot be discovered.
    Add(HostPort, WallTime),
    /// An operator declares that a replica will never run again.
    Destroy(HostPort),
}

impl LedgerChange {
    /// Builds the log entry. A ledger's encoding omits its strays (replicas that were released while unreachable), so the entry
    /// carries them separately.
    pub(crate) fn into_command(mut self, master: MasterName) -> Command {
        let strays = match &mut self {
            Self::Maintain(ledger) | Self::Choose { ledger, .. } | Self::Conclude { ledger, .. } => {
                ledger.strays.take()
            }
            Self::Enable(..) | Self::Add(..) | Self::Destroy(_) => None,
        };
        match strays {
            Some(strays) => Command::LedgerWithStrays(master, Box::new(self), strays),
            None => Command::Ledger(master, Box::new(self)),
        }
    }
}

fn stale() -> Rejection {
    Rejection::Stale("the master's sync replicas or its durability are different now".to_owned())
}

/// The ledger that `next` replaces, which must be the one from which it was computed.
fn replaced<'a>(current: Option<&'a Ledger>, next: &Ledger) -> Result<&'a Ledger, Rejection> {
    current
        .filter(|current| current.version == next.version)
        .ok_or_else(stale)
}

pub(super) fn apply_ledger(
    state: &mut State,
    index: u64,
    master: &MasterName,
    change: &LedgerChange,
    strays: Option<&Strays>,
) -> Result<Vec<Change>, Rejection> {
    let group = group_mut(state, master)?;
    let current = group.ledger.as_deref().cloned();
    let current = current.as_ref();
    // A choice ends the trust in the master's AOF. The ledger in an entry does not carry that bit.
    let is_aof_trusted = current.is_some_and(|current| current.is_aof_trusted)
        && !matches!(
            change,
            LedgerChange::Choose { .. } | LedgerChange::Conclude { .. }
        );
    let (mut next, changes) = match change {
        LedgerChange::Choose {
            ledger,
            leader_generation,
            refused,
            at,
        } => {
            replaced(current, ledger)?;
            let changes = choose(group, ledger, *leader_generation, refused, *at)?;
            (ledger.clone(), changes)
        }
        LedgerChange::Conclude {
            ledger,
            leader_generation,
            conclusion,
            at,
        } => {
            let chosen = replaced(current, ledger)?.chosen.as_ref();
            let (failover_epoch, _) = *chosen.ok_or(Rejection::WrongPhase)?;
            let conclude = Command::Conclude(Conclude {
                master: master.clone(),
                failover_epoch,
                leader_generation: *leader_generation,
                conclusion: conclusion.clone(),
                at: *at,
            });
            (ledger.clone(), apply_command(state, index, &conclude)?)
        }
        LedgerChange::Add(server, at) => return add(group, server, *at),
        _ if group.is_replacing_master() => return Err(Rejection::PlanOpen),
        LedgerChange::Maintain(ledger) => {
            replaced(current, ledger)?;
            (ledger.clone(), Vec::new())
        }
        LedgerChange::Enable(config_epoch, ledger) => {
            if !group.options.is_sync
                || group.config_epoch != *config_epoch
                || !ledger.replicas.keys().eq(group.replicas.keys())
            {
                return Err(stale());
            }
            let mut next = current.unwrap_or(ledger).clone();
            next.alarm = None;
            (next, Vec::new())
        }
        LedgerChange::Destroy(server) => {
            let removed = group.replicas.remove(server);
            removed.ok_or_else(|| Rejection::NotAReplica(server.clone()))?;
            let Some(next) = current else {
                return Ok(Vec::new());
            };
            (next.clone().without(server), Vec::new())
        }
    };
    next.is_aof_trusted = is_aof_trusted;
    if strays.is_some() {
        next.strays = strays.cloned();
    }
    group_mut(state, master)?.ledger.insert(Box::new(next)).version = index;
    Ok(changes)
}

fn choose(
    group: &mut Group,
    ledger: &Ledger,
    generation: u32,
    refused: &[Refusal],
    at: WallTime,
) -> Result<Vec<Change>, Rejection> {
    let (failover_epoch, replica) = ledger
        .chosen
        .clone()
        .filter(|_| group.is_replacing_master())
        .ok_or(Rejection::WrongPhase)?;
    let plan = group
        .plan
        .as_deref_mut()
        .filter(|plan| (plan.failover_epoch, plan.leader_generation) == (failover_epoch, generation))
        .ok_or(Rejection::StalePlan)?;
    if !group.replicas.contains_key(&replica) || plan.phase.replica() == Some(&replica) {
        return Ok(Vec::new());
    }
    plan.phase = Phase::Chosen {
        replica: replica.clone(),
    };
    plan.refused = refused.to_vec();
    plan.timeline.push((Step::Chosen, at));
    Ok(vec![Change::ReplicaChosen(group.name.clone(), replica)])
}

fn add(group: &mut Group, server: &HostPort, since: WallTime) -> Result<Vec<Change>, Rejection> {
    if group.has_server(server) {
        return Ok(Vec::new());
    }
    limits::check_count(
        "The length of a host name",
        server.host.len(),
        limits::MAX_HOST_BYTES,
    )?;
    limits::check_count(
        "The number of replicas of a master",
        group.replicas.len() + 1,
        limits::MAX_REPLICAS,
    )?;
    group.replicas.insert(server.clone(), KnownReplica { since });
    Ok(vec![Change::ReplicaAdded(group.name.clone(), server.clone())])
}
