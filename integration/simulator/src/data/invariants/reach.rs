//! Tracks which sentinel can reach which server, and since when, for use by the invariants.

use super::super::redis::Process;
use super::super::world::World;
use sentinel_core::decide::groups::GroupObservations;
use sentinel_core::model::instance::InstanceFacts;

/// A sentinel is expected to know the state of a server that has been reachable for longer than this.
const KNOWN_MS: u64 = 1_000;

impl World {
    fn observations(&self, node: usize) -> Option<&GroupObservations> {
        let groups = self.nodes[node].memory.as_ref()?.groups.groups();
        groups.get(&self.master).map(Box::as_ref)
    }

    pub(super) fn facts(&self, node: usize, server: usize) -> Option<&InstanceFacts> {
        let address = &self.servers.list[server].address;
        self.observations(node)?.instances.get(address)
    }

    pub(super) fn should_know_state(&self, node: usize, server: usize) -> bool {
        let since = self.invariants.reachable_since.get(&(node, server));
        since.is_some_and(|since| self.now - since > KNOWN_MS) && !self.has_late_replies(node, server)
    }

    /// Whether the server's replies may be overdue, or were until recently.
    fn has_late_replies(&self, node: usize, server: usize) -> bool {
        let now = self.nodes[node].mono(self.now);
        let is_late = |facts: &InstanceFacts| {
            facts.silent_since.is_some() || now.ms_since(facts.class_since) < KNOWN_MS
        };
        self.facts(node, server).is_some_and(is_late)
    }

    fn can_be_asked(&self, node: usize, server: usize) -> bool {
        let now = self.now;
        let process = self
            .answering(node, server)
            .filter(|_| self.nodes[node].runs(now));
        process.is_some_and(|p| !p.is_busy(now) && !p.is_loading(now))
    }

    fn majority_reaches(&self, server: usize) -> bool {
        let reached = (0..self.nodes.len())
            .filter(|n| self.nodes[*n].runs(self.now) && self.net.reaches(*n, server))
            .count();
        reached * 2 > self.nodes.len()
    }

    pub(super) fn available_process(&self, server: usize) -> Option<&Process> {
        let (now, of) = (self.now, &self.servers.list[server]);
        let able = |p: &&Process| !p.is_hung(now) && !p.is_busy(now) && !p.is_loading(now);
        of.process
            .as_ref()
            .filter(able)
            .filter(|_| self.majority_reaches(server) && !of.is_foreign())
    }

    pub(crate) fn has_master(&self) -> bool {
        self.available_process(self.committed_master())
            .is_some_and(Process::is_master)
    }

    pub(super) fn sample_reachability(&mut self) {
        for node in 0..self.nodes.len() {
            for server in 0..self.servers.list.len() {
                if self.can_be_asked(node, server) {
                    self.invariants
                        .reachable_since
                        .entry((node, server))
                        .or_insert(self.now);
                } else {
                    self.invariants.reachable_since.remove(&(node, server));
                }
            }
        }
    }
}
