//! R15: absent members lose their vote, and then their place.

use std::collections::BTreeSet;

use sentinel_proto::NodeId;

use super::{ConfigChange, LineIs, MAX_MEMBERS, MembershipCore};
use crate::time::MonoTime;

/// An even number of voters drops one that has been unreachable for this long.
const DEMOTE_MS: u64 = 5_000;
/// A learner that has been unreachable for this long is forgotten.
const FORGET_MS: u64 = 3_600_000;
/// Only `remove` goes below this many voters.
const FEWEST_VOTERS: usize = 3;

impl MembershipCore {
    /// Notes since when each member has been disconnected.
    pub(super) fn note_absent(&mut self, now: MonoTime) {
        let config = &self.raft.config;
        let absent = &(&config.new | &config.learners) - &self.connected_members();
        self.absent = absent
            .into_iter()
            .map(|node| (node, self.absent.get(&node).copied().unwrap_or(now)))
            .collect();
    }

    /// An absent voter whose demotion costs nothing: 2n voters tolerate no more failures than 2n - 1.
    pub(super) fn surplus_voter(&self) -> Option<NodeId> {
        let voters = &self.raft.config.new;
        let absent = self.absent.iter().filter(|(node, _)| voters.contains(node));
        let (node, _) = absent.min_by_key(|(_, since)| **since)?;
        (voters.len() > FEWEST_VOTERS && voters.len() % 2 == 0).then_some(*node)
    }

    /// Demotes the surplus voter once it is unreachable or has shut down.
    pub(super) fn demotion(&self, now: MonoTime) -> Option<ConfigChange> {
        let node = self.surplus_voter()?;
        let line = self
            .raft
            .state
            .members
            .get(&node)
            .and_then(|member| self.lines.get(&member.address));
        let is_due =
            matches!(line, Some(LineIs::Nobody(_))) || now.ms_since(*self.absent.get(&node)?) >= DEMOTE_MS;
        is_due.then_some(ConfigChange::Demote(node))
    }

    /// Whether a learner has been absent for an hour, has a successor, or takes the last free place.
    pub(super) fn is_to_forget(&self, learner: NodeId, now: MonoTime) -> bool {
        let members = &self.raft.state.members;
        let Some((since, old)) = self.absent.get(&learner).zip(members.get(&learner)) else {
            return false;
        };
        let connected = self.connected_members();
        let mut present = connected.iter().filter_map(|node| members.get(node));
        now.ms_since(*since) >= FORGET_MS
            || members.len() >= MAX_MEMBERS
            || present.any(|new| new.key == old.key || new.address == old.address)
    }

    /// The members that `SENTINEL RESET` forgets: those that are not connected, as long as three voters remain.
    #[must_use]
    pub fn forgotten_by_reset(&self) -> BTreeSet<NodeId> {
        let (config, connected) = (&self.raft.config, self.connected_members());
        let voters = config
            .new
            .difference(&connected)
            .take(config.new.len().saturating_sub(FEWEST_VOTERS));
        config
            .learners
            .difference(&connected)
            .chain(voters)
            .copied()
            .collect()
    }

    /// Whether stopping this voter now would cost a majority that a pending change is about to secure.
    pub(super) fn is_needed_for_change(&self, now: MonoTime) -> bool {
        let config = &self.raft.config;
        let is_newcomer = |(_, peer): (_, &super::core::Peer)| {
            [0, self.raft.gid].contains(&peer.statement.gid) && !config.is_voter(peer.statement.raft_id)
        };
        let mut others = self.connected_members();
        let has_majority = config.is_majority(&others);
        others.remove(&self.raft.raft_id);
        has_majority
            && !config.is_majority(&others)
            && config.new.len() >= FEWEST_VOTERS
            && (config.old.is_some() || self.surplus_voter().is_some() || self.trusted(now).any(is_newcomer))
    }
}
