//! Stands in for `sentinel-node` around the membership core: it executes each effect, and feeds the result back as an input.
//!
//! An exchange replaces the node's Raft store, when it bootstraps, joins, leaves or rebuilds a cluster. Cluster ID 0 means unjoined.
//! A statement is a node's description of itself to its peers. The `bool` of `Input::Proposed` and `Input::ConfigChanged` means
//! success. A proposal ID of 0 marks a `Pending` that Raft has not received yet, or an entry that no proposer waits for.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use sentinel_core::commit::bootstrap::{bootstrapped, departed, rebuilt};
use sentinel_core::commit::{Command, Member, Outcome, State};
use sentinel_core::membership::{ConfigChange, Effect, Input, Published, RebuildCause, Topic, recovery};
use sentinel_proto::hello::ClusterHello;
use sentinel_proto::peer::{FormerMembership, LeaveReason};
use sentinel_proto::types::{HostPort, NodeId, PublicKey};

use super::disk::Write;
use super::invariants::files_read::EnableProposal;
use super::mutants::{self, WorldMutant};
use super::node::{Context, Memory, Node, Note, Out, PeerMessage, Pending, PendingChange};
use super::raft_log::{Entry, Envelope, Payload, RaftConfig};
use super::raft_model::Raft;

/// A proposal times out after this long, by the node's clock, and its outcome stays unknown.
const PROPOSAL_MS: u64 = 3_000;

impl Node {
    fn emit(&self, out: Out, cx: &mut Context<'_>) {
        cx.out.push((self.storage.writes(), out));
    }

    fn send(&self, memory: &Memory, key: PublicKey, item: PeerMessage, cx: &mut Context<'_>) {
        let mut links = memory.links.iter().enumerate();
        let link = links.find_map(|(to, link)| Some((to, link.as_ref().filter(|l| l.key == key)?)));
        if let Some((to, link)) = link {
            let connection = link.connection;
            self.emit(Out::Wire { to, connection, item }, cx);
        }
    }

    pub(crate) fn execute(
        &mut self,
        effect: Effect,
        memory: &mut Memory,
        inputs: &mut VecDeque<Input>,
        cx: &mut Context<'_>,
    ) {
        match effect {
            Effect::Publish { hello, .. } => self.publish(hello, memory, inputs, cx),
            Effect::SendStatement(statement) => {
                memory.statement = (memory.statement.0 + 1, statement);
                for (to, link) in memory.links.iter().enumerate() {
                    if let Some(connection) = link.as_ref().map(|link| link.connection) {
                        let item =
                            PeerMessage::Statement(memory.statement.0, Arc::clone(&memory.statement.1));
                        self.emit(Out::Wire { to, connection, item }, cx);
                    }
                }
            }
            Effect::Dial(targets) => {
                let slots = targets.iter().filter_map(|address| cx.directory.slot_of(address));
                memory.targets = slots.collect();
            }
            Effect::Close(key, _) => {
                let ends =
                    |link: &mut Option<super::node::Link>| link.take_if(|link| link.key == key).is_some();
                if memory.links.iter_mut().any(ends) {
                    inputs.push_back(Input::Disconnected(key));
                }
            }
            Effect::AskJoin(key, cluster_id) => self.send(memory, key, PeerMessage::AskJoin(cluster_id), cx),
            Effect::AnswerJoin(key, cluster_id, answer) => {
                self.send(memory, key, PeerMessage::AnswerJoin(cluster_id, answer), cx)
            }
            Effect::Bootstrap { .. }
            | Effect::Enter { .. }
            | Effect::Leave { .. }
            | Effect::Rebuild { .. } => {
                cx.notes.extend(self.desertion(&effect, memory, cx));
                memory.exchange = Some(effect);
                self.emit(Out::Exchange, cx);
            }
            Effect::Propose(topic, commands) => self.propose(topic, commands, memory, cx),
            Effect::Change(change, index) => {
                if !self.begin_change(&change, index, memory, cx) {
                    inputs.push_back(Input::ConfigChanged(false));
                }
            }
            Effect::FileImported(cluster_id) => {
                self.storage.disk.imported_by = cluster_id;
                self.storage.wrote(Write::FileImported);
            }
            Effect::SendSupport(key, support) => self.send(memory, key, PeerMessage::Support(support), cx),
            Effect::Offer(key, offer) => self.send(memory, key, PeerMessage::Offer(offer), cx),
            Effect::AckOffer(key, part) => self.send(memory, key, PeerMessage::Take(part), cx),
            Effect::AnnounceSwitch(_) | Effect::Log(_) => {}
        }
    }

    fn propose(&mut self, topic: Topic, commands: Vec<Command>, memory: &mut Memory, cx: &mut Context<'_>) {
        if let Topic::EnableFailover(master) = &topic {
            let statements = memory.links.iter().flatten();
            let statements = statements.filter_map(|link| Some(&*link.statement.as_ref()?.1));
            let enables = EnableProposal::new(memory.core.raft(), master.clone(), statements);
            cx.notes.extend(enables.map(Note::Enables));
        }
        let pending = Pending {
            topic,
            commands: commands.into(),
            proposal: 0,
            since: self.mono(cx.now).0,
        };
        memory.proposals.push(pending);
        self.emit(Out::Propose, cx);
    }

    /// A note for the invariants if `effect` leaves a working cluster for its successor.
    fn desertion(&self, effect: &Effect, memory: &Memory, cx: &Context<'_>) -> Option<Note> {
        let Effect::Leave {
            why: LeaveReason::SuccessorSeen,
            ..
        } = effect
        else {
            return None;
        };
        let (raft, cluster) = (
            memory.core.raft(),
            memory.core.statement(self.mono(cx.now)).cluster?,
        );
        let is_working =
            cluster.raft_leader.is_some() && raft.has_log && raft.state.membership.suspended.is_empty();
        is_working.then_some(Note::Deserts(raft.cluster_id))
    }

    fn publish(
        &mut self,
        hello: ClusterHello,
        memory: &Memory,
        inputs: &mut VecDeque<Input>,
        cx: &mut Context<'_>,
    ) {
        let Some(n) = cx.directory.name_index(&hello.master_name) else {
            return;
        };
        if memory.servers_at > cx.now || !cx.net.reaches_servers(self.slot, n) {
            return;
        }
        let name = hello.master_name.clone();
        if cx.hellos_refused & (1 << n) != 0 {
            let refused = Published::Refused("NOPERM".to_owned());
            inputs.push_back(Input::Published(name, refused));
        } else {
            inputs.push_back(Input::Published(name, Published::Sent));
            self.emit(Out::Hello(hello), cx);
        }
    }

    /// Passes a random waiting proposal to Raft, so that proposals can overtake each other.
    pub(crate) fn propose_waiting(&mut self, cx: &mut Context<'_>) {
        let Some(mut memory) = self.memory.take() else {
            return;
        };
        let waiting = memory
            .proposals
            .iter()
            .enumerate()
            .filter(|(_, p)| p.proposal == 0);
        let waiting: Vec<usize> = waiting.map(|(at, _)| at).collect();
        let mut inputs = VecDeque::new();
        if !waiting.is_empty() && memory.exchange.is_none() {
            let at = self.rng.pick(&waiting);
            self.propose_next(at, &mut memory, &mut inputs, cx);
        }
        self.memory = Some(memory);
        self.step(inputs, cx);
    }

    fn propose_next(
        &mut self,
        at: usize,
        memory: &mut Memory,
        inputs: &mut VecDeque<Input>,
        cx: &mut Context<'_>,
    ) {
        let t = self.mono(cx.now).0;
        let proposal = self.rng.next() | 1;
        let Some(command) = memory.proposals[at].commands.pop_front() else {
            let pending = memory.proposals.remove(at);
            inputs.push_back(Input::Proposed(pending.topic, true));
            return;
        };
        memory.proposals[at].proposal = proposal;
        memory.proposals[at].since = t;
        let leader = memory.raft.known_leader(&self.storage, t);
        if memory.exchange.is_some() {
            // `finish_exchange` discards the proposal.
        } else if memory.raft.is_leader() {
            let payload = Payload::Command(command);
            memory
                .raft
                .append(payload, proposal, &mut self.storage, t, cx.world_mutant());
        } else if let Some(leader) = leader {
            memory.raft.forward(leader, proposal, command, &self.storage);
        } else {
            let pending = memory.proposals.remove(at);
            inputs.push_back(Input::Proposed(pending.topic, false));
        }
    }

    /// Returns whether the change began. `index` is that of the configuration it is based on, which must be current and committed.
    fn begin_change(
        &mut self,
        change: &ConfigChange,
        index: u64,
        memory: &mut Memory,
        cx: &mut Context<'_>,
    ) -> bool {
        let t = self.mono(cx.now).0;
        let Some((used, votes)) = memory.raft.active_config(&self.storage) else {
            return false;
        };
        let free = memory.raft.is_leader() && memory.change.is_none() && used == index;
        if !free || used > self.storage.disk.committed {
            return false;
        }
        let votes = changed(votes, change);
        let joint = votes.old.is_some();
        let term = self.storage.disk.term;
        // Record the change first, because `append` may commit it at once.
        memory.change = Some(PendingChange {
            index: self.storage.disk.log.len() as u64 + 1,
            term,
            joint,
        });
        memory
            .raft
            .append(Payload::Config(votes), 0, &mut self.storage, t, cx.world_mutant());
        true
    }

    /// Processes Raft's output: messages, applied entries, results of proposals, and facts for the core.
    pub(crate) fn after_raft(
        &mut self,
        memory: &mut Memory,
        inputs: &mut VecDeque<Input>,
        cx: &mut Context<'_>,
    ) {
        if let Some(broken) = memory.raft.broken.take() {
            cx.notes.push(Note::Broken(broken));
        }
        let t = self.mono(cx.now).0;
        if memory.exchange.is_some() {
            memory.raft.out.clear();
            return;
        }
        self.continue_change(memory, inputs, cx);
        let newly_applied = std::mem::take(&mut memory.raft.newly_applied);
        for applied in newly_applied {
            self.answer(&applied.entry, applied.outcome.as_ref(), memory, inputs, cx);
            cx.notes.push(Note::Applied(applied));
        }
        for envelope in std::mem::take(&mut memory.raft.out) {
            self.route(envelope, memory, cx);
        }
        if let Some(facts) = memory.raft.changed_facts(&self.storage, t) {
            inputs.push_front(Input::Raft(Box::new(facts)));
        }
    }

    fn answer(
        &mut self,
        entry: &Rc<Entry>,
        outcome: Option<&Outcome>,
        memory: &mut Memory,
        inputs: &mut VecDeque<Input>,
        cx: &mut Context<'_>,
    ) {
        let waits = |p: &Pending| entry.proposal != 0 && p.proposal == entry.proposal;
        let Some(at) = memory.proposals.iter().position(waits) else {
            return;
        };
        if matches!(outcome, Some(Outcome::Rejected(_))) {
            let pending = memory.proposals.remove(at);
            inputs.push_back(Input::Proposed(pending.topic, false));
        } else {
            self.propose_next(at, memory, inputs, cx);
        }
    }

    /// Sends a Raft message to the peer that has authenticated as its addressee.
    fn route(&self, envelope: Envelope, memory: &Memory, cx: &mut Context<'_>) {
        let now = self.mono(cx.now);
        let mut links = memory.links.iter().flatten();
        let speaks = links.find(|link| {
            let said = link.statement.as_ref().map(|(_, said)| said.raft_id);
            said == Some(envelope.to) && self.may_speak(link.key, memory, now, cx) == Some(envelope.to)
        });
        if let Some(key) = speaks
            .map(|link| link.key)
            .filter(|_| cx.now >= self.raft_muted_until)
        {
            self.send(memory, key, PeerMessage::Raft(envelope), cx);
        }
    }

    /// The Raft ID under which the holder of `key` may exchange Raft messages with this node.
    pub(crate) fn may_speak(
        &self,
        key: PublicKey,
        memory: &Memory,
        now: sentinel_core::time::MonoTime,
        cx: &Context<'_>,
    ) -> Option<NodeId> {
        let node = memory.core.raft_sender_id(key, now)?;
        let members_only = cx.world_mutant() == Some(WorldMutant::MembersOnly);
        let member = |(_, votes): (u64, &RaftConfig)| votes.has(node);
        let known = memory.raft.active_config(&self.storage).is_none_or(member);
        (known || !members_only).then_some(node)
    }

    fn continue_change(&mut self, memory: &mut Memory, inputs: &mut VecDeque<Input>, cx: &Context<'_>) {
        let t = self.mono(cx.now).0;
        let Some(change) = &memory.change else { return };
        if !memory.raft.is_leader() || self.storage.disk.term != change.term {
            memory.change = None;
            inputs.push_back(Input::ConfigChanged(false));
        } else if change.index <= self.storage.disk.committed {
            let votes = memory
                .raft
                .active_config(&self.storage)
                .map(|(_, votes)| votes.clone());
            if let Some(votes) = votes.filter(|_| change.joint) {
                memory.change = Some(PendingChange {
                    index: self.storage.disk.log.len() as u64 + 1,
                    term: change.term,
                    joint: false,
                });
                let votes = changed(&votes, &ConfigChange::FinishJoint);
                memory
                    .raft
                    .append(Payload::Config(votes), 0, &mut self.storage, t, cx.world_mutant());
                self.continue_change(memory, inputs, cx);
            } else {
                memory.change = None;
                inputs.push_back(Input::ConfigChanged(true));
            }
        }
    }

    /// Removes the proposals that have timed out, and returns their topics.
    pub(crate) fn give_up_proposals(&mut self, now: u64) -> Vec<Topic> {
        let t = self.mono(now).0;
        let Some(memory) = &mut self.memory else {
            return Vec::new();
        };
        let (old, kept) = std::mem::take(&mut memory.proposals)
            .into_iter()
            .partition::<Vec<_>, _>(|p| p.since + PROPOSAL_MS < t);
        memory.proposals = kept;
        old.into_iter().map(|p| p.topic).collect()
    }

    /// Completes the change of cluster that the core requested, unless the disk is full, and restarts Raft.
    pub(crate) fn finish_exchange(&mut self, cx: &mut Context<'_>) {
        let t = self.mono(cx.now).0;
        let Some(mut memory) = self.memory.take() else {
            return;
        };
        let Some(effect) = memory.exchange.take() else {
            self.memory = Some(memory);
            return;
        };
        memory.proposals.clear();
        memory.change = None;
        let failed = self.disk_full_until > cx.now;
        if !failed {
            self.exchange(effect, &memory.raft.state, cx);
            self.storage.wrote(Write::Generation);
        }
        memory.raft = Raft::start(&mut self.storage, t, self.rng.fork(), cx.world_mutant());
        let input = if failed {
            memory.raft.dirty = true;
            Input::StoreFailed("no space left on device".to_owned())
        } else {
            Input::Raft(Box::new(memory.raft.facts(&self.storage, t)))
        };
        self.memory = Some(memory);
        self.step(Some(input), cx);
    }

    pub(crate) fn exchange(&mut self, effect: Effect, applied: &Arc<State>, cx: &mut Context<'_>) {
        match effect {
            Effect::Bootstrap { base, member, .. } => {
                let cluster_id = self.rng.next() | 1;
                let rank = self.draw_rank(cluster_id, cx);
                let raft_id = self.storage.disk.raft_id;
                let state = bootstrapped(&base, cluster_id, raft_id, &member);
                self.begin(cluster_id, rank, raft_id, Some(state), cx);
            }
            Effect::Enter { cluster_id, rank } => {
                let raft_id = self.storage.disk.raft_id;
                self.begin(cluster_id, rank, raft_id, None, cx);
            }
            Effect::Leave { why, others } => {
                if why == LeaveReason::SuccessorSeen {
                    let (settings, with_tail) = (
                        State::clone(&self.storage.disk.settings),
                        self.with_tail(applied, cx).0,
                    );
                    self.storage.disk.settings =
                        Arc::new(departed(settings, (&with_tail, applied.last_applied)));
                }
                self.note_left(why, others, cx);
                let raft_id = self.fresh_raft_id(cx);
                self.begin(0, 0, raft_id, None, cx);
            }
            Effect::Rebuild {
                member,
                others,
                cause,
            } => self.rebuild(&member, others, cause, applied, cx),
            _ => {}
        }
    }

    /// The state after all entries of the log, committed or not, and their IDs.
    fn with_tail(&self, applied: &State, cx: &Context<'_>) -> (State, Vec<u64>) {
        let (mut with_tail, log) = (applied.clone(), &self.storage.disk.log);
        let from = usize::try_from(with_tail.last_applied).unwrap_or(usize::MAX);
        let mut kept: Vec<u64> = log.iter().take(from).map(|entry| entry.id).collect();
        if cx.world_mutant() != Some(WorldMutant::RebuildDropsTail) {
            for (entry, index) in log.iter().zip(1..).skip(from) {
                mutants::apply(&mut with_tail, index, &entry.payload, cx.world_mutant());
                kept.push(entry.id);
            }
        }
        (with_tail, kept)
    }

    fn rebuild(
        &mut self,
        member: &Member,
        others: Vec<HostPort>,
        cause: RebuildCause,
        applied: &Arc<State>,
        cx: &mut Context<'_>,
    ) {
        if self.storage.disk.log.len() as u64 > applied.last_applied {
            cx.coverage.note("refound with an uncommitted tail");
        }
        let (with_tail, kept) = self.with_tail(applied, cx);
        let (old, survivor, cluster_id) = (
            self.storage.disk.cluster_id,
            self.storage.disk.raft_id,
            self.rng.next() | 1,
        );
        let (rank, why) = match cause {
            RebuildCause::Automatic => (self.storage.disk.rank + 1, LeaveReason::SuccessorSeen),
            RebuildCause::Operator | RebuildCause::PartnerGone => {
                (self.storage.disk.rank, LeaveReason::Rebuilt)
            }
        };
        self.note_left(why, others, cx);
        let raft_id = self.fresh_raft_id(cx);
        let mut state = rebuilt((&with_tail, applied.last_applied), cluster_id, raft_id, member);
        let roles = self.roles(&with_tail, cx);
        let at = sentinel_proto::WallTime(cx.now);
        match cause {
            RebuildCause::Operator => recovery::prepare_manual(&mut state, &roles, at),
            RebuildCause::Automatic => {
                recovery::prepare_automatic(&mut state, &roles, &recovery::Reports::new(), at)
            }
            RebuildCause::PartnerGone => cx.notes.push(Note::Rebuilds {
                old,
                new: cluster_id,
                kept,
            }),
        }
        cx.notes
            .push(Note::Succeeds(crate::invariants::succession::SuccessorStarted {
                old,
                new: cluster_id,
                survivor,
                cause,
                has_sync: with_tail.has_sync(),
            }));
        self.begin(cluster_id, rank, raft_id, Some(state), cx);
    }

    fn note_left(&mut self, why: LeaveReason, others: Vec<HostPort>, cx: &mut Context<'_>) {
        let disk = &mut self.storage.disk;
        let (raft_id, cluster_id) = (disk.raft_id, disk.cluster_id);
        disk.left.push(FormerMembership {
            raft_id,
            cluster_id,
            why,
            others,
        });
        let half_formed = why == LeaveReason::HalfFormed;
        cx.notes.push(Note::Leaves {
            raft_id,
            cluster_id,
            half_formed,
        });
    }

    fn fresh_raft_id(&mut self, cx: &Context<'_>) -> NodeId {
        match cx.world_mutant() {
            Some(WorldMutant::RaftIdAgain) => self.storage.disk.raft_id,
            _ => NodeId(self.rng.next() | 1),
        }
    }

    fn draw_rank(&mut self, cluster_id: u64, cx: &Context<'_>) -> u64 {
        match cx.world_mutant() {
            Some(WorldMutant::RanksTie) => self.rng.range(1, 3),
            Some(WorldMutant::RankByTime) => 1 + cx.now / 1_000,
            _ => cluster_id,
        }
    }

    /// Replaces the Raft ID, cluster ID, rank and log atomically, as the real store does with one rename.
    fn begin(
        &mut self,
        cluster_id: u64,
        rank: u64,
        raft_id: NodeId,
        base: Option<State>,
        cx: &mut Context<'_>,
    ) {
        let mut log = Vec::new();
        if let Some(base) = base {
            let votes = RaftConfig {
                new: BTreeSet::from([raft_id]),
                ..RaftConfig::default()
            };
            for payload in [Payload::Base(Box::new(base)), Payload::Config(votes)] {
                let (term, id, proposal) = (0, self.rng.next(), 0);
                log.push(Rc::new(Entry {
                    term,
                    id,
                    proposal,
                    payload,
                }));
            }
        }
        let disk = &mut self.storage.disk;
        disk.committed = log.len() as u64;
        disk.log = log;
        (disk.cluster_id, disk.rank, disk.raft_id) = (cluster_id, rank, raft_id);
        (disk.term, disk.vote) = (0, None);
        if cluster_id != 0 {
            cx.notes.push(Note::Enters {
                raft_id,
                cluster_id,
                rank,
            });
        }
    }

    /// SENTINEL RESET, on this node.
    pub(crate) fn reset(&mut self, cx: &mut Context<'_>) {
        let masters = cx.directory.names.clone();
        let t = self.mono(cx.now).0;
        let Some(memory) = &mut self.memory else { return };
        if self.storage.disk.cluster_id != 0 {
            if memory.raft.is_leader() && memory.exchange.is_none() {
                let forgotten = memory.core.forgotten_by_reset();
                let is_free =
                    memory.change.is_none() && memory.raft.leads(&self.storage, t) && !forgotten.is_empty();
                let used = memory.raft.active_config(&self.storage).filter(|(index, votes)| {
                    is_free && *index <= self.storage.disk.committed && votes.old.is_none()
                });
                let fewer = used.map(|(_, votes)| RaftConfig {
                    old: Some(votes.new.clone()),
                    new: &votes.new - &forgotten,
                    learners: &votes.learners - &forgotten,
                });
                for payload in std::iter::once(Payload::Command(Command::Reset { masters }))
                    .chain(fewer.map(Payload::Config))
                {
                    memory
                        .raft
                        .append(payload, 0, &mut self.storage, t, cx.world_mutant());
                }
            }
        } else if memory.exchange.is_none() {
            let mut settings = State::clone(&self.storage.disk.settings);
            Arc::make_mut(&mut settings.membership).expected = Arc::default();
            self.storage.disk.settings = Arc::new(settings);
            self.storage.wrote(Write::Settings);
            memory.raft.dirty = true;
        }
        self.step(None, cx);
    }
}

/// The configuration after a change.
fn changed(votes: &RaftConfig, change: &ConfigChange) -> RaftConfig {
    let mut next = RaftConfig {
        old: None,
        ..votes.clone()
    };
    match change {
        ConfigChange::AddLearner(node) => {
            next.learners.insert(*node);
        }
        ConfigChange::RemoveLearner(node) => {
            next.learners.remove(node);
        }
        ConfigChange::Promote(node, gone) => {
            next.old = Some(votes.new.clone());
            next.new.retain(|voter| !gone.contains(voter));
            next.new.insert(*node);
            next.learners.remove(node);
        }
        ConfigChange::Demote(node) => {
            next.old = Some(votes.new.clone());
            next.new.remove(node);
            next.learners.insert(*node);
        }
        ConfigChange::FinishJoint => {}
    }
    next
}
