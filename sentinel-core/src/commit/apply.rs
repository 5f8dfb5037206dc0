//! Applies committed commands to the replicated state.
//!
//! This file dispatches every command, and handles those that open, advance and close a plan (the log's record of one failover).
//! Each is a compare-and-set on an epoch, a failover leader's generation or an address, so a stale proposal is rejected.

use std::sync::Arc;

use sentinel_proto::types::{HostPort, MasterName, NodeId, WallTime};

use super::apply_ledger::apply_ledger;
use super::apply_members;
use super::change::Change;
use super::command::{Command, Conclusion, Outcome, Rejection};
use super::limits;
use super::payload::{Choose, Conclude, OpenFailover};
use super::plan::{ClosedPlan, Phase, Plan, PlanCause, PlanOutcome, Step};
use super::state::{Group, HISTORY_LENGTH, KnownReplica, State};
use crate::model::history::Record;

/// The first log version with automatic recovery. Stored entries of earlier versions must replay as they were applied.
pub(super) const RECOVERY_SINCE: u32 = 10;

/// Applies one committed command.
///
/// Total and deterministic: a refused command answers [`Outcome::Rejected`] and changes nothing but
/// `last_applied`. Changes are in the order in which they are to be published.
pub fn apply(state: &mut State, index: u64, command: &Command) -> (Outcome, Vec<Change>) {
    state.last_applied = index;
    // Enabling `durability sync` is tracked until every voter has stored it: see `Recovery::unstored_sync`.
    let may_enable_sync = command.enables_sync() && state.log_version >= RECOVERY_SINCE && !state.has_sync();
    let applied = apply_command(state, index, command);
    if may_enable_sync && state.has_sync() {
        state.recovery.unstored_sync = Some(index);
    }
    // A stamp names the cluster and the entry that last changed a setting. A merge brings its own stamps.
    if let (Ok(changes), false) = (&applied, matches!(command, Command::Merge(_))) {
        super::provenance::stamp(state, index, changes);
    }
    if let Ok(changes) = &applied {
        super::files::clear_marks(state, changes);
    }
    match applied {
        Ok(changes) => (Outcome::Done, changes),
        Err(rejection) => (Outcome::Rejected(rejection), Vec::new()),
    }
}

type Applied = Result<Vec<Change>, Rejection>;

fn check_admissible(state: &State, command: &Command) -> Result<(), Rejection> {
    if state.membership.dissolved.is_some() {
        return Err(Rejection::Dissolved);
    }
    limits::check(command)?;
    limits::check_state_size(state, command)
}

pub(super) fn apply_command(state: &mut State, index: u64, command: &Command) -> Applied {
    check_admissible(state, command)?;
    match command {
        Command::SetMember { .. }
        | Command::Admit { .. }
        | Command::Expect { .. }
        | Command::ExpectedArrived { .. }
        | Command::EnableFailover { .. }
        | Command::Suspend { .. }
        | Command::Resume { .. }
        | Command::Dissolve { .. }
        | Command::BanKey { .. }
        | Command::Unexpect { .. }
        | Command::RaiseLogVersion { .. }
        | Command::SyncStored(_)
        | Command::MonitorByAll { .. } => apply_members::apply_members(state, command),
        Command::Monitor { .. }
        | Command::Remove { .. }
        | Command::SetOptions { .. }
        | Command::SetAddress { .. }
        | Command::Reset { .. }
        | Command::AddReplicas { .. }
        | Command::ForgetAliases { .. }
        | Command::CorrectAddress { .. } => super::apply_group::apply_group(state, index, command),
        Command::RecordLineage { .. }
        | Command::AcceptLoss { .. }
        | Command::RecordLoss { .. }
        | Command::RecordStep { .. }
        | Command::RecordPositions { .. }
        | Command::Park { .. }
        | Command::Protect { .. }
        | Command::RecordGraceUsed { .. } => super::apply_data::apply_data(state, command),
        Command::Import(command) => super::apply_import::apply_import(state, index, command),
        Command::OpenFailover(command) => open_failover(state, command),
        Command::Choose(command) => choose(state, command),
        Command::Switch {
            master,
            failover_epoch,
            address,
            steps,
            at,
        } => switch(state, master, *failover_epoch, address, steps, *at),
        Command::Reassign {
            master,
            failover_epoch,
            leader_generation: generation,
            failover_leader,
            at,
        } => reassign(state, master, *failover_epoch, *generation, *failover_leader, *at),
        Command::Close {
            master,
            failover_epoch,
            outcome,
            loss_bound_bytes,
            at,
        } => close(state, master, *failover_epoch, outcome, *loss_bound_bytes, *at),
        Command::Ledger(master, change) => apply_ledger(state, index, master, change, None),
        Command::LedgerWithStrays(master, change, strays) => {
            apply_ledger(state, index, master, change, Some(strays))
        }
        Command::Conclude(command) => conclude(state, command),
        Command::SetDowntime(command) => super::downtime::set_downtime(state, command),
        Command::Drain(master, drain) => super::draining::mark(state, master, drain).map(|()| Vec::new()),
        Command::RecordFile(entry) => super::files::record(state, entry),
        Command::Unfenced(master, servers) => super::write_fence::unfenced(state, master, servers),
        Command::SetAside(master, step) => super::set_aside::apply(state, master, step),
        Command::TrustAof { .. } => super::trusted_aof::record(state, index, command),
        Command::Merge(step) => super::merge::apply_merge(state, index, step),
        Command::Attributed { by, command } => super::attributed::apply_attributed(state, index, by, command),
    }
}

/// Returns the group for writing, and copies it first if a reader still shares it.
///
/// A rejected command must change nothing, so callers must finish their checks before they modify the group.
pub(super) fn group_mut<'a>(state: &'a mut State, master: &MasterName) -> Result<&'a mut Group, Rejection> {
    state
        .groups
        .get_mut(master)
        .map(Arc::make_mut)
        .ok_or(Rejection::NoSuchMaster)
}

fn plan_mut(group: &mut Group, failover_epoch: u64) -> Result<&mut Plan, Rejection> {
    group
        .plan
        .as_deref_mut()
        .filter(|p| p.failover_epoch == failover_epoch)
        .ok_or(Rejection::StalePlan)
}

/// Checks that the group is still as the proposer saw it.
fn may_open(group: &Group, config_epoch: u64, chosen: Option<&HostPort>) -> Result<(), Rejection> {
    if group.plan.is_some() {
        return Err(Rejection::PlanOpen);
    }
    if group.config_epoch != config_epoch {
        let stale = format!("config epoch is {}", group.config_epoch);
        return Err(Rejection::Stale(stale));
    }
    match chosen.filter(|replica| !group.replicas.contains_key(*replica)) {
        Some(replica) => Err(Rejection::NotAReplica(replica.clone())),
        None => Ok(()),
    }
}

fn open_failover(state: &mut State, command: &OpenFailover) -> Applied {
    let OpenFailover {
        master,
        config_epoch,
        failover_epoch,
        failover_leader,
        cause,
        evidence,
        earlier_steps,
        choice,
        at,
    } = command;
    if !state.may_act(master) {
        return Err(Rejection::NotEnabled);
    }
    if !state.monitors(*failover_leader, master) {
        return Err(Rejection::NotAMember(*failover_leader));
    }
    // All groups share one epoch counter. Gaps are harmless, so proposals for several groups may be in flight at once.
    if *failover_epoch <= state.current_epoch {
        return Err(Rejection::Stale(format!(
            "current epoch is {}",
            state.current_epoch
        )));
    }
    let group = state.groups.get(master).ok_or(Rejection::NoSuchMaster)?;
    may_open(group, *config_epoch, choice.as_ref().map(|(replica, _)| replica))?;
    state.current_epoch = *failover_epoch;
    let group = group_mut(state, master)?;
    let mut timeline = earlier_steps.clone();
    timeline.push((Step::Opened, *at));
    let mut changes = vec![
        Change::EpochRaised(*failover_epoch),
        Change::PlanOpened(master.clone()),
    ];
    let (mut phase, mut refused) = (Phase::Opened, Vec::new());
    if let Some((replica, others)) = choice {
        timeline.push((Step::Chosen, *at));
        changes.push(Change::ReplicaChosen(master.clone(), replica.clone()));
        let replica = replica.clone();
        phase = Phase::Chosen { replica };
        refused.clone_from(others);
    }
    group.plan = Some(Box::new(Plan {
        failover_epoch: *failover_epoch,
        cause: cause.clone(),
        failover_leader: *failover_leader,
        leader_generation: 1,
        previous_failover_leader: None,
        old_address: group.address.clone(),
        phase,
        evidence: evidence.clone(),
        refused,
        failed: Vec::new(),
        timeline,
    }));
    Ok(changes)
}

fn choose(state: &mut State, command: &Choose) -> Applied {
    let Choose {
        master,
        failover_epoch,
        leader_generation,
        replica,
        failed,
        refused,
        at,
    } = command;
    let group = group_mut(state, master)?;
    let is_known_replica = group.replicas.contains_key(replica);
    let plan = plan_mut(group, *failover_epoch)?;
    if plan.leader_generation != *leader_generation {
        return Err(Rejection::StalePlan);
    }
    let failed_before = plan.failed.contains(replica) || failed.as_ref() == Some(replica);
    // The chosen replica may have been promoted already, so a new choice must name it as failed. This rejects a second
    // proposal that was made before the first was answered.
    let has_choice = match &plan.phase {
        Phase::Opened => false,
        Phase::Chosen { replica } => failed.as_ref() != Some(replica),
        Phase::Switched { .. } => true,
    };
    if has_choice || failed_before {
        return Err(Rejection::WrongPhase);
    }
    if !is_known_replica {
        return Err(Rejection::NotAReplica(replica.clone()));
    }
    if let Some(failed) = failed.as_ref().filter(|f| !plan.failed.contains(f)) {
        plan.failed.push(failed.clone());
    }
    plan.refused.clone_from(refused);
    plan.phase = Phase::Chosen {
        replica: replica.clone(),
    };
    plan.timeline.push((Step::Chosen, *at));
    if let Some(failed) = failed {
        Arc::make_mut(&mut group.lineage).mark_possible_master(failed);
    }
    Ok(vec![Change::ReplicaChosen(master.clone(), replica.clone())])
}

fn conclude(state: &mut State, command: &Conclude) -> Applied {
    let Conclude {
        master,
        failover_epoch,
        leader_generation,
        conclusion,
        at,
    } = command;
    let group = state.groups.get(master).ok_or(Rejection::NoSuchMaster)?;
    let plan = group
        .plan
        .as_deref()
        .filter(|p| p.failover_epoch == *failover_epoch);
    if plan.is_none_or(|plan| plan.leader_generation != *leader_generation) {
        return Err(Rejection::StalePlan);
    }
    match conclusion {
        Conclusion::Switch { address, steps } => switch(state, master, *failover_epoch, address, steps, *at),
        Conclusion::SwitchTo {
            address,
            steps,
            branches,
            process,
        } => {
            let changes = switch(state, master, *failover_epoch, address, steps, *at)?;
            let lineage = Arc::make_mut(&mut group_mut(state, master)?.lineage);
            for branch in branches {
                lineage.chain.insert(branch.clone());
            }
            lineage.servers.insert(address.clone(), Record::clone(process));
            // After a switch with `ACCEPT-LOSS`, record the process whose data was kept.
            if let Some(given_up) = lineage
                .given_up
                .as_mut()
                .filter(|g| g.current_epoch == *failover_epoch)
            {
                given_up.by.clone_from(&process.run_id);
            }
            super::set_aside::follow_records(group_mut(state, master)?);
            Ok(changes)
        }
        Conclusion::Close {
            outcome,
            loss_bound_bytes,
        } => close(state, master, *failover_epoch, outcome, *loss_bound_bytes, *at),
    }
}

fn switch(
    state: &mut State,
    master: &MasterName,
    failover_epoch: u64,
    address: &HostPort,
    steps: &[(Step, WallTime)],
    at: WallTime,
) -> Applied {
    let group = group_mut(state, master)?;
    let plan = plan_mut(group, failover_epoch)?;
    match &plan.phase {
        Phase::Chosen { replica } if replica == address => {}
        Phase::Switched { replica } if replica == address => return Ok(Vec::new()),
        _ => return Err(Rejection::WrongPhase),
    }
    plan.phase = Phase::Switched {
        replica: address.clone(),
    };
    plan.timeline.extend_from_slice(steps);
    plan.timeline.push((Step::Switched, at));
    let failover_leader = plan.failover_leader;
    let gives_up_others = plan.cause == PlanCause::Named { accept_loss: true };
    let from = std::mem::replace(&mut group.address, address.clone());
    group.config_epoch = failover_epoch;
    group.replicas.remove(address);
    group.replicas.insert(from.clone(), KnownReplica { since: at });
    let lineage = std::sync::Arc::make_mut(&mut group.lineage);
    lineage.depose(&from);
    lineage.protected.remove(address);
    if gives_up_others {
        lineage.accept_loss_of_others(address, failover_epoch);
    }
    Ok(vec![Change::Switched {
        master: master.clone(),
        from,
        to: address.clone(),
        failover_leader,
        config_epoch: failover_epoch,
    }])
}

fn reassign(
    state: &mut State,
    master: &MasterName,
    failover_epoch: u64,
    leader_generation: u32,
    failover_leader: NodeId,
    at: WallTime,
) -> Applied {
    if !state.monitors(failover_leader, master) {
        return Err(Rejection::NotAMember(failover_leader));
    }
    let group = group_mut(state, master)?;
    let plan = plan_mut(group, failover_epoch)?;
    if plan.leader_generation != leader_generation {
        return Err(Rejection::StalePlan);
    }
    let from = std::mem::replace(&mut plan.failover_leader, failover_leader);
    plan.leader_generation = plan.leader_generation.saturating_add(1);
    plan.previous_failover_leader = Some(from);
    plan.timeline.push((Step::Reassigned, at));
    Ok(vec![Change::FailoverLeaderChanged {
        master: master.clone(),
        from,
        to: failover_leader,
    }])
}

pub(super) fn close(
    state: &mut State,
    master: &MasterName,
    failover_epoch: u64,
    outcome: &PlanOutcome,
    loss_bound_bytes: Option<u64>,
    at: WallTime,
) -> Applied {
    let group = group_mut(state, master)?;
    let plan = plan_mut(group, failover_epoch)?;
    // A switched plan can only end as done, an unswitched one only as abandoned.
    if matches!(plan.phase, Phase::Switched { .. }) != outcome.switched() {
        return Err(Rejection::WrongPhase);
    }
    plan.timeline.push((Step::Closed, at));
    let Some(plan) = group.plan.take() else {
        return Err(Rejection::StalePlan);
    };
    let change = Change::PlanClosed {
        master: master.clone(),
        failover_epoch,
        failover_leader: plan.failover_leader,
        outcome: outcome.clone(),
        replica: plan.phase.replica().cloned(),
    };
    group.history.push(ClosedPlan {
        plan: *plan,
        outcome: outcome.clone(),
        loss_bound_bytes,
    });
    while group.history.len() > HISTORY_LENGTH {
        group.history.remove(0);
    }
    Ok(vec![change])
}

#[cfg(test)]
#[path = "apply_tests.rs"]
mod tests;
