//! Histories under `durability sync`: its assumptions, enabling it, and how a history may end.

use sentinel_core::durability::{Ledger, Receipt};
use sentinel_core::replicated::{Command, LedgerChange};
use sentinel_proto::info::InstanceReport;

use super::invariants::Kind;
use super::redis::Denied;
use super::schedule::{Fault, Schedule};
use super::world::World;

/// Faults begin this much later, so that the first full copies are complete.
const SETUP_MS: u64 = 3_000;
/// A hold that lasts this long after healing needs an operator.
const HELD_AFTER_MS: u64 = 20_000;

/// Which rules a history runs under.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Durability {
    /// The default rules.
    #[default]
    Async,
    /// `durability sync`, with only the faults that its assumptions allow.
    Sync,
    /// The faults and checks of `Sync` under the default rules, which must lose writes.
    Control,
}

impl Schedule {
    /// Replaces whatever breaks an assumption with a fault that does not.
    pub(super) fn meet_assumptions(&mut self) {
        self.servers
            .resize(self.servers.len().max(3), self.servers[0].clone());
        for server in &mut self.servers {
            (server.denied, server.load_in_place) = (Denied::default(), false);
            server.priority = server.priority.max(1);
        }
        self.heal_at += SETUP_MS;
        for (time, fault) in &mut self.events {
            *time += SETUP_MS;
            *fault = match *fault {
                Fault::HandMaster { at, .. } | Fault::Stranger { at, .. } => Fault::Kill { at, back: 100 },
                Fault::HandReplica { at, .. } => Fault::CutReplication { at, lasts: 5_000 },
                Fault::Priority { at, priority: 0 } => Fault::Priority { at, priority: 1 },
                Fault::Failover { node, .. } => Fault::Failover {
                    node,
                    coordinated: false,
                },
                other => other,
            };
        }
    }
}

impl World {
    pub(super) fn is_sync(&self) -> bool {
        self.log
            .last()
            .groups
            .values()
            .any(|group| group.ledger.is_some())
    }

    /// Whether faults must wait for the guarantee to be in force.
    pub(super) fn is_enabling(&self) -> bool {
        self.schedule.durability == Durability::Sync && !self.is_sync()
    }

    pub(super) fn watch_sync(&mut self) {
        if self.is_enabling() {
            self.enable_sync();
        } else if self.is_sync()
            && self.healed_at.is_some_and(|at| self.now > at + HELD_AFTER_MS)
            && self.is_held()
        {
            // Only a restart destroys a proof, and a single fault must never do so.
            let restarts: usize = self.servers.list.iter().map(|server| server.ends.len()).sum();
            if restarts == 0 || restarts == 1 && self.schedule.events.len() == 1 {
                self.invariants
                    .fail(Kind::NeverHeld, format!("held after {restarts} restarts"));
            }
            self.coverage.note(if restarts > 1 {
                "end: held after several restarts"
            } else {
                "end: held after a restart and other faults"
            });
            self.meter.sums.interventions += 1;
            self.done = true;
        }
    }

    fn enable_sync(&mut self) -> Option<()> {
        let (master, servers) = (self.committed_master(), &self.servers);
        (servers.attached(master).count() + 1 == servers.list.len()).then_some(())?;
        let receipt = |server| Receipt::of(&InstanceReport::parse(servers.info(server, true)?));
        let replicas = servers
            .attached(master)
            .map(|server| Some((servers.address_of(server), receipt(server)?)))
            .collect::<Option<_>>()?;
        let change = LedgerChange::Enable(
            self.log.last().groups.get(&self.master)?.config_epoch,
            Ledger::new(&receipt(master)?, &replicas),
        );
        self.propose(
            self.log.leader?,
            None,
            Command::Ledger(self.master.clone(), Box::new(change)),
        );
        Some(())
    }

    /// There is no master, and every sentinel's `why` says that no candidate is proven.
    fn is_held(&self) -> bool {
        let has_master = self
            .servers
            .process(self.committed_master())
            .is_some_and(|process| process.is_master());
        !has_master
            && self.nodes.iter().all(|node| {
                let why = node.memory.as_ref().and_then(|memory| {
                    memory
                        .groups
                        .explain(&self.master, node.mono(self.now), node.wall(self.now))
                });
                why.and_then(|why| why.obstacle)
                    .is_some_and(|obstacle| obstacle.name() == "sync-unproven")
            })
    }
}
