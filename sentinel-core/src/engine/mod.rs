//! Everything that this node knows of the watched groups, and does about them: one owner, one copy of the facts.
//!
//! ```text
//! monitors, peers, log, answers --GroupsInput--> GroupsCore --GroupsEffect--> peers, log, Redis, clients
//!                                                  |
//!                                for each group that the input names, or that is due:
//!                                  judge    crate::quorum     opinion, ODOWN, what is to be in the log
//!                                  execute  crate::failover   open plan, repairs
//! ```
//!
//! * A step looks at the groups that its input names and at those that are due; what repeats itself is stored, and its group is
//!   looked at when its turn comes. So an event costs the same with one group and with a thousand.
//! * In TILT nothing is judged anew and nothing is executed.
//! * Each group has two proposals on their way at most: what is recorded never holds up a failover.
//!
//! References: sentinel.c `sentinelHandleRedisInstance`, which walks all instances ten times a second.

mod adopt;
mod refresh;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::peer::Opinion;
use sentinel_proto::types::{HostPort, MasterName, NodeId, WallTime};

use crate::groups::GroupsCore;
use crate::groups::agenda::Agenda;
use crate::groups::attention::Attended;
use crate::groups::away::Away;
use crate::groups::digests::Refresh;
use crate::groups::gathered::Gathered;
use crate::groups::proposing::{Proposer, Proposing};
use crate::groups::tilt::Tilt;
use crate::groups::{GroupSoft, GroupsEffect, GroupsInput, Times};
use crate::instance::{InstanceFacts, Progress};
use crate::monitor::{CROWD, Conditions, Periods};
use crate::quorum::next_to_forget;
use crate::replicated::State;
use crate::settle::Presence;
use crate::time::MonoTime;

/// With fewer masters a start takes a few seconds anyway.
const MANY: usize = 400;

impl GroupsCore {
    /// Starts with the recovered state.
    #[must_use]
    pub fn new(me: NodeId, state: Arc<State>, now: MonoTime) -> Self {
        let mut core = Self {
            me,
            started: now,
            state: Arc::new(State::default()),
            groups: BTreeMap::new(),
            raft_leader: None,
            has_majority: false,
            connected: BTreeSet::new(),
            infrastructure: crate::infrastructure::Infrastructure::default(),
            presence: Presence::default(),
            proposed_epoch: 0,
            attended: Attended::default(),
            tilt: Tilt::default(),
            times: Times::default(),
            armed: BTreeSet::new(),
            next_operation: 1,
            awaited: BTreeMap::new(),
            refresh: Refresh::default(),
            gathered: Gathered::default(),
            agenda: Agenda::default(),
            away: Away::default(),
        };
        for name in core.adopt(state, now) {
            core.agenda.looked_at(&name, Some(now), now);
        }
        core
    }

    /// Soft state by group.
    #[must_use]
    pub fn groups(&self) -> &BTreeMap<MasterName, Box<GroupSoft>> {
        &self.groups
    }

    /// How this node is, for its monitors. `is_overloaded`: see [`crate::overload`].
    #[must_use]
    pub fn conditions(&self, periods: Periods, is_overloaded: bool) -> Conditions {
        let (all, settled) = (self.state.groups.len(), self.state.membership.settled.len());
        // Of hundreds of masters more than a tenth wait to be settled: the group needs the CPU to get there.
        let is_starting = all > MANY && all.saturating_sub(settled) > all / 10;
        Conditions {
            periods,
            in_tilt: self.in_tilt(),
            is_sparing: is_overloaded || is_starting,
            is_crowded: all > CROWD,
            many_are_away: self.away.are_many(),
        }
    }

    /// Takes one input at `now`; `wall` goes into proposals.
    pub fn step(
        &mut self,
        now: MonoTime,
        wall: WallTime,
        input: GroupsInput,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let mut changed = Vec::new();
        let moved = self.watch_tilt(now, effects);
        let touched = self.take((now, wall), input, effects);
        self.attended.many_are_away = self.away.are_many();
        match if moved { Touched::All } else { touched } {
            Touched::None => {}
            Touched::One(name) => self.look(&name, now, wall, &mut changed, effects),
            Touched::Some(names) => {
                for name in names {
                    self.look(&name, now, wall, &mut changed, effects);
                }
            }
            Touched::All => {
                for name in self.groups.keys().cloned().collect::<Vec<_>>() {
                    self.look(&name, now, wall, &mut changed, effects);
                }
            }
        }
        while let Some(name) = self.attended.next() {
            self.look(&name, now, wall, &mut changed, effects);
        }
        if now >= self.refresh.due {
            self.away.count(&self.groups);
            self.refresh(now, &mut changed, effects);
            self.gathered.send(effects);
        }
        if !changed.is_empty() {
            effects.push(GroupsEffect::Broadcast(changed));
        }
        self.tilt.expect(self.poll_timeout(now));
    }

    /// When to be called with [`GroupsInput::Timer`] next.
    #[must_use]
    pub fn poll_timeout(&self, now: MonoTime) -> MonoTime {
        let next = self.agenda.next().into_iter().chain(self.tilt.until()).min();
        next.map_or(self.refresh.due, |t| t.min(self.refresh.due))
            .max(now)
    }

    fn take(
        &mut self,
        (now, wall): (MonoTime, WallTime),
        input: GroupsInput,
        effects: &mut Vec<GroupsEffect>,
    ) -> Touched {
        match input {
            GroupsInput::Identity(me) => {
                self.identify(me);
                Touched::None
            }
            GroupsInput::State(state) => self.take_state(state, (now, wall), effects),
            GroupsInput::Raft {
                raft_leader,
                has_majority,
            } => self.take_role(raft_leader, has_majority),
            GroupsInput::Peers(connected) => self.take_peers(connected, now),
            GroupsInput::Infrastructure(measured) => self.take_infrastructure(measured),
            GroupsInput::Opinions(from, said) => Touched::Some(self.take_opinions(now, from, said, effects)),
            GroupsInput::Digest(from, digest) => {
                self.take_digest(from, &digest, now, effects);
                Touched::None
            }
            GroupsInput::Hello(name, hello) => {
                self.heard(&name, &hello, effects);
                Touched::None
            }
            GroupsInput::Instance(name, facts) => self.take_instance(name, facts, (now, wall)),
            GroupsInput::WentOn(name, address, progress) => self
                .take_progress(name, &address, progress, (now, wall))
                .map_or(Touched::None, Touched::One),
            GroupsInput::InstanceGone(name, address) => {
                self.tell(name, |soft| soft.forget_instance(&address))
            }
            GroupsInput::Listed(name, by, listing) => {
                self.tell(name, |soft| soft.listed = Some((by, listing)))
            }
            GroupsInput::Proposed(name, proposer, answer) => {
                self.answered(&name, proposer, answer, now);
                Touched::One(name)
            }
            GroupsInput::Operated {
                operation,
                instance,
                guard,
                result,
            } => {
                self.take_result(operation, &instance, &guard, &result, (now, wall), effects);
                Touched::One(guard.master)
            }
            GroupsInput::Ask { number, wish } => self
                .question(number, wish, effects)
                .map_or(Touched::None, Touched::One),
            GroupsInput::Surveyed(name, on, found) => self.tell(name, |soft| soft.surveyed = (on, found)),
            GroupsInput::Arm(crashes) => {
                self.armed = crashes;
                Touched::All
            }
            GroupsInput::Times(times) => {
                self.times = times;
                Touched::None
            }
            GroupsInput::Timer => Touched::Some(self.agenda.due(now)),
        }
    }

    fn take_peers(&mut self, connected: BTreeSet<NodeId>, now: MonoTime) -> Touched {
        self.connected = connected;
        self.presence.update(self.me, &self.state, &self.connected, now);
        Touched::All
    }

    fn take_infrastructure(&mut self, measured: crate::infrastructure::Infrastructure) -> Touched {
        let before = std::mem::replace(&mut self.infrastructure, measured);
        match before.stalled == self.infrastructure.stalled {
            true => Touched::None,
            false => Touched::All,
        }
    }

    fn take_instance(
        &mut self,
        name: MasterName,
        facts: Arc<InstanceFacts>,
        (now, wall): (MonoTime, WallTime),
    ) -> Touched {
        let Some(soft) = self.groups.get_mut(&name) else {
            return Touched::None;
        };
        let is_master = || {
            self.state
                .groups
                .get(&name)
                .is_some_and(|g| g.address == facts.address)
        };
        if soft.chronicle.awaits_write(now) && is_master() {
            soft.chronicle.look_for_write(&facts, wall);
        }
        self.away.note(soft.instances.get(&facts.address), &facts);
        match soft.take_facts(facts) {
            true => Touched::One(name),
            // Nothing new of a group for which nothing is done: its turn comes.
            false => Touched::None,
        }
    }

    /// Returns the name of the group if the progress is a reason to look at it.
    fn take_progress(
        &mut self,
        name: MasterName,
        address: &HostPort,
        progress: Progress,
        (now, wall): (MonoTime, WallTime),
    ) -> Option<MasterName> {
        let soft = self.groups.get_mut(&name)?;
        let facts = soft.instances.get_mut(address)?;
        facts.go_on(progress);
        let is_master = || {
            self.state
                .groups
                .get(&name)
                .is_some_and(|g| g.address == *address)
        };
        if soft.chronicle.awaits_write(now) && is_master() {
            soft.chronicle.look_for_write(facts, wall);
        }
        (!soft.rests()).then_some(name)
    }

    fn take_state(
        &mut self,
        state: Arc<State>,
        (now, wall): (MonoTime, WallTime),
        effects: &mut Vec<GroupsEffect>,
    ) -> Touched {
        let touched = self.adopt(state, now);
        for name in &touched {
            if let Some((soft, group)) = self.groups.get_mut(name).zip(self.state.groups.get(name)) {
                soft.chronicle
                    .follow(group, soft.instances.get(&group.address), (now, wall));
            }
        }
        // What sentinels said about a former master is gone.
        effects.extend(touched.iter().cloned().map(GroupsEffect::Changed));
        Touched::Some(touched.into_iter().collect())
    }

    /// Answers to proposals that were made under another raft_leader may never come.
    fn take_role(&mut self, raft_leader: Option<NodeId>, has_majority: bool) -> Touched {
        (self.raft_leader, self.has_majority) = (raft_leader, has_majority);
        for soft in self.groups.values_mut() {
            soft.proposing = Proposing::default();
            soft.work.proposing = Proposing::default();
        }
        Touched::All
    }

    fn tell(&mut self, name: MasterName, change: impl FnOnce(&mut GroupSoft)) -> Touched {
        self.groups.get_mut(&name).map(Box::as_mut).map(change);
        Touched::One(name)
    }

    fn answered(&mut self, name: &MasterName, proposer: Proposer, answer: Option<u64>, now: MonoTime) {
        let mut others = self.groups.iter().filter(|(other, _)| *other != name);
        let opens = proposer == Proposer::Judge;
        if opens && answer.is_none() && !others.any(|(_, soft)| soft.proposing.busy(now).is_some()) {
            // No epoch is on its way any more: the next proposal need not leave a gap.
            self.proposed_epoch = self.state.current_epoch;
        }
        if let Some(soft) = self.groups.get_mut(name) {
            let slot = match proposer {
                Proposer::Judge => &mut soft.proposing,
                Proposer::Executor => &mut soft.work.proposing,
            };
            *slot = Proposing::answered(answer, self.state.last_applied, now);
        }
        if let Some(index) = answer.filter(|index| *index > self.state.last_applied) {
            self.awaited.entry(index).or_default().push(name.clone());
        }
    }

    /// Judges a group, does what is to be done for it, and notes when to do so again.
    fn look(
        &mut self,
        name: &MasterName,
        now: MonoTime,
        wall: WallTime,
        changed: &mut Vec<Opinion>,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let Some(group) = self.state.groups.get(name).cloned() else {
            self.attended.keep(|other| other != name);
            return self.agenda.forget(name);
        };
        self.judge(&group, now, wall, changed, effects);
        self.execute_plan(&group, now, wall, effects);
        let leads = self.leads();
        if let Some(soft) = self.groups.get(name) {
            let forgotten = next_to_forget(&group, soft, now);
            let next = soft.next_look(leads, now).into_iter().chain(forgotten);
            self.agenda.looked_at(name, next.chain(soft.work.wake).min(), now);
        }
    }
}

impl GroupSoft {
    fn forget_instance(&mut self, instance: &HostPort) {
        self.looked_at = None;
        self.instances.remove(instance);
        self.work.forget_repair_of(instance);
    }

    /// Takes in what a monitor tells. Returns whether the group is to be looked at because of it.
    fn take_facts(&mut self, facts: Arc<InstanceFacts>) -> bool {
        let before = self.instances.insert(Arc::clone(&facts));
        let repeats = before.is_some_and(|before| facts.repeats(&before));
        if !repeats {
            self.looked_at = None;
        }
        !(self.rests() && repeats)
    }

    fn rests(&self) -> bool {
        !self.is_attended() && self.work.is_at_rest()
    }
}

/// The groups to be looked at.
enum Touched {
    None,
    One(MasterName),
    Some(Vec<MasterName>),
    All,
}
