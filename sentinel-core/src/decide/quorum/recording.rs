//! Decides when to propose the replication IDs and server records that [`crate::decide::data::recording`] finds missing from the log.

use sentinel_proto::{HostPort, MasterName, WallTime};

use crate::commit::{Command, Group, Positions, Suspension};
use crate::decide::data::recording::{Unrecorded, differs, forks, timestamp, unrecorded};
use crate::decide::groups::{GroupObservations, GroupsCore, GroupsEffect};
use crate::model::history::Record;
use crate::model::instance::InstanceFacts;
use crate::model::instance::ReportedRole;
use crate::time::MonoTime;

/// Changes that are not urgent are batched for this long.
const BATCH_MS: u64 = 1_000;
/// A replica is no longer in sync once the master has served without it for this long.
const UNLINKED_MS: u64 = 10_000;

/// Proposes what the Raft log lacks. While the master is down, only forks are recorded.
pub(super) fn record(
    core: &mut GroupsCore,
    name: &MasterName,
    group: &Group,
    (now, wall): (MonoTime, WallTime),
    effects: &mut Vec<GroupsEffect>,
) {
    let records = may_record(core, name, group);
    let Some(observations) = core.groups.get_mut(name) else {
        return;
    };
    let master = observations
        .instances
        .get(&group.address)
        .filter(|m| m.is_healthy());
    let serves =
        observations.odown.since().is_none() && master.and_then(|m| m.role()) == Some(ReportedRole::Master);
    note_unreachable(group, observations, records && serves, now);
    let since = observations.recording.behind_since.take().unwrap_or(now);
    // A failover that is about to be proposed goes first.
    if !records || observations.odown.since().is_some() && observations.delay.is_none() {
        return;
    }
    let view = observations.view(group, now, wall);
    let Unrecorded {
        branches,
        mut servers,
    } = unrecorded(&view)
        .filter(|_| serves)
        .unwrap_or_else(|| Unrecorded {
            branches: forks(&view),
            servers: Vec::new(),
        });
    let before = |server: &HostPort| group.lineage.servers.get(server);
    servers.extend(out_of_sync(group, observations, now));
    if branches.is_empty() && servers.is_empty() {
        return;
    }
    let is_progress =
        |(server, record): &(HostPort, Record)| before(server).is_some_and(|before| !differs(before, record));
    if branches.is_empty()
        && servers.iter().all(is_progress)
        && let Some(positions) = Positions::of(group, &servers, timestamp(&view))
    {
        return core.position_batch.add(positions);
    }
    let changes_role = |(server, record): &(HostPort, Record)| match before(server) {
        Some(before) => before.was_master && (before.run_id != record.run_id || !record.was_master),
        None => record.was_master,
    };
    let is_urgent =
        !group.lineage.chain.is_empty() && (!branches.is_empty() || servers.iter().any(changes_role));
    observations.recording.behind_since = Some(since);
    if observations.proposing.busy_until(now).is_none() && (is_urgent || now.ms_since(since) >= BATCH_MS) {
        observations.recording.behind_since = Some(now);
        let (master, address) = (name.clone(), group.address.clone());
        observations.propose(
            name,
            Command::RecordLineage {
                master,
                address,
                branches,
                servers,
            },
            now,
            effects,
        );
    }
}

fn may_record(core: &GroupsCore, name: &MasterName, group: &Group) -> bool {
    // In a merge, a new record would make a restarted old master look as if it had served.
    let is_merging = core.state.membership.suspended.get(name) == Some(&Suspension::Merging);
    core.is_recorder(name) && !group.is_replacing_master() && !is_merging
}

/// The new records of replicas whose link has been down for too long.
fn out_of_sync(
    group: &Group,
    observations: &GroupObservations,
    now: MonoTime,
) -> impl Iterator<Item = (HostPort, Record)> {
    let left = observations
        .recording
        .unlinked
        .iter()
        .filter(move |(_, since)| now.ms_since(**since) >= UNLINKED_MS);
    left.filter_map(|(server, _)| {
        let mut record = group.lineage.servers.get(server)?.clone();
        record.in_sync = false;
        Some((server.clone(), record))
    })
}

/// When time alone makes a record or a warning due.
pub(super) fn next_due(observations: &GroupObservations) -> Option<MonoTime> {
    let batch_due = observations
        .recording
        .behind_since
        .map(|since| since.plus(BATCH_MS));
    let left = observations
        .recording
        .unlinked
        .values()
        .map(|since| since.plus(UNLINKED_MS));
    batch_due
        .into_iter()
        .chain(left)
        .chain(observations.unrelated.values().flatten().copied())
        .min()
}

/// Notes since when each in-sync replica has been without a link to a master that `serves`.
fn note_unreachable(group: &Group, observations: &mut GroupObservations, serves: bool, now: MonoTime) {
    let is_linked = |facts: &InstanceFacts| {
        let snapshot = facts
            .snapshot
            .as_ref()
            .filter(|_| facts.connected && facts.has_current_snapshot);
        snapshot.is_some_and(|s| s.is_linked && s.follows.as_ref().is_some_and(|f| group.has_server(f)))
    };
    let unlinked = group.lineage.servers.iter().filter(|(server, record)| {
        serves
            && record.in_sync
            && **server != group.address
            && !observations.instances.get(server).is_some_and(is_linked)
    });
    observations.recording.unlinked = unlinked
        .map(|(server, _)| {
            (
                server.clone(),
                observations
                    .recording
                    .unlinked
                    .get(server)
                    .copied()
                    .unwrap_or(now),
            )
        })
        .collect();
}
