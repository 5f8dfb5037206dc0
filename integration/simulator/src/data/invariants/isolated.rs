//! Invariant: a master that is cut off with one sentinel stops taking writes, and the committed master is paused only if most
//! sentinels have been silent, or it has just restarted or has not been accepted since.
//!
//! Source: docs/FAILOVER.md.

use sentinel_core::commit::Fence;

use super::Kind;
use crate::data::redis::hex_id;
use crate::data::world::World;

/// The master stops within this time, on a local network.
const STOPS_WITHIN_MS: u64 = 4_000;
/// A pause may outlast its cause by this long: its own length, and the time to confirm a majority.
const ENDS_WITHIN_MS: u64 = 10_000;

impl World {
    pub(super) fn check_isolated_master(&mut self) {
        let nodes = || 0..self.nodes.len();
        let is_silent = |node: usize| {
            self.nodes[node].frozen_until > self.now || nodes().any(|other| !self.net.both_ways(node, other))
        };
        if nodes().any(is_silent) {
            self.invariants.sentinels_silent_at = Some(self.now);
        }
        let cut_off = self.invariants.cut_off.take();
        let Some(master) = (0..self.servers.list.len()).find(|server| self.is_cleanly_cut_off(*server))
        else {
            return;
        };
        let (_, since) = *self
            .invariants
            .cut_off
            .insert(cut_off.unwrap_or((master, self.now)));
        if self.now > since + STOPS_WITHIN_MS && self.servers.is_writable(master) {
            self.invariants.fail(
                Kind::Isolated,
                format!("R{master} takes writes {} ms after its cut", self.now - since),
            );
        }
    }

    /// Whether a scenario has cut the first master off with exactly one running sentinel, and nothing else.
    fn is_cleanly_cut_off(&self, server: usize) -> bool {
        let nodes = || 0..self.nodes.len();
        let has_pause = self
            .log
            .last()
            .groups
            .get(&self.master)
            .is_some_and(|group| group.options.fence != Fence::No && !group.options.is_sync);
        let is_beside = |node: usize| {
            self.nodes[node].runs(self.now)
                && nodes().all(|other| other == node || !self.net.node_reaches(other, node))
                && (0..self.servers.list.len())
                    .all(|other| self.net.reaches(node, other) == (other == server))
        };
        self.schedule.winner.is_some()
            && has_pause
            && server == 0
            && self.servers.cut[server] != 0
            && nodes().any(is_beside)
    }

    pub(crate) fn check_pause_is_justified(&mut self, node: usize, server: usize) {
        let address = &self.servers.list[server].address;
        let is_master_here = self.group_at(node).is_some_and(|group| {
            let both = group
                .lineage
                .servers
                .get(address)
                .zip(self.servers.process(server));
            group.address == *address
                && both.is_some_and(|(record, process)| record.run_id == hex_id(process.run))
        });
        let was_silent = self
            .invariants
            .sentinels_silent_at
            .is_some_and(|at| self.now < at + ENDS_WITHIN_MS);
        let was_paused = self
            .servers
            .process(server)
            .is_some_and(|process| process.fenced_until > 0);
        let is_new = (self.servers.process(server))
            .is_some_and(|process| process.started > 0 && self.now < process.started + ENDS_WITHIN_MS);
        if is_master_here && !is_new && !was_silent && !was_paused {
            self.invariants.fail(
                Kind::Isolated,
                format!("n{node} pauses R{server}, although no sentinel was silent"),
            );
        }
    }
}
