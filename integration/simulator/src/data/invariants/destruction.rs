//! A write that a server of the group holds is never discarded by an order of ours, unless it is contained in what replaces it,
//! or a committed plan counted it: what the deposed master had, and what its replicas had of that.
//!
//! What another server of the group has in memory is not lost with one copy of it: whoever loses the last one does.
//!
//! Not counted: a wipe that nobody ordered (the master that a server follows came back as another process, or was made a replica
//! of somebody by hand), orders of an operator, and copies of what others wrote to servers of theirs: those are nobody's of the group.
//! Nobody else's server is ever overwritten. What expires is no write.
//!
//! Source: docs/DATA.md, "What is promised".

use std::collections::BTreeMap;

use sentinel_core::replicated::PlanCause;

use super::super::history::Point;
use super::super::redis::{By, Persistence, Process, Server};
use super::super::replication::Replaced;
use super::super::world::World;
use super::{Kind, Order};

/// What came this short before an order nobody could see.
const UNSEEN_MS: u64 = 10;

/// A sentinel connects again within this time.
const REDIALLED_MS: u64 = 100;
/// A server is asked this often what it is.
pub(super) const ROLE_EVERY_MS: u64 = 1_000;
/// An append-only file is synced this often.
const UNSYNCED_MS: u64 = 1_000;

/// A master that a committed plan replaced.
#[derive(Debug, Clone)]
pub(crate) struct Deposed {
    pub(crate) server: usize,
    pub(crate) epoch: u64,
    /// What it had at that time, or when it was made a replica.
    pub(crate) data: Point,
    /// What its processes before had when they ended: its replicas may have received that.
    pub(crate) died_with: Vec<Point>,
    /// Its process then; 0 = there was none.
    pub(crate) run: u64,
    /// What the new master had then.
    pub(crate) successor: Point,
    /// It has not followed the new master yet.
    pub(crate) is_astray: bool,
    /// Somebody asked for the failover, and its executor could talk to it all the time: nothing was to be lost.
    pub(crate) was_to_be_revoked: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Destruction {
    pub(crate) deposed: Vec<Deposed>,
    /// What others wrote to servers of theirs that have left the addresses of the group, or copied something since.
    of_strangers: Vec<Point>,
    /// What servers had when an operator said that it does not matter, and the processes that did: clients may go on writing
    /// to them until they follow.
    given_up: Vec<(usize, u64, Point)>,
    /// What servers with an append-only file ended with while no sentinel acted: nobody saw whom they followed, and the file does not
    /// tell.
    unseen: Vec<Point>,
    /// When somebody made a process a master by hand.
    turned_at: BTreeMap<u64, u64>,
    /// Processes that somebody made masters by hand while no sentinel ran.
    turned_unseen: Vec<u64>,
    /// ... and that have lost every trace of whom they had followed by the time of an order.
    untraceable: Vec<u64>,
    /// ... or in the moment after they started with nothing.
    turned_at_start: Vec<u64>,
    /// Servers, and processes of them that ended while the log still had them as replaced masters.
    ended_unrecorded: Vec<(usize, u64)>,
    /// Strangers that copied something: what they have from then on is not theirs alone.
    copied: Vec<usize>,
    /// Replicas that a master wiped which came back, and what they had: their own replicas lose that next.
    wiped: Vec<(usize, Point)>,
}

impl World {
    /// A switch was committed just now.
    pub(crate) fn note_switch(&mut self) {
        let len = self.log.len();
        let (before, after) = (&self.log.states[len - 1], &self.log.states[len]);
        let (Some(before), Some(after)) = (before.groups.get(&self.master), after.groups.get(&self.master))
        else {
            return;
        };
        if before.address == after.address {
            return;
        }
        let Some(server) = self.servers.number_of(&before.address) else {
            return;
        };
        let epoch = after.config_epoch;
        let is_given_up = before
            .plan
            .as_deref()
            .is_some_and(|plan| plan.cause == PlanCause::Named { accept_loss: true });
        let heir = self.servers.number_of(&after.address);
        if let Some(heir) = heir.filter(|_| is_given_up) {
            self.others_given_up(heir);
        }
        let ours = self.of_the_group(server);
        // Also what died with it: its replicas may have had that.
        let data = ours.process.as_ref().map_or(ours.last, |p| p.data);
        let successor = heir.map_or(Point::EMPTY, |heir| self.data_of(heir));
        // One that came back before the entry was committed is not the one that the plan is about.
        let judged = ours.process.as_ref().filter(|p| self.is_recorded(server, p));
        let run = judged.map_or(0, |p| p.run);
        let deposed = Deposed {
            run,
            successor,
            server,
            epoch,
            data,
            died_with: ours.ends.clone(),
            is_astray: true,
            was_to_be_revoked: self.invariants.revocable.contains(&epoch) && !is_given_up,
        };
        self.coverage.note("switched");
        self.invariants.destruction.deposed.push(deposed);
    }

    /// The server of the group at an address: not somebody else's in its place, unless that copied the group's data.
    fn of_the_group(&self, server: usize) -> &Server {
        let of = &self.servers.list[server];
        let has_copied = self.invariants.destruction.copied.contains(&server);
        of.replaced.as_deref().filter(|_| !has_copied).unwrap_or(of)
    }

    /// What a server has, or would have if it were started.
    pub(crate) fn data_of(&self, server: usize) -> Point {
        let ours = self.of_the_group(server);
        match &ours.process {
            Some(process) => process.data,
            None => ours.loaded(0).data,
        }
    }

    /// Somebody else's server that shows what one of the group's shows that came back empty and was written to: the same
    /// files, started just now, nothing loaded. Nobody can tell them apart.
    fn is_like_reborn(&self, server: usize) -> bool {
        let of = &self.servers.list[server];
        // Where all copied a stranger, the log remembers that one.
        let group = self.log.last().groups.get(&self.master);
        let record = group.and_then(|group| group.lineage.servers.get(&of.address));
        let file = of.settings.file_name();
        let is_recorded = record.is_some_and(|record| record.config_file == file);
        let ours = of.replaced.as_deref();
        let loaded_nothing = of.process.as_ref().is_some_and(|p| p.keys_loaded == 0);
        of.settings.persistence != Persistence::Aof
            && loaded_nothing
            && ours.is_some_and(|ours| is_recorded || ours.settings.file == of.settings.file)
    }

    /// What somebody else's server has, and had when its processes ended, as long as that is nobody's but theirs.
    fn data_of_stranger(&self, server: usize) -> impl Iterator<Item = Point> + '_ {
        let of = &self.servers.list[server];
        let is_theirs = of.is_foreign() && !self.invariants.destruction.copied.contains(&server);
        let now = of.process.as_ref().map(|p| p.data);
        let all = of.ends.iter().copied().chain(now);
        all.filter(move |_| is_theirs)
    }

    /// Somebody else's server leaves with what it has.
    pub(crate) fn stranger_goes(&mut self, server: usize) {
        let data: Vec<_> = self.data_of_stranger(server).collect();
        self.invariants.destruction.of_strangers.extend(data);
        // It was taken for the group's server: with its record the log forgot that the one which comes back had been a master.
        let is_adopted = self.invariants.destruction.copied.contains(&server);
        let ours = self.servers.list[server].replaced.as_deref();
        let hidden = ours
            .filter(|ours| is_adopted && ours.was_master && ours.settings.persistence == Persistence::Aof);
        self.invariants
            .destruction
            .unseen
            .extend(hidden.map(|ours| ours.last));
        self.invariants
            .destruction
            .copied
            .retain(|copied| *copied != server);
    }

    /// Nothing but what others wrote to servers of theirs, which a server of the group copied.
    pub(super) fn is_copied_from_a_stranger(&self, data: Point) -> bool {
        let present = (0..self.servers.list.len()).flat_map(|server| self.data_of_stranger(server));
        let gone = self.invariants.destruction.of_strangers.iter().copied();
        present
            .chain(gone)
            .any(|theirs| self.has_all_writes(theirs, data))
    }

    /// A process ends.
    pub(crate) fn note_end(&mut self, server: usize) {
        let last = self.servers.list[server].last;
        let deposed = self.invariants.destruction.deposed.iter_mut();
        // What it went on to write until then was lost by the failover that replaced it.
        for deposed in deposed.filter(|d| d.server == server && d.is_astray) {
            deposed.died_with.push(last);
        }
        let of = &self.servers.list[server];
        let group = self.log.last().groups.get(&self.master);
        let record = group.and_then(|group| group.lineage.servers.get(&of.address));
        if record.is_some_and(|record| record.was_master && !record.in_sync) {
            self.invariants
                .destruction
                .ended_unrecorded
                .push((server, of.last_run));
        }
        // Nor is anything recorded of a group whose master is down.
        let master = self.committed_master();
        let nobody = self.log.leader.is_none() || self.servers.process(master).is_none();
        // A master made by hand shows an id that nobody has recorded.
        let is_hidden = of.settings.persistence == Persistence::Aof || of.was_master;
        let was_seen = !of.was_master
            || self.invariants.reach.saw_master(of.last_run) && !self.was_master_between_probes(server);
        if (nobody || !was_seen) && is_hidden && server != master {
            self.invariants.destruction.unseen.push(of.last);
        }
    }

    /// Whether a process that has just ended was a master by hand for less than the time between two ROLEs, and the raft_leader missed it.
    fn was_master_between_probes(&self, server: usize) -> bool {
        let turned_at = self
            .invariants
            .destruction
            .turned_at
            .get(&self.servers.list[server].last_run);
        let shown = self
            .log
            .leader
            .and_then(|node| self.facts(node, server)?.shown.as_ref());
        turned_at.is_some_and(|at| self.now - at < ROLE_EVERY_MS)
            && shown.is_some_and(|shown| shown.follows.is_some())
    }

    /// An operator says that what a server has is the truth.
    pub(crate) fn others_given_up(&mut self, truth: usize) {
        let others = (0..self.servers.list.len()).filter(|server| *server != truth);
        let run = |server: usize| self.servers.process(server).map_or(0, |p| p.run);
        let given_up: Vec<_> = others
            .map(|server| (server, run(server), self.data_of(server)))
            .collect();
        self.invariants.destruction.given_up.extend(given_up);
    }

    /// An operator makes a server a replica: what it has of its own does not matter to them.
    pub(crate) fn given_up_by_hand(&mut self, server: usize) {
        let run = self.servers.process(server).map_or(0, |p| p.run);
        let given_up = (server, run, self.data_of(server));
        self.invariants.destruction.given_up.push(given_up);
    }

    /// What expires is no write.
    fn has_all_writes(&self, whole: Point, part: Point) -> bool {
        self.servers.history.excess(part, whole).0 == 0
    }

    /// Who follows the committed master again is a deposed one no longer. A stranger that does so without a copy had nothing that the
    /// master lacks: an operator named its replica, and both are the group's from then on.
    pub(crate) fn reattached(&mut self) {
        let master = self.committed_master();
        for server in 0..self.servers.list.len() {
            let follows = |p: &Process| p.is_linked() && p.upstream.is_some_and(|u| u.master == master);
            let is_strange = self.servers.list[server].is_foreign()
                && !self.invariants.destruction.copied.contains(&server);
            if is_strange && self.servers.process(server).is_some_and(follows) {
                self.stranger_goes(server);
                self.invariants.destruction.copied.push(server);
            }
        }
        for deposed in &mut self.invariants.destruction.deposed {
            let follows = self.servers.list[deposed.server]
                .process
                .as_ref()
                .is_some_and(|p| p.is_linked() && p.upstream.is_some_and(|u| u.master == master));
            if follows {
                deposed.is_astray = false;
            }
        }
    }

    pub(crate) fn judge_replacement(&mut self, news: Replaced) {
        // A stranger that copied something has nothing else.
        let is_strange = self.servers.list[news.server].is_foreign()
            && !self.invariants.destruction.copied.contains(&news.server);
        if is_strange {
            self.stranger_goes(news.server);
            self.invariants.destruction.of_strangers.push(news.old);
            self.invariants.destruction.copied.push(news.server);
        }
        self.invariants.reach.forget(news.server);
        // An operator had the group's server copy it: it is the group's from then on.
        if news.by == By::Hand && !news.other_process && self.servers.list[news.master].is_foreign() {
            self.stranger_goes(news.master);
            self.invariants.destruction.copied.push(news.master);
        }
        // What a deposed master had until now its replicas may have, too.
        for deposed in &mut self.invariants.destruction.deposed {
            if deposed.server == news.server && deposed.is_astray {
                deposed.died_with.push(news.old);
            }
        }
        if self.followed_unrecorded(news.server) && !is_strange {
            self.invariants.destruction.unseen.push(news.old);
        }
        let wiped = &mut self.invariants.destruction.wiped;
        wiped.retain(|(server, _)| *server != news.server);
        wiped.extend(news.other_process.then_some((news.server, news.old)));
        self.judge_discarded(news, is_strange);
        self.invariants.unawaited.forget(news.server);
        // Whatever a deposed master had of its own is gone now, by an order or by a master that came back. What it loses next is
        // what it copied, and no plan that replaced it counted that.
        for deposed in &mut self.invariants.destruction.deposed {
            deposed.is_astray &= deposed.server != news.server;
        }
    }

    /// The order, and what could be known of the data: between the last look at a server and the order there are some milliseconds.
    fn seen_before(&self, by: By, old: Point) -> (Option<Order>, Point) {
        let order = match by {
            By::Order(number) => self.invariants.orders.get(&number).cloned(),
            By::File | By::Hand => None,
        };
        let ordered_at = order.as_ref().map_or(self.now, |order| order.at);
        let seen = self
            .servers
            .history
            .as_of(old, ordered_at.saturating_sub(UNSEEN_MS));
        (order, seen)
    }

    fn judge_discarded(&mut self, news: Replaced, is_strange: bool) {
        let Replaced {
            server,
            master,
            old,
            new,
            by,
            other_process,
        } = news;
        self.coverage.note("data replaced by a copy");
        let (order, seen) = self.seen_before(by, old);
        let (_, bytes) = self.servers.history.excess(old, new);
        let (writes, _) = self.servers.history.excess(seen, new);
        if writes == 0 {
            return;
        }
        if !matches!(by, By::Order(_)) {
            return self.coverage.note("writes discarded by a file or by hand");
        }
        if other_process || self.is_wiped_in_turn(master, old) {
            return self.coverage.note("writes discarded by a master that came back");
        }
        let text = order.map_or(String::new(), |o| {
            format!("{:?} of n{} under {:?}", o.what, o.node, o.guard.plan)
        });
        if self.is_like_reborn(server) {
            return self
                .coverage
                .note("a stranger taken for a cache that came back empty");
        }
        if self.was_given_up(server, old) {
            return self.coverage.note("writes that an operator gave up discarded");
        }
        if is_strange && self.servers.history.keys(old) == 0 {
            return self.coverage.note("a stranger without keys overwritten");
        }
        if is_strange {
            let what =
                format!("R{server} is somebody else's, and loses {writes} writes for R{master}: {text}");
            return self.invariants.fail(Kind::Foreign, what);
        }
        let goes_by_hand = |p: &Process| p.upstream.is_some_and(|u| u.by == By::Hand);
        if self.servers.process(master).is_some_and(goes_by_hand) {
            return self
                .coverage
                .note("writes discarded by a master that was moved by hand");
        }
        if !self.was_not_awaited(server, old) && self.is_of_deposed(server, old, bytes) {
            return;
        }
        if self.was_told_to_be_master(server) {
            return self
                .coverage
                .note("writes of a replica that was told to be the master discarded");
        }
        if let Some(why) = self.what_hid_it(server, master, old) {
            return self.coverage.note(why);
        }
        if self.has_another_copy(server, old) {
            return self.coverage.note("one of several copies discarded");
        }
        let role = if self.servers.list[master].is_foreign() {
            "somebody else's server "
        } else {
            ""
        };
        let keys = self.servers.history.keys(new);
        let what = format!("R{server} loses {writes} writes for {role}R{master} (with {keys} keys): {text}");
        self.invariants.fail(Kind::Destruction, what);
    }

    /// Whether it follows a replica that had all of this, and that a master wiped which came back.
    fn is_wiped_in_turn(&self, followed: usize, data: Point) -> bool {
        let mut wiped = self.invariants.destruction.wiped.iter();
        self.servers.process(followed).is_some_and(|p| !p.is_master())
            && wiped.any(|(server, had)| *server == followed && self.has_all_writes(*had, data))
    }

    fn was_given_up(&self, server: usize, data: Point) -> bool {
        let run = self.servers.process(server).map(|p| p.run);
        let mut given_up = self.invariants.destruction.given_up.iter();
        given_up.any(|(of, by, what)| *of == server && Some(*by) == run || self.has_all_writes(*what, data))
    }

    /// Whether all that `data` has beyond `chosen` is what an earlier failover lost.
    pub(super) fn is_earlier_loss(&self, data: Point, chosen: Point) -> bool {
        let mut deposed = self.invariants.destruction.deposed.iter();
        deposed.any(|d| {
            self.has_all_writes(d.data, data)
                && self.has_all_writes(chosen, d.successor)
                && !self.has_all_writes(data, chosen)
        })
    }

    /// Whether another server of the group runs that has all of it.
    fn has_another_copy(&self, server: usize, data: Point) -> bool {
        let has_it = |other: usize| {
            let runs = other != server && self.servers.process(other).is_some();
            let has_copied = self.invariants.destruction.copied.contains(&other);
            let is_ours = !self.servers.list[other].is_foreign() || has_copied;
            runs && is_ours && self.has_all_writes(self.data_of(other), data)
        };
        (0..self.servers.list.len()).any(has_it)
    }

    /// Whether a failover replaced who wrote these: what it lost was to be counted.
    fn is_of_deposed(&mut self, server: usize, old: Point, bytes: u64) -> bool {
        let run = self.servers.process(server).map(|p| p.run);
        let deposed = self.invariants.destruction.deposed.clone();
        let itself = deposed.iter().rposition(|d| d.server == server && d.is_astray);
        if let Some(at) = itself {
            self.coverage.note("writes of a deposed master discarded");
            self.invariants.destruction.deposed[at].data = old;
            // What the new master had, and lost itself later, is not what this plan lost.
            let (_, since) = self.servers.history.excess(old, deposed[at].successor);
            // It followed its successor, for too short a time to be seen: a later failover lost that.
            let later = deposed.iter().skip(at + 1);
            let is_of_later = later
                .into_iter()
                .flat_map(|d| {
                    [d.data, self.data_of(d.server)]
                        .into_iter()
                        .chain(d.died_with.clone())
                })
                .any(|had| self.has_all_writes(had, old));
            if is_of_later {
                self.coverage.note("writes of the next master discarded");
            } else if run.is_some_and(|run| run > deposed[at].run) {
                self.coverage
                    .note("writes of a later process of a deposed master discarded");
            } else {
                self.judge_count(&deposed[at], bytes.min(since));
            }
            return true;
        }
        let of_deposed = deposed.iter().any(|d| {
            let now = self.data_of(d.server);
            self.has_all_writes(d.data, old)
                || d.died_with.iter().any(|end| self.has_all_writes(*end, old))
                || d.is_astray && self.has_all_writes(now, old)
        });
        if of_deposed {
            self.coverage
                .note("writes of a deposed master's replica discarded");
        }
        of_deposed
    }

    /// A failover gave it the order and went on without its answer: whether it obeyed late, or somebody made it a master by hand,
    /// nobody can tell. What it took is the loss of that failover.
    fn was_told_to_be_master(&self, server: usize) -> bool {
        let address = &self.servers.list[server].address;
        let group = self.log.last().groups.get(&self.master);
        let closed = group
            .into_iter()
            .flat_map(|group| &group.history)
            .map(|closed| &closed.plan);
        let mut plans = closed.chain(group.and_then(|group| group.plan.as_deref()));
        plans.any(|plan| plan.may_have_ordered(address))
    }

    /// Somebody makes it a master.
    pub(crate) fn note_made_master(&mut self, server: usize) {
        let run = self.servers.process(server).map(|process| process.run);
        self.invariants
            .destruction
            .turned_at
            .extend(run.map(|run| (run, self.now)));
        if self.log.leader.is_none() {
            self.invariants.destruction.turned_unseen.extend(run);
        }
        let is_new = |p: &Process| p.keys_loaded == 0 && self.now - p.started < REDIALLED_MS;
        if self.servers.process(server).is_some_and(is_new) {
            self.invariants.destruction.turned_at_start.extend(run);
        }
    }

    /// It was told to follow: what it shows of its past is known from here on. Who stood alone for longer than its backlog lives has
    /// another id, which goes back to nothing: so does a master that a failover replaced, and that nobody followed any more.
    pub(super) fn note_traces(&mut self, server: usize) {
        let process = self.servers.process(server);
        let is_bare = process.filter(|process| process.former.is_none());
        let run = is_bare.map(|process| process.run);
        let unseen = &self.invariants.destruction.turned_unseen;
        let lost = run.filter(|run| unseen.contains(run));
        self.invariants.destruction.untraceable.extend(lost);
    }

    /// Whether a server came back from an append-only file with what it had when it ended beside no master.
    pub(super) fn is_hidden_by_file(&self, server: usize) -> bool {
        let has_it = |process: &Process| {
            let mut unseen = self.invariants.destruction.unseen.iter();
            unseen.any(|end| self.has_all_writes(*end, process.data))
        };
        let is_aof = self.servers.list[server].settings.persistence == Persistence::Aof;
        is_aof && self.servers.process(server).is_some_and(has_it)
    }

    /// Whether a master lacks nothing of some data but the last second before one of its ends, which it had not synced.
    fn is_last_second_of(&self, end: Point, data: Point, master: usize) -> bool {
        let history = &self.servers.history;
        let synced = history.as_of(data, history.step(end).at.saturating_sub(UNSYNCED_MS));
        self.has_all_writes(end, data) && self.has_all_writes(self.data_of(master), synced)
    }

    /// Whether a master that a failover replaced is back as a master, from an append-only file or empty, and the log never learnt that it had
    /// followed in between. It is that old master for all that anybody can see.
    pub(super) fn followed_unrecorded(&self, server: usize) -> bool {
        let of = &self.servers.list[server];
        let mut deposed = self.invariants.destruction.deposed.iter();
        let is_reborn = of.process.as_ref().is_some_and(|p| p.keys_loaded == 0);
        (of.settings.persistence == Persistence::Aof || is_reborn)
            && !of.was_master
            && self
                .invariants
                .destruction
                .ended_unrecorded
                .contains(&(server, of.last_run))
            && deposed.any(|d| d.server == server)
    }

    /// Whether it loaded nothing, and was made a master before any sentinel could ask it.
    fn was_turned_at_its_start(&self, server: usize) -> bool {
        let turned = &self.invariants.destruction.turned_at_start;
        self.servers
            .process(server)
            .is_some_and(|p| turned.contains(&p.run))
    }

    /// Why no sentinel could know of these writes.
    fn what_hid_it(&self, server: usize, master: usize, old: Point) -> Option<&'static str> {
        let unseen = &self.invariants.destruction.unseen;
        if unseen.iter().any(|end| self.has_all_writes(*end, old)) {
            return Some("writes of a master by hand that nobody saw discarded");
        }
        let run = self.servers.process(server).map(|process| process.run);
        if run.is_some_and(|run| self.invariants.destruction.untraceable.contains(&run)) {
            return Some("writes of a master by hand without a past discarded");
        }
        let of = &self.servers.list[server];
        let mut ends = self.servers.list[master].ends.iter();
        if of.settings.persistence == Persistence::Aof && ends.any(|end| self.has_all_writes(*end, old)) {
            return Some("writes that the master had lost itself, hidden by a file");
        }
        let appends = self.servers.list[master].settings.persistence == Persistence::Aof;
        let mut ends = self.servers.list[master].ends.iter();
        if appends && of.settings.priority == 0 && ends.any(|end| self.is_last_second_of(*end, old, master)) {
            return Some("the last second that an append-only file lacks discarded");
        }
        if self.followed_unrecorded(server) {
            return Some("writes of a later process of a deposed master discarded");
        }
        if self.was_turned_at_its_start(server) {
            return Some("a master by hand taken for a cache that came back empty");
        }
        self.is_copied_from_a_stranger(old)
            .then_some("a copy of a stranger's data discarded")
    }
}
