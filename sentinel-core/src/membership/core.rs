//! What a node knows, and the order in which it is looked at.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::peer::{JoinRefusal, Statement};
use sentinel_proto::types::{HostPort, KeyHash, MasterName, NodeId, PublicKey};

use super::LOOKS_MS;
use super::hearing::Hearing;
use super::intake::without_lineages;
use super::mutants::{Mutant, Mutants};
use super::reasons::Reason;
use super::types::{ConfigChange, Effect, FoundedBy, Input, LineIs, Own, RaftFacts, Topic, Word};
use crate::names::Names;
use crate::replicated::{Command, Member, State};
use crate::time::MonoTime;

/// Somebody who is connected.
#[derive(Debug, Clone)]
pub(super) struct Peer {
    pub(super) boot: u64,
    pub(super) address: HostPort,
    pub(super) secret: bool,
    /// Since when it is connected in this generation of its.
    pub(super) since: MonoTime,
    pub(super) statement: Arc<Statement>,
}

/// See the module's documentation.
#[derive(Debug)]
pub struct MembershipCore {
    pub(super) own: Own,
    pub(super) raft: RaftFacts,
    pub(super) started: MonoTime,
    /// Where this node is reached, as far as is known.
    pub(super) address: HostPort,
    pub(super) names: Arc<Names>,
    /// `sentinel peer` lines; a name that stands for several hosts is a line for each.
    pub(super) peer_lines: BTreeSet<HostPort>,
    pub(super) masters: BTreeMap<MasterName, Vec<HostPort>>,
    pub(super) peers: BTreeMap<PublicKey, Peer>,
    /// When a key was last heard, in hellos or on a connection.
    pub(super) keys: BTreeMap<KeyHash, MonoTime>,
    pub(super) hearing: Hearing,
    /// What was found where we dialled.
    pub(super) lines: BTreeMap<HostPort, LineIs>,
    /// Keys that a trusted member named as the raft_leader's.
    pub(super) named: BTreeMap<KeyHash, MonoTime>,
    /// Where a group that was asked sent us.
    pub(super) see: Option<(u64, HostPort, KeyHash, MonoTime)>,
    pub(super) asked_at: Option<MonoTime>,
    /// Who let us in: dialled until the group's log is here.
    pub(super) let_in_by: Option<(HostPort, MonoTime)>,
    /// Who refused us, and why.
    pub(super) refused: Option<(HostPort, JoinRefusal, MonoTime)>,
    /// Whom we refused, and why.
    pub(super) refusing: BTreeMap<PublicKey, (HostPort, JoinRefusal, MonoTime)>,
    /// Trusted lone nodes that were met, and since when these.
    pub(super) met: (BTreeSet<PublicKey>, MonoTime),
    /// When a raft_leader was last known; in this generation.
    pub(super) leader_at: MonoTime,
    /// Since when a majority has been connected without a raft_leader, and when that was looked at last.
    pub(super) stuck: Option<(MonoTime, MonoTime)>,
    /// Since when this membership is used.
    pub(super) config_at: (u64, MonoTime),
    /// For each name: when something last spoke against settling.
    pub(super) disquiet: BTreeMap<MasterName, MonoTime>,
    /// For each name: since when another server says that it is a master, and until when somebody was waited for.
    pub(super) rivals: BTreeMap<MasterName, (MonoTime, MonoTime)>,
    /// Since when this node, as the raft_leader, has been connected with a member whose file is not in the log.
    pub(super) unread_since: BTreeMap<NodeId, MonoTime>,
    /// Groups that did not let this node in, and when they said so last.
    pub(super) refused_by: BTreeMap<u64, MonoTime>,
    /// When this node last looked as the raft_leader.
    led_at: MonoTime,
    /// Members that are not connected, and since when.
    pub(super) absent: BTreeMap<NodeId, MonoTime>,
    pub(super) dissolved_at: Option<MonoTime>,
    pub(super) own_lines_at: Option<MonoTime>,
    /// What the file says was proposed, and applied.
    pub(super) lines_agreed: bool,
    pub(super) word: Option<Word>,
    /// Somebody else has our key: nothing is done any more.
    pub(super) copied: Option<HostPort>,
    pub(super) measured: Arc<crate::infrastructure::Measurements>,
    pub(super) proposals: BTreeMap<Topic, MonoTime>,
    pub(super) change: Option<MonoTime>,
    /// The generation that is being left, since when.
    pub(super) exchange: Option<MonoTime>,
    /// It is being left for a group that this node founds.
    pub(super) founding: bool,
    pub(super) exchange_failed: Option<String>,
    pub(super) mutants: Mutants,
    said: Option<Arc<Statement>>,
    dialled: BTreeSet<HostPort>,
    pub(super) reasons: BTreeMap<Option<MasterName>, Reason>,
    pub(super) closing: BTreeMap<PublicKey, MonoTime>,
    pub(super) is_stirred: bool,
    /// Ticks that may be left out while nothing happens.
    pub(super) spare_ticks: u8,
}

impl MembershipCore {
    /// Starts with what is on disk.
    #[must_use]
    pub fn new(mut own: Own, raft: RaftFacts, address: HostPort, now: MonoTime) -> Self {
        own.settings = match raft.gid {
            0 => Arc::clone(&raft.state),
            _ => without_lineages(&own.settings),
        };
        let peer_lines = own.peers.iter().cloned().collect();
        Self {
            own,
            raft,
            started: now,
            address,
            names: Arc::default(),
            peer_lines,
            masters: BTreeMap::new(),
            peers: BTreeMap::new(),
            keys: BTreeMap::new(),
            hearing: Hearing::default(),
            lines: BTreeMap::new(),
            named: BTreeMap::new(),
            see: None,
            asked_at: None,
            let_in_by: None,
            refused: None,
            refusing: BTreeMap::new(),
            met: (BTreeSet::new(), now),
            leader_at: now,
            stuck: None,
            config_at: (0, now),
            disquiet: BTreeMap::new(),
            rivals: BTreeMap::new(),
            unread_since: BTreeMap::new(),
            refused_by: BTreeMap::new(),
            led_at: MonoTime::default(),
            absent: BTreeMap::new(),
            dissolved_at: None,
            own_lines_at: None,
            lines_agreed: false,
            word: None,
            copied: None,
            measured: Arc::default(),
            proposals: BTreeMap::new(),
            change: None,
            exchange: None,
            founding: false,
            exchange_failed: None,
            mutants: Mutants::default(),
            said: None,
            dialled: BTreeSet::new(),
            reasons: BTreeMap::new(),
            closing: BTreeMap::new(),
            is_stirred: true,
            spare_ticks: 0,
        }
    }

    /// Puts a rule out of force.
    #[cfg(feature = "mutants")]
    pub fn mutate(&mut self, mutant: Mutant) {
        self.mutants.set(mutant);
    }

    pub(super) fn mutant(&self, mutant: Mutant) -> bool {
        self.mutants.has(mutant)
    }

    /// What Raft last said.
    #[must_use]
    pub fn raft(&self) -> &RaftFacts {
        &self.raft
    }

    /// Takes one input at `now`.
    pub fn step(&mut self, now: MonoTime, input: Input, effects: &mut Vec<Effect>) {
        self.is_stirred |= self.stirs(&input);
        if !self.take(now, input, effects) {
            // The next tick is soon enough.
            return;
        }
        let statement = self.statement(now);
        if self.copied.is_none() {
            self.look(&statement, now, effects);
        }
        self.tell(statement, now, effects);
    }

    /// Everything that follows from what is known; at most one change of the generation.
    fn look(&mut self, statement: &Statement, now: MonoTime, effects: &mut Vec<Effect>) {
        self.say_hellos(now, effects);
        if self.exchange.is_some() {
            return;
        }
        self.reasons.clear();
        if self.raft.gid == 0 {
            self.lone(now, effects);
            return;
        }
        if self.word.take() == Some(Word::Recover) && self.may_recover(now).is_ok() {
            return self.recover(now, effects);
        }
        self.note_absent(now);
        if !self.raft.has_log {
            self.ask_again(now, effects);
        }
        if self.leave_if_told(now, effects)
            || self.leave_if_dissolved(now, effects)
            || self.refound(now, effects)
            || self.leave_half_made(now, effects)
        {
            return;
        }
        if self.raft.leads {
            self.lead(statement, now, effects);
        }
        self.propose_own(now, effects);
        self.explain(now);
    }

    /// What only the raft_leader does.
    fn lead(&mut self, statement: &Statement, now: MonoTime, effects: &mut Vec<Effect>) {
        if self.raft.dissolve_in_log {
            return;
        }
        // Who did not look for a while, or did not lead, does not know that it was quiet.
        if now.ms_since(self.led_at) >= LOOKS_MS {
            self.disquiet.clear();
            self.rivals.clear();
            self.unread_since.clear();
        }
        self.led_at = now;
        let reports = self.reports(statement, now);
        if self.dissolve(&reports, now, effects) {
            return;
        }
        self.suspend(&reports, now, effects);
        self.place(&reports, now, effects);
        self.settle(&reports, now, effects);
        self.understand(now, effects);
    }

    /// New targets, a new statement, and the end of useless connections.
    fn tell(&mut self, statement: Statement, now: MonoTime, effects: &mut Vec<Effect>) {
        let targets = self.targets(now);
        if targets != self.dialled {
            self.dialled.clone_from(&targets);
            effects.push(Effect::Dial(targets));
        }
        if self.said.as_deref() != Some(&statement) {
            let statement = Arc::new(statement);
            self.said = Some(Arc::clone(&statement));
            effects.push(Effect::Say(statement));
        }
        self.close_untrusted(now, effects);
    }

    pub(super) fn propose(
        &mut self,
        topic: Topic,
        commands: Vec<Command>,
        now: MonoTime,
        effects: &mut Vec<Effect>,
    ) {
        if !self.is_proposing(&topic) {
            self.proposals.insert(topic.clone(), now);
            effects.push(Effect::Propose(topic, commands));
        }
    }

    pub(super) fn is_proposing(&self, topic: &Topic) -> bool {
        self.proposals.contains_key(topic)
    }

    pub(super) fn change(&mut self, change: ConfigChange, now: MonoTime, effects: &mut Vec<Effect>) {
        self.change = Some(now);
        effects.push(Effect::Change(change, self.raft.config.index));
    }

    pub(super) fn is_changing(&self) -> bool {
        self.change.is_some()
    }

    /// The generation is about to change; nothing else is done meanwhile.
    pub(super) fn exchange(&mut self, effect: Effect, now: MonoTime, effects: &mut Vec<Effect>) {
        self.exchange = Some(now);
        effects.push(effect);
    }

    pub(super) fn found(&mut self, by: FoundedBy, now: MonoTime, effects: &mut Vec<Effect>) {
        self.word = None;
        self.founding = true;
        let mut base = State::clone(&self.raft.state);
        base.understood = self.understood_by_all(now);
        let effect = Effect::Found {
            by,
            base: Box::new(base),
            member: Box::new(self.member()),
        };
        self.exchange(effect, now, effects);
    }

    /// Where this node is reached, as far as is known.
    #[must_use]
    pub fn address(&self) -> &HostPort {
        &self.address
    }

    /// This node as a member.
    #[must_use]
    pub fn member(&self) -> Member {
        Member {
            myid: self.own.myid.clone(),
            address: self.address.clone(),
            key: self.own.key,
            watches: Arc::clone(&self.own.watches),
            watches_all: !self.own.peers.is_empty(),
        }
    }

    /// Whether this node watches a name.
    #[must_use]
    pub fn watches(&self, name: &MasterName) -> bool {
        if !self.raft.has_log {
            return self.own.settings.groups.contains_key(name);
        }
        self.own.watches.contains(name)
            || self.raft.state.groups.contains_key(name)
                && (!self.own.peers.is_empty() || self.raft.state.membership.watched_by_all.contains(name))
    }

    /// Names that this node watches.
    pub(super) fn watched(&self) -> BTreeSet<MasterName> {
        if !self.raft.has_log {
            return self.own.settings.groups.keys().cloned().collect();
        }
        let known = self.raft.state.groups.keys().filter(|name| self.watches(name));
        known.chain(&*self.own.watches).cloned().collect()
    }
}
