//! Caches a hash of each sentinel's opinions about the masters, so that unchanged ones need not be resent. `engine/refresh.rs`
//! describes the protocol.

use std::collections::BTreeMap;

use sentinel_proto::NodeId;
use sentinel_proto::peer::Opinion;

use crate::time::MonoTime;

/// The state of the digest exchange.
#[derive(Debug, Default)]
pub(crate) struct Refresh {
    /// When to send the next digest, or to resend the opinions.
    pub(crate) due: MonoTime,
    /// Alternates at each refresh, to select which half of the healthy groups is resent.
    pub(crate) is_odd_turn: bool,
    /// The hash of this node's opinions that each peer last echoed, and when.
    pub(crate) echoes: BTreeMap<NodeId, (u64, MonoTime)>,
    /// At the last refresh, every connected peer had echoed this node's current hash.
    pub(crate) was_echoed: bool,
    /// The hash of each sentinel's opinions, cached until one of them changes.
    pub(crate) hashes: BTreeMap<NodeId, u64>,
}

impl Refresh {
    /// Invalidates the hash of `node` if `opinion` differs from `before`.
    pub(crate) fn note_opinion(&mut self, node: NodeId, opinion: &Opinion, before: Option<&Opinion>) {
        if before.is_none_or(|before| hashed(before) != hashed(opinion)) {
            self.hashes.remove(&node);
        }
    }

    /// Must be called whenever opinions are removed.
    pub(crate) fn forget_hashes(&mut self) {
        self.hashes.clear();
    }
}

pub(crate) fn hashed(opinion: &Opinion) -> impl PartialEq + std::hash::Hash + '_ {
    (without_ages(opinion), opinion.is_healthy())
}

/// The content of an opinion, without its ages.
pub(crate) fn without_ages(o: &Opinion) -> impl PartialEq + std::hash::Hash + '_ {
    let candidates = (o.promotable_replicas, u8::from(o.flags));
    (o.down, o.class, o.config_epoch, candidates, &o.address)
}
