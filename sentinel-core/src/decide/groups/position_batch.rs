//! Batches the replication offsets of many groups into one log entry, delaying them by a second at most.
//!
//! Nothing waits for the entry, so it never delays a failover. If it is lost, the next evaluation proposes the offsets again.

use super::types::GroupsEffect;
use crate::commit::{Command, MAX_POSITIONS, Positions};

/// The positions that have not been proposed yet.
#[derive(Debug, Default)]
pub(crate) struct PositionBatch(Vec<Positions>);

impl PositionBatch {
    /// Adds a group's positions, replacing any that are already in the batch.
    pub(crate) fn add(&mut self, positions: Positions, effects: &mut Vec<GroupsEffect>) {
        self.0.retain(|other| other.master != positions.master);
        self.0.push(positions);
        if self.0.len() >= MAX_POSITIONS {
            self.send(effects);
        }
    }

    pub(crate) fn send(&mut self, effects: &mut Vec<GroupsEffect>) {
        if !self.0.is_empty() {
            let groups = std::mem::take(&mut self.0);
            effects.push(GroupsEffect::ProposeUntracked(Command::RecordPositions {
                groups,
            }));
        }
    }
}

#[cfg(test)]
mod tests {
    use sentinel_proto::types::{MasterName, WallTime};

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
            position_batch.add(positions, &mut effects);
        }
        position_batch.send(&mut effects);
        position_batch.send(&mut effects);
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
