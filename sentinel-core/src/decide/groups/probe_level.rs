//! How closely this node's monitors look at a group.
//!
//! A suspect group costs ten times what a healthy one does. Many are suspect at once when this node itself is late, as at a start
//! with hundreds of names, or when a machine with hundreds of masters dies; closer looks at all of them would make it so late that no
//! report is fresh enough to choose by. So there is a budget ([`Claim`]), and failovers take turns:
//!
//! ```text
//! agreed --a place is free--> its turn --switched, or well again--> the next one
//!    `--> waits, those first who had none --^   `--TURN_MS, and others wait--> waits again
//! ```

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::{MasterName, NodeId};

use super::{GroupObservations, GroupsEffect};
use crate::commit::{Group, Phase, PlanCause};
use crate::observe::monitor::ProbeLevel;
use crate::time::MonoTime;

/// Groups that are looked at closely on mere suspicion.
const AT_ONCE: usize = 16;
/// ... and while many servers are away: then there is more to do than to look.
const AT_ONCE_IN_AN_OUTAGE: usize = 1;
/// Failovers that have their turn. With 12, a hundred of them took nearly twice as long: what is done together shares its commits.
const TURNS: usize = 48;
/// One that is held, or finds no replica, keeps the others waiting for so long at most.
pub(crate) const TURN_MS: u64 = 1_000;

/// Why a group wants closer looks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Claim {
    /// Nothing here waits for them: [`AT_ONCE`] get them.
    Suspicion,
    /// This node is to choose a replica, or to promote one: [`TURNS`] get them, and the others in their turn.
    Failover,
    /// The server itself says it, and all get them: replicas of a master that came back empty copy that within milliseconds.
    Replaced,
}

/// A place in the queue: whether it has had a turn, and since when it waits.
type Rank = (bool, MonoTime);

/// What the monitors were told of each group that is not calm, and who waits for it.
#[derive(Debug, Default)]
pub(crate) struct ProbeLevels {
    told: BTreeMap<MasterName, ProbeLevel>,
    /// Since when each has had its turn.
    turns: BTreeMap<MasterName, MonoTime>,
    waiting: BTreeMap<MasterName, Rank>,
    queue: BTreeSet<(Rank, MasterName)>,
    /// See [`super::unreachable`].
    pub(crate) many_are_unreachable: bool,
}

impl ProbeLevels {
    /// What to tell the monitors of a group; `None` = nothing new.
    fn ask(
        &mut self,
        name: &MasterName,
        probe_level: ProbeLevel,
        claim: Claim,
        now: MonoTime,
    ) -> Option<ProbeLevel> {
        let is_granted = match claim {
            Claim::Failover => self.take_turn(name, now),
            Claim::Replaced | Claim::Suspicion => {
                self.turns.remove(name);
                self.leave_queue(name);
                let others = self
                    .told
                    .keys()
                    .filter(|other| *other != name && !self.turns.contains_key(*other));
                let room = if self.many_are_unreachable {
                    AT_ONCE_IN_AN_OUTAGE
                } else {
                    AT_ONCE
                };
                probe_level > ProbeLevel::Calm
                    && (claim == Claim::Replaced || others.take(room).count() < room)
            }
        };
        match is_granted {
            true => (self.told.insert(name.clone(), probe_level) != Some(probe_level)).then_some(probe_level),
            false => self.told.remove(name).map(|_| ProbeLevel::Calm),
        }
    }

    /// Whether it has its turn; else it waits.
    fn take_turn(&mut self, name: &MasterName, now: MonoTime) -> bool {
        let since = self.turns.get(name).copied();
        let has_it = match since {
            Some(since) => self.queue.is_empty() || now.ms_since(since) < TURN_MS,
            None => self.turns.len() < TURNS && self.queue.first().is_none_or(|(_, first)| first == name),
        };
        if has_it {
            self.leave_queue(name);
            self.turns.insert(name.clone(), since.unwrap_or(now));
        } else if !self.waiting.contains_key(name) {
            let rank = (self.turns.remove(name).is_some(), now);
            self.waiting.insert(name.clone(), rank);
            self.queue.insert((rank, name.clone()));
        }
        has_it
    }

    fn leave_queue(&mut self, name: &MasterName) {
        if let Some(rank) = self.waiting.remove(name) {
            self.queue.remove(&(rank, name.clone()));
        }
    }

    /// Whose turn has come. With the next look at it, it does not wait any more.
    pub(crate) fn next(&self) -> Option<MasterName> {
        let first = self.queue.first().filter(|_| self.turns.len() < TURNS);
        first.map(|(_, name)| name.clone())
    }

    /// These groups are all that there are.
    pub(crate) fn keep(&mut self, is_known: impl Fn(&MasterName) -> bool) {
        self.told.retain(|name, _| is_known(name));
        self.turns.retain(|name, _| is_known(name));
        self.waiting.retain(|name, _| is_known(name));
        self.queue.retain(|(_, name)| is_known(name));
    }
}

/// Whether a failover has had to wait for its turn.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Turn {
    /// No.
    #[default]
    AtOnce,
    /// It does: its replicas are not asked often enough to choose one.
    Awaited,
    /// Until then.
    Since(MonoTime),
}

/// Judges how closely the group is to be looked at. `leads`: `me` is the raft_leader.
pub(crate) fn attend(
    group: &Group,
    observations: &mut GroupObservations,
    probe_levels: &mut ProbeLevels,
    (me, leads): (NodeId, bool),
    now: MonoTime,
    effects: &mut Vec<GroupsEffect>,
) {
    let own = observations.instances.get(&group.address);
    let record = group.lineage.servers.get(&group.address);
    let is_other = own
        .zip(record)
        .is_some_and(|(f, record)| !f.run_id.is_empty() && f.run_id != record.run_id);
    let is_replaced = own.is_some_and(|f| {
        // Somebody may have given its place to a replica, which says so when it is asked.
        is_other || f.role() == Some(ReportedRole::Replica)
    });
    let is_silent = own.is_some_and(|f| f.silent_since.is_some() || f.sdown_since.is_some());
    let others = observations.opinions.values().any(|(o, _)| o.down);
    // Only who has not judged yet is told: in these milliseconds a failover is waited for.
    let is_late =
        own.is_some_and(|f| f.sdown_since.is_none()) || observations.probing.level == ProbeLevel::Agreed;
    let is_coordinated = group
        .plan
        .as_ref()
        .is_some_and(|plan| plan.cause == PlanCause::Coordinated);
    observations.probing.level = match is_silent || is_replaced || others || group.plan.is_some() {
        false => ProbeLevel::Calm,
        true if is_late && observations.odown.reached_since().is_some() => ProbeLevel::Agreed,
        true if is_coordinated && !is_switched(group) => ProbeLevel::Coordinated,
        true => ProbeLevel::Suspect,
    };
    let is_to_act = match &group.plan {
        Some(plan) => plan.failover_leader == me && !is_switched(group),
        None => {
            leads
                && observations.is_suspect()
                && (observations.odown.reached_since().is_some() || observations.odown.since().is_some())
        }
    };
    // What its monitor told last of a new master may be that it is a replica.
    let is_new = is_switched(group) && !is_other;
    let claim = match (is_replaced && !is_new, is_to_act) {
        (true, _) => Claim::Replaced,
        (false, true) => Claim::Failover,
        (false, false) => Claim::Suspicion,
    };
    let name = &group.name;
    let told = probe_levels.ask(name, observations.probing.level, claim, now);
    effects.extend(told.map(|told| GroupsEffect::ProbeLevel(name.clone(), told)));
    observations.probing.is_put_off = observations.is_suspect() && !probe_levels.told.contains_key(name);
    observations.probing.turn = match (probe_levels.waiting.contains_key(name), observations.probing.turn) {
        (true, _) => Turn::Awaited,
        (false, Turn::Awaited) => Turn::Since(now),
        (false, _) if claim != Claim::Failover => Turn::AtOnce,
        (false, same) => same,
    };
}

/// How fast one group should be probed, and whether it has had to wait for that.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Probing {
    level: ProbeLevel,
    /// The group is suspect, but too many others are probed fast already.
    is_put_off: bool,
    turn: Turn,
}

impl Probing {
    pub(crate) fn level(&self) -> ProbeLevel {
        self.level
    }

    pub(crate) fn is_put_off(&self) -> bool {
        self.is_put_off
    }

    pub(crate) fn turn(&self) -> Turn {
        self.turn
    }

    pub(super) fn for_new_cluster(self) -> Self {
        Self {
            level: self.level,
            ..Self::default()
        }
    }
}

fn is_switched(group: &Group) -> bool {
    let plan = group.plan.as_deref();
    plan.is_some_and(|plan| matches!(plan.phase, Phase::Switched { .. }))
}

#[cfg(test)]
#[path = "probe_level_tests.rs"]
mod tests;
