//! The event loop of the failover simulation. It advances virtual time, steps the nodes' cores and executes their effects.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use sentinel_core::commit::{Command, Group, GroupOptions, State, apply};
use sentinel_core::decide::groups::{GroupsEffect, GroupsInput};
use sentinel_core::engine::Engine;
use sentinel_core::observe::monitor::{
    Assignment, Conditions, LinkFailure, MonitorCore, MonitorEffect, MonitorInput, ProbeLevel,
};
use sentinel_core::operation::Operation;
use sentinel_core::time::MonoTime;
use sentinel_proto::info::ReportedRole;
use sentinel_proto::peer::Opinion;
use sentinel_proto::types::{HostPort, MasterName, SentinelId, WallTime};

use super::super::node::Digest;
use super::super::rng::Rng;
use super::client::Client;
use super::coverage::DataCoverage;
use super::instances::{SECOND_ADDRESS, server_of};
use super::invariants::{Invariants, Kind};
use super::log::{Log, node_id};
use super::mutants::DataMutant;
use super::net::Net;
use super::node::{Commands, CoreId, Inbound, Memory, Monitor, Node, Request};
use super::queue::Queue;
use super::raft::Proposal;
use super::redis::Process;
use super::replication::Servers;
use super::schedule::{NODES, Schedule};

/// The interval of the tick that advances the servers and drives the periodic work.
const TICK_MS: u64 = 10;

/// A scheduled event. `boot` identifies the node's process, `instance` a server at one of its addresses, and `number` a request.
#[derive(Debug)]
pub(crate) enum Event {
    Tick,
    Fault(usize),
    Triggered(super::schedule::Fault),
    Heal,
    RestartNode(usize),
    EndFault(super::schedule::Fault),
    Start(usize),
    Wake {
        node: usize,
        boot: u64,
        which: CoreId,
        at: u64,
    },
    Deliver {
        node: usize,
        boot: u64,
        input: Box<Inbound>,
    },
    Connected {
        node: usize,
        boot: u64,
        instance: usize,
        generation: u64,
        failure: Option<LinkFailure>,
    },
    Probe {
        node: usize,
        boot: u64,
        instance: usize,
        generation: u64,
        with_role: bool,
    },
    Info {
        node: usize,
        boot: u64,
        instance: usize,
        request: super::info::InfoRequest,
        /// Set on the way back.
        reply: Option<String>,
    },
    Lease {
        node: usize,
        boot: u64,
        instance: usize,
        number: u64,
    },
    Arrives {
        node: usize,
        boot: u64,
        instance: usize,
        sending: Box<super::links::Sent>,
    },
    Answer {
        node: usize,
        boot: u64,
        instance: usize,
        number: u64,
        answer: Box<sentinel_core::operation::OperationResult>,
    },
    Timeout {
        node: usize,
        boot: u64,
        instance: usize,
        number: u64,
    },
    Opinions {
        from: usize,
        to: usize,
        boot: u64,
        opinions: Vec<Opinion>,
    },
    AtLeader {
        proposal: u64,
        term: u64,
    },
    Commit {
        proposal: u64,
        term: u64,
    },
    Applied {
        node: usize,
        boot: u64,
        entries: usize,
    },
    Answered {
        proposal: u64,
        index: Option<u64>,
    },
    Client(usize),
    Operator,
}

pub(crate) struct World {
    pub(crate) schedule: Schedule,
    pub(crate) rng: Rng,
    pub(crate) now: u64,
    queue: Queue<Event>,
    pub(crate) inbox: VecDeque<(usize, Inbound)>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) log: Log,
    pub(crate) proposals: BTreeMap<u64, Proposal>,
    pub(crate) servers: Servers,
    pub(crate) net: Net,
    pub(crate) clients: Vec<Client>,
    pub(crate) invariants: Invariants,
    pub(crate) meter: super::outcomes::Meter,
    pub(crate) coverage: DataCoverage,
    pub(crate) digest: Digest,
    pub(crate) mutant: Option<DataMutant>,
    pub(crate) trace: bool,
    /// The transcript of a scenario.
    pub(crate) transcript: Option<String>,
    pub(crate) healed_at: Option<u64>,
    pub(crate) stable_since: Option<u64>,
    pub(crate) number: u64,
    pub(crate) master: MasterName,
    /// When each server last closed its client connections.
    pub(crate) clients_cut_at: Vec<u64>,
    /// When each server's cut from the other servers last began or ended.
    pub(crate) cut_changed_at: Vec<u64>,
    /// For each server, when it last closed each node's connections. Commands sent earlier are dropped.
    pub(crate) node_cut_at: Vec<[u64; NODES]>,
    pub(crate) done: bool,
    /// The master's offset when its writes were last paused, for [`DataMutant::PauseTrusted`].
    pub(crate) paused_at: Option<u64>,
}

impl World {
    pub(crate) fn new(schedule: Schedule, seed: u64, mutant: Option<DataMutant>, trace: bool) -> Self {
        let mut rng = Rng::new(seed ^ 0x00c0_ffee);
        let servers = Servers::with(schedule.servers.clone(), rng.fork());
        let master = MasterName::new("m").unwrap_or_else(|_| unreachable!("a name of one letter"));
        let log = Log::new(first_state(&schedule, &servers, &master, mutant));
        let nodes = schedule.clocks.iter().map(|(rate, offset)| Node {
            boot: 0,
            rate: *rate,
            offset: *offset,
            wall_shift_ms: 0,
            frozen_until: 0,
            stalls_until: 0,
            starved: 0..0,
            applied: 0,
            published: 0,
            restart_at: 0,
            memory: None,
            heard_at: [0; NODES],
        });
        let count = schedule.servers.len();
        let mut world = Self {
            nodes: nodes.collect(),
            net: Net::new(schedule.network),
            clients: schedule.clients.iter().map(|every| Client::new(*every)).collect(),
            invariants: Invariants::default(),
            meter: super::outcomes::Meter::default(),
            coverage: DataCoverage::default(),
            digest: Digest(0xcbf2_9ce4_8422_2325),
            now: 0,
            queue: Queue::new(),
            inbox: VecDeque::new(),
            proposals: BTreeMap::new(),
            healed_at: None,
            stable_since: None,
            number: 0,
            clients_cut_at: vec![0; count],
            cut_changed_at: vec![0; count],
            node_cut_at: vec![[0; NODES]; count],
            done: false,
            paused_at: None,
            schedule,
            rng,
            log,
            servers,
            mutant,
            trace,
            transcript: None,
            master,
        };
        world.begin();
        world
    }

    fn begin(&mut self) {
        for server in 1..self.servers.list.len() {
            self.servers.list[server].disk.follows = (!self.is_standalone(server)).then_some(0);
        }
        for server in 0..self.servers.list.len() {
            self.servers.start(server);
        }
        for node in 0..self.nodes.len() {
            self.start_node(node);
        }
        for number in 0..self.schedule.events.len() {
            self.at(self.schedule.events[number].0, Event::Fault(number));
        }
        self.at(self.schedule.heal_at, Event::Heal);
        for client in 0..self.clients.len() {
            self.at(500 + client as u64, Event::Client(client));
        }
        self.at(0, Event::Tick);
    }

    pub(crate) fn at(&mut self, at: u64, event: Event) {
        self.queue.push(at.max(self.now), event);
    }

    pub(crate) fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }

    pub(crate) fn trace_line(&self, text: impl FnOnce() -> String) {
        if self.trace {
            println!("{:8} {}", self.now, text());
        }
    }

    /// Runs the history to its end, and returns the invariant violations.
    pub(crate) fn run(&mut self) -> BTreeMap<Kind, String> {
        let end = self.schedule.ends_at.unwrap_or(self.schedule.heal_at + 75_000);
        while let Some((at, event)) = self.queue.pop() {
            self.now = at;
            self.servers.now = at;
            self.invariants.set_time(at);
            if at > end && !self.is_after_test_kill() {
                if self.schedule.ends_at.is_none() {
                    self.not_converged();
                }
                break;
            }
            self.digest.mix(at);
            self.dispatch(event);
            self.drain_inbox();
            if self.done {
                break;
            }
        }
        std::mem::take(&mut self.invariants.broken)
    }

    fn dispatch(&mut self, event: Event) {
        match event {
            Event::Tick => self.tick(),
            Event::Fault(_) | Event::Heal | Event::EndFault(_) | Event::Start(_)
                if self.is_after_test_kill() => {}
            Event::Fault(_) | Event::Heal if self.is_enabling() => self.at(self.now + 5_000, event),
            Event::Fault(number) => self.fault(self.schedule.events[number].1),
            Event::Triggered(fault) => self.fault(fault),
            Event::Heal => self.heal(),
            Event::RestartNode(node) => self.restart_node(node),
            Event::EndFault(fault) => self.end_fault(fault),
            Event::Start(server) => self.start_server(server),
            Event::Wake {
                node,
                boot,
                which,
                at,
            } => self.woken(node, boot, which, at),
            Event::Deliver { node, boot, input } => {
                if self.is_frozen(node, boot) {
                    let until = self.nodes[node].frozen_until;
                    self.at(until, Event::Deliver { node, boot, input });
                } else if self.nodes[node].boot == boot {
                    self.inbox.push_back((node, *input));
                }
            }
            Event::Connected { .. }
            | Event::Probe { .. }
            | Event::Info { .. }
            | Event::Lease { .. }
            | Event::Arrives { .. }
            | Event::Answer { .. }
            | Event::Timeout { .. } => self.link_event(event),
            Event::Opinions {
                from,
                to,
                boot,
                opinions,
            } => {
                let peer = self.nodes[to]
                    .memory
                    .as_ref()
                    .is_some_and(|m| m.peers.contains(&from));
                if self.nodes[to].boot == boot && peer {
                    let input = GroupsInput::Opinions(node_id(from), self.mutate_opinions(opinions));
                    self.deliver(to, 0, Inbound::Groups(input));
                }
            }
            Event::AtLeader { .. }
            | Event::Commit { .. }
            | Event::Applied { .. }
            | Event::Answered { .. } => {
                self.log_event(event);
            }
            Event::Client(client) => self.client_acts(client),
            Event::Operator => self.operator_checks(),
        }
    }

    /// Whether the node is still the process `boot`, and is currently frozen.
    fn is_frozen(&self, node: usize, boot: u64) -> bool {
        self.nodes[node].boot == boot && self.now < self.nodes[node].frozen_until
    }

    /// Delivers an input after a delay. A frozen node receives it when it resumes.
    pub(crate) fn deliver(&mut self, node: usize, after: u64, input: Inbound) {
        let boot = self.nodes[node].boot;
        let at = (self.now + after).max(self.nodes[node].frozen_until);
        if at == self.now {
            self.inbox.push_back((node, input));
        } else {
            let input = Box::new(input);
            self.at(at, Event::Deliver { node, boot, input });
        }
    }

    fn tick(&mut self) {
        self.servers.tick(self.now);
        self.check_full_syncs();
        if self.now % 50 == 0 {
            self.raft_tick();
        }
        if self.now % 100 == 0 {
            self.run_periodic_checks();
        }
        self.expire();
        self.at(self.now + TICK_MS, Event::Tick);
    }

    fn drain_inbox(&mut self) {
        let mut rounds = 0;
        while let Some((node, input)) = self.inbox.pop_front() {
            rounds += 1;
            if rounds > 5_000 {
                self.invariants.fail(
                    Kind::Convergence,
                    format!("a step of n{node} does not come to an end"),
                );
                return;
            }
            if self.nodes[node].memory.is_some() {
                self.input(node, input);
            }
        }
        self.check_full_syncs();
    }

    fn input(&mut self, node: usize, input: Inbound) {
        match input {
            Inbound::Monitor(instance, input) => self.step_monitor(node, instance, input),
            Inbound::Groups(input) => self.step_groups(node, input),
        }
    }

    fn woken(&mut self, node: usize, boot: u64, which: CoreId, at: u64) {
        if self.nodes[node].boot != boot {
            return;
        }
        let frozen_until = self.nodes[node].frozen_until;
        let Some(memory) = self.nodes[node].memory.as_mut() else {
            return;
        };
        let armed = match which {
            CoreId::Monitor(instance) => memory.monitors.get_mut(&instance).map(|w| &mut w.wake),
            CoreId::Groups => Some(&mut memory.groups_wake),
        };
        let Some(armed) = armed.filter(|armed| **armed == Some(at)) else {
            return;
        };
        if self.now < frozen_until {
            *armed = Some(frozen_until);
            let at = frozen_until;
            return self.at(
                at,
                Event::Wake {
                    node,
                    boot,
                    which,
                    at,
                },
            );
        }
        *armed = None;
        let input = match which {
            CoreId::Monitor(instance) => Inbound::Monitor(instance, MonitorInput::Timer),
            CoreId::Groups => Inbound::Groups(GroupsInput::Timer),
        };
        self.inbox.push_back((node, input));
    }

    /// Arms a timer, unless an earlier one is armed.
    fn arm(&mut self, node: usize, which: CoreId, due: Option<MonoTime>) {
        let Some(due) = due else { return };
        let at = self.nodes[node].real(due).max(self.now + 1);
        let boot = self.nodes[node].boot;
        let Some(memory) = self.nodes[node].memory.as_mut() else {
            return;
        };
        let armed = match which {
            CoreId::Monitor(instance) => memory.monitors.get_mut(&instance).map(|w| &mut w.wake),
            CoreId::Groups => Some(&mut memory.groups_wake),
        };
        let Some(armed) = armed else { return };
        if armed.is_none_or(|armed| at < armed) {
            *armed = Some(at);
            self.at(
                at,
                Event::Wake {
                    node,
                    boot,
                    which,
                    at,
                },
            );
        }
    }

    fn step_monitor(&mut self, node: usize, instance: usize, input: MonitorInput) {
        let now = self.nodes[node].mono(self.now);
        let Some(memory) = self.nodes[node].memory.as_mut() else {
            return;
        };
        let Some(monitor) = memory.monitors.get_mut(&instance) else {
            return;
        };
        let mut effects = Vec::new();
        let is_refused = matches!(
            input,
            MonitorInput::LinkFailed {
                failure: LinkFailure::Refused,
                ..
            }
        );
        monitor.core.step(now, input, &mut effects);
        let due = monitor.core.poll_timeout(now);
        if is_refused {
            self.check_unanswered(node, instance);
        }
        for effect in effects {
            self.monitor_effect(node, instance, effect);
        }
        self.arm(node, CoreId::Monitor(instance), due);
    }

    fn monitor_effect(&mut self, node: usize, instance: usize, effect: MonitorEffect) {
        self.coverage.monitor(&effect);
        match effect {
            MonitorEffect::Connect {
                generation,
                timeout_ms,
            } => self.connect(node, instance, generation, timeout_ms),
            MonitorEffect::Disconnect => {
                if let Some(monitor) = self.monitor_mut(node, instance) {
                    monitor.link = None;
                }
            }
            MonitorEffect::SendProbe {
                generation,
                with_role,
            } => self.probe(node, instance, generation, with_role),
            MonitorEffect::SendInfo { full } => self.ask_info(node, instance, full),
            MonitorEffect::KillScript => self.kill_script(node, instance),
            MonitorEffect::Event(event) => self.event(node, &event),
            MonitorEffect::Changed => self.report(node, instance),
            MonitorEffect::Progressed => self.report_progress(node, instance),
            MonitorEffect::ReplicasListed(listing) => {
                let by = self.servers.address_of(instance);
                let input = GroupsInput::Listed(self.master.clone(), by, listing);
                self.inbox.push_back((node, Inbound::Groups(input)));
            }
            MonitorEffect::LookUp(_) => {}
        }
    }

    pub(crate) fn monitor_mut(&mut self, node: usize, instance: usize) -> Option<&mut Monitor> {
        self.nodes[node].memory.as_mut()?.monitors.get_mut(&instance)
    }

    fn report(&mut self, node: usize, instance: usize) {
        let Some(facts) = self.monitor_mut(node, instance).map(|w| w.core.facts().clone()) else {
            return;
        };
        if self.is_hidden(server_of(instance)) {
            return;
        }
        let mut reported = facts;
        self.mutate_facts(server_of(instance), &mut reported);
        let input = GroupsInput::Instance(self.master.clone(), reported.into());
        self.inbox.push_back((node, Inbound::Groups(input)));
    }

    fn report_progress(&mut self, node: usize, instance: usize) {
        // Under a mutation, send the full facts, because their altered form may change with time alone.
        if self.mutant.is_some() {
            return self.report(node, instance);
        }
        if let Some(progress) = self
            .monitor_mut(node, instance)
            .map(|w| w.core.facts().progress())
        {
            let address = self.servers.address_of(instance);
            let input = GroupsInput::Progressed(self.master.clone(), address, progress);
            self.inbox.push_back((node, Inbound::Groups(input)));
        }
    }

    fn step_groups(&mut self, node: usize, input: GroupsInput) {
        let (now, wall) = (self.nodes[node].mono(self.now), self.nodes[node].wall(self.now));
        let Some(memory) = self.nodes[node].memory.as_mut() else {
            return;
        };
        let mut effects = Vec::new();
        memory.groups.step(now, wall, input, &mut effects);
        let due = memory.groups.poll_timeout(now);
        self.check_announcements(node, &effects);
        for effect in effects {
            self.groups_effect(node, effect);
        }
        self.arm(node, CoreId::Groups, Some(due));
    }

    fn groups_effect(&mut self, node: usize, effect: GroupsEffect) {
        self.coverage.groups(&effect);
        match effect {
            GroupsEffect::Broadcast(opinions) => self.broadcast(node, &opinions),
            GroupsEffect::ProbeLevel(_, probe_level) => {
                self.trace_line(|| format!("n{node} attention {probe_level:?}"));
                if let Some(memory) = self.nodes[node].memory.as_mut() {
                    memory.probe_level = probe_level;
                }
                self.reassign(node);
            }
            GroupsEffect::Event(event) => self.event(node, &event),
            GroupsEffect::PauseWrites(_, server, ms) => {
                if let Some(server) = self.servers.number_of(&server) {
                    self.pause_on_probe_link(node, server, ms);
                }
            }
            GroupsEffect::Tilt(since) => {
                if let Some(memory) = self.nodes[node].memory.as_mut() {
                    memory.in_tilt = since.is_some();
                }
                self.reassign(node);
            }
            GroupsEffect::ProposeUntracked(command) => self.propose(node, None, command),
            GroupsEffect::Propose(_, by, command) => self.propose(node, Some(by), command),
            GroupsEffect::Execute {
                operation,
                instance,
                what,
                guard,
            } => {
                let Some(mut instance) = self.servers.instance_at(&instance) else {
                    return;
                };
                if matches!(what, Operation::Promote { .. })
                    && self.mutant == Some(DataMutant::PromotesAnother)
                {
                    instance = (instance + 1) % self.servers.list.len();
                }
                if matches!(what, Operation::Follow { .. }) {
                    self.trace_line(|| {
                        format!("n{node} decides on order {operation}, {}", self.explain(node))
                    });
                }
                let request = Request {
                    operation,
                    what,
                    guard: Box::new(guard),
                };
                self.command(node, instance, request);
            }
            GroupsEffect::Copy(group, number, reading) => self.copy(node, &group, number, *reading),
            GroupsEffect::Answer { number, answer } => self.failover_answered(node, number, answer),
            GroupsEffect::ProxyHold { failover_epoch, .. } => self.hold_proxies(node, failover_epoch),
            GroupsEffect::Resume(_, config_epoch) => self.resume_proxies(node, config_epoch),
            GroupsEffect::Changed(_)
            | GroupsEffect::Digest(_)
            | GroupsEffect::Confirmed(..)
            | GroupsEffect::ReplicaFlag(..)
            | GroupsEffect::Crash(_) => {}
        }
    }

    /// Like the real supervisor, keeps one monitor for each server of the group in the node's applied state.
    pub(crate) fn reassign(&mut self, node: usize) {
        let state = Arc::clone(&self.log.states[self.nodes[node].applied]);
        let Some(group) = state.groups.get(&self.master).cloned() else {
            return;
        };
        let now = self.nodes[node].mono(self.now);
        let members = Arc::new(group.addresses());
        if let Some(memory) = self.nodes[node].memory.as_mut() {
            memory
                .monitors
                .retain(|_, monitor| members.contains(&monitor.core.facts().address));
        }
        for address in members.iter() {
            let Some(instance) = self.servers.instance_at(address) else {
                continue;
            };
            let Some(memory) = self.nodes[node].memory.as_mut() else {
                return;
            };
            let is_master = *address == group.address;
            let assignment = Assignment {
                master: group.name.clone(),
                number: 0,
                master_address: group.address.clone(),
                role: if is_master {
                    ReportedRole::Master
                } else {
                    ReportedRole::Replica
                },
                config_epoch: group.config_epoch,
                down_after_ms: group.options.down_after_ms,
                crash_down_after_ms: group.options.crash_down_after_ms,
                reboot_down_after_ms: group.options.master_reboot_down_after_ms,
                group: Arc::clone(&members),
                lineage: Arc::clone(&group.lineage),
                is_enabled: true,
                probe_level: memory.probe_level,
                conditions: Conditions {
                    in_tilt: memory.in_tilt,
                    ..Conditions::default()
                },
            };
            match memory.monitors.get_mut(&instance) {
                Some(monitor) if monitor.assignment == assignment => continue,
                Some(monitor) => {
                    monitor.assignment = assignment.clone();
                    let input = Inbound::Monitor(instance, MonitorInput::Assigned(assignment));
                    self.inbox.push_back((node, input));
                }
                None => {
                    let monitor = Monitor {
                        core: MonitorCore::new(address.clone(), assignment.clone(), now),
                        assignment,
                        link: None,
                        connecting: None,
                        info: None,
                        commands: Commands::default(),
                        wake: None,
                    };
                    memory.monitors.insert(instance, monitor);
                    self.inbox
                        .push_back((node, Inbound::Monitor(instance, MonitorInput::Timer)));
                }
            }
        }
    }

    /// Starts a node from its applied state, or from up to two entries earlier.
    pub(crate) fn start_node(&mut self, node: usize) {
        let replayed = self.rng.range(0, 3) as usize;
        let sentinel = &mut self.nodes[node];
        sentinel.applied = sentinel.applied.saturating_sub(replayed);
        sentinel.boot += 1;
        sentinel.frozen_until = 0;
        sentinel.heard_at = [0; NODES];
        let state = Arc::clone(&self.log.states[sentinel.applied]);
        let now = sentinel.mono(self.now);
        sentinel.memory = Some(Box::new(Memory {
            monitors: BTreeMap::new(),
            groups: Engine::new(node_id(node), state, now).setting_aside(true),
            groups_wake: None,
            probe_level: ProbeLevel::default(),
            in_tilt: false,
            raft: None,
            fresh_until: None,
            peers: BTreeSet::new(),
            peers_reported: false,
            silent: BTreeSet::new(),
            pending_failovers: BTreeMap::new(),
            is_holding: false,
        }));
        self.reassign(node);
        self.inbox.push_back((node, Inbound::Groups(GroupsInput::Timer)));
        // Entries committed in the meantime arrive once it reaches the Raft leader.
        self.catch_up(node);
    }

    /// The group as far as a node has applied the log.
    pub(crate) fn group_at(&self, node: usize) -> Option<&Arc<Group>> {
        self.log.states[self.nodes[node].applied].groups.get(&self.master)
    }

    /// Whether the scenario deliberately keeps this server outside the committed master's group.
    pub(crate) fn is_standalone(&self, server: usize) -> bool {
        let apart = &self.schedule.standalone;
        !apart.is_empty() && apart.contains(&server) != apart.contains(&self.committed_master())
    }

    /// Number of the committed master.
    pub(crate) fn committed_master(&self) -> usize {
        let group = self.log.last().groups.get(&self.master);
        group
            .and_then(|g| self.servers.number_of(&g.address))
            .unwrap_or(0)
    }

    /// The process at a server, if a node could talk to it now.
    pub(crate) fn answering(&self, node: usize, server: usize) -> Option<&Process> {
        let process = self.servers.process(server)?;
        (self.net.reaches(node, server) && !process.is_hung(self.now)).then_some(process)
    }
}

fn first_state(
    schedule: &Schedule,
    servers: &Servers,
    master: &MasterName,
    mutant: Option<DataMutant>,
) -> State {
    let mut options = GroupOptions::with_quorum(schedule.odown_quorum);
    options.down_after_ms = schedule.down_after;
    options.crash_down_after_ms = schedule.crash_down_after;
    options.failover_timeout_ms = schedule.failover_timeout;
    options.replica_witness = schedule.replica_witness;
    options.is_sync = schedule.durability.is_sync();
    options.data_park = schedule.park;
    if schedule.has_safeguard && !options.is_sync {
        options.fence = sentinel_core::commit::Fence::Yes;
    }
    options.trusts_aof = schedule.has_safeguard && options.is_sync;
    options.data_grace_ms = schedule.data_grace.unwrap_or(options.data_grace_ms);
    if let Some(mutant) = mutant {
        mutant.change_options(&mut options);
    }
    let members = (0..schedule.nodes).map(|node| Command::SetMember {
        node: node_id(node),
        myid: SentinelId::from_bytes([node as u8 + 1; 20]),
        address: HostPort::new(format!("10.1.0.{}", node + 1), 26379),
    });
    let is_known =
        |server: &usize| !schedule.standalone.contains(server) && !schedule.unknown.contains(server);
    let twice = schedule.known_twice.iter().map(|server| server + SECOND_ADDRESS);
    let known = (1..servers.list.len()).filter(is_known).chain(twice);
    let monitor = Command::Monitor {
        master: master.clone(),
        address: servers.address_of(0),
        options,
        at: WallTime(1),
    };
    let replicas = Command::AddReplicas {
        master: master.clone(),
        listed_by: servers.address_of(0),
        replicas: known.map(|instance| servers.address_of(instance)).collect(),
        at: WallTime(1),
    };
    let enable = Command::EnableFailover {
        master: master.clone(),
    };
    let mut state = State::default();
    Arc::make_mut(&mut state.membership).cluster_id = 1;
    state.log_version = sentinel_proto::peer::LOG_VERSION;
    for (index, command) in (1..).zip(members.chain([monitor, replicas, enable])) {
        let _ = apply(&mut state, index, &command);
    }
    state
}
