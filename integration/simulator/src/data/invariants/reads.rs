//! Invariant: an address query returns the committed master or nothing. It may return another server only if that was the committed
//! master within the last lease period, or was a master when the node could last verify it.
//!
//! Source: docs/reference/CONFIGURATION.md, `stale-reads`; Raft, section 8 (reads by a lease).

use std::collections::BTreeMap;

use super::super::log::LEASE_MS;
use super::super::redis::Process;
use super::super::world::World;
use super::Kind;

/// Allows for clocks that run 10 % slow, and for the 100 ms between checks.
const SLACK_MS: u64 = 150;
/// A healthy server is asked for its role this often.
const ROLE_EVERY_MS: u64 = 1_000;
/// A probe is valid for half of down-after, up to this limit.
const VERIFIED_MS: u64 = 2_000;

/// For each server, the time until which queries may return it.
#[derive(Debug, Default)]
pub(crate) struct Reads(BTreeMap<usize, u64>);

impl World {
    /// Also runs at each entry, command and fault, because a server may be a master for less than one check interval.
    pub(crate) fn note_masters(&mut self) {
        let committed = self.committed_master();
        // Not every probe asks for the role, so a demoted server, which accepts no writes, may be returned for one more period.
        let verified = (self.schedule.down_after / 2).min(VERIFIED_MS) + ROLE_EVERY_MS;
        for server in 0..self.servers.list.len() {
            let is_master = self.servers.process(server).is_some_and(Process::is_master);
            let lasts = is_master
                .then_some(verified)
                .max((server == committed).then_some(LEASE_MS));
            if let Some(lasts) = lasts {
                let until = self.invariants.reads.0.entry(server).or_default();
                *until = (self.now + lasts + lasts / 9 + SLACK_MS).max(*until);
            }
        }
    }

    pub(super) fn check_reads(&mut self) {
        self.note_masters();
        for node in 0..self.nodes.len() {
            let is_behind = self.nodes[node].runs(self.now) && self.nodes[node].applied < self.log.len();
            let Some(named) = is_behind.then(|| self.reported_master(node)).flatten() else {
                continue;
            };
            let until = self.invariants.reads.0.get(&named).copied().unwrap_or(0);
            if self.now > until {
                let message = format!("n{node} names R{named}, which is neither committed nor a master");
                self.invariants.fail(Kind::Reads, message);
            }
        }
    }
}
