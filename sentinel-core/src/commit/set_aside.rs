//! Applies the commands that record which writes were set aside. See [`crate::model::set_aside`].

use std::cmp::Reverse;

use sentinel_proto::types::{HostPort, MasterName};
use serde::{Deserialize, Serialize};

use super::apply::group_mut;
use super::change::Change;
use super::command::Rejection;
use super::state::{Group, State};
use crate::model::set_aside::{CopyResult, Removal, SetAside};

/// The records that each group keeps. A file whose record is dropped stays until it expires.
const MAX_RECORDS: usize = 16;

/// A change of a group's records, which are numbered from 1.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetAsideStep {
    /// Records the intent, before anything is sent to the server. The number must be the next one.
    Begin(u64, SetAside),
    /// Ends an open attempt.
    Finish(u64, CopyResult),
    /// Records that a saved copy is gone, or tells its sentinel to delete it.
    Remove(u64, Removal),
}

pub(super) fn apply(
    state: &mut State,
    master: &MasterName,
    step: &SetAsideStep,
) -> Result<Vec<Change>, Rejection> {
    let group = group_mut(state, master)?;
    match step {
        SetAsideStep::Begin(number, record) => begin(group, *number, record).map(|()| Vec::new()),
        SetAsideStep::Finish(number, result) => {
            let open = group.set_aside.get_mut(number).filter(|record| record.is_open());
            open.ok_or_else(|| stale(format!("copy {number} is not being made")))?
                .result = Some(result.clone());
            supersede(group, *number);
            Ok(vec![Change::SetAside(master.clone(), *number)])
        }
        SetAsideStep::Remove(number, removal) => remove(group, *number, *removal)
            .map(|()| Vec::new())
            .ok_or_else(|| stale(format!("there is no copy {number}"))),
    }
}

fn stale(why: String) -> Rejection {
    Rejection::Stale(why)
}

fn begin(group: &mut Group, number: u64, record: &SetAside) -> Result<(), Rejection> {
    if !group.replicas.contains_key(&record.server) {
        return Err(Rejection::NotAReplica(record.server.clone()));
    }
    if number != group.next_set_aside()
        || record.config_epoch != group.config_epoch
        || group.open_set_aside(&record.server).is_some()
    {
        return Err(stale(format!("{} is being copied, or has been", record.server)));
    }
    group.set_aside.insert(number, record.clone());
    let finished = group.set_aside.iter().filter(|(_, record)| !record.is_open());
    let least_needed = finished.min_by_key(|(_, record)| {
        let is_listed = record.result != Some(CopyResult::NothingLost);
        let has_tail = record.saved().map(|saved| saved.tail.is_some());
        (has_tail, record.is_current, is_listed)
    });
    if let Some(number) = least_needed
        .map(|(number, _)| *number)
        .filter(|_| group.set_aside.len() > MAX_RECORDS)
    {
        group.set_aside.remove(&number);
    }
    Ok(())
}

fn remove(group: &mut Group, number: u64, removal: Removal) -> Option<()> {
    let record = group.set_aside.get_mut(&number)?;
    record.result = Some(CopyResult::Removed(record.saved()?.clone(), removal));
    Some(())
}

/// An old master and its replicas can have the same tail. Only the longest stays, so that no write is replayed twice.
fn supersede(group: &mut Group, number: u64) {
    let end_of = |record: &SetAside| Some((record.config_epoch, record.saved()?.tail.as_ref()?.end.clone()));
    let Some((config_epoch, end)) = group.set_aside.get(&number).and_then(end_of) else {
        return;
    };
    let same_tail = group.set_aside.iter().filter_map(|(number, record)| {
        let (other_epoch, other) = end_of(record)?;
        (other_epoch == config_epoch && other.id == end.id).then_some((Reverse(other.offset), *number))
    });
    let mut same_tail: Vec<_> = same_tail.collect();
    same_tail.sort_unstable();
    if let Some(((_, longest), shorter)) = same_tail.split_first() {
        for (_, number) in shorter {
            remove(group, *number, Removal::Superseded(*longest));
        }
    }
}

/// Called when the servers' records have changed. A finished attempt ends its hold on a server that is in sync again.
pub(super) fn follow_records(group: &mut Group) {
    let servers = &group.lineage.servers;
    let id_of = |server: &HostPort| {
        let record = servers.get(server).filter(|record| record.in_sync)?;
        Some(&record.position.as_ref()?.id)
    };
    let is_over = |record: &SetAside| {
        let id = id_of(&record.server);
        record.is_current && !record.is_open() && id.is_some() && id == id_of(&group.address)
    };
    if group.set_aside.values().any(is_over) {
        for record in group.set_aside.values_mut().filter(|record| is_over(record)) {
            record.is_current = false;
        }
    }
}

impl Group {
    /// The number of the next attempt.
    pub(crate) fn next_set_aside(&self) -> u64 {
        let last = self.set_aside.keys().next_back();
        last.map_or(1, |last| last.saturating_add(1))
    }

    /// The attempt that is copying a server, with its number.
    pub(crate) fn open_set_aside(&self, server: &HostPort) -> Option<(u64, &SetAside)> {
        let mut records = self.set_aside.iter().map(|(number, record)| (*number, record));
        records.find(|(_, record)| record.is_open() && record.server == *server)
    }

    /// The attempts on a server since it was last in sync.
    pub(crate) fn current_set_aside<'a>(
        &'a self,
        server: &'a HostPort,
    ) -> impl Iterator<Item = &'a SetAside> + Clone {
        let records = self.set_aside.values();
        records.filter(move |record| record.is_current && record.server == *server)
    }
}

#[cfg(test)]
mod tests {
    use sentinel_proto::{SentinelId, WallTime};

    use super::*;
    use crate::fixture::{at, name, options, three_nodes};
    use crate::model::history::Position;
    use crate::model::set_aside::{Saved, Tail};

    fn begin(state: &mut State, number: u64, port: u16) -> bool {
        let record = SetAside {
            server: at(port),
            run_id: "run".into(),
            position: None,
            was_replica: false,
            sentinel: SentinelId::from_bytes([1; 20]),
            at: WallTime(1),
            config_epoch: 0,
            failover_epoch: None,
            is_current: true,
            result: None,
        };
        apply(state, &name(), &SetAsideStep::Begin(number, record)).is_ok()
    }

    fn finish(state: &mut State, number: u64, result: CopyResult) -> bool {
        apply(state, &name(), &SetAsideStep::Finish(number, result)).is_ok()
    }

    fn tail(offset: u64) -> CopyResult {
        let tail = Tail {
            end: Position {
                id: "a".into(),
                offset,
            },
            writes: 1,
            has_database: true,
        };
        CopyResult::Saved(Saved {
            bytes: 1,
            tail: Some(tail),
        })
    }

    #[test]
    fn a_server_has_one_attempt_at_a_time_and_each_ends_once() {
        let state = &mut three_nodes(options());
        assert!(!begin(state, 1, 6379) && !begin(state, 2, 6380));
        assert!(begin(state, 1, 6380) && !begin(state, 2, 6380));
        assert!(apply(state, &name(), &SetAsideStep::Remove(1, Removal::Deleted)).is_err());
        assert!(finish(state, 1, CopyResult::NothingLost) && !finish(state, 1, tail(5)));
        assert!(begin(state, 2, 6380));
    }

    #[test]
    fn the_longest_tail_stays_and_outlasts_later_attempts() {
        for (first, second, longest) in [(5, 9, 2), (9, 5, 1)] {
            let state = &mut three_nodes(options());
            assert!(begin(state, 1, 6380) && begin(state, 2, 6381));
            assert!(finish(state, 1, tail(first)) && finish(state, 2, tail(second)));
            for number in 3..40 {
                assert!(begin(state, number, 6380) && finish(state, number, CopyResult::NothingLost));
            }
            let records = &state.groups[&name()].set_aside;
            let saved = records.iter().filter(|(_, record)| record.saved().is_some());
            assert_eq!(Vec::from_iter(saved.map(|(number, _)| *number)), [longest]);
            assert_eq!(records.len(), MAX_RECORDS);
        }
    }
}
