//! Injects external events into the membership simulation: faults, operator commands, Redis Sentinels, forged hellos and healing.

use std::rc::Rc;
use std::sync::Arc;

use sentinel_core::commit::payload::OpenFailover;
use sentinel_core::commit::{Command, PlanCause, PlanOutcome};
use sentinel_core::membership::{Input, Request};
use sentinel_proto::hello::{ClusterHello, Hello};
use sentinel_proto::types::{HostPort, KeyHash, NodeId, PublicKey, WallTime};

use super::disk::{Disk, Storage};
use super::node::{Node, Note};
use super::raft_log::Payload;
use super::schedule::{Chaos, File, NodePlan, SLOTS};
use super::servers::{Directory, myid};
use super::world::{Event, World};

impl World {
    pub(crate) fn add_node(&mut self, slot: usize, file: File, rate: u64, id: u64) {
        let number = self.nodes.len();
        let disk = self.new_disk(number, slot, &file, id);
        let rng = self.rng.fork();
        self.nodes.push(Node {
            number,
            slot,
            dead: false,
            boot: 0,
            rate,
            offset: 0,
            file,
            storage: Storage::new(disk),
            memory: None,
            paused_until: 0,
            disk_full_until: 0,
            raft_muted_until: 0,
            rng,
        });
        self.node_at[slot] = Some(number);
        for node in &mut self.nodes {
            if let Some(memory) = &mut node.memory {
                memory.links.resize(number + 1, None);
            }
        }
    }

    fn new_disk(&mut self, number: usize, slot: usize, file: &File, id: u64) -> Disk {
        let settings = self.directory.settings(file, slot, self.schedule.odown_quorum);
        let reuses_raft_id = self.mutant.and_then(super::mutants::AnyMutant::world)
            == Some(super::mutants::WorldMutant::RaftIdAgain);
        let raft_id = if reuses_raft_id {
            number as u64 + 1
        } else {
            self.rng.next() | 1
        };
        Disk {
            key: PublicKey(self.rng.bytes()),
            myid: myid(id),
            raft_id: NodeId(raft_id),
            cluster_id: 0,
            rank: 0,
            left: Vec::new(),
            settings: Arc::new(settings),
            imported_by: 0,
            term: 0,
            vote: None,
            log: Vec::new(),
            committed: 0,
        }
    }

    pub(crate) fn nth_alive(&self, number: u8) -> Option<usize> {
        let alive: Vec<usize> = self.nodes.iter().filter(|n| !n.dead).map(|n| n.number).collect();
        alive.get(usize::from(number) % alive.len().max(1)).copied()
    }

    pub(crate) fn chaos(&mut self, index: usize) {
        let (_, event) = self.schedule.events[index].clone();
        if self.trace {
            println!("{:8} CHAOS {index} {event:?}", self.now);
        }
        match event {
            Chaos::Partition {
                sides,
                split,
                cut_off,
            } => {
                self.net.partition(sides, split);
                for (now, more) in self.net.cut_off.iter_mut().zip(cut_off) {
                    *now |= more;
                }
            }
            Chaos::Cut { from, to, both } => {
                self.net.cut(from, to);
                if both {
                    self.net.cut(to, from);
                }
            }
            Chaos::Upkeep(step) => self.upkeep(step),
            Chaos::NetOk => self.net.connect_all(),
            Chaos::Servers { cut_off } => self.net.cut_off = cut_off,
            Chaos::ServersOk => self.net.join_servers(),
            Chaos::RedisSentinel { running } => self.redis_sentinel = running,
            Chaos::Crash { node, .. }
            | Chaos::Die { node }
            | Chaos::Wipe { node, .. }
            | Chaos::Move { node, .. }
            | Chaos::Pause { node, .. }
            | Chaos::DiskFull { node, .. }
            | Chaos::Reset { node }
            | Chaos::Bootstrap { node }
            | Chaos::Failover { node } => {
                if let Some(i) = self.nth_alive(node) {
                    self.inject_at_node(i, &event);
                }
            }
        }
    }

    fn inject_at_node(&mut self, i: usize, event: &Chaos) {
        match *event {
            Chaos::Crash { down_ms, .. } => {
                if self.nodes[i].is_up() {
                    self.kill(i);
                    self.push(self.now + down_ms, Event::Start(i));
                } else {
                    self.start(i);
                }
            }
            Chaos::Die { .. } if self.nodes.iter().filter(|n| !n.dead).count() > 1 => {
                self.kill(i);
                self.nodes[i].dead = true;
                self.node_at[self.nodes[i].slot] = None;
                self.coverage.note("death for ever");
            }
            Chaos::Wipe { same_id, down_ms, .. } => self.wipe(i, same_id, down_ms),
            Chaos::Move {
                newcomer, down_ms, ..
            } => self.move_away(i, newcomer, down_ms),
            Chaos::Pause { ms, .. } => self.nodes[i].paused_until = self.now + ms,
            Chaos::DiskFull { ms, .. } => self.nodes[i].disk_full_until = self.now + ms,
            Chaos::Reset { .. } => self.with_node(i, |node, cx| node.reset(cx)),
            Chaos::Bootstrap { .. } if self.nodes[i].storage.disk.cluster_id == 0 => {
                self.with_node(i, |node, cx| node.step([Input::Operator(Request::Bootstrap)], cx));
            }
            Chaos::Failover { .. } => self.with_node(i, Node::fail_over),
            _ => {}
        }
    }

    fn wipe(&mut self, i: usize, same_id: bool, down_ms: u64) {
        self.kill(i);
        self.invariants.wiped(self.nodes[i].storage.disk.raft_id);
        let slot = self.nodes[i].slot;
        let file = self.nodes[i].file.clone();
        let id = self.rng.next() >> 20;
        let mut disk = self.new_disk(i, slot, &file, id);
        if same_id {
            disk.myid = self.nodes[i].storage.disk.myid.clone();
        }
        self.nodes[i].storage = Storage::new(disk);
        self.coverage.note("wipe");
        self.push(self.now + down_ms, Event::Start(i));
    }

    fn move_away(&mut self, i: usize, newcomer: bool, down_ms: u64) {
        let free = |slot: &usize| !self.nodes.iter().any(|node| node.slot == *slot);
        let Some(to) = (0..SLOTS).find(free) else { return };
        self.kill(i);
        let from = self.nodes[i].slot;
        self.nodes[i].slot = to;
        self.node_at[to] = Some(i);
        self.node_at[from] = None;
        self.coverage.note("move");
        self.push(self.now + down_ms, Event::Start(i));
        if newcomer && self.nodes.len() < 9 {
            let id = self.rng.next() >> 20;
            let plan = NodePlan {
                starts_at: self.now + self.rng.range(100, 9_000),
                rate: 1_000,
                id,
                file: self.nodes[i].file.clone(),
            };
            self.coverage.note("another node at an old address");
            let number = self.nodes.len();
            self.add_node(from, plan.file, plan.rate, plan.id);
            self.push(plan.starts_at, Event::Start(number));
        }
    }

    pub(crate) fn heal(&mut self) {
        if self.trace {
            println!("{:8} HEAL", self.now);
        }
        self.chaotic = false;
        self.healed_at = Some(self.now);
        self.net.heal();
        if !self.schedule.redis_sentinel_stays {
            self.redis_sentinel = 0;
        }
        for i in 0..self.nodes.len() {
            self.nodes[i].disk_full_until = 0;
            self.nodes[i].paused_until = 0;
            self.start(i);
        }
    }

    /// The running Redis Sentinels of the master with index `name`. Each master has four bits of the set.
    fn redis_sentinels(&self, name: usize) -> impl Iterator<Item = u8> {
        let running = self.redis_sentinel >> (name * 4);
        (0..self.schedule.redis_sentinel[name]).filter(move |number| running >> number & 1 == 1)
    }

    pub(crate) fn runs_redis_sentinel(&self, name: usize) -> bool {
        self.redis_sentinels(name).next().is_some()
    }

    pub(crate) fn redis_sentinel_hello(&self, name: usize, number: u8) -> Input {
        let master_name = self.directory.names[name].clone();
        Input::RedisSentinel(
            master_name.clone(),
            Hello {
                address: HostPort::new(format!("10.2.{name}.{number}"), 26379),
                id: myid(1 << 50 | (name as u64) << 8 | u64::from(number)),
                current_epoch: 0,
                master_name,
                master: Directory::server(name, 0),
                config_epoch: 0,
            },
        )
    }

    pub(crate) fn publish_redis_sentinel_hellos(&mut self) {
        for name in 0..self.schedule.masters {
            let numbers: Vec<u8> = self.redis_sentinels(name).collect();
            for number in numbers {
                for node in self.listeners(name) {
                    let (at, boot) = (self.now + self.rng.range(1, 20), self.nodes[node].boot);
                    let event = Event::RedisSentinelHello {
                        node,
                        boot,
                        name,
                        number,
                    };
                    self.push(at, event);
                }
            }
        }
        self.push(self.now + 2_000, Event::RedisSentinel);
    }

    /// Publishes a forged hello, as any client with PUBLISH could. It names an unknown key, or the key of a real node.
    pub(crate) fn forge_hello(&mut self) {
        if self.healed_at.is_some() {
            return;
        }
        let name = self.rng.index(self.schedule.masters);
        let key = if self.rng.chance(5_000) {
            KeyHash(self.rng.bytes())
        } else {
            let of = self.rng.index(self.nodes.len());
            self.nodes[of].storage.disk.key.fingerprint()
        };
        let slot = self.rng.index(SLOTS);
        let cluster_id = if self.rng.chance(5_000) {
            0
        } else {
            self.rng.next() | 1
        };
        let hello = ClusterHello {
            address: self.directory.slots[slot].clone(),
            id: myid(7),
            key,
            cluster_id,
            rank: cluster_id,
            master_name: self.directory.names[name].clone(),
            enabled: self.rng.chance(5_000),
            odown_quorum: 2,
        };
        self.coverage.note("forged hello");
        self.broadcast(None, name, Rc::new(hello));
        let at = self.now + self.rng.range(300, 8_000);
        self.push(at, Event::Forge);
    }
}

impl Node {
    /// Proposes a complete failover, if this node is the Raft leader and failover is enabled.
    fn fail_over(&mut self, cx: &mut super::node::Context<'_>) {
        let t = self.mono(cx.now).0;
        let Some(memory) = &mut self.memory else { return };
        if memory.exchange.is_some() || !memory.raft.leads(&self.storage, t) {
            return;
        }
        let state = Arc::clone(&memory.raft.state);
        let group = state.groups.values().find(|group| {
            state.may_act(&group.name) && state.monitors(self.storage.disk.raft_id, &group.name)
        });
        let Some(group) = group.filter(|group| group.plan.is_none()) else {
            return;
        };
        let roles = cx.replication.map(|servers| servers.roles(cx.net, self.slot));
        let is_fit = |replica: &&HostPort| {
            roles
                .as_ref()
                .is_none_or(|roles| roles.get(*replica).is_some_and(Option::is_some))
        };
        let Some(replica) = group.replicas.keys().find(is_fit).cloned() else {
            return;
        };
        cx.notes
            .push(Note::Promotes((group.address.clone(), replica.clone())));
        let (master, failover_epoch, at) = (group.name.clone(), state.current_epoch + 1, WallTime(cx.now));
        let commands = [
            Command::OpenFailover(OpenFailover {
                master: master.clone(),
                config_epoch: group.config_epoch,
                failover_epoch,
                failover_leader: self.storage.disk.raft_id,
                cause: PlanCause::Forced,
                evidence: Vec::new(),
                earlier_steps: Vec::new(),
                choice: Some((replica.clone(), Vec::new())),
                at,
            }),
            Command::Switch {
                master: master.clone(),
                failover_epoch,
                address: replica,
                steps: Vec::new(),
                at,
            },
            Command::Close {
                master,
                failover_epoch,
                outcome: PlanOutcome::Done,
                loss_bound_bytes: None,
                at,
            },
        ];
        for command in commands {
            let payload = Payload::Command(command);
            memory
                .raft
                .append(payload, 0, &mut self.storage, t, cx.world_mutant());
        }
        cx.coverage.note("failover");
        self.step(None, cx);
    }
}
