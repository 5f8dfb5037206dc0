//! Models Raft as the nodes see it: elections, peer connections and commits, and the delay with which each node learns of them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use sentinel_core::clients::events::{Seen, of_entry};
use sentinel_core::commit::{Command, State};
use sentinel_core::decide::groups::{GroupsInput, Proposer};
use sentinel_proto::event::EventName;
use sentinel_proto::peer::Opinion;
use sentinel_proto::types::NodeId;

use super::log::{LEASE_MS, node_id};
use super::mutants::DataMutant;
use super::node::Inbound;
use super::world::{Event, World};

/// A peer connection that is silent for this long is closed.
const BREAKS_MS: u64 = 2_000;
/// The timeout of a proposal.
const PROPOSE_WITHIN_MS: u64 = 1_600;
/// The longest injected delay in committing or applying an entry.
const TROUBLE_MS: u64 = 3_000;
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
    answered: bool,
}

/// The name of the command's variant.
fn first_word(command: &Command) -> String {
    let text = format!("{command:?}");
    text.split(' ').next().unwrap_or_default().to_owned()
}

impl World {
    pub(crate) fn propose(&mut self, node: usize, by: Option<Proposer>, command: Command) {
        self.say(|| {
            let opens = matches!(command, Command::OpenFailover { .. } | Command::Choose { .. });
            let why = if opens { self.explain(node) } else { String::new() };
            format!("n{node} proposes {} {why}", first_word(&command))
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
            self.now + PROPOSE_WITHIN_MS + self.net.steady().commit(),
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

    fn trouble(&mut self) -> bool {
        let often = self.net.travel().log_trouble;
        self.rng.chance(often)
    }

    fn at_leader(&mut self, proposal: u64, term: u64) {
        let leads = self.log.leader.is_some_and(|leader| self.has_contact(leader));
        if self.log.term != term || !leads {
            return self.coverage.note("log: proposal lost");
        }
        let mut takes = self.rng.range(1, 5);
        if self.trouble() {
            takes = self.rng.range(5, TROUBLE_MS);
        }
        let steady = self.net.steady();
        let at =
            (self.now + takes + steady.round_trip + steady.fsync * 3 / 2).max(self.log.commit_not_before);
        self.log.commit_not_before = at;
        self.at(at, Event::Commit { proposal, term });
    }

    fn commit(&mut self, proposal: u64, term: u64) {
        let leads = self.log.leader.is_some_and(|leader| self.has_contact(leader));
        if self.log.term != term {
            // The new Raft leader may or may not have the entry.
            if self.rng.chance(5_000) {
                return self.coverage.note("log: entry lost with its raft_leader");
            }
            self.coverage.note("log: entry of a former raft_leader");
        } else if !leads {
            return self.at(self.now + 50, Event::Commit { proposal, term });
        }
        let Some(of) = self.proposals.get(&proposal) else {
            return;
        };
        let (command, answered, proposer) = (of.command.clone(), of.answered, of.node);
        if answered {
            self.coverage.note("log: committed after the answer unknown");
        }
        let Some(committed) = self.as_committed(command.clone()) else {
            return;
        };
        let done = self.log.commit(committed);
        self.as_applied(&command);
        if done {
            self.judge_conclusion(proposer, &command);
        }
        self.coverage.command(&self.log.entries[self.log.len() - 1]);
        self.say(|| {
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
        if self.trouble() {
            return self.coverage.note("log: answer lost");
        }
        let index = done.then(|| self.log.index(self.log.len()));
        let soon = self.rng.range(0, 3) + self.net.steady().round_trip / 2;
        if self.leads_or_hears(proposer) {
            self.at(self.now + soon, Event::Answered { proposal, index });
        }
    }

    pub(crate) fn leads_or_hears(&self, node: usize) -> bool {
        self.log
            .leader
            .is_some_and(|leader| self.net.both_ways(node, leader))
    }

    fn answer_proposal(&mut self, proposal: u64, index: Option<u64>) {
        let Some(of) = self.proposals.get_mut(&proposal).filter(|p| !p.answered) else {
            return;
        };
        of.answered = true;
        let (node, boot, by) = (of.node, of.boot, of.by);
        if self.nodes[node].boot != boot || self.nodes[node].memory.is_none() {
            return;
        }
        if let Some(by) = by {
            let input = GroupsInput::Proposed(self.master.clone(), by, index);
            self.tell(node, 0, Inbound::Groups(input));
        }
    }

    /// Schedules the delivery of missing entries to a node that can reach the Raft leader.
    pub(crate) fn catch_up(&mut self, node: usize) {
        let behind = self.nodes[node].applied < self.log.len() && self.now >= self.nodes[node].stalls_until;
        if !behind || self.nodes[node].memory.is_none() || !self.leads_or_hears(node) {
            return;
        }
        let mut after = self.rng.range(0, 4);
        if self.trouble() {
            after = self.rng.range(4, TROUBLE_MS);
            self.coverage.note("log: applied late");
        }
        let (boot, entries) = (self.nodes[node].boot, self.log.len());
        after += self.net.steady().round_trip / 2;
        self.at(self.now + after, Event::Applied { node, boot, entries });
    }

    fn apply(&mut self, node: usize, boot: u64, entries: usize) {
        if self.nodes[node].boot != boot || self.nodes[node].memory.is_none() {
            return;
        }
        let stands_until = self.nodes[node].stands_until;
        if self.now < stands_until {
            return self.at(stands_until, Event::Applied { node, boot, entries });
        }
        while self.nodes[node].applied < entries {
            let of = &mut self.nodes[node];
            let (index, is_change) = (of.applied, of.applied >= of.published);
            of.applied = if self.schedule.snapshots && is_change && index + SNAPSHOT_FROM <= entries {
                entries
            } else {
                index + 1
            };
            let reached = of.applied;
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
        let events = of_entry(changes, Seen { state: before, me }, Seen { state: after, me });
        let said = events
            .iter()
            .filter(|e| e.name == EventName::SwitchMaster)
            .count();
        for event in &events {
            self.event(node, event);
        }
        self.invariants.published(node, entries, (switches, said));
        if switches > 0 {
            self.clients_hear();
        }
    }

    /// Whether the node is running and can reach a majority.
    pub(crate) fn has_contact(&self, node: usize) -> bool {
        let all = self.nodes.len();
        let reached = (0..all)
            .filter(|n| self.nodes[*n].runs(self.now) && self.net.both_ways(node, *n))
            .count();
        self.nodes[node].runs(self.now) && reached * 2 > all
    }

    pub(crate) fn raft_tick(&mut self) {
        self.lead();
        for node in 0..self.nodes.len() {
            if !self.nodes[node].runs(self.now) {
                continue;
            }
            self.hear(node);
            self.tell_peers(node);
            self.tell_raft(node);
            self.confirm_reads(node);
            self.catch_up(node);
        }
    }

    fn lead(&mut self) {
        let now = self.now;
        if let Some(leader) = self.log.leader {
            if self.has_contact(leader) {
                self.log.lease_until = now + LEASE_MS;
            } else if now > self.log.lease_until {
                self.log.leader = None;
                self.log.election_at = now + self.rng.range(50, 400) + 2 * self.net.steady().commit();
            }
            return;
        }
        if now < self.log.election_at {
            return;
        }
        let candidates: Vec<usize> = (0..self.nodes.len()).filter(|n| self.has_contact(*n)).collect();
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
        self.say(|| format!("n{leader} is raft_leader"));
    }

    fn hear(&mut self, node: usize) {
        for other in 0..self.nodes.len() {
            if self.nodes[other].runs(self.now) && self.net.both_ways(node, other) {
                self.nodes[node].heard[other] = self.now;
            }
        }
    }

    fn tell_peers(&mut self, node: usize) {
        let now = self.now;
        let connected = (0..self.nodes.len()).filter(|other| {
            let heard = self.nodes[node].heard[*other];
            *other != node && self.nodes[*other].memory.is_some() && heard > 0 && now - heard <= BREAKS_MS
        });
        let connected: BTreeSet<usize> = connected.collect();
        let Some(memory) = self.nodes[node].memory.as_mut() else {
            return;
        };
        if memory.peers == connected && memory.told_peers {
            return;
        }
        memory.told_peers = true;
        memory.peers.clone_from(&connected);
        let ids: BTreeSet<NodeId> = connected.into_iter().map(node_id).collect();
        self.tell(node, 0, Inbound::Groups(GroupsInput::Peers(ids)));
        let steady = self.net.steady();
        if steady.is_slow() {
            let measured = sentinel_core::observe::infrastructure::Infrastructure {
                round_trip_ms: steady.round_trip,
                fsync_ms: steady.fsync,
                stalled: BTreeSet::new(),
            };
            self.tell(node, 0, Inbound::Groups(GroupsInput::Infrastructure(measured)));
        }
    }

    fn tell_raft(&mut self, node: usize) {
        let fresh = |leader: usize| {
            let heard = self.nodes[node].heard[leader];
            heard > 0 && self.now - heard <= LEASE_MS
        };
        let seen = match self.log.leader {
            Some(leader) if leader == node => (Some(node_id(node)), self.now < self.log.lease_until),
            Some(leader) if fresh(leader) => (Some(node_id(leader)), true),
            _ => (None, false),
        };
        let Some(memory) = self.nodes[node].memory.as_mut() else {
            return;
        };
        if memory.raft == Some(seen) {
            return;
        }
        memory.raft = Some(seen);
        let (raft_leader, has_majority) = seen;
        self.tell(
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
