//! Invariant: under `durability sync`, the committed master has every write that a replica has acknowledged to any master, since a
//! client's write barrier could have confirmed it. An override (`ACCEPT-LOSS`) gives up the writes of earlier masters, but no
//! later ones. Strays are replicas that were removed from the ledger without being parked.
//!
//! Source: docs/DURABILITY.md.

use sentinel_core::commit::{Command, LedgerChange, PlanCause};

use super::super::sync::Durability;
use super::super::world::World;
use super::Kind;

impl World {
    /// Checks the entry that was just committed, if it chooses the server to promote.
    pub(super) fn check_choice(&mut self) -> Option<()> {
        let entry = self.log.entries.last().filter(|entry| entry.accepted)?;
        let (Command::Ledger(_, change) | Command::LedgerWithStrays(_, change, _)) = &entry.command else {
            return None;
        };
        let LedgerChange::Choose { ledger, .. } = &**change else {
            return None;
        };
        let chosen = self.servers.number_of(&ledger.chosen.as_ref()?.1)?;
        let cause = self
            .log
            .last()
            .groups
            .get(&self.master)?
            .plan
            .as_ref()?
            .cause
            .clone();
        if cause == (PlanCause::Named { accept_loss: true }) {
            self.coverage.note("a hold was overridden");
            self.servers.confirmed.clear();
            self.servers.given_up = u32::MAX;
        }
        self.servers.given_up &= !(1 << chosen);
        if !ledger.replicas.is_empty() {
            self.coverage.note("a server with strays was chosen");
        }
        let process = self
            .servers
            .process(chosen)
            .filter(|process| process.failed_commands > 0)?;
        // The chosen server failed to apply a write. A parked replica in the ledger with the same data would have been better.
        let before = self
            .log
            .states
            .iter()
            .nth_back(1)?
            .groups
            .get(&self.master)?
            .clone();
        let better = before.ledger.as_ref()?.replicas.keys().find(|replica| {
            let server = self.servers.number_of(replica).unwrap_or(chosen);
            self.servers.process(server).is_some_and(|other| {
                let is_parked = other.upstream.is_some_and(|upstream| upstream.master == server);
                is_parked
                    && other.data == process.data
                    && other.failed_commands == 0
                    && self.servers.list[server].data_at_exits.is_empty()
            })
        });
        let message = format!(
            "R{chosen} could not apply a write, but is chosen before {}",
            better?
        );
        if !cause.is_requested() {
            self.invariants.fail(Kind::Confirmed, message);
        }
        Some(())
    }
    pub(super) fn check_confirmed(&mut self) {
        if self.schedule.durability == Durability::Async {
            return;
        }
        if self.is_enabling() {
            return self.servers.confirmed.clear();
        }
        let master = self.committed_master();
        let Some(process) = self
            .servers
            .process(master)
            .filter(|process| process.is_master() && self.servers.given_up >> master & 1 == 0)
        else {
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
