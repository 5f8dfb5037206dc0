//! Pauses the writes of a master that has been replaced, or may be, under `fence-isolated-master auto` or `yes`.
//!
//! | Master | Paused | Until |
//! |---|---|---|
//! | Cut off with this sentinel | When most voters and a promotable replica have fallen silent | That replica acknowledges again, or a majority confirms the master |
//! | Replaced while it was silent | Once, on the connection that is still open | It wakes, and the pause expires |
//! | Replaced, and answering as a master | At once | It is demoted |
//! | Restarted with less data than a replica | At once, if this sentinel has a majority | It is parked or replaced |
//! | Restarted while a replica is being promoted | Likewise, unless the promotion will be undone | The failover ends |
//!
//! Every sentinel does this on its own, and commits nothing. A pause changes no setting and is short, so it ends by itself unless
//! it is renewed. `CLIENT UNPAUSE` is never sent, because it would also end somebody else's pause.

use std::collections::BTreeSet;

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::{AttachedReplica, InstanceReport, ReportedRole};
use sentinel_proto::types::{HostPort, NodeId};

use crate::commit::{Group, Phase, Plan};
use crate::deadlines::ROUND_TRIPS_TO_ASK;
use crate::decide::data::restart::{Verdict, has_all_of, verdict};
use crate::decide::data::unrelated::is_unrelated;
use crate::decide::groups::GroupsEffect;
use crate::decide::quorum::safeguard::write_fence::{is_pause_on, pause_exception};
use crate::model::instance::InstanceFacts;
use crate::observe::delegation::monitors_here;
use crate::operation::{Operation, OperationResult};
use crate::reconcile::context::{Context, Reply};
use crate::time::MonoTime;

/// How often a pause is renewed, and how often an isolated master is asked about its replicas.
pub(super) const RENEW_MS: u64 = 250;
/// How long a pause lasts on a local network.
const PAUSE_MS: u64 = 1_000;
/// How long a replica must have been silent. The connections to other sentinels are given up after the same time.
const SILENT_MS: u64 = 2_000;
/// A replica acknowledges once a second, and Redis reports its lag in whole seconds.
const SILENT_LAG_S: i64 = 2;

/// Whether the voters that have fallen silent are a majority by themselves, and so could fail over without this sentinel.
#[must_use]
pub fn is_cut_off(voters: &BTreeSet<NodeId>, silent: &BTreeSet<NodeId>) -> bool {
    voters.intersection(silent).count() > voters.len() / 2
}

/// Exists while this sentinel pauses a server of the group, or is cut off.
#[derive(Debug, Default)]
pub(crate) struct Pauses {
    config_epoch: u64,
    /// The replicas for whose silence the master is paused, with the addresses under which it lists them.
    silent: Vec<HostPort>,
    renew_at: MonoTime,
}

impl Pauses {
    pub(crate) fn is_master_paused(&self) -> bool {
        !self.silent.is_empty()
    }
}

pub(crate) fn step(cx: &mut Context<'_>) {
    let (node, group) = (cx.node, cx.group);
    let kept = cx.work.repairs.pauses.take();
    let is_isolated = node.is_cut_off && !node.has_majority;
    let has_replaced = group.replicas.keys().any(|server| is_replaced(group, server));
    let is_new = cx.observations.has_unrecorded_master(group);
    if !(is_isolated || has_replaced || is_new || kept.is_some())
        || !is_pause_on(&node.state, group)
        || !monitors_here(&node.state, node.me, &group.name)
    {
        return;
    }
    let mut pauses = kept
        .filter(|pauses| pauses.config_epoch == group.config_epoch)
        .unwrap_or_default();
    pauses.config_epoch = group.config_epoch;
    let may_be_replaced = pause_exception(group, cx.wall).is_none();
    pauses.silent.retain(|_| may_be_replaced);
    let watches_master = pauses.is_master_paused() || is_isolated && may_be_replaced;
    let mut replaced = replaced_masters_to_pause(cx);
    replaced.extend((is_new && may_be_replaced && is_about_to_be_replaced(cx)).then_some(&group.address));
    if !watches_master && replaced.is_empty() {
        return;
    }
    if pauses.renew_at <= cx.now {
        pauses.renew_at = cx.now.plus(RENEW_MS);
        let master = pauses.is_master_paused().then_some(&group.address);
        for server in replaced.into_iter().chain(master) {
            pause(cx, server);
        }
        if watches_master && !node.has_majority {
            cx.send(&group.address, Operation::ReadWriteFence);
        } else if watches_master && group.plan.is_none() {
            cx.send(&group.address, Operation::ConfirmMaster);
        }
    }
    cx.wake_at(pauses.renew_at);
    cx.work.repairs.pauses = Some(pauses);
}

/// How long one pause lasts.
pub(super) fn pause_ms(cx: &Context<'_>) -> u64 {
    let round_trips_ms = cx.observations.round_trip_ms().saturating_mul(ROUND_TRIPS_TO_ASK);
    PAUSE_MS.saturating_add(round_trips_ms)
}

/// Begins or renews a pause.
pub(super) fn pause(cx: &mut Context<'_>, server: &HostPort) {
    let pause = GroupsEffect::PauseWrites(cx.group.name.clone(), server.clone(), pause_ms(cx));
    cx.effects.push(pause);
}

/// Whether the restarted master takes writes that a failover would discard: one under data rule 1, or the one that is open.
fn is_about_to_be_replaced(cx: &Context<'_>) -> bool {
    let view = cx.view();
    let goes_ahead = |plan: &Plan| match &plan.phase {
        Phase::Chosen { replica } => plan.cause.is_requested() || !has_all_of(&view, replica),
        _ => false,
    };
    cx.node.has_majority
        && !cx.node.tilt.is_on()
        && view.is_master(&cx.group.address)
        && (matches!(verdict(&view), Some(Verdict::Stale | Verdict::Park))
            || view.has_restarted(&cx.group.address) && cx.group.plan.as_deref().is_some_and(goes_ahead))
}

/// Whether a server was a master, and has not been seen to replicate since.
fn is_replaced(group: &Group, server: &HostPort) -> bool {
    let is_chosen = matches!(group.plan.as_deref(), Some(plan) if matches!(&plan.phase, Phase::Chosen { replica } if replica == server));
    let record = group.lineage.servers.get(server);
    !is_chosen && record.is_some_and(|record| record.was_master && !record.in_sync)
}

fn replaced_masters_to_pause<'a>(cx: &Context<'a>) -> Vec<&'a HostPort> {
    let (group, switched_at) = (cx.group, cx.observations.config_since);
    // In TILT the reports are out of date.
    let replaced = group
        .replicas
        .keys()
        .filter(|server| !cx.node.tilt.is_on() && is_replaced(group, server));
    let needs_pause = |server: &&HostPort| {
        if cx.now == switched_at && cx.facts(server).is_some_and(has_fallen_silent) {
            return true;
        }
        let view = cx.view();
        let Some(snapshot) = view.snapshot(server).filter(|_| view.is_master(server)) else {
            return false;
        };
        // One that has been a replica again was promoted on purpose, perhaps by a failover that this sentinel has missed.
        let was_never_demoted = match view.has_restarted(server) {
            true => snapshot.memory.followed.is_none(),
            false => {
                let record = group.lineage.servers.get(server);
                record
                    .and_then(|record| record.position.as_ref())
                    .is_some_and(|at| at.id == snapshot.id)
            }
        };
        was_never_demoted
            && snapshot.at >= switched_at
            && !is_unrelated(&view, server)
            && (cx.node.has_majority || view.is_master(&group.address))
    };
    replaced.filter(needs_pause).collect()
}

/// Whether a server has stopped answering, without closing or refusing a connection.
fn has_fallen_silent(facts: &InstanceFacts) -> bool {
    let is_silent = match facts.class {
        EvidenceClass::Hung | EvidenceClass::Silent | EvidenceClass::Unreachable => true,
        EvidenceClass::Alive | EvidenceClass::OurFault => facts.silent_since.is_some(),
        _ => false,
    };
    is_silent
        && facts
            .snapshot
            .as_ref()
            .is_some_and(|snapshot| !snapshot.memory.has_closed)
}

/// The replicas that the other side could promote, and that are silent to both this sentinel and the master.
fn silent_replicas(cx: &Context<'_>, master: &InstanceReport) -> Vec<HostPort> {
    let group = cx.group;
    let mut replicas = cx.observations.replicas(group);
    replicas.retain(|replica| {
        let record = group.lineage.servers.get(&replica.address);
        replica.priority > 0
            && record.is_some_and(|record| record.in_sync)
            && group.downtime(&replica.address, cx.wall).is_none()
            && has_fallen_silent(replica)
            && cx.now.ms_since(replica.last_ok) >= SILENT_MS.saturating_add(replica.round_trip_ms)
    });
    // The log may have a host name where the master lists an IP.
    let is_listed_as = |replica: &HostPort, listed: &HostPort| {
        replica == listed || !group.has_server(listed) && replica.port == listed.port
    };
    let lagging = master.attached.iter().filter(|listed| !is_acknowledging(listed));
    lagging
        .map(|listed| listed.address.clone())
        .filter(|listed| {
            replicas
                .iter()
                .any(|replica| is_listed_as(&replica.address, listed))
        })
        .collect()
}

fn is_acknowledging(replica: &AttachedReplica) -> bool {
    replica.online == Some(true) && replica.lag_s < Some(SILENT_LAG_S)
}

pub(super) fn on_reply(cx: &mut Context<'_>, reply: &Reply<'_>) {
    let Some(mut pauses) = cx.work.repairs.pauses.take() else {
        return;
    };
    let report = reply.report().filter(|_| *reply.server == cx.group.address);
    match (reply.parts(), report) {
        ((Operation::ConfirmMaster, OperationResult::Done { .. }), _) => pauses.silent.clear(),
        ((Operation::ReadWriteFence, _), Some(master)) if master.role != Some(ReportedRole::Master) => {
            pauses.silent.clear()
        }
        ((Operation::ReadWriteFence, _), Some(master)) if pauses.is_master_paused() => {
            let acknowledging = || master.attached.iter().filter(|listed| is_acknowledging(listed));
            pauses
                .silent
                .retain(|replica| acknowledging().all(|listed| listed.address != *replica));
        }
        ((Operation::ReadWriteFence, _), Some(master)) if cx.node.is_cut_off && !cx.node.has_majority => {
            pauses.silent = silent_replicas(cx, master);
            if pauses.is_master_paused() {
                pauses.renew_at = cx.now;
            }
        }
        _ => {}
    }
    cx.work.repairs.pauses = Some(pauses);
}
