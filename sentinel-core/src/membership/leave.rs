//! R6 (second half), R7 and R10: leaving a group, and making it anew.

use std::collections::BTreeSet;

use sentinel_proto::peer::{LeftBecause, Statement};
use sentinel_proto::types::{HostPort, NodeId, PublicKey};

use super::core::MembershipCore;
use super::mutants::Mutant;
use super::types::{Effect, Gone};
use super::{DISSOLVED_MS, GONE_MS, LOOKS_MS, STUCK_MS};
use crate::time::MonoTime;

/// After this the others of a dissolved group had the chance to hear of the commit.
const TOLD_MS: u64 = 600;

impl MembershipCore {
    fn leave(&mut self, why: LeftBecause, now: MonoTime, effects: &mut Vec<Effect>) {
        let others = self.others();
        self.exchange(Effect::Leave { why, others }, now, effects);
    }

    /// Where the other members of this group are.
    pub(super) fn others(&self) -> Vec<HostPort> {
        let members = self
            .raft
            .state
            .members
            .iter()
            .filter(|(node, _)| **node != self.raft.raft_id);
        let mut others: BTreeSet<HostPort> = members.map(|(_, m)| m.address.clone()).collect();
        let fellows = self.peers.values().filter(|p| p.statement.gid == self.raft.gid);
        others.extend(fellows.map(|p| p.address.clone()));
        others.extend(self.let_in_by.iter().map(|(by, _)| by.clone()));
        others.remove(&self.address);
        others.into_iter().collect()
    }

    /// Whoever knows the secret may be a sentinel, and not end the group: a fellow is believed at once; somebody else when
    /// nothing is to be lost here, or nobody has led for long. While one leads the group was not made anew without this node.
    fn is_believed_about_the_end(&self, key: PublicKey, now: MonoTime) -> bool {
        let fellow = self.raft.state.members.values().any(|m| m.key == key);
        fellow || !self.raft.has_log || self.leaderless_ms(now) >= GONE_MS
    }

    /// Somebody who is believed has seen the end of this group.
    pub(super) fn leave_if_told(&mut self, now: MonoTime, effects: &mut Vec<Effect>) -> bool {
        let gid = self.raft.gid;
        let mut told = None;
        for (key, peer) in self.trusted(now) {
            let said = &peer.statement;
            if !self.is_believed_about_the_end(key, now) {
                continue;
            }
            let left = |why| said.left.iter().any(|l| l.gid == gid && l.why == why);
            let succeeds = said.group.as_ref().is_some_and(|g| g.predecessors.contains(&gid));
            if succeeds || left(LeftBecause::Refounded) {
                told = Some(LeftBecause::SuccessorMet);
            } else if left(LeftBecause::Dissolved) && self.raft.state.membership.dissolved.is_none() {
                told = Some(LeftBecause::Dissolved);
            }
        }
        // An operator's word reached the log while this node was away, or (R16) this node may have forgotten a vote.
        if self.raft.is_reverted || self.raft.state.membership.removed.contains(&self.own.key) {
            told = Some(LeftBecause::Removed);
        }
        if let Some(why) = told {
            self.leave(why, now, effects);
        }
        told.is_some()
    }

    /// R6: who has applied Dissolve leaves; the raft_leader last, so that the others hear of the commit.
    pub(super) fn leave_if_dissolved(&mut self, now: MonoTime, effects: &mut Vec<Effect>) -> bool {
        if self.raft.state.membership.dissolved.is_none() {
            return false;
        }
        let since = *self.dissolved_at.get_or_insert(now);
        let raft = &self.raft;
        let waited = now.ms_since(since);
        let others = raft
            .config
            .voters()
            .into_iter()
            .chain(raft.config.learners.iter().copied());
        let mut others = others.filter(|node| *node != raft.raft_id);
        let mut all_have_it =
            || others.all(|node| raft.matched.get(&node).is_some_and(|at| *at >= raft.last.1));
        let done = !raft.leads || (waited >= TOLD_MS && all_have_it()) || waited >= DISSOLVED_MS;
        if done {
            self.leave(LeftBecause::Dissolved, now, effects);
        }
        done
    }

    /// R10: of two voters the other one is gone.
    pub(super) fn refound(&mut self, now: MonoTime, effects: &mut Vec<Effect>) -> bool {
        let raft = &self.raft;
        let (me, voters) = (raft.raft_id, raft.config.voters());
        if self.mutant(Mutant::NoRefound) || !voters.contains(&me) || voters.len() != 2 {
            return false;
        }
        let Some(other) = voters.iter().copied().find(|node| *node != me) else {
            return false;
        };
        // Nothing can have been committed without this node, if the other never was a voter beside a third.
        let two = BTreeSet::from([me, other]);
        if !self
            .all_voters()
            .all(|set| !set.contains(&other) || set.is_subset(&two))
        {
            return false;
        }
        let Some(member) = raft.state.members.get(&other) else {
            return false;
        };
        let at = member.address.clone();
        // Nobody else is asked: the other one, if it lives, must not be able to find the same. That this node is where it was
        // says that a host moved, and nothing of the other's data.
        let sure =
            |gone: &Gone| *gone != Gone::Replaced || (!self.is_own(&at) && self.would_hear(other, now));
        match self.gone(other, member, now).filter(sure) {
            None => false,
            // The group was about to end, and nothing was settled before that.
            Some(_) if raft.dissolve_in_log && !raft.settle_in_log => {
                self.leave(LeftBecause::HalfMade, now, effects);
                true
            }
            // It left while nothing was settled for it: nothing that is here was ever acted on.
            Some(Gone::Left(LeftBecause::HalfMade)) if raft.state.membership.settled.is_empty() => {
                self.leave(LeftBecause::HalfMade, now, effects);
                true
            }
            Some(_) => {
                let member = Box::new(self.member());
                let others = vec![at];
                // What the file says is in the new state if it is in the old log.
                self.founding = self.are_lines_applied();
                self.exchange(
                    Effect::Refound {
                        member,
                        others,
                        is_recovery: false,
                    },
                    now,
                    effects,
                );
                true
            }
        }
    }

    /// R7: a half-made group must not hang.
    pub(super) fn leave_half_made(&mut self, now: MonoTime, effects: &mut Vec<Effect>) -> bool {
        let is_stuck = self.is_stuck(now);
        let no_leader = self.leaderless_ms(now) >= GONE_MS;
        if !no_leader || self.mutant(Mutant::NeverLeave) {
            return false;
        }
        let any = self.mutant(Mutant::LeaveAny);
        let fellows = self
            .peers
            .values()
            .map(|p| &p.statement)
            .filter(|s| s.gid == self.raft.gid);
        let settled = |said: &Statement| {
            said.group.as_ref().is_some_and(|g| g.settle_in_log) || said.names.values().any(|n| n.settled)
        };
        let blocked = self.raft.settle_in_log || fellows.clone().any(|said| settled(said));
        let ended = || {
            let acts = |said: &Statement| said.names.values().any(|n| n.settled);
            let acted =
                !self.raft.state.membership.settled.is_empty() || fellows.clone().any(|said| acts(said));
            !acted && self.rest_of_left_is_no_majority(now)
        };
        let half_made = || !blocked && (is_stuck || self.never_had_three() || self.rest_is_no_majority(now));
        let leave = any || half_made() || ended();
        if leave {
            self.leave(LeftBecause::HalfMade, now, effects);
        }
        leave
    }

    /// A majority is connected, and nobody leads, all the while: one whose disk was lost took a vote with it that another one's
    /// log makes necessary. Who did not look for a while does not know how it was.
    fn is_stuck(&mut self, now: MonoTime) -> bool {
        let raft = &self.raft;
        let stuck = raft.raft_leader.is_none() && raft.config.is_majority(&self.connected_members());
        let kept = self.stuck.filter(|(_, seen)| now.ms_since(*seen) < LOOKS_MS);
        self.stuck = stuck.then(|| (kept.map_or(now, |(since, _)| since), now));
        let long = self
            .stuck
            .is_some_and(|(since, _)| now.ms_since(since) >= STUCK_MS);
        long && !self.mutant(Mutant::NeverStuck)
    }

    /// Every configuration in the log, this node counted in, has at most two voters.
    fn never_had_three(&self) -> bool {
        let me = self.raft.raft_id;
        self.all_voters().all(|mut voters| {
            voters.insert(me);
            voters.len() <= 2
        })
    }

    /// Without those voters that left the group as half-made there is no majority: nothing can be committed any more, and a
    /// Settle that is only in logs never was, since each of them, or who was blocked by it, left without one.
    fn rest_of_left_is_no_majority(&self, now: MonoTime) -> bool {
        let raft = &self.raft;
        let left = |node: &NodeId| {
            let member = raft.state.members.get(node);
            let gone = member.and_then(|member| self.gone(*node, member, now));
            gone == Some(Gone::Left(LeftBecause::HalfMade))
        };
        let voters = raft.config.voters();
        let rest = voters.iter().copied().filter(|node| !left(node)).collect();
        !voters.is_empty() && !raft.config.is_majority(&rest)
    }

    /// All voters that are not gone are connected, and are no majority.
    fn rest_is_no_majority(&self, now: MonoTime) -> bool {
        let raft = &self.raft;
        let mut rest: BTreeSet<NodeId> = BTreeSet::new();
        for node in raft.config.voters() {
            if node == raft.raft_id {
                rest.insert(node);
                continue;
            }
            let Some(member) = raft.state.members.get(&node) else {
                return false;
            };
            if self.gone(node, member, now).is_some() {
                continue;
            }
            let said = self.peers.get(&member.key).map(|peer| &peer.statement);
            let here = said.is_some_and(|said| {
                let newer = said.group.as_ref().is_some_and(|g| g.last > raft.last);
                said.gid == raft.gid && said.raft_id == node && !newer
            });
            if !here {
                return false;
            }
            rest.insert(node);
        }
        !raft.config.is_majority(&rest)
    }
}
