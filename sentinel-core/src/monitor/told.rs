//! What the others were last told of an instance, and when they are to hear of it again.

use std::sync::Arc;

use crate::instance::InstanceFacts;
use crate::time::MonoTime;

/// See the module's description.
#[derive(Debug)]
pub(super) struct Told {
    pub(super) facts: Arc<InstanceFacts>,
    at: MonoTime,
    /// All goes on as it was told, as of the last look.
    goes_on: bool,
    /// What was last told only said that.
    pub(super) repeats_itself: bool,
}

impl Told {
    /// Everybody begins with these.
    pub(super) fn new(facts: &InstanceFacts, now: MonoTime) -> Self {
        Self {
            facts: Arc::new(facts.clone()),
            at: now,
            goes_on: false,
            repeats_itself: false,
        }
    }

    /// Whether these facts are to be told now; then they count as told. `may_differ`: in more than when somebody answered last.
    /// Texts are compared only then: most steps are for a probe, or its answer. Where nothing is new, not within `repeat_ms`.
    pub(super) fn is_to_hear(
        &mut self,
        facts: &InstanceFacts,
        may_differ: bool,
        repeat_ms: u64,
        now: MonoTime,
    ) -> bool {
        if may_differ {
            self.goes_on = facts.goes_on(&self.facts);
        }
        let waits = now.ms_since(self.at) < repeat_ms && self.goes_on;
        if waits || *facts == *self.facts {
            return false;
        }
        self.repeats_itself = self.goes_on;
        self.facts = Arc::new(facts.clone());
        self.at = now;
        self.goes_on = facts.is_well();
        true
    }
}
