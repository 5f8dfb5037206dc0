//! Models the parts of Raft that the membership protocol depends on.
//!
//! It replaces openraft for speed: a history of several minutes takes milliseconds, so hundreds of thousands can be run. Other
//! tests run the same core with openraft and the real storage. The model covers terms, votes, leases, log matching, joint
//! consensus, learners, configurations that take effect when appended, and the order of durable writes. It omits Pre-Vote,
//! leadership transfer, snapshots and compaction; a cluster begins with a base entry that holds a state.
//!
//! Reference: Raft, sections 5 and 6. Deviation: timers are checked only every [`sentinel_core::membership::TICK_MS`].

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use sentinel_core::commit::{Command, Outcome, State};
use sentinel_core::membership::RaftFacts;
use sentinel_proto::types::NodeId;

use super::disk::{Storage, Write};
use super::mutants::{self, WorldMutant};
use super::raft_log::{Entry, Envelope, Message, Payload, RaftConfig};
use super::rng::Rng;

const HEARTBEAT_MS: u64 = 300;
/// A leader holds its lease for this long after a majority confirmed it.
const LEASE_MS: u64 = 1_200;
/// A follower that heard its leader within this time grants no votes.
const FOLLOWER_LEASE_MS: u64 = 1_500;
/// A follower reports its leader as known for this long after hearing it.
const KNOWN_MS: u64 = 2_000;
const ELECTION_MS: (u64, u64) = (1_500, 3_000);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Follower,
    Candidate,
    Leader,
}

#[derive(Debug, Clone, Copy, Default)]
struct Progress {
    next: u64,
    matched: u64,
    /// The send time of the latest acknowledged message.
    confirmed_at: Option<u64>,
    sent_at: Option<u64>,
    sent_committed: u64,
}

/// An entry that was applied, for the invariants.
#[derive(Debug)]
pub(crate) struct Applied {
    pub(crate) cluster_id: u64,
    pub(crate) index: u64,
    pub(crate) entry: Rc<Entry>,
    pub(crate) outcome: Option<Outcome>,
    pub(crate) before: Arc<State>,
    pub(crate) after: Arc<State>,
}

/// A node's volatile Raft state. Times use the node's own clock.
#[derive(Debug)]
pub(crate) struct Raft {
    pub(crate) role: Role,
    votes: BTreeSet<NodeId>,
    /// The leader, and when it was last heard.
    leader: Option<(NodeId, u64)>,
    elect_at: u64,
    progress: BTreeMap<NodeId, Progress>,
    pub(crate) state: Arc<State>,
    /// The state for the core's next update. It lags, so the core sees a configuration before the result of applying it.
    published: Arc<State>,
    applied: u64,
    /// Indexes of the configurations in the log.
    configs: Vec<u64>,
    /// Whether anything in [`RaftFacts`] has changed.
    pub(crate) dirty: bool,
    /// The results of `leads` and `known_leader` that the core last received.
    reported: Option<(bool, Option<NodeId>)>,
    pub(crate) out: Vec<Envelope>,
    pub(crate) newly_applied: Vec<Applied>,
    pub(crate) broken: Option<String>,
    rng: Rng,
}

impl Raft {
    /// Starts with what is on disk.
    pub(crate) fn start(storage: &mut Storage, t: u64, mut rng: Rng, mutant: Option<WorldMutant>) -> Self {
        let elect_at = t + rng.range(ELECTION_MS.0, ELECTION_MS.1);
        let mut raft = Self {
            role: Role::Follower,
            votes: BTreeSet::new(),
            leader: None,
            elect_at,
            progress: BTreeMap::new(),
            state: Arc::default(),
            published: Arc::default(),
            applied: 0,
            configs: Vec::new(),
            dirty: true,
            reported: None,
            out: Vec::new(),
            newly_applied: Vec::new(),
            broken: None,
            rng,
        };
        raft.index_configs(storage);
        let committed = storage.disk.committed;
        raft.apply_to(committed, storage, mutant);
        raft
    }

    fn index_configs(&mut self, storage: &Storage) {
        let log = storage.disk.log.iter().zip(1..);
        let configs = log.filter(|(entry, _)| matches!(entry.payload, Payload::Config(_)));
        self.configs = configs.map(|(_, index)| index).collect();
    }

    /// The configuration in force and its index.
    pub(crate) fn active_config<'a>(&self, storage: &'a Storage) -> Option<(u64, &'a RaftConfig)> {
        let index = *self.configs.last()?;
        match &entry(storage, index)?.payload {
            Payload::Config(votes) => Some((index, votes)),
            _ => None,
        }
    }

    fn last(storage: &Storage) -> (u64, u64) {
        let log = &storage.disk.log;
        (log.last().map_or(0, |entry| entry.term), log.len() as u64)
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    fn has_lease(&self, storage: &Storage, t: u64) -> bool {
        let Some((_, votes)) = self.active_config(storage).filter(|_| self.is_leader()) else {
            return false;
        };
        votes.is_majority(|node| {
            node == storage.disk.raft_id
                || self
                    .progress
                    .get(&node)
                    .and_then(|p| p.confirmed_at)
                    .is_some_and(|at| at + LEASE_MS > t)
        })
    }

    /// Whether this node is the leader, holds the lease, and has applied an entry of its own term.
    pub(crate) fn leads(&self, storage: &Storage, t: u64) -> bool {
        self.is_leader()
            && entry(storage, self.applied).is_some_and(|e| e.term == storage.disk.term)
            && self.has_lease(storage, t)
    }

    pub(crate) fn known_leader(&self, storage: &Storage, t: u64) -> Option<NodeId> {
        if self.is_leader() {
            return self.has_lease(storage, t).then_some(storage.disk.raft_id);
        }
        self.leader
            .filter(|(_, at)| at + KNOWN_MS > t)
            .map(|(node, _)| node)
    }

    fn send(&mut self, storage: &Storage, to: NodeId, message: Message) {
        let disk = &storage.disk;
        let (cluster_id, from, term) = (disk.cluster_id, disk.raft_id, disk.term);
        self.out.push(Envelope {
            cluster_id,
            from,
            to,
            term,
            message,
        });
    }

    pub(crate) fn append(
        &mut self,
        payload: Payload,
        proposal: u64,
        storage: &mut Storage,
        t: u64,
        mutant: Option<WorldMutant>,
    ) -> u64 {
        let is_config = matches!(payload, Payload::Config(_));
        let term = storage.disk.term;
        let id = self.rng.next();
        storage.disk.log.push(Rc::new(Entry {
            term,
            id,
            proposal,
            payload,
        }));
        let index = storage.disk.log.len() as u64;
        if is_config {
            self.configs.push(index);
        }
        storage.wrote(Write::Log);
        self.dirty = true;
        self.replicate(true, storage, t);
        self.advance(storage, t, mutant);
        index
    }

    /// Asks the Raft leader to append a command.
    pub(crate) fn forward(&mut self, to: NodeId, proposal: u64, command: Command, storage: &Storage) {
        let command = Box::new(command);
        self.send(storage, to, Message::Propose { proposal, command });
    }

    /// Sends the heartbeats or starts the election that is due.
    pub(crate) fn tick(&mut self, storage: &mut Storage, t: u64, mutant: Option<WorldMutant>) {
        let me = storage.disk.raft_id;
        if self.is_leader() {
            self.replicate(false, storage, t);
            self.advance(storage, t, mutant);
            return;
        }
        let Some((_, votes)) = self
            .active_config(storage)
            .filter(|(_, votes)| votes.is_voter(me))
        else {
            return;
        };
        let voters = votes.voters();
        if t < self.elect_at && voters.len() > 1 {
            return;
        }
        storage.disk.term += 1;
        storage.disk.vote = Some(me);
        storage.wrote(Write::Vote);
        self.role = Role::Candidate;
        self.leader = None;
        self.votes = BTreeSet::from([me]);
        self.elect_at = t + self.rng.range(ELECTION_MS.0, ELECTION_MS.1);
        self.dirty = true;
        let last = Self::last(storage);
        for voter in voters.into_iter().filter(|voter| *voter != me) {
            self.send(storage, voter, Message::Vote { last });
        }
        self.win(storage, t, mutant);
    }

    fn win(&mut self, storage: &mut Storage, t: u64, mutant: Option<WorldMutant>) {
        let elected = self
            .active_config(storage)
            .is_some_and(|(_, votes)| votes.is_majority(|node| self.votes.contains(&node)));
        if elected {
            self.role = Role::Leader;
            self.progress.clear();
            self.append(Payload::Blank, 0, storage, t, mutant);
        }
    }

    fn step_down(&mut self, term: u64, storage: &mut Storage, t: u64) {
        if term > storage.disk.term {
            storage.disk.term = term;
            storage.disk.vote = None;
            storage.wrote(Write::Vote);
            self.dirty = true;
        }
        if self.role != Role::Follower {
            self.role = Role::Follower;
            self.progress.clear();
            self.elect_at = t + self.rng.range(ELECTION_MS.0, ELECTION_MS.1);
            self.dirty = true;
        }
    }

    /// Sends the heartbeats that are due. With `force`, also sends new entries and commit indexes at once.
    fn replicate(&mut self, force: bool, storage: &Storage, t: u64) {
        let Some((_, votes)) = self.active_config(storage).filter(|_| self.is_leader()) else {
            return;
        };
        let disk = &storage.disk;
        let last = disk.log.len() as u64;
        self.progress.retain(|node, _| votes.has(*node));
        let members: Vec<NodeId> = votes.members().filter(|node| *node != disk.raft_id).collect();
        for node in members {
            let fresh = Progress {
                next: last + 1,
                ..Progress::default()
            };
            let progress = self.progress.entry(node).or_insert(fresh);
            let has_update = progress.next <= last || progress.sent_committed < disk.committed;
            let due = progress.sent_at.is_none_or(|at| at + HEARTBEAT_MS <= t);
            let has_update = has_update && progress.sent_at != Some(t);
            let wanted = due || force && has_update;
            if !wanted {
                continue;
            }
            progress.sent_at = Some(t);
            progress.sent_committed = disk.committed;
            let previous = progress.next - 1;
            let term = entry(storage, previous).map_or(0, |e| e.term);
            let from = usize::try_from(previous).unwrap_or(usize::MAX);
            let message = Message::Append {
                previous: (term, previous),
                entries: disk.log.get(from..).unwrap_or_default().to_vec(),
                committed: disk.committed,
                sent_at: t,
            };
            self.send(storage, node, message);
        }
    }

    fn advance(&mut self, storage: &mut Storage, t: u64, mutant: Option<WorldMutant>) {
        let Some((_, votes)) = self.active_config(storage).filter(|_| self.is_leader()) else {
            return;
        };
        let me = storage.disk.raft_id;
        let mut index = storage.disk.log.len() as u64;
        while index > storage.disk.committed {
            if entry(storage, index).is_none_or(|e| e.term != storage.disk.term) {
                return;
            }
            let has =
                |node: NodeId| node == me || self.progress.get(&node).is_some_and(|p| p.matched >= index);
            if votes.is_majority(has) {
                self.commit(index, storage, mutant);
                self.replicate(true, storage, t);
                return;
            }
            index -= 1;
        }
    }

    fn commit(&mut self, index: u64, storage: &mut Storage, mutant: Option<WorldMutant>) {
        let index = index.min(storage.disk.log.len() as u64);
        if index > storage.disk.committed {
            storage.disk.committed = index;
            storage.wrote(Write::Committed);
            self.apply_to(index, storage, mutant);
        }
    }

    fn apply_to(&mut self, index: u64, storage: &Storage, mutant: Option<WorldMutant>) {
        while self.applied < index {
            let Some(next) = entry(storage, self.applied + 1).cloned() else {
                return;
            };
            self.applied += 1;
            let before = Arc::clone(&self.state);
            let mut state = State::clone(&before);
            let outcome = mutants::apply(&mut state, self.applied, &next.payload, mutant);
            self.state = Arc::new(state);
            self.newly_applied.push(Applied {
                cluster_id: storage.disk.cluster_id,
                index: self.applied,
                entry: next,
                outcome,
                before,
                after: Arc::clone(&self.state),
            });
            self.dirty = true;
        }
    }

    /// Handles a message. The caller has already authorised the sender.
    pub(crate) fn receive(
        &mut self,
        envelope: Envelope,
        storage: &mut Storage,
        t: u64,
        mutant: Option<WorldMutant>,
    ) {
        let (from, term) = (envelope.from, envelope.term);
        match envelope.message {
            Message::Vote { last } => self.asked_for_vote(from, term, last, storage, t),
            Message::Voted { granted } => {
                if term > storage.disk.term {
                    self.step_down(term, storage, t);
                } else if granted && term == storage.disk.term && self.role == Role::Candidate {
                    self.votes.insert(from);
                    self.win(storage, t, mutant);
                }
            }
            Message::Append {
                previous,
                entries,
                committed,
                sent_at,
            } => {
                let (ok, matched) =
                    self.take_entries(from, term, previous, &entries, committed, storage, t, mutant);
                let answer = Message::Appended { ok, matched, sent_at };
                self.send(storage, from, answer);
            }
            Message::Appended { ok, matched, sent_at } => {
                if term > storage.disk.term {
                    self.step_down(term, storage, t);
                } else if self.is_leader() && term == storage.disk.term {
                    self.appended(from, ok, matched, sent_at);
                    self.advance(storage, t, mutant);
                    self.replicate(true, storage, t);
                }
            }
            Message::Propose { proposal, command } => {
                let member = self
                    .active_config(storage)
                    .is_some_and(|(_, votes)| votes.has(from));
                if self.is_leader() && member {
                    self.append(Payload::Command(*command), proposal, storage, t, mutant);
                }
            }
        }
    }

    fn asked_for_vote(&mut self, from: NodeId, term: u64, last: (u64, u64), storage: &mut Storage, t: u64) {
        let hears_leader =
            self.role == Role::Follower && self.leader.is_some_and(|(_, at)| at + FOLLOWER_LEASE_MS > t);
        if term >= storage.disk.term && (hears_leader || self.has_lease(storage, t)) {
            return;
        }
        if term > storage.disk.term {
            self.step_down(term, storage, t);
        }
        let free = storage.disk.vote.is_none_or(|vote| vote == from);
        let granted = term == storage.disk.term && free && last >= Self::last(storage);
        if granted {
            storage.disk.vote = Some(from);
            storage.wrote(Write::Vote);
            self.elect_at = t + self.rng.range(ELECTION_MS.0, ELECTION_MS.1);
        }
        self.send(storage, from, Message::Voted { granted });
    }

    /// Returns whether the entries were accepted, and the last matching index or, after a mismatch, the highest that may match.
    #[allow(clippy::too_many_arguments, reason = "they are the fields of a Raft message")]
    fn take_entries(
        &mut self,
        from: NodeId,
        term: u64,
        previous: (u64, u64),
        entries: &[Rc<Entry>],
        committed: u64,
        storage: &mut Storage,
        t: u64,
        mutant: Option<WorldMutant>,
    ) -> (bool, u64) {
        if term < storage.disk.term {
            return (false, 0);
        }
        if term == storage.disk.term && self.is_leader() {
            self.broken = Some(format!("two raft_leaders in term {term}"));
            return (false, 0);
        }
        self.step_down(term, storage, t);
        self.leader = Some((from, t));
        self.elect_at = t + self.rng.range(ELECTION_MS.0, ELECTION_MS.1);
        let last = storage.disk.log.len() as u64;
        let matches = previous.1 == 0 || entry(storage, previous.1).is_some_and(|e| e.term == previous.0);
        if !matches {
            return (false, last.min(previous.1.saturating_sub(1)));
        }
        let mut index = previous.1;
        let mut changed = false;
        for new in entries {
            index += 1;
            match entry(storage, index) {
                Some(known) if known.term == new.term => continue,
                Some(_) if index <= storage.disk.committed => {
                    self.broken = Some(format!("the committed entry {index} is overwritten"));
                    return (false, 0);
                }
                _ => {}
            }
            storage
                .disk
                .log
                .truncate(usize::try_from(index - 1).unwrap_or(usize::MAX));
            storage.disk.log.push(Rc::clone(new));
            changed = true;
        }
        if changed {
            self.index_configs(storage);
            storage.wrote(Write::Log);
            self.dirty = true;
        }
        let matched = previous.1 + entries.len() as u64;
        self.commit(committed.min(matched), storage, mutant);
        (true, matched)
    }

    fn appended(&mut self, from: NodeId, ok: bool, matched: u64, sent_at: u64) {
        let Some(progress) = self.progress.get_mut(&from) else {
            return;
        };
        progress.confirmed_at = progress.confirmed_at.max(Some(sent_at));
        if ok {
            self.dirty |= matched > progress.matched;
            progress.matched = progress.matched.max(matched);
            progress.next = progress.next.max(progress.matched + 1);
        } else {
            let next = (matched + 1).max(progress.matched + 1).min(progress.next.max(1));
            progress.next = next;
            // Retry at once, but only once per message, or duplicated replies would multiply.
            if progress.sent_at == Some(sent_at) {
                progress.sent_at = None;
            }
        }
    }

    /// The facts for the core, if they have changed since the last call.
    pub(crate) fn changed_facts(&mut self, storage: &Storage, t: u64) -> Option<RaftFacts> {
        let now = (self.leads(storage, t), self.known_leader(storage, t));
        let changed = self.dirty || self.reported != Some(now);
        self.dirty = false;
        self.reported = Some(now);
        let facts = changed.then(|| RaftFacts {
            state: match storage.disk.cluster_id {
                0 => Arc::clone(&storage.disk.settings),
                _ => Arc::clone(&self.published),
            },
            ..self.facts(storage, t)
        });
        // The newly applied state follows with the next call.
        self.dirty = !Arc::ptr_eq(&self.published, &self.state);
        self.published = Arc::clone(&self.state);
        facts
    }

    pub(crate) fn facts(&self, storage: &Storage, t: u64) -> RaftFacts {
        let disk = &storage.disk;
        let applied = usize::try_from(self.applied).unwrap_or(usize::MAX);
        let tail = disk.log.get(applied..).unwrap_or_default();
        let unapplied_voters = tail.iter().filter_map(|entry| match &entry.payload {
            Payload::Config(votes) => Some(votes.voters()),
            _ => None,
        });
        let in_tail = |wanted: fn(&Command) -> bool| {
            tail.iter().any(|entry| match &entry.payload {
                Payload::Command(command) => wanted(command),
                _ => false,
            })
        };
        let base_enables = tail
            .iter()
            .any(|e| matches!(&e.payload, Payload::Base(s) if !s.membership.enabled.is_empty()));
        let membership = &self.state.membership;
        let used = self.active_config(storage);
        RaftFacts {
            raft_id: disk.raft_id,
            cluster_id: disk.cluster_id,
            rank: disk.rank,
            left: disk.left.clone(),
            has_log: !disk.log.is_empty(),
            is_reverted: storage.reverted == Some(disk.raft_id),
            term: disk.term,
            last_entry: Self::last(storage),
            committed: disk.committed,
            config: used
                .map(|(index, votes)| votes.config(index, index <= disk.committed))
                .unwrap_or_default(),
            unapplied_voters: unapplied_voters.collect(),
            enable_in_log: !membership.enabled.is_empty()
                || base_enables
                || in_tail(|c| matches!(c, Command::EnableFailover { .. })),
            dissolve_in_log: membership.dissolved.is_some()
                || in_tail(|c| matches!(c, Command::Dissolve { .. })),
            has_unapplied_sync: in_tail(Command::enables_sync),
            leads: self.leads(storage, t),
            raft_leader: self.known_leader(storage, t),
            matched: self.progress.iter().map(|(node, p)| (*node, p.matched)).collect(),
            state: match disk.cluster_id {
                0 => Arc::clone(&disk.settings),
                _ => Arc::clone(&self.state),
            },
        }
    }
}

fn entry(storage: &Storage, index: u64) -> Option<&Rc<Entry>> {
    let at = usize::try_from(index.checked_sub(1)?).ok()?;
    storage.disk.log.get(at)
}
