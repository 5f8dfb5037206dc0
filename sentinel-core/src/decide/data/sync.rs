//! Chooses the server to promote under `durability sync`. [`crate::model::durability`] has the rules, and defines the terms
//! ledger, floor, receipt, parked and stray.
//!
//! A failover chooses by the receipts of parked servers. The same choice made from the monitors' reports is a forecast: it
//! decides whether a failover is worth opening, and is what `why` shows.
//!
//! `ledger.released(&servers)` is the ledger without its sync replicas, with the floor raised to cover what they may have
//! confirmed. The `false` means that the master's unconfirmed writes need not be kept.

use std::cmp::Reverse;

use sentinel_proto::types::HostPort;

use crate::commit::{Refusal, RefusalReason};
use crate::model::durability::{Blocker, Ledger, Receipt, Receipts};
use crate::model::instance::{ReplicationLink, ReportedRole, ServerSnapshot, Start};
use crate::observe::preflight::sync::Fsync;
use crate::operation::{FailoverRequest, NoChoice};

use super::GroupView;
use super::selection::Selection;

/// The reachable servers, as the monitors report them.
pub(crate) fn reported(view: &GroupView<'_>) -> Receipts {
    let receipt = |server: &HostPort| {
        let (snapshot, facts) = (view.snapshot(server)?, view.instances.get(server)?);
        let mut position = snapshot.position()?;
        if let Some(report) = facts
            .report
            .as_ref()
            .filter(|report| report.link == ReplicationLink::Up)
        {
            position.offset = position.offset.max(report.offset);
        }
        let receipt = Receipt {
            run_id: snapshot.run_id.clone(),
            position,
            fork: snapshot.former.clone(),
            priority: facts.priority,
            keys: snapshot.keys.unwrap_or(0),
            defects: snapshot.defects,
            has_failed_load: snapshot.is_empty && snapshot.is_unsynced && snapshot.offset > Some(1),
        };
        Some((server.clone(), receipt))
    };
    view.group
        .servers()
        .filter(|server| !is_alias(view, server))
        .filter_map(receipt)
        .collect()
}

/// Whether the process at this address is the master or a sync replica under another address.
pub(crate) fn is_alias(view: &GroupView<'_>, server: &HostPort) -> bool {
    let (group, run_id) = (view.group, view.snapshot(server).map(|snapshot| &snapshot.run_id));
    group.ledger.as_ref().zip(run_id).is_some_and(|(ledger, run_id)| {
        let is_master = view
            .last_snapshot(&group.address)
            .is_some_and(|master| master.run_id == *run_id);
        *server != group.address
            && !ledger.replicas.contains_key(server)
            && (is_master || ledger.address_of(run_id).is_some())
    })
}

/// With `auto-failover no`, or in its downtime, the master is not replaced. A plan may still make it serve again after a restart.
pub(crate) fn keeps_master(view: &GroupView<'_>) -> bool {
    !view.group.options.auto_failover || view.group.downtime(&view.group.address, view.wall).is_some()
}

/// Whether the master is parked, and has every confirmed write.
pub(crate) fn can_restore_master(view: &GroupView<'_>, ledger: &Ledger) -> bool {
    let (servers, master) = (reported(view), &view.group.address);
    is_deposed(view, ledger) && automatic(view, ledger, &servers, |server| server == master).is_ok()
}

/// The result of an automatic failover's choice.
pub(crate) struct Choice {
    /// The ledger without its sync replicas.
    pub(crate) released: Ledger,
    pub(crate) server: HostPort,
    /// Only the master's AOF proves it.
    pub(crate) is_from_aof: bool,
}

/// The best `allowed` server with every confirmed write. If the offsets prove none, `trust-aof` may prove the restarted master.
pub(crate) fn automatic(
    view: &GroupView<'_>,
    ledger: &Ledger,
    servers: &Receipts,
    allowed: impl Fn(&HostPort) -> bool,
) -> Result<Choice, Blocker> {
    let master = &view.group.address;
    let choose = |released: Ledger, is_from_aof: bool| {
        let server = best(view, &released, servers, false, |server| {
            allowed(server) && (!is_from_aof || server == master)
        })?;
        Ok(Choice {
            released,
            server,
            is_from_aof,
        })
    };
    ledger
        .released(servers)
        .and_then(|released| choose(released, false))
        .or_else(|blocker| {
            // A master that did not start parked could have filled a new AOF.
            let has_loaded_aof =
                view.last_snapshot(master)
                    .zip(servers.get(master))
                    .is_some_and(|(snapshot, receipt)| {
                        snapshot.run_id == receipt.run_id
                            && snapshot.has_aof
                            && view.start(master) == Some(Start::WithData)
                    });
            let resumed = ledger
                .resumed(servers, master)
                .filter(|_| has_loaded_aof && unparked(view).is_none());
            resumed
                .and_then(|resumed| choose(resumed, true).ok())
                .ok_or(blocker)
        })
}

/// The committed master process answers as a master.
pub(crate) fn is_serving(view: &GroupView<'_>, ledger: &Ledger) -> bool {
    view.snapshot(&view.group.address)
        .is_some_and(|snapshot| snapshot.run_id == ledger.master && snapshot.role == ReportedRole::Master)
}

/// The master has restarted or was parked, so only a failover can provide one.
pub(crate) fn is_deposed(view: &GroupView<'_>, ledger: &Ledger) -> bool {
    let facts = view
        .instances
        .get(&view.group.address)
        .filter(|facts| facts.connected && facts.has_current_snapshot);
    let snapshot = facts.and_then(|facts| facts.snapshot.as_deref());
    // A report from before the promotion has an earlier replication ID.
    let is_current = |snapshot: &ServerSnapshot| {
        ledger
            .floor
            .iter()
            .rev()
            .skip(1)
            .all(|floor| floor.id != snapshot.id)
    };
    !view.group.is_replacing_master()
        && snapshot.is_some_and(|snapshot| {
            snapshot.run_id != ledger.master || snapshot.role == ReportedRole::Replica && is_current(snapshot)
        })
}

/// Under `durability sync`, the server is parked or has its role from the sentinels.
pub(super) fn is_accounted_for(view: &GroupView<'_>, server: &HostPort) -> bool {
    let Some((ledger, snapshot)) = view
        .group
        .ledger
        .as_ref()
        .and_then(|ledger| Some((ledger, view.last_snapshot(server)?)))
    else {
        return false;
    };
    let follows_another = snapshot
        .follows
        .as_ref()
        .is_some_and(|other| other != server && view.group.has_server(other));
    ledger.knows(&snapshot.run_id)
        || snapshot.role == ReportedRole::Replica && !snapshot.is_linked && !follows_another
}

/// A server that did not start parked.
pub(crate) fn unparked<'a>(view: &GroupView<'a>) -> Option<&'a HostPort> {
    view.group
        .servers()
        .find(|server| view.snapshot(server).is_some() && !is_accounted_for(view, server))
}

/// The best `allowed` server at the floor. A planned failover keeps the old master only if no replica with data qualifies.
pub(crate) fn best(
    view: &GroupView<'_>,
    released: &Ledger,
    servers: &Receipts,
    is_planned: bool,
    allowed: impl Fn(&HostPort) -> bool,
) -> Result<HostPort, Blocker> {
    let candidates = servers.iter().filter(|(server, receipt)| {
        allowed(server) && released.is_at_floor(receipt) && !receipt.has_failed_load
    });
    let best = candidates.min_by_key(|(server, receipt)| {
        let is_old_master = **server == view.group.address;
        (
            receipt.defects.is_empty,
            is_planned && is_old_master,
            receipt.defects,
            released.strays_of(server).next().is_some(),
            is_old_master,
            receipt.priority,
            Reverse(released.progress(receipt)),
            &receipt.run_id,
        )
    });
    best.map(|(server, _)| server.clone())
        .ok_or(Blocker::BelowFloor(released.floor_offset()))
}

/// Why a replica is not promoted unless an operator names it.
pub(crate) fn exclusion(
    view: &GroupView<'_>,
    servers: &Receipts,
    server: &HostPort,
) -> Option<RefusalReason> {
    match servers.get(server) {
        _ if *server == view.group.address => None,
        None => Some(RefusalReason::Disconnected),
        Some(receipt) if receipt.priority == 0 => Some(RefusalReason::PriorityZero),
        Some(_) => view
            .group
            .downtime(server, view.wall)
            .map(|_| RefusalReason::Downtime),
    }
}

pub(crate) fn refusals(view: &GroupView<'_>, servers: &Receipts, chosen: Option<&HostPort>) -> Vec<Refusal> {
    let otherwise = chosen.map_or(RefusalReason::Awaiting, |_| RefusalReason::RankedLower);
    let others = view
        .group
        .replicas
        .keys()
        .filter(|replica| Some(*replica) != chosen);
    others
        .map(|replica| Refusal {
            replica: replica.clone(),
            reason: exclusion(view, servers, replica).unwrap_or(otherwise),
        })
        .collect()
}

/// The server that a failover would promote now.
pub(crate) fn forecast(view: &GroupView<'_>, ledger: &Ledger) -> Result<HostPort, Blocker> {
    let servers = reported(view);
    // Promoting a failing master again would not help.
    let is_pointless = |server: &HostPort| *server == view.group.address && is_serving(view, ledger);
    let allowed = |server: &HostPort| exclusion(view, &servers, server).is_none() && !is_pointless(server);
    automatic(view, ledger, &servers, allowed).map(|choice| choice.server)
}

pub(super) fn selection(view: &GroupView<'_>, ledger: &Ledger) -> Selection {
    let chosen = forecast(view, ledger).ok();
    Selection {
        refused: refusals(view, &reported(view), chosen.as_ref()),
        chosen,
        awaited: Vec::new(),
    }
}

/// The server that a requested failover would promote.
pub(crate) fn requested(
    view: &GroupView<'_>,
    ledger: &Ledger,
    requested: &FailoverRequest,
    master_fsync: Option<Fsync>,
) -> Result<HostPort, NoChoice> {
    let (servers, master) = (reported(view), &view.group.address);
    let is_planned = is_serving(view, ledger);
    // With `ACCEPT-LOSS`, the floor is not checked, and even the master may be named.
    match &requested.target {
        Some(target) if !view.group.has_server(target) || target == master && !requested.accept_loss => {
            return Err(NoChoice::NotAReplica(target.clone()));
        }
        Some(target) if !servers.contains_key(target) => return Err(NoChoice::Unreachable(target.clone())),
        target
            if requested.accept_loss
                && is_planned
                && target.as_ref().is_none_or(|target| target == master) =>
        {
            return Err(NoChoice::NothingHeld);
        }
        Some(target) if servers[target].has_failed_load => return Err(NoChoice::NoGoodReplica),
        Some(target) if requested.accept_loss => return Ok(target.clone()),
        None if requested.accept_loss => {
            return super::best_copy::choose(view, ledger, &servers, master_fsync);
        }
        _ => {}
    }
    let released = ledger.released(&servers).map_err(NoChoice::Unproven)?;
    let allowed = |server: &HostPort| match &requested.target {
        Some(target) => server == target,
        None => exclusion(view, &servers, server).is_none() && !(is_planned && server == master),
    };
    // Replicas of a serving master catch up while its writes are paused.
    best(
        view,
        if is_planned { ledger } else { &released },
        &servers,
        is_planned,
        allowed,
    )
    .map_err(NoChoice::Unproven)
}

/// Whether a sync replica streams from the master, and has reached the floor in the master's ID.
pub(crate) fn is_attached(
    view: &GroupView<'_>,
    ledger: &Ledger,
    server: &HostPort,
    receipt: &Receipt,
) -> bool {
    let report = view.instances.get(server).and_then(|facts| facts.report.as_ref());
    let streams = report.is_some_and(|report| {
        report.link == ReplicationLink::Up && report.follows.as_ref() == Some(&view.group.address)
    });
    let is_current = ledger
        .floor
        .last()
        .is_some_and(|floor| floor.id == receipt.position.id && floor.offset <= receipt.position.offset);
    streams && is_current && ledger.is_enrolled(server, &receipt.run_id)
}
