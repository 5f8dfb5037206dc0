//! Injects faults and operator commands into the failover simulation, and heals the faults.

use sentinel_core::commit::{Command, OptionChange};
use sentinel_core::decide::groups::GroupsInput;
use sentinel_core::observe::monitor::LinkFailure;
use sentinel_core::operation::{FailoverPreview, FailoverRequest, NoChoice};
use sentinel_core::reconcile::request;
use sentinel_proto::types::NodeId;

use super::history::Kind;
use super::node::{Inbound, PendingFailover};
use super::operator::OPERATOR_DELAY_MS;
use super::redis::{Persistence, Process, Server, SetBy, Settings};
use super::replies::CommandClass;
use super::schedule::{Direction, Fault, Target};
use super::world::{Event, World};

/// Every stopped server starts within this time after healing.
const LAST_START_MS: u64 = 6_000;
/// How long `SENTINEL FAILOVER` waits to learn whether a replica can be promoted.
const CHOICE_WITHIN_MS: u64 = 600;

impl World {
    fn resolve(&self, at: Target) -> usize {
        match at {
            Target::Server(server) => server,
            Target::Master => self.committed_master(),
        }
    }

    pub(crate) fn fault(&mut self, fault: Fault) {
        self.trace_line(|| format!("-- {fault:?}"));
        if self.transcript.is_some() {
            self.record_external(&fault.script_line());
        }
        self.coverage.fault(&fault);
        self.note_masters();
        match fault {
            Fault::Kill { at, down_ms } => self.kill(self.resolve(at), false, down_ms),
            Fault::Stop { at, down_ms } => {
                let server = self.resolve(at);
                self.servers.stop(server);
                self.server_gone(server, down_ms);
            }
            Fault::Start { at } => {
                let server = self.resolve(at);
                if self.servers.process(server).is_none() {
                    self.start_server(server);
                }
            }
            Fault::Power { servers, down_ms } => {
                for server in 0..self.servers.list.len() {
                    if servers >> server & 1 == 1 {
                        let late = if down_ms > 0 {
                            down_ms + self.rng.range(0, 10_000)
                        } else {
                            0
                        };
                        self.kill(server, true, late);
                    }
                }
            }
            Fault::Hang { at, lasts } => self.with_process(at, lasts, |p, until| p.hung_until = until),
            Fault::Busy { at, lasts } => self.with_process(at, lasts, |p, until| p.busy_until = until),
            Fault::DiskFull { at, lasts } => {
                self.with_process(at, lasts, |p, _| p.disk_full = true);
                let at = Target::Server(self.resolve(at));
                self.at(self.now + lasts, Event::EndFault(Fault::DiskFull { at, lasts }));
            }
            Fault::CutServer { .. } | Fault::CutReplication { .. } | Fault::CutNodes { .. } => {
                self.cut(fault, true)
            }
            Fault::CrashNodes { .. }
            | Fault::CrashFailoverLeader { .. }
            | Fault::Freeze { .. }
            | Fault::SetClock { .. }
            | Fault::Starve { .. }
            | Fault::Stall { .. }
            | Fault::MoveLeader => self.sentinel_fault(fault),
            Fault::ManualMaster { .. }
            | Fault::ManualReplica { .. }
            | Fault::Flush
            | Fault::Priority { .. }
            | Fault::Failover { .. } => {
                self.operator(fault);
            }
            Fault::FailLoad { at, lasts } => self.servers.fail_loads(self.resolve(at), self.now + lasts),
            Fault::FailCommand { at } => self.servers.fail_command(self.resolve(at)),
            Fault::Override { node } => self.force_failover(node),
            Fault::FailoverTo { node, to } => self.fail_over_to(node, self.resolve(to)),
            Fault::Password { bytes } => self.set_option(OptionChange::AuthPass(Some("x".repeat(bytes)))),
            Fault::EndFence => self.set_option(OptionChange::FenceMaster(sentinel_core::commit::Fence::No)),
            Fault::Monitor { at } => self.edit_monitor_line(self.resolve(at)),
            Fault::UnrelatedServer { at, same_file } => {
                self.start_unrelated_server(self.resolve(at), same_file)
            }
        }
    }

    fn sentinel_fault(&mut self, fault: Fault) {
        match fault {
            Fault::CrashNodes { nodes, lasts } => {
                for node in 0..self.nodes.len() {
                    if nodes >> node & 1 == 1 && self.nodes[node].memory.take().is_some() {
                        self.nodes[node].restart_at = self.now + lasts;
                        self.at(self.now + lasts, Event::RestartNode(node));
                    }
                }
            }
            Fault::CrashFailoverLeader { lasts } => {
                let plan = self
                    .log
                    .last()
                    .groups
                    .get(&self.master)
                    .and_then(|g| g.plan.as_deref());
                let failover_leader = plan.map(|plan| plan.failover_leader);
                let node = (0..self.nodes.len()).find(|n| Some(super::log::node_id(*n)) == failover_leader);
                if let Some(node) = node {
                    self.fault(Fault::CrashNodes {
                        nodes: 1 << node,
                        lasts,
                    });
                }
            }
            Fault::Freeze { node, lasts } => self.nodes[node].frozen_until = self.now + lasts,
            Fault::Stall { node, lasts } => self.nodes[node].stalls_until = self.now + lasts,
            Fault::SetClock { node, by } => self.nodes[node].wall_shift_ms += by,
            Fault::Starve { nodes, lasts } => {
                for node in (0..self.nodes.len()).filter(|n| nodes >> n & 1 == 1) {
                    self.nodes[node].starved = self.now..self.now + lasts;
                    self.close_links_of(node);
                }
            }
            Fault::MoveLeader => {
                let others: Vec<usize> = (0..self.nodes.len())
                    .filter(|n| Some(*n) != self.log.leader && self.reaches_majority(*n))
                    .collect();
                if !others.is_empty() && self.log.leader.is_some() {
                    let next = self.rng.pick(&others);
                    self.elect(next);
                }
            }
            _ => {}
        }
    }

    fn set_option(&mut self, change: OptionChange) {
        let command = Command::SetOptions {
            master: self.master.clone(),
            changes: vec![change],
        };
        self.propose(0, None, command);
    }

    fn edit_monitor_line(&mut self, server: usize) {
        let command = Command::SetAddress {
            master: self.master.clone(),
            address: self.servers.address_of(server),
            expected: self.servers.address_of(self.committed_master()),
        };
        self.propose(0, None, command);
    }

    fn with_process(&mut self, at: Target, lasts: u64, change: impl Fn(&mut Process, u64)) {
        let (server, until) = (self.resolve(at), self.now + lasts);
        if let Some(process) = self.servers.process_mut(server) {
            change(process, until);
        }
    }

    fn operator(&mut self, fault: Fault) {
        match fault {
            Fault::ManualMaster { at, clients } => {
                let server = self.resolve(at);
                if self.servers.error_for(server, CommandClass::ReplicaOf).is_some() {
                    return;
                }
                self.note_manual_promotion(server);
                self.servers.promote(server);
                if self.rng.chance(5_000) {
                    self.servers.rewrite_config(server);
                }
                if clients && self.servers.is_writable(server) {
                    self.clients.iter_mut().for_each(|c| c.server = Some(server));
                }
            }
            Fault::ManualReplica { at, of } => {
                let (server, master) = (self.resolve(at), self.resolve(of));
                let loading = self
                    .servers
                    .process(server)
                    .is_none_or(|p| p.is_loading(self.now));
                if server != master && !loading {
                    self.servers.follow(server, master, SetBy::Operator);
                }
            }
            Fault::Flush => self.flush(),
            Fault::Priority { at, priority } => {
                let server = self.resolve(at);
                self.servers.list[server].settings.priority = priority;
            }
            Fault::Failover { node, may_name } => self.manual_failover(node, may_name),
            _ => {}
        }
    }

    /// With `power`, unsynced writes are lost too. A `down_ms` of 0 schedules no restart.
    fn kill(&mut self, server: usize, power: bool, down_ms: u64) {
        self.servers.kill(server, power);
        if power {
            self.close_links(server, LinkFailure::Reset);
        }
        self.server_gone(server, down_ms);
    }

    fn server_gone(&mut self, server: usize, down_ms: u64) {
        self.close_links(server, LinkFailure::Closed);
        self.cut_clients(server);
        if down_ms > 0 {
            self.at(self.now + down_ms, Event::Start(server));
        }
    }

    pub(crate) fn start_server(&mut self, server: usize) {
        // Under `sync`, every server starts parked, which the model represents as a replica of itself.
        if self.is_sync() {
            self.servers.list[server].disk.follows = Some(server);
        }
        self.servers.start(server);
        self.trace_line(|| match self.servers.process(server) {
            None => format!("R{server} does not start"),
            Some(p) => {
                let follows = p.upstream.map(|u| u.master);
                let (keys, offset) = (self.servers.history.keys(p.data), p.offset);
                format!("R{server} runs with {keys} keys at {offset}, follows {follows:?}")
            }
        });
    }

    fn start_unrelated_server(&mut self, server: usize, same_file: bool) {
        if self.servers.list[server].is_foreign() {
            return;
        }
        self.servers.kill(server, false);
        self.server_gone(server, 0);
        let mut settings = Settings::new(Persistence::Nothing);
        settings.file = if same_file {
            self.servers.list[server].settings.file
        } else {
            9
        };
        let ours = std::mem::replace(&mut self.servers.list[server], Server::new(server, settings));
        self.servers.list[server].replaced = Some(Box::new(ours));
        self.servers.start(server);
        let writes = self.rng.range(1, 40);
        for _ in 0..writes {
            self.servers.write(server, Kind::Write, 100);
        }
        // The unrelated server appears to have loaded a snapshot in all scenarios, and in half of the random histories.
        if writes % 2 == 0 || self.transcript.is_some() {
            self.servers.list[server].settings.persistence = Persistence::Rdb;
            if let Some(process) = self.servers.process_mut(server) {
                process.keys_loaded = writes;
            }
        }
    }

    /// Begins a network cut if `on`, and otherwise ends it.
    fn cut(&mut self, fault: Fault, on: bool) {
        match fault {
            Fault::CutServer {
                at, nodes, direction, ..
            } => {
                let server = self.resolve(at);
                for node in (0..self.nodes.len()).filter(|n| nodes >> n & 1 == 1) {
                    if direction != Direction::Inbound {
                        self.net.set_request_cut(node, server, on);
                    }
                    if direction != Direction::Outbound {
                        self.net.set_reply_cut(node, server, on);
                    }
                }
            }
            Fault::CutReplication { at, .. } => {
                let server = self.resolve(at);
                self.servers.cut[server] = if on { u32::MAX } else { 0 };
                self.cut_changed_at[server] = self.now;
            }
            Fault::CutNodes { nodes, direction, .. } => {
                for one in 0..self.nodes.len() {
                    for other in 0..self.nodes.len() {
                        let (in_one, in_other) = (nodes >> one & 1, nodes >> other & 1);
                        let cuts = match direction {
                            Direction::Both => in_one != in_other,
                            Direction::Outbound => in_one == 1 && in_other == 0,
                            Direction::Inbound => in_one == 0 && in_other == 1,
                        };
                        if cuts {
                            self.net.set_peer_cut(one, other, on);
                        }
                    }
                }
            }
            _ => {}
        }
        if on {
            self.uncut_later(fault);
        }
    }

    /// Schedules the end of a cut. The server is resolved now, because the master may change in the meantime.
    fn uncut_later(&mut self, fault: Fault) {
        let (fault, lasts) = match fault {
            Fault::CutServer {
                at,
                nodes,
                direction,
                lasts,
            } => {
                let at = Target::Server(self.resolve(at));
                (
                    Fault::CutServer {
                        at,
                        nodes,
                        direction,
                        lasts,
                    },
                    lasts,
                )
            }
            Fault::CutReplication { at, lasts } => {
                let at = Target::Server(self.resolve(at));
                (Fault::CutReplication { at, lasts }, lasts)
            }
            Fault::CutNodes { lasts, .. } => (fault, lasts),
            _ => return,
        };
        self.at(self.now + lasts, Event::EndFault(fault));
    }

    pub(crate) fn end_fault(&mut self, fault: Fault) {
        if let Fault::DiskFull { at, .. } = fault {
            let (server, now) = (self.resolve(at), self.now);
            if let Some(process) = self.servers.process_mut(server) {
                process.disk_full = false;
                // The invariants need to know when the fault ended.
                process.busy_until = process.busy_until.max(now);
            }
        }
        self.cut(fault, false);
    }

    pub(crate) fn restart_node(&mut self, node: usize) {
        if self.nodes[node].memory.is_none() && self.now >= self.nodes[node].restart_at {
            self.trace_line(|| format!("n{node} starts"));
            self.start_node(node);
        }
    }

    fn manual_failover(&mut self, node: usize, may_name: bool) {
        if self.nodes[node].runs(self.now) {
            let requested = self.draw_failover_request(may_name);
            self.ask_failover(node, requested);
        }
    }

    /// Sends `SENTINEL FAILOVER` to a node, which refuses it at once or asks its core for a candidate.
    pub(crate) fn ask_failover(&mut self, node: usize, requested: FailoverRequest) {
        let checked = request::check(&self.log.states[self.nodes[node].applied], &requested.master);
        let Some(memory) = self.nodes[node].memory.as_mut() else {
            return;
        };
        if checked.is_err() {
            return self.coverage.note("SENTINEL FAILOVER refused");
        }
        self.number += 1;
        let (number, since) = (self.number, self.now);
        let asking = PendingFailover {
            requested: requested.clone(),
            since,
        };
        memory.pending_failovers.insert(number, asking);
        let input = GroupsInput::Ask { number, requested };
        self.inbox.push_back((node, Inbound::Groups(input)));
    }

    fn fail_over_to(&mut self, node: usize, server: usize) {
        let requested = FailoverRequest {
            master: self.master.clone(),
            target: Some(self.servers.address_of(server)),
            accept_loss: false,
        };
        self.ask_failover(node, requested);
    }

    /// Builds a random request. Some name the replica, and some of those also accept data loss.
    fn draw_failover_request(&mut self, may_name: bool) -> FailoverRequest {
        // A scenario's request is not randomised.
        let named = may_name && self.transcript.is_none() && self.rng.chance(2_500);
        let server = self.rng.index(self.servers.list.len());
        FailoverRequest {
            master: self.master.clone(),
            target: named.then(|| self.servers.list[server].address.clone()),
            accept_loss: named && self.rng.chance(3_000) && !self.is_sync(),
        }
    }

    /// Handles the core's choice of candidate. The requesting client may have timed out.
    pub(crate) fn failover_answered(
        &mut self,
        node: usize,
        number: u64,
        answer: Result<FailoverPreview, NoChoice>,
    ) {
        let memory = self.nodes[node].memory.as_mut();
        let Some(asking) = memory.and_then(|m| m.pending_failovers.remove(&number)) else {
            return;
        };
        match answer {
            Ok(preview) if self.now - asking.since <= CHOICE_WITHIN_MS => {
                let mut requested = asking.requested;
                let kept = preview
                    .target
                    .as_ref()
                    .filter(|_| requested.accept_loss && requested.target.is_none());
                if let Some(kept) = kept.and_then(|kept| self.servers.number_of(kept)) {
                    self.check_kept_copy(node, kept);
                }
                if requested.accept_loss {
                    requested.target = requested.target.or(preview.target);
                }
                self.open_manually(node, &requested, preview.failover_leader);
            }
            Ok(_) | Err(_) => self.coverage.note("SENTINEL FAILOVER refused"),
        }
    }

    fn open_manually(&mut self, node: usize, requested: &FailoverRequest, failover_leader: NodeId) {
        let state = std::sync::Arc::clone(&self.log.states[self.nodes[node].applied]);
        let wall = self.nodes[node].wall(self.now);
        match request::open(&state, requested, failover_leader, wall) {
            Ok(command) => {
                self.coverage.note("SENTINEL FAILOVER taken");
                self.propose(node, None, command);
            }
            Err(_) => self.coverage.note("SENTINEL FAILOVER refused"),
        }
    }

    /// Ends all faults.
    pub(crate) fn heal(&mut self) {
        self.trace_line(|| "== healed".to_owned());
        let now = self.now;
        self.healed_at = Some(now);
        if !self.is_sync() {
            self.at(now + OPERATOR_DELAY_MS, Event::Operator);
        }
        self.net.heal();
        for server in 0..self.servers.list.len() {
            if std::mem::take(&mut self.servers.cut[server]) != 0 {
                self.cut_changed_at[server] = now;
            }
        }
        for node in 0..self.nodes.len() {
            self.nodes[node].frozen_until = 0;
            self.nodes[node].starved = 0..0;
            self.nodes[node].stalls_until = 0;
            self.nodes[node].restart_at = 0;
            self.restart_node(node);
        }
        for server in 0..self.servers.list.len() {
            self.servers.list[server].fails_loads_until = 0;
            if let Some(ours) = self.servers.list[server].replaced.take() {
                self.servers.kill(server, false);
                self.server_gone(server, 0);
                let gone = std::mem::replace(&mut self.servers.list[server], *ours);
                // It may have copied the group's data, and been its master.
                self.servers.list[server].data_at_exits.extend(gone.data_at_exits);
            }
            if let Some(process) = self.servers.process_mut(server) {
                // The invariants need to know when the fault ended.
                process.hung_until = process.hung_until.min(now);
                process.failed_commands = 0;
                let was_full = std::mem::take(&mut process.disk_full);
                process.busy_until = if was_full {
                    now
                } else {
                    process.busy_until.min(now)
                };
            } else {
                let late = self.rng.range(0, LAST_START_MS);
                let late = if late < 1_000 { 0 } else { late };
                self.at(self.now + late, Event::Start(server));
            }
        }
    }
}
