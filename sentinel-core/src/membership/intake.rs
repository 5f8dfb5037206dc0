//! What happened, taken in: nothing is decided here.

use std::collections::BTreeSet;
use std::sync::Arc;

use sentinel_proto::peer::{JoinRefusal, Statement};
use sentinel_proto::types::{HostPort, KeyHash, PublicKey};

use super::core::{MembershipCore, Peer};
use super::types::{Effect, Input, Met, RaftFacts, Topic};
use super::{HEARD_MS, PATIENCE_MS};
use crate::history::Lineage;
use crate::replicated::{Group, State};
use crate::time::MonoTime;

/// Keys whose last sign of life is remembered.
const MAX_KEYS: usize = 1024;
/// Addresses whose finding is remembered.
const MAX_LINES: usize = 1024;

impl MembershipCore {
    /// Takes it in; whether it is to be looked at at once.
    pub(super) fn take(&mut self, now: MonoTime, input: Input, effects: &mut Vec<Effect>) -> bool {
        match input {
            Input::Tick => self.forget(now),
            Input::Raft(raft) => return self.take_raft(*raft, now, effects),
            Input::Met(met) => self.connected(*met, now),
            Input::Stated(key, statement) => {
                let before = self.peers.get(&key).map(|peer| Arc::clone(&peer.statement));
                self.stated(key, Arc::clone(&statement), now);
                // With many names some of them is always heard anew somewhere, and each answer would be heard by all others.
                return before.is_none_or(|before| differ_but_for_names(&before, &statement));
            }
            Input::Proposed(topic, applied) => {
                if topic == Topic::Lines && applied {
                    self.lines_agreed = true;
                    // Settle waits for it.
                    self.own_lines_at = None;
                }
                // Nothing follows from a name that is settled, and at a start all of them are. What got no answer in time is on its
                // way: proposed again at once, hundreds of them would make each other later and later.
                let is_settle = matches!(topic, Topic::Settle(_));
                if applied || !is_settle {
                    self.proposals.remove(&topic);
                }
                return applied && !is_settle;
            }
            Input::Changed(committed) => {
                self.change = None;
                return committed;
            }
            Input::Word(word) => self.word = Some(word),
            other => {
                self.note(now, other, effects);
                return false;
            }
        }
        true
    }

    /// What the next tick is soon enough for.
    fn note(&mut self, now: MonoTime, input: Input, effects: &mut Vec<Effect>) {
        match input {
            // Nobody else says any about settled names.
            Input::Hellos if !self.raft.leads || self.copied.is_some() => {}
            Input::Hellos => self.say_hellos(now, effects),
            Input::Address(address) => self.address = address,
            Input::Names(names) => {
                self.names = names;
                let lines = self.own.peers.iter().flat_map(|line| self.resolved(line));
                self.peer_lines = lines.collect();
            }
            Input::Masters(masters) => self.masters = masters,
            Input::Replicates(name, replica, master) => {
                self.follow_replica(name, replica, master, now, effects)
            }
            Input::Lost(key) => {
                self.peers.remove(&key);
                self.closing.remove(&key);
            }
            Input::Line(address, is) => {
                if self.lines.len() < MAX_LINES || self.lines.contains_key(&address) {
                    self.lines.insert(address, is);
                }
            }
            Input::Heard(name, hello) => self.heard(&name, hello, now, effects),
            Input::Classic(name, hello) => {
                if self.watches(&name) {
                    self.follow_classic(&name, &hello, now, effects);
                    self.hearing.classic(name, hello, now);
                }
            }
            Input::Published(name, published) => self.hearing.published(name, published, now),
            Input::AskedJoin(key, gid) => self.answer_join(key, gid, now, effects),
            Input::JoinAnswer(key, gid, answer) => {
                if self.exchange.is_none() && self.copied.is_none() {
                    self.take_answer(key, gid, answer, now, effects);
                }
            }
            Input::ExchangeFailed(why) => {
                self.exchange = None;
                self.founding = false;
                self.exchange_failed = Some(why);
            }
            Input::Copied(address) => self.copied = Some(address),
            Input::Measured(measured) => self.take_measured(measured, effects),
            // Taken in by `take`.
            Input::Tick
            | Input::Raft(_)
            | Input::Met(_)
            | Input::Stated(..)
            | Input::Proposed(..)
            | Input::Changed(_)
            | Input::Word(_) => {}
        }
    }

    fn take_raft(&mut self, raft: RaftFacts, now: MonoTime, effects: &mut Vec<Effect>) -> bool {
        let exchanged = (raft.raft_id, raft.gid) != (self.raft.raft_id, self.raft.gid);
        if exchanged {
            self.exchange = None;
            self.exchange_failed = None;
            self.proposals.clear();
            self.change = None;
            self.leader_at = now;
            self.stuck = None;
            self.config_at = (0, now);
            self.disquiet.clear();
            self.rivals.clear();
            self.unread_since.clear();
            self.dissolved_at = None;
            self.own_lines_at = None;
            self.lines_agreed = false;
            self.asked_at = None;
            self.met = (BTreeSet::new(), now);
            if raft.gid == 0 {
                self.see = None;
                self.let_in_by = None;
            }
            // What the file says is in the state that a group begins with.
            if std::mem::take(&mut self.founding) && raft.gid != 0 {
                self.own.lines_gid = raft.gid;
                effects.push(Effect::LinesApplied(raft.gid));
            }
        }
        // Until now there was one, too: these facts may be the first since it was elected.
        if raft.raft_leader.is_some() || (!exchanged && self.raft.raft_leader.is_some()) {
            self.leader_at = now;
        }
        if raft.config.index != self.config_at.0 {
            self.config_at = (raft.config.index, now);
        }
        let news = exchanged
            || raft.leads != self.raft.leads
            || raft.config != self.raft.config
            || raft.gid == 0
            || concerns_members(&raft.state, &self.raft.state)
            // Only then somebody else may be taken in.
            || self.raft.state.last_applied < raft.config.index && raft.state.last_applied >= raft.config.index
            // Asked for while somebody catches up, or is to hear of the end before this node leaves.
            || raft.matched != self.raft.matched
                && (!raft.config.learners.is_empty() || raft.dissolve_in_log);
        if raft.gid == 0 {
            self.own.settings = Arc::clone(&raft.state);
        } else if exchanged {
            self.own.settings = without_lineages(&self.own.settings);
        }
        self.raft = raft;
        news
    }

    /// For how long there has been no raft_leader.
    pub(super) fn leaderless_ms(&self, now: MonoTime) -> u64 {
        match self.raft.raft_leader {
            Some(_) => 0,
            None => now.ms_since(self.leader_at),
        }
    }

    fn connected(&mut self, met: Met, now: MonoTime) {
        self.note_key(met.key.fingerprint(), now);
        self.expire_refusal(&met.address);
        let peer = Peer {
            boot: met.boot,
            address: met.address,
            secret: met.secret,
            since: now,
            statement: met.statement,
        };
        match self.peers.get_mut(&met.key) {
            // One more connection to the same run of it.
            Some(known) if known.boot == peer.boot => {
                known.address = peer.address;
                known.secret |= peer.secret;
                self.stated(met.key, peer.statement, now);
            }
            _ => {
                self.peers.insert(met.key, peer);
            }
        }
    }

    fn stated(&mut self, key: PublicKey, statement: Arc<Statement>, now: MonoTime) {
        self.note_key(key.fingerprint(), now);
        if let Some(peer) = self.peers.get_mut(&key) {
            let same = (peer.statement.raft_id, peer.statement.gid) == (statement.raft_id, statement.gid);
            if !same {
                peer.since = now;
            }
            peer.statement = statement;
        }
    }

    pub(super) fn note_key(&mut self, key: KeyHash, now: MonoTime) {
        if self.keys.len() < MAX_KEYS || self.keys.contains_key(&key) {
            self.keys.insert(key, now);
        }
    }

    /// When a key was last heard; before we started we could not hear it.
    pub(super) fn last_heard(&self, key: KeyHash, now: MonoTime) -> MonoTime {
        let connected = self.peers.keys().any(|k| k.fingerprint() == key);
        let heard = self.keys.get(&key).copied().unwrap_or(self.started);
        if connected { now } else { heard.max(self.started) }
    }

    fn forget(&mut self, now: MonoTime) {
        self.hearing.forget(now);
        let old = |at: &MonoTime| now.ms_since(*at) < HEARD_MS;
        self.named.retain(|_, at| old(at));
        self.refusing.retain(|_, (_, _, at)| old(at));
        self.keys.retain(|_, at| now.ms_since(*at) < 10 * super::GONE_MS);
        self.proposals.retain(|_, at| now.ms_since(*at) < PATIENCE_MS);
        self.change = self.change.filter(|at| now.ms_since(*at) < PATIENCE_MS);
        let connected: Vec<KeyHash> = self.peers.keys().map(PublicKey::fingerprint).collect();
        connected.into_iter().for_each(|key| self.note_key(key, now));
    }

    fn expire_refusal(&mut self, address: &HostPort) {
        // Who was removed is told so again and again, and nothing it could do makes it another one.
        let passing = |refusal: &JoinRefusal| *refusal != JoinRefusal::Removed;
        let expired = |(by, why, _): &(HostPort, JoinRefusal, MonoTime)| by == address && passing(why);
        if self.refused.as_ref().is_some_and(expired) {
            self.refused = None;
        }
    }
}

/// Whether two states differ in what is decided on here. Mostly they do not: what is recorded of each master's servers, over and
/// over, is for the next tick.
fn concerns_members(one: &State, other: &State) -> bool {
    fn about_all(state: &State) -> impl PartialEq + '_ {
        (
            &state.membership,
            &state.members,
            state.understood,
            state.groups.len(),
        )
    }
    fn about(group: &Group) -> impl PartialEq + '_ {
        (&group.address, group.config_epoch, group.options.odown_quorum)
    }
    let differs = |group: &Arc<Group>| {
        let before = other.groups.get(&group.name);
        before.is_none_or(|before| about(before) != about(group))
    };
    about_all(one) != about_all(other) || one.groups_changed_since(other).any(differs)
}

/// Whether a statement says something else than before, but for what was heard on the servers of single names.
fn differ_but_for_names(one: &Statement, other: &Statement) -> bool {
    // Every field is named: a new one is to be thought about.
    let Statement {
        version,
        myid,
        raft_id,
        gid,
        rank,
        left,
        watches_all,
        names,
        group,
        expects,
        lines_applied,
        vouches,
    } = one;
    let identity = (version, myid, raft_id, gid) == (&other.version, &other.myid, &other.raft_id, &other.gid);
    let group = (rank, left, group) == (&other.rank, &other.left, &other.group);
    let file =
        (watches_all, expects, lines_applied) == (&other.watches_all, &other.expects, &other.lines_applied);
    let about = names.keys().eq(other.names.keys()) && vouches.keys().eq(other.vouches.keys());
    !(identity && group && file && about)
}

/// No group is told what a lone node saw of the servers' data, and that is most of its state.
pub(super) fn without_lineages(settings: &State) -> Arc<State> {
    let (mut settings, none) = (settings.clone(), Arc::<Lineage>::default());
    for group in settings.groups.values_mut() {
        Arc::make_mut(group).lineage = Arc::clone(&none);
    }
    Arc::new(settings)
}
