//! Invariant: no failover leader leaves writes paused for longer than 5 s.
//!
//! Source: docs/dev/ARCHITECTURE.md: a client that waits sees a delay, not an outage.

use super::super::world::World;
use super::Kind;

/// The 5 s limit, with slack for the 100 ms between checks.
const MAX_PAUSE_MS: u64 = 5_200;

impl World {
    pub(crate) fn check_pauses(&mut self) {
        let now = self.now;
        // A sentinel that takes a failover over may pause writes once more.
        let plan = self
            .log
            .last()
            .groups
            .get(&self.master)
            .and_then(|group| group.plan.as_ref());
        if let Some(generation) = plan.map(|plan| plan.leader_generation) {
            for server in 0..self.servers.list.len() {
                let process = self.servers.process_mut(server);
                if let Some(process) = process.filter(|process| process.paused_by != Some(generation)) {
                    process.paused_by = Some(generation);
                    if generation > 1 {
                        process.paused_since = now;
                    }
                }
            }
        }
        for server in 0..self.servers.list.len() {
            let Some(process) = self.servers.process(server) else {
                continue;
            };
            let lasts = now.saturating_sub(process.paused_since);
            if now < process.paused_until && process.is_master() && lasts > MAX_PAUSE_MS {
                self.invariants
                    .fail(Kind::Paused, format!("writes of R{server} wait for {lasts} ms"));
            }
        }
    }
}
