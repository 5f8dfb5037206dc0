//! Records when this node saw the steps of a failover that are not in the Raft log. They are only displayed and no decision uses
//! them, so they are kept in memory and lost on a restart.

use sentinel_proto::types::WallTime;

use crate::commit::{Group, Phase, Plan};
use crate::model::instance::InstanceFacts;
use crate::time::MonoTime;

/// A first write that comes later than this after a switch indicates idle clients, not an outage.
const FIRST_WRITE_WITHIN_S: u64 = 60;
/// An idle master sends this much to its replicas every 10 seconds.
const PING_BYTES: u64 = 14;

/// What this node saw of one failover, by its own clock. A step that it did not see is `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Observed {
    failover_epoch: u64,
    first_miss: Option<WallTime>,
    switched: Option<MonoTime>,
    first_write: Option<WallTime>,
    /// The lost bytes, and when that figure appeared in the log.
    loss: Option<(u64, WallTime)>,
}

/// The failovers in the log's history that this node saw in progress.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Timeline(Vec<Observed>);

impl Timeline {
    /// The steps of that failover, by their names in the admin API.
    pub fn steps(&self, failover_epoch: u64) -> impl Iterator<Item = (&'static str, WallTime)> {
        let entries = self
            .0
            .iter()
            .filter(move |entry| entry.failover_epoch == failover_epoch);
        let steps = entries.flat_map(|entry| {
            [
                ("first-miss", entry.first_miss),
                ("first-write", entry.first_write),
                ("loss-counted", entry.loss.map(|(_, at)| at)),
            ]
        });
        steps.filter_map(|(name, at)| Some((name, at?)))
    }

    /// Takes a new committed state. `master` has the facts of the committed master.
    pub(crate) fn update(
        &mut self,
        group: &Group,
        master: Option<&InstanceFacts>,
        (now, wall): (MonoTime, WallTime),
    ) {
        if let Some(plan) = &group.plan {
            let silent = master.and_then(|facts| facts.silent_since);
            let first_miss = silent.map(|since| WallTime(wall.0.saturating_sub(now.ms_since(since))));
            self.update_open(plan, first_miss, now);
        }
        let open = group.plan.as_deref().map(|plan| plan.failover_epoch);
        self.0.retain_mut(|entry| {
            let mut history = group.history.iter();
            let closed = history.find(|closed| closed.plan.failover_epoch == entry.failover_epoch);
            let bytes = closed.and_then(|closed| closed.loss_bound_bytes);
            if bytes != entry.loss.map(|(bytes, _)| bytes) {
                entry.loss = bytes.map(|bytes| (bytes, wall));
            }
            closed.is_some() || open == Some(entry.failover_epoch)
        });
    }

    fn update_open(&mut self, plan: &Plan, first_miss: Option<WallTime>, now: MonoTime) {
        let is_switched = matches!(plan.phase, Phase::Switched { .. });
        match self.0.last_mut() {
            Some(entry) if entry.failover_epoch == plan.failover_epoch => {
                entry.switched = entry.switched.or(is_switched.then_some(now));
            }
            // This node learned of the failover only after the switch, so it saw none of the steps.
            _ if is_switched => {}
            _ => self.0.push(Observed {
                failover_epoch: plan.failover_epoch,
                first_miss: first_miss.filter(|_| !plan.cause.is_requested()),
                ..Observed::default()
            }),
        }
    }

    /// Whether the first write to a new master is still expected.
    pub(crate) fn awaits_write(&self, now: MonoTime) -> bool {
        let last = self.0.last().filter(|entry| entry.first_write.is_none());
        last.and_then(|entry| entry.switched)
            .is_some_and(|at| now.ms_since(at) / 1_000 < FIRST_WRITE_WITHIN_S)
    }

    /// Records the first write once the new master's stream has grown by more than PINGs since its promotion.
    pub(crate) fn check_first_write(&mut self, master: &InstanceFacts, wall: WallTime) {
        // A snapshot from its time as a replica has the fork of an earlier failover.
        let promoted = master
            .snapshot
            .as_ref()
            .filter(|snapshot| snapshot.follows.is_none());
        let fork = promoted.and_then(|snapshot| snapshot.former.as_ref());
        let beyond = fork
            .zip(master.report.as_ref())
            .map(|(fork, report)| report.offset.saturating_sub(fork.offset));
        let is_written = beyond.is_some_and(|bytes| {
            bytes % PING_BYTES != 0 || bytes > PING_BYTES * (FIRST_WRITE_WITHIN_S / 10 + 1)
        });
        if let Some(entry) = self.0.last_mut().filter(|_| is_written) {
            entry.first_write = Some(wall);
        }
    }
}
