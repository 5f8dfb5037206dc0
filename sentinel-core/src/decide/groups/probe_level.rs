//! Decides how often this node's monitors probe each group.
//!
//! Probing a suspect group costs ten times as much as a healthy one. Many groups become suspect at once when this node is slow, as
//! at a start with hundreds of masters, or when a host with hundreds of masters dies. Probing them all fast would slow the node
//! until no report is fresh enough to choose a replica. So fast probing has a budget ([`Claim`]), and failovers take turns:
//!
//! ```text
//! ODOWN --> queued --a slot is free--> active --switched, or recovered--> slot released
//!             ^--------------------------' after TURN_MS, if others wait; groups that have had no turn go first
//! ```

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::info::ReportedRole;
use sentinel_proto::types::{MasterName, NodeId};

use super::{GroupObservations, GroupsEffect};
use crate::commit::{Group, Phase};
use crate::observe::monitor::ProbeLevel;
use crate::time::MonoTime;

/// How many groups are probed fast on suspicion alone.
const MAX_SUSPECTS: usize = 16;
/// The same limit while many servers are unreachable, when the failovers need the CPU.
const MAX_SUSPECTS_IN_OUTAGE: usize = 1;
/// Concurrent failovers. They share commits, so with a limit of 12 a hundred failovers take nearly twice as long.
const MAX_FAILOVERS: usize = 48;
/// How long a failover that is delayed, or finds no replica, may keep its slot while others wait.
pub(crate) const TURN_MS: u64 = 1_000;

/// Why a group needs fast probes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Claim {
    /// No decision of this node waits for the reports. Limited to `MAX_SUSPECTS` groups.
    Suspicion,
    /// This node must choose or promote a replica. Limited to `MAX_FAILOVERS` groups; the others queue.
    Failover,
    /// The master reports a new process or role. Never limited, because replicas can copy an empty master within milliseconds.
    Replaced,
}

/// The queue's sort key: whether the group has had a turn, and since when it has waited.
type Rank = (bool, MonoTime);

/// The level granted to each group that is probed fast, and the queue of waiting failovers.
#[derive(Debug, Default)]
pub(crate) struct ProbeLevels {
    granted: BTreeMap<MasterName, ProbeLevel>,
    /// When each active failover got its slot.
    turns: BTreeMap<MasterName, MonoTime>,
    waiting: BTreeMap<MasterName, Rank>,
    queue: BTreeSet<(Rank, MasterName)>,
    /// See [`super::unreachable`].
    pub(crate) many_are_unreachable: bool,
}

impl ProbeLevels {
    /// Requests a level for a group. Returns the level to send to its monitors, or `None` if that is unchanged.
    fn request(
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
                    .granted
                    .keys()
                    .filter(|other| *other != name && !self.turns.contains_key(*other));
                let limit = if self.many_are_unreachable {
                    MAX_SUSPECTS_IN_OUTAGE
                } else {
                    MAX_SUSPECTS
                };
                probe_level > ProbeLevel::Calm
                    && (claim == Claim::Replaced || others.take(limit).count() < limit)
            }
        };
        match is_granted {
            true => {
                (self.granted.insert(name.clone(), probe_level) != Some(probe_level)).then_some(probe_level)
            }
            false => self.granted.remove(name).map(|_| ProbeLevel::Calm),
        }
    }

    /// Returns whether the group has a slot, and queues it otherwise.
    fn take_turn(&mut self, name: &MasterName, now: MonoTime) -> bool {
        let since = self.turns.get(name).copied();
        let has_slot = match since {
            Some(since) => self.queue.is_empty() || now.ms_since(since) < TURN_MS,
            None => {
                self.turns.len() < MAX_FAILOVERS && self.queue.first().is_none_or(|(_, first)| first == name)
            }
        };
        if has_slot {
            self.leave_queue(name);
            self.turns.insert(name.clone(), since.unwrap_or(now));
        } else if !self.waiting.contains_key(name) {
            let rank = (self.turns.remove(name).is_some(), now);
            self.waiting.insert(name.clone(), rank);
            self.queue.insert((rank, name.clone()));
        }
        has_slot
    }

    fn leave_queue(&mut self, name: &MasterName) {
        if let Some(rank) = self.waiting.remove(name) {
            self.queue.remove(&(rank, name.clone()));
        }
    }

    /// Whether any failover waits for its turn.
    pub(crate) fn has_queue(&self) -> bool {
        !self.queue.is_empty()
    }

    /// The first queued group, if a slot is free. Evaluating that group removes it from the queue.
    pub(crate) fn next(&self) -> Option<MasterName> {
        let first = self.queue.first().filter(|_| self.turns.len() < MAX_FAILOVERS);
        first.map(|(_, name)| name.clone())
    }

    /// Forgets the groups that no longer exist.
    pub(crate) fn retain(&mut self, is_known: impl Fn(&MasterName) -> bool) {
        self.granted.retain(|name, _| is_known(name));
        self.turns.retain(|name, _| is_known(name));
        self.waiting.retain(|name, _| is_known(name));
        self.queue.retain(|(_, name)| is_known(name));
    }
}

/// Whether a failover has had to wait for its turn.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Turn {
    /// It has not waited.
    #[default]
    Immediate,
    /// It is queued, so its replicas are not probed often enough to choose one.
    Queued,
    /// It waited until this time.
    Since(MonoTime),
}

/// Updates the group's probe level. `leads` is whether this node is the Raft leader.
pub(crate) fn update_probe_level(
    group: &Group,
    observations: &mut GroupObservations,
    probe_levels: &mut ProbeLevels,
    (me, leads): (NodeId, bool),
    now: MonoTime,
    effects: &mut Vec<GroupsEffect>,
) {
    let own = observations.instances.get(&group.address);
    let record = group.lineage.servers.get(&group.address);
    let has_restarted = own
        .zip(record)
        .is_some_and(|(f, record)| !f.run_id.is_empty() && f.run_id != record.run_id);
    let is_replaced = own.is_some_and(|f| {
        // A replica may have been promoted manually, which probing it will reveal.
        has_restarted || f.role() == Some(ReportedRole::Replica)
    });
    let is_silent = own.is_some_and(|f| f.silent_since.is_some() || f.sdown_since.is_some());
    let others = observations.opinions.values().any(|(o, _)| o.down);
    // Only a monitor without SDOWN needs `Agreed`. Avoid the extra work otherwise, because clients are waiting for the failover.
    let is_late =
        own.is_some_and(|f| f.sdown_since.is_none()) || observations.probing.level == ProbeLevel::Agreed;
    observations.probing.level = match is_silent || is_replaced || others || group.plan.is_some() {
        false => ProbeLevel::Calm,
        true if is_late && observations.odown.reached_since().is_some() => ProbeLevel::Agreed,
        true => ProbeLevel::Suspect,
    };
    let must_act = match &group.plan {
        Some(plan) => plan.failover_leader == me && !is_switched(group),
        None => {
            leads
                && observations.is_suspect()
                && (observations.odown.reached_since().is_some() || observations.odown.since().is_some())
        }
    };
    // The last report of a newly promoted master may still show it as a replica.
    let is_new = is_switched(group) && !has_restarted;
    let claim = match (is_replaced && !is_new, must_act) {
        (true, _) => Claim::Replaced,
        (false, true) => Claim::Failover,
        (false, false) => Claim::Suspicion,
    };
    let name = &group.name;
    let granted = probe_levels.request(name, observations.probing.level, claim, now);
    effects.extend(granted.map(|granted| GroupsEffect::ProbeLevel(name.clone(), granted)));
    observations.probing.is_deferred = observations.is_suspect() && !probe_levels.granted.contains_key(name);
    observations.probing.turn = match (probe_levels.waiting.contains_key(name), observations.probing.turn) {
        (true, _) => Turn::Queued,
        (false, Turn::Queued) => Turn::Since(now),
        (false, _) if claim != Claim::Failover => Turn::Immediate,
        (false, same) => same,
    };
}

/// How fast one group should be probed, and whether it has had to wait for that.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Probing {
    level: ProbeLevel,
    /// The group is suspect, but too many others are probed fast already.
    is_deferred: bool,
    turn: Turn,
}

impl Probing {
    pub(crate) fn level(&self) -> ProbeLevel {
        self.level
    }

    pub(crate) fn is_deferred(&self) -> bool {
        self.is_deferred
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
