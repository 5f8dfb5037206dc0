//! R3: letting somebody in, and being let in.

use sentinel_proto::peer::{JoinAnswer, JoinRefusal, NameStatement};
use sentinel_proto::types::{HostPort, MasterName, PublicKey};

use super::core::{MembershipCore, Peer};
use super::types::{Effect, LineIs};
use super::{ASK_AGAIN_MS, GONE_MS};
use crate::replicated::Group;
use crate::time::MonoTime;

/// A group that did not let this node in does not let it in a moment later.
const REFUSED_MS: u64 = 60_000;

/// Refusals remembered, for MEMBERS.
const MAX_REFUSED: usize = 64;

impl MembershipCore {
    pub(super) fn answer_join(&mut self, key: PublicKey, gid: u64, now: MonoTime, effects: &mut Vec<Effect>) {
        if gid == 0 || gid != self.raft.gid {
            return;
        }
        let Some(peer) = self.peers.get(&key) else { return };
        let answer = self.may_join(key, peer, now);
        if let JoinAnswer::No(refusal) = &answer {
            let address = peer.address.clone();
            let passing = matches!(refusal, JoinRefusal::NoRaftLeader | JoinRefusal::Dissolving);
            if !passing && (self.refusing.len() < MAX_REFUSED || self.refusing.contains_key(&key)) {
                let known = self.refusing.insert(key, (address.clone(), refusal.clone(), now));
                // Its hello may be on its way.
                let early = *refusal == JoinRefusal::Untrusted;
                if !early && known.is_none_or(|(_, before, _)| before != *refusal) {
                    effects.push(Effect::Log(format!(
                        "the sentinel at {address} may not join: {refusal}"
                    )));
                }
            }
        } else {
            self.refusing.remove(&key);
        }
        effects.push(Effect::AnswerJoin(key, gid, answer));
    }

    pub(super) fn may_join(&self, key: PublicKey, peer: &Peer, now: MonoTime) -> JoinAnswer {
        let (raft, said) = (&self.raft, &peer.statement);
        if raft.state.membership.removed.contains(&key) {
            return JoinAnswer::No(JoinRefusal::Removed);
        }
        if !self.is_trusted(key, peer, now) {
            return JoinAnswer::No(JoinRefusal::Untrusted);
        }
        if raft.dissolve_in_log {
            return JoinAnswer::No(JoinRefusal::Dissolving);
        }
        let same = raft.state.members.iter().find(|(_, m)| {
            let alive = now.ms_since(self.last_heard(m.key.fingerprint(), now)) < GONE_MS;
            m.myid == said.myid && m.key != key && alive
        });
        if let Some((_, member)) = same {
            return JoinAnswer::No(JoinRefusal::SameId(member.address.clone()));
        }
        if said.gid == 0 {
            if !self.is_related(key, peer) {
                return JoinAnswer::No(JoinRefusal::NothingInCommon);
            }
            if let Some(refusal) = self.other_data(peer) {
                return JoinAnswer::No(refusal);
            }
        }
        if raft.leads {
            return JoinAnswer::Yes { rank: raft.rank };
        }
        match self.raft_leader() {
            Some((address, raft_leader)) => JoinAnswer::See {
                address,
                key: raft_leader.fingerprint(),
            },
            None => JoinAnswer::No(JoinRefusal::NoRaftLeader),
        }
    }

    /// Where the raft_leader is, if that is another node.
    pub(super) fn raft_leader(&self) -> Option<(HostPort, PublicKey)> {
        let raft_leader = self.raft.raft_leader.filter(|node| *node != self.raft.raft_id)?;
        let member = self.raft.state.members.get(&raft_leader)?;
        let connected = self.peers.get(&member.key).map(|peer| &peer.address);
        Some((connected.unwrap_or(&member.address).clone(), member.key))
    }

    fn note_refusal(&mut self, gid: u64, now: MonoTime) {
        self.refused_by.retain(|_, at| now.ms_since(*at) < REFUSED_MS);
        if self.refused_by.len() < MAX_REFUSED {
            self.refused_by.insert(gid, now);
        }
    }

    /// That group said no when this node asked it last.
    pub(super) fn is_refused_by(&self, gid: u64, now: MonoTime) -> bool {
        let at = self.refused_by.get(&gid);
        at.is_some_and(|at| now.ms_since(*at) < REFUSED_MS)
    }

    /// A name that both have, and that means other servers there.
    fn other_data(&self, peer: &Peer) -> Option<JoinRefusal> {
        let groups = &self.raft.state.groups;
        let other = |name: &MasterName, said: &NameStatement| -> Option<JoinRefusal> {
            let group = groups.get(name)?;
            (!self.is_same_data(group, said)).then(|| JoinRefusal::OtherData {
                name: name.clone(),
                theirs: said.address.clone(),
                ours: group.address.clone(),
            })
        };
        let mut names = peer.statement.names.iter();
        names.find_map(|(name, said)| other(name, said))
    }

    fn is_same_data(&self, group: &Group, said: &NameStatement) -> bool {
        let same = |a: &HostPort, b: &HostPort| self.names.same(a, b) == Some(true);
        let mut ours = group.servers();
        ours.any(|server| same(server, &said.address))
            || said.replicas.iter().any(|r| same(r, &group.address))
    }

    pub(super) fn take_answer(
        &mut self,
        key: PublicKey,
        gid: u64,
        answer: JoinAnswer,
        now: MonoTime,
        effects: &mut Vec<Effect>,
    ) {
        let Some(by) = self.peers.get(&key) else { return };
        let (trusted, address) = (self.is_trusted(key, by, now), by.address.clone());
        let waits_for_log = gid != 0 && gid == self.raft.gid && !self.raft.has_log;
        // Without a raft_leader, and told so by a member: an operator took this node out while it was away.
        let removed = answer == JoinAnswer::No(JoinRefusal::Removed) && gid == self.raft.gid;
        if removed && trusted && self.raft.raft_leader.is_none() {
            self.refused = Some((address, JoinRefusal::Removed, now));
            return;
        }
        if !trusted || gid == 0 || (self.raft.gid != 0 && !waits_for_log) {
            return;
        }
        match answer {
            JoinAnswer::Yes { rank } => {
                self.refused = None;
                self.refused_by.remove(&gid);
                self.let_in_by = Some((address, now));
                if self.raft.gid == 0 {
                    self.exchange(Effect::Enter { gid, rank }, now, effects);
                }
            }
            JoinAnswer::See { address, key } => {
                self.named.insert(key, now);
                self.see = Some((gid, address, key, now));
                // There the answer is at hand.
                self.asked_at = None;
            }
            JoinAnswer::No(refusal) => {
                if !matches!(refusal, JoinRefusal::NoRaftLeader | JoinRefusal::Dissolving) {
                    self.note_refusal(gid, now);
                }
                let known = self
                    .refused
                    .as_ref()
                    .is_some_and(|(_, before, _)| *before == refusal);
                let passing = [
                    JoinRefusal::NoRaftLeader,
                    JoinRefusal::Dissolving,
                    JoinRefusal::Untrusted,
                ];
                if !known && !passing.contains(&refusal) {
                    effects.push(Effect::Log(format!(
                        "the sentinel at {address} refuses to let this one join: {refusal}"
                    )));
                }
                if refusal == JoinRefusal::NoRaftLeader {
                    // It is being elected, most likely.
                    self.asked_at = None;
                }
                self.refused = Some((address, refusal, now));
            }
        }
    }

    /// Whoever has joined and has no entry yet goes on asking: the raft_leader may be another by now.
    pub(super) fn ask_again(&mut self, now: MonoTime, effects: &mut Vec<Effect>) {
        if self.asked_at.is_some_and(|at| now.ms_since(at) < ASK_AGAIN_MS) {
            return;
        }
        let see = self.see.take().filter(|(gid, _, _, _)| *gid == self.raft.gid);
        let there =
            see.and_then(|(_, _, hash, _)| self.peers.keys().find(|k| k.fingerprint() == hash).copied());
        let leads = |peer: &Peer| peer.statement.group.as_ref().is_some_and(|g| g.leads);
        let fellows = self
            .trusted(now)
            .filter(|(_, peer)| peer.statement.gid == self.raft.gid);
        let fellow = fellows.max_by_key(|(_, peer)| leads(peer)).map(|(key, _)| key);
        if let Some(key) = there.or(fellow) {
            self.asked_at = Some(now);
            effects.push(Effect::AskJoin(key, self.raft.gid));
        }
    }

    /// An address that turned out to be this node's own.
    pub(super) fn is_own(&self, address: &HostPort) -> bool {
        *address == self.address || self.lines.get(address) == Some(&LineIs::Myself)
    }
}
