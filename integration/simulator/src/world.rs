//! The event loop of the membership simulation, which connects the nodes, the network and the servers.
//!
//! Time is virtual, in milliseconds. Simultaneous events run in the order of their creation. Every message between nodes passes
//! through this loop, which may delay or drop it.
//!
//! An exchange replaces a node's Raft store when it bootstraps, joins, leaves or rebuilds a cluster; Raft is stopped meanwhile.
//! A statement is a node's description of itself to its peers. A slot is a host for a sentinel. `name` is a master's index.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::rc::Rc;
use std::sync::Arc;

use sentinel_core::membership::{Dialled, Input, PeerConnected};
use sentinel_proto::hello::ClusterHello;
use sentinel_proto::peer::Statement;

use super::coverage::Coverage;
use super::disk::Disk;
use super::invariants::Invariants;
use super::invariants::files_read::EnableProposal;
use super::liveness::Convergence;
use super::mutants::AnyMutant;
use super::net::{Net, PEER_TIMEOUT_MS, RESEND_MS};
use super::node::{Context, Digest, Link, Node, Note, Out, PeerMessage};
use super::replication::Replication;
use super::rng::Rng;
use super::schedule::{SLOTS, Schedule};
use super::servers::Directory;

/// The interval between checks of which clusters act, that is, may run failovers.
pub(crate) const CHECK_MS: u64 = 500;
/// More pending events than this can only come from a message loop.
const MAX_PENDING_EVENTS: usize = 100_000;
const DIAL_MS: u64 = 1_000;
const TICK_MS: u64 = sentinel_core::membership::TICK_MS;

/// Each `(usize, u64)` is a node's number and its `boot`, which identifies its process. Events for an earlier process are dropped.
#[derive(Debug)]
pub(crate) enum Event {
    Start(usize),
    Tick(usize, u64),
    Exchanged(usize, u64),
    Propose(usize, u64),
    Dialled {
        node: usize,
        boot: u64,
        slot: usize,
    },
    Wire {
        from: usize,
        to: usize,
        connection: u64,
        item: PeerMessage,
    },
    Hello {
        node: usize,
        boot: u64,
        hello: Rc<ClusterHello>,
    },
    RedisSentinelHello {
        node: usize,
        boot: u64,
        name: usize,
        number: u8,
    },
    Chaos(usize),
    Heal,
    Check,
    RedisSentinel,
    Forge,
}

/// The complete state of one membership history.
pub(crate) struct World {
    pub(crate) now: u64,
    /// Each event's time, sequence number and index in `events`. `free` lists the unused indexes.
    queue: BinaryHeap<Reverse<(u64, u64, usize)>>,
    events: Vec<Option<Event>>,
    free: Vec<usize>,
    sequence: u64,
    pub(crate) schedule: Schedule,
    pub(crate) nodes: Vec<Node>,
    /// The node at each slot.
    pub(crate) node_at: [Option<usize>; SLOTS],
    pub(crate) net: Net,
    pub(crate) directory: Directory,
    /// The first master's servers. Only eviction histories, in which sentinels lose their disks, model them, to check cluster merges.
    pub(crate) replication: Replication,
    pub(crate) rng: Rng,
    pub(crate) mutant: Option<AnyMutant>,
    pub(crate) trace: bool,
    /// Whether random faults are active. Healing clears it.
    pub(crate) chaotic: bool,
    pub(crate) healed_at: Option<u64>,
    /// A bit set of the schedule's Redis Sentinels that are running, with four bits per master. All run at first.
    pub(crate) redis_sentinel: u16,
    pub(crate) coverage: Coverage,
    pub(crate) digest: Digest,
    pub(crate) invariants: Invariants,
    pub(crate) convergence: Convergence,
    pub(crate) broken: Option<String>,
    pub(crate) ended: bool,
    pub(crate) boots: u64,
    connections: u64,
}

impl World {
    pub(crate) fn new(schedule: Schedule, mutant: Option<AnyMutant>, trace: bool) -> Self {
        let mut rng = Rng::new(schedule.seed ^ 0x5eed_0000_0000);
        let mut world = Self {
            now: 0,
            queue: BinaryHeap::new(),
            events: Vec::new(),
            free: Vec::new(),
            sequence: 0,
            nodes: Vec::new(),
            node_at: [None; SLOTS],
            net: Net::new(&schedule),
            directory: Directory::new(),
            replication: Replication::new(),
            rng: rng.fork(),
            mutant,
            trace,
            chaotic: schedule.kind != super::schedule::Kind::Clean,
            healed_at: None,
            redis_sentinel: u16::MAX,
            coverage: Coverage::default(),
            digest: Digest(schedule.seed),
            invariants: Invariants::default(),
            convergence: Convergence::default(),
            broken: None,
            ended: false,
            boots: 0,
            connections: 0,
            schedule,
        };
        for i in 0..world.schedule.nodes.len() {
            let plan = world.schedule.nodes[i].clone();
            world.add_node(i, plan.file, plan.rate, plan.id);
            world.push(plan.starts_at, Event::Start(i));
        }
        for i in 0..world.schedule.events.len() {
            let at = world.schedule.events[i].0;
            world.push(at, Event::Chaos(i));
        }
        world.push(world.schedule.heals_at, Event::Heal);
        world.push(CHECK_MS, Event::Check);
        if world.schedule.redis_sentinel.iter().any(|count| *count > 0) {
            world.push(100, Event::RedisSentinel);
        }
        if world.schedule.forged_hellos {
            world.push(500, Event::Forge);
        }
        world
    }

    pub(crate) fn push(&mut self, at: u64, event: Event) {
        self.sequence += 1;
        let slot = if let Some(slot) = self.free.pop() {
            self.events[slot] = Some(event);
            slot
        } else {
            self.events.push(Some(event));
            self.events.len() - 1
        };
        self.queue.push(Reverse((at, self.sequence, slot)));
    }

    pub(crate) fn fail(&mut self, message: String) {
        let now = self.now;
        self.broken.get_or_insert_with(|| format!("{message} @{now}"));
    }

    /// Runs the history until it ends or fails.
    pub(crate) fn run(&mut self) {
        while self.broken.is_none() && !self.ended {
            let Some(Reverse((at, sequence, slot))) = self.queue.pop() else {
                break;
            };
            let Some(event) = self.events[slot].take() else {
                continue;
            };
            self.free.push(slot);
            self.now = at;
            if self.queue.len() > MAX_PENDING_EVENTS {
                self.fail("a storm of messages".to_owned());
            }
            self.digest.mix(at ^ sequence << 32);
            self.dispatch(event);
        }
        if let Some(broken) = self.broken.as_ref().filter(|_| self.trace) {
            println!("BROKEN {broken}");
        }
    }

    fn dispatch(&mut self, event: Event) {
        if let Some(later) = self.paused(&event) {
            self.push(later, event);
            return;
        }
        match event {
            Event::Start(i) => self.start(i),
            Event::Tick(i, boot) => self.tick(i, boot),
            Event::Exchanged(i, boot) => {
                if self.nodes[i].boot == boot {
                    self.with_node(i, |node, cx| node.finish_exchange(cx));
                }
            }
            Event::Propose(i, boot) => {
                if self.nodes[i].boot == boot {
                    self.with_node(i, Node::propose_waiting);
                }
            }
            Event::Dialled { node, boot, slot } => self.dialled(node, boot, slot),
            Event::Wire {
                from,
                to,
                connection,
                item,
            } => self.deliver(from, to, connection, item),
            Event::Hello { node, boot, hello } => {
                if self.nodes[node].boot == boot {
                    let heard = Input::Hello(hello.master_name.clone(), ClusterHello::clone(&hello));
                    self.with_node(node, |node, cx| node.step([heard], cx));
                }
            }
            Event::RedisSentinelHello {
                node,
                boot,
                name,
                number,
            } => {
                if self.nodes[node].boot == boot {
                    let input = self.redis_sentinel_hello(name, number);
                    self.with_node(node, |node, cx| node.step([input], cx));
                }
            }
            Event::Chaos(index) => self.chaos(index),
            Event::Heal => self.heal(),
            Event::Check => self.check(),
            Event::RedisSentinel => self.publish_redis_sentinel_hellos(),
            Event::Forge => self.forge_hello(),
        }
    }

    /// If the event is for a paused node, returns when that node resumes.
    fn paused(&self, event: &Event) -> Option<u64> {
        let node = match event {
            Event::Tick(node, _)
            | Event::Exchanged(node, _)
            | Event::Propose(node, _)
            | Event::Hello { node, .. }
            | Event::RedisSentinelHello { node, .. }
            | Event::Dialled { node, .. }
            | Event::Wire { to: node, .. } => *node,
            _ => return None,
        };
        let until = self.nodes[node].paused_until;
        (until > self.now).then_some(until)
    }

    /// Runs `act` on a node and dispatches its output. The node may crash at one of its durable writes.
    pub(crate) fn with_node(&mut self, i: usize, act: impl FnOnce(&mut Node, &mut Context<'_>)) {
        // Changes of cluster are rare and critical, so crashes are made more likely during them.
        let exchanging = self.nodes[i]
            .memory
            .as_ref()
            .is_some_and(|m| m.exchange.is_some());
        let crash = self.schedule.crash * if exchanging { 40 } else { 1 };
        let crashes = self.chaotic && crash > 0 && self.rng.chance(crash) && self.nodes[i].is_up();
        let (mut out, mut notes) = (Vec::new(), Vec::new());
        let node = &mut self.nodes[i];
        let before = crashes.then(|| {
            node.storage.keep_journal();
            node.storage.disk.clone()
        });
        let mut cx = Context {
            now: self.now,
            net: &self.net,
            directory: &self.directory,
            replication: self.schedule.is_evicting.then_some(&self.replication),
            hellos_refused: self.schedule.hellos_refused,
            rivals: self.schedule.rivals,
            auto_recover: self.schedule.auto_recover,
            mutant: self.mutant,
            trace: self.trace,
            coverage: &mut self.coverage,
            out: &mut out,
            notes: &mut notes,
            digest: &mut self.digest,
        };
        act(node, &mut cx);
        if let Some(before) = before {
            self.crash_in_step(i, before, &mut out, &mut notes);
        }
        for note in notes {
            if let Note::Enables(enables) = &note {
                if let Err(broken) = self.check_files(enables) {
                    self.fail(broken);
                }
            }
            if let Note::Promotes(server) = &note {
                let by = (self.nodes[i].slot, self.nodes[i].storage.disk.cluster_id);
                self.replication.promote(&self.net, by, server);
            }
            self.invariants.note(i, note, &self.schedule, &mut self.coverage);
        }
        if let Some(broken) = self.invariants.broken() {
            self.fail(broken);
        }
        for (_, out) in out {
            self.emit(i, out);
        }
    }

    fn check_files(&self, enables: &EnableProposal) -> Result<(), String> {
        let Some(n) = self.directory.name_index(&enables.master) else {
            return Ok(());
        };
        let monitoring = self.nodes.iter().filter(|node| node.is_up() && node.monitors(n));
        enables.check(monitoring.map(|node| (node.storage.disk.raft_id, node.file.master[n].1)))
    }

    /// Crashes a node partway through its step. Only the writes and messages before that point take effect.
    fn crash_in_step(&mut self, i: usize, before: Disk, out: &mut Vec<(usize, Out)>, notes: &mut Vec<Note>) {
        let journal = self.nodes[i].storage.take_journal();
        let writes = self.rng.index(journal.len() + 2);
        if let Some((write, _)) = journal.get(writes) {
            self.coverage.note(write.crash(false));
        }
        if let Some((write, _)) = writes.checked_sub(1).and_then(|at| journal.get(at)) {
            self.coverage.note(write.crash(true));
        }
        let disk = match writes {
            0 => Some(before),
            n => journal.into_iter().nth(n - 1).map(|(_, disk)| disk),
        };
        if let Some(disk) = disk {
            self.nodes[i].storage.disk = disk;
        }
        let rng = &mut self.rng;
        out.retain(|(tag, _)| *tag < writes || *tag == writes && rng.chance(5_000));
        let disk = &self.nodes[i].storage.disk;
        notes.retain(|note| match note {
            Note::Applied(applied) => {
                applied.cluster_id == disk.cluster_id && applied.index <= disk.committed
            }
            Note::Enters { cluster_id, .. } | Note::Rebuilds { new: cluster_id, .. } => {
                *cluster_id == disk.cluster_id
            }
            Note::Leaves { raft_id, .. } => disk.left.iter().any(|left| left.raft_id == *raft_id),
            Note::Succeeds(event) => event.new == disk.cluster_id,
            Note::Enables(_) | Note::Deserts(_) | Note::Promotes(_) | Note::Broken(_) => true,
        });
        self.kill(i);
        let at = self.now + self.rng.range(200, 15_000);
        self.push(at, Event::Start(i));
    }

    pub(crate) fn kill(&mut self, i: usize) {
        if self.trace {
            println!("{:8} n{i} dies", self.now);
        }
        let node = &mut self.nodes[i];
        node.memory = None;
        node.boot = 0;
        node.paused_until = 0;
    }

    pub(crate) fn start(&mut self, i: usize) {
        let slot = self.nodes[i].slot;
        if self.nodes[i].is_up() || self.nodes[i].dead || self.node_at[slot] != Some(i) {
            return;
        }
        self.boots += 1;
        let longest = if self.chaotic {
            self.rng.pick(&[30, 200, 1_000, 4_000])
        } else {
            200
        };
        let late = if self.chaotic {
            self.schedule.late_servers
        } else {
            0
        };
        let servers_at = self.now + late + self.rng.range(0, longest);
        let (boot, count) = (self.boots, self.nodes.len());
        self.nodes[i].boot = boot;
        self.nodes[i].offset = self.rng.range(0, 1_000_000);
        if self.trace {
            println!("{:8} n{i} starts at place {slot}", self.now);
        }
        self.with_node(i, |node, cx| node.start(servers_at, count, cx));
        self.push(self.now + 1, Event::Tick(i, boot));
    }

    fn tick(&mut self, i: usize, boot: u64) {
        if self.nodes[i].boot != boot {
            return;
        }
        let mut inputs = self.check_links(i);
        self.dial(i, &mut inputs);
        let proposals = self.nodes[i].give_up_proposals(self.now);
        // `false`: not known to be applied.
        inputs.extend(proposals.into_iter().map(|topic| Input::Proposed(topic, false)));
        let now = self.now;
        self.with_node(i, |node, cx| {
            let t = node.mono(now).0;
            if let Some(memory) = &mut node.memory {
                if memory.exchange.is_none() {
                    memory.raft.tick(&mut node.storage, t, cx.world_mutant());
                }
            }
            inputs.extend(node.observe(cx));
            inputs.push(Input::Tick);
            node.step(inputs, cx);
        });
        if self.nodes[i].boot == boot {
            let at = self.now + TICK_MS * 1_000 / self.nodes[i].rate + self.rng.range(0, 8);
            self.push(at, Event::Tick(i, boot));
        }
    }

    fn emit(&mut self, from: usize, out: Out) {
        match out {
            Out::Wire { to, connection, item } => self.send(from, to, connection, item),
            Out::Hello(hello) => self.hello(from, hello),
            Out::Propose => {
                // The proposal may wait for other proposals, and for a slow disk.
                let longest = match (self.chaotic, self.schedule.slow_proposals) {
                    (false, _) => 5,
                    (true, false) => self.rng.pick(&[5, 5, 50, 1_500]),
                    (true, true) => 2_900,
                };
                let at = self.now + 1 + self.rng.range(0, longest) + self.net.latency.fsync;
                let boot = self.nodes[from].boot;
                self.push(at, Event::Propose(from, boot));
            }
            Out::Exchange => {
                let at = self.now + self.rng.range(0, 300) + 10 * self.net.latency.fsync;
                let boot = self.nodes[from].boot;
                self.push(at, Event::Exchanged(from, boot));
            }
        }
    }

    fn send(&mut self, from: usize, to: usize, connection: u64, item: PeerMessage) {
        let mut at = self.now + self.net.delay(&mut self.rng);
        // Unlike other messages, a lost statement is retransmitted, so the loss only delays it.
        if matches!(item, PeerMessage::Statement(..)) {
            while self.net.is_lost(&mut self.rng) {
                at += RESEND_MS;
            }
            self.push(
                at,
                Event::Wire {
                    from,
                    to,
                    connection,
                    item,
                },
            );
            return;
        }
        for _ in 0..self.net.copies(&mut self.rng) {
            if !self.net.is_lost(&mut self.rng) {
                let item = item.clone();
                self.push(
                    at,
                    Event::Wire {
                        from,
                        to,
                        connection,
                        item,
                    },
                );
                at += self.net.delay(&mut self.rng);
            }
        }
    }

    fn hello(&mut self, from: usize, hello: ClusterHello) {
        let Some(name) = self.directory.name_index(&hello.master_name) else {
            return;
        };
        let slot = self.nodes[from].slot;
        if self.net.reaches_servers(slot, name) {
            self.broadcast(Some(slot), name, Rc::new(hello));
        }
    }

    /// Delivers a hello to the nodes that subscribe to this master's servers on the sender's side of any split.
    pub(crate) fn broadcast(&mut self, from: Option<usize>, name: usize, hello: Rc<ClusterHello>) {
        let mut listeners = self.listeners(name);
        listeners.retain(|to| from.is_none_or(|from| self.net.same_servers(from, self.nodes[*to].slot)));
        for node in listeners {
            if !self.net.is_hello_lost(&mut self.rng) {
                let (at, boot) = (self.now + self.rng.range(1, 20), self.nodes[node].boot);
                let hello = Rc::clone(&hello);
                self.push(at, Event::Hello { node, boot, hello });
            }
        }
    }

    pub(crate) fn listeners(&self, name: usize) -> Vec<usize> {
        let listens = |node: &&Node| {
            let named = &self.directory.names[name];
            let on =
                |memory: &super::node::Memory| memory.servers_at <= self.now && memory.core.monitors(named);
            node.memory.as_deref().is_some_and(on) && self.net.reaches_servers(node.slot, name)
        };
        self.nodes
            .iter()
            .filter(listens)
            .map(|node| node.number)
            .collect()
    }

    fn deliver(&mut self, from: usize, to: usize, connection: u64, item: PeerMessage) {
        let on = |links: &Vec<Option<Link>>| {
            let link = links.get(from).and_then(Option::as_ref);
            link.is_some_and(|link| link.connection == connection)
        };
        if !self.nodes[to].memory.as_ref().is_some_and(|m| on(&m.links)) {
            return;
        }
        if !self.net.reaches(self.nodes[from].slot, self.nodes[to].slot) {
            if matches!(item, PeerMessage::Statement(..)) {
                self.push(
                    self.now + RESEND_MS,
                    Event::Wire {
                        from,
                        to,
                        connection,
                        item,
                    },
                );
            }
            return;
        }
        match item {
            PeerMessage::Statement(number, statement) => self.deliver_statement(from, to, number, statement),
            PeerMessage::Support(support) => {
                self.deliver_input(from, to, |key| Input::Supported(key, support))
            }
            PeerMessage::Offer(offer) => self.deliver_input(from, to, |key| Input::Offered(key, offer)),
            PeerMessage::Take(part) => self.deliver_input(from, to, |key| Input::OfferAcked(key, part)),
            PeerMessage::AskJoin(cluster_id) => {
                self.deliver_input(from, to, |key| Input::AskedJoin(key, cluster_id))
            }
            PeerMessage::AnswerJoin(cluster_id, answer) => {
                self.deliver_input(from, to, |key| Input::JoinAnswer(key, cluster_id, answer))
            }
            PeerMessage::Raft(envelope) => self.with_node(to, |node, cx| {
                let now = node.mono(cx.now);
                let Some(mut memory) = node.memory.take() else {
                    return;
                };
                let key = memory.links[from].as_ref().map(|link| link.key);
                let speaker = key.and_then(|key| node.may_speak(key, &memory, now, cx));
                let disk = &node.storage.disk;
                let for_us = envelope.cluster_id == disk.cluster_id && envelope.to == disk.raft_id;
                if for_us && memory.exchange.is_none() && speaker == Some(envelope.from) {
                    memory
                        .raft
                        .receive(envelope, &mut node.storage, now.0, cx.world_mutant());
                }
                node.memory = Some(memory);
                node.step(None, cx);
            }),
        }
    }

    fn deliver_input(
        &mut self,
        from: usize,
        to: usize,
        input: impl FnOnce(sentinel_proto::types::PublicKey) -> Input,
    ) {
        let links = self.nodes[to].memory.as_ref().map(|memory| &memory.links);
        let link = links.and_then(|links| links[from].as_ref());
        // Messages are ignored until the peer has identified itself with a statement.
        let key = link.filter(|link| link.statement.is_some()).map(|link| link.key);
        if let Some(key) = key {
            let input = input(key);
            self.with_node(to, |node, cx| node.step([input], cx));
        }
    }

    fn deliver_statement(&mut self, from: usize, to: usize, number: u64, statement: Arc<Statement>) {
        let same_domain = self.nodes[from].file.domain == self.nodes[to].file.domain;
        let has_credentials = self.schedule.secret && same_domain;
        let address = self.directory.slots[self.nodes[from].slot].clone();
        let links = self.nodes[to].memory.as_mut().map(|memory| &mut memory.links);
        let Some(link) = links.and_then(|links| links[from].as_mut()) else {
            return;
        };
        let first = link.statement.is_none();
        if link.statement.as_ref().is_some_and(|(known, _)| *known >= number) {
            return;
        }
        link.statement = Some((number, Arc::clone(&statement)));
        let (key, boot_id) = (link.key, link.boot);
        let input = if first {
            Input::PeerConnected(Box::new(PeerConnected {
                key,
                boot_id,
                address,
                has_credentials,
                needs_credentials: self.schedule.secret,
                statement,
            }))
        } else {
            Input::Statement(key, statement)
        };
        self.with_node(to, |node, cx| node.step([input], cx));
    }

    /// Detects closed and timed-out connections, and returns an input for each.
    fn check_links(&mut self, i: usize) -> Vec<Input> {
        let mut lost = Vec::new();
        for j in 0..self.nodes.len() {
            let Some(link) = self.link(i, j) else { continue };
            let (connection, boot, heard_at) = (link.connection, link.boot, link.heard_at);
            let reached = self.net.both_ways(self.nodes[i].slot, self.nodes[j].slot);
            let runs = self.nodes[j].boot == boot;
            let open = runs
                && self
                    .link(j, i)
                    .is_some_and(|other| other.connection == connection);
            let alive = reached && open && self.nodes[j].paused_until <= self.now;
            let closed = reached && !open || self.now >= heard_at + PEER_TIMEOUT_MS;
            let Some(memory) = &mut self.nodes[i].memory else {
                break;
            };
            if alive {
                if let Some(link) = &mut memory.links[j] {
                    link.heard_at = self.now;
                }
            } else if closed {
                lost.extend(memory.links[j].take().map(|link| Input::Disconnected(link.key)));
            }
        }
        lost
    }

    pub(crate) fn link(&self, i: usize, j: usize) -> Option<&Link> {
        self.nodes[i].link(j)
    }

    fn dial(&mut self, i: usize, inputs: &mut Vec<Input>) {
        let targets = self.nodes[i].memory.as_ref().map(|memory| memory.targets.clone());
        for slot in targets.unwrap_or_default() {
            let target = self.node_at[slot].filter(|j| self.nodes[*j].is_up());
            let link = target.and_then(|j| self.link(i, j));
            if let Some(link) = link {
                if link.statement.is_some() {
                    let found = Dialled::Key(link.key);
                    self.report_dial(i, slot, found, inputs);
                }
                continue;
            }
            let reached = self.net.both_ways(self.nodes[i].slot, slot);
            let (now, boot) = (self.now, self.nodes[i].boot);
            let Some(memory) = &mut self.nodes[i].memory else {
                return;
            };
            if memory.next_dial[slot] <= now {
                memory.next_dial[slot] = now + DIAL_MS;
                let delay = if reached {
                    2 * self.net.delay(&mut self.rng) + self.net.latency.connecting()
                } else {
                    DIAL_MS
                };
                self.push(now + delay, Event::Dialled { node: i, boot, slot });
            }
        }
    }

    fn report_dial(&mut self, i: usize, slot: usize, found: Dialled, inputs: &mut Vec<Input>) {
        let address = self.directory.slots[slot].clone();
        let Some(memory) = &mut self.nodes[i].memory else {
            return;
        };
        if memory.dial_results[slot].as_ref() != Some(&found) {
            memory.dial_results[slot] = Some(found.clone());
            inputs.push(Input::Dialled(address, found));
        }
    }

    fn dialled(&mut self, i: usize, boot: u64, slot: usize) {
        if self.nodes[i].boot != boot {
            return;
        }
        let reached = self.net.both_ways(self.nodes[i].slot, slot);
        let runs = |j: &usize| self.nodes[*j].is_up() && self.nodes[*j].paused_until <= self.now;
        let target = self.node_at[slot].filter(runs).filter(|_| reached);
        let Some(j) = target.filter(|j| *j != i) else {
            let why = if reached {
                "connection refused"
            } else {
                "timed out"
            };
            let mut inputs = Vec::new();
            self.report_dial(i, slot, Dialled::Failed(why.to_owned()), &mut inputs);
            if !inputs.is_empty() {
                self.with_node(i, |node, cx| node.step(inputs, cx));
            }
            return;
        };
        let same = match (self.link(i, j), self.link(j, i)) {
            (Some(a), Some(b)) => a.connection == b.connection,
            _ => false,
        };
        if !same {
            self.connect(i, j);
        }
    }

    /// Connects two nodes as after a successful handshake, and sends each the other's statement.
    fn connect(&mut self, i: usize, j: usize) {
        self.connections += 1;
        let connection = self.connections;
        for (from, to) in [(i, j), (j, i)] {
            let (key, boot, heard_at) = (self.nodes[from].storage.disk.key, self.nodes[from].boot, self.now);
            let Some(statement) = self.nodes[from].memory.as_ref().map(|m| m.statement.clone()) else {
                return;
            };
            // A new key at the other end means that the connection to the previous process has ended.
            let before = self.link(to, from).map(|link| link.key);
            if let Some(before) = before.filter(|before| *before != key) {
                self.with_node(to, |node, cx| node.step([Input::Disconnected(before)], cx));
            }
            if let Some(memory) = &mut self.nodes[to].memory {
                memory.links[from] = Some(Link {
                    connection,
                    boot,
                    key,
                    heard_at,
                    statement: None,
                });
            }
            self.send(
                from,
                to,
                connection,
                PeerMessage::Statement(statement.0, statement.1),
            );
        }
    }
}
