//! Points replicas at the committed master. A server that would lose data is protected instead: it stays read-only until an operator
//! runs `SENTINEL ACCEPT-LOSS` (rule 4 in docs/DATA.md).

use sentinel_proto::event::{Event, EventName, InstanceRef};
use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

use super::need::{Need, needs};
use super::{Attempt, send_throttled, set_aside, sync};
use crate::commit::Command;
use crate::decide::data::gate::RoleChange;
use crate::decide::data::protection::{Overwrite, left_alone_until, overwrite};
use crate::decide::data::restart::may_have_outlived_master;
use crate::decide::groups::{GroupsEffect, Reconf};
use crate::observe::repair_delay::{enabled_at, has_linked_replica};
use crate::operation::OperationResult;
use crate::reconcile::context::{Context, Flow, Reply, WAIT};
use crate::time::MonoTime;

/// `REPLICAOF` is repeated after this long, doubling up to the maximum.
const RETRY_MS: u64 = 1_000;
const RETRY_MAX_MS: u64 = 5_000;
/// A server that lacks or denies the command is unlikely to accept it soon.
const REFUSED_RETRY_MAX_MS: u64 = 60_000;
/// A replica of another master may already be in the process of being reconfigured.
const WRONG_MASTER_GRACE_MS: u64 = 200;
/// Right after a switch or a start, the next report may show that a server would lose nothing, so `+data-held` waits this long.
const HELD_GRACE_MS: u64 = 1_000;

/// What a failover has done to a server's writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writes {
    Untouched,
    /// `CLIENT UNPAUSE` goes with its `REPLICAOF`.
    Paused,
}

/// The state of `+data-held` for a server that is left alone because of its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HeldEvent {
    DueAt(MonoTime),
    Published,
}

/// Corrects every reachable replica, as long as the master is healthy.
pub(super) fn step(cx: &mut Context<'_>) {
    cx.work.repairs.is_needed = true;
    let master = cx.facts(&cx.group.address);
    if !master.is_some_and(|f| f.is_reachable(cx.now, 1_000) && f.role() == Some(ReportedRole::Master)) {
        return;
    }
    let needs = needs(cx);
    cx.work.repairs.is_needed = needs.iter().any(|(_, need)| *need != Need::Nothing);
    announce_held(cx, &needs);
    if cx.group.ledger.is_some() {
        return sync::attach(cx, &needs);
    }
    for (replica, need) in &needs {
        if matches!(need, Need::DataHeld(_)) || cx.group.lineage.protected.contains_key(replica) {
            protect(cx, replica);
        } else if *need == Need::Nothing {
            cx.work.repairs.attempts.remove(replica);
        } else if matches!(need, Need::Demotion | Need::Correction) && await_grace(cx, replica, *need).is_ok()
        {
            send_replicaof(cx, replica, *need, Writes::Untouched);
        }
    }
}

/// Waits while the replica's unexpected role or master may still turn out to be intended.
fn await_grace(cx: &mut Context<'_>, replica: &HostPort, need: Need) -> Flow {
    let rival = match need {
        Need::Correction => cx
            .facts(replica)
            .and_then(|facts| facts.report.as_ref()?.follows.as_ref()),
        _ => Some(replica),
    };
    // The file of a sentinel that has not joined yet may name a newer master, unless these sentinels have seen the replica in sync.
    let has_rival = rival.is_some_and(|rival| has_linked_replica(rival, cx.observations.instances.values()));
    if has_rival || !cx.group.lineage.servers.contains_key(replica) {
        cx.not_before(enabled_at(
            cx.group,
            cx.observations.config_since,
            cx.node.presence,
            has_rival,
        ))?;
    }
    if need == Need::Correction {
        let first = Attempt {
            not_before: Some(cx.now.plus(WRONG_MASTER_GRACE_MS)),
            ..Attempt::default()
        };
        let not_before = cx
            .work
            .repairs
            .attempts
            .entry(replica.clone())
            .or_insert(first)
            .not_before;
        cx.not_before(not_before)?;
        // The master's next answer causes another evaluation.
        if may_have_outlived_master(&cx.view(), replica) {
            return WAIT;
        }
    }
    // After a manual promotion, the operator's next step may be to point the master at it.
    match left_alone_until(&cx.view(), replica) {
        Some(until) => cx.wait(until.ms_since(cx.now)),
        None => Ok(()),
    }
}

/// Sends `REPLICAOF <master>`, once any writes that the master lacks have been set aside.
pub(crate) fn send_replicaof(cx: &mut Context<'_>, replica: &HostPort, need: Need, writes: Writes) {
    let resume_writes = writes == Writes::Paused;
    let not_before = cx
        .work
        .repairs
        .attempts
        .get(replica)
        .and_then(|attempt| attempt.not_before);
    let change = RoleChange::Follow { resume_writes };
    // A server that has just been told to replicate may have done so since its last report, and needs no copy then.
    if cx.not_before(not_before).is_err()
        || set_aside::await_copy(cx, replica, change).is_err()
        || !cx.change_role(replica, change, None)
    {
        return;
    }
    let (in_plan, attempt) = (
        cx.group.plan.is_some(),
        cx.work.repairs.attempts.entry(replica.clone()).or_default(),
    );
    attempt.not_before = Some(
        cx.now
            .plus(backoff_ms(RETRY_MS, attempt, RETRY_MAX_MS).saturating_add(cx.slack_ms)),
    );
    attempt.tries = attempt.tries.saturating_add(1);
    if in_plan && attempt.stage.is_none() {
        (attempt.stage, attempt.progressed_at) = (Some(Reconf::Sent), cx.now);
        flag(cx, replica, Reconf::Sent);
    }
    let name = match need {
        Need::Demotion => EventName::ConvertToSlave,
        _ if in_plan => EventName::SlaveReconfSent,
        _ => EventName::FixSlaveConfig,
    };
    cx.publish(name, replica);
}

fn backoff_ms(ms: u64, attempt: &Attempt, max_ms: u64) -> u64 {
    ms.saturating_mul(1 << attempt.tries.min(6)).min(max_ms)
}

/// Handles the reply to `REPLICAOF`.
pub(super) fn on_reply(cx: &mut Context<'_>, reply: &Reply<'_>) {
    let attempt = cx.work.repairs.attempts.entry(reply.server.clone()).or_default();
    // The replica is not synchronising, so it does not count against `parallel-syncs`.
    if !matches!(
        reply.result,
        OperationResult::Done { .. } | OperationResult::Unanswered(_)
    ) {
        attempt.stage.take_if(|stage| *stage == Reconf::Sent);
    }
    let delay_ms = match reply.result {
        OperationResult::Refused(text) if text.starts_with("ERR ") || text.starts_with("NOPERM") => {
            backoff_ms(RETRY_MS, attempt, REFUSED_RETRY_MAX_MS)
        }
        result if result.is_answer() => return,
        _ => backoff_ms(100, attempt, RETRY_MAX_MS),
    };
    attempt.not_before = Some(cx.now.plus(delay_ms));
}

pub(crate) fn flag(cx: &mut Context<'_>, replica: &HostPort, stage: Reconf) {
    cx.work.repairs.flagged.insert(replica.clone());
    cx.effects.push(GroupsEffect::ReplicaFlag(
        cx.group.name.clone(),
        replica.clone(),
        Some(stage),
    ));
}

/// Client libraries choose replicas by their flags, so none may outlive the plan.
pub(crate) fn clear_flags(cx: &mut Context<'_>) {
    for replica in std::mem::take(&mut cx.work.repairs.flagged) {
        cx.effects
            .push(GroupsEffect::ReplicaFlag(cx.group.name.clone(), replica, None));
    }
}

/// Commits a protection, then parks the server.
fn protect(cx: &mut Context<'_>, server: &HostPort) {
    let view = cx.view();
    let protection = match overwrite(&view, server) {
        Overwrite::Protect(protection) => Some(protection),
        Overwrite::Allowed => None,
        Overwrite::Wait | Overwrite::Unrelated | Overwrite::Disputed => return,
    };
    if let Some(until) = left_alone_until(&view, server) {
        cx.wake_at(until);
    } else if protection.as_ref() != cx.group.lineage.protected.get(server) {
        let (master, address, server) = (cx.group.name.clone(), cx.group.address.clone(), server.clone());
        cx.propose(Command::Protect {
            master,
            address,
            server,
            protection,
        });
    } else if protection.is_some() && !view.is_parked(server) {
        send_throttled(cx, server, RoleChange::Protect);
    }
}

/// Publishes `+data-held` and `-data-held`.
pub(crate) fn announce_held(cx: &mut Context<'_>, needs: &[(HostPort, Need)]) {
    for (replica, need) in needs {
        let held = &mut cx.work.repairs.data_held;
        match need {
            Need::DataHeld(why) => {
                let event = held
                    .entry(replica.clone())
                    .or_insert(HeldEvent::DueAt(cx.now.plus(HELD_GRACE_MS)));
                match *event {
                    HeldEvent::DueAt(at) if at <= cx.now => {
                        *event = HeldEvent::Published;
                        let instance = InstanceRef::replica(replica, &cx.group.name, &cx.group.address);
                        cx.effects
                            .push(GroupsEffect::Event(Event::data_held(&instance, why)));
                    }
                    HeldEvent::DueAt(at) => cx.wake_at(at),
                    HeldEvent::Published => {}
                }
            }
            // Whether it would still lose data is not known.
            Need::Unknown | Need::Loading => {}
            _ if held.remove(replica) == Some(HeldEvent::Published) => {
                cx.publish(EventName::DataHeldEnd, replica)
            }
            _ => {}
        }
    }
}
