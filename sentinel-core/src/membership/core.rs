//! The entry point of the membership state machine. It records each input, and lets the current phase (see `phase/`) decide.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use sentinel_proto::hello::ClusterHello;
use sentinel_proto::peer::Statement;
use sentinel_proto::types::{HostPort, MasterName, NodeId, PublicKey, SentinelId};

use super::announcer::Announcer;
use super::connections::Connections;
use super::hellos::Sender;
use super::knowledge::Knowledge;
use super::migration::{Vote, VoteRequest, Votes};
use super::output::{Output, Pending, Reasons};
use super::pace::{self, Pace, TickDelay};
use super::phase::{Phase, Transition};
use super::reasons::Reason;
use super::recovery::{self, RecoverRefusal};
use super::removal::{self, Removal, RemoveRefusal};
use super::snapshot::{self, ClusterSnapshot};
use super::succession::Supporter;
use super::types::{Effect, Input, Local, RaftFacts, Request, Topic};
use super::{admission, explain, follow, statement};
use crate::commit::{Member, State};
use crate::time::{MonoTime, WallTime};

/// The membership state machine of one node. It does no IO, and returns effects for the caller to run.
#[derive(Debug)]
pub struct MembershipCore {
    pub(super) known: Knowledge,
    phase: Phase,
    announcer: Announcer,
    /// While there is no Raft leader, supports the member with the newest log in recovering the cluster automatically. That member
    /// receives the support, or a veto, as `Input::Supported`.
    supporter: Supporter,
    connections: Connections,
    pending: Pending,
    /// An operator's request that the phase has not seen yet.
    operator_request: Option<Request>,
    pub(super) reasons: Reasons,
    pace: Pace,
}

impl MembershipCore {
    /// Starts from what is on disk.
    #[must_use]
    pub fn new(local: Local, raft: RaftFacts, address: HostPort, now: MonoTime) -> Self {
        Self {
            phase: Phase::new(&raft, super::join_request::JoinRequest::default()),
            known: Knowledge::new(local, raft, address, now),
            announcer: Announcer::default(),
            supporter: Supporter::default(),
            connections: Connections::default(),
            pending: Pending::default(),
            operator_request: None,
            reasons: Reasons::new(),
            pace: Pace::new(),
        }
    }

    /// Processes one input.
    pub fn step(&mut self, now: MonoTime, input: Input, effects: &mut Vec<Effect>) {
        self.known.note_working_leader(now);
        self.pace.note(&self.known, &input);
        if !self.record(now, input, effects) {
            return;
        }
        let statement = self.statement(now);
        // While another process uses our key, this node neither publishes nor decides.
        if self.known.key_conflict.is_none() {
            self.announcer.tick(&self.known, now, effects);
            self.decide(&statement, now, effects);
        }
        self.connections
            .update(&self.known, self.phase.request(), statement, now, effects);
    }

    fn decide(&mut self, statement: &Statement, now: MonoTime, effects: &mut Vec<Effect>) {
        if !self.phase.is_leaving() {
            self.reasons.clear();
            effects.extend(self.supporter.step(&self.known, now));
        }
        let out = &mut Output {
            now,
            pending: &mut self.pending,
            reasons: &mut self.reasons,
            effects,
        };
        let transition = self
            .phase
            .step(&mut self.known, statement, &mut self.operator_request, out);
        self.begin(transition, now, effects);
    }

    fn begin(&mut self, transition: Option<Transition>, now: MonoTime, effects: &mut Vec<Effect>) {
        if let Some(transition) = transition {
            let (phase, effect) = take(&mut self.phase).leave(transition, &self.known, now);
            self.phase = phase;
            effects.push(effect);
        }
    }

    /// Returns whether the input needs a decision before the next tick.
    fn record(&mut self, now: MonoTime, input: Input, effects: &mut Vec<Effect>) -> bool {
        let known = &mut self.known;
        match input {
            Input::Tick => {
                known.expire(now);
                self.pending.expire(now);
            }
            Input::Raft(raft) => return self.record_raft(*raft, now, effects),
            Input::PeerConnected(met) => {
                known.refusals.reconnected(&met.address);
                known.peers.connect(*met, now);
                known.forget_replaced_redis_sentinels();
            }
            Input::Statement(key, new) => {
                let is_urgent = known
                    .peers
                    .get(&key)
                    .is_none_or(|peer| pace::is_urgent_statement(&new, &peer.statement));
                known.peers.update(key, new, now);
                return is_urgent;
            }
            Input::Offered(key, offer) => known.peers.record_offer(&key, Some(offer), now),
            Input::OfferAcked(key, part) => {
                if let Phase::Unjoined(unjoined) = &mut self.phase {
                    unjoined.offering.acknowledge(key, part);
                }
            }
            // The proposal was applied, so this part of the state that the peer offered from its former cluster is merged.
            Input::Proposed(Topic::Merged(key, part), true) => {
                self.pending.proposals.remove(&Topic::Merged(key, part));
                known.peers.record_offer(&key, None, now);
                effects.push(Effect::AckOffer(key, part));
            }
            Input::Proposed(topic, is_applied) => return self.record_proposal(&topic, is_applied),
            Input::ConfigChanged(is_committed) => {
                self.pending.change = None;
                return is_committed;
            }
            Input::Voted(votes) => known.migration.record_votes(votes, now),
            Input::Operator(request) => self.operator_request = Some(request),
            Input::ForeignHello(name, hello) => {
                if hello.master_name == name {
                    self.record_hello(&hello, false, now);
                }
                return false;
            }
            routine => {
                self.record_routine(now, routine, effects);
                return false;
            }
        }
        true
    }

    fn record_routine(&mut self, now: MonoTime, input: Input, effects: &mut Vec<Effect>) {
        let (known, is_leaving) = (&mut self.known, self.phase.is_leaving());
        let out = &mut Output {
            now,
            pending: &mut self.pending,
            reasons: &mut self.reasons,
            effects,
        };
        match input {
            Input::HelloTick if known.raft.leads && known.key_conflict.is_none() => {
                self.announcer.tick(known, now, effects)
            }
            Input::Address(address) => known.address = address,
            Input::Hostnames(names) => known.set_hostnames(names),
            Input::Masters(masters) => known.reported_masters = masters,
            Input::Foreign(servers) => known.foreign = servers,
            Input::Roles(roles, processes) => (known.roles, known.processes) = (roles, processes),
            Input::Replicates(name, replica, master) if !is_leaving => {
                follow::replica(known, name, replica, master, out)
            }
            Input::Disconnected(key) => {
                known.peers.disconnect(&key);
                self.connections.closed(&key);
            }
            Input::Dialled(address, result) => known.peers.record_dial(address, result),
            Input::Hello(name, hello) if hello.master_name == name => {
                effects.extend(self.record_hello(&hello, true, now))
            }
            Input::RedisSentinel(name, hello) if known.monitors(&name) => {
                if !is_leaving {
                    follow::redis_sentinel(known, &name, &hello, out);
                }
                known.record_redis_sentinel(&hello);
                known.hellos.record_redis_sentinel(name, hello, now);
            }
            Input::Published(name, result) => known.hellos.record_publish(name, result, now),
            Input::Supported(key, support) => known.peers.record_support(&key, support, now),
            Input::AskedJoin(key, cluster_id) => admission::answer(known, key, cluster_id, out),
            Input::JoinAnswer(key, cluster_id, answer) if !is_leaving && known.key_conflict.is_none() => {
                let request = self.phase.request();
                let transition = request.handle_answer(known, (key, cluster_id), answer, out);
                self.begin(transition, now, effects);
            }
            Input::StoreFailed(why) => {
                known.store_error = Some((why, now));
                self.phase = take(&mut self.phase).stay();
            }
            Input::DuplicateKey(address) => known.key_conflict = Some((address, now)),
            Input::Measured(measured) => {
                effects.extend(explain::new_trouble(known, &measured).map(Effect::Log));
                known.measured = measured;
            }
            // Ignored in this state.
            Input::HelloTick
            | Input::Replicates(..)
            | Input::Hello(..)
            | Input::RedisSentinel(..)
            | Input::JoinAnswer(..) => {}
            // Handled by `record`.
            Input::Tick
            | Input::Raft(_)
            | Input::ForeignHello(..)
            | Input::PeerConnected(_)
            | Input::Statement(..)
            | Input::Offered(..)
            | Input::OfferAcked(..)
            | Input::Proposed(..)
            | Input::ConfigChanged(_)
            | Input::Voted(_)
            | Input::Operator(_) => {}
        }
    }

    /// Returns whether Raft's new status needs a decision before the next tick.
    fn record_raft(&mut self, raft: RaftFacts, now: MonoTime, effects: &mut Vec<Effect>) -> bool {
        let is_urgent = pace::is_urgent(&raft, &self.known.raft);
        // `set_raft` returns whether this node has entered or left a cluster.
        if !self.known.set_raft(raft, now) {
            self.phase = take(&mut self.phase).with_log(self.known.raft.has_log);
            return is_urgent;
        }
        // Start the first phase after that change. `has_file` means that the new cluster's first state already contains this
        // node's configuration file, as after a bootstrap, so that the cluster need not import it.
        let (phase, has_file) = take(&mut self.phase).arrive(&self.known.raft);
        (self.phase, self.pending) = (phase, Pending::default());
        if has_file {
            self.known.local.imported_by = self.known.raft.cluster_id;
            effects.push(Effect::FileImported(self.known.raft.cluster_id));
        }
        true
    }

    /// Returns whether the proposal's result needs a decision before the next tick.
    fn record_proposal(&mut self, topic: &Topic, is_applied: bool) -> bool {
        if let (Phase::Joined(joined), Topic::File, true) = (&mut self.phase, topic, is_applied) {
            joined.import.applied();
        }
        // An unanswered `EnableFailover` is usually only late. Repeating hundreds of them at once would delay them all further.
        let is_enable = matches!(topic, Topic::EnableFailover(_));
        if is_applied || !is_enable {
            self.pending.proposals.remove(topic);
        }
        // A rejected merge counts as applied, and must not be repeated before the next tick.
        is_applied && !is_enable && *topic != Topic::Merge
    }

    /// `is_shared` is false if the hello came through an unrelated server at one of the group's addresses.
    fn record_hello(&mut self, hello: &ClusterHello, is_shared: bool, now: MonoTime) -> Option<Effect> {
        let known = &mut self.known;
        if hello.key == known.local.key.fingerprint() {
            known.hellos.record_echo(&hello.master_name, now);
            return None;
        }
        known.peers.record_contact(hello.key, now);
        let sender = Sender {
            address: hello.address.clone(),
            cluster_id: hello.cluster_id,
            is_enabled: hello.enabled,
            is_shared,
            was_shared: false,
            at: now,
        };
        known.hellos.record(&hello.master_name, hello.key, sender);
        self.announcer.answer(known, hello, now)
    }

    /// To be called after each tick, with its duration. Ticks use at most a hundredth of the CPU, and far less in a quiet cluster.
    pub fn next_tick_delay(&mut self, took_ms: u64) -> TickDelay {
        let raft = &self.known.raft;
        let has_timers = raft.raft_leader.is_none()
            || !raft.config.learners.is_empty()
            || self.phase.has_surplus_voter(raft)
            || raft.state.recovery.unstored_sync.is_some()
            || self.known.peers.has_offer()
            || !self.reasons.is_empty();
        self.pace.next_tick_delay(raft, has_timers, took_ms)
    }

    /// Disables a rule, for mutation tests.
    #[cfg(feature = "mutants")]
    pub fn mutate(&mut self, mutant: super::Mutant) {
        self.known.mutants.set(mutant);
    }
}

/// Queries.
impl MembershipCore {
    /// Raft's last status.
    #[must_use]
    pub fn raft(&self) -> &RaftFacts {
        &self.known.raft
    }

    /// This node's address.
    #[must_use]
    pub fn address(&self) -> &HostPort {
        &self.known.address
    }

    /// This node's member record.
    #[must_use]
    pub fn member(&self) -> Member {
        self.known.member()
    }

    /// Whether this node monitors a master.
    #[must_use]
    pub fn monitors(&self, name: &MasterName) -> bool {
        self.known.monitors(name)
    }

    /// This node's current statement: the description of itself that it sends to peers.
    #[must_use]
    pub fn statement(&self, now: MonoTime) -> Statement {
        statement::build(&self.known, now)
    }

    /// The statements of the trusted peers that monitor the same servers.
    #[must_use]
    pub fn related_statements(&self, now: MonoTime) -> Vec<std::sync::Arc<Statement>> {
        let known = &self.known;
        let related = known.trusted(now).filter(|(key, peer)| {
            known.is_related(*key, peer) && !known.is_other_deployment(&peer.statement, now)
        });
        related
            .map(|(_, peer)| std::sync::Arc::clone(&peer.statement))
            .collect()
    }

    /// The answer to a Redis Sentinel's request for a vote. One that [`Self::votes`] lacks must be stored before it is sent.
    /// `masters` are the group's servers that report that role.
    #[must_use]
    pub fn vote(
        &self,
        request: &VoteRequest,
        masters: &[HostPort],
        now: MonoTime,
        wall: WallTime,
    ) -> Option<Vote> {
        self.known.vote(request, masters, now, wall)
    }

    /// The stored votes that still matter.
    #[must_use]
    pub fn votes(&self) -> Votes {
        let open = self.known.migration.open_votes(&self.known.raft.state);
        open.map(|(group, vote, _)| (group.name.clone(), vote.clone()))
            .collect()
    }

    /// The masters for which `state` lacks the switch that this sentinel has voted for.
    #[must_use]
    pub fn voted_ahead_of(&self, state: &State) -> Vec<MasterName> {
        let open = self.known.migration.open_votes(state);
        open.map(|(group, _, _)| group.name.clone()).collect()
    }

    /// The masters whose failover this sentinel leaves to the Redis Sentinels.
    #[must_use]
    pub fn abstentions(&self, now: MonoTime) -> BTreeSet<MasterName> {
        self.known.abstentions(now)
    }

    /// Whether a merge needs [`Input::Roles`].
    #[must_use]
    pub fn wants_roles(&self) -> bool {
        self.known.peers.has_offer()
    }

    /// Whether a key is connected and trusted.
    #[must_use]
    pub fn trusts(&self, key: PublicKey, now: MonoTime) -> bool {
        self.known
            .peers
            .get(&key)
            .is_some_and(|peer| self.known.is_trusted(key, peer, now))
    }

    /// [`super::raft_sender_id`] for a connected key.
    #[must_use]
    pub fn raft_sender_id(&self, key: PublicKey, now: MonoTime) -> Option<NodeId> {
        let statement = &self.known.peers.get(&key)?.statement;
        let is_trusted = self.raft().state.members.contains_key(&statement.raft_id) || self.trusts(key, now);
        admission::raft_sender_id(self.raft(), key, statement, is_trusted)
    }

    /// The connected keys that may send Raft messages, with their Raft IDs.
    pub fn raft_senders(&self, now: MonoTime) -> impl Iterator<Item = (PublicKey, NodeId)> {
        self.known
            .peers
            .iter()
            .filter_map(move |(key, _)| Some((key, self.raft_sender_id(key, now)?)))
    }

    /// Why failover is not enabled for a master, or for all of them under `None`.
    pub fn reasons(&self) -> impl Iterator<Item = (Option<&MasterName>, &Reason)> {
        self.reasons.iter().map(|(name, reason)| (name.as_ref(), reason))
    }

    /// The cluster, as operators see it.
    #[must_use]
    pub fn snapshot(&self, now: MonoTime) -> ClusterSnapshot {
        let is_needed =
            removal::is_needed_for_change(&self.known, self.phase.has_surplus_voter(self.raft()), now);
        snapshot::cluster(&self.known, &self.reasons, is_needed, now)
    }

    /// Updates only the members of `before`, which is enough while [`Self::is_idle`].
    #[must_use]
    pub fn refresh_snapshot(&self, before: &ClusterSnapshot, now: MonoTime) -> ClusterSnapshot {
        snapshot::refreshed(&self.known, before, now)
    }

    /// The trusted sentinels of each master that are not members yet. `SENTINEL SENTINELS` lists them too.
    #[must_use]
    pub fn newcomers(&self, now: MonoTime) -> BTreeMap<MasterName, Vec<(SentinelId, HostPort)>> {
        snapshot::newcomers(&self.known, now)
    }

    /// What `SENTINEL RAFT REMOVE` would do.
    ///
    /// # Errors
    /// [`RemoveRefusal`].
    pub fn removal(&self, myid: &SentinelId) -> Result<Removal, RemoveRefusal> {
        removal::check(&self.known, myid, self.pending.change.is_some())
    }

    /// The members that `SENTINEL RESET` forgets.
    #[must_use]
    pub fn forgotten_by_reset(&self) -> BTreeSet<NodeId> {
        removal::forgotten_by_reset(&self.known)
    }

    /// Whether `recover` may run on this sentinel.
    ///
    /// # Errors
    /// [`RecoverRefusal`].
    pub fn may_recover(&self, now: MonoTime) -> Result<(), RecoverRefusal> {
        recovery::check(&self.known, now)
    }

    /// Whether anything but routine hellos and entries has arrived since [`Self::next_tick_delay`].
    #[must_use]
    pub fn has_input(&self) -> bool {
        self.pace.has_input
    }

    /// Whether [`Input::HelloTick`] can replace the next tick.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.pace.is_idle()
    }

    /// How long further inputs should wait, so that a burst of hellos is read at once.
    #[must_use]
    pub fn input_delay_ms(&self) -> Option<u64> {
        self.pace.input_delay_ms()
    }
}
