//! Invariant: if all nodes hear each other's hellos, no two clusters enable failover for the same master.
//!
//! This rules out a split brain at the first start with unchanged files. Source: docs/dev/MEMBERSHIP.md, R4.

use std::collections::BTreeMap;

use sentinel_proto::types::MasterName;

use crate::schedule::{Kind, Schedule};

#[derive(Debug, Default)]
pub(crate) struct OneEnables {
    by: BTreeMap<MasterName, u64>,
}

impl OneEnables {
    pub(crate) fn enabled(
        &mut self,
        name: &MasterName,
        cluster_id: u64,
        schedule: &Schedule,
    ) -> Result<(), String> {
        let before = self.by.insert(name.clone(), cluster_id);
        let hears = schedule.kind != Kind::Chaos && schedule.hellos_refused == 0;
        match before.filter(|before| *before != cluster_id && hears) {
            Some(_) => Err(format!("two groups settled {name} although all hear each other")),
            None => Ok(()),
        }
    }
}
