//! The task that feeds the membership core with inputs and runs its effects.
//!
//! A *statement* is a sentinel's description of its identity, cluster and masters. *Support* is consent or an objection to a
//! peer's automatic recovery. An *offer* hands a former cluster's state to the cluster that this node joins.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::Recipient;
use raft_store::{ExchangeError, Generation, LocalFacts, LogContents, RaftHandle};
use sentinel_core::clients::stale_reads::StaleReads;
use sentinel_core::commit::bootstrap::{bootstrapped, rebuilt};
use sentinel_core::commit::{Command, Member, State};
use sentinel_core::decide::groups::GroupsInput;
use sentinel_core::membership::{
    BootstrapCause, ConfigChange, Effect, Input, Local, MembershipCore, RebuildCause, TICK_MS, Topic, Vote,
    VoteRequest, Votes, recovery, status_delay_ms,
};
use sentinel_core::model::hostnames::Hostnames;
use sentinel_core::time::MonoTime;
use sentinel_proto::peer::{LeaveReason, MergeMessage, Statement};
use sentinel_proto::{HostPort, MasterName, NodeId};
use tokio::task::AbortHandle;

use super::handle::MembersHandle;
use super::inputs::{Inbox, Inputs, Notice};
use super::proposing::propose_all;
use super::{allowlist, facts, late, merging, votes};
use crate::actors::messages::{ToQuorum, ToSupervisor};
use crate::clock::SharedClock;
use crate::deadlines::{MEMBERSHIP_VISIBLE, NO_MAJORITY, STEP};
use crate::peers::{Allowlist, OwnAddress, Peers, own_address, own_address_change};
use crate::views::counters::Mailbox;
use crate::views::view::NodeView;

/// How often an unchanged reason for disabled failover is logged again.
const REPEAT_MS: u64 = 60_000;
/// A reason is logged only after it has lasted this long.
const FIRST_LOG_MS: u64 = 10_000;
/// The key under which `LocalFacts` stores the ID of the cluster that imported this node's configuration file.
const IMPORTED_BY_KEY: &str = "lines-gid";
/// The maximum number of this node's own addresses to remember.
const MAX_ADDRESSES: usize = 64;

/// The membership task's dependencies.
pub struct MembersParts {
    /// This node's identity and configuration.
    pub own: Local,
    /// The log.
    pub raft: RaftHandle,
    /// The connections to other sentinels.
    pub peers: Peers,
    /// The snapshots that the task reads and publishes.
    pub view: Arc<NodeView>,
    /// Clock of the process.
    pub clock: SharedClock,
    /// Where hellos are published.
    pub supervisor: Recipient<ToSupervisor>,
    /// Learns which failovers are left to Redis Sentinels.
    pub quorum_actor: Recipient<ToQuorum>,
    /// The stored votes for Redis Sentinels.
    pub votes: Votes,
    /// Small values stored in the data directory.
    pub facts: LocalFacts,
    /// The addresses in `bind`. Empty means all interfaces.
    pub bound: Vec<IpAddr>,
    /// `sentinel stale-reads`.
    pub stale_reads: StaleReads,
}

/// The membership task before it starts. Its queue must exist first, because its dependencies send to it.
#[derive(Debug)]
pub struct Members {
    inputs: Inputs,
    inbox: Inbox,
}

impl Default for Members {
    fn default() -> Self {
        Self::new()
    }
}

impl Members {
    /// Creates the queue.
    #[must_use]
    pub fn new() -> Self {
        let (inputs, inbox) = Inputs::new();
        Self { inputs, inbox }
    }

    /// The sending end of the queue.
    #[must_use]
    pub fn inputs(&self) -> Inputs {
        self.inputs.clone()
    }

    /// The ID of the cluster that imported the configuration file, or 0. Blocks on the disk.
    #[must_use]
    pub fn load_imported_by(facts: &LocalFacts) -> u64 {
        let text = facts.get(IMPORTED_BY_KEY).ok().flatten();
        let text = text.and_then(|bytes| String::from_utf8(bytes).ok());
        text.and_then(|text| u64::from_str_radix(&text, 16).ok())
            .unwrap_or(0)
    }

    /// Starts the task on the current runtime.
    #[must_use]
    pub fn start(self, parts: MembersParts) -> Running {
        let handle = MembersHandle::new(self.inputs.clone(), parts.raft.clone());
        let mut task = Task::new(parts, self.inputs);
        let votes = std::mem::take(&mut task.parts.votes);
        task.step(Input::Voted(votes));
        // Publish a snapshot now, so that clients never see an empty one.
        task.on_tick();
        let task = tokio::spawn(task.run(self.inbox)).abort_handle();
        Running { handle, task }
    }
}

/// The running membership task.
#[derive(Debug)]
pub struct Running {
    /// Sends requests to the task.
    pub handle: MembersHandle,
    /// Stops the task.
    pub task: AbortHandle,
}

struct Task {
    core: MembershipCore,
    parts: MembersParts,
    inputs: Inputs,
    effects: Vec<Effect>,
    address: OwnAddress,
    names: Arc<Hostnames>,
    allowlist: Arc<Allowlist>,
    /// What the quorum actor was last told.
    abstentions: BTreeSet<MasterName>,
    /// Raft status changes are not processed before this time.
    status_due: MonoTime,
    /// For each master: why failover is disabled, when that began or was last logged, and whether it has been logged.
    reason_log: BTreeMap<Option<MasterName>, (String, u64, bool)>,
}

impl Task {
    fn new(mut parts: MembersParts, inputs: Inputs) -> Self {
        let first = parts.bound.first().map(ToString::to_string);
        let address = OwnAddress {
            bound: parts.bound.clone(),
            fallback_host: first.unwrap_or_else(|| "127.0.0.1".to_owned()),
            ..OwnAddress::default()
        };
        // The facts are consistent, because only this task makes the store change cluster.
        let raft = raft_facts(&parts.raft).unwrap_or_default();
        let here = HostPort::new(address.fallback_host.clone(), 0);
        let own = parts.own.clone();
        // Drop this reference, so that the core can free the settings when it no longer needs them.
        parts.own.settings = Arc::default();
        let core = MembershipCore::new(own, raft, here, parts.clock.mono());
        Self {
            core,
            inputs,
            effects: Vec::new(),
            address,
            names: Arc::default(),
            allowlist: Arc::default(),
            abstentions: BTreeSet::new(),
            status_due: MonoTime::default(),
            reason_log: BTreeMap::new(),
            parts,
        }
    }

    async fn run(mut self, mut inbox: Inbox) {
        let mut status = self.parts.raft.watch();
        let mut tick = crate::clock::ticks(Duration::from_millis(TICK_MS));
        // When the next tick would be due if it had not been postponed while idle.
        let mut postponed: Option<MonoTime> = None;
        loop {
            if let Some(due) = postponed.take_if(|_| self.core.has_input()) {
                tick.reset_after(Duration::from_millis(due.ms_since(self.parts.clock.mono())));
            }
            let rest_ms = self.status_due.ms_since(self.parts.clock.mono());
            let changed = async {
                if rest_ms > 0 {
                    tokio::time::sleep(Duration::from_millis(rest_ms)).await;
                }
                status.changed().await
            };
            tokio::select! {
                notice = inbox.queue.recv() => match notice {
                    Some(notice) => {
                        self.on_notice(notice).await;
                        if let Some(ms) = self.core.input_delay_ms().filter(|_| inbox.queue.is_empty()) {
                            tokio::time::sleep(Duration::from_millis(ms)).await;
                        }
                    }
                    None => return,
                },
                changed = changed => {
                    if changed.is_err() {
                        return;
                    }
                    let _ = status.borrow_and_update();
                    let began = self.parts.clock.mono();
                    self.read_raft_status();
                    let ended = self.parts.clock.mono();
                    self.status_due = ended.plus(status_delay_ms(ended.ms_since(began)));
                }
                _ = tick.tick() => {
                    self.announce_abstentions().await;
                    let began = self.parts.clock.mono();
                    self.on_tick();
                    let ended = self.parts.clock.mono();
                    let rest = self.core.next_tick_delay(ended.ms_since(began));
                    postponed = (rest.quiet_ms > TICK_MS).then(|| ended.plus(rest.busy_ms));
                    if postponed.is_some() {
                        tick.reset_after(Duration::from_millis(rest.quiet_ms));
                    }
                }
            }
            if inbox.overflowed.swap(false, Ordering::AcqRel) {
                // A connection event was lost, so reconnect to rebuild the core's knowledge of its peers.
                tracing::warn!("the queue of peer messages overflowed: reconnecting to the other sentinels");
                self.parts
                    .peers
                    .close_all("the queue of peer messages overflowed");
            }
        }
    }

    async fn on_notice(&mut self, notice: Notice) {
        match notice {
            Notice::Input(input) => {
                if matches!(*input, Input::ConfigChanged(_)) {
                    // The next change is decided on the membership that this one made.
                    self.read_raft_status();
                }
                self.step(*input);
            }
            // Any peer can make this claim, so only a trusted one may affect this node's address.
            Notice::DialedAs(key, address) => {
                if self.core.trusts(key, self.parts.clock.mono()) {
                    self.reached_at(address);
                }
            }
            Notice::Hello(name, server, hello) => {
                self.step(match self.parts.view.is_foreign(&name, &server) {
                    true => Input::ForeignHello(name, *hello),
                    false => Input::Hello(name, *hello),
                })
            }
            Notice::Merge(key, message) => {
                let is_trusted = self.core.trusts(key, self.parts.clock.mono());
                if let Some(input) = is_trusted.then(|| merging::decode(key, message)).flatten() {
                    self.step(input);
                }
            }
            Notice::Myself(address) => self.reached_at(address),
            Notice::LocalIp(ip) => {
                if self.address.local_ips.len() < MAX_ADDRESSES && self.address.local_ips.insert(ip) {
                    self.check_address();
                }
            }
            Notice::Query(query) => {
                self.read_raft_status();
                if let Some(input) = query.handle(&self.core, &self.parts.view, self.parts.clock.mono()) {
                    self.step(input);
                }
            }
            Notice::Vote(request, answer) => drop(answer.send(self.vote(&request).await)),
        }
    }

    async fn vote(&mut self, request: &VoteRequest) -> Option<Vote> {
        let (vote, mut stored) = (self.decide_vote(request)?, self.core.votes());
        if stored.insert(request.master.clone(), vote.clone()).as_ref() == Some(&vote) {
            return Some(vote);
        }
        if let Err(why) = votes::store(self.parts.facts.clone(), &stored).await {
            tracing::warn!(
                "{}: cannot store a vote for a Redis Sentinel: {why}",
                request.master
            );
            return None;
        }
        tracing::warn!("+vote-for-leader {} {}", vote.candidate, vote.failover_epoch);
        self.step(Input::Voted(Votes::from([(request.master.clone(), vote)])));
        self.announce_abstentions().await;
        // The cluster may have regained its majority while the disk was busy.
        self.decide_vote(request)
    }

    fn decide_vote(&mut self, request: &VoteRequest) -> Option<Vote> {
        self.read_raft_status();
        let masters = facts::masters_of(&self.parts.view, &request.master);
        let (now, wall) = (self.parts.clock.mono(), self.parts.clock.wall());
        self.core.vote(request, &masters, now, wall)
    }

    async fn announce_abstentions(&mut self) {
        let masters = self.core.abstentions(self.parts.clock.mono());
        if masters != self.abstentions {
            self.abstentions = masters.clone();
            let input = GroupsInput::Abstains(masters);
            // The actor stops only when the process exits.
            let _ = self.parts.quorum_actor.send(ToQuorum(input)).await;
        }
    }

    fn reached_at(&mut self, address: HostPort) {
        if self.address.dialed_as.len() < MAX_ADDRESSES && self.address.dialed_as.insert(address) {
            self.check_address();
        }
    }

    fn on_tick(&mut self) {
        self.parts
            .own
            .peers
            .iter()
            .for_each(|peer| self.parts.view.resolver.prefetch(&peer.host));
        let names = self.parts.view.resolver.names();
        if !Arc::ptr_eq(&names, &self.names) {
            self.names = Arc::clone(&names);
            self.step(Input::Hostnames(names));
        }
        self.check_address();
        self.step(Input::Measured(self.parts.view.measured.load_full()));
        if self.parts.stale_reads == StaleReads::Known {
            late::update(
                &self.core,
                &self.parts.view,
                self.parts.own.has_sync,
                self.parts.clock.mono(),
            );
        }
        if self.core.is_idle() {
            self.step(Input::HelloTick);
            let (now, snapshot) = (self.parts.clock.mono(), &self.parts.view.members);
            return snapshot.store(Arc::new(self.core.refresh_snapshot(&snapshot.load(), now)));
        }
        self.step(Input::Masters(facts::masters(&self.parts.view)));
        self.step(Input::Foreign(facts::foreign(&self.parts.view)));
        if self.core.wants_roles() {
            self.step(Input::Roles(
                facts::roles(&self.parts.view),
                facts::processes(&self.parts.view, self.parts.clock.mono()),
            ));
        }
        self.read_raft_status();
        for input in facts::replicating(&self.parts.view) {
            self.step(input);
        }
        self.step(Input::Tick);
        self.publish_snapshots();
        self.log_reasons();
    }

    fn read_raft_status(&mut self) {
        let Some(raft) = raft_facts(&self.parts.raft) else {
            // The store is changing cluster, and updates its status again when it has finished.
            return;
        };
        self.step(Input::Raft(Box::new(raft)));
        self.admit_self_if_unjoined();
        let allowlist = allowlist::allowlist(&self.core, self.parts.clock.mono());
        if allowlist != *self.allowlist {
            self.allowlist = Arc::new(allowlist);
            self.parts.peers.set_allowlist(Arc::clone(&self.allowlist));
        }
    }

    /// Makes a node that has not joined the only member of its local state, so that it can monitor on its own.
    fn admit_self_if_unjoined(&self) {
        let raft = self.core.raft();
        let member = Member {
            monitors_all: true,
            ..self.core.member()
        };
        if raft.cluster_id == 0 && raft.state.members.get(&raft.raft_id) != Some(&member) {
            let (handle, node) = (self.parts.raft.clone(), raft.raft_id);
            tokio::spawn(async move {
                let member = Box::new(member);
                // A failure is retried when the Raft status is next read.
                let _ = handle.propose(Command::Admit { node, member }, NO_MAJORITY).await;
            });
        }
    }

    /// Updates this node's address. The committed address is kept for as long as it is right.
    fn check_address(&mut self) {
        let (announce_host, announce_port) = self.parts.peers.announced();
        self.address.announce_host = announce_host;
        self.address.announce_port = announce_port;
        let raft = self.core.raft();
        let committed = raft.state.members.get(&raft.raft_id).map(|m| m.address.clone());
        let address = match committed.filter(|_| raft.cluster_id != 0) {
            Some(committed) => own_address_change(&self.address, &committed).unwrap_or(committed),
            None => own_address(&self.address),
        };
        if address != *self.core.address() {
            self.step(Input::Address(address));
        }
    }

    fn step(&mut self, input: Input) {
        let now = self.parts.clock.mono();
        let mut effects = std::mem::take(&mut self.effects);
        self.core.step(now, input, &mut effects);
        for effect in effects.drain(..) {
            self.run_effect(effect);
        }
        self.effects = effects;
    }

    fn run_effect(&mut self, effect: Effect) {
        let peers = &self.parts.peers;
        match effect {
            Effect::Publish {
                hello,
                master_as_fallback,
                on_all_replicas,
                on_master,
            } => self.publish(
                &hello.master_name,
                hello.to_string(),
                master_as_fallback,
                (on_all_replicas, on_master),
            ),
            Effect::AnnounceSwitch(mut hello) => {
                hello.master = self.parts.view.resolver.announced(&hello.master);
                self.publish(&hello.master_name, hello.announcement(), true, (true, false));
            }
            Effect::SendSupport(key, support) => peers.send_support(key, support),
            Effect::Offer(key, offer) => merging::encode(&offer)
                .into_iter()
                .for_each(|offer| peers.send_merge(key, offer)),
            Effect::AckOffer(key, part) => peers.send_merge(key, MergeMessage::Ack(part)),
            Effect::SendStatement(statement) => self.set_statement(statement),
            Effect::Dial(targets) => peers.dial(targets),
            Effect::Close(key, why) => peers.close(key, &why),
            // The core repeats a request that is lost.
            Effect::AskJoin(key, cluster_id) => peers.ask_join(key, cluster_id),
            Effect::AnswerJoin(key, cluster_id, answer) => peers.answer_join(key, cluster_id, answer),
            Effect::Bootstrap { by, base, member } => self.bootstrap(by, *member, base.log_version),
            Effect::Enter { cluster_id, rank } => {
                tracing::info!("joining cluster {cluster_id:016x}");
                let raft = self.parts.raft.clone();
                self.switch_generation(async move { raft.join(cluster_id, rank).await });
            }
            Effect::Leave { why, others } => self.leave(why, others),
            Effect::Rebuild {
                member,
                others,
                cause,
            } => self.rebuild(*member, others, cause),
            Effect::Propose(topic, commands) => self.propose(topic, commands),
            Effect::Change(change, index) => self.change(change, index),
            Effect::FileImported(cluster_id) => self.save_imported_by(cluster_id),
            Effect::Log(text) => tracing::warn!("{text}"),
        }
    }

    /// Publishes a hello on one replica, or on all if `everywhere`. `on_master` adds the master, and `master_as_fallback` allows
    /// it when no replica is connected.
    fn publish(
        &self,
        master: &MasterName,
        payload: String,
        master_as_fallback: bool,
        (everywhere, on_master): (bool, bool),
    ) {
        let message = ToSupervisor::Publish {
            everywhere,
            on_master,
            master: master.clone(),
            payload: payload.into(),
            master_as_fallback,
        };
        if self.parts.supervisor.try_send(message).is_err() {
            Mailbox::Supervisor.count_overflow();
        }
    }

    fn set_statement(&self, statement: Arc<Statement>) {
        self.parts.peers.set_statement(statement);
    }

    /// Switches the store to a new generation, which is the log of another cluster. The core waits for the result.
    fn switch_generation(
        &self,
        change: impl Future<Output = Result<Generation, ExchangeError>> + Send + 'static,
    ) {
        let inputs = self.inputs.clone();
        tokio::spawn(async move {
            if let Err(why) = change.await {
                tracing::error!("the data directory was not changed: {why}");
                inputs.input(Input::StoreFailed(why.to_string()));
            }
        });
    }

    fn bootstrap(&self, by: BootstrapCause, member: Member, log_version: u32) {
        let cluster_id = random_cluster_id();
        let how = match by {
            BootstrapCause::Meeting | BootstrapCause::Complete => "other sentinels were discovered",
            BootstrapCause::Silence => "there is no other sentinel, and the quorum is 1",
            BootstrapCause::Operator => "requested by an operator",
        };
        tracing::info!("bootstrapping cluster {cluster_id:016x}: {how}");
        let raft = self.parts.raft.clone();
        // Use the settings at the time of the switch, which include writes acknowledged since the core decided.
        self.switch_generation(async move {
            raft.bootstrap(cluster_id, cluster_id, move |raft_id, settings| State {
                log_version,
                ..bootstrapped(&settings, cluster_id, raft_id, &member)
            })
            .await
        });
    }

    fn leave(&self, why: LeaveReason, others: Vec<HostPort>) {
        let cluster_id = self.core.raft().cluster_id;
        let text = match why {
            LeaveReason::Dissolved => "it merged into another cluster",
            LeaveReason::HalfFormed => "it never enabled failover, and cannot continue",
            LeaveReason::Rebuilt | LeaveReason::SuccessorSeen => "another cluster has taken its place",
            LeaveReason::Removed if self.core.raft().is_reverted => {
                "this sentinel's log went backwards, so it keeps the old files and rejoins"
            }
            LeaveReason::Removed => "an operator removed this node",
            LeaveReason::Upgraded => "its configuration was imported",
        };
        tracing::warn!("leaving cluster {cluster_id:016x}: {text}");
        let raft = self.parts.raft.clone();
        self.switch_generation(
            async move { raft.leave_if(why, others, move |held| may_leave(why, held)).await },
        );
    }

    fn rebuild(&self, member: Member, others: Vec<HostPort>, cause: RebuildCause) {
        let (old, view) = (self.core.raft().cluster_id, &self.parts.view);
        // Of two clusters with equal rank, the smaller ID has precedence, so the new ID is below the old one.
        let cluster_id = old.saturating_sub(u64::from(rand::random::<u32>()) + 1).max(1);
        let (roles, reports, at) = (facts::roles(view), facts::reports(view), self.parts.clock.wall());
        let lost: Vec<String> = others.iter().map(ToString::to_string).collect();
        let is_automatic = cause == RebuildCause::Automatic;
        tracing::warn!(
            "{}rebuilding cluster {old:016x} as {cluster_id:016x}, without the sentinels at {}",
            if is_automatic { "automatic recovery: " } else { "" },
            lost.join(", ")
        );
        let (raft, voters) = (self.parts.raft.clone(), self.core.raft().config.voters());
        let begin = move |raft_id: NodeId, held: LogContents| {
            // Entries may have arrived since the decision.
            if held.config.voters() != voters || is_automatic && held.state.has_sync() {
                return Err("the cluster's log has changed".to_owned());
            }
            let mut state = rebuilt((&held.state, held.applied), cluster_id, raft_id, &member);
            match cause {
                RebuildCause::PartnerGone => {}
                RebuildCause::Operator => recovery::prepare_manual(&mut state, &roles, at),
                RebuildCause::Automatic => recovery::prepare_automatic(&mut state, &roles, &reports, at),
            }
            Ok(state)
        };
        self.switch_generation(async move {
            match is_automatic {
                true => raft.start_successor(cluster_id, others, begin).await,
                false => raft.rebuild(cluster_id, others, begin).await,
            }
        });
    }

    fn propose(&self, topic: Topic, commands: Vec<Command>) {
        let (raft, inputs) = (self.parts.raft.clone(), self.inputs.clone());
        let at = self.parts.clock.wall();
        tokio::spawn(async move {
            let applied = propose_all(&raft, commands, at).await;
            inputs.input(Input::Proposed(topic, applied));
        });
    }

    fn change(&self, change: ConfigChange, index: u64) {
        let (raft, inputs) = (self.parts.raft.clone(), self.inputs.clone());
        let text = change.describe(&raft.state());
        tokio::spawn(async move {
            let changed = match change {
                ConfigChange::AddLearner(node) => raft.add_learner(node, index, STEP).await,
                ConfigChange::Promote(node, out) => raft.promote(node, out, index, STEP).await,
                ConfigChange::RemoveLearner(node) => {
                    let removed = raft.remove(BTreeSet::from([node]), index, STEP).await;
                    removed.map(|()| raft.status().config)
                }
                ConfigChange::Demote(node) => raft.demote(node, index, STEP).await,
                ConfigChange::FinishJoint => raft.finish_joint(index, STEP).await,
            };
            match &changed {
                Ok(config) => {
                    tracing::info!("{text}");
                    // The next change is decided from the status, which lags slightly.
                    let mut status = raft.watch();
                    let visible = status.wait_for(|status| status.config.index >= config.index);
                    let _ = tokio::time::timeout(MEMBERSHIP_VISIBLE, visible).await;
                }
                Err(why) => tracing::debug!("A membership change failed ({text}): {why}"),
            }
            inputs.input(Input::ConfigChanged(changed.is_ok()));
        });
    }

    fn save_imported_by(&self, cluster_id: u64) {
        let facts = self.parts.facts.clone();
        tokio::task::spawn_blocking(move || {
            if let Err(why) = facts.put(IMPORTED_BY_KEY, format!("{cluster_id:016x}").as_bytes()) {
                // The import is then repeated after a restart, which is harmless.
                tracing::warn!("cannot record which cluster imported the configuration: {why}");
            }
        });
    }

    /// Publishes the snapshots that operators and clients read.
    fn publish_snapshots(&self) {
        let (now, view) = (self.parts.clock.mono(), &self.parts.view);
        view.members.store(Arc::new(self.core.snapshot(now)));
        // Use the view's state: a joining node has no log yet, but clients still ask about its configured masters.
        let state = view.state.load();
        let mut unjoined_peers = self.core.newcomers(now);
        unjoined_peers.retain(|name, _| state.groups.contains_key(name));
        if **view.unjoined_peers.load() != unjoined_peers {
            view.unjoined_peers.store(Arc::new(unjoined_peers));
        }
    }

    /// Logs why failover is disabled: once a reason has persisted, and then every minute.
    fn log_reasons(&mut self) {
        let now = self.parts.clock.mono().0;
        let mut reasons: BTreeMap<Option<MasterName>, String> = self
            .core
            .reasons()
            .map(|(name, reason)| (name.cloned(), reason.to_string()))
            .collect();
        // All these warnings have the same remedy, so one is enough.
        if let Some(warning) = self.parts.view.members.load().warnings.first() {
            let text = format!(
                "{}: {}; {}. To fix it, {}",
                warning.about, warning.what, warning.why, warning.remedy
            );
            reasons.entry(None).or_insert(text);
        }
        self.reason_log.retain(|name, _| reasons.contains_key(name));
        for (name, text) in reasons {
            let (previous, at, logged) =
                self.reason_log
                    .entry(name.clone())
                    .or_insert((text.clone(), now, false));
            if *previous != text {
                (*previous, *at, *logged) = (text.clone(), now, false);
            }
            let wait = if *logged { REPEAT_MS } else { FIRST_LOG_MS };
            if now.saturating_sub(*at) >= wait {
                (*at, *logged) = (now, true);
                match name {
                    Some(name) => tracing::warn!("failover is not enabled for {name}: {text}"),
                    None => tracing::warn!("{text}"),
                }
            }
        }
    }
}

fn raft_facts(raft: &RaftHandle) -> Option<sentinel_core::membership::RaftFacts> {
    facts::raft_facts(&raft.status(), &raft.identity(), &raft.state(), raft.is_leader())
}

/// Never returns 0, which means "not joined".
fn random_cluster_id() -> u64 {
    rand::random::<u64>().max(1)
}

/// Checked after the log has stopped changing, because failover may have been enabled since the core decided to leave.
fn may_leave(why: LeaveReason, held: &LogContents) -> Result<(), String> {
    if why == LeaveReason::HalfFormed && !held.state.membership.enabled.is_empty() {
        return Err("failover is already enabled for a master".to_owned());
    }
    Ok(())
}
