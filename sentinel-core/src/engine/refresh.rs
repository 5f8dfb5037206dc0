//! Keeping opinions from expiring. What changes is sent at once; of the rest a sentinel says a [`Digest`] each second.
//!
//! * Who has the same hash of the speaker's opinions has heard the calm ones again. That a master is silent or down is never kept
//!   alive by a hash: opinions of suspect groups are repeated in full.
//! * The digest also says what the speaker has of the others. As long as one connected sentinel does not say that it has ours, they
//!   are repeated. So nobody asks for anything: a lost frame, a restart, and a build that knows no digests or hashes differently
//!   are all the same case.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use sentinel_proto::peer::{Digest, Opinion};
use sentinel_proto::types::{MasterName, NodeId};

use crate::decide::groups::GroupsCore;
use crate::decide::groups::digests::hashed;
use crate::decide::groups::{GroupObservations, GroupsEffect};
use crate::decide::quorum::show;
use crate::observe::odown::OPINION_REFRESH_MS;
use crate::time::MonoTime;

/// The opinions of so few groups are one small frame every other second: less than their digests.
const FEW: usize = 4;

impl GroupsCore {
    /// Adds to the opinions that are about to be sent those that have to be repeated.
    pub(super) fn refresh(
        &mut self,
        now: MonoTime,
        sent: &mut Vec<Opinion>,
        effects: &mut Vec<GroupsEffect>,
    ) {
        self.refresh.due = now.plus(OPINION_REFRESH_MS);
        self.refresh.is_odd_turn = !self.refresh.is_odd_turn;
        let is_echoed = self.groups.len() > FEW && self.say_digest(now, effects);
        // Who has ceased to match may have missed a turn already. Else every other turn is in time.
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
        show(sent, effects);
    }

    /// Returns whether all who are connected have this node's opinions as they are.
    fn say_digest(&mut self, now: MonoTime, effects: &mut Vec<GroupsEffect>) -> bool {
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
        for (opinion, at) in opinions.filter(|(opinion, _)| opinion.is_calm()) {
            age(opinion, now.ms_since(std::mem::replace(at, now)));
        }
        effects.push(GroupsEffect::Confirmed(from, now));
    }

    fn hash_of(&mut self, node: NodeId) -> u64 {
        let anew = || {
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
        let hash = *self.refresh.hashes.entry(node).or_insert_with(anew);
        debug_assert_eq!(hash, anew(), "an opinion has changed unnoticed");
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
