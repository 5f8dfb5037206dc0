//! An operator's word: what one server holds is the truth, and what the others had beside it is given up
//! (`SENTINEL ACCEPT-LOSS`, `SENTINEL FAILOVER ... TO ... ACCEPT-LOSS`).
//!
//! The word is about what was there when it was said: the ids that anybody showed, and the processes that ran. Who is written
//! to under a new id afterwards, or followed the master in between, is judged like everybody else.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::info::InstanceReport;
use sentinel_proto::types::HostPort;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use crate::model::history::Lineage;

/// What was given up, and for whom; replaced by the next word.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedLoss {
    /// `run_id` of the server that holds the truth; empty = not known.
    pub by: SmolStr,
    /// Replication ids that count as contained in whatever does not show one of them.
    pub ids: BTreeSet<SmolStr>,
    /// Processes that do so whatever they show, until they follow the master.
    pub processes: BTreeMap<HostPort, SmolStr>,
    /// `current_epoch` when it was said: failovers up to this one left nothing to wait for.
    pub current_epoch: u64,
}

/// What an operator's word about the master takes from what the servers show.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChosenData {
    /// `run_id` of the master.
    pub run_id: SmolStr,
    /// Its replication id; empty = it shows none.
    pub id: SmolStr,
    /// Replication ids of the others.
    pub ids: BTreeSet<SmolStr>,
    /// The processes of the others that could be seen.
    pub processes: BTreeMap<HostPort, SmolStr>,
}

impl ChosenData {
    /// From what the master shows, and what each of the others does. `None` = the master says no `run_id`, or is loading.
    #[must_use]
    pub fn of<'a>(
        master: &InstanceReport,
        others: impl IntoIterator<Item = (&'a HostPort, &'a InstanceReport)>,
    ) -> Option<Self> {
        let run_id = master.run_id.clone().filter(|run_id| !run_id.is_empty())?;
        if master.loading == Some(true) {
            return None;
        }
        let mut truth = Self {
            run_id,
            id: master.replid.clone().unwrap_or_default(),
            ids: BTreeSet::new(),
            processes: BTreeMap::new(),
        };
        for (address, other) in others {
            truth.ids.extend(
                other
                    .replid
                    .clone()
                    .filter(|id| !id.is_empty() && *id != truth.id),
            );
            if let Some(process) = other.run_id.clone().filter(|run_id| !run_id.is_empty()) {
                truth.processes.insert(address.clone(), process);
            }
        }
        Some(truth)
    }
}

impl Lineage {
    /// The master's data is the truth: nobody else is waited for, and all that is remembered beside it is given up.
    pub fn accept_loss(&mut self, master: &HostPort, truth: &ChosenData, current_epoch: u64) {
        let mut given_up = self.everything(master, current_epoch);
        given_up.by.clone_from(&truth.run_id);
        given_up.ids.extend(truth.ids.iter().cloned());
        given_up.ids.remove(&truth.id);
        given_up.processes.extend(truth.processes.clone());
        // It is recorded anew, as the process that it is now.
        self.servers.remove(master);
        self.line.enter(super::Branch {
            id: truth.id.clone(),
            fork: None,
        });
        self.given_up = Some(given_up);
    }

    /// A failover with `ACCEPT-LOSS` switched to this server.
    pub fn accept_loss_of_others(&mut self, promoted: &HostPort, current_epoch: u64) {
        let mut given_up = self.everything(promoted, current_epoch);
        if let Some(record) = self.servers.get(promoted) {
            given_up.by.clone_from(&record.run_id);
        }
        self.given_up = Some(given_up);
    }

    fn everything(&mut self, but: &HostPort, current_epoch: u64) -> AcceptedLoss {
        self.protected.clear();
        let mut given_up = AcceptedLoss {
            ids: self.line.ids().cloned().collect(),
            current_epoch,
            ..AcceptedLoss::default()
        };
        for (address, record) in self.servers.iter_mut().filter(|(address, _)| *address != but) {
            record.in_sync = false;
            if !record.run_id.is_empty() {
                given_up.processes.insert(address.clone(), record.run_id.clone());
            }
        }
        given_up
    }

    /// Who follows the master holds what it holds: that process is judged like any other from now on.
    pub(crate) fn note_followers(&mut self) {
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
            lineage.line.enter(Branch {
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
    fn what_the_master_shows_stays_and_the_rest_is_given_up() {
        let mut lineage = lineage();
        let other = report("other", "cccc");
        let truth = ChosenData::of(&report("master", "bbbb"), [(&at(6380), &other)]).unwrap();
        lineage.accept_loss(&at(6379), &truth, 7);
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
    fn a_process_that_followed_since_is_judged_again() {
        let mut lineage = lineage();
        let truth = ChosenData::of(&report("master", "bbbb"), []).unwrap();
        lineage.accept_loss(&at(6379), &truth, 7);
        lineage.servers.get_mut(&at(6380)).unwrap().in_sync = true;
        lineage.note_followers();
        let left: Vec<_> = lineage.given_up.unwrap().processes.into_keys().collect();
        assert_eq!(left, [at(6381)]);
    }

    #[test]
    fn a_master_that_loads_or_names_no_process_holds_no_truth() {
        assert_eq!(ChosenData::of(&report("", "bbbb"), []), None);
        let loading = InstanceReport::parse(b"run_id:a\nrole:master\nloading:1\n".as_slice());
        assert_eq!(ChosenData::of(&loading, []), None);
    }
}
