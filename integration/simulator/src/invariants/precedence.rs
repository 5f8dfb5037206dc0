//! Invariant: a cluster yields only to one that has precedence, so two clusters never yield to each other.
//!
//! The smaller rank has precedence, and the smaller cluster ID breaks a tie. Source: docs/dev/MEMBERSHIP.md, R6 and R8.

use std::collections::BTreeMap;

use sentinel_core::commit::{Command, Outcome};
use sentinel_proto::types::MasterName;

use crate::raft_log::Payload;
use crate::raft_model::Applied;

#[derive(Debug, Default)]
pub(crate) struct Precedence {
    ranks: BTreeMap<u64, u64>,
}

impl Precedence {
    pub(crate) fn enters(&mut self, cluster_id: u64, rank: u64) {
        self.ranks.insert(cluster_id, rank);
    }

    pub(crate) fn applied(
        &self,
        applied: &Applied,
        enabled: &BTreeMap<u64, Vec<MasterName>>,
    ) -> Result<(), String> {
        let Payload::Command(command) = &applied.entry.payload else {
            return Ok(());
        };
        let (other, enabled_there) = match command {
            Command::Suspend { other, .. } => (u64::from(*other), false),
            // A forming cluster may dissolve into one that has enabled failover, whatever their ranks.
            Command::Dissolve { into } => (*into, enabled.contains_key(into)),
            _ => return Ok(()),
        };
        let precedence = |cluster_id: u64| self.ranks.get(&cluster_id).map(|rank| (*rank, cluster_id));
        let applies = applied.outcome == Some(Outcome::Done);
        let yields_wrongly = match (precedence(other), precedence(applied.cluster_id)) {
            (Some(other), Some(own)) => other >= own,
            _ => false,
        };
        if applies && yields_wrongly && !enabled_there {
            return Err(format!(
                "group {:x} yields to {:x}, which goes after it",
                applied.cluster_id >> 48,
                other >> 48
            ));
        }
        Ok(())
    }
}
