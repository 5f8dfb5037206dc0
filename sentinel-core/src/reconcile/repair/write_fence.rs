//! Manages `min-replicas-to-write` under `fence-isolated-master`, so that a master that loses its replicas together with the
//! majority of the sentinels stops taking writes, and the rightful master does not.
//!
//! The value is 1 on the committed master while it has a current replica, and 0 on every replica. Each change follows a fresh
//! `INFO`, and its lease confirms a majority after that. A sentinel beside an isolated master therefore cannot remove the fence.
//! Every sentinel applies the same rule, and the repairer asks most often.

use std::collections::BTreeMap;

use sentinel_proto::EvidenceClass;
use sentinel_proto::info::{InstanceReport, ReportedRole};
use sentinel_proto::types::HostPort;

use crate::commit::Command;
use crate::deadlines::ANSWERING_MS;
use crate::model::instance::ReplicationLink;
use crate::observe::delegation::monitors_here;
use crate::observe::monitor::probe_period_ms;
use crate::operation::{Operation, OperationResult};
use crate::reconcile::context::{Context, Reply};
use crate::time::MonoTime;

/// How often the repairer asks the master, and any server that needs a change.
const POLL_MS: u64 = 250;
/// How often the repairer asks the replicas, and other sentinels ask any server.
const SLOW_POLL_MS: u64 = 2_000;
/// The pause after a change that was refused, or had no effect.
const RETRY_MS: u64 = 5_000;
/// A replica acknowledges once a second, and Redis rounds its lag up.
const CURRENT_LAG_S: i64 = 2;

/// This sentinel's progress with each server, in one config epoch.
#[derive(Debug, Default)]
pub(crate) struct WriteFences {
    config_epoch: u64,
    not_before: BTreeMap<HostPort, MonoTime>,
    /// Since when the fenced master has had no current replica.
    alone_since: Option<MonoTime>,
    /// The servers that are reset after the option's end, until the log says so.
    unfenced: Vec<HostPort>,
}

pub(crate) fn step(cx: &mut Context<'_>) {
    let (node, group) = (cx.node, cx.group);
    let may_act = || {
        node.has_majority
            && node.state.may_act(&group.name)
            && monitors_here(&node.state, node.me, &group.name)
    };
    let kept = cx.work.repairs.write_fences.take();
    if !group.may_have_fence() || !may_act() || group.is_replacing_master() {
        return;
    }
    let mut fences = kept
        .filter(|fences| fences.config_epoch == group.config_epoch)
        .unwrap_or_default();
    fences.config_epoch = group.config_epoch;
    if group.options.fences_master() {
        fences.unfenced.clear();
        // The replicas are busy with the plan until it is closed.
        let servers = group
            .servers()
            .filter(|server| group.plan.is_none() || **server == group.address);
        servers.for_each(|server| fences.send_if_due(cx, server, Operation::ReadWriteFence));
    } else if group.plan.is_none() {
        fences.unfence(cx);
    }
    cx.work.repairs.write_fences = Some(fences);
}

impl WriteFences {
    fn send_if_due(&mut self, cx: &mut Context<'_>, server: &HostPort, operation: Operation) {
        let is_related = !cx.observations.unrelated.contains_key(server);
        if cx.not_before(self.not_before.get(server).copied()).is_err() {
            return;
        }
        // A command to a silent server would delay its next role change.
        if !(is_related
            && cx
                .facts(server)
                .is_some_and(|facts| facts.is_reachable(cx.now, ANSWERING_MS))
            && cx.send(server, operation))
        {
            cx.wake_in(POLL_MS);
        }
    }

    fn unfence(&mut self, cx: &mut Context<'_>) {
        let group = cx.group;
        self.unfenced
            .retain(|server| group.left_fenced.contains_key(server));
        for server in group.servers_to_unfence() {
            if !self.unfenced.contains(server) {
                self.send_if_due(cx, server, Operation::RemoveWriteFence);
            }
        }
        if !self.unfenced.is_empty() {
            cx.propose(Command::Unfenced(group.name.clone(), self.unfenced.clone()));
        }
    }

    /// Changes the fence if the server's report calls for it. Returns when to ask again.
    fn correct(&mut self, cx: &mut Context<'_>, server: &HostPort, report: &InstanceReport) -> u64 {
        let is_master = *server == cx.group.address;
        let wanted = match report.role {
            Some(ReportedRole::Replica) => false,
            Some(ReportedRole::Master) if is_master => self.is_needed(cx, report),
            // A deposed master keeps its fence until it is demoted.
            _ => return POLL_MS,
        };
        if wanted != report.has_write_fence {
            cx.send(server, Operation::SetWriteFence(wanted));
        }
        let is_urgent = is_master && (self.alone_since.is_some() || cx.node.is_recorder(&cx.group.name));
        if is_urgent { POLL_MS } else { SLOW_POLL_MS }
    }

    /// Whether the committed master is to have the fence.
    fn is_needed(&mut self, cx: &Context<'_>, master: &InstanceReport) -> bool {
        let is_current = |lag_s: Option<i64>| lag_s.is_some_and(|lag_s| lag_s <= CURRENT_LAG_S);
        let current = master
            .attached
            .iter()
            .filter(|replica| replica.online == Some(true) && is_current(replica.lag_s))
            .count();
        self.alone_since =
            (master.has_write_fence && current == 0).then(|| self.alone_since.unwrap_or(cx.now));
        // Whatever has cut off the replicas may have cut off other sentinels too, and they notice it at their next probe.
        let round_trips_ms = cx
            .observations
            .round_trip_ms()
            .saturating_add(cx.node.infrastructure.round_trip_ms);
        let notice_ms = probe_period_ms(cx.group.options.down_after_ms).saturating_add(round_trips_ms);
        let is_too_early = self
            .alone_since
            .is_some_and(|since| cx.now.ms_since(since) <= notice_ms);
        current > leaving_replicas(cx) || master.has_write_fence && (is_too_early || !is_reached_by_most(cx))
    }
}

/// The linked replicas that are about to stop.
fn leaving_replicas(cx: &Context<'_>) -> usize {
    let group = cx.group;
    let replicas = group.replicas.keys().filter_map(|replica| cx.facts(replica));
    let linked = replicas.filter(|facts| {
        facts.connected
            && facts
                .report
                .as_ref()
                .is_some_and(|report| report.link == ReplicationLink::Up)
    });
    let is_draining = |server, run_id| {
        group
            .draining
            .as_ref()
            .is_some_and(|draining| draining.mark(server, run_id, cx.wall).is_some())
    };
    linked
        .filter(|facts| {
            group.downtime(&facts.address, cx.wall).is_some() || is_draining(&facts.address, &facts.run_id)
        })
        .count()
}

/// Whether most sentinels get replies from the master. Replaced members stay in the log for a while, so absent ones count only
/// as far as the quorum expects them.
fn is_reached_by_most(cx: &Context<'_>) -> bool {
    let (node, group) = (cx.node, cx.group);
    let members: Vec<_> = node.state.monitoring_members(&group.name).collect();
    let present = members
        .iter()
        .filter(|member| **member == node.me || node.connected.contains(member));
    let opinions = present
        .clone()
        .filter_map(|member| cx.observations.opinions.get(member));
    let reaching = opinions
        .filter(|(opinion, _)| {
            !opinion.down
                && opinion.class == EvidenceClass::Alive
                && opinion.config_epoch == group.config_epoch
        })
        .count();
    reaching > present.count() / 2
        && (reaching > members.len() / 2 || reaching >= group.options.odown_quorum as usize)
}

pub(super) fn on_reply(cx: &mut Context<'_>, reply: &Reply<'_>) {
    let Some(mut fences) = cx.work.repairs.write_fences.take() else {
        return;
    };
    let delay_ms = match (reply.parts(), reply.report()) {
        ((Operation::ReadWriteFence, _), Some(report)) if cx.group.options.fences_master() => {
            Some(fences.correct(cx, reply.server, report))
        }
        ((Operation::RemoveWriteFence, result), _) if result.has_removed_fence() => {
            fences.unfenced.push(reply.server.clone());
            Some(0)
        }
        ((Operation::SetWriteFence(is_on), _), Some(report)) if report.has_write_fence != *is_on => {
            Some(RETRY_MS)
        }
        (
            (Operation::ReadWriteFence | Operation::SetWriteFence(_) | Operation::RemoveWriteFence, result),
            _,
        ) => Some(if matches!(result, OperationResult::Refused(_)) {
            RETRY_MS
        } else {
            POLL_MS
        }),
        _ => None,
    };
    fences
        .not_before
        .extend(delay_ms.map(|ms| (reply.server.clone(), cx.now.plus(ms))));
    cx.work.repairs.write_fences = Some(fences);
}
