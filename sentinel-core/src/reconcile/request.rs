//! Handles `SENTINEL FAILOVER`: picks the failover leader, checks that a replica qualifies, and builds the log entry.
//!
//! The sentinel that receives the request leads the failover if it monitors the master, because scripts poll it for progress and
//! set `SIMULATE-FAILURE` on it. Otherwise the Raft leader does if it monitors the master, or else the sentinel that sees the most
//! promotable replicas.

use sentinel_proto::types::{HostPort, MasterName, NodeId, WallTime};

use super::context::Context;
use super::steps::select;
use crate::commit::disabled::disabled_reason;
use crate::commit::payload::OpenFailover;
use crate::commit::{Command, PlanCause, State};
use crate::decide::data::selection::{is_link_down_too_long, needs_accept_loss};
use crate::decide::data::unrelated::is_unrelated;
use crate::decide::groups::{GroupsCore, GroupsEffect};
use crate::observe::delegation::{is_counted, monitors_here, sentinel_with_most_candidates};
use crate::operation::{FailoverPreview, FailoverRequest, NoChoice};

/// The maximum number of waiting requests per group.
const MAX_PENDING_REQUESTS: usize = 16;

/// A client's request that waits for fresh reports from the replicas.
#[derive(Debug)]
pub(super) struct PendingRequest {
    /// Identifies the request in its answer.
    number: u64,
    requested: FailoverRequest,
}

/// Checks a request against the replicated state alone. Callers do this first, so that a refusal never waits for a busy actor.
///
/// # Errors
/// The master is unknown, its failover is disabled, or one is already in progress.
pub fn check(state: &State, master: &MasterName) -> Result<(), NoChoice> {
    let group = state.groups.get(master).ok_or(NoChoice::NoSuchMaster)?;
    if let Some(why) = disabled_reason(state, master) {
        return Err(NoChoice::DisabledReason(why));
    }
    match group.plan {
        Some(_) => Err(NoChoice::PlanOpen),
        None => Ok(()),
    }
}

/// Picks the failover leader for a request that this node has received.
fn failover_leader_for(node: &GroupsCore, master: &MasterName) -> Result<NodeId, NoChoice> {
    let (state, me) = (&*node.state, node.me);
    // The entry that added the master may not have been applied here yet.
    state.groups.get(master).ok_or(NoChoice::NotMonitored)?;
    let raft_leader = node.raft_leader.ok_or(NoChoice::NoRaftLeader)?;
    if monitors_here(state, me, master) {
        return Ok(me);
    }
    if state.monitors(raft_leader, master) {
        return Ok(raft_leader);
    }
    let is_eligible = |other: NodeId| is_counted(state, me, other, master) && node.connected.contains(&other);
    let best = node
        .groups
        .get(master)
        .and_then(|observations| sentinel_with_most_candidates(&observations.opinions, is_eligible));
    best.map(|(other, _)| other).ok_or(NoChoice::NoGoodReplica)
}

/// Answers a client at once, or queues its request for `answer_pending`.
pub(super) fn answer_or_queue(
    node: &GroupsCore,
    queue: Option<&mut Vec<PendingRequest>>,
    number: u64,
    requested: FailoverRequest,
) -> Option<Result<FailoverPreview, NoChoice>> {
    Some(match (failover_leader_for(node, &requested.master), queue) {
        (Err(why), _) => Err(why),
        (Ok(failover_leader), Some(queue)) if failover_leader == node.me => {
            if queue.len() < MAX_PENDING_REQUESTS {
                queue.push(PendingRequest { number, requested });
                return None;
            }
            Err(NoChoice::Busy)
        }
        (Ok(failover_leader), _)
            if failover_leader != node.me && requested.target.is_none() && !requested.accept_loss =>
        {
            Ok(FailoverPreview {
                failover_leader,
                target: None,
            })
        }
        // Only a sentinel that monitors the master can check a named replica.
        (Ok(_), _) => Err(NoChoice::NotMonitored),
    })
}

/// Tells the waiting clients which replica this node would promote now.
pub(super) fn answer_pending(cx: &mut Context<'_>) {
    if cx.work.requests.is_empty() || cx.group.plan.is_none() && select::refresh_reports(cx).is_err() {
        return;
    }
    for PendingRequest { number, requested } in std::mem::take(&mut cx.work.requests) {
        let answer = target(cx, &requested).map(|target| FailoverPreview {
            failover_leader: cx.node.me,
            target,
        });
        cx.work.expects_plan |= answer.is_ok();
        cx.effects.push(GroupsEffect::Answer { number, answer });
    }
}

/// `None` if the plan must first wait for a slow replica.
fn target(cx: &Context<'_>, requested: &FailoverRequest) -> Result<Option<HostPort>, NoChoice> {
    if cx.group.plan.is_some() {
        return Err(NoChoice::PlanOpen);
    }
    if let Some(ledger) = &cx.group.ledger {
        let may_wait = !requested.accept_loss && ledger.replicas.keys().any(|server| cx.is_slow(server));
        let fsync = cx.observations.surveyed.master_fsync;
        return match crate::decide::data::sync::requested(&cx.view(), ledger, requested, fsync) {
            Err(NoChoice::Unproven(_) | NoChoice::Unreachable(_)) if may_wait => Ok(requested.target.clone()),
            chosen => chosen.map(Some),
        };
    }
    if let Some(named) = &requested.target {
        return check_named(cx, named, requested.accept_loss).map(|()| Some(named.clone()));
    }
    // The replicas' INFO replies count as fresh for as long as that round of requests is reused.
    let since = cx.work.inquiry.as_ref().map_or(cx.now, |inquiry| inquiry.since);
    let selection = cx.select(&[], since);
    match &selection.chosen {
        None if cx.has_slow_candidate(&selection) => Ok(None),
        Some(replica) if !is_cut_off(cx, replica) => Ok(selection.chosen),
        _ => Err(NoChoice::NoGoodReplica),
    }
}

/// Whether a replica lost its link long ago while the master serves. It lacks the writes since then, and cannot get them.
fn is_cut_off(cx: &Context<'_>, replica: &HostPort) -> bool {
    let master = cx.facts(&cx.group.address);
    let serves =
        master.is_some_and(|m| m.is_reachable(cx.now, 1_000) && !is_unrelated(&cx.view(), &m.address));
    serves && is_link_down_too_long(&cx.view(), replica)
}

/// Naming a replica overrides priority and rank. An empty or unrelated server also needs `ACCEPT-LOSS`.
fn check_named(cx: &Context<'_>, named: &HostPort, accept_loss: bool) -> Result<(), NoChoice> {
    if !cx.group.replicas.contains_key(named) {
        Err(NoChoice::NotAReplica(named.clone()))
    } else if !cx.may_serve(named) || cx.facts(named).is_none_or(|facts| facts.report.is_none()) {
        Err(NoChoice::Unreachable(named.clone()))
    } else if needs_accept_loss(&cx.view(), named) && !accept_loss {
        Err(NoChoice::WouldLose(named.clone()))
    } else {
        Ok(())
    }
}

/// Builds the command that opens the failover. The failover leader chooses the replica, unless the request names one.
///
/// # Errors
/// The master is unknown or has no replica, or a failover is in progress.
pub fn open(
    state: &State,
    requested: &FailoverRequest,
    failover_leader: NodeId,
    at: WallTime,
) -> Result<Command, NoChoice> {
    let group = state
        .groups
        .get(&requested.master)
        .ok_or(NoChoice::NoSuchMaster)?;
    if group.plan.is_some() {
        return Err(NoChoice::PlanOpen);
    }
    if group.replicas.is_empty() && group.ledger.is_none() {
        return Err(NoChoice::NoGoodReplica);
    }
    let named = |replica: &HostPort| (replica.clone(), Vec::new());
    let accept_loss = requested.accept_loss;
    Ok(Command::OpenFailover(OpenFailover {
        master: requested.master.clone(),
        config_epoch: group.config_epoch,
        failover_epoch: state.current_epoch.saturating_add(1),
        failover_leader,
        cause: match requested.target {
            Some(_) => PlanCause::Named { accept_loss },
            None => PlanCause::Forced,
        },
        evidence: Vec::new(),
        earlier_steps: Vec::new(),
        choice: requested
            .target
            .as_ref()
            // Under `durability sync` the master itself may be named, but a plan can choose only a replica.
            .filter(|target| group.ledger.is_none() || **target != group.address)
            .map(named),
        at,
    }))
}

#[cfg(test)]
#[path = "request_tests.rs"]
mod tests;
