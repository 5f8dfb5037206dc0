//! Applies the commands that record what data a group's servers hold, for the data rules in docs/DATA.md.
//!
//! Most of them update the group's lineage: its replication history, the last record of each server, and which servers are
//! parked (made read-only) or protected from being overwritten.

use std::sync::Arc;

use sentinel_proto::types::{HostPort, MasterName};
use smol_str::SmolStr;

use super::apply::group_mut;
use super::change::Change;
use super::command::{Command, Rejection};
use super::plan::ClosedPlan;
use super::state::{Group, State};
use crate::model::history::Lineage;
use crate::model::history::Protection;
use crate::model::history::{Branch, ChosenData, Record};

pub(super) fn apply_data(state: &mut State, command: &Command) -> Result<Vec<Change>, Rejection> {
    match command {
        Command::RecordLineage {
            master,
            address,
            branches,
            servers,
        } => record_lineage(state, master, address, branches, servers),
        Command::RecordPositions { groups } => {
            for positions in groups {
                positions.record(state);
            }
            Ok(Vec::new())
        }
        Command::AcceptLoss {
            master,
            address,
            chosen,
        } => accept_loss(state, master, address, chosen),
        Command::RecordLoss {
            master,
            failover_epoch,
            bytes,
        } => record_loss(state, master, *failover_epoch, *bytes),
        Command::RecordStep {
            master,
            failover_epoch,
            step,
            at,
        } => record_step(state, master, *failover_epoch, (*step, *at)),
        Command::Park {
            master,
            address,
            run_id,
            branches,
        } => park(state, master, address, run_id.as_ref(), branches),
        Command::RecordGraceUsed {
            master,
            address,
            before_ms,
            held_ms,
        } => record_grace_used(state, master, address, (*before_ms, *held_ms)),
        Command::Protect {
            master,
            address,
            server,
            protection,
        } => protect(state, master, address, server, *protection),
        _ => Err(Rejection::WrongPhase),
    }
}

/// Returns the group if `address` is still its committed master.
fn check_address<'a>(
    state: &'a State,
    master: &MasterName,
    address: &HostPort,
) -> Result<&'a Arc<Group>, Rejection> {
    let group = state.groups.get(master).ok_or(Rejection::NoSuchMaster)?;
    match group.address == *address {
        true => Ok(group),
        false => Err(Rejection::Stale(format!(
            "the committed master is {}",
            group.address
        ))),
    }
}

fn record_lineage(
    state: &mut State,
    master: &MasterName,
    address: &HostPort,
    branches: &[Branch],
    servers: &[(HostPort, Record)],
) -> Result<Vec<Change>, Rejection> {
    let known = check_address(state, master, address)?;
    let mut lineage = Lineage::clone(&known.lineage);
    for branch in branches {
        lineage.chain.insert(branch.clone());
    }
    lineage.servers.extend(servers.iter().cloned());
    lineage.servers.retain(|server, _| known.has_server(server));
    lineage
        .protected
        .retain(|server, _| known.replicas.contains_key(server));
    lineage.forget_resynced();
    if lineage != *known.lineage {
        // Cloning drops the spare capacity: `extend` has reserved space for every server twice.
        let group = group_mut(state, master)?;
        group.lineage = Arc::new(lineage.clone());
        super::set_aside::follow_records(group);
    }
    Ok(Vec::new())
}

fn accept_loss(
    state: &mut State,
    master: &MasterName,
    address: &HostPort,
    chosen: &ChosenData,
) -> Result<Vec<Change>, Rejection> {
    let current_epoch = state.current_epoch;
    check_address(state, master, address)?;
    let group = group_mut(state, master)?;
    if group.plan.is_some() {
        return Err(Rejection::PlanOpen);
    }
    Arc::make_mut(&mut group.lineage).accept_loss(address, chosen, current_epoch);
    Ok(vec![Change::LossAccepted(master.clone())])
}

fn protect(
    state: &mut State,
    master: &MasterName,
    address: &HostPort,
    server: &HostPort,
    protection: Option<Protection>,
) -> Result<Vec<Change>, Rejection> {
    if !check_address(state, master, address)?
        .replicas
        .contains_key(server)
    {
        return Err(Rejection::NotAReplica(server.clone()));
    }
    let protected = &mut Arc::make_mut(&mut group_mut(state, master)?.lineage).protected;
    match protection {
        Some(protection) => protected.insert(server.clone(), protection),
        None => protected.remove(server),
    };
    Ok(Vec::new())
}

fn record_step(
    state: &mut State,
    master: &MasterName,
    failover_epoch: u64,
    (step, at): (super::Step, crate::time::WallTime),
) -> Result<Vec<Change>, Rejection> {
    let group = group_mut(state, master)?;
    let closed = group.history.iter_mut().map(|closed| &mut closed.plan);
    let plan = closed
        .chain(group.plan.as_deref_mut())
        .find(|plan| plan.failover_epoch == failover_epoch && plan.at(step).is_none());
    plan.ok_or(Rejection::StalePlan)?.timeline.push((step, at));
    Ok(Vec::new())
}

fn record_loss(
    state: &mut State,
    master: &MasterName,
    failover_epoch: u64,
    bytes: u64,
) -> Result<Vec<Change>, Rejection> {
    let group = group_mut(state, master)?;
    let of_epoch = |closed: &&mut ClosedPlan| closed.plan.failover_epoch == failover_epoch;
    let closed = group
        .history
        .iter_mut()
        .find(of_epoch)
        .ok_or(Rejection::StalePlan)?;
    closed.loss_bound_bytes = Some(bytes);
    Ok(Vec::new())
}

/// Changes the used part of `data-grace`, the wait for an unreachable server with more data, from `before_ms` to `held_ms`.
fn record_grace_used(
    state: &mut State,
    master: &MasterName,
    address: &HostPort,
    (before_ms, held_ms): (u64, u64),
) -> Result<Vec<Change>, Rejection> {
    check_address(state, master, address)?;
    let group = group_mut(state, master)?;
    if group.lineage.held_ms != before_ms {
        return Err(Rejection::Stale("another sentinel has recorded it".to_owned()));
    }
    Arc::make_mut(&mut group.lineage).held_ms = held_ms;
    Ok(Vec::new())
}

fn park(
    state: &mut State,
    master: &MasterName,
    address: &HostPort,
    run_id: Option<&SmolStr>,
    branches: &[Branch],
) -> Result<Vec<Change>, Rejection> {
    check_address(state, master, address)?;
    let group = group_mut(state, master)?;
    if group.plan.is_some() {
        return Err(Rejection::PlanOpen);
    }
    if group.lineage.parked.as_ref() == run_id {
        return Ok(Vec::new());
    }
    let was_parked = group.lineage.parked.is_some();
    let lineage = Arc::make_mut(&mut group.lineage);
    lineage.parked = run_id.cloned();
    for branch in branches {
        lineage.chain.insert(branch.clone());
    }
    Ok(match (was_parked, run_id.is_some()) {
        (false, true) => vec![Change::Parked(master.clone())],
        (true, false) => vec![Change::Released(master.clone())],
        _ => Vec::new(),
    })
}
