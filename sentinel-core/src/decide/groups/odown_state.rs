//! Tracks the sentinels' agreement that a master is down, and when each stage of it began.

use sentinel_proto::types::WallTime;

use crate::commit::Step;
use crate::observe::odown::Tally;
use crate::time::MonoTime;

/// The progress from the first SDOWN to ODOWN.
#[derive(Debug, Clone, Copy, Default)]
pub struct OdownState {
    agreeing: u32,
    /// When the first sentinel reported the master down.
    first_down: Option<WallTime>,
    reached_since: Option<MonoTime>,
    since: Option<MonoTime>,
    /// The start of ODOWN on the wall clock, for the timeline.
    at: Option<WallTime>,
    /// Without crash detection, too few sentinels would agree.
    is_early: bool,
}

impl OdownState {
    /// Since when the master is objectively down.
    #[must_use]
    pub fn since(&self) -> Option<MonoTime> {
        self.since
    }

    /// Since when a quorum reports it down. This node may not agree yet.
    pub(crate) fn reached_since(&self) -> Option<MonoTime> {
        self.reached_since
    }

    /// Whether the master is objectively down only because of `crash-down-after-milliseconds`.
    pub(crate) fn is_early(&self) -> bool {
        self.is_early && self.since.is_some()
    }

    pub(crate) fn set_early(&mut self, is_early: bool) {
        self.is_early = is_early;
    }

    pub(crate) fn agreeing(&self) -> u32 {
        self.agreeing
    }

    /// The timeline's steps that precede the opening of a failover.
    pub(crate) fn steps(&self) -> Vec<(Step, WallTime)> {
        let steps = [
            (Step::FirstDown, self.first_down),
            (Step::ObjectivelyDown, self.at),
        ];
        steps
            .into_iter()
            .filter_map(|(step, at)| Some((step, at?)))
            .collect()
    }

    /// Takes a new count of the opinions. `is_suspected`: at least one sentinel reports the master down.
    pub(crate) fn count(&mut self, tally: &Tally, is_suspected: bool, now: MonoTime, wall: WallTime) {
        self.agreeing = tally.agreeing;
        // A suspicion that has passed is not the beginning of the next failover.
        self.first_down = is_suspected.then(|| self.first_down.unwrap_or(wall));
        self.reached_since = tally.reached.then(|| self.reached_since.unwrap_or(now));
    }

    pub(crate) fn begin(&mut self, now: MonoTime, wall: WallTime) {
        (self.since, self.at) = (Some(now), Some(wall));
    }

    /// Pretends that ODOWN began at `since`, after `down-after-milliseconds`, for a forecast.
    pub(crate) fn assume_since(&mut self, since: MonoTime) {
        (self.since, self.is_early) = (Some(since), false);
    }

    pub(crate) fn end(&mut self) {
        (self.since, self.first_down) = (None, None);
    }

    pub(crate) fn master_changed(&mut self) {
        self.end();
        self.reached_since = None;
    }

    /// The state in another cluster. ODOWN stands until that cluster's opinions refute it, so that its end is published.
    pub(crate) fn without_opinions(self) -> Self {
        Self {
            agreeing: 0,
            reached_since: None,
            ..self
        }
    }
}
