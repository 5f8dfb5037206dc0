//! Delays the next failover of a group after one has failed. Each attempt is a *plan* in the Raft log.

use crate::commit::{Group, PlanOutcome};
use crate::time::MonoTime;

/// A plan that ends this soon after it could be opened concerns the same suspicion as the previous plan.
const PROMPT_MS: u64 = 250;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FailoverBackoff {
    /// The failover epoch of the last closed plan.
    last_closed: u64,
    failures: u32,
    not_before: Option<MonoTime>,
}

impl FailoverBackoff {
    pub(crate) fn new(group: &Group) -> Self {
        Self {
            last_closed: last_closed(group),
            ..Self::default()
        }
    }

    pub(crate) fn not_before(&self) -> Option<MonoTime> {
        self.not_before
    }

    #[cfg(test)]
    pub(crate) fn delay_until(&mut self, at: MonoTime) {
        self.not_before = Some(at);
    }

    /// Takes a new committed state. After a failure, the delay doubles from 0.1 s to 5 s.
    ///
    /// A master that recovers is not a failure, unless the plan just before ended in the same way. Then the sentinel that opens
    /// plans and the one that closes them disagree, and would fill the log.
    pub(crate) fn update(&mut self, group: &Group, now: MonoTime) {
        if std::mem::replace(&mut self.last_closed, last_closed(group)) == self.last_closed {
            return;
        }
        let mut outcomes = group.history.iter().rev().map(|closed| &closed.outcome);
        let is_prompt = self.not_before.is_some_and(|at| now.ms_since(at) < PROMPT_MS);
        let has_failed = match outcomes.next() {
            Some(last @ PlanOutcome::MasterReturned) => is_prompt && outcomes.next() == Some(last),
            last => last.is_some_and(|outcome| !outcome.switched()),
        };
        let delay_ms = 100u64.saturating_mul(1 << self.failures.min(6)).min(5_000);
        (self.failures, self.not_before) = match has_failed {
            true => (self.failures.saturating_add(1), Some(now.plus(delay_ms))),
            false => (0, Some(now)),
        };
    }
}

fn last_closed(group: &Group) -> u64 {
    group
        .history
        .last()
        .map_or(0, |closed| closed.plan.failover_epoch)
}
