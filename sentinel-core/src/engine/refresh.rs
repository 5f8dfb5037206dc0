//! Keeps this node's opinions about masters from expiring at its peers. Changed opinions are sent at once. For the rest, each
//! sentinel sends a [`Digest`] of hashes every second.
//!
//! * A receiver whose hash of the sender's opinions matches renews those about healthy masters. A hash never renews an opinion
//!   that a master is silent or down: opinions about suspect groups are resent in full.
//! * The digest also echoes the sender's hashes of its peers' opinions. A node resends its opinions until every connected peer
//!   echoes the right hash. No request message is needed, and one mechanism covers a lost frame, a restart, and a build that
//!   lacks digests or hashes differently.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use sentinel_proto::peer::{Digest, Opinion};
use sentinel_proto::types::{MasterName, NodeId};

use crate::decide::groups::GroupsCore;
use crate::decide::groups::digests::hashed;
use crate::decide::groups::{GroupObservations, GroupsEffect};
use crate::decide::quorum::mark_changed;
use crate::observe::odown::OPINION_REFRESH_MS;
use crate::time::MonoTime;

/// Up to this many groups, resending the opinions takes one small frame every other second, which is cheaper than digests.
const FEW_GROUPS: usize = 4;

impl GroupsCore {
    /// Adds the opinions that must be resent to the outgoing ones in `sent`.
    pub(super) fn refresh(
        &mut self,
        now: MonoTime,
        sent: &mut Vec<Opinion>,
        effects: &mut Vec<GroupsEffect>,
    ) {
        self.refresh.due = now.plus(OPINION_REFRESH_MS);
        self.refresh.is_odd_turn = !self.refresh.is_odd_turn;
        let is_echoed = self.groups.len() > FEW_GROUPS && self.send_digest(now, effects);
        // A peer that has just stopped matching may have missed a refresh already. Otherwise every second refresh suffices.
        let is_urgent = std::mem::replace(&mut self.refresh.was_echoed, is_echoed);
        let is_repeated = |name: &MasterName, observations: &GroupObservations| {
            let is_odd = || name.as_str().bytes().fold(0, |sum, byte| sum ^ byte) & 1 == 1;
            observations.is_suspect() || !is_echoed && (is_urgent || is_odd() == self.refresh.is_odd_turn)
        };
        sent.retain(|o| {
            self.groups
                .get(&o.master)
                .is_none_or(|observations| !is_repeated(&o.master, observations))
        });
        let groups = self
            .groups
            .iter()
            .filter(|(name, observations)| is_repeated(name, observations));
        for (opinion, formed) in groups.filter_map(|(_, observations)| observations.opinions.get(&self.me)) {
            let mut opinion = opinion.clone();
            age(&mut opinion, now.ms_since(*formed));
            sent.push(opinion);
        }
        mark_changed(sent, effects);
    }

    /// Sends the digest. Returns whether every connected peer has this node's current opinions.
    fn send_digest(&mut self, now: MonoTime, effects: &mut Vec<GroupsEffect>) -> bool {
        let own = self.hash_of(self.me);
        let all = self.connected.clone().into_iter().chain([self.me]);
        effects.push(GroupsEffect::Digest(
            all.map(|node| (node, self.hash_of(node))).collect(),
        ));
        effects.push(GroupsEffect::Confirmed(self.me, now));
        let echoes = &mut self.refresh.echoes;
        echoes.retain(|_, (_, at)| now.ms_since(*at) < 2 * OPINION_REFRESH_MS);
        self.connected.iter().all(|node| echoes.contains_key(node))
            && echoes.values().all(|(echo, _)| *echo == own)
    }

    pub(super) fn take_digest(
        &mut self,
        from: NodeId,
        digest: &Digest,
        now: MonoTime,
        effects: &mut Vec<GroupsEffect>,
    ) {
        let echo = digest.get(&self.me).copied().unwrap_or_default();
        self.refresh.echoes.insert(from, (echo, now));
        if digest.get(&from) != Some(&self.hash_of(from)) {
            return;
        }
        let opinions = self
            .groups
            .values_mut()
            .filter_map(|observations| observations.opinions.get_mut(&from));
        for (opinion, at) in opinions.filter(|(opinion, _)| opinion.is_healthy()) {
            age(opinion, now.ms_since(std::mem::replace(at, now)));
        }
        effects.push(GroupsEffect::Confirmed(from, now));
    }

    fn hash_of(&mut self, node: NodeId) -> u64 {
        let compute = || {
            let mut hasher = DefaultHasher::new();
            for (opinion, _) in self
                .groups
                .values()
                .filter_map(|observations| observations.opinions.get(&node))
            {
                (&opinion.master, hashed(opinion)).hash(&mut hasher);
            }
            hasher.finish()
        };
        let hash = *self.refresh.hashes.entry(node).or_insert_with(compute);
        debug_assert_eq!(hash, compute(), "an opinion has changed unnoticed");
        hash
    }
}

fn age(opinion: &mut Opinion, by_ms: u64) {
    opinion.class_age_ms = opinion.class_age_ms.saturating_add(by_ms);
    opinion.silent_ms = opinion.silent_ms.map(|ms| ms.saturating_add(by_ms));
}

#[cfg(test)]
#[path = "refresh_tests.rs"]
mod tests;
