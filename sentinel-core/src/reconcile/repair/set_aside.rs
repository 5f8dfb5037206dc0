//! Copies a server's writes before it is overwritten. [`crate::decide::data::set_aside`] says which servers, and what is read.
//!
//! 1. The sentinel that would attach the server commits its intent. No sentinel attaches it until that attempt has ended.
//! 2. It pauses the server's writes. A replica becomes a master in the same transaction, because only a master serves `PSYNC`.
//! 3. It reads the copy. Once a snapshot has begun, it parks the server, whose clients then look for the master.
//! 4. It commits the result.
//!
//! Every sentinel renews the pause. If the copying sentinel falls silent, another one ends the attempt and begins a new one.

use std::collections::BTreeMap;

use sentinel_proto::types::{HostPort, SentinelId};

use super::isolation::{RENEW_MS, pause, pause_ms};
use super::send_throttled;
use crate::commit::{Command, SetAsideStep};
use crate::decide::data::gate::{RoleChange, build_operation};
use crate::decide::data::set_aside::{
    BeforeOverwrite, before_overwrite, endangers_a_follower, intent, reading,
};
use crate::decide::groups::{CopyProgress, GroupsEffect};
use crate::model::set_aside::{CopyResult, Failure, SINCE, SetAside};
use crate::operation::OperationResult;
use crate::reconcile::context::{ASK_AGAIN_MS, Context, Flow, Reply, WAIT};
use crate::time::MonoTime;

/// An attempt is given up if its server cannot be paused for this long.
const PAUSE_WITHIN_MS: u64 = 10_000;

/// Exists while this sentinel makes a copy, or renews a pause for one.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// The attempts of this process, by number.
    stages: BTreeMap<u64, Stage>,
    renew_at: MonoTime,
}

#[derive(Debug)]
enum Stage {
    /// The intent has been proposed at this time.
    Pausing(MonoTime),
    Reading,
    Parking,
    Done(CopyResult),
}

impl Copies {
    /// Takes the node's report on an attempt.
    pub(crate) fn on_progress(&mut self, number: u64, progress: CopyProgress) {
        if let Some(stage @ (Stage::Reading | Stage::Parking)) = self.stages.get_mut(&number) {
            *stage = match progress {
                CopyProgress::SnapshotBegun => Stage::Parking,
                CopyProgress::Ended(result) => Stage::Done(result),
            };
        }
    }
}

fn myid<'a>(cx: &Context<'a>) -> Option<&'a SentinelId> {
    cx.node.state.members.get(&cx.node.me).map(|member| &member.myid)
}

fn propose(cx: &mut Context<'_>, step: SetAsideStep) -> bool {
    cx.propose(Command::SetAside(cx.group.name.clone(), Box::new(step)))
}

/// `Ok` once a server may be overwritten.
pub(super) fn await_copy(cx: &mut Context<'_>, server: &HostPort, change: RoleChange<'_>) -> Flow {
    let view = cx.view();
    match before_overwrite(&view, server) {
        BeforeOverwrite::Await(number) => end_if_abandoned(cx, number),
        BeforeOverwrite::Copy if cx.node.sets_aside && cx.node.state.supports(SINCE) => {
            if endangers_a_follower(&view, server) {
                return cx.wait(ASK_AGAIN_MS);
            }
            let number = cx.group.next_set_aside();
            let record = myid(cx).and_then(|myid| intent(&view, server, myid.clone()));
            if let Some(record) = record.filter(|_| build_operation(&view, server, change).is_some())
                && propose(cx, SetAsideStep::Begin(number, record))
            {
                let copies = cx.work.repairs.copies.get_or_insert_default();
                copies.stages.insert(number, Stage::Pausing(cx.now));
            }
        }
        BeforeOverwrite::Copy | BeforeOverwrite::Nothing => return Ok(()),
    }
    WAIT
}

/// Whether a server is parked for a snapshot, which may take minutes.
pub(crate) fn is_giving_snapshot(cx: &Context<'_>, server: &HostPort) -> bool {
    let open = cx.group.open_set_aside(server);
    let copies = cx.work.repairs.copies.as_ref();
    open.is_some_and(|(number, _)| {
        copies
            .and_then(|copies| copies.stages.get(&number))
            .is_none_or(|stage| matches!(stage, Stage::Parking))
    })
}

fn end_if_abandoned(cx: &mut Context<'_>, number: u64) {
    let node = cx.node;
    let Some(record) = cx.group.set_aside.get(&number) else {
        return;
    };
    let is_present = node.state.members.iter().any(|(id, member)| {
        member.myid == record.sentinel && (*id == node.me || node.connected.contains(id))
    });
    if !is_present {
        let why = format!("sentinel {} fell silent during the copy", record.sentinel.short());
        propose(cx, SetAsideStep::Finish(number, Failure::Interrupted.with(why)));
    }
}

/// Advances this sentinel's attempts, and keeps the servers of all attempts paused.
pub(crate) fn step(cx: &mut Context<'_>) {
    let group = cx.group;
    if cx.work.repairs.copies.is_none() && !group.set_aside.values().any(|record| record.is_current) {
        return;
    }
    let mut copies = cx.work.repairs.copies.take().unwrap_or_default();
    let is_own = |record: &SetAside| record.is_open() && Some(&record.sentinel) == myid(cx);
    let own: BTreeMap<u64, &SetAside> = (group.set_aside.iter())
        .filter_map(|(number, record)| is_own(record).then_some((*number, record)))
        .collect();
    // The newest may still be on its way into the log.
    let is_proposed = |number: u64, stage: &Stage| {
        number == group.next_set_aside()
            && matches!(stage, Stage::Pausing(since) if cx.now.ms_since(*since) < PAUSE_WITHIN_MS)
    };
    copies
        .stages
        .retain(|number, stage| own.contains_key(number) || is_proposed(*number, stage));
    for (number, record) in own {
        let restarted = || Stage::Done(Failure::Interrupted.with("its sentinel restarted during the copy"));
        let stage = copies.stages.entry(number).or_insert_with(restarted);
        advance(cx, number, record, stage);
    }
    let paused = servers_to_pause(cx);
    if copies.renew_at <= cx.now {
        copies.renew_at = cx.now.plus(RENEW_MS);
        paused.iter().for_each(|server| pause(cx, server));
    }
    let is_busy = !paused.is_empty() || group.set_aside.values().any(SetAside::is_open);
    if is_busy {
        cx.wake_at(copies.renew_at);
    }
    cx.work.repairs.copies = (is_busy || !copies.stages.is_empty()).then_some(copies);
}

fn advance(cx: &mut Context<'_>, number: u64, record: &SetAside, stage: &mut Stage) {
    let server = &record.server;
    let is_same_process = cx.facts(server).is_none_or(|facts| facts.run_id == record.run_id);
    // Only a failover's leader changes roles until it has ended.
    let is_led_by_another = (cx.group.plan.as_deref()).is_some_and(|plan| plan.failover_leader != cx.node.me);
    match stage {
        // A snapshot that has begun is worth finishing, whatever happens to the group.
        Stage::Pausing(_) if !cx.group.replicas.contains_key(server) || cx.view().is_streaming(server) => {
            *stage = Stage::Done(CopyResult::NothingLost)
        }
        Stage::Pausing(since) if !is_same_process || cx.now.ms_since(*since) >= PAUSE_WITHIN_MS => {
            *stage = Stage::Done(Failure::Interrupted.with("it stopped answering, or restarted"));
        }
        Stage::Pausing(_) if cx.group.is_replacing_master() => {}
        Stage::Pausing(_) if is_led_by_another => {
            *stage = Stage::Done(Failure::Interrupted.with("another sentinel has begun a failover"));
        }
        Stage::Pausing(_) => {
            let is_due = cx
                .work
                .repairs
                .attempts
                .get(server)
                .is_none_or(|attempt| attempt.not_before <= Some(cx.now));
            if is_due {
                cx.change_role(server, RoleChange::Freeze { ms: pause_ms(cx) }, None);
            }
            cx.wake_in(ASK_AGAIN_MS);
        }
        Stage::Parking if may_hold(cx, record) && !is_led_by_another => {
            send_throttled(cx, server, RoleChange::ParkSource);
        }
        Stage::Reading | Stage::Parking | Stage::Done(_) => {}
    }
    if let Stage::Done(result) = stage {
        propose(cx, SetAsideStep::Finish(number, result.clone()));
    }
}

/// Whether the process of an attempt answers as a master, and no failover has chosen it.
fn may_hold(cx: &Context<'_>, record: &SetAside) -> bool {
    let (group, view) = (cx.group, cx.view());
    let chosen = group.plan.as_deref().and_then(|plan| plan.phase.replica());
    group.replicas.contains_key(&record.server)
        && chosen != Some(&record.server)
        && view.is_master(&record.server)
        && view
            .snapshot(&record.server)
            .is_some_and(|snapshot| snapshot.run_id == record.run_id)
}

/// A former replica stays paused until it is attached. A sentinel without a majority may have missed its promotion.
fn servers_to_pause<'a>(cx: &Context<'a>) -> Vec<&'a HostPort> {
    let may_act = cx.node.has_majority && cx.node.state.may_act(&cx.group.name);
    let records = cx.group.set_aside.values();
    records
        .filter(|record| may_act && record.is_current && (record.is_open() || record.was_replica))
        .filter(|record| may_hold(cx, record))
        .map(|record| &record.server)
        .collect()
}

/// Handles the reply to the pause.
pub(super) fn on_reply(cx: &mut Context<'_>, reply: &Reply<'_>) {
    let Some((number, _)) = cx.group.open_set_aside(reply.server) else {
        return;
    };
    let copies = cx.work.repairs.copies.as_ref();
    if !matches!(
        copies.and_then(|copies| copies.stages.get(&number)),
        Some(Stage::Pausing(_))
    ) {
        return;
    }
    let next = match (reply.report(), reply.result) {
        (Some(paused), _) => match reading(&cx.view(), number, paused) {
            Some(reading) => {
                cx.effects.push(GroupsEffect::Copy(
                    cx.group.clone().into(),
                    number,
                    Box::new(reading),
                ));
                Stage::Reading
            }
            None => Stage::Done(CopyResult::NothingLost),
        },
        (None, OperationResult::Refused(error)) => {
            Stage::Done(Failure::Refused.with(format!("it refused to pause its writes: {error}")))
        }
        (None, _) => {
            let attempt = cx.work.repairs.attempts.entry(reply.server.clone()).or_default();
            attempt.not_before = Some(cx.now.plus(ASK_AGAIN_MS));
            return;
        }
    };
    cx.work
        .repairs
        .copies
        .get_or_insert_default()
        .stages
        .insert(number, next);
}
