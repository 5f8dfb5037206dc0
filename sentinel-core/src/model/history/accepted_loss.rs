//! Records an operator's decision to keep one server's data and discard what only the other servers have
//! (`SENTINEL ACCEPT-LOSS`, `SENTINEL FAILOVER ... TO ... ACCEPT-LOSS`).
//!
//! The decision covers only the replication IDs and processes that existed when it was made. The usual data rules apply again to
//! a server that later takes writes under a new ID, or that has replicated from the master since.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::info::InstanceReport;
use sentinel_proto::types::HostPort;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use crate::model::history::Lineage;

/// The data that the last `ACCEPT-LOSS` discarded.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedLoss {
    /// The `run_id` of the server whose data was kept; empty if unknown.
    pub by: SmolStr,
    /// Replication IDs whose data may be overwritten.
    pub ids: BTreeSet<SmolStr>,
    /// Processes that may be overwritten whatever their replication ID, until they have synced with the master.
    pub processes: BTreeMap<HostPort, SmolStr>,
    /// `current_epoch` at the time. Servers that a failover up to this epoch did not wait for need no protection.
    pub current_epoch: u64,
}

/// What the servers reported when an operator chose to keep the master's data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChosenData {
    /// `run_id` of the master.
    pub run_id: SmolStr,
    /// The master's replication ID; empty if it reports none.
    pub id: SmolStr,
    /// The replication IDs of the other servers.
    pub ids: BTreeSet<SmolStr>,
    /// The `run_id` of each other server that could be reached.
    pub processes: BTreeMap<HostPort, SmolStr>,
}

impl ChosenData {
    /// Reads the servers' `INFO`. Returns `None` if the master reports no `run_id`, or is loading.
    #[must_use]
    pub fn of<'a>(
        master: &InstanceReport,
        others: impl IntoIterator<Item = (&'a HostPort, &'a InstanceReport)>,
    ) -> Option<Self> {
        let run_id = master.run_id.clone().filter(|run_id| !run_id.is_empty())?;
        if master.loading == Some(true) {
            return None;
        }
        let mut kept = Self {
            run_id,
            id: master.replid.clone().unwrap_or_default(),
            ids: BTreeSet::new(),
            processes: BTreeMap::new(),
        };
        for (address, other) in others {
            kept.ids
                .extend(other.replid.clone().filter(|id| !id.is_empty() && *id != kept.id));
            if let Some(process) = other.run_id.clone().filter(|run_id| !run_id.is_empty()) {
                kept.processes.insert(address.clone(), process);
            }
        }
        Some(kept)
    }
}

impl Lineage {
    /// Keeps the master's data and discards all other recorded history, so that no other server is protected or waited for.
    pub fn accept_loss(&mut self, master: &HostPort, kept: &ChosenData, current_epoch: u64) {
        let mut given_up = self.discard_all_except(master, current_epoch);
        given_up.by.clone_from(&kept.run_id);
        given_up.ids.extend(kept.ids.iter().cloned());
        given_up.ids.remove(&kept.id);
        given_up.processes.extend(kept.processes.clone());
        // The master's current process will be recorded afresh.
        self.servers.remove(master);
        self.chain.insert(super::Branch {
            id: kept.id.clone(),
            fork: None,
        });
        self.given_up = Some(given_up);
    }

    /// Records that a failover with `ACCEPT-LOSS` has switched to `promoted`.
    pub fn accept_loss_of_others(&mut self, promoted: &HostPort, current_epoch: u64) {
        let mut given_up = self.discard_all_except(promoted, current_epoch);
        if let Some(record) = self.servers.get(promoted) {
            given_up.by.clone_from(&record.run_id);
        }
        self.given_up = Some(given_up);
    }

    fn discard_all_except(&mut self, kept: &HostPort, current_epoch: u64) -> AcceptedLoss {
        self.protected.clear();
        let mut given_up = AcceptedLoss {
            ids: self.chain.ids().cloned().collect(),
            current_epoch,
            ..AcceptedLoss::default()
        };
        for (address, record) in self.servers.iter_mut().filter(|(address, _)| *address != kept) {
            record.in_sync = false;
            if !record.run_id.is_empty() {
                given_up.processes.insert(address.clone(), record.run_id.clone());
            }
        }
        given_up
    }

    /// Ends the exemption of processes that are in sync again, because they now have the master's data.
    pub(crate) fn forget_resynced(&mut self) {
        let Some(given_up) = &mut self.given_up else {
            return;
        };
        let follows = |address: &HostPort| self.servers.get(address).is_some_and(|r| r.in_sync);
        given_up.processes.retain(|address, _| !follows(address));
    }
}

#[cfg(test)]
mod tests {
    use sentinel_proto::types::WallTime;

    use super::*;
    use crate::fixture::at;
    use crate::model::history::{Branch, Record};

    fn report(run_id: &str, id: &str) -> InstanceReport {
        InstanceReport::parse(format!("run_id:{run_id}\nrole:master\nmaster_replid:{id}\n").as_bytes())
    }

    fn lineage() -> Lineage {
        let mut lineage = Lineage::default();
        for id in ["aaaa", "bbbb"] {
            lineage.chain.insert(Branch {
                id: id.into(),
                fork: None,
            });
        }
        for port in [6379, 6380, 6381] {
            let record = Record {
                in_sync: true,
                run_id: format!("run-{port}").into(),
                position: None,
                keys: 5,
                persists: true,
                has_aof: false,
                was_master: port == 6379,
                config_file: SmolStr::default(),
                executable: SmolStr::default(),
                seen: WallTime(1),
            };
            lineage.servers.insert(at(port), record);
        }
        lineage
    }

    #[test]
    fn keeps_the_masters_history_and_discards_the_rest() {
        let mut lineage = lineage();
        let other = report("other", "cccc");
        let kept = ChosenData::of(&report("master", "bbbb"), [(&at(6380), &other)]).unwrap();
        lineage.accept_loss(&at(6379), &kept, 7);
        let given_up = lineage.given_up.as_ref().unwrap();
        assert_eq!(given_up.by, "master");
        assert_eq!(given_up.ids, ["aaaa", "cccc"].map(SmolStr::from).into());
        let processes = [(at(6380), "other"), (at(6381), "run-6381")].map(|(a, run)| (a, run.into()));
        assert_eq!(given_up.processes, processes.into());
        assert!(
            lineage.servers.values().all(|r| !r.in_sync),
            "nobody is waited for"
        );
        assert!(!lineage.servers.contains_key(&at(6379)));
    }

    #[test]
    fn a_process_that_has_resynced_is_no_longer_discarded() {
        let mut lineage = lineage();
        let kept = ChosenData::of(&report("master", "bbbb"), []).unwrap();
        lineage.accept_loss(&at(6379), &kept, 7);
        lineage.servers.get_mut(&at(6380)).unwrap().in_sync = true;
        lineage.forget_resynced();
        let left: Vec<_> = lineage.given_up.unwrap().processes.into_keys().collect();
        assert_eq!(left, [at(6381)]);
    }

    #[test]
    fn a_master_that_is_loading_or_has_no_run_id_cannot_be_chosen() {
        assert_eq!(ChosenData::of(&report("", "bbbb"), []), None);
        let loading = InstanceReport::parse(b"run_id:a\nrole:master\nloading:1\n".as_slice());
        assert_eq!(ChosenData::of(&loading, []), None);
    }
}
