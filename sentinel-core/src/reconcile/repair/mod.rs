//! Corrects the servers whose role or master differs from the log, between failovers.
//!
//! One sentinel, the repairer, does this. It is the Raft leader, or another sentinel if the leader does not monitor or reach the
//! master ([`crate::observe::delegation`]). The other sentinels step in if a replica stays misconfigured, or is not parked in time.

pub(super) mod isolation;
pub(super) mod loss;
pub(super) mod master;
pub(super) mod need;
pub(super) mod replicas;
pub(super) mod set_aside;
pub(super) mod stragglers;
pub(super) mod sync;
pub(super) mod write_fence;

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::types::HostPort;

use self::need::{Need, reported};
use super::context::{Context, Reply};
use crate::decide::data::gate::RoleChange;
use crate::decide::groups::Reconf;
use crate::operation::Operation;
use crate::time::MonoTime;

/// A role change that shows no effect is sent again after this long.
const REPEAT_MS: u64 = 500;
/// The repairer may have no route to a replica. The others then wait as long as every Redis Sentinel does before it demotes a server.
const NEGLECTED_MS: u64 = 8_000;

#[derive(Debug, Default)]
pub(super) struct Repairs {
    pub(super) attempts: BTreeMap<HostPort, Attempt>,
    /// Some server differs from the log, whether or not anything can be done about it.
    pub(super) is_needed: bool,
    /// Since when this node, which is not the repairer, has seen a replica that differs from the log.
    pub(super) neglected_since: Option<MonoTime>,
    /// Replicas that show a `reconf` flag.
    flagged: BTreeSet<HostPort>,
    /// Servers that are left alone because of their data.
    data_held: BTreeMap<HostPort, replicas::HeldEvent>,
    /// The failover epoch and the bytes of a loss that the log does not have yet.
    unrecorded_loss: Option<(u64, u64)>,
    /// The last master that this node demoted, while some sentinel may still name it.
    demoted: Option<Box<stragglers::Demoted>>,
    pub(super) pauses: Option<Box<isolation::Pauses>>,
    pub(super) copies: Option<Box<set_aside::Copies>>,
    /// Present while this node manages the fence of `fence-isolated-master`.
    write_fences: Option<Box<write_fence::WriteFences>>,
}

/// The attempts to reconfigure one server.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    tries: u32,
    /// When it may next be told to replicate.
    not_before: Option<MonoTime>,
    /// When it may get the next of the other role changes. Parking must not wait because it has just been told to replicate.
    repeat_at: MonoTime,
    /// Its progress in the open plan.
    pub(super) stage: Option<Reconf>,
    /// When it last made progress in that plan: it was told to replicate, or was seen copying the master.
    pub(super) progressed_at: MonoTime,
}

impl Attempt {
    pub(super) fn is_syncing(&self) -> bool {
        matches!(self.stage, Some(Reconf::Sent | Reconf::InProgress))
    }
}

impl Repairs {
    pub(super) fn is_idle(&self) -> bool {
        self.attempts.is_empty()
            && !self.is_needed
            && self.data_held.is_empty()
            && self.unrecorded_loss.is_none()
            && self.copies.is_none()
    }
}

pub(super) fn step(cx: &mut Context<'_>) {
    if cx.group.ledger.is_some() {
        sync::maintain(cx);
    } else {
        loss::record(cx);
        master::step(cx);
    }
    replicas::step(cx);
}

/// Corrects the replicas if the repairer has not. `since` is [`Repairs::neglected_since`] from the previous evaluation.
pub(super) fn step_if_neglected(cx: &mut Context<'_>, since: Option<MonoTime>) {
    let since = since.unwrap_or(cx.now);
    if cx.group.ledger.is_none() && master::detach_if_neglected(cx, since) {
        cx.work.repairs.neglected_since = Some(since);
        return;
    }
    let is_wrong = |replica: &HostPort| {
        let need = reported(cx.observations, replica, &cx.group.address, cx.now);
        matches!(need, Need::Demotion | Need::Correction) && !cx.group.lineage.protected.contains_key(replica)
    };
    if !cx.group.replicas.keys().any(is_wrong) {
        cx.work.repairs.attempts.clear();
        return cx.work.repairs.data_held.clear();
    }
    cx.work.repairs.neglected_since = Some(since);
    if cx
        .not_before(Some(since.plus(cx.with_slack(NEGLECTED_MS))))
        .is_ok()
    {
        sync::maintain(cx);
        replicas::step(cx);
    }
}

/// Handles every reply whose guard holds, including those during a failover.
pub(super) fn on_reply(cx: &mut Context<'_>, reply: &Reply<'_>) {
    sync::on_reply(cx, reply);
    stragglers::on_reply(cx, reply);
    write_fence::on_reply(cx, reply);
    isolation::on_reply(cx, reply);
    match reply.command.operation {
        Operation::Follow { .. } => {
            loss::count(cx, reply);
            replicas::on_reply(cx, reply);
        }
        Operation::Freeze { .. } => {
            loss::count(cx, reply);
            set_aside::on_reply(cx, reply);
        }
        _ => {}
    }
}

/// Sends a role change, unless the server got one a moment ago. Returns when it may get the next.
fn send_throttled(cx: &mut Context<'_>, server: &HostPort, change: RoleChange<'_>) -> MonoTime {
    let again = cx.now.plus(cx.with_slack(REPEAT_MS));
    let attempt = cx.work.repairs.attempts.entry(server.clone()).or_default();
    if attempt.repeat_at > cx.now {
        return attempt.repeat_at;
    }
    if cx.change_role(server, change, None) {
        let attempt = cx.work.repairs.attempts.entry(server.clone()).or_default();
        (attempt.not_before, attempt.repeat_at) = (Some(again), again);
    }
    again
}
