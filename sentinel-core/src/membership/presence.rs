//! Determines which members are connected, which are absent, and which will never return under their Raft ID.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::peer::LeaveReason;
use sentinel_proto::types::{NodeId, PublicKey};

use super::knowledge::Knowledge;
use super::mutants::Mutant;
use super::types::{Config, Dialled};
use super::{GONE_MS, HELLO_MS, IN_FLIGHT_ENTRIES};
use crate::commit::Member;
use crate::time::MonoTime;

/// Only `remove` goes below this many voters.
pub(super) const MIN_VOTERS: usize = 3;

/// The evidence that a member will never return under its Raft ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Gone {
    /// It says that it has left.
    Left(LeaveReason),
    /// Another key answers at its address, and its own has been silent for [`GONE_MS`].
    Replaced,
}

/// Since when each member has been disconnected.
#[derive(Debug, Default)]
pub(super) struct Absences(BTreeMap<NodeId, MonoTime>);

impl Absences {
    pub(super) fn update(&mut self, known: &Knowledge, now: MonoTime) {
        let config = &known.raft.config;
        let absent = &(&config.new | &config.learners) - &known.connected_members();
        self.0 = absent
            .into_iter()
            .map(|node| (node, self.since(node).unwrap_or(now)))
            .collect();
    }

    pub(super) fn since(&self, node: NodeId) -> Option<MonoTime> {
        self.0.get(&node).copied()
    }

    /// An absent voter whose demotion costs nothing: 2n voters tolerate no more failures than 2n - 1.
    pub(super) fn surplus_voter(&self, config: &Config) -> Option<NodeId> {
        let voters = &config.new;
        let absent = self.0.iter().filter(|(node, _)| voters.contains(node));
        let (node, _) = absent.min_by_key(|(_, since)| **since)?;
        (voters.len() > MIN_VOTERS && voters.len() % 2 == 0).then_some(*node)
    }
}

impl Knowledge {
    /// This node, and the members of the current configuration that are connected and still in this cluster.
    pub(super) fn connected_members(&self) -> BTreeSet<NodeId> {
        let raft = &self.raft;
        let statements = self.peers.statements();
        let members = statements.filter(|statement| {
            statement.cluster_id == raft.cluster_id && raft.config.has(statement.raft_id)
        });
        // A Raft ID counts only if the key that the log records for it is connected.
        let is_proven = |node: &NodeId| {
            raft.state
                .members
                .get(node)
                .is_none_or(|member| self.peers.contains(&member.key))
        };
        members
            .map(|statement| statement.raft_id)
            .filter(is_proven)
            .chain([raft.raft_id])
            .collect()
    }

    /// For how long a key has been silent, counted from this node's start at the earliest.
    pub(super) fn silent_ms(&self, key: PublicKey, now: MonoTime) -> u64 {
        let heard_at = self.peers.heard_at(key.fingerprint(), now);
        now.ms_since(heard_at.unwrap_or(self.started))
    }

    pub(super) fn gone(&self, node: NodeId, now: MonoTime) -> Option<Gone> {
        let member = self.raft.state.members.get(&node)?;
        let peer = self.peers.get(&member.key);
        let left = peer.and_then(|peer| {
            peer.statement
                .former_memberships
                .iter()
                .find(|left| left.raft_id == node)
        });
        if let Some(left) = left.filter(|_| !self.mutants.has(Mutant::LeftUnread)) {
            return Some(Gone::Left(left.why));
        }
        let is_replaced = self.silent_ms(member.key, now) >= GONE_MS
            && (self.has_successor_at_address(member) || self.mutants.has(Mutant::GoneBySilence))
            && self.receives_hellos(now);
        is_replaced.then_some(Gone::Replaced)
    }

    /// Silence is evidence only if this node receives its own hellos wherever the servers allow them.
    fn receives_hellos(&self, now: MonoTime) -> bool {
        let monitored = self.monitored();
        let echoes =
            |name| self.hellos.echoed_within(name, 3 * HELLO_MS, now) || self.hears_itself(name, now);
        monitored.iter().any(echoes)
            && monitored
                .iter()
                .all(|name| echoes(name) || self.hellos.refusal(name).is_some())
    }

    /// Whether this node would have received a member's hellos throughout [`GONE_MS`]. `peer` lines do not count here: they show
    /// which sentinel is at an address now, but not where a member has moved.
    pub(super) fn would_hear(&self, node: NodeId, now: MonoTime) -> bool {
        let mut shared = self
            .monitored()
            .into_iter()
            .filter(|name| self.raft.state.monitors(node, name));
        shared.any(|name| match self.mutants.has(Mutant::RebuildDeaf) {
            true => self.hears_itself(&name, now) || self.hellos.echoed_within(&name, 3 * HELLO_MS, now),
            false => self.hellos.echoed_for(&name, GONE_MS, now),
        })
    }

    /// Whether another key, possibly ours, answers at a member's address.
    fn has_successor_at_address(&self, member: &Member) -> bool {
        member.key != self.local.key
            && match self.peers.dialled(&member.address) {
                Some(Dialled::Key(key)) => *key != member.key && self.peers.contains(key),
                Some(Dialled::Myself) => true,
                Some(Dialled::Failed(_)) | None => member.address == self.address,
            }
    }

    /// Every set of voters in the log, applied or not.
    pub(super) fn voter_history(&self) -> impl Iterator<Item = BTreeSet<NodeId>> {
        let applied = self.raft.state.membership.voter_history.iter();
        applied
            .chain(&self.raft.unapplied_voters)
            .cloned()
            .chain([self.raft.config.voters()])
    }

    /// How many more voters may fail, once those in `without` are removed.
    pub(super) fn failures_tolerated(&self, without: &BTreeSet<NodeId>) -> u64 {
        if self.raft.cluster_id == 0 {
            return 0;
        }
        let mut working = self.connected_members();
        working.retain(|node| self.is_caught_up(*node) && !self.measured_of(*node).is_stalled());
        let tolerated = |voters: &BTreeSet<NodeId>| {
            let voters = voters - without;
            let spare = voters
                .intersection(&working)
                .count()
                .saturating_sub(voters.len() / 2 + 1);
            u64::try_from(spare).unwrap_or(u64::MAX)
        };
        let config = &self.raft.config;
        tolerated(&config.new).min(config.old.as_ref().map_or(u64::MAX, tolerated))
    }

    /// Only the Raft leader knows how far the logs are. Other members know whether each follows a leader.
    fn is_caught_up(&self, node: NodeId) -> bool {
        let raft = &self.raft;
        let peer = raft
            .state
            .members
            .get(&node)
            .and_then(|member| self.peers.get(&member.key));
        let cluster = peer.and_then(|peer| peer.statement.cluster.as_ref());
        // A statement has the log position `(0, 0)` while its sender has a working Raft leader.
        cluster.is_none_or(|cluster| cluster.last_log_id == (0, 0))
            && raft
                .matched
                .get(&node)
                .is_none_or(|at| at.saturating_add(IN_FLIGHT_ENTRIES) >= raft.committed)
    }
}
