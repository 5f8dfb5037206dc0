//! Models a node's two connections to each server: one for probes, and one that carries operations sequentially.
//! Requests can arrive late, and replies late, twice or never. A request may be executed after its sender has given up.

use sentinel_core::commit::disabled::disabled_reason;
use sentinel_core::decide::groups::GroupsInput;
use sentinel_core::observe::monitor::{HandshakeStep, LinkFailure, MonitorInput, RoleAnswer, ScriptKill};
use sentinel_core::operation::{Guard, Operation, OperationResult};

use super::instances::{SECOND_ADDRESS, server_of};
use super::log::LEASE_MS;
use super::mutants::DataMutant;
use super::node::{ActiveRequest, Inbound, Request, unanswered};
use super::operations::{Attempt, AttemptOutcome};
use super::replies::CommandClass;
use super::world::{Event, World};

const LEASE_TIMEOUT_MS: u64 = 500;
const CONNECT_TIMEOUT_MS: u64 = 500;

/// A request on its way to a server.
#[derive(Debug, Clone)]
pub(crate) struct Sent {
    pub(crate) number: u64,
    pub(crate) at: u64,
    what: Operation,
    guard: Guard,
    pub(crate) is_retry: bool,
}

impl World {
    pub(crate) fn link_event(&mut self, event: Event) {
        let (Event::Connected { node, boot, .. }
        | Event::Probe { node, boot, .. }
        | Event::Info { node, boot, .. }
        | Event::Lease { node, boot, .. }
        | Event::Arrives { node, boot, .. }
        | Event::Answer { node, boot, .. }
        | Event::Timeout { node, boot, .. }) = event
        else {
            return;
        };
        // A request in flight arrives even if its sender died. Other events die with the process, or wait while it is frozen.
        let is_same_process = self.nodes[node].boot == boot && self.nodes[node].memory.is_some();
        if let Event::Arrives {
            instance, sending, ..
        } = event
        {
            return self.arrives(node, boot, instance, sending);
        }
        if !is_same_process {
            return;
        }
        let frozen_until = self.nodes[node].frozen_until;
        if self.now < frozen_until {
            return self.at(frozen_until, event);
        }
        match event {
            Event::Connected {
                instance,
                generation,
                failure,
                ..
            } => self.connected(node, instance, generation, failure),
            Event::Probe {
                instance,
                generation,
                with_role,
                ..
            } => self.probed(node, instance, generation, with_role),
            Event::Info {
                instance,
                request,
                reply,
                ..
            } => drop(self.deliver_info(node, instance, request, reply)),
            Event::Lease { instance, number, .. } => self.send_if_permitted(node, instance, number),
            Event::Answer {
                instance,
                number,
                answer,
                ..
            } => self.answered(node, instance, number, *answer),
            Event::Timeout { instance, number, .. } => self.timed_out(node, instance, number),
            _ => {}
        }
    }

    pub(crate) fn connect(&mut self, node: usize, instance: usize, generation: u64, timeout_ms: u64) {
        let boot = self.nodes[node].boot;
        if let Some(monitor) = self.monitor_mut(node, instance) {
            monitor.connecting = Some(generation);
        }
        let hung_until = self.servers.process(server_of(instance)).map(|p| p.hung_until);
        let reached = self.net.reaches(node, server_of(instance));
        let is_starved = self.nodes[node].starved.contains(&self.now);
        let limit = self.now + timeout_ms;
        let soon = self.now + self.rng.range(1, 3) + self.net.latency().round_trip;
        let (at, failure) = match hung_until {
            _ if is_starved && self.has_mutation(DataMutant::EmfileIsSilence) => {
                (soon, Some(LinkFailure::Unreachable))
            }
            _ if is_starved => (soon, Some(LinkFailure::OurFault)),
            _ if !reached => (limit, Some(LinkFailure::ConnectTimeout)),
            None if self.schedule.has_containers => (limit, Some(LinkFailure::ConnectTimeout)),
            None => (soon, Some(LinkFailure::Refused)),
            Some(until) if until > limit => (limit, Some(LinkFailure::HandshakeTimeout)),
            Some(until) => (
                soon.max(until) + self.net.latency().connecting(),
                self.handshake_failure(node),
            ),
        };
        self.at(
            at,
            Event::Connected {
                node,
                boot,
                instance,
                generation,
                failure,
            },
        );
    }

    fn connected(&mut self, node: usize, instance: usize, generation: u64, failure: Option<LinkFailure>) {
        let run = self.answering(node, server_of(instance)).map(|p| p.run);
        let Some(monitor) = self.monitor_mut(node, instance) else {
            return;
        };
        if monitor.connecting.take_if(|of| *of == generation).is_none() {
            return;
        }
        let failure = failure.or_else(|| run.is_none().then_some(LinkFailure::Closed));
        let input = match failure {
            Some(failure) => MonitorInput::LinkFailed { generation, failure },
            None => {
                monitor.link = run.map(|run| (generation, run));
                MonitorInput::LinkUp { generation }
            }
        };
        self.inbox.push_back((node, Inbound::Monitor(instance, input)));
    }

    /// Closes all nodes' probe links to a server.
    pub(crate) fn close_links(&mut self, server: usize, failure: LinkFailure) {
        for node in 0..self.nodes.len() {
            if self.net.reply_arrives(node, server) {
                self.close_link(node, server, failure);
                self.close_link(node, server + SECOND_ADDRESS, failure);
            }
        }
    }

    /// Closes all probe links of a node.
    pub(crate) fn close_links_of(&mut self, node: usize) {
        for server in 0..self.servers.list.len() {
            self.close_link(node, server, LinkFailure::Reset);
            self.close_link(node, server + SECOND_ADDRESS, LinkFailure::Reset);
        }
    }

    fn close_link(&mut self, node: usize, instance: usize, failure: LinkFailure) {
        let monitor = self.monitor_mut(node, instance);
        let Some((generation, _)) = monitor.and_then(|w| w.link.take()) else {
            return;
        };
        let (failure, after) = (self.mutate_failure(failure), self.rng.range(0, 3));
        let input = MonitorInput::LinkFailed { generation, failure };
        self.deliver(node, after, Inbound::Monitor(instance, input));
    }

    /// No model server has a password, so AUTH returns an error if the group has `auth-pass`.
    fn handshake_failure(&self, node: usize) -> Option<LinkFailure> {
        self.group_at(node)?.options.auth_pass.as_ref()?;

        HandshakeStep::Auth.failure(
            Some("ERR"),
            "ERR AUTH <password> called without any password configured",
        )
    }

    pub(crate) fn probe(&mut self, node: usize, instance: usize, generation: u64, with_role: bool) {
        if let Some(monitor) = self.monitor_mut(node, instance) {
            monitor.connecting = None;
        }
        if !self.net.request_arrives(node, server_of(instance)) {
            return;
        }
        let (boot, delay) = (self.nodes[node].boot, self.net.delay(&mut self.rng));
        let hung = self
            .servers
            .process(server_of(instance))
            .map_or(0, |p| p.hung_until);
        let at = (self.now + delay).max(hung) + self.net.latency().round_trip / 2;
        self.at(
            at,
            Event::Probe {
                node,
                boot,
                instance,
                generation,
                with_role,
            },
        );
    }

    fn probed(&mut self, node: usize, instance: usize, generation: u64, with_role: bool) {
        let run = self.servers.process(server_of(instance)).map(|p| p.run);
        let link = self.monitor_mut(node, instance).and_then(|w| w.link);
        if link.is_none_or(|(of, to)| of != generation || Some(to) != run)
            || !self.net.reply_arrives(node, server_of(instance))
        {
            return;
        }
        if let Some(until) = self
            .servers
            .process(server_of(instance))
            .map(|p| p.hung_until)
            .filter(|u| *u > self.now)
        {
            let boot = self.nodes[node].boot;
            return self.at(
                until,
                Event::Probe {
                    node,
                    boot,
                    instance,
                    generation,
                    with_role,
                },
            );
        }
        let ping = match self.servers.error_for(server_of(instance), CommandClass::Ping) {
            Some(error) => Err(error.to_owned()),
            None => Ok("PONG".into()),
        };
        let role = match (
            with_role,
            self.servers.error_for(server_of(instance), CommandClass::Role),
        ) {
            (false, _) => RoleAnswer::NotAsked,
            (true, Some(error)) if error.starts_with("NOPERM") => RoleAnswer::Refused,
            (true, Some(_)) => RoleAnswer::Unusable,
            (true, None) => self
                .servers
                .role(server_of(instance))
                .map_or(RoleAnswer::Unusable, RoleAnswer::Role),
        };
        let input = MonitorInput::Probed {
            generation,
            ping,
            role,
        };
        self.inbox.push_back((node, Inbound::Monitor(instance, input)));
    }

    pub(crate) fn kill_script(&mut self, node: usize, instance: usize) {
        let allowed =
            self.can_confirm_majority(node) && disabled_reason(self.log.last(), &self.master).is_none();
        if allowed {
            let guard = self.no_plan_guard();
            let sending = Box::new(Sent {
                number: 0,
                at: self.now,
                what: Operation::KillScript,
                guard,
                is_retry: false,
            });
            let boot = self.nodes[node].boot;
            if self.net.request_arrives(node, server_of(instance)) {
                self.at(
                    self.now + 1,
                    Event::Arrives {
                        node,
                        boot,
                        instance,
                        sending,
                    },
                );
            }
        }
        let outcome = if allowed {
            ScriptKill::Killed
        } else {
            ScriptKill::NoAnswer
        };
        self.deliver(
            node,
            2,
            Inbound::Monitor(instance, MonitorInput::ScriptKill(outcome)),
        );
    }

    /// Sends a sentinel's own pause on its probe link. A hung server reads it when it wakes, and a cut delays it beyond any use.
    pub(crate) fn pause_on_probe_link(&mut self, node: usize, instance: usize, ms: u64) {
        let (server, now) = (server_of(instance), self.now);
        if !self.net.request_arrives(node, server) || self.has_mutation(DataMutant::NeverPauses) {
            return;
        }
        self.check_pause_is_justified(node, server);
        if let Some(process) = self.servers.process_mut(server) {
            process.fenced_until = process.fenced_until.max(now.max(process.hung_until) + ms);
        }
    }

    fn no_plan_guard(&self) -> Guard {
        Guard {
            master: self.master.clone(),
            incarnation: 0,
            config_epoch: 0,
            plan: None,
            parked: None,
            not_after: None,
            ledger: None,
            record: None,
        }
    }

    pub(crate) fn command(&mut self, node: usize, instance: usize, request: Request) {
        let Some(monitor) = self.monitor_mut(node, instance) else {
            return;
        };
        monitor.commands.waiting.push_back(request);
        self.next_command(node, instance);
    }

    fn next_command(&mut self, node: usize, instance: usize) {
        let number = self.next_number();
        let boot = self.nodes[node].boot;
        let runs = self.servers.process(server_of(instance)).is_some();
        let Some(monitor) = self.monitor_mut(node, instance) else {
            return;
        };
        if monitor.commands.current.is_some() {
            return;
        }
        let Some(request) = monitor.commands.waiting.pop_front() else {
            return;
        };
        let is_read = request.what.is_read();
        monitor.commands.current = Some(ActiveRequest {
            number,
            request,
            sent: false,
        });
        let timeout = Event::Timeout {
            node,
            boot,
            instance,
            number,
        };
        if !runs || self.nodes[node].starved.contains(&self.now) {
            // There is no connection.
            return self.at(self.now + 1, timeout);
        }
        if !self.net.request_arrives(node, server_of(instance)) && self.rng.chance(5_000) {
            // Across a cut, a new connection times out, whereas an existing one appears to work.
            return self.at(self.now + CONNECT_TIMEOUT_MS, timeout);
        }
        let (mut wait, steady) = (self.rng.range(0, 4), self.net.latency());
        if steady.round_trip > 0 {
            // Some connections are new, and a change waits for a majority.
            wait += if self.rng.chance(1_000) {
                steady.connecting()
            } else {
                0
            };
            wait += if is_read {
                0
            } else {
                self.rng.range(steady.round_trip, 3 * steady.round_trip)
            };
        }
        self.at(
            self.now + wait,
            Event::Lease {
                node,
                boot,
                instance,
                number,
            },
        );
    }

    /// Whether the node can confirm a majority, and so catch up with the committed log.
    pub(crate) fn can_confirm_majority(&self, node: usize) -> bool {
        if self.has_mutation(DataMutant::NoLease) || self.has_mutation(DataMutant::NoMajority) {
            return true;
        }
        let Some(leader) = self.log.leader else {
            return false;
        };
        let fresh = self.now < self.log.lease_until
            || self.log.lease_until + LEASE_MS > self.now && self.reaches_majority(leader);
        fresh && self.nodes[leader].runs(self.now) && self.net.both_ways(node, leader)
    }

    fn send_if_permitted(&mut self, node: usize, instance: usize, number: u64) {
        let boot = self.nodes[node].boot;
        let has_majority = self.can_confirm_majority(node);
        let skips_lease = self.has_mutation(DataMutant::NoLease);
        let ignores_expiry = self.has_mutation(DataMutant::PauseTrusted);
        let clock = self.nodes[node].mono(self.now);
        let committed = std::sync::Arc::clone(self.log.last());
        let applied = &self.log.states[self.nodes[node].applied];
        let checked_state =
            if self.has_mutation(DataMutant::StaleLease) || self.has_mutation(DataMutant::NoMajority) {
                std::sync::Arc::clone(applied)
            } else {
                std::sync::Arc::clone(&committed)
            };
        let Some(current) = self
            .monitor_mut(node, instance)
            .and_then(|w| w.commands.current.as_ref())
        else {
            return;
        };
        let Request { what, guard, .. } = &current.request;
        if current.number != number {
            return;
        }
        let is_exempt = what.is_read() || skips_lease;
        let in_time = ignores_expiry || guard.not_after.is_none_or(|until| clock <= until);
        let denied = match () {
            () if is_exempt => None,
            () if !has_majority => Some("no majority"),
            () if !in_time => Some("the command expired"),
            () if !guard.permits(&checked_state) => Some("the failover is no longer current"),
            () => None,
        };
        if let Some(why) = denied {
            let result = OperationResult::Denied(why.to_owned());
            let wait = if has_majority { 0 } else { LEASE_TIMEOUT_MS };
            self.coverage.note("operation denied");
            let answer = Box::new(result);
            return self.at(
                self.now + wait,
                Event::Answer {
                    node,
                    boot,
                    instance,
                    number,
                    answer,
                },
            );
        }
        let (what, guard) = (what.clone(), guard.clone());
        self.invariants.sent(
            node,
            &what,
            &guard,
            &committed,
            &self.servers.address_of(instance),
        );
        self.send(node, instance, number);
        self.at(
            self.now + sentinel_core::deadlines::answer_ms(self.schedule.down_after),
            Event::Timeout {
                node,
                boot,
                instance,
                number,
            },
        );
    }

    fn send(&mut self, node: usize, instance: usize, number: u64) {
        let boot = self.nodes[node].boot;
        let (is_reachable, delay, now) = (
            self.net.request_arrives(node, server_of(instance)),
            self.net.delay(&mut self.rng),
            self.now,
        );
        let Some(current) = self
            .monitor_mut(node, instance)
            .and_then(|w| w.commands.current.as_mut())
        else {
            return;
        };
        current.sent = true;
        if is_reachable {
            let sending = Box::new(Sent {
                number,
                at: now,
                what: current.request.what.clone(),
                guard: Guard::clone(&current.request.guard),
                is_retry: false,
            });
            self.at(
                now + delay,
                Event::Arrives {
                    node,
                    boot,
                    instance,
                    sending,
                },
            );
        }
    }

    fn arrives(&mut self, node: usize, boot: u64, instance: usize, sending: Box<Sent>) {
        let now = self.now;
        let Some(process) = self.servers.process(server_of(instance)) else {
            return;
        };
        // Drop a request that was sent to an earlier process, or on a connection that has since been closed.
        let cut = self.node_cut_at[server_of(instance)][node].max(self.clients_cut_at[server_of(instance)]);
        if process.started > sending.at || cut > sending.at {
            return self.coverage.note("operation lost with its connection");
        }
        if process.is_hung(now) {
            let until = process.hung_until;
            return self.at(
                until,
                Event::Arrives {
                    node,
                    boot,
                    instance,
                    sending,
                },
            );
        }
        match self.execute(node, server_of(instance), &sending) {
            Some(result) => self.reply(node, boot, instance, sending.number, result),
            None => {
                let sending = Box::new(Sent {
                    is_retry: true,
                    ..*sending
                });
                self.at(
                    now + 2,
                    Event::Arrives {
                        node,
                        boot,
                        instance,
                        sending,
                    },
                );
            }
        }
    }

    /// Sends the server's reply. Some replies are delivered twice.
    fn reply(&mut self, node: usize, boot: u64, instance: usize, number: u64, answer: OperationResult) {
        if !self.net.reply_arrives(node, server_of(instance)) {
            return;
        }
        let at = self.now + self.net.delay(&mut self.rng);
        if self.rng.chance(self.net.conditions().duplicates) {
            let answer = Box::new(answer.clone());
            self.at(
                at + 20,
                Event::Answer {
                    node,
                    boot,
                    instance,
                    number,
                    answer,
                },
            );
        }
        self.at(
            at,
            Event::Answer {
                node,
                boot,
                instance,
                number,
                answer: Box::new(answer),
            },
        );
    }

    /// Executes an operation that has reached its server. Returns `None` if it must be resent.
    fn execute(&mut self, node: usize, server: usize, sent: &Sent) -> Option<OperationResult> {
        let Sent { what, guard, .. } = sent;
        let number = self.next_number();
        let sending = Attempt {
            number,
            is_retry: sent.is_retry,
        };
        if let Operation::CutConnections { of } = what {
            let former = (0..self.nodes.len()).find(|n| {
                let member = self.log.last().members.get(&super::log::node_id(*n));
                member.is_some_and(|m| m.myid == *of)
            });
            if let Some(former) = former {
                self.node_cut_at[server][former] = self.now;
            }
        }
        self.before_command((node, server), what, guard, number);
        let was_replica = self.servers.process(server).is_some_and(|p| !p.is_master());
        let attempt = self.operate(server, what, guard, sending);
        self.servers.note_sent_at(server, number, sent.at);
        self.after_command((server, was_replica), what, sent, &attempt);
        self.trace_line(|| format!("n{node} -> R{server}: {what:?} {attempt:?}"));
        self.record_command(node, server, what);
        match attempt {
            AttemptOutcome::Retry => {
                // Blocked writes may run between the two attempts.
                self.run_blocked_writes(server);
                None
            }
            AttemptOutcome::Answer { result, clients_cut } => {
                if clients_cut {
                    self.clients_cut_at[server] = self.now;
                    self.close_links(server, LinkFailure::Closed);
                    self.cut_clients(server);
                }
                self.check_full_syncs();
                Some(result)
            }
        }
    }

    pub(crate) fn answered(&mut self, node: usize, instance: usize, number: u64, answer: OperationResult) {
        let Some(monitor) = self.monitor_mut(node, instance) else {
            return;
        };
        let expected = monitor
            .commands
            .current
            .as_ref()
            .is_some_and(|c| c.number == number);
        if !expected {
            // The request has already timed out or been answered.
            return self.unawaited_answer(node, answer);
        }
        let Some(current) = monitor.commands.current.take() else {
            return;
        };
        self.report_result(node, instance, current.request, answer);
        self.next_command(node, instance);
    }

    fn report_result(
        &mut self,
        node: usize,
        instance: usize,
        Request {
            operation,
            what,
            guard,
        }: Request,
        result: OperationResult,
    ) {
        for input in MonitorInput::from_reply(&what, &result) {
            self.inbox.push_back((node, Inbound::Monitor(instance, input)));
        }
        let result = self.mutate_result(&what, result);
        self.coverage.result(&result);
        let twice = self.rng.chance(self.net.conditions().duplicates);
        let address = self.servers.address_of(instance);
        let input = |result| {
            Inbound::Groups(GroupsInput::Operated {
                operation,
                instance: address.clone(),
                guard: Guard::clone(&guard),
                result,
            })
        };
        if twice {
            self.deliver(node, 5, input(result.clone()));
        }
        self.inbox.push_back((node, input(result)));
    }

    fn timed_out(&mut self, node: usize, instance: usize, number: u64) {
        let Some(monitor) = self.monitor_mut(node, instance) else {
            return;
        };
        if monitor
            .commands
            .current
            .as_ref()
            .is_none_or(|c| c.number != number)
        {
            return;
        }
        let Some(current) = monitor.commands.current.take() else {
            return;
        };
        self.report_result(node, instance, current.request, unanswered(current.sent));
        self.next_command(node, instance);
    }
}
