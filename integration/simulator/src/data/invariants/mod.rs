//! What must hold in every history. One file each, with its source; each has a name by which it is switched on.

mod addresses;
mod audit;
mod authorized_promotion;
mod confirmed;
mod convergence;
mod events;
mod excluded;
mod failover_leaders;
mod heals;
mod healthy;
mod never_held;
mod paused;
mod planned_loss;
mod reach;
mod reads;
mod resources;
mod unanswered;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use sentinel_core::commit::State;
use sentinel_core::operation::Condition;
use sentinel_core::operation::{Guard, Operation};
use sentinel_proto::types::HostPort;

use super::links::Sent;
use super::operations::Came;
use super::world::World;

/// Names of the invariants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// One executor for each generation of a plan.
    FailoverLeaders,
    /// At most one address for each config epoch; epochs never fall.
    Addresses,
    /// Only the chosen replica is promoted, by the executor, under an applied plan.
    Permit,
    /// The same for failovers that somebody asked for.
    PlannedLoss,
    /// ... and lose nothing of a master that can be asked.
    Revoked,
    /// Nobody is promoted who has priority 0.
    Excluded,
    /// Each switch is told once, in order, on every node.
    Events,
    /// Writes are never left paused.
    Paused,
    /// A master whose replicas receive from it is not replaced because some sentinels do not hear it.
    Healthy,
    /// Everything comes to rest after healing.
    Convergence,
    /// An ordinary crash is never held.
    NeverHeld,
    /// Clients are told the committed master, or nothing.
    Reads,
    /// A dead server is shown with a PING that has no answer.
    Unanswered,
    /// Nothing grows without end.
    Resources,
    /// What is done has its reason on record.
    Audit,
    /// Under `durability sync`, no confirmed write is lost.
    Confirmed,
    /// Under `durability sync`, a `healthy` group survives the crash of any one server.
    Heals,
}

impl Kind {
    /// All, with their names.
    pub const ALL: [(&'static str, Self); 17] = [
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
    ];

    /// By its name.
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

/// What they remember.
#[derive(Debug, Default)]
pub(crate) struct Invariants {
    pub(crate) broken: BTreeMap<Kind, String>,
    now: u64,
    failover_leaders: failover_leaders::FailoverLeaders,
    addresses: addresses::Addresses,
    events: events::Events,
    deposed: Option<planned_loss::Deposed>,
    reads: reads::Reads,
    resources: resources::Resources,
    receipts: healthy::Receipts,
    probe: heals::Probe,
    reach: BTreeMap<(usize, usize), u64>,
    /// Failovers that somebody asked for, and whose executor could talk to the old master whenever it proposed the switch.
    revocable: BTreeSet<u64>,
    /// When the last plan was opened.
    plan_opened_at: u64,
    /// What was last counted as the loss of a failover, in bytes: the receipt of an order is on its way to the log.
    counts: BTreeMap<u64, u64>,
    /// The failover epoch of a plan against a healthy master, and how it was.
    unhealthy: Option<(u64, String)>,
    /// Orders that were carried out, by number.
    pub(crate) orders: BTreeSet<u64>,
}

impl Invariants {
    pub(crate) fn fail(&mut self, kind: Kind, what: String) {
        let now = self.now;
        self.broken
            .entry(kind)
            .or_insert_with(|| format!("{} at {now}: {what}", kind.name()));
    }

    fn check(&mut self, kind: Kind, result: Result<(), String>) {
        if let Err(what) = result {
            self.fail(kind, what);
        }
    }

    pub(crate) fn at(&mut self, now: u64) {
        self.now = now;
    }

    /// An operation is sent with a permit.
    pub(crate) fn sent(
        &mut self,
        node: usize,
        what: &Operation,
        guard: &Guard,
        committed: &State,
        to: &HostPort,
    ) {
        self.check(
            Kind::Permit,
            authorized_promotion::sent(node, what, guard, committed, to),
        );
    }

    pub(crate) fn published(&mut self, node: usize, entries: Range<usize>, counts: (usize, usize)) {
        let result = self.events.published(node, entries, counts);
        self.check(Kind::Events, result);
    }
}

fn changes_state(what: &Operation) -> bool {
    let harmless = matches!(what, Operation::CutConnections { .. } | Operation::KillScript);
    !harmless && !what.is_read()
}

impl World {
    /// An operation reaches its server, and is about to be done.
    pub(crate) fn before_command(
        &mut self,
        (node, server): (usize, usize),
        what: &Operation,
        guard: &Guard,
        number: u64,
    ) {
        if !changes_state(what) {
            return;
        }
        self.note_masters();
        self.judge_addressee(server, what);

        let result = self.invariants.failover_leaders.ordered(node, guard);
        self.invariants.check(Kind::FailoverLeaders, result);
        let result = authorized_promotion::arrived(what, guard, self.log.last());
        self.invariants.check(Kind::Permit, result);
        self.invariants.orders.insert(number);
    }

    /// It was done.
    pub(crate) fn after_command(
        &mut self,
        (server, was_replica): (usize, bool),
        what: &Operation,
        sent: &Sent,
        came: &Came,
    ) {
        if let (Operation::Promote { recheck, .. }, true) = (what, came.is_master()) {
            self.judge_going_on();
            // A master does not tell its priority; and what is sent once more rests on what INFO said just before.
            if was_replica
                && matches!(recheck.condition, Condition::Promotable { is_named: false, .. })
                && !sent.again
            {
                self.judge_priority(server);
            }
        }
    }

    /// An entry was committed.
    pub(crate) fn committed(&mut self) {
        let result = self.invariants.addresses.committed(self.log.last());
        self.invariants.check(Kind::Addresses, result);
        self.note_switch();
        self.note_masters();
        self.judge_opening();
        self.judge_reasons();
        self.judge_choice();
        self.judge_confirmed();
    }

    /// What became of data since the last look.
    pub(crate) fn judge_news(&mut self) {
        if self.servers.news.is_empty() {
            return;
        }
        for news in std::mem::take(&mut self.servers.news) {
            self.say(|| format!("{news:?}"));
            self.coverage.note("data replaced by a copy");
            self.judge_replacement(news);
        }
    }

    /// Ten times a second.
    pub(crate) fn watch(&mut self) {
        self.invariants.at(self.now);
        self.watch_deposed();
        self.sample_outcomes();
        self.watch_reach();
        self.watch_receipts();
        self.watch_pauses();
        self.watch_starved();
        self.watch_holds();
        self.watch_reads();
        self.watch_resources();
        self.judge_confirmed();
        self.watch_sync();
        self.watch_convergence();
    }
}
