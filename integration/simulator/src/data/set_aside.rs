//! Models the copy of a server that is about to be overwritten: how long it takes, and how it ends. Real servers test its contents.

use sentinel_core::commit::Group;
use sentinel_core::decide::groups::{CopyProgress, GroupsInput};
use sentinel_core::model::set_aside::{CopyResult, Failure, Reading, Saved, Tail};

use super::node::Inbound;
use super::world::World;

const TAIL_MS: u64 = 5;
const SNAPSHOT_MS: u64 = 300;

impl World {
    pub(super) fn copy(&mut self, node: usize, group: &Group, number: u64, reading: Reading) {
        let server = self.servers.number_of(&group.set_aside[&number].server);
        let is_reachable = server.is_some_and(|server| self.net.reply_arrives(node, server));
        let mut report = |after_ms, progress| {
            let input = GroupsInput::Copied(group.name.clone(), number, progress);
            self.deliver(node, after_ms, Inbound::Groups(input));
        };
        let (after_ms, result) = match reading {
            _ if !is_reachable => (TAIL_MS, Failure::Interrupted.with("it does not answer")),
            Reading::Impossible(result) => (TAIL_MS, result),
            Reading::Tail { fork, end, .. } => {
                let bytes = end.offset - fork;
                let tail = Tail {
                    end,
                    writes: 1,
                    has_database: true,
                };
                (
                    TAIL_MS,
                    CopyResult::Saved(Saved {
                        bytes,
                        tail: Some(tail),
                    }),
                )
            }
            Reading::Snapshot => {
                report(TAIL_MS, CopyProgress::SnapshotBegun);
                (SNAPSHOT_MS, CopyResult::Saved(Saved { bytes: 1, tail: None }))
            }
        };
        report(after_ms, CopyProgress::Ended(result));
    }
}
