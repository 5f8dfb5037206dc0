//! What the others have not been told of an instance yet, and when they are to hear of it.

use crate::model::instance::InstanceFacts;
use crate::time::MonoTime;

/// How facts differ from those of before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Change {
    /// Not at all.
    None,
    /// In their [`crate::model::instance::Progress`].
    Progress,
    /// In more, and all goes on as it did: counts of keys, rates.
    Details,
    /// An opinion may be another one for it.
    Significant,
}

impl Change {
    pub(super) fn between(before: &InstanceFacts, facts: &InstanceFacts) -> Self {
        match facts.goes_on(before) {
            _ if facts == before => Self::None,
            true => Self::Details,
            false => Self::Significant,
        }
    }
}

/// See the module's description.
#[derive(Debug, Clone, Copy)]
pub(super) struct Publication {
    at: MonoTime,
    /// The greatest since then.
    unpublished: Change,
    /// What was last told only said that all goes on.
    pub(super) repeats_itself: bool,
}

impl Publication {
    /// Everybody begins with the facts of that time.
    pub(super) fn new(now: MonoTime) -> Self {
        Self {
            at: now,
            unpublished: Change::None,
            repeats_itself: false,
        }
    }

    /// Takes in what a step changed. Returns how much is to be told now, which then counts as told: of an instance that is well and goes
    /// on, nothing within `repeat_ms`.
    pub(super) fn after(&mut self, change: Change, is_well: bool, repeat_ms: u64, now: MonoTime) -> Change {
        self.unpublished = self.unpublished.max(change);
        let goes_on = is_well && self.unpublished < Change::Significant;
        if self.unpublished == Change::None || goes_on && now.ms_since(self.at) < repeat_ms {
            return Change::None;
        }
        let unpublished = std::mem::replace(&mut self.unpublished, Change::None);
        let repeated = std::mem::replace(&mut self.repeats_itself, goes_on);
        self.at = now;
        match (goes_on, repeated) {
            (false, _) => Change::Significant,
            // News are told twice: whoever did not know the group yet has dropped them.
            (true, false) => Change::Details,
            (true, true) => unpublished,
        }
    }
}
