//! Invariant: where Redis Sentinel would wait and keep the data, no failover discards it.
//!
//! * An early failover, one before `down-after-milliseconds`, loses only the master's last writes, and is not repeated at once.
//! * A replica whose link broke long ago is promoted only after `data-grace`.
//! * A plan tries no second replica while its master is back with all its data.
//! * A named replica keeps the data that it was named with.
//! * `ACCEPT-LOSS` keeps no server that is known to be behind another.
//!
//! Source: docs/DATA.md and docs/DURABILITY.md.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_core::commit::{Plan, PlanCause};

use super::super::history::{Kind as Step, Point};
use super::super::redis::{Persistence, Process};
use super::super::world::World;
use super::Kind;

/// A sentinel reads the master's offset once a second, and allows a lag of half a second or 1 KiB beyond that.
const EARLY_LOSS: (u64, u64) = (2_500, 4_096);
/// The manual's limit for `ACCEPT-LOSS`: a replica that was cut off this recently can pass for current.
const UNSEEN_MS: u64 = 1_000;
/// Covers the sampling, drifting clocks, and the rounding of Redis's link ages.
const MARGIN_MS: u64 = 1_500;
const REATTACH_WITHIN_MS: u64 = 50_000;
const DATA_GRACE_MS: u64 = 30_000;

/// What the servers were doing, as the simulation knows it.
#[derive(Debug, Default)]
pub(super) struct BestCopy {
    /// When each server last answered all sentinels as a master.
    answered_at: BTreeMap<usize, u64>,
    /// The addresses at which an unrelated server ran last. The data that the simulation remembers there is not that server's.
    foreign: BTreeSet<usize>,
    /// The master that the last automatic failover replaced and when, until it is linked again.
    unattached: Option<(usize, u64)>,
    /// When a failover was last proposed.
    pub(super) proposed_at: u64,
    /// The data of the named replica when its plan was opened.
    named: Option<Point>,
}

impl World {
    pub(super) fn sample_copies(&mut self) {
        for server in 0..self.servers.list.len() {
            let Some(process) = self.servers.process(server) else {
                continue;
            };
            let is_master = process.is_master();
            let is_reached = (0..self.nodes.len()).all(|node| self.answering(node, server).is_some());
            // A process that ends before any sentinel has connected to it has answered nobody.
            let is_known = (0..self.nodes.len())
                .any(|node| self.facts(node, server).is_some_and(|facts| facts.connected));
            let serves =
                is_master && is_reached && is_known && !process.is_busy(self.now) && !process.disk_full;
            let copies = &mut self.invariants.best_copy;
            match self.servers.list[server].is_foreign() {
                true => copies.foreign.insert(server),
                false => copies.foreign.remove(&server),
            };
            if serves {
                copies.answered_at.insert(server, self.now);
            }
            copies.unattached.take_if(|(old, _)| *old == server && !is_master);
        }
    }

    /// Checks the entry that has just been committed.
    pub(super) fn check_best_copy(&mut self) -> Option<()> {
        let [.., before, after] = self.log.states.as_slice() else {
            return None;
        };
        let (before, after) = (before.groups.get(&self.master)?, after.groups.get(&self.master)?);
        let plan = after.plan.as_deref()?;
        let (old, new) = (
            self.servers.number_of(&plan.old_address)?,
            self.servers.number_of(plan.phase.replica()?)?,
        );
        let chosen = self.servers.process(new)?;
        let is_opened = before.plan.is_none();
        let is_chosen = before.plan.as_ref().and_then(|plan| plan.phase.replica()) != plan.phase.replica();
        let is_switched = before.address != after.address;
        let complaint = match plan.cause {
            PlanCause::ObjectivelyDown { .. } if is_switched => {
                self.invariants.best_copy.unattached = Some((old, self.now));
                None
            }
            PlanCause::ObjectivelyDown { .. } if is_opened && self.is_second_early_failover(old) => {
                Some("follows another too soon")
            }
            PlanCause::ObjectivelyDown { .. } if is_chosen && after.ledger.is_none() => {
                self.complaint_about_choice(plan, old, chosen)
            }
            PlanCause::Named { accept_loss: false } if is_opened => {
                self.invariants.best_copy.named = Some(chosen.data);
                None
            }
            PlanCause::Named { accept_loss: false } if is_switched => {
                let is_of_old_master = |data| {
                    self.servers.process(old).is_some_and(|master| {
                        master.started < self.invariants.plan_opened_at && self.lacks(master.data, data) == 0
                    })
                };
                let named = self.invariants.best_copy.named?;
                (self.lacks(chosen.data, named) > 0 && !is_of_old_master(chosen.data))
                    .then_some("lost the data that it was named with")
            }
            _ => None,
        };
        let message = format!("plan {} with R{new} {}", plan.failover_epoch, complaint?);
        self.invariants.fail(Kind::BestCopy, message);
        Some(())
    }

    /// How many client writes of `other` are missing in `data`.
    fn lacks(&self, data: Point, other: Point) -> u64 {
        self.servers.history.excess(other, data).0
    }

    /// The time from the first client write that `data` lacks to the end of `other`; `None` if it lacks none.
    fn lost_ms(&self, data: Point, other: Point) -> Option<u64> {
        if self.lacks(data, other) == 0 {
            return None;
        }
        let history = &self.servers.history;
        let mut first_lost = history.towards(history.common(data, other), other);
        while !matches!(history.step(first_lost).kind, Step::Write | Step::Flush) {
            first_lost = history.towards(first_lost, other);
        }
        Some(history.step(other).at - history.step(first_lost).at)
    }

    /// How long a server has not answered.
    fn absent_ms(&self, server: usize) -> u64 {
        let answered_at = self.invariants.best_copy.answered_at.get(&server);
        self.now - answered_at.copied().unwrap_or(0)
    }

    fn is_early(&self, old: usize) -> bool {
        self.servers.process(old).is_none() && self.absent_ms(old) + MARGIN_MS < self.schedule.down_after
    }

    fn is_second_early_failover(&self, old: usize) -> bool {
        let unattached = self.invariants.best_copy.unattached;
        // A plan against an unrelated server never waits, and may be committed after that server has ended.
        let was_foreign = self.invariants.best_copy.foreign.contains(&old);
        // A slow commit does not make a decision early, if the master has answered only since.
        let copies = &self.invariants.best_copy;
        self.is_early(old)
            && copies
                .answered_at
                .get(&old)
                .is_none_or(|at| *at <= copies.proposed_at)
            && !was_foreign
            && unattached.is_some_and(|(_, at)| self.now - at < REATTACH_WITHIN_MS)
    }

    fn complaint_about_choice(&self, plan: &Plan, old: usize, chosen: &Process) -> Option<&'static str> {
        let server = &self.servers.list[old];
        let master = server.process.as_ref().filter(|master| master.is_master());
        let best = master.map_or(server.last_data, |master| master.data);
        if server.is_foreign() || self.invariants.best_copy.foreign.contains(&old) {
            return None;
        }
        let lost_ms = self.lost_ms(chosen.data, best)?;
        let lost_bytes = self.servers.history.excess(best, chosen.data).1;
        let absent_ms = self.absent_ms(old);
        let unlinked_ms = (chosen.upstream)
            .and_then(|upstream| Some(self.now - upstream.down_since.filter(|_| !chosen.is_linked())?));
        let is_refused_by_redis_sentinel =
            unlinked_ms > Some(absent_ms + 11 * self.schedule.down_after + MARGIN_MS);
        let is_stalled = master.is_some_and(|master| master.is_hung(self.now));
        let is_back = master.is_some_and(|master| {
            let serves_since = master.loading_until.max(master.hung_until);
            master.started > self.invariants.plan_opened_at
                && serves_since + MARGIN_MS / 10 < self.now
                && self.lacks(master.data, server.last_data) == 0
        });
        let complaints = [
            (
                self.is_early(old) && lost_ms > EARLY_LOSS.0 && lost_bytes > EARLY_LOSS.1,
                "is early, and loses older writes",
            ),
            (
                is_refused_by_redis_sentinel
                    && is_stalled
                    && absent_ms < self.schedule.data_grace.unwrap_or(DATA_GRACE_MS),
                "promotes a replica whose link broke long ago",
            ),
            (
                is_back && !plan.failed.is_empty(),
                "tries another replica, although the master is back",
            ),
        ];
        complaints
            .into_iter()
            .find_map(|(applies, complaint)| applies.then_some(complaint))
    }

    /// Checks the server that `ACCEPT-LOSS` would keep under `durability sync`, among those that `node` reaches.
    pub(crate) fn check_kept_copy(&mut self, node: usize, kept: usize) -> Option<()> {
        let (master, data) = (self.committed_master(), self.servers.process(kept)?.data);
        let has_position = |process: &Process| process.upstream.is_some_and(|upstream| upstream.has_position);
        let is_better = |server: &usize| {
            let Some(process) = self
                .answering(node, *server)
                .filter(|process| process.started + MARGIN_MS < self.now)
            else {
                return false;
            };
            // A route that has just been repaired has no connection yet.
            if !self.facts(node, *server).is_some_and(|facts| facts.connected) {
                return false;
            }
            let settings = &self.servers.list[*server].settings;
            let is_known = match settings.persistence {
                // An AOF has no offset, so only writes that a sentinel has had time to see are known.
                Persistence::Aof => {
                    *server == master
                        && settings.fsyncs_always
                        && self.lost_ms(data, process.data) > Some(UNSEEN_MS)
                }
                Persistence::Rdb | Persistence::Nothing => {
                    has_position(process)
                        && Some(process.id) == self.servers.process(kept).map(|kept| kept.id)
                }
            };
            is_known && self.lacks(data, process.data) > 0 && self.lacks(process.data, data) == 0
        };
        let better = (0..self.servers.list.len()).find(is_better)?;
        self.invariants.fail(
            Kind::BestCopy,
            format!("accept-loss keeps R{kept}, which is behind R{better}"),
        );
        Some(())
    }
}
