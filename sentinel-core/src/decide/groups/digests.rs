//! Hashes of the opinions that each sentinel holds, so that unchanged opinions need not be sent again.

use std::collections::BTreeMap;

use sentinel_proto::NodeId;
use sentinel_proto::peer::Opinion;

use crate::time::MonoTime;

/// See the module's description.
#[derive(Debug, Default)]
pub(crate) struct Refresh {
    pub(crate) due: MonoTime,
    pub(crate) is_odd_turn: bool,
    /// What each sentinel last said that it has of this one's opinions, and when.
    pub(crate) echoes: BTreeMap<NodeId, (u64, MonoTime)>,
    pub(crate) was_echoed: bool,
    /// Of each sentinel's opinions, as long as none of them says anything else.
    pub(crate) hashes: BTreeMap<NodeId, u64>,
}

impl Refresh {
    /// An opinion of that sentinel takes the place of `before`.
    pub(crate) fn replaces(&mut self, node: NodeId, opinion: &Opinion, before: Option<&Opinion>) {
        if before.is_none_or(|before| hashed(before) != hashed(opinion)) {
            self.hashes.remove(&node);
        }
    }

    /// Opinions are gone.
    pub(crate) fn forget_hashes(&mut self) {
        self.hashes.clear();
    }
}

pub(crate) fn hashed(opinion: &Opinion) -> impl PartialEq + std::hash::Hash + '_ {
    (gist(opinion), opinion.is_calm())
}

/// What an opinion says, without its ages.
pub(crate) fn gist(o: &Opinion) -> impl PartialEq + std::hash::Hash + '_ {
    let candidates = (o.promotable_replicas, o.holds_candidate);
    (o.down, o.class, o.config_epoch, candidates, &o.address)
}
