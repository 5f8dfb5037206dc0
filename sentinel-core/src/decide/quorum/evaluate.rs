//! Evaluates one group: forms this node's opinion on whether the master is down, counts the sentinels' opinions for ODOWN, and
//! runs the steps that propose log entries.

use sentinel_proto::event::{Event, EventName, InstanceRef};
use sentinel_proto::peer::Opinion;
use sentinel_proto::types::{MasterName, NodeId, WallTime};

use super::opinion::{differs, mark_changed, own_opinion};
use super::{grace_period, open, parking, recording};
use crate::commit::{Command, Group, LATER_STEPS_SINCE};
use crate::decide::data::early::crash_delay;
use crate::decide::groups::Delay;
use crate::decide::groups::candidates::FRESH_REPORT_MS;
use crate::decide::groups::probe_level::update_probe_level;
use crate::decide::groups::proposal::Proposing;
use crate::decide::groups::{GroupObservations, GroupsCore, GroupsEffect, Proposer};
use crate::observe::delegation::{is_counted, monitors_here, repairer, stand_in};
use crate::observe::odown::{OPINION_REFRESH_MS, OPINION_TTL_MS, Subject, Tally, crash_is_plausible, tally};
use crate::time::MonoTime;

impl GroupsCore {
    /// Stores a peer's opinions, and returns the groups that must be evaluated.
    pub(crate) fn take_opinions(
        &mut self,
        now: MonoTime,
        from: NodeId,
        opinions: Vec<Opinion>,
        effects: &mut Vec<GroupsEffect>,
    ) -> Vec<MasterName> {
        mark_changed(&opinions, effects);
        let mut touched = Vec::new();
        for opinion in opinions {
            let counts = is_counted(&self.state, self.me, from, &opinion.master) && from != self.me;
            let Some(group) = self.groups.get_mut(&opinion.master).filter(|_| counts) else {
                continue;
            };
            let name = opinion.master.clone();
            let before = group.opinions.get(&from);
            let was_down = before.is_some_and(|(before, _)| before.down);
            let same = before.filter(|(before, _)| !differs(before, &opinion));
            let repeats = same.is_some_and(|(_, at)| now.ms_since(*at) <= OPINION_TTL_MS);
            self.refresh
                .note_opinion(from, &opinion, before.map(|(before, _)| before));
            if opinion.down && !was_down {
                group.evaluation.ask();
            }
            if !repeats || group.is_probed_fast() {
                touched.push(name);
            }
            group.opinions.insert(from, (opinion, now));
        }
        touched
    }

    /// Forms this node's opinion of a group, counts all opinions, and makes any proposals that are due.
    pub(crate) fn evaluate(
        &mut self,
        group: &Group,
        now: MonoTime,
        wall: WallTime,
        changed: &mut Vec<Opinion>,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let (name, tilt, leads) = (&group.name, self.tilt.is_on(), self.is_raft_leader());
        let abstains = super::foreign_sentinels::abstains(self, group, now, wall);
        let Some(observations) = self.groups.get_mut(name) else {
            return;
        };
        let (me, monitors) = (self.me, monitors_here(&self.state, self.me, name));
        let count = observations.opinions.len();
        observations.opinions.retain(|node, (_, at)| {
            let fresh = *node == me || now.ms_since(*at) <= OPINION_TTL_MS;
            fresh && is_counted(&self.state, me, *node, name)
        });
        if observations.opinions.len() < count {
            self.refresh.forget_hashes();
        }
        let opinion = observations
            .is_opinion_due(me, now)
            .then(|| own_opinion(&self.state, group, observations, (tilt, abstains), now, wall));
        if let Some(opinion) = opinion.flatten().filter(|_| monitors) {
            let before = observations.opinions.insert(self.me, (opinion.clone(), now));
            self.refresh
                .note_opinion(me, &opinion, before.as_ref().map(|(before, _)| before));
            // A peer has just reported the master down. If this node disagrees, it says so even though its opinion is unchanged.
            let contradicts = observations.evaluation.complete(now) && !opinion.down;
            if contradicts || before.is_none_or(|(before, _)| differs(&before, &opinion)) {
                changed.push(opinion);
                effects.push(GroupsEffect::Changed(name.clone()));
            }
        }
        // After a stall, no verdict changes until the servers have been probed again.
        if tilt {
            return update_probe_level(
                group,
                observations,
                &mut self.probe_levels,
                (me, leads),
                now,
                effects,
            );
        }
        let is_present = |node: &NodeId| *node == me || self.connected.contains(node);
        let present = self.state.monitoring_members(name).filter(is_present);
        update_odown(
            group,
            observations,
            monitors.then_some(me),
            present,
            (now, wall),
            effects,
        );
        update_probe_level(
            group,
            observations,
            &mut self.probe_levels,
            (me, leads),
            now,
            effects,
        );
        super::unrelated::warn(group, observations, (now, wall), effects);
        if monitors {
            super::sync::announce(&self.state, group, observations, (now, wall), effects);
            super::safeguard::announce(&self.state, group, observations, wall, effects);
        }
        self.record_step(group, (now, wall), effects);
        super::discovery::discover(self, name, group, now, wall, effects);
        recording::record(self, name, group, (now, wall), effects);
        open::consider(self, name, group, now, wall, effects);
        if group.ledger.is_none() {
            parking::decide(self, name, group, (now, wall), effects);
            grace_period::record(self, name, group, now, effects);
        }
    }

    fn record_step(&mut self, group: &Group, at: (MonoTime, WallTime), effects: &mut Vec<GroupsEffect>) {
        let Some(seen) = self.groups.get_mut(&group.name) else {
            return;
        };
        let entries = (seen.timeline).entries(group, &seen.instances, at, self.probe_levels.has_queue());
        if !entries.is_empty() && self.state.supports(LATER_STEPS_SINCE) && self.is_recorder(&group.name) {
            effects.extend(entries.into_iter().map(GroupsEffect::ProposeUntracked));
        }
    }

    /// Whether this node records what the group's servers report, and repairs them between failovers.
    pub(crate) fn is_recorder(&self, name: &MasterName) -> bool {
        let repairer = repairer(&self.state, self.me, self.raft_leader, &self.connected, name);
        // A dissolved cluster applies no more entries.
        let can_commit = self.has_majority && self.state.membership.dissolved.is_none();
        let stands_in = |repairer| {
            let opinions = self.groups.get(name).map(|observations| &observations.opinions);
            opinions.and_then(|opinions| stand_in(opinions, repairer, self.me, &self.connected))
                == Some(self.me)
        };
        can_commit && repairer.is_some_and(|repairer| repairer == self.me || stands_in(repairer))
    }
}

impl GroupObservations {
    /// Proposes an entry for the decide stage, and marks it as in flight.
    pub(super) fn propose(
        &mut self,
        name: &MasterName,
        command: Command,
        now: MonoTime,
        effects: &mut Vec<GroupsEffect>,
    ) {
        self.proposing = Proposing::sent(now);
        effects.push(GroupsEffect::Propose(name.clone(), Proposer::Decide, command));
    }

    /// Whether the group is suspect and probed fast. It is then evaluated on every input, even an unchanged one.
    pub(crate) fn is_probed_fast(&self) -> bool {
        self.is_suspect() && !self.probing.is_deferred()
    }

    /// The next time at which the group needs an evaluation without any input, apart from its regular schedule.
    /// `leads`: this node is the Raft leader. `is_idle`: the reconciler has no work for the group.
    pub(crate) fn next_evaluation(&self, leads: bool, is_idle: bool, now: MonoTime) -> Option<MonoTime> {
        let times = [
            (leads && self.odown.since().is_some() && !self.probing.is_deferred()).then(|| now.plus(50)),
            self.backoff.not_before(),
            self.odown.reached_since().map(|t| t.plus(OUTVOTED_MS)),
        ];
        let times = times.into_iter().flatten().filter(|_| self.is_suspect());
        // A busy group is evaluated once a second, which covers its remaining timers.
        let is_busy = self.is_suspect() || !is_idle;
        let turn = is_busy.then(|| now.plus(BUSY_PERIOD_MS));
        let due = recording::next_due(self).into_iter().chain(turn);
        let times = times.chain(self.proposing.busy_until(now)).chain(due);
        times.filter(|t| *t > now).min()
    }

    /// Whether this node must form its opinion again. Peers' opinions do not affect it, and in a healthy group it changes only
    /// slowly with time.
    fn is_opinion_due(&self, me: NodeId, now: MonoTime) -> bool {
        let period_ms = if self.is_suspect() {
            SUSPECT_PERIOD_MS
        } else {
            OPINION_REFRESH_MS / 2
        };
        self.evaluation.is_due(period_ms, now) || !self.opinions.contains_key(&me)
    }
}

/// How often the opinion of a suspect group is formed again without new facts. New facts take effect at once.
const SUSPECT_PERIOD_MS: u64 = 25;

/// The longest time between evaluations of a suspect or busy group.
const BUSY_PERIOD_MS: u64 = 1_000;

/// How long the other sentinels must agree before a node that disagrees accepts ODOWN.
const OUTVOTED_MS: u64 = 1_000;

/// Counts the opinions. Also returns whether a failover would be early: `down-after-milliseconds` alone gives no ODOWN yet.
fn count_opinions(
    group: &Group,
    observations: &GroupObservations,
    now: MonoTime,
    wall: WallTime,
) -> (Tally, bool) {
    let since = |ms| MonoTime(now.0.saturating_sub(ms));
    let plausible = crash_is_plausible(&observations.replicas(group), since(FRESH_REPORT_MS));
    let count = |allows_early| {
        let subject = Subject {
            address: &group.address,
            config_epoch: group.config_epoch,
            odown_quorum: group.options.odown_quorum,
            down_after_ms: group.options.down_after_ms,
            allows_early,
        };
        tally(&observations.opinions, subject, plausible, now)
    };
    let all = count(true);
    if group.options.crash_down_after_ms == 0 {
        return (all, false);
    }
    let late = count(false);
    let is_early = !late.reached;
    let is_delayed = is_early
        && all.reached
        && crash_delay(
            &observations.view(group, now, wall),
            since(open::RECENT_REPORT_MS),
        )
        .is_some();
    (if is_delayed { late } else { all }, is_early)
}

/// Updates ODOWN. `me` is `None` if this node does not monitor the group; it then relies on its peers and publishes no events.
/// `present` has the group's sentinels that this node is connected to, and itself.
fn update_odown(
    group: &Group,
    observations: &mut GroupObservations,
    me: Option<NodeId>,
    present: impl Iterator<Item = NodeId>,
    (now, wall): (MonoTime, WallTime),
    effects: &mut Vec<GroupsEffect>,
) {
    let (count, is_early) = count_opinions(group, observations, now, wall);
    let is_suspected = observations.opinions.values().any(|(o, _)| o.down);
    observations.odown.count(&count, is_suspected, now, wall);
    observations.odown.set_early(is_early);
    let mine = me.is_none_or(|me| observations.opinions.get(&me).is_some_and(|(o, _)| o.down));
    let outvoted = observations
        .odown
        .reached_since()
        .is_some_and(|since| now.ms_since(since) >= OUTVOTED_MS);
    // A committed automatic failover implies ODOWN, so a node that is slower than the failover still publishes its cause.
    let committed = open::committed_agreement(group);
    let odown = count.reached && (mine || outvoted) || committed.is_some();
    // An opinion with a later config epoch means that a switch will be applied here soon. That ends ODOWN with its own events.
    let overtaken = observations
        .opinions
        .values()
        .any(|(o, _)| o.config_epoch > group.config_epoch);
    // Opinions and reports that are merely late say nothing about the master. No failover is opened until they have arrived.
    let is_unrefuted = || {
        let agrees = |node: &NodeId| observations.opinions.get(node).is_none_or(|(o, _)| o.down);
        let agreeing = u32::try_from(present.filter(agrees).count()).unwrap_or(u32::MAX);
        me.is_some() && mine && agreeing >= group.options.odown_quorum.max(1)
    };
    if odown == observations.odown.since().is_some() || !odown && (overtaken || is_unrefuted()) {
        return;
    }
    let master = InstanceRef::master(&group.name, &group.address);
    if odown {
        observations.odown.begin(now, wall);
        let agreeing = count.agreeing.max(committed.unwrap_or(0));
        let agreeing = usize::try_from(agreeing).unwrap_or(usize::MAX);
        let event = Event::odown(&master, agreeing, group.options.odown_quorum);
        effects.extend(me.map(|_| GroupsEffect::Event(event)));
    } else {
        observations.odown.end();
        observations.published.odown_ended();
        observations.delay = None;
        let event = Event::about(EventName::OdownEnd, &master);
        effects.extend(me.map(|_| GroupsEffect::Event(event)));
    }
    effects.push(GroupsEffect::Changed(group.name.clone()));
}

pub(super) fn set_delay(
    observations: &mut GroupObservations,
    delay: Option<Delay>,
    name: &MasterName,
    effects: &mut Vec<GroupsEffect>,
) {
    if observations.delay != delay {
        observations.delay = delay;
        effects.push(GroupsEffect::Changed(name.clone()));
    }
}
