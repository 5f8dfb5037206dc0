//! Models Raft as the nodes see it: elections, peer connections and commits, and the delay with which each node learns of them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use sentinel_core::clients::events::{NodeState, of_entry};
use sentinel_core::commit::{Command, State};
use sentinel_core::decide::groups::{GroupsInput, Proposer};
use sentinel_core::reconcile::is_cut_off;
use sentinel_proto::event::EventName;
use sentinel_proto::peer::Opinion;
use sentinel_proto::types::NodeId;

use super::log::{LEASE_MS, node_id};
use super::mutants::DataMutant;
use super::node::Inbound;
use super::world::{Event, World};

/// A peer connection that is silent for this long is closed.
const PEER_TIMEOUT_MS: u64 = 2_000;
/// The timeout of a proposal.
const PROPOSE_WITHIN_MS: u64 = 1_600;
/// The longest injected delay in committing or applying an entry.
const MAX_LOG_DELAY_MS: u64 = 3_000;
/// A node that is this many entries behind may receive a snapshot.
const SNAPSHOT_FROM: usize = 2;

/// A command on its way into the log.
#[derive(Debug)]
pub(crate) struct Proposal {
    node: usize,
    boot: u64,
    /// The part of the core that awaits the result. `None` if none does, as for a client's command.
    by: Option<Proposer>,
    command: Command,
    /// Its result or its timeout has been reported. It may still be committed after a timeout.
    answered: bool,
}

/// The name of the command's variant.
fn variant_name(command: &Command) -> String {
    let text = format!("{command:?}");
    text.split(' ').next().unwrap_or_default().to_owned()
}

impl World {
    pub(crate) fn propose(&mut self, node: usize, by: Option<Proposer>, command: Command) {
        self.trace_line(|| {
            let opens = matches!(command, Command::OpenFailover(_) | Command::Choose(_));
            let why = if opens { self.explain(node) } else { String::new() };
            format!("n{node} proposes {} {why}", variant_name(&command))
        });
        self.note_proposal(node, &command);
        let proposal = self.next_number();
        let boot = self.nodes[node].boot;
        let known = self.nodes[node]
            .memory
            .as_ref()
            .and_then(|m| m.raft)
            .and_then(|(leader, _)| leader);
        let leader = self.log.leader.filter(|leader| known == Some(node_id(*leader)));
        if leader.is_some_and(|leader| self.net.node_reaches(node, leader)) {
            let (delay, term) = (self.net.delay(&mut self.rng), self.log.term);
            self.at(self.now + delay, Event::AtLeader { proposal, term });
        }
        self.at(
            self.now + PROPOSE_WITHIN_MS + self.net.latency().commit(),
            Event::Answered {
                proposal,
                index: None,
            },
        );
        self.proposals.insert(
            proposal,
            Proposal {
                node,
                boot,
                by,
                command,
                answered: false,
            },
        );
    }

    pub(crate) fn log_event(&mut self, event: Event) {
        match event {
            Event::AtLeader { proposal, term } => self.at_leader(proposal, term),
            Event::Commit { proposal, term } => self.commit(proposal, term),
            Event::Applied { node, boot, entries } => self.apply(node, boot, entries),
            Event::Answered { proposal, index } => self.answer_proposal(proposal, index),
            _ => {}
        }
    }

    fn draw_log_fault(&mut self) -> bool {
        let rate = self.net.conditions().log_faults;
        self.rng.chance(rate)
    }

    fn at_leader(&mut self, proposal: u64, term: u64) {
        let leads = self
            .log
            .leader
            .is_some_and(|leader| self.reaches_majority(leader));
        if self.log.term != term || !leads {
            return self.coverage.note("log: proposal lost");
        }
        let mut takes = self.rng.range(1, 5);
        if self.draw_log_fault() {
            takes = self.rng.range(5, MAX_LOG_DELAY_MS);
        }
        let latency = self.net.latency();
        let at =
            (self.now + takes + latency.round_trip + latency.fsync * 3 / 2).max(self.log.commit_not_before);
        self.log.commit_not_before = at;
        self.at(at, Event::Commit { proposal, term });
    }

    fn commit(&mut self, proposal: u64, term: u64) {
        let leads = self
            .log
            .leader
            .is_some_and(|leader| self.reaches_majority(leader));
        if self.log.term != term {
            // The new Raft leader may or may not have the entry.
            if self.rng.chance(5_000) {
                return self.coverage.note("log: entry lost with its raft_leader");
            }
            self.coverage.note("log: entry of a former raft_leader");
        } else if !leads {
            return self.at(self.now + 50, Event::Commit { proposal, term });
        }
        let Some(pending) = self.proposals.get(&proposal) else {
            return;
        };
        let (command, answered, proposer) = (pending.command.clone(), pending.answered, pending.node);
        if answered {
            self.coverage.note("log: committed after the answer unknown");
        }
        let Some(committed) = self.mutate_command(command.clone()) else {
            return;
        };
        let done = self.log.commit(committed);
        self.mutate_state(&command);
        if done {
            self.check_conclusion(proposer, &command);
        }
        self.coverage.command(&self.log.entries[self.log.len() - 1]);
        self.trace_line(|| {
            format!(
                "log {} done {done}: {:?}",
                self.log.len(),
                self.log.entries[self.log.len() - 1].command
            )
        });
        self.committed();
        for node in 0..self.nodes.len() {
            self.catch_up(node);
        }
        if self.draw_log_fault() {
            return self.coverage.note("log: answer lost");
        }
        let index = done.then(|| self.log.index(self.log.len()));
        let soon = self.rng.range(0, 3) + self.net.latency().round_trip / 2;
        if self.reaches_leader(proposer) {
            self.at(self.now + soon, Event::Answered { proposal, index });
        }
    }

    pub(crate) fn reaches_leader(&self, node: usize) -> bool {
        self.log
            .leader
            .is_some_and(|leader| self.net.both_ways(node, leader))
    }

    /// `index` is the entry's log index, or `None` if the proposal was rejected or timed out.
    fn answer_proposal(&mut self, proposal: u64, index: Option<u64>) {
        let Some(pending) = self.proposals.get_mut(&proposal).filter(|p| !p.answered) else {
            return;
        };
        pending.answered = true;
        let (node, boot, by) = (pending.node, pending.boot, pending.by);
        if self.nodes[node].boot != boot || self.nodes[node].memory.is_none() {
            return;
        }
        if let Some(by) = by {
            let input = GroupsInput::Proposed(self.master.clone(), by, index);
            self.deliver(node, 0, Inbound::Groups(input));
        }
    }

    /// Schedules the delivery of missing entries to a node that can reach the Raft leader.
    pub(crate) fn catch_up(&mut self, node: usize) {
        let behind = self.nodes[node].applied < self.log.len() && self.now >= self.nodes[node].stalls_until;
        if !behind || self.nodes[node].memory.is_none() || !self.reaches_leader(node) {
            return;
        }
        let mut after = self.rng.range(0, 4);
        if self.draw_log_fault() {
            after = self.rng.range(4, MAX_LOG_DELAY_MS);
            self.coverage.note("log: applied late");
        }
        let (boot, entries) = (self.nodes[node].boot, self.log.len());
        after += self.net.latency().round_trip / 2;
        self.at(self.now + after, Event::Applied { node, boot, entries });
    }

    fn apply(&mut self, node: usize, boot: u64, entries: usize) {
        if self.nodes[node].boot != boot || self.nodes[node].memory.is_none() {
            return;
        }
        let frozen_until = self.nodes[node].frozen_until;
        if self.now < frozen_until {
            return self.at(frozen_until, Event::Applied { node, boot, entries });
        }
        while self.nodes[node].applied < entries {
            let sentinel = &mut self.nodes[node];
            let (index, is_change) = (sentinel.applied, sentinel.applied >= sentinel.published);
            sentinel.applied = if self.schedule.snapshots && is_change && index + SNAPSHOT_FROM <= entries {
                entries
            } else {
                index + 1
            };
            let reached = sentinel.applied;
            self.publish(node, index..reached);
            let mut commands = self.log.entries[index..reached]
                .iter()
                .map(|entry| &entry.command);
            if commands.any(|command| matches!(command, Command::SetOptions { .. })) {
                // Reconnect, to authenticate with the new password.
                self.close_links_of(node);
            }
            self.reassign(node);
            let state = Arc::clone(&self.log.states[reached]);
            self.inbox
                .push_back((node, Inbound::Groups(GroupsInput::State(state))));
        }
    }

    /// Publishes the events of a newly applied entry, or of a snapshot that replaces several.
    fn publish(&mut self, node: usize, entries: Range<usize>) {
        let replayed = entries.start < self.nodes[node].published;
        self.nodes[node].published = self.nodes[node].published.max(entries.end);
        if replayed && self.mutant != Some(DataMutant::ReplayTells) {
            return;
        }
        let me = node_id(node);
        let (before, after) = (&self.log.states[entries.start], &self.log.states[entries.end]);
        let changes = match &self.log.entries[entries.clone()] {
            [entry] => entry.changes.as_slice(),
            _ => {
                self.coverage.note("log: snapshot instead of entries");
                &[]
            }
        };
        let address = |state: &State| state.groups.get(&self.master).map(|group| group.address.clone());
        let switches = usize::from(address(before) != address(after));
        let events = of_entry(
            changes,
            NodeState { state: before, me },
            NodeState { state: after, me },
        );
        let switch_events = events
            .iter()
            .filter(|e| e.name == EventName::SwitchMaster)
            .count();
        for event in &events {
            self.event(node, event);
        }
        self.invariants
            .published(node, entries, (switches, switch_events));
        if switches > 0 {
            self.notify_clients_of_switch();
        }
    }

    /// Whether the node is running and can reach a majority.
    pub(crate) fn reaches_majority(&self, node: usize) -> bool {
        let all = self.nodes.len();
        let reached = (0..all)
            .filter(|n| self.nodes[*n].runs(self.now) && self.net.both_ways(node, *n))
            .count();
        self.nodes[node].runs(self.now) && reached * 2 > all
    }

    pub(crate) fn raft_tick(&mut self) {
        self.update_leader();
        for node in 0..self.nodes.len() {
            if !self.nodes[node].runs(self.now) {
                continue;
            }
            self.record_heartbeats(node);
            self.report_peers(node);
            self.report_raft(node);
            self.confirm_reads(node);
            self.catch_up(node);
        }
    }

    fn update_leader(&mut self) {
        let now = self.now;
        if let Some(leader) = self.log.leader {
            if self.reaches_majority(leader) {
                self.log.lease_until = now + LEASE_MS;
            } else if now > self.log.lease_until {
                self.log.leader = None;
                self.log.election_at = now + self.rng.range(50, 400) + 2 * self.net.latency().commit();
            }
            return;
        }
        if now < self.log.election_at {
            return;
        }
        let candidates: Vec<usize> = (0..self.nodes.len())
            .filter(|n| self.reaches_majority(*n))
            .collect();
        if candidates.is_empty() {
            return;
        }
        let leader = self.rng.pick(&candidates);
        self.elect(leader);
    }

    pub(crate) fn elect(&mut self, leader: usize) {
        self.log.leader = Some(leader);
        self.log.term += 1;
        self.log.lease_until = self.now + LEASE_MS;
        self.trace_line(|| format!("n{leader} is raft_leader"));
    }

    fn record_heartbeats(&mut self, node: usize) {
        for other in 0..self.nodes.len() {
            if self.nodes[other].runs(self.now) && self.net.both_ways(node, other) {
                self.nodes[node].heard_at[other] = self.now;
            }
        }
    }

    fn report_peers(&mut self, node: usize) {
        let now = self.now;
        let connected = (0..self.nodes.len()).filter(|other| {
            let heard = self.nodes[node].heard_at[*other];
            *other != node
                && self.nodes[*other].memory.is_some()
                && heard > 0
                && now - heard <= PEER_TIMEOUT_MS
        });
        let connected: BTreeSet<usize> = connected.collect();
        self.report_cut_off(node, &connected);
        let Some(memory) = self.nodes[node].memory.as_mut() else {
            return;
        };
        if memory.peers == connected && memory.peers_reported {
            return;
        }
        memory.peers_reported = true;
        memory.peers.clone_from(&connected);
        let ids: BTreeSet<NodeId> = connected.into_iter().map(node_id).collect();
        self.deliver(node, 0, Inbound::Groups(GroupsInput::Peers(ids)));
        let latency = self.net.latency();
        if latency.is_slow() {
            let measured = sentinel_core::observe::infrastructure::Infrastructure {
                round_trip_ms: latency.round_trip,
                fsync_ms: latency.fsync,
                stalled: BTreeSet::new(),
            };
            self.deliver(node, 0, Inbound::Groups(GroupsInput::Infrastructure(measured)));
        }
    }

    /// A peer has fallen silent if this process was connected to it, and has seen no close or refusal since.
    fn report_cut_off(&mut self, node: usize, connected: &BTreeSet<usize>) {
        let has_ended = |other: usize| self.nodes[other].memory.is_none() && self.net.both_ways(node, other);
        let ended: BTreeSet<usize> = (0..self.nodes.len())
            .filter(|other| has_ended(*other) && !self.has_mutation(DataMutant::StoppedIsSilent))
            .collect();
        let voters = (0..self.nodes.len()).map(node_id).collect();
        let Some(memory) = self.nodes[node].memory.as_mut() else {
            return;
        };
        let was_cut_off = is_cut_off(&voters, &memory.silent);
        let lost = memory.peers.difference(connected).map(|other| node_id(*other));
        memory.silent.extend(lost);
        for other in connected.union(&ended) {
            memory.silent.remove(&node_id(*other));
        }
        if is_cut_off(&voters, &memory.silent) != was_cut_off {
            self.deliver(node, 0, Inbound::Groups(GroupsInput::CutOff(!was_cut_off)));
        }
    }

    fn report_raft(&mut self, node: usize) {
        let fresh = |leader: usize| {
            let heard = self.nodes[node].heard_at[leader];
            heard > 0 && self.now - heard <= LEASE_MS
        };
        let status = match self.log.leader {
            Some(leader) if leader == node => (Some(node_id(node)), self.now < self.log.lease_until),
            Some(leader) if fresh(leader) => (Some(node_id(leader)), true),
            _ => (None, false),
        };
        let Some(memory) = self.nodes[node].memory.as_mut() else {
            return;
        };
        if memory.raft == Some(status) {
            return;
        }
        memory.raft = Some(status);
        let (raft_leader, has_majority) = status;
        self.deliver(
            node,
            0,
            Inbound::Groups(GroupsInput::Raft {
                raft_leader,
                has_majority,
            }),
        );
    }

    pub(crate) fn broadcast(&mut self, from: usize, opinions: &[Opinion]) {
        for to in 0..self.nodes.len() {
            if to == from || !self.net.node_reaches(from, to) || self.nodes[to].memory.is_none() {
                continue;
            }
            let (boot, delay) = (self.nodes[to].boot, self.net.delay(&mut self.rng));
            let opinions = opinions.to_vec();
            self.at(
                self.now + delay,
                Event::Opinions {
                    from,
                    to,
                    boot,
                    opinions,
                },
            );
        }
    }
}
