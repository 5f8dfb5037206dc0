//! Keeps the ledger of a `durability sync` group current while its master serves, and collects the servers' receipts.
//!
//! The ledger is the log's record of the replicas that may have confirmed a write (see `model/durability.rs`). A receipt is a
//! server's report of its run ID and offset. Parking detaches a server and makes it read-only, so that its receipt stays valid.
//!
//! To enrol a new or restarted server, it is parked, then the master's offset is read, then both are committed to the ledger.
//! Only then is it attached with `REPLICAOF`.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::HostPort;

use super::need::Need;
use super::replicas::{self, Writes};
use crate::commit::{Group, LedgerChange};
use crate::decide::data::gate::RoleChange;
use crate::decide::data::sync;
use crate::model::durability::{Ledger, Receipt, Receipts};
use crate::operation::{Operation, OperationResult};
use crate::reconcile::context::{Context, Reply};
use crate::reconcile::steps::pause::OFFSET_POLL_MS;
use crate::time::MonoTime;

const RETRY_MS: u64 = 250;
const REFUSED_RETRY_MS: u64 = 1_000;

/// No server is attached while a plan replaces the master. Between plans, one is attached only after the ledger has changed.
/// So a parked server stays parked for as long as the scope stays the same. `Ledger` holds the ledger's version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    Plan { failover_epoch: u64, generation: u32 },
    Ledger(u64),
}

/// What the servers have replied within one scope.
#[derive(Debug, Default)]
pub(crate) struct LedgerWork {
    scope: Option<Scope>,
    parked: Receipts,
    /// The write counter of the master when it was parked.
    pub(crate) master_mark: Option<crate::model::instance::ChangeMark>,
    /// The master's position, requested after the last server was parked.
    master: Option<Receipt>,
    /// The number of the last command sent before that server's reply.
    parked_at_command: u64,
    not_before: BTreeMap<HostPort, MonoTime>,
    /// Parked in the previous scope: these can be attached without waiting for their monitors.
    just_parked: BTreeSet<HostPort>,
}

impl LedgerWork {
    /// Discards the replies when the scope changes.
    pub(crate) fn follow_log(work: &mut Option<Box<Self>>, group: &Group) {
        let scope = group.ledger.as_ref().map(|ledger| {
            match group.plan.as_deref().filter(|_| group.is_replacing_master()) {
                Some(plan) => Scope::Plan {
                    failover_epoch: plan.failover_epoch,
                    generation: plan.leader_generation,
                },
                None => Scope::Ledger(ledger.version),
            }
        });
        if work.as_ref().and_then(|work| work.scope) != scope {
            let just_parked = work
                .take()
                .into_iter()
                .flat_map(|work| work.parked.into_keys())
                .collect();
            *work = scope.map(|_| {
                Box::new(Self {
                    scope,
                    just_parked,
                    ..Self::default()
                })
            });
        }
    }
}

/// The receipts of the servers that are parked.
pub(crate) fn receipts<'a>(cx: &'a Context<'_>) -> &'a Receipts {
    static NONE: Receipts = Receipts::new();
    cx.work.ledger.as_ref().map_or(&NONE, |work| &work.parked)
}

pub(crate) fn forget_receipt(cx: &mut Context<'_>, server: &HostPort) {
    cx.work
        .ledger
        .as_mut()
        .and_then(|work| work.parked.remove(server));
}

pub(crate) fn forget_delays(cx: &mut Context<'_>) {
    cx.work.ledger.iter_mut().for_each(|work| work.not_before.clear());
}

/// Whether the delay after the server's last command is over. If not, schedules an evaluation for then.
pub(crate) fn is_due(cx: &mut Context<'_>, server: &HostPort) -> bool {
    let at = cx
        .work
        .ledger
        .as_ref()
        .and_then(|work| work.not_before.get(server).copied());
    cx.not_before(at).is_ok()
}

/// Parks a server, unless its receipt is here already.
pub(crate) fn park(cx: &mut Context<'_>, server: &HostPort) {
    if !receipts(cx).contains_key(server) && is_due(cx, server) {
        cx.change_role(server, RoleChange::Park, None);
    }
}

pub(crate) fn propose(cx: &mut Context<'_>, change: LedgerChange) {
    cx.propose(change.into_command(cx.group.name.clone()));
}

/// Ignores `parallel-syncs`: nothing is confirmed until a replica is attached, and the first might need a full copy.
pub(crate) fn attach(cx: &mut Context<'_>, needs: &[(HostPort, Need)]) {
    for (replica, need) in needs {
        if matches!(need, Need::Demotion | Need::Correction) {
            replicas::send_replicaof(cx, replica, *need, Writes::Untouched);
        } else if matches!(need, Need::Nothing | Need::Foreign) && cx.group.plan.is_none() {
            cx.work.repairs.attempts.remove(replica);
        }
    }
}

/// Proposes at most one change of the ledger, or sends the commands that the next change needs.
pub(crate) fn maintain(cx: &mut Context<'_>) {
    let Some(ledger) = cx.group.ledger.as_deref() else {
        return;
    };
    let mut next = with_alarm(cx, ledger.clone());
    next.strays.get_or_insert_default();
    if next != *ledger {
        return propose(cx, LedgerChange::Maintain(next));
    }
    if !sync::is_serving(&cx.view(), ledger) {
        return;
    }
    let detached = detached(cx, ledger);
    for (server, receipt) in &detached {
        if !ledger.is_enrolled(server, &receipt.run_id) {
            park(cx, server);
        }
    }
    match with_enrolments(cx, ledger) {
        Some(next) => propose(cx, LedgerChange::Maintain(next)),
        None => refresh_master(cx, ledger, &detached),
    }
}

/// The alarm names a server that ran without being enrolled or parked. An alias of an enrolled process is harmless.
fn with_alarm(cx: &Context<'_>, mut ledger: Ledger) -> Ledger {
    let view = cx.view();
    ledger.alarm.take_if(|server| sync::is_alias(&view, server));
    ledger.alarm = ledger.alarm.or_else(|| sync::unparked(&view).cloned());
    ledger
}

/// The reachable replicas that do not stream from the master as sync replicas.
fn detached(cx: &Context<'_>, ledger: &Ledger) -> Receipts {
    let view = cx.view();
    let mut servers = sync::reported(&view);
    servers.retain(|server, receipt| {
        *server != cx.group.address && !sync::is_attached(&view, ledger, server, receipt)
    });
    servers
}

/// The ledger with the parked servers enrolled, once the master's position has been read. `None` if nothing changes.
fn with_enrolments(cx: &Context<'_>, ledger: &Ledger) -> Option<Ledger> {
    let work = cx.work.ledger.as_ref()?;
    let next = ledger.maintained(work.master.as_ref()?, &work.parked)?;
    (next != *ledger).then_some(next)
}

/// Discards the master's position, which has led to no change, and reads it again while the ledger is out of date.
fn refresh_master(cx: &mut Context<'_>, ledger: &Ledger, detached: &Receipts) {
    let master = &cx.group.address;
    // A replica's first synchronisation can change the master's ID.
    let has_new_id = (ledger.floor.last())
        .zip(sync::reported(&cx.view()).get(master))
        .is_some_and(|(floor, master)| floor.id != master.position.id);
    let has_unknown_process = ledger.replicas.iter().any(|(server, replica)| {
        replica
            .run_id
            .as_ref()
            .and_then(|run_id| ledger.address_of(run_id))
            != Some(server)
    });
    let Some(work) = &mut cx.work.ledger else { return };
    if work.master.take().is_some() {
        work.not_before.insert(master.clone(), cx.now.plus(RETRY_MS));
    }
    let is_outdated = has_new_id || has_unknown_process || !detached.is_empty() || !work.parked.is_empty();
    if is_outdated && is_due(cx, master) {
        cx.send(master, Operation::ReadAll);
    }
}

/// Adjusts the need that a replica's monitor has `reported`. Only a process that the ledger lists may be attached.
pub(super) fn need(cx: &Context<'_>, ledger: &Ledger, replica: &HostPort, reported: Need) -> Need {
    if !cx
        .facts(replica)
        .is_some_and(|facts| ledger.is_enrolled(replica, &facts.run_id))
    {
        Need::Foreign
    } else if cx
        .work
        .ledger
        .as_ref()
        .is_some_and(|work| work.just_parked.contains(replica))
    {
        Need::Correction
    } else {
        reported
    }
}

pub(super) fn on_reply(cx: &mut Context<'_>, reply: &Reply<'_>) {
    let Some(work) = &mut cx.work.ledger else { return };
    let (server, report) = (reply.server, reply.report());
    let delay_ms = match reply.parts() {
        (operation, OperationResult::Done { .. }) if operation.is_read() => OFFSET_POLL_MS,
        (_, OperationResult::Done { .. }) => 0,
        (_, OperationResult::Refused(_)) => REFUSED_RETRY_MS,
        _ => RETRY_MS,
    };
    work.not_before.insert(server.clone(), cx.now.plus(delay_ms));
    let is_master = report.is_some_and(|report| report.role == Some(ReportedRole::Master));
    match (&reply.command.operation, report.and_then(Receipt::of)) {
        (Operation::Park { .. }, Some(receipt)) if !is_master => {
            if *server == cx.group.address {
                work.master_mark = report.and_then(crate::model::instance::ChangeMark::of);
            }
            work.parked.insert(server.clone(), receipt);
            (work.master, work.parked_at_command) = (None, *cx.last_command);
        }
        (Operation::ReadAll, Some(receipt))
            if is_master && *server == cx.group.address && reply.command.number > work.parked_at_command =>
        {
            work.master = Some(receipt)
        }
        (Operation::Follow { .. }, _) => drop(work.just_parked.remove(server)),
        _ => {}
    }
}
