//! Invariant: under `durability sync`, once the state has been `healthy` for longer than it takes to detect a fault, the group
//! recovers unattended from the crash of any one server.
//!
//! A test kill checks this: it kills a server for good, and keeps every other fault as it is. Source: docs/DURABILITY.md.

use sentinel_core::decide::quorum::sync::Level;

use super::super::schedule::{Fault, Target};
use super::super::world::World;
use super::Kind;

/// The 5 s for which a replica may be silent, the 5 s between surveys, and the rounding of both.
const DETECTION_MS: u64 = 12_000;
const HEALS_WITHIN_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(crate) struct TestKill {
    healthy_since: Option<u64>,
    crashed_at: Option<u64>,
}

impl World {
    /// Whether the test kill has happened. From then on, faults neither begin nor end.
    pub(crate) fn is_after_test_kill(&self) -> bool {
        self.invariants.test_kill.crashed_at.is_some()
    }

    /// Whether the history must go on until the outcome of its test kill is known.
    pub(super) fn awaits_test_kill(&self) -> bool {
        self.schedule.test_kill_from.is_some() && self.is_sync()
    }

    pub(crate) fn drive_test_kill(&mut self) {
        if let Some(crashed_at) = self.invariants.test_kill.crashed_at {
            return self.check_healing(crashed_at);
        }
        if self.schedule.test_kill_from.is_none_or(|from| self.now < from) || !self.is_reported_healthy() {
            self.invariants.test_kill.healthy_since = None;
        } else if self.now >= *self.invariants.test_kill.healthy_since.get_or_insert(self.now) + DETECTION_MS
        {
            let at = Target::Server(self.rng.index(self.servers.list.len()));
            let at = self.rng.pick(&[at, Target::Master]);
            self.fault(Fault::Kill { at, down_ms: 0 });
            self.invariants.test_kill.crashed_at = Some(self.now);
        }
    }

    /// The Raft leader has a majority, and all sentinels that it reaches say `healthy`.
    fn is_reported_healthy(&self) -> bool {
        let says_healthy = |node: usize| {
            let sync_health = self.why(node).and_then(|why| why.sync_health);
            sync_health.is_some_and(|sync_health| sync_health.level == Level::Healthy)
        };
        self.log.leader.is_some_and(|leader| {
            let mut reached = (0..self.nodes.len())
                .filter(|node| self.nodes[*node].runs(self.now) && self.net.both_ways(leader, *node));
            self.reaches_majority(leader) && reached.all(says_healthy)
        })
    }

    fn check_healing(&mut self, crashed_at: u64) {
        let is_new = |data: &_| self.servers.history.step(*data).at > crashed_at;
        if self.has_master() && self.servers.confirmed.iter().any(is_new) {
            self.coverage.note("end: a crash in a healthy group healed");
            self.done = true;
        } else if self.now > crashed_at + HEALS_WITHIN_MS {
            let message =
                format!("nothing was confirmed since the crash at {crashed_at}, in a healthy group");
            self.invariants.fail(Kind::Heals, message);
            self.done = true;
        }
    }
}
