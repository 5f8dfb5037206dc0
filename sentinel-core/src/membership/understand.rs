//! From when on the group may use what came with a later version of the log (`sentinel_proto::peer::LOG_VERSION`).
//!
//! A member of an earlier build can neither store entries nor take snapshots that it does not know, so the raft_leader waits until
//! it is connected to all members, and all say that they understand it. A trusted sentinel of an earlier build that is in no group
//! counts, too: it may be about to join. A new group begins with what those understand who have met.

use std::collections::BTreeSet;

use sentinel_proto::peer::{
    DURABILITY_SINCE, NOWHERE_SINCE, POSITIONS_SINCE, PROTECTION_SINCE, SIGNATURES_SINCE,
};
use sentinel_proto::types::NodeId;

use super::core::MembershipCore;
use super::types::{Effect, Topic};
use crate::replicated::Command;
use crate::time::MonoTime;

/// The versions that changed the log, the latest first.
const VERSIONS: [u32; 5] = [
    NOWHERE_SINCE,
    DURABILITY_SINCE,
    PROTECTION_SINCE,
    POSITIONS_SINCE,
    SIGNATURES_SINCE,
];

impl MembershipCore {
    pub(super) fn understand(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        let (raft, version) = (&self.raft, self.understood_by_all(now));
        if raft.state.understood >= version {
            return;
        }
        let mut members: BTreeSet<NodeId> = raft.config.voters();
        members.extend(raft.config.learners.iter().copied());
        if members.is_subset(&self.connected_members()) {
            self.propose(
                Topic::Understand,
                vec![Command::Understand { version }],
                now,
                effects,
            );
        }
    }

    /// The latest version that all trusted sentinels understand who are connected; 0 = that of the first builds.
    pub(super) fn understood_by_all(&self, now: MonoTime) -> u32 {
        let is_understood = |version: &u32| {
            self.trusted(now)
                .all(|(_, peer)| peer.statement.version >= *version)
        };
        VERSIONS.into_iter().find(is_understood).unwrap_or(0)
    }
}
