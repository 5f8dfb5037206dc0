//! Collects the replication offsets of many groups, and proposes them together. A synced write costs the disk some 30 KB however
//! little it holds, so the entries that share one cost far less than the same entries one by one.
//!
//! Nothing waits for an entry, so it never delays a failover. If it is lost, the next evaluation proposes the offsets again.

use std::collections::BTreeMap;

use sentinel_proto::MasterName;

use super::types::GroupsEffect;
use crate::commit::{Command, MAX_POSITIONS, Positions};
use crate::time::MonoTime;

/// Each ten groups lengthen the time between batches by a second, up to this many.
const MAX_PERIOD_S: u64 = 10;

/// The positions that have not been proposed yet.
#[derive(Debug, Default)]
pub(crate) struct PositionBatch {
    waiting: BTreeMap<MasterName, Positions>,
    due: MonoTime,
}

impl PositionBatch {
    /// Adds a group's positions, replacing any that are already in the batch.
    pub(crate) fn add(&mut self, positions: Positions) {
        self.waiting.insert(positions.master.clone(), positions);
    }

    /// Proposes the batch if it is due. `groups` is the number of all groups.
    pub(crate) fn send(&mut self, groups: usize, now: MonoTime, effects: &mut Vec<GroupsEffect>) {
        if now < self.due {
            return;
        }
        let period_s = u64::try_from(groups / 10).map_or(MAX_PERIOD_S, |s| s.min(MAX_PERIOD_S));
        self.due = now.plus(period_s.saturating_mul(1_000));
        let mut waiting = std::mem::take(&mut self.waiting).into_values().peekable();
        while waiting.peek().is_some() {
            let groups = waiting.by_ref().take(MAX_POSITIONS).collect();
            effects.push(GroupsEffect::ProposeUntracked(Command::RecordPositions {
                groups,
            }));
        }
    }
}

#[cfg(test)]
mod tests {
    use sentinel_proto::types::WallTime;

    use super::*;
    use crate::commit::limits;

    #[test]
    fn batches_list_each_group_once_and_respect_the_log_limits() {
        let (mut position_batch, mut effects) = (PositionBatch::default(), Vec::new());
        for number in [0, 0].into_iter().chain(0..=MAX_POSITIONS) {
            let positions = Positions {
                master: MasterName::new(format!("m{number}")).unwrap(),
                config_epoch: 0,
                observed_at: WallTime(1),
                servers: Vec::new(),
            };
            position_batch.add(positions);
        }
        position_batch.due = MonoTime(10_000);
        position_batch.send(2_000, MonoTime(9_999), &mut effects);
        assert_eq!(effects, []);
        for now in [10_000, 20_000] {
            position_batch.send(2_000, MonoTime(now), &mut effects);
        }
        let size = |effect: &GroupsEffect| match effect {
            GroupsEffect::ProposeUntracked(command @ Command::RecordPositions { groups }) => {
                limits::check(command).map(|()| groups.len())
            }
            other => panic!("{other:?}"),
        };
        let sizes: Vec<_> = effects.iter().map(size).collect();
        assert_eq!(sizes, [Ok(MAX_POSITIONS), Ok(1)]);
    }
}
