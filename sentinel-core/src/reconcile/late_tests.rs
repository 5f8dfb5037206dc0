//! Tests that a planned failover loses no acknowledged write. Two nodes run against model servers, over a network that delays,
//! reorders, duplicates and drops messages. Some runs also kill the failover leader or stall a replica.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sentinel_proto::info::InstanceReport;
use sentinel_proto::role::{ReplicaLink, RoleReport};
use sentinel_proto::types::{HostPort, NodeId, WallTime};

use crate::commit::payload::OpenFailover;
use crate::commit::{Command, PlanCause, State, apply};
use crate::decide::groups::{GroupsEffect, GroupsInput, Proposer};
use crate::engine::Engine;
use crate::fixture::{at, name, options, three_nodes};
use crate::model::instance::{InstanceFacts, ReplicationLink, Report, ReportedRole};
use crate::operation::*;
use crate::time::MonoTime;

#[derive(Clone, Debug)]
struct Server {
    /// Numbers of the writes it holds, in order.
    writes: Vec<u64>,
    follows: Option<HostPort>,
    replid: u64,
    /// The previous replication ID, and the first offset after it.
    former: Option<(u64, u64)>,
    paused_until: u64,
    /// Since when writes have been paused without a break.
    paused_since: Option<u64>,
    stopped_until: u64,
    refuses_pause: bool,
    refuses_promotion: bool,
}

impl Server {
    fn offset(&self) -> i64 {
        self.writes.len() as i64
    }

    fn new_stream(&mut self, id: u64) {
        if self.follows.take().is_some() {
            self.former = Some((self.replid, self.writes.len() as u64 + 1));
            self.replid = id;
        }
    }

    fn info(&self) -> InstanceReport {
        let is_master = self.follows.is_none();
        InstanceReport {
            role: Some(if is_master {
                ReportedRole::Master
            } else {
                ReportedRole::Replica
            }),
            master_repl_offset: Some(self.offset()),
            slave_repl_offset: (!is_master).then(|| self.offset()),
            replid: Some(self.replid.to_string().into()),
            replid2: self.former.map(|(id, _)| id.to_string().into()),
            second_repl_offset: self.former.map(|(_, first)| first as i64),
            keys: Some(1),
            ..InstanceReport::default()
        }
    }

    fn role(&self) -> RoleReport {
        match &self.follows {
            None => RoleReport::Master {
                offset: self.offset(),
                replicas: vec![],
            },
            Some(master) => RoleReport::Replica {
                master: master.clone(),
                link: ReplicaLink::Connected,
                offset: self.offset(),
            },
        }
    }
}

enum Due {
    Deliver(NodeId, GroupsInput),
    /// The node checks the command's guard before sending it.
    Send(NodeId, u64, HostPort, Operation, Guard),
    /// The command has been sent, and reaches the server.
    Arrive(NodeId, u64, HostPort, Operation, Guard),
    /// A proposal is committed. The flag is false if the proposer never gets the answer.
    Commit(NodeId, Proposer, Command, bool),
}

struct Node {
    core: Engine,
    state: Arc<State>,
    up: bool,
}

struct World {
    seed: u64,
    now: u64,
    rng: u64,
    count: u64,
    state: State,
    nodes: BTreeMap<NodeId, Node>,
    servers: BTreeMap<HostPort, Server>,
    due: BTreeMap<(u64, u64), Due>,
    acknowledged: Vec<u64>,
    client_at: HostPort,
    transcript: String,
    /// The chance per thousand that a message is delayed or lost.
    fault_rate: u64,
}

/// Each seed takes a tenth of a second.
const SEEDS: u64 = 100;
const FAILOVER_LEADER: NodeId = NodeId(1);
const RAFT_LEADER: NodeId = NodeId(2);

impl World {
    fn new(seed: u64) -> Self {
        let state = three_nodes(options());
        let data = |follows| Server {
            writes: vec![],
            follows,
            replid: 1,
            former: None,
            paused_until: 0,
            paused_since: None,
            stopped_until: 0,
            refuses_pause: false,
            refuses_promotion: false,
        };
        let begun = MonoTime(100_000);
        let node = |id| Node {
            core: Engine::new(id, Arc::new(state.clone()), begun),
            state: Arc::new(state.clone()),
            up: true,
        };
        let mut world = Self {
            seed,
            now: 1_000_000,
            rng: seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1,
            count: 100,
            nodes: BTreeMap::from([
                (FAILOVER_LEADER, node(FAILOVER_LEADER)),
                (RAFT_LEADER, node(RAFT_LEADER)),
            ]),
            state,
            servers: BTreeMap::from([
                (at(6379), data(None)),
                (at(6380), data(Some(at(6379)))),
                (at(6381), data(Some(at(6379)))),
            ]),
            due: BTreeMap::new(),
            acknowledged: vec![],
            client_at: at(6379),
            transcript: String::new(),
            fault_rate: 0,
        };
        for id in [FAILOVER_LEADER, RAFT_LEADER] {
            let raft = GroupsInput::Raft {
                raft_leader: Some(RAFT_LEADER),
                has_majority: true,
            };
            world.deliver(id, raft);
            let others = BTreeSet::from([FAILOVER_LEADER, RAFT_LEADER, NodeId(3)]);
            world.deliver(id, GroupsInput::Peers(others));
        }
        world.probe();
        world
    }

    fn random(&mut self, below: u64) -> u64 {
        self.rng ^= self.rng << 13;
        self.rng ^= self.rng >> 7;
        self.rng ^= self.rng << 17;
        self.rng % below
    }

    fn delay(&mut self) -> u64 {
        if self.random(1_000) < self.fault_rate {
            self.random(2_400)
        } else {
            self.random(3)
        }
    }

    fn schedule(&mut self, after: u64, due: Due) {
        self.count += 1;
        self.due.insert((self.now + after, self.count), due);
    }

    fn log(&mut self, text: &str) {
        let _ = std::fmt::Write::write_fmt(
            &mut self.transcript,
            format_args!("{:>6} {text}\n", self.now % 1_000_000),
        );
    }

    fn deliver(&mut self, id: NodeId, input: GroupsInput) {
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.up) else {
            return;
        };
        let mut effects = Vec::new();
        node.core
            .step(MonoTime(self.now), WallTime(self.now), input, &mut effects);
        for effect in effects {
            match effect {
                GroupsEffect::Execute {
                    operation,
                    instance,
                    what,
                    guard,
                } => {
                    let after = self.delay();
                    self.schedule(after, Due::Send(id, operation, instance, what, guard));
                }
                GroupsEffect::Propose(_, proposer, command) => {
                    let (after, answered) = (2 + self.delay(), self.random(1_000) >= self.fault_rate);
                    self.schedule(after, Due::Commit(id, proposer, command, answered));
                }
                _ => {}
            }
        }
    }

    fn answer(&mut self, id: NodeId, command: (u64, &HostPort, &Guard), result: OperationResult, after: u64) {
        let (operation, instance, guard) = (command.0, command.1.clone(), command.2.clone());
        let input = GroupsInput::Operated {
            operation,
            instance,
            guard,
            result,
        };
        if self.random(1_000) < self.fault_rate {
            let again = after + self.random(5_000);
            self.schedule(again, Due::Deliver(id, input.clone()));
        }
        self.schedule(after, Due::Deliver(id, input));
    }

    fn handle(&mut self, due: Due) {
        match due {
            Due::Deliver(id, input) => self.deliver(id, input),
            Due::Commit(id, proposer, command, answered) => {
                let index = self.state.last_applied + 1;
                let (outcome, _) = apply(&mut self.state, index, &command);
                self.log(&format!("{id:?} {outcome:?} {command:?}"));
                let state = Arc::new(self.state.clone());
                for node in [FAILOVER_LEADER, RAFT_LEADER] {
                    let after = self.random(3);
                    self.schedule(after, Due::Deliver(node, GroupsInput::State(Arc::clone(&state))));
                }
                if answered {
                    let index = (outcome == crate::commit::Outcome::Done).then_some(index);
                    let after = self.delay();
                    self.schedule(
                        after,
                        Due::Deliver(id, GroupsInput::Proposed(name(), proposer, index)),
                    );
                }
            }
            Due::Send(id, operation, instance, what, guard) => {
                self.send(id, operation, instance, what, guard);
            }
            Due::Arrive(id, operation, instance, what, guard) => {
                self.arrive(id, operation, instance, what, guard);
            }
        }
    }

    fn send(&mut self, id: NodeId, operation: u64, instance: HostPort, command: Operation, guard: Guard) {
        let node = &self.nodes[&id];
        if !node.up {
            return;
        }
        let in_time = guard.not_after.is_none_or(|t| self.now <= t.0);
        let permitted = command.is_read() || in_time && guard.permits(&node.state);
        if !permitted {
            let denied = OperationResult::Denied("stale".into());
            return self.answer(id, (operation, &instance, &guard), denied, 0);
        }
        let after = self.delay();
        if after > 2_000 {
            let lost = OperationResult::Unanswered("no answer in time".into());
            self.answer(id, (operation, &instance, &guard), lost, 2_000);
        }
        self.schedule(after, Due::Arrive(id, operation, instance, command, guard));
    }

    fn arrive(&mut self, id: NodeId, operation: u64, instance: HostPort, command: Operation, guard: Guard) {
        let stopped = self.servers[&instance].stopped_until;
        if stopped > self.now {
            if stopped > self.now + 2_000 {
                let lost = OperationResult::Unanswered("no answer in time".into());
                self.answer(id, (operation, &instance, &guard), lost, 2_000);
            }
            let after = stopped - self.now;
            return self.schedule(after, Due::Arrive(id, operation, instance, command, guard));
        }
        if let Operation::CutConnections { of } = &command {
            let cut = self.state.members.iter().find(|(_, m)| m.myid == *of);
            let cut = cut.map(|(node, _)| *node);
            // Closing the connections discards the commands that the server has not read yet.
            self.due.retain(|_, due| match due {
                Due::Arrive(from, _, to, ..) => Some(*from) != cut || *to != instance,
                _ => true,
            });
        }
        let result = self.operate(&instance, &command);
        let short = match &result {
            OperationResult::Done {
                role: Some(RoleReport::Master { offset, .. }),
                ..
            } => format!("master {offset}"),
            OperationResult::Done {
                role: Some(RoleReport::Replica { offset, .. }),
                ..
            } => format!("replica {offset}"),
            other => format!("{other:?}"),
        };
        self.log(&format!("{id:?} {instance} {command:?} -> {short}"));
        let after = self.delay();
        self.answer(id, (operation, &instance, &guard), result, after);
    }

    fn operate(&mut self, instance: &HostPort, command: &Operation) -> OperationResult {
        self.count += 1;
        let (now, fresh) = (self.now, self.count);
        let server = self.servers.get_mut(instance).unwrap();
        let mut report = None;
        match command {
            Operation::PauseWrites { ms, .. } => {
                if server.refuses_pause {
                    return OperationResult::Refused("ERR unknown command".into());
                }
                server.paused_until = server.paused_until.max(now + ms);
            }
            Operation::ResumeWrites => server.paused_until = 0,
            Operation::Promote { .. } => {
                if server.refuses_promotion {
                    return OperationResult::Refused("NOPERM no".into());
                }
                server.new_stream(fresh);
            }
            Operation::StepUp { .. } => {
                server.new_stream(fresh);
                server.paused_until = 0;
            }
            Operation::Follow {
                master,
                resume_writes,
                ..
            } => {
                server.follows = Some(master.clone());
                if *resume_writes {
                    server.paused_until = 0;
                }
            }
            Operation::StepDown { .. } => {
                report = Some(Box::new(server.info()));
                server.follows = Some(instance.clone());
            }
            Operation::TakeBack { master, .. } => server.follows = Some(master.clone()),
            _ => {}
        }
        let by_info = matches!(
            command,
            Operation::ReadReplication | Operation::ReadAll | Operation::PauseWrites { .. }
        );
        OperationResult::Done {
            role: Some(server.role()),
            report: report.or_else(|| by_info.then(|| Box::new(server.info()))),
        }
    }

    /// One millisecond of replication and of a client that writes.
    fn tick(&mut self) {
        for address in [at(6379), at(6380), at(6381)] {
            if u64::from(address.port % 4) != self.now % 4 {
                self.replicate(&address);
            }
        }
        if self.now % 2 == 0 {
            self.write();
        }
        for server in self.servers.values_mut() {
            let held = server.paused_until > self.now && server.follows.is_none();
            server.paused_since = held.then(|| server.paused_since.unwrap_or(self.now));
            let since = server.paused_since.unwrap_or(self.now);
            // A delayed pause command starts late, and a successor's pause ends late.
            let limit = if self.fault_rate == 0 { 5_000 } else { 7_500 };
            assert!(
                self.now - since <= limit,
                "seed {}: writes are held back\n{}",
                self.seed,
                self.transcript
            );
        }
    }

    fn replicate(&mut self, address: &HostPort) {
        let server = &self.servers[address];
        let Some(master) = server.follows.as_ref().and_then(|m| self.servers.get(m)) else {
            return;
        };
        if server.stopped_until.max(master.stopped_until) > self.now {
            return;
        }
        let had = server.writes.len();
        // Write numbers are unique, so an equal last write implies an equal history.
        let contained = had == 0 || master.writes.get(had - 1) == server.writes.last();
        let is_fed = master.follows.is_none();
        // A demoted master sends only the writes that were already in flight.
        let new_writes = master.writes.get(had..).filter(|_| contained);
        let new_writes = new_writes.map(|new_writes| new_writes[..new_writes.len().min(3)].to_vec());
        // A connected replica also serves a full sync, even to its own master.
        let serves = is_fed || master.follows != server.follows;
        let whole = (!contained && serves).then(|| master.writes.clone());
        let ids = (is_fed || whole.is_some()).then_some((master.replid, master.former));
        let server = self.servers.get_mut(address).unwrap();
        server.writes.extend(new_writes.unwrap_or_default());
        server.writes = whole.unwrap_or(std::mem::take(&mut server.writes));
        if let Some((replid, former)) = ids {
            (server.replid, server.former) = (replid, former);
        }
    }

    fn write(&mut self) {
        let server = self.servers.get_mut(&self.client_at).unwrap();
        if server.stopped_until > self.now {
            return;
        }
        if server.follows.is_some() {
            self.client_at = self.state.groups[&name()].address.clone();
        } else if server.paused_until <= self.now {
            self.count += 1;
            server.writes.push(self.count);
            self.acknowledged.push(self.count);
        }
    }

    fn probe(&mut self) {
        for (address, server) in self.servers.clone() {
            let stopped = server.stopped_until.saturating_sub(self.now) > 0;
            let now = MonoTime(self.now);
            let mut facts = InstanceFacts::new(address.clone(), now);
            facts.class_since = MonoTime::default();
            (facts.connected, facts.has_current_snapshot) = (true, true);
            facts.run_id = format!("process-{}", address.port).into();
            facts.silent_since = stopped.then(|| MonoTime(self.now.saturating_sub(1_500)));
            facts.sdown_since = stopped.then_some(now);
            let is_master = server.follows.is_none();
            facts.report = Some(Report {
                written_after: crate::time::MonoTime::default(),
                awaits_sync: false,
                role: if is_master {
                    ReportedRole::Master
                } else {
                    ReportedRole::Replica
                },
                role_since: now,
                link: if is_master {
                    ReplicationLink::Down
                } else {
                    ReplicationLink::Up
                },
                follows: server.follows.clone(),
                link_down_ms: Some(0),
                received_after: None,
                last_io_s: None,
                last_io_at: now,
                offset: server.writes.len() as u64,
                offset_at: now,
                at: now,
            });
            for id in [FAILOVER_LEADER, RAFT_LEADER] {
                if !stopped || self.now % 500 == 0 {
                    self.deliver(id, GroupsInput::Instance(name(), Arc::new(facts.clone())));
                }
            }
        }
    }

    fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            self.now += 1;
            self.tick();
            while let Some(entry) = self.due.first_entry().filter(|e| e.key().0 <= self.now) {
                let due = entry.remove();
                if let Due::Deliver(id, GroupsInput::State(state)) = &due {
                    let node = self.nodes.get_mut(id).unwrap();
                    if state.last_applied < node.state.last_applied {
                        continue;
                    }
                    node.state = Arc::clone(state);
                }
                self.handle(due);
            }
            if self.now % 50 == 0 {
                self.probe();
            }
            for id in [FAILOVER_LEADER, RAFT_LEADER] {
                let node = &self.nodes[&id];
                let now = MonoTime(self.now);
                if node.core.poll_timeout(now) <= now {
                    self.deliver(id, GroupsInput::Timer);
                }
            }
        }
    }

    fn open(&mut self, cause: PlanCause, choice: Option<HostPort>) {
        let command = Command::OpenFailover(OpenFailover {
            master: name(),
            config_epoch: self.state.groups[&name()].config_epoch,
            failover_epoch: self.state.current_epoch + 1,
            failover_leader: FAILOVER_LEADER,
            cause,
            evidence: vec![],
            earlier_steps: vec![],
            choice: choice.map(|c| (c, vec![])),
            at: WallTime(1),
        });
        self.schedule(0, Due::Commit(FAILOVER_LEADER, Proposer::Decide, command, true));
    }

    fn kill_failover_leader(&mut self) {
        self.log("the executor is killed");
        self.nodes.get_mut(&FAILOVER_LEADER).unwrap().up = false;
        self.deliver(RAFT_LEADER, GroupsInput::Peers(BTreeSet::from([NodeId(3)])));
    }

    fn is_healthy(&self) -> bool {
        let group = &self.state.groups[&name()];
        let attached = |(address, server): (&HostPort, &Server)| match *address == group.address {
            true => server.follows.is_none() && server.paused_until <= self.now,
            false => server.follows.as_ref() == Some(&group.address),
        };
        let stopped = self.servers.values().any(|s| s.stopped_until > self.now);
        group.plan.is_none() && !stopped && self.servers.iter().all(attached)
    }

    /// Asserts that no acknowledged write was lost and that the group is healthy.
    fn verify(&mut self) {
        let context = format!("seed {}\n{}", self.seed, self.transcript);
        let group = &self.state.groups[&name()];
        assert!(group.plan.is_none(), "the plan is still open: {context}");
        let master = &self.servers[&group.address];
        assert!(master.follows.is_none(), "the master is a replica: {context}");
        for (address, server) in &self.servers {
            let follows = *address == group.address || server.follows.as_ref() == Some(&group.address);
            assert!(follows, "{address} does not follow: {context}");
        }
        let held: BTreeSet<&u64> = master.writes.iter().collect();
        let lost = self.acknowledged.iter().filter(|w| !held.contains(w)).count();
        assert_eq!(lost, 0, "acknowledged writes are lost: {context}");
        assert!(master.paused_until <= self.now, "{context}");
    }
}

#[test]
fn a_planned_failover_loses_no_write_despite_delayed_messages() {
    let (mut switched, mut undone) = (0, 0);
    for seed in 1..=SEEDS {
        let mut world = World::new(seed);
        world.fault_rate = [0, 10, 40, 120][(seed % 4) as usize];
        let pause_refused = world.random(4) == 0;
        world.servers.get_mut(&at(6379)).unwrap().refuses_pause = pause_refused;
        world.servers.get_mut(&at(6380)).unwrap().refuses_promotion = world.random(8) == 0;
        world.run(50);
        match world.random(3) {
            0 => world.open(PlanCause::Named { accept_loss: false }, Some(at(6380))),
            _ => world.open(PlanCause::Forced, None),
        }
        let (fault, before) = (world.random(4), world.random(40));
        world.run(before);
        if fault == 1 || fault == 3 {
            let until = world.now + 200 + world.random(8_000);
            world.servers.get_mut(&at(6380)).unwrap().stopped_until = until;
        }
        if fault == 2 || fault == 3 {
            world.kill_failover_leader();
        }
        world.run(9_000);
        world.fault_rate = 0;
        for _ in 0..40 {
            world.run(1_000);
            if world.is_healthy() {
                break;
            }
        }
        world.verify();
        match world.state.groups[&name()].address == at(6379) {
            true => undone += 1,
            false => switched += 1,
        }
    }
    assert!(switched > SEEDS / 2 && undone > 0, "{switched} {undone}");
}
