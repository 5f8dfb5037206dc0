//! The invariants of the failover simulation. Each is described in its own file, and has a name for `--invariants`.
//!
//! A plan is the log's record of a failover in progress. A failover is held when the sentinels delay it to protect data.

mod addresses;
mod audit;
mod authorized_promotion;
mod best_copy;
mod confirmed;
mod convergence;
mod events;
mod excluded;
mod failover_leaders;
mod heals;
mod healthy;
mod isolated;
mod never_held;
mod paused;
mod planned_loss;
mod reach;
mod reads;
mod resources;
mod unanswered;
mod winner;
mod write_fence;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use sentinel_core::commit::State;
use sentinel_core::operation::Condition;
use sentinel_core::operation::{Guard, Operation};
use sentinel_proto::types::HostPort;

use super::history::Point;
use super::links::Sent;
use super::operations::AttemptOutcome;
use super::world::World;

/// Identifies an invariant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Each generation of a plan has one failover leader.
    FailoverLeaders,
    /// At most one address for each config epoch; epochs never fall.
    Addresses,
    /// Only the chosen replica is promoted, by the failover leader, under an applied plan.
    Permit,
    /// A planned failover never records a smaller loss than it caused.
    PlannedLoss,
    /// A planned failover loses no write of a reachable master.
    Revoked,
    /// A replica with priority 0 is not promoted.
    Excluded,
    /// Every node publishes each switch once, in order.
    Events,
    /// Writes are never left paused.
    Paused,
    /// A master whose replicas receive from it is not replaced because some sentinels do not hear it.
    Healthy,
    /// The group converges after healing.
    Convergence,
    /// The failover after an ordinary crash is never delayed to protect data.
    NeverHeld,
    /// Clients are told the committed master, or nothing.
    Reads,
    /// A dead server is reported with an unanswered PING.
    Unanswered,
    /// Resource use is bounded.
    Resources,
    /// Every action has a recorded reason.
    Audit,
    /// Under `durability sync`, no confirmed write is lost.
    Confirmed,
    /// Under `durability sync`, a `healthy` group survives the crash of any one server.
    Heals,
    /// No failover discards data that Redis Sentinel would keep by waiting.
    BestCopy,
    /// An isolated master keeps its write fence.
    Fenced,
    /// The copy that a scenario names is the one that survives.
    Winner,
    /// A master that is cut off with a sentinel is paused, and no other rightful master is.
    Isolated,
}

impl Kind {
    /// All invariants, with their names.
    pub const ALL: [(&'static str, Self); 21] = [
        ("executors", Self::FailoverLeaders),
        ("addresses", Self::Addresses),
        ("permit", Self::Permit),
        ("planned-loss", Self::PlannedLoss),
        ("revoked", Self::Revoked),
        ("excluded", Self::Excluded),
        ("events", Self::Events),
        ("paused", Self::Paused),
        ("healthy", Self::Healthy),
        ("convergence", Self::Convergence),
        ("never-held", Self::NeverHeld),
        ("reads", Self::Reads),
        ("unanswered", Self::Unanswered),
        ("resources", Self::Resources),
        ("audit", Self::Audit),
        ("confirmed", Self::Confirmed),
        ("heals", Self::Heals),
        ("best-copy", Self::BestCopy),
        ("fenced", Self::Fenced),
        ("winner", Self::Winner),
        ("isolated", Self::Isolated),
    ];

    /// Looks up an invariant by name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .find(|(known, _)| *known == name)
            .map(|(_, kind)| *kind)
    }

    /// Its name.
    #[must_use]
    pub fn name(self) -> &'static str {
        Self::ALL
            .iter()
            .find(|(_, kind)| *kind == self)
            .map_or("?", |(name, _)| name)
    }
}

/// The state of all invariant checkers.
#[derive(Debug, Default)]
pub(crate) struct Invariants {
    pub(crate) broken: BTreeMap<Kind, String>,
    now: u64,
    failover_leaders: failover_leaders::FailoverLeaders,
    addresses: addresses::Addresses,
    best_copy: best_copy::BestCopy,
    events: events::Events,
    deposed: Option<planned_loss::Deposed>,
    reads: reads::Reads,
    resources: resources::Resources,
    last_io: healthy::LastIoSamples,
    test_kill: heals::TestKill,
    /// By node and server.
    reachable_since: BTreeMap<(usize, usize), u64>,
    /// Since when most sentinels have had no route to each server.
    isolated_since: BTreeMap<usize, u64>,
    /// The master that is cleanly cut off with a sentinel, and since when.
    cut_off: Option<(usize, u64)>,
    /// The last time at which the sentinels were not all running and connected, or stopped.
    sentinels_silent_at: Option<u64>,
    /// The epochs of planned failovers whose leader could reach the old master when it last proposed the switch.
    revocable: BTreeSet<u64>,
    /// The replicas that an operator has promoted since a switch was last proposed, and their data then. A proposal cannot be recalled.
    promoted_since_proposal: BTreeMap<usize, Point>,
    /// When the last plan was opened.
    plan_opened_at: u64,
    /// The latest proposed loss in bytes, by failover epoch. It may not be committed yet.
    proposed_loss: BTreeMap<u64, u64>,
    /// The failover epoch of a plan against a healthy master, and the message to report if it promotes a replica.
    unjustified_plan: Option<(u64, String)>,
    /// The numbers of the state-changing commands that reached a server.
    pub(crate) commands: BTreeSet<u64>,
}

impl Invariants {
    pub(crate) fn fail(&mut self, kind: Kind, message: String) {
        let now = self.now;
        self.broken
            .entry(kind)
            .or_insert_with(|| format!("{} at {now}: {message}", kind.name()));
    }

    fn check(&mut self, kind: Kind, result: Result<(), String>) {
        if let Err(message) = result {
            self.fail(kind, message);
        }
    }

    pub(crate) fn set_time(&mut self, now: u64) {
        self.now = now;
    }

    /// Checks an operation that is sent under a lease.
    pub(crate) fn sent(
        &mut self,
        node: usize,
        operation: &Operation,
        guard: &Guard,
        committed: &State,
        to: &HostPort,
    ) {
        self.check(
            Kind::Permit,
            authorized_promotion::sent(node, operation, guard, committed, to),
        );
    }

    pub(crate) fn published(&mut self, node: usize, entries: Range<usize>, counts: (usize, usize)) {
        let result = self.events.published(node, entries, counts);
        self.check(Kind::Events, result);
    }
}

fn changes_state(operation: &Operation) -> bool {
    let harmless = matches!(
        operation,
        Operation::CutConnections { .. }
            | Operation::KillScript
            | Operation::ConfirmMaster
            | Operation::CloseClients
            | Operation::SetWriteFence(_)
            | Operation::RemoveWriteFence
    );
    !harmless && !operation.is_read()
}

impl World {
    /// Checks an operation that has reached its server, before it is executed.
    pub(crate) fn before_command(
        &mut self,
        (node, server): (usize, usize),
        operation: &Operation,
        guard: &Guard,
        number: u64,
    ) {
        self.check_fence_is_kept(server, operation);
        if !changes_state(operation) {
            return;
        }
        self.note_masters();
        self.check_recipient(server, operation);

        let result = self.invariants.failover_leaders.check_sender(node, guard);
        self.invariants.check(Kind::FailoverLeaders, result);
        let result = authorized_promotion::arrived(operation, guard, self.log.last());
        self.invariants.check(Kind::Permit, result);
        self.invariants.commands.insert(number);
    }

    /// Checks an operation after it was executed.
    pub(crate) fn after_command(
        &mut self,
        (server, was_replica): (usize, bool),
        operation: &Operation,
        sent: &Sent,
        attempt: &AttemptOutcome,
    ) {
        if let (Operation::Promote { recheck, .. }, true) = (operation, attempt.is_master()) {
            self.check_promotion_justified();
            // A master does not report its priority, and a resent command relies on the INFO of the first attempt.
            if was_replica
                && matches!(recheck.condition, Condition::Promotable { is_named: false, .. })
                && !sent.is_retry
            {
                self.check_priority(server);
            }
        }
    }

    /// Runs the checks that follow each commit.
    pub(crate) fn committed(&mut self) {
        let result = self.invariants.addresses.committed(self.log.last());
        self.invariants.check(Kind::Addresses, result);
        self.note_switch();
        self.note_masters();
        self.note_plan_opened();
        self.check_reasons();
        self.check_choice();
        self.check_best_copy();
        self.check_confirmed();
    }

    /// Checks the full syncs that have replaced data since the last call.
    pub(crate) fn check_full_syncs(&mut self) {
        if self.servers.full_syncs.is_empty() {
            return;
        }
        for full_sync in std::mem::take(&mut self.servers.full_syncs) {
            self.trace_line(|| format!("{full_sync:?}"));
            self.coverage.note("data replaced by a copy");
            self.check_replacement(full_sync);
        }
    }

    /// Runs the periodic checks, ten times a second.
    pub(crate) fn run_periodic_checks(&mut self) {
        self.invariants.set_time(self.now);
        self.expire_deposed();
        self.sample_outcomes();
        self.sample_reachability();
        self.sample_isolation();
        self.sample_last_io();
        self.sample_copies();
        self.check_pauses();
        self.check_isolated_master();
        self.check_winner();
        self.check_starved();
        self.check_never_delayed();
        self.check_reads();
        self.check_resources();
        self.check_confirmed();
        self.tick_sync();
        self.check_convergence();
    }
}
