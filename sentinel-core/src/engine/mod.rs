//! The engine owns this node's only copy of the facts about all monitored groups, and runs the decide and reconcile stages on them.
//!
//! ```text
//! monitors, peers, log, replies --GroupsInput-->   Engine   --GroupsEffect--> peers, log, Redis, clients
//!                                                  |
//!                                for each group that the input names, or that is due:
//!                                  decide::quorum   opinion, ODOWN, proposals for the log
//!                                  reconcile        the open failover, repairs
//! ```
//!
//! * A step evaluates only the groups that its input names and those that are due. An input that changes nothing is stored for the
//!   group's next scheduled evaluation. So an event costs the same with one group as with a thousand.
//! * In TILT, no verdict changes, and no command is sent but the pause of an isolated master.
//! * Each of the two stages may have one proposal in flight per group, so bookkeeping never delays a failover in progress.
//!
//! References: sentinel.c `sentinelHandleRedisInstance`, which walks all instances ten times a second.

mod adopt;
mod refresh;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::info::ReportedRole;
use sentinel_proto::peer::Opinion;
use sentinel_proto::types::{HostPort, MasterName, NodeId, WallTime};

use crate::commit::State;
use crate::decide::groups::GroupsCore;
use crate::decide::groups::digests::Refresh;
use crate::decide::groups::position_batch::PositionBatch;
use crate::decide::groups::probe_level::ProbeLevels;
use crate::decide::groups::proposal::{Proposer, Proposing};
use crate::decide::groups::schedule::Schedule;
use crate::decide::groups::tilt::Tilt;
use crate::decide::groups::unreachable::Unreachable;
use crate::decide::groups::{CopyProgress, GroupObservations, GroupsEffect, GroupsInput, Times};
use crate::decide::quorum::{next_to_forget, take_hello};
use crate::model::instance::{InstanceFacts, Progress};
use crate::observe::monitor::{Conditions, MANY_GROUPS, Periods};
use crate::observe::repair_delay::Presence;
use crate::operation::FailoverRequest;
use crate::operators::Explanation;
use crate::reconcile::Reconciler;
use crate::time::MonoTime;

/// Probes are throttled during startup above this many masters. With fewer, startup takes only a few seconds anyway.
const THROTTLED_START_GROUPS: usize = 400;

/// A group with fewer replicas is evaluated at once. One with 256 waits for 16 ms.
const REPLICAS_PER_BATCH_MS: usize = 16;

/// The groups' state, and the reconciler that acts on it.
#[derive(Debug)]
pub struct Engine {
    pub(crate) core: GroupsCore,
    pub(crate) reconciler: Reconciler,
}

impl Engine {
    /// Starts with the recovered state.
    #[must_use]
    pub fn new(me: NodeId, state: Arc<State>, now: MonoTime) -> Self {
        let core = GroupsCore {
            me,
            started: now,
            state: Arc::new(State::default()),
            groups: BTreeMap::new(),
            raft_leader: None,
            has_majority: false,
            connected: BTreeSet::new(),
            is_cut_off: false,
            abstains: BTreeSet::new(),
            sets_aside: false,
            infrastructure: crate::observe::infrastructure::Infrastructure::default(),
            presence: Presence::default(),
            proposed_epoch: 0,
            probe_levels: ProbeLevels::default(),
            tilt: Tilt::default(),
            times: Times::default(),
            armed_crashes: BTreeSet::new(),
            awaiting_apply: BTreeMap::new(),
            refresh: Refresh::default(),
            position_batch: PositionBatch::default(),
            schedule: Schedule::default(),
            unreachable: Unreachable::default(),
        };
        let mut engine = Self {
            core,
            reconciler: Reconciler::default(),
        };
        for name in engine.adopt(state, now, &mut Vec::new()) {
            engine.core.schedule.reschedule(&name, Some(now), now);
        }
        engine
    }

    /// Lets this sentinel copy a server before it overwrites it. The caller must then run [`GroupsEffect::Copy`].
    #[must_use]
    pub fn setting_aside(mut self, is_on: bool) -> Self {
        self.core.sets_aside = is_on;
        self
    }

    /// Explains one master; `None` if the name is unknown.
    #[must_use]
    pub fn explain(&self, name: &MasterName, now: MonoTime, wall: WallTime) -> Option<Explanation> {
        self.core.explain(name, now, wall)
    }

    /// The observations of each group.
    #[must_use]
    pub fn groups(&self) -> &BTreeMap<MasterName, Box<GroupObservations>> {
        &self.core.groups
    }

    /// The node-wide conditions that the monitors adapt to. For `is_overloaded`, see [`crate::observe::overload`].
    #[must_use]
    pub fn conditions(&self, periods: Periods, is_overloaded: bool) -> Conditions {
        let (all, enabled) = (
            self.core.state.groups.len(),
            self.core.state.membership.enabled.len(),
        );
        // While over a tenth of the masters wait for failover to be enabled, the cluster needs the CPU for that.
        let is_starting = all > THROTTLED_START_GROUPS && all.saturating_sub(enabled) > all / 10;
        Conditions {
            periods,
            in_tilt: self.core.tilt.is_on(),
            is_throttled: is_overloaded || is_starting,
            has_many_groups: all > MANY_GROUPS,
            many_are_unreachable: self.core.unreachable.are_many(),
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
        let tilt_changed = self.core.tilt.check(self.core.times.tilt, now, effects);
        let touched = self.take((now, wall), input, effects);
        self.core.probe_levels.many_are_unreachable = self.core.unreachable.are_many();
        match if tilt_changed { Touched::All } else { touched } {
            Touched::None => {}
            Touched::One(name) => match self.batch_ms(&name) {
                0 => self.evaluate(&name, now, wall, &mut changed, effects),
                ms => self.core.schedule.advance(&name, now.plus(ms), now),
            },
            Touched::Some(names) => {
                for name in names {
                    self.evaluate(&name, now, wall, &mut changed, effects);
                }
            }
            Touched::All => {
                for name in self.core.groups.keys().cloned().collect::<Vec<_>>() {
                    self.evaluate(&name, now, wall, &mut changed, effects);
                }
            }
        }
        while let Some(name) = self.core.probe_levels.next() {
            self.evaluate(&name, now, wall, &mut changed, effects);
        }
        if now >= self.core.refresh.due {
            self.core.unreachable.count(&self.core.groups);
            self.core.refresh(now, &mut changed, effects);
            self.core
                .position_batch
                .send(self.core.groups.len(), now, effects);
        }
        if !changed.is_empty() {
            effects.push(GroupsEffect::Broadcast(changed));
        }
        self.core.tilt.expect_wake(self.poll_timeout(now));
    }

    /// How long a group collects inputs before it is evaluated. Both their rate and the cost of an evaluation grow with its servers.
    fn batch_ms(&self, name: &MasterName) -> u64 {
        let replicas = self
            .core
            .state
            .groups
            .get(name)
            .map_or(0, |group| group.replicas.len());
        u64::try_from(replicas / REPLICAS_PER_BATCH_MS).unwrap_or(0)
    }

    /// When to be called with [`GroupsInput::Timer`] next.
    #[must_use]
    pub fn poll_timeout(&self, now: MonoTime) -> MonoTime {
        let next = self
            .core
            .schedule
            .next()
            .into_iter()
            .chain(self.core.tilt.until())
            .min();
        next.map_or(self.core.refresh.due, |t| t.min(self.core.refresh.due))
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
                self.set_node_id(me);
                Touched::None
            }
            GroupsInput::State(state) => self.take_state(state, now, effects),
            GroupsInput::Raft {
                raft_leader,
                has_majority,
            } => self.take_role(raft_leader, has_majority),
            GroupsInput::Peers(connected) => self.take_peers(connected, now),
            GroupsInput::CutOff(is_cut_off) => self.take_cut_off(is_cut_off),
            GroupsInput::Abstains(masters) => self.take_abstentions(masters),
            GroupsInput::Infrastructure(measured) => self.take_infrastructure(measured),
            GroupsInput::Opinions(from, batch) => {
                Touched::Some(self.core.take_opinions(now, from, batch, effects))
            }
            GroupsInput::Digest(from, digest) => {
                self.core.take_digest(from, &digest, now, effects);
                Touched::None
            }
            GroupsInput::Hello(name, hello) => {
                let is_new = take_hello(&mut self.core, &name, &hello, now, effects);
                if is_new { Touched::One(name) } else { Touched::None }
            }
            GroupsInput::Instance(name, facts) => self.take_instance(name, facts, now),
            GroupsInput::Progressed(name, address, progress) => self
                .take_progress(name, &address, progress, now)
                .map_or(Touched::None, Touched::One),
            GroupsInput::InstanceGone(name, address) => self.take_departure(name, &address),
            GroupsInput::Listed(name, by, listing) => {
                effects.push(GroupsEffect::Changed(name.clone()));
                self.edit(name, |group| group.listed = Some((by, listing)))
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
                self.reconciler.on_result(
                    &mut self.core,
                    (operation, &instance, &guard),
                    &result,
                    (now, wall),
                    effects,
                );
                Touched::One(guard.master)
            }
            GroupsInput::Ask { number, requested } => self.take_request(number, requested, effects),
            GroupsInput::Surveyed(name, survey) => {
                effects.push(GroupsEffect::Changed(name.clone()));
                self.edit(name, |group| group.surveyed.update(survey))
            }
            GroupsInput::Drained(name, failover_epoch) => self.take_drained(name, failover_epoch),
            GroupsInput::Copied(name, number, progress) => self.take_copied(name, number, progress),
            GroupsInput::Arm(crashes) => {
                self.core.armed_crashes = crashes;
                Touched::None
            }
            GroupsInput::Times(times) => {
                self.core.times = times;
                Touched::None
            }
            GroupsInput::Timer => Touched::Some(self.core.schedule.due(now)),
        }
    }

    fn take_cut_off(&mut self, is_cut_off: bool) -> Touched {
        self.core.is_cut_off = is_cut_off;
        Touched::All
    }

    fn take_abstentions(&mut self, masters: BTreeSet<MasterName>) -> Touched {
        let changed = &masters ^ &self.core.abstains;
        self.core.abstains = masters;
        for name in &changed {
            self.edit(name.clone(), |observations| observations.evaluation.invalidate());
        }
        Touched::Some(changed.into_iter().collect())
    }

    fn take_copied(&mut self, name: MasterName, number: u64, progress: CopyProgress) -> Touched {
        if let Some(reconciler) = self.reconciler.get(&name) {
            reconciler.on_copied(number, progress);
        }
        Touched::One(name)
    }

    fn take_departure(&mut self, name: MasterName, address: &HostPort) -> Touched {
        if let Some(reconciler) = self.reconciler.get(&name) {
            reconciler.forget_repairs(Some(address));
        }
        self.edit(name, |observations| observations.forget_instance(address))
    }

    fn take_drained(&mut self, name: MasterName, failover_epoch: u64) -> Touched {
        if let Some(reconciler) = self.reconciler.get(&name) {
            reconciler.on_drained(failover_epoch);
        }
        Touched::One(name)
    }

    fn take_request(
        &mut self,
        number: u64,
        requested: FailoverRequest,
        effects: &mut Vec<GroupsEffect>,
    ) -> Touched {
        let name = requested.master.clone();
        if self
            .reconciler
            .request_failover(&self.core, number, requested, effects)
        {
            Touched::One(name)
        } else {
            Touched::None
        }
    }

    fn take_peers(&mut self, connected: BTreeSet<NodeId>, now: MonoTime) -> Touched {
        self.core.connected = connected;
        self.core
            .presence
            .update(self.core.me, &self.core.state, &self.core.connected, now);
        Touched::All
    }

    fn take_infrastructure(&mut self, measured: crate::observe::infrastructure::Infrastructure) -> Touched {
        let before = std::mem::replace(&mut self.core.infrastructure, measured);
        match before.stalled == self.core.infrastructure.stalled {
            true => Touched::None,
            false => Touched::All,
        }
    }

    fn take_instance(&mut self, name: MasterName, facts: Arc<InstanceFacts>, now: MonoTime) -> Touched {
        let Some(observations) = self.core.groups.get_mut(&name) else {
            return Touched::None;
        };
        self.core
            .unreachable
            .note(observations.instances.get(&facts.address), &facts);
        let is_first_write = observations.timeline.shows_first_write(&facts, now);
        match observations.take_facts(facts)
            || observations.is_probed_fast()
            || is_first_write
            || !self.reconciler.is_idle(&name)
        {
            true => Touched::One(name),
            // The group is idle and unchanged, so it can wait for its scheduled evaluation.
            false => Touched::None,
        }
    }

    /// Returns the group's name if it must be evaluated now.
    fn take_progress(
        &mut self,
        name: MasterName,
        address: &HostPort,
        progress: Progress,
        now: MonoTime,
    ) -> Option<MasterName> {
        let observations = self.core.groups.get_mut(&name)?;
        let facts = observations.instances.get_mut(address)?;
        facts.apply_progress(progress);
        let is_first_write = observations.timeline.shows_first_write(facts, now);
        (is_first_write || observations.is_probed_fast() || !self.reconciler.is_idle(&name)).then_some(name)
    }

    fn take_state(&mut self, state: Arc<State>, now: MonoTime, effects: &mut Vec<GroupsEffect>) -> Touched {
        let touched = self.adopt(state, now, effects);
        // Readers must see that the opinions about a former master were dropped.
        effects.extend(touched.iter().cloned().map(GroupsEffect::Changed));
        Touched::Some(touched.into_iter().collect())
    }

    /// Also clears the pending proposals, because those made under another Raft leader may never be answered.
    fn take_role(&mut self, raft_leader: Option<NodeId>, has_majority: bool) -> Touched {
        (self.core.raft_leader, self.core.has_majority) = (raft_leader, has_majority);
        for observations in self.core.groups.values_mut() {
            observations.proposing = Proposing::default();
        }
        for reconciler in self.reconciler.all() {
            *reconciler.proposing() = Proposing::default();
        }
        Touched::All
    }

    fn edit(&mut self, name: MasterName, change: impl FnOnce(&mut GroupObservations)) -> Touched {
        self.core.groups.get_mut(&name).map(Box::as_mut).map(change);
        Touched::One(name)
    }

    fn answered(&mut self, name: &MasterName, proposer: Proposer, answer: Option<u64>, now: MonoTime) {
        let mut others = self.core.groups.iter().filter(|(other, _)| *other != name);
        let opens = proposer == Proposer::Decide;
        if opens
            && answer.is_none()
            && !others.any(|(_, observations)| observations.proposing.busy_until(now).is_some())
        {
            // No proposed epoch is in flight any more, so the next proposal need not leave a gap.
            self.core.proposed_epoch = self.core.state.current_epoch;
        }
        if let Some(observations) = self.core.groups.get_mut(name) {
            let slot = match proposer {
                Proposer::Decide => &mut observations.proposing,
                Proposer::Reconciler => self.reconciler.group(name).proposing(),
            };
            *slot = Proposing::answered(answer, self.core.state.last_applied, now);
        }
        if let Some(index) = answer.filter(|index| *index > self.core.state.last_applied) {
            self.core
                .awaiting_apply
                .entry(index)
                .or_default()
                .push(name.clone());
        }
    }

    /// Runs both stages for a group, and schedules its next evaluation.
    fn evaluate(
        &mut self,
        name: &MasterName,
        now: MonoTime,
        wall: WallTime,
        changed: &mut Vec<Opinion>,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let Some(group) = self.core.state.groups.get(name).cloned() else {
            self.core.probe_levels.retain(|other| other != name);
            return self.core.schedule.forget(name);
        };
        self.core.evaluate(&group, now, wall, changed, effects);
        let wake = self
            .reconciler
            .evaluate(&mut self.core, name, (now, wall), effects);
        let leads = self.core.is_raft_leader();
        if let Some(observations) = self.core.groups.get(name) {
            let forgotten = next_to_forget(&group, observations, now);
            let next = observations
                .next_evaluation(leads, self.reconciler.is_idle(name), now)
                .into_iter()
                .chain(forgotten);
            self.core.schedule.reschedule(name, next.chain(wake).min(), now);
        }
    }
}

impl GroupObservations {
    fn forget_instance(&mut self, instance: &HostPort) {
        self.evaluation.invalidate();
        self.instances.remove(instance);
    }

    /// Stores a monitor's facts. Returns whether they changed significantly.
    fn take_facts(&mut self, facts: Arc<InstanceFacts>) -> bool {
        let before = self.instances.insert(Arc::clone(&facts));
        // A replaced master's first report after the switch may show nothing new, but it is what allows the pause.
        let is_master_since_switch = |facts: &InstanceFacts| {
            let snapshot = facts.snapshot.as_deref();
            snapshot.is_some_and(|own| own.role == ReportedRole::Master && own.at >= self.config_since)
        };
        let repeats = before.is_some_and(|before| {
            facts.is_same_as(&before) && is_master_since_switch(&facts) == is_master_since_switch(&before)
        });
        if !repeats {
            self.evaluation.invalidate();
        }
        !repeats
    }
}

/// The groups to evaluate after an input.
enum Touched {
    None,
    One(MasterName),
    Some(Vec<MasterName>),
    All,
}
