//! Decides when this sentinel votes for a Redis Sentinel, so that a master is replaced at every stage of a migration.
//!
//! Redis Sentinel needs the votes of more than half of all sentinels, and counts ours among them. With at most two of ours, a vote
//! is safe: the cluster needs both for a failover of its own, and one that has voted *abstains* from that.

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::hello::Hello;
use sentinel_proto::types::{HostPort, KeyHash, MasterName, SentinelId};
use serde::{Deserialize, Serialize};

use super::MAX_MEMBERS;
use super::knowledge::Knowledge;
use super::succession::has_lost_majority;
use super::types::Dialled;
use crate::commit::{Group, State};
use crate::time::{MonoTime, WallTime};

/// With more of ours, both sides of a partition could promote a replica.
const MAX_OURS: usize = 2;

/// A Redis Sentinel's request in `IS-MASTER-DOWN-BY-ADDR`, about a master that this sentinel finds down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoteRequest {
    /// The master's name.
    pub master: MasterName,
    /// Its address, as clients are shown it.
    pub address: HostPort,
    /// The sentinel that wants to lead the failover.
    pub candidate: SentinelId,
    /// The epoch of its election.
    pub failover_epoch: u64,
}

/// A vote for a Redis Sentinel. It is stored before the reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The sentinel that got it.
    pub candidate: SentinelId,
    /// The epoch of the election.
    pub failover_epoch: u64,
}

/// The latest vote for each master.
pub type Votes = BTreeMap<MasterName, Vote>;

#[derive(Debug, Default)]
pub(super) struct Migration {
    /// The Redis Sentinels that were heard, and that none of ours has replaced since. A partition must not make them expire.
    redis_sentinels: BTreeMap<SentinelId, HostPort>,
    /// Each vote, and when it was cast or read from the disk.
    votes: BTreeMap<MasterName, (Vote, MonoTime)>,
}

impl Migration {
    /// The votes whose switch `state` does not have. They must outlast a restart.
    pub(super) fn open_votes<'a>(
        &'a self,
        state: &'a State,
    ) -> impl Iterator<Item = (&'a Group, &'a Vote, MonoTime)> {
        self.votes.iter().filter_map(|(name, (vote, at))| {
            let group = state.groups.get(name)?;
            (group.config_epoch < vote.failover_epoch).then_some((&**group, vote, *at))
        })
    }

    pub(super) fn record_votes(&mut self, votes: Votes, now: MonoTime) {
        self.votes
            .extend(votes.into_iter().map(|(name, vote)| (name, (vote, now))));
    }
}

impl Knowledge {
    pub(super) fn record_redis_sentinel(&mut self, hello: &Hello) {
        let heard = &mut self.migration.redis_sentinels;
        if heard.len() < MAX_MEMBERS && heard.get(&hello.id) != Some(&hello.address) {
            heard.insert(hello.id.clone(), hello.address.clone());
            self.forget_replaced_redis_sentinels();
        }
    }

    pub(super) fn forget_replaced_redis_sentinels(&mut self) {
        let peers = self.peers.iter();
        let ours: Vec<_> = peers
            .map(|(_, peer)| (&peer.statement.myid, &peer.address))
            .chain([(&self.local.myid, &self.address)])
            .collect();
        let names = &self.hostnames;
        self.migration.redis_sentinels.retain(|id, address| {
            !ours
                .iter()
                .any(|(myid, at)| *myid == id || names.same(at, address) == Some(true))
        });
    }

    pub(super) fn is_redis_sentinel(&self, myid: Option<&SentinelId>, address: &HostPort) -> bool {
        let mut heard = self.migration.redis_sentinels.iter();
        heard.any(|(id, at)| myid == Some(id) || self.hostnames.same(at, address) == Some(true))
    }

    /// How many sentinels may be ours. One that was never heard as a Redis Sentinel counts.
    fn count_ours(&self, now: MonoTime) -> usize {
        let members = self.raft.state.members.values();
        let members = members.filter(|member| !self.is_redis_sentinel(Some(&member.myid), &member.address));
        let senders = self.hellos.senders();
        let senders = senders.filter(|(_, _, sender)| !self.is_redis_sentinel(None, &sender.address));
        let keys: BTreeSet<KeyHash> = members
            .map(|member| member.key)
            .chain(self.trusted(now).map(|(key, _)| key))
            .chain([self.local.key])
            .map(|key| key.fingerprint())
            .chain(senders.map(|(_, key, _)| *key))
            .collect();
        let is_counted = |address: &HostPort| {
            self.is_own_address(address)
                || self
                    .hellos
                    .senders()
                    .any(|(_, _, sender)| sender.address == *address)
                || self
                    .raft
                    .state
                    .members
                    .values()
                    .any(|member| member.address == *address)
                || matches!(self.peers.dialled(address), Some(Dialled::Key(key)) if keys.contains(&key.fingerprint()))
        };
        let expected = self.raft.state.membership.expected.iter();
        let listed = expected
            .filter(|expected| !self.has_arrived(expected))
            .map(|expected| (expected.myid.as_ref(), &expected.address))
            .chain(self.configured_peers.iter().map(|address| (None, address)));
        let unseen: BTreeSet<&HostPort> = listed
            .filter(|(myid, address)| !self.is_redis_sentinel(*myid, address) && !is_counted(address))
            .map(|(_, address)| address)
            .collect();
        keys.len().saturating_add(unseen.len())
    }

    /// Whether a rollback has left the Redis Sentinels a majority of their own, although this cluster may still have one too.
    fn is_outnumbered(&self, now: MonoTime) -> bool {
        let mut members = self.raft.state.members.values();
        members.any(|member| self.is_redis_sentinel(Some(&member.myid), &member.address))
            && self.count_ours(now) < self.migration.redis_sentinels.len().min(MAX_OURS + 1)
    }

    fn can_fail_over(&self, group: &Group, now: MonoTime) -> bool {
        let (state, connected) = (&self.raft.state, self.connected_members());
        let present = connected
            .iter()
            .filter(|node| state.monitors(**node, &group.name));
        self.is_enabled(&group.name)
            && !has_lost_majority(self, now)
            && u32::try_from(present.count()).is_ok_and(|count| count >= group.options.odown_quorum)
            && !self.is_outnumbered(now)
    }

    /// The vote to answer a request with: a new one, or the one that was cast in that epoch or later.
    pub(super) fn vote(
        &self,
        request: &VoteRequest,
        masters: &[HostPort],
        now: MonoTime,
        wall: WallTime,
    ) -> Option<Vote> {
        let (state, name) = (&self.raft.state, &request.master);
        let group = state.groups.get(name)?;
        let is_held_back = group.plan.is_some()
            || group.options.is_sync
            || self.local.has_sync
            || self.raft.has_unapplied_sync
            || !group.options.auto_failover
            || group.downtime(&group.address, wall).is_some()
            || state.membership.suspended.contains_key(name);
        // A promotion may be in entries that this sentinel has not applied.
        let has_successor = masters.iter().any(|server| *server != request.address);
        // A sentinel that restarted empty knows nothing of its cluster until it has reached the servers.
        let mut others = self.hellos.senders();
        let is_uninformed = group.replicas.is_empty()
            || others.any(|(about, _, sender)| {
                about == name
                    && sender.is_enabled
                    && !(self.raft.has_log && sender.cluster_id == self.raft.cluster_id)
            });
        let is_refused = is_held_back
            || has_successor
            || is_uninformed
            || request.failover_epoch <= group.config_epoch
            || self.hellos.redis_sentinels(name).is_empty()
            || self.can_fail_over(group, now)
            || self.count_ours(now) > MAX_OURS;
        let cast = self.migration.votes.get(name).map(|(vote, _)| vote);
        let cast = cast
            .filter(|vote| vote.failover_epoch >= request.failover_epoch)
            .cloned();
        (!is_refused).then(|| {
            cast.unwrap_or_else(|| Vote {
                candidate: request.candidate.clone(),
                failover_epoch: request.failover_epoch,
            })
        })
    }

    /// The masters that a Redis Sentinel may be replacing with this sentinel's vote.
    pub(super) fn voted(&self, now: MonoTime) -> BTreeSet<MasterName> {
        self.migration
            .open_votes(&self.raft.state)
            .filter(|(group, _, at)| now.ms_since(*at) < group.options.failover_timeout_ms)
            .map(|(group, _, _)| group.name.clone())
            .collect()
    }

    /// The masters whose failover this sentinel leaves to the Redis Sentinels.
    pub(super) fn abstentions(&self, now: MonoTime) -> BTreeSet<MasterName> {
        match self.is_outnumbered(now) {
            true => self.monitored(),
            false => self.voted(now),
        }
    }
}
