//! R1 and R2: a lone node, and when it founds a group.

use std::collections::BTreeSet;

use sentinel_proto::types::{MasterName, PublicKey};

use super::core::{MembershipCore, Peer};
use super::mutants::Mutant;
use super::types::{Effect, FoundedBy, Word};
use super::{ASK_MS, MET_MS, OWN_GAP_MS, SILENCE_MS};
use crate::time::MonoTime;
use sentinel_proto::peer::{Left, LeftBecause};

impl MembershipCore {
    pub(super) fn lone(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        self.ask_to_join(now, effects);
        let lones: BTreeSet<PublicKey> = self.lones(now).map(|(key, _)| key).collect();
        if lones != self.met.0 {
            self.met = (lones, now);
        }
        if let Some(by) = self.may_found(now) {
            self.found(by, now, effects);
        } else {
            self.explain_lone(now);
        }
    }

    /// Trusted lone nodes that watch a name that we watch.
    pub(super) fn lones(&self, now: MonoTime) -> impl Iterator<Item = (PublicKey, &Peer)> {
        let trusted = self.trusted(now);
        trusted.filter(|(key, peer)| peer.statement.gid == 0 && self.is_related(*key, peer))
    }

    /// Why to found a group now, if there is a reason.
    fn may_found(&self, now: MonoTime) -> Option<FoundedBy> {
        if self.word == Some(Word::Found) {
            return Some(FoundedBy::Word);
        }
        if only_joins(&self.raft.left) || self.hears_of_a_group(now) && !self.mutant(Mutant::FoundBesideGroup)
        {
            return None;
        }
        // After the group: else a line that is wrong founds and dissolves for ever.
        if self.own.alone {
            return Some(FoundedBy::Word);
        }
        let (met, since) = &self.met;
        if !met.is_empty() {
            let mut others = self
                .lones(now)
                .filter(|(_, peer)| !only_joins(&peer.statement.left));
            // The key decides between copied files with one myid.
            if !others.all(|(key, peer)| (&peer.statement.myid, key) > (&self.own.myid, self.own.key)) {
                return None;
            }
            if now.ms_since(*since) >= MET_MS {
                return Some(FoundedBy::Meeting);
            }
            return self.is_complete(now).then_some(FoundedBy::Complete);
        }
        // A quorum lowered at run time is no word that nobody else is to come: the file's is, or SENTINEL RAFT FOUND.
        let enough = |name: &MasterName| !self.own.watches.contains(name) || self.own.enough.contains(name);
        let alone = self.raft.state.groups.values().any(|group| {
            let odown_quorum = group.options.odown_quorum;
            odown_quorum == 1 && enough(&group.name) && self.hears_only_itself(&group.name, now)
        });
        (alone && !self.expects_anybody() && now.ms_since(self.started) >= SILENCE_MS)
            .then_some(FoundedBy::Silence)
    }

    fn hears_of_a_group(&self, now: MonoTime) -> bool {
        self.hearing.speakers().any(|(_, _, s)| s.gid != 0)
            || self
                .trusted(now)
                .any(|(key, peer)| peer.statement.gid != 0 && self.is_related(key, peer))
    }

    fn hears_only_itself(&self, name: &MasterName, now: MonoTime) -> bool {
        self.hearing.came_back(name, OWN_GAP_MS, now) && !self.hearing.hears_anybody(name, SILENCE_MS, now)
    }

    /// The file names somebody else.
    pub(super) fn expects_anybody(&self) -> bool {
        let mut lines = self.peer_lines.iter().cloned().chain(self.expected_addresses());
        lines.any(|line| !self.is_own(&line))
    }

    /// R3: the settled group first, then the one of smallest rank; there whoever leads.
    fn ask_to_join(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        if self.asked_at.is_some_and(|at| now.ms_since(at) < ASK_MS) {
            return;
        }
        let groups = self.trusted(now).filter(|(key, peer)| {
            let said = &peer.statement;
            let dissolved = said.group.as_ref().is_some_and(|g| g.dissolved);
            said.gid != 0 && !dissolved && self.is_related(*key, peer)
        });
        let best = groups.min_by_key(|(_, peer)| {
            let said = &peer.statement;
            let settled = said.names.values().any(|n| n.settled);
            let leads = said.group.as_ref().is_some_and(|g| g.leads);
            (!settled, said.rank, said.gid, !leads)
        });
        let Some((mut key, gid)) = best.map(|(key, peer)| (key, peer.statement.gid)) else {
            return;
        };
        if let Some((of, _, hash, _)) = self.see.take() {
            let there = self.peers.keys().find(|k| k.fingerprint() == hash);
            if let Some(there) = there.filter(|_| of == gid) {
                key = *there;
            }
        }
        self.asked_at = Some(now);
        effects.push(Effect::AskJoin(key, gid));
    }
}

/// R16: a sentinel that lost its place in a cluster never starts a second one by itself.
pub(super) fn only_joins(left: &[Left]) -> bool {
    left.last().is_some_and(|left| left.why == LeftBecause::Removed)
}
