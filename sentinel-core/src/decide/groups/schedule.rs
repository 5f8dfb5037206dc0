//! Schedules each group's next evaluation, so that a timer tick handles only the groups that are due.
//!
//! Most groups are healthy and unchanged. They are evaluated only occasionally, at staggered times, for the rules that depend on
//! time alone.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::types::MasterName;

use crate::observe::monitor::MANY_GROUPS;
use crate::time::{MonoTime, spread};

/// The evaluation period of an unchanged group. Anything that is due earlier requests its own time.
const IDLE_MS: u64 = 3_000;
/// The period above `MANY_GROUPS` groups, which is about how often INFO is read.
const MANY_IDLE_MS: u64 = 9_000;
/// Periods are shortened by up to a fifth, so that groups that were evaluated together drift apart.
const SPREAD: u64 = 5;
/// Periods are longer still above this many groups, where evaluating idle ones would take a fourteenth of all CPU time.
const VERY_MANY_GROUPS: usize = 1_000;
/// The range of periods above `VERY_MANY_GROUPS` groups. Every second evaluation then records the group's offsets, so they are
/// about a minute old at most, and the groups do not all record in the same few seconds.
const VERY_MANY_IDLE_MS: (u64, u64) = (15_300, 29_000);
/// With many groups, times are rounded down to this grid so that groups share wake-ups.
const GRID_MS: u64 = 200;

/// The next evaluation time of each group.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    due: BTreeSet<(MonoTime, MasterName)>,
    by_name: BTreeMap<MasterName, MonoTime>,
}

impl Schedule {
    /// Reschedules a group that was just evaluated: at `at` or after its regular period, whichever is earlier.
    pub(crate) fn reschedule(&mut self, name: &MasterName, at: Option<MonoTime>, now: MonoTime) {
        let between = |(least, most): (u64, u64)| {
            now.plus(most.saturating_sub(spread(name, most.saturating_sub(least))))
        };
        let about = |ms: u64| between((ms.saturating_sub(ms / SPREAD), ms));
        let on_grid = |at: MonoTime| MonoTime((at.0 / GRID_MS).saturating_mul(GRID_MS));
        let regular = match self.by_name.len() {
            count if count > VERY_MANY_GROUPS => on_grid(between(VERY_MANY_IDLE_MS)),
            count if count > MANY_GROUPS => on_grid(about(MANY_IDLE_MS)),
            _ => about(IDLE_MS),
        };
        let at = at.map_or(regular, |at| at.min(regular));
        let before = self.by_name.get_mut(name);
        if let Some(before) = before {
            let before = std::mem::replace(before, at);
            if before != at {
                self.due.remove(&(before, name.clone()));
                self.due.insert((at, name.clone()));
            }
        } else {
            self.by_name.insert(name.clone(), at);
            self.due.insert((at, name.clone()));
        }
    }

    /// Brings a group's next evaluation forward to `at`, unless it is earlier.
    pub(crate) fn advance(&mut self, name: &MasterName, at: MonoTime, now: MonoTime) {
        if self.by_name.get(name).is_none_or(|next| at < *next) {
            self.reschedule(name, Some(at), now);
        }
    }

    pub(crate) fn forget(&mut self, name: &MasterName) {
        if let Some(at) = self.by_name.remove(name) {
            self.due.remove(&(at, name.clone()));
        }
    }

    /// When the next group is due.
    pub(crate) fn next(&self) -> Option<MonoTime> {
        self.due.first().map(|(at, _)| *at)
    }

    /// The groups that are due. Each must be rescheduled or forgotten before the next call.
    pub(crate) fn due(&self, now: MonoTime) -> Vec<MasterName> {
        let due = self.due.iter().take_while(|(at, _)| *at <= now);
        due.map(|(_, name)| name.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_group_is_due_once_at_its_latest_time() {
        let [a, b, c] = ["a", "b", "c"].map(|name| MasterName::new(name).unwrap());
        let (mut schedule, now) = (Schedule::default(), MonoTime(0));
        schedule.reschedule(&a, Some(MonoTime(5)), now);
        schedule.reschedule(&b, Some(MonoTime(3)), now);
        schedule.reschedule(&c, Some(MonoTime(4)), now);
        schedule.reschedule(&b, Some(MonoTime(7)), now);
        schedule.forget(&c);
        assert_eq!(schedule.next(), Some(MonoTime(5)));
        assert_eq!(schedule.due(MonoTime(4)), []);
        assert_eq!(schedule.due(MonoTime(6)), std::slice::from_ref(&a));
        schedule.reschedule(&a, None, MonoTime(6));
        assert_eq!(schedule.due(MonoTime(7)), std::slice::from_ref(&b));
        schedule.reschedule(&b, None, MonoTime(7));
        let regular = schedule.next().unwrap();
        let soonest = 6 + IDLE_MS - IDLE_MS / SPREAD;
        assert!(
            (MonoTime(soonest)..=MonoTime(7 + IDLE_MS)).contains(&regular),
            "{regular:?}"
        );
    }

    #[test]
    fn the_idle_period_grows_with_the_number_of_groups() {
        for (count, calm_ms) in [
            (MANY_GROUPS, IDLE_MS),
            (VERY_MANY_GROUPS, MANY_IDLE_MS),
            (VERY_MANY_GROUPS + 1, VERY_MANY_IDLE_MS.1),
        ] {
            let mut schedule = Schedule::default();
            for number in (0..count).chain(0..count) {
                schedule.reschedule(&MasterName::new(format!("m{number}")).unwrap(), None, MonoTime(0));
            }
            assert!(schedule.next() > Some(MonoTime(calm_ms / 2)), "{count}");
            assert_eq!(schedule.due(MonoTime(calm_ms)).len(), count);
        }
    }
}
