//! From when on the group may use what came with a later version of the log (`sentinel_proto::peer::LOG_VERSION`).
//!
//! A member of an earlier build can neither store entries nor take snapshots that it does not know, so the raft_leader waits until
//! it is connected to all members, and all say that they understand it. A trusted sentinel of an earlier build that is in no group
//! counts, too: it may be about to join. A new group begins with what those understand who have met.

use std::collections::BTreeSet;

use sentinel_proto::peer::SIGNATURES_SINCE;
use sentinel_proto::types::NodeId;

use super::core::MembershipCore;
use super::types::{Effect, Topic};
use crate::replicated::Command;
use crate::time::MonoTime;

impl MembershipCore {
    pub(super) fn understand(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        let raft = &self.raft;
        if raft.state.understood >= SIGNATURES_SINCE {
            return;
        }
        let mut members: BTreeSet<NodeId> = raft.config.voters();
        members.extend(raft.config.learners.iter().copied());
        let all_are_here = members.is_subset(&self.connected_members());
        if all_are_here && !self.meets_earlier(now) {
            let command = Command::Understand {
                version: SIGNATURES_SINCE,
            };
            self.propose(Topic::Understand, vec![command], now, effects);
        }
    }

    /// What a group that this node founds now begins with.
    pub(super) fn understood_at_founding(&self, now: MonoTime) -> u32 {
        if self.meets_earlier(now) {
            0
        } else {
            SIGNATURES_SINCE
        }
    }

    /// A trusted sentinel of an earlier build is connected.
    fn meets_earlier(&self, now: MonoTime) -> bool {
        let mut others = self.trusted(now);
        others.any(|(_, peer)| peer.statement.version < SIGNATURES_SINCE)
    }
}
