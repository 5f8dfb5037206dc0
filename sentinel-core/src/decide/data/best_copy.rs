//! Chooses the server that `ACCEPT-LOSS` keeps under `durability sync` if the operator names none.
//!
//! A *survivor* is a sync replica that has kept running. A server that restarted from a snapshot has a position in the replication
//! stream; one that restarted from an AOF has none.

use sentinel_proto::types::HostPort;

use super::in_sync::stayed_in_sync;
use super::{GroupView, Loss};
use crate::model::durability::{Ledger, Receipt, Receipts};
use crate::model::instance::Start;
use crate::observe::preflight::sync::Fsync;
use crate::operation::NoChoice;

/// Of two known positions the later wins. A master without one is kept unless it has lost its data, or a replica survives.
pub(super) fn choose(
    view: &GroupView<'_>,
    ledger: &Ledger,
    servers: &Receipts,
    master_fsync: Option<Fsync>,
) -> Result<HostPort, NoChoice> {
    let master = &view.group.address;
    let is_about_to_report = |server: &&HostPort| {
        let facts = view.instances.get(server);
        view.snapshot(server).is_none()
            && facts.is_some_and(|facts| facts.connected && facts.sdown_since.is_none())
    };
    if let Some(server) = view.group.servers().find(is_about_to_report) {
        return Err(NoChoice::NotReported(server.clone()));
    }
    let loaded = || servers.iter().filter(|(_, receipt)| !receipt.has_failed_load);
    // Clients may have deleted every key. A position shows that, and so does an AOF whose commands were replayed.
    let has_data = |server: &HostPort, receipt: &Receipt| {
        let has_aof = view.snapshot(server).is_some_and(|snapshot| snapshot.has_aof);
        ledger.progress(receipt).is_some()
            || match view.start(server) {
                Some(Start::Empty) => false,
                Some(Start::WithData) if server == master && has_aof => true,
                _ => !receipt.defects.is_empty,
            }
    };
    let survivors = loaded().filter(|(server, receipt)| {
        ledger.is_enrolled(server, &receipt.run_id) && ledger.progress(receipt).is_some()
    });
    let survivor = survivors
        .max_by_key(|(_, receipt)| ledger.progress(receipt))
        .map(|(server, _)| server);
    let is_unplaced = servers
        .get(master)
        .is_some_and(|receipt| ledger.progress(receipt).is_none() && has_data(master, receipt));
    // Before the first survey, the setting is unknown.
    let has_every_write =
        master_fsync != Some(Fsync::Weaker) && view.snapshot(master).is_some_and(|snapshot| snapshot.has_aof);
    let keeps_master = match survivor {
        Some(survivor) if is_unplaced && has_every_write => is_behind_master(view, survivor)
            .ok_or_else(|| NoChoice::Incomparable(master.clone(), survivor.clone()))?,
        survivor => is_unplaced && survivor.is_none(),
    };
    let fullest = loaded().max_by_key(|(server, receipt)| {
        let is_master = *server == master;
        (
            has_data(server, receipt),
            is_master && keeps_master,
            ledger.progress(receipt),
            !receipt.defects.is_empty,
            is_master,
            receipt.keys,
        )
    });
    let (fullest, Receipt { position, .. }) = fullest.ok_or(NoChoice::NoGoodReplica)?;
    // Old snapshots may share an ID that the ledger has forgotten.
    let later = loaded()
        .filter(|(_, other)| other.position.id == position.id && other.position.offset > position.offset)
        .max_by_key(|(_, other)| other.position.offset);
    Ok(later.map_or(fullest, |(server, _)| server).clone())
}

/// Whether a survivor lacks writes that the master had before its restart; `None` if it is not known to be current either.
fn is_behind_master(view: &GroupView<'_>, survivor: &HostPort) -> Option<bool> {
    let (master, own) = (&view.group.address, view.position(survivor)?);
    let seen = view.snapshot(master)?.memory.predecessor_end.as_deref();
    let seen = seen.map(|end| &end.position);
    let recorded = view.record(master).and_then(|record| record.position.as_ref());
    if seen
        .into_iter()
        .chain(recorded)
        .any(|end| matches!(view.lacks(survivor, end), Loss::Bytes(_)))
    {
        return Some(true);
    }
    // A link that is still up leads to a process that has ended, so the replica is cut off.
    let was_linked = stayed_in_sync(view, survivor) && !view.snapshot(survivor)?.is_linked;
    (was_linked && view.includes(&own, seen?)).then_some(false)
}
