//! Decides when a monitor publishes its facts to the engine. Significant changes go at once, and routine ones are rate-limited.

use crate::model::instance::InstanceFacts;
use crate::time::MonoTime;

/// How much the facts have changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Change {
    None,
    /// Only their [`crate::model::instance::Progress`] changed.
    Progress,
    /// Details such as key counts or rates changed too, and the server is still healthy.
    Details,
    /// The change may affect this node's opinion of the master.
    Significant,
}

impl Change {
    pub(super) fn between(before: &InstanceFacts, facts: &InstanceFacts) -> Self {
        match facts.is_healthy_and_unchanged(before) {
            _ if facts == before => Self::None,
            true => Self::Details,
            false => Self::Significant,
        }
    }
}

/// When the facts were last published, and what has changed since.
#[derive(Debug, Clone, Copy)]
pub(super) struct Publication {
    at: MonoTime,
    /// The largest change since `at`.
    unpublished: Change,
    /// The last publication was routine.
    pub(super) was_routine: bool,
    /// No `INFO` has arrived since the master changed. The next one is significant even if it shows nothing new: a replaced master
    /// is paused and demoted only on a report from after the switch.
    pub(super) awaits_info: bool,
}

impl Publication {
    /// The initial facts count as published.
    pub(super) fn new(now: MonoTime) -> Self {
        Self {
            at: now,
            unpublished: Change::None,
            was_routine: false,
            awaits_info: false,
        }
    }

    /// Takes a step's change, and returns what to publish now, which then counts as published. Routine changes of a healthy server
    /// are published at most once in `repeat_ms`.
    pub(super) fn after(
        &mut self,
        change: Change,
        is_healthy: bool,
        repeat_ms: u64,
        now: MonoTime,
    ) -> Change {
        self.unpublished = self.unpublished.max(change);
        let is_healthy_and_unchanged = is_healthy && self.unpublished < Change::Significant;
        if self.unpublished == Change::None || is_healthy_and_unchanged && now.ms_since(self.at) < repeat_ms {
            return Change::None;
        }
        let unpublished = std::mem::replace(&mut self.unpublished, Change::None);
        let repeated = std::mem::replace(&mut self.was_routine, is_healthy_and_unchanged);
        self.at = now;
        match (is_healthy_and_unchanged, repeated) {
            (false, _) => Change::Significant,
            // Full facts are sent twice, because the engine drops those of a group that it does not know yet.
            (true, false) => Change::Details,
            (true, true) => unpublished,
        }
    }
}
