//! The committed master has every write that a barrier could have confirmed, on any master at any time. Nothing is exempt.
//!
//! Source: docs/DURABILITY.md.

use super::super::sync::Durability;
use super::super::world::World;
use super::Kind;

impl World {
    pub(super) fn judge_confirmed(&mut self) {
        if self.schedule.durability == Durability::Async {
            return;
        }
        if self.is_enabling() {
            return self.servers.confirmed.clear();
        }
        let master = self.committed_master();
        let Some(process) = self.servers.process(master).filter(|process| process.is_master()) else {
            return;
        };
        let missing: u64 = self
            .servers
            .confirmed
            .iter()
            .map(|data| self.servers.history.excess(*data, process.data).0)
            .sum();
        if missing > 0 {
            self.invariants.fail(
                Kind::Confirmed,
                format!("the master R{master} lacks {missing} confirmed writes"),
            );
        }
        if self
            .log
            .last()
            .groups
            .values()
            .flat_map(|group| &group.ledger)
            .any(|ledger| ledger.alarm.is_some())
        {
            self.invariants.fail(
                Kind::Audit,
                "the guarantee is called void without cause".to_owned(),
            );
        }
    }
}
