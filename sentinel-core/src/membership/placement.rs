//! R3 (second half) and R9: who becomes a learner, a voter, and whose place is taken. On the raft_leader; one change at a time.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::peer::JoinAnswer;
use sentinel_proto::types::{NodeId, PublicKey};

use super::core::{MembershipCore, Peer};
use super::dissolve::Reports;
use super::types::{ConfigChange, Effect, LineIs, Topic};
use super::{GONE_MS, MAX_MEMBERS, MAX_VOTERS, VOTER_MS};
use crate::replicated::{Command, Member};
use crate::time::MonoTime;

/// A voter that was not heard for so long, while a newcomer answers at its address, has lost its place to it.
const AWAY_MS: u64 = 2_000;
/// Who lacks no more entries than this has the log: with hundreds of names there are always some on their way at a start.
pub(super) const ON_THEIR_WAY: u64 = 64;

impl MembershipCore {
    pub(super) fn place(&mut self, reports: &Reports, now: MonoTime, effects: &mut Vec<Effect>) {
        let config = &self.raft.config;
        // Without a majority of the present configuration a change would hang, and block the next one.
        if self.is_changing() || !config.committed || !config.is_majority(&reports.connected) {
            return;
        }
        // The membership in use takes entries of newcomers away: who has one is known once it is applied.
        if self.raft.state.last_applied < config.index {
            return;
        }
        if config.old.is_some() {
            // Whoever began it makes the second step, too, unless it is lost.
            if now.ms_since(self.config_at.1) >= VOTER_MS {
                self.change(ConfigChange::FinishJoint, now, effects);
            }
        } else if let Some(change) = self.demotion(now) {
            self.change(change, now, effects);
        } else if let Some((node, member)) = self.newcomer(now) {
            self.admit(node, member, now, effects);
        } else if let Some(change) = self.next_change(now) {
            self.change(change, now, effects);
        }
    }

    /// Somebody who joined this group and is in no configuration of it, or is in it and has no entry: another newcomer's
    /// membership took that away.
    fn newcomer(&self, now: MonoTime) -> Option<(NodeId, Member)> {
        let raft = &self.raft;
        if raft
            .config
            .voters()
            .len()
            .saturating_add(raft.config.learners.len())
            >= MAX_MEMBERS
        {
            return None;
        }
        let newcomers = self.trusted(now).filter(|(_, peer)| {
            let said = &peer.statement;
            let is_in = raft.config.has(said.raft_id) && raft.state.members.contains_key(&said.raft_id);
            // One of an earlier build could read neither log nor snapshot: it is let in once it is updated.
            let understands = said.version >= raft.state.understood;
            said.gid == raft.gid && !is_in && said.raft_id != raft.raft_id && understands
        });
        // To say that one has joined is not to have been let in.
        let newcomers =
            newcomers.filter(|(key, peer)| !matches!(self.may_join(*key, peer, now), JoinAnswer::No(_)));
        let mut admitted = newcomers.filter(|(key, peer)| {
            // The raft id of another member is never given to this key.
            let known = raft.state.members.get(&peer.statement.raft_id);
            known.is_none_or(|member| member.key == *key)
        });
        admitted
            .next()
            .map(|(key, peer)| (peer.statement.raft_id, member_of(key, peer)))
    }

    /// First its entry, so that everybody knows the key, then the learner.
    fn admit(&mut self, node: NodeId, member: Member, now: MonoTime, effects: &mut Vec<Effect>) {
        if self
            .raft
            .state
            .members
            .get(&node)
            .is_some_and(|known| known.key == member.key)
        {
            self.change(ConfigChange::AddLearner(node), now, effects);
        } else {
            let member = Box::new(member);
            let command = Command::Admit { node, member };
            self.propose(Topic::Admit(node), vec![command], now, effects);
        }
    }

    /// What the first learner that can be dealt with needs.
    fn next_change(&self, now: MonoTime) -> Option<ConfigChange> {
        let learners = self.raft.config.learners.iter().copied();
        learners
            .filter_map(|learner| self.change_for(learner, now))
            .next()
    }

    fn change_for(&self, learner: NodeId, now: MonoTime) -> Option<ConfigChange> {
        let raft = &self.raft;
        let Some(member) = raft.state.members.get(&learner) else {
            // Nobody knows where it is. If it is there it is given an entry, else it may come anew.
            return Some(ConfigChange::RemoveLearner(learner));
        };
        if self.gone(learner, member, now).is_some() || self.is_to_forget(learner, now) {
            return Some(ConfigChange::RemoveLearner(learner));
        }
        let peer = self.peers.get(&member.key)?;
        let said = &peer.statement;
        let here = said.gid == raft.gid && said.raft_id == learner && now.ms_since(peer.since) >= VOTER_MS;
        let has_log = |at: &u64| {
            let is_told = *at >= raft.config.index;
            *at >= raft.committed || is_told && at.saturating_add(ON_THEIR_WAY) >= raft.committed
        };
        let caught_up = raft.matched.get(&learner).is_some_and(has_log);
        if !here || !caught_up {
            return None;
        }
        let (replaced, waits) = self.replaced_by(learner, member, now);
        // After a promotion the number would be odd, and the absent voter would stay.
        if let Some(absent) = self.surplus_voter().filter(|_| replaced.is_empty()) {
            return Some(ConfigChange::Demote(absent));
        }
        let room = raft.config.new.len() < MAX_VOTERS || !replaced.is_empty();
        (room && !waits).then_some(ConfigChange::Promote(learner, replaced))
    }

    /// R9: voters whose place this newcomer takes, and whether one is in its place that is not known to be away yet.
    ///
    /// Here a voter is away sooner than it is *gone* for R7 and R10: the change is committed by a majority, so a mistake costs
    /// nothing but a turn as a learner for whoever only moved; while a voter that is left in for half a minute after its disk
    /// was wiped takes the majority with it when the next node is wiped, as a rolling restart on empty volumes does.
    fn replaced_by(&self, learner: NodeId, newcomer: &Member, now: MonoTime) -> (BTreeSet<NodeId>, bool) {
        let raft = &self.raft;
        let (mut replaced, mut waits) = (BTreeSet::new(), false);
        for node in raft
            .config
            .new
            .iter()
            .filter(|node| **node != raft.raft_id && **node != learner)
        {
            let Some(member) = raft.state.members.get(node) else {
                continue;
            };
            let same_key = member.key == newcomer.key;
            let in_place = same_key || member.address == newcomer.address || member.myid == newcomer.myid;
            if !in_place || (!same_key && self.peers.contains_key(&member.key)) {
                continue;
            }
            let silent_ms = now.ms_since(self.last_heard(member.key.fingerprint(), now));
            let answered_for = self.lines.get(&member.address) == Some(&LineIs::Key(newcomer.key));
            let gone = self.gone(*node, member, now).is_some() || silent_ms >= GONE_MS;
            if gone || same_key || (answered_for && silent_ms >= AWAY_MS) {
                replaced.insert(*node);
            } else {
                waits = true;
            }
        }
        (replaced, waits)
    }
}

/// What a newcomer's statement makes it as a member.
pub(super) fn member_of(key: PublicKey, peer: &Peer) -> Member {
    let said = &peer.statement;
    let watched = said.names.iter().filter(|(_, n)| n.watched);
    Member {
        myid: said.myid.clone(),
        address: peer.address.clone(),
        key,
        watches: Arc::new(watched.map(|(name, _)| name.clone()).collect()),
        watches_all: said.watches_all,
    }
}
