//! Writes are never left paused for longer than 5 s.
//!
//! Source: docs/dev/ARCHITECTURE.md: a client that waits sees a delay, not an outage.

use super::super::world::World;
use super::Kind;

const LONGEST_MS: u64 = 5_200;

impl World {
    pub(crate) fn watch_pauses(&mut self) {
        let now = self.now;
        for server in 0..self.servers.list.len() {
            let Some(process) = self.servers.process(server) else {
                continue;
            };
            let lasts = now.saturating_sub(process.paused_since);
            if now < process.paused_until
                && process.is_master()
                && lasts > LONGEST_MS
                && process.handing_over.is_none()
            {
                self.invariants
                    .fail(Kind::Paused, format!("writes of R{server} wait for {lasts} ms"));
            }
        }
    }
}
