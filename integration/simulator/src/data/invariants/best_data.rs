//! Who is promoted has the best data in reach: no other server that could be promoted by the same node holds more, but for the
//! last second of what that one received, for replicas are never equal. It is the last second of the stream, not of the clock: of
//! two that lost the master at the same time one has a few writes more, however long ago that was, and between those priority
//! decides (docs/DATA.md, "Who is promoted"). Of two of which each has something of its own, who has more of that is the better.
//!
//! In reach is what the node could talk to for the last second: before that it cannot know what is there. A master that a plan
//! replaced is no candidate for what it alone has, nor is its replica: the plan counted that. Nor is who copied a master that nobody could know any more:
//! it had changed its replication id twice while no sentinel looked.
//!
//! Source: docs/DATA.md, "What is promised"; docs/CONFIGURATION.md on priorities (they decide between equals).

use std::collections::{BTreeMap, BTreeSet};

use sentinel_core::data::{Line, Room, Standing};
use sentinel_core::groups::GroupSoft;
use sentinel_core::instance::InstanceFacts;
use sentinel_core::replicated::PlanCause;

use super::super::history::Point;
use super::super::links::Sent;
use super::super::redis::{By, Persistence, Process, shown};
use super::super::world::World;
use super::Kind;

/// Servers that lie within this of each other are equal.
const EQUAL_MS: u64 = 1_000;
/// ... or of each other's bytes: what lies between two replicas at any moment, however little is written.
const EQUAL_BYTES: u64 = 1_024;
/// Counts of keys may differ by this and a sixteenth, whatever was written.
const EQUAL_KEYS: u64 = 8;
/// Who has been in reach for longer is known.
const KNOWN_MS: u64 = 1_000;

/// A choice rests on an INFO of at most this age: replicas of a master that is down are asked ten times a second.
const FRESH_MS: u64 = 100;
/// An order arrives within this time, unless something holds it up.
const ON_THE_WIRE_MS: u64 = 5;

/// Since when each node has been able to learn what each server holds.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    /// By node and server.
    since: BTreeMap<(usize, usize), u64>,
    /// Replication ids of which some node could learn that one went on where the other ended.
    chained: BTreeSet<(u64, u64)>,
    /// The id that each process was last seen to write.
    written: BTreeMap<u64, u64>,
    /// When the priority of a server was last raised from 0.
    pub(crate) allowed: BTreeMap<usize, u64>,
    /// When the choice of the open plan was committed.
    pub(super) chosen_at: u64,
    /// A plan, and the server that obeyed its order long after that was sent.
    promoted_late: Option<(u64, usize)>,
}

impl Reach {
    /// What it holds is something else from now on.
    pub(crate) fn forget(&mut self, server: usize) {
        self.since.retain(|(_, of), _| *of != server);
    }

    /// Whether any node could ask that process while it was a master.
    pub(super) fn saw_master(&self, run: u64) -> bool {
        self.written.contains_key(&run)
    }

    fn see(&mut self, process: &Process) {
        if process.is_master() {
            let before = self.written.insert(process.run, process.id);
            let former = process.former.map(|(id, _)| id);
            let others = before.into_iter().chain(former).filter(|id| *id != process.id);
            self.chained.extend(others.map(|other| (process.id, other)));
        }
    }

    /// Whether the sentinels could know that an id is one of these, or goes back to one.
    fn is_traceable(&self, id: u64, line: &Line) -> bool {
        let mut ids = BTreeSet::from([id]);
        loop {
            let before = ids.len();
            for (one, other) in &self.chained {
                if ids.contains(one) || ids.contains(other) {
                    ids.extend([*one, *other]);
                }
            }
            if ids.len() == before {
                return ids.iter().any(|id| line.knows(&shown(*id)));
            }
        }
    }
}

impl World {
    fn can_be_asked(&self, node: usize, server: usize) -> bool {
        let now = self.now;
        let process = self
            .answering(node, server)
            .filter(|_| self.nodes[node].runs(now));
        process.is_some_and(|p| !p.is_busy(now) && !p.is_loading(now))
    }

    /// An entry was committed just now.
    pub(super) fn note_choice(&mut self) {
        let chosen = |back: usize| {
            let group = self.log.states[self.log.len() - back].groups.get(&self.master)?;
            group.plan.as_deref()?.phase.replica()
        };
        if chosen(0) != chosen(1) {
            self.invariants.reach.chosen_at = self.now;
        }
    }

    /// Ten times a second.
    pub(crate) fn watch_reach(&mut self) {
        for node in 0..self.nodes.len() {
            for server in 0..self.servers.list.len() {
                let (key, now) = ((node, server), self.now);
                if self.can_be_asked(node, server) {
                    let reach = &mut self.invariants.reach;
                    reach.since.entry(key).or_insert(now);
                    self.servers
                        .process(server)
                        .into_iter()
                        .for_each(|p| reach.see(p));
                } else {
                    self.invariants.reach.since.remove(&key);
                }
            }
        }
    }

    /// Whether a node takes the master from which this data comes for somebody else's, and nobody could know better.
    fn is_taken_for_a_strangers(&self, node: usize, id: u64) -> bool {
        let group = self.log.last().groups.get(&self.master);
        let here = &self.nodes[node];
        let (now, wall) = (here.mono(self.now), here.wall(self.now));
        let facts = group.zip(self.soft(node));
        let room = facts.map(|(group, soft)| Room::new(group, &soft.instances, now, wall));
        let is_strange = |server: usize| {
            let process = self.servers.process(server);
            let is_source = process.is_some_and(|p| p.id == id && p.is_master());
            let address = &self.servers.list[server].address;
            let standing = room.as_ref().map(|room| &room.server(address).standing);
            is_source && standing == Some(&Standing::Foreign)
        };
        let line = group.map(|group| &group.lineage.line);
        (0..self.servers.list.len()).any(is_strange)
            && !line.is_some_and(|line| self.invariants.reach.is_traceable(id, line))
    }

    fn soft(&self, node: usize) -> Option<&GroupSoft> {
        let groups = self.nodes[node].memory.as_ref()?.groups.groups();
        groups.get(&self.master).map(Box::as_ref)
    }

    pub(super) fn facts(&self, node: usize, server: usize) -> Option<&InstanceFacts> {
        let address = &self.servers.list[server].address;
        self.soft(node)?.instances.get(address)
    }

    pub(super) fn is_known(&self, node: usize, server: usize) -> bool {
        let since = self.invariants.reach.since.get(&(node, server));
        since.is_some_and(|since| self.now - since > KNOWN_MS) && !self.is_held_up(node, server)
    }

    /// The answers of a server may be late, or have been until a moment ago.
    fn is_held_up(&self, node: usize, server: usize) -> bool {
        let now = self.nodes[node].mono(self.now);
        let is_late = |facts: &InstanceFacts| {
            facts.silent_since.is_some() || now.ms_since(facts.class_since) < KNOWN_MS
        };
        self.facts(node, server).is_some_and(is_late)
    }

    /// A server that stood still obeys an order that nobody could call back. That is judged when somebody wants to switch to it.
    pub(super) fn judge_promotion_sent_at(&mut self, node: usize, server: usize, sent: &Sent) {
        let plan = self
            .log
            .last()
            .groups
            .get(&self.master)
            .and_then(|group| group.plan.as_deref());
        match self.now - sent.at > EQUAL_MS {
            true => self.invariants.reach.promoted_late = plan.map(|plan| (plan.failover_epoch, server)),
            false => self.judge_promotion(node, server),
        }
    }

    /// A node proposes the switch of that plan.
    pub(super) fn judge_late_promotion(&mut self, node: usize, failover_epoch: u64) {
        let late = self
            .invariants
            .reach
            .promoted_late
            .take_if(|(of, _)| *of == failover_epoch);
        if let Some((_, server)) = late {
            self.judge_promotion(node, server);
        }
    }

    fn judge_promotion(&mut self, node: usize, server: usize) {
        let group = self.log.last().groups.get(&self.master);
        let plan = group.and_then(|group| group.plan.as_deref());
        if plan.is_some_and(|plan| matches!(plan.cause, PlanCause::Named { .. })) {
            // An operator's word.
            return;
        }
        let chosen_now = plan.and_then(|plan| plan.phase.replica());
        if chosen_now != Some(&self.servers.list[server].address) {
            // It stood still, and obeys an order of before: the failover went on without it.
            return;
        }
        let old = self.committed_master();
        let follows = |p: &Process| p.upstream.is_some_and(|u| u.master == server && u.by == By::Hand);
        if self.servers.process(old).is_some_and(follows) {
            // Somebody handed over to it.
            return;
        }
        let mut others = (0..self.servers.list.len()).filter(|o| *o != server && *o != old);
        let better = others.find_map(|other| Some((other, self.holds_more(node, server, other)?)));
        if let Some((other, writes)) = better {
            let is_master = self.servers.process(other).is_some_and(Process::is_master);
            let role = if is_master { "a master" } else { "a replica" };
            let what =
                format!("R{server} is promoted, and R{other}, {role}, holds {writes} writes that it lacks");
            self.invariants.fail(Kind::BestData, what);
        }
    }

    /// Whether a node could have promoted it.
    fn was_candidate(&self, node: usize, other: usize, process: &Process) -> bool {
        let (now, of) = (self.now, &self.servers.list[other]);
        // Who cannot write its file takes no writes as a master.
        let is_able =
            !process.is_busy(now) && !process.is_loading(now) && !process.is_hollow() && !process.disk_full;
        // Who has just come is not known yet.
        let is_known = now - process.started > KNOWN_MS && self.is_known(node, other);
        let mut deposed = self.invariants.destruction.deposed.iter();
        let is_it = |server: usize| {
            let is_copied = |p: &Process| p.is_master() && p.id == process.id;
            server == other || self.servers.process(server).is_some_and(is_copied)
        };
        let is_deposed = deposed.any(|d| d.is_astray && is_it(d.server))
            || process.is_master() && self.followed_unrecorded(other);
        // It did not do what it was told in this failover.
        let group = self.log.last().groups.get(&self.master);
        let plan = group.and_then(|group| group.plan.as_deref());
        let has_failed = plan.is_some_and(|plan| plan.failed.contains(&of.address));
        let is_strange = of.is_foreign()
            || self.is_taken_for_a_strangers(node, process.id)
            || self.is_copied_from_a_stranger(process.data);
        // An operator may not want the word of replicas that still receive.
        let is_heeded = self.schedule.witness || !process.is_linked();
        is_able
            && is_known
            && !is_deposed
            && !has_failed
            && !is_strange
            && of.settings.priority > 0
            && !self.was_just_allowed(other)
            && !self.hides_its_priority(node, other, process)
            && is_heeded
    }

    /// Whether its priority was 0 when it was last a replica: the INFO of a master has none.
    fn hides_its_priority(&self, node: usize, server: usize, process: &Process) -> bool {
        process.is_master()
            && self.invariants.reach.allowed.contains_key(&server)
            && self.facts(node, server).is_some_and(|facts| facts.priority == 0)
    }

    /// Whether its priority was 0 until a moment before the choice, or the order was on its way: the INFO that it rests on is older.
    fn was_just_allowed(&self, server: usize) -> bool {
        let reach = &self.invariants.reach;
        let allowed = reach.allowed.get(&server);
        allowed.is_some_and(|at| {
            (*at..*at + FRESH_MS).contains(&reach.chosen_at) || self.now - at < ON_THE_WIRE_MS
        })
    }

    /// Whether it follows a master that came back from an append-only file, and that the log does not know yet.
    fn copies_a_file(&self, process: &Process) -> bool {
        let master = self.committed_master();
        let is_new = |p: &Process| p.id == process.id && !self.is_recorded(master, p);
        let appends = self.servers.list[master].settings.persistence == Persistence::Aof;
        appends && self.servers.process(master).is_some_and(is_new)
    }

    /// How many writes a server has that the promoted one lacks; `None` = it is no better.
    fn holds_more(&self, node: usize, promoted: usize, other: usize) -> Option<u64> {
        let chosen = self.servers.process(promoted)?.data;
        let process = self.answering(node, other)?;
        if !self.was_candidate(node, other, process) || self.is_earlier_loss(process.data, chosen) {
            return None;
        }
        let history = &self.servers.history;
        let received = history.step(process.data).at;
        let held = history.as_of(process.data, received.saturating_sub(EQUAL_MS));
        let ((writes, bytes), (own, own_bytes)) =
            (history.excess(held, chosen), history.excess(chosen, process.data));
        // What somebody wrote to a replica that they made a master is kept, and an operator asked; the group goes on with its own.
        let group = self.log.last().groups.get(&self.master);
        let record = group.and_then(|group| group.lineage.servers.get(&self.servers.list[other].address));
        let was_by_hand = record.is_some_and(|record| !record.in_sync && record.was_master);
        let is_apart = (process.is_master() || was_by_hand) && (own > 0 || own_bytes > EQUAL_BYTES);
        // An append-only file hides how far it goes: keys are all that can be compared.
        let restarted = |p: &Process| !p.is_linked() && p.started > 0;
        let is_hidden = self.servers.list[promoted].settings.persistence == Persistence::Aof
            && self.servers.process(promoted).is_some_and(restarted)
            && history.keys(chosen) >= history.keys(process.data);
        // Nor could anybody see what it followed before it ended: the master was gone.
        let fewer = history.keys(process.data) <= history.keys(chosen);
        let was_unseen = fewer && (self.is_hidden_by_file(other) || self.copies_a_file(process));
        let is_hidden = is_hidden || was_unseen;
        // Of two with nothing in common only keys can be compared, and a few of those may have expired.
        let is_unrelated = own == history.excess(chosen, Point::EMPTY).0 && own > 0;
        let own = own + if is_unrelated { own / 16 + EQUAL_KEYS } else { 0 };
        // Sentinels see bytes, not writes.
        let is_longer = is_unrelated || history.excess(process.data, chosen).1 > own_bytes;
        (writes > own && is_longer && bytes > EQUAL_BYTES && !is_apart && !is_hidden).then_some(writes)
    }
}
