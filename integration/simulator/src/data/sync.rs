//! Drives histories under `durability sync`: enabling it, the periodic surveys of the servers, overrides, and the allowed endings.
//!
//! The ledger is the log's record of the replicas that may confirm writes. A failover is blocked ("held" in messages) while no
//! candidate provably has every confirmed write. An operator overrides that with `ACCEPT-LOSS`. See docs/DURABILITY.md.

use sentinel_core::commit::{Command, LedgerChange};
use sentinel_core::decide::groups::GroupsInput;
use sentinel_core::model::durability::{Ledger, Receipt};
use sentinel_core::observe::preflight::sync::Survey;
use sentinel_core::observe::preflight::{Access, Surveyed};
use sentinel_core::operation::FailoverRequest;
use sentinel_core::operators::Explanation;
use sentinel_core::operators::requests;
use sentinel_proto::info::InstanceReport;

use super::invariants::Kind;
use super::node::Inbound;
use super::world::World;

/// A failover that is still blocked this long after healing needs an operator.
const BLOCKED_AFTER_MS: u64 = 20_000;
/// With `Schedule::overrides`, the operator checks this often, and forces any blocked failover.
const OVERRIDE_EVERY_MS: u64 = 4_000;
/// The periods of the node's surveys: with findings, and without.
const SURVEY_MS: (u64, u64) = (1_000, 5_000);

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

impl Durability {
    pub(super) fn is_sync(self) -> bool {
        self == Self::Sync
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
        self.schedule.durability.is_sync() && !self.is_sync()
    }

    pub(super) fn tick_sync(&mut self) {
        if self.is_enabling() {
            self.enable_sync();
        }
        (0..self.nodes.len()).for_each(|node| self.survey(node));
        if !self.is_sync() {
            return;
        }
        self.store_sync();
        self.drive_test_kill();
        self.check_chosen_is_proven();
        if self.schedule.overrides && !self.is_after_test_kill() {
            let leader = self.log.leader.filter(|_| self.now % OVERRIDE_EVERY_MS == 0);
            if let Some(node) = leader.filter(|node| self.is_unproven(*node)) {
                self.force_failover(node);
            }
        } else if self.healed_at.is_some_and(|at| self.now > at + BLOCKED_AFTER_MS) && self.is_blocked() {
            self.end_blocked();
        }
    }

    /// A process that a failover has chosen has every confirmed write for as long as it runs, however often its promotion is interrupted.
    /// Its replication IDs prove that until Redis discards them, after `repl-backlog-ttl` as a master without replicas.
    fn check_chosen_is_proven(&mut self) -> Option<()> {
        let ledger = self.log.last().groups.get(&self.master)?.ledger.as_ref()?;
        let server = self.servers.number_of(&ledger.chosen.as_ref()?.1)?;
        self.servers.process(server)?.backlog.as_ref()?;
        let is_calm = self.now > self.healed_at? + BLOCKED_AFTER_MS && !self.is_after_test_kill();
        if is_calm && self.servers.list[server].data_at_exits.is_empty() && self.is_unproven(self.log.leader?)
        {
            self.invariants.fail(
                Kind::NeverHeld,
                format!("held, although the chosen R{server} has never restarted"),
            );
        }
        Some(())
    }

    fn end_blocked(&mut self) {
        // Only a restart destroys a proof, and a single fault must never do so.
        let restarts: usize = self
            .servers
            .list
            .iter()
            .map(|server| server.data_at_exits.len())
            .sum();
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

    /// Stands for the membership protocol, which notes that every voter has stored the ledger.
    fn store_sync(&mut self) -> Option<()> {
        let index = self
            .log
            .last()
            .recovery
            .unstored_sync
            .filter(|_| self.now % 1_000 == 0)?;
        self.propose(self.log.leader?, None, Command::SyncStored(index));
        Some(())
    }

    /// If it is due, asks each server for its `INFO` over a new connection.
    fn survey(&mut self, node: usize) {
        let sentinel = &self.nodes[node];
        let observations = sentinel
            .memory
            .as_ref()
            .and_then(|memory| memory.groups.groups().get(&self.master));
        let period = match observations {
            Some(observations) if observations.surveyed.findings.is_empty() => SURVEY_MS.1,
            _ => SURVEY_MS.0,
        };
        let is_due = sentinel.runs(self.now) && (self.now + node as u64 * 700) % period == 0;
        let Some(group) = self.group_at(node).filter(|_| is_due) else {
            return;
        };
        let surveyed = |server: usize| {
            let address = self.servers.address_of(server);
            let process = self
                .answering(node, server)
                .filter(|process| !process.is_busy(self.now));
            match process.and_then(|_| self.servers.info(server, true)) {
                Some(info) => Surveyed {
                    report: InstanceReport::parse(info),
                    config: self.mutate_config(self.servers.list[server].settings.config()),
                    ..Surveyed::new(address, Access::Open)
                },
                None => Surveyed::new(address, Access::Failed("timeout".to_owned())),
            }
        };
        let servers: Vec<_> = (0..self.servers.list.len()).map(surveyed).collect();
        let (found, command) = match group.ledger {
            Some(_) => requests::review_sync(&self.log.states[sentinel.applied], group, &servers),
            None => (Vec::new(), None),
        };
        let input = GroupsInput::Surveyed(self.master.clone(), Survey::of(group, &servers, found));
        self.inbox.push_back((node, Inbound::Groups(input)));
        if let Some(command) = command {
            self.propose(node, None, command);
        }
    }

    /// `SENTINEL ACCEPT-LOSS <name>`.
    pub(super) fn force_failover(&mut self, node: usize) {
        self.meter.sums.interventions += 1;
        self.trace_line(|| format!("-- accept-loss at n{node}"));
        // If the sentinels cannot compare an AOF with a replica, the operator has compared them by now, and names the master.
        let master = self.committed_master();
        let is_named = self.servers.list[master].settings.fsyncs_always
            && self.healed_at.is_some_and(|at| self.now > at + BLOCKED_AFTER_MS);
        let requested = FailoverRequest {
            master: self.master.clone(),
            target: is_named.then(|| self.servers.address_of(master)),
            accept_loss: true,
        };
        self.ask_failover(node, requested);
    }

    pub(super) fn why(&self, node: usize) -> Option<Explanation> {
        let sentinel = Some(&self.nodes[node]).filter(|sentinel| sentinel.runs(self.now))?;
        let groups = &sentinel.memory.as_ref()?.groups;
        groups.explain(&self.master, sentinel.mono(self.now), sentinel.wall(self.now))
    }

    fn is_unproven(&self, node: usize) -> bool {
        let obstacle = self.why(node).and_then(|why| why.obstacle);
        obstacle.is_some_and(|obstacle| obstacle.name() == "sync-unproven")
    }

    /// There is no master, and every sentinel's `why` says that no candidate is proven.
    fn is_blocked(&self) -> bool {
        let has_master = self
            .servers
            .process(self.committed_master())
            .is_some_and(|process| process.is_master());
        !has_master && (0..self.nodes.len()).all(|node| self.is_unproven(node))
    }
}
