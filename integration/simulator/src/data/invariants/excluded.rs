//! Invariant: a replica with priority 0 is not promoted, unless an operator named it.
//!
//! Source: docs/reference/CONFIGURATION.md on priorities; sentinel.c `sentinelSelectReplica`.

use super::super::world::World;
use super::Kind;

impl World {
    /// Checks a replica that has just been promoted.
    pub(crate) fn check_priority(&mut self, server: usize) {
        if self.servers.list[server].settings.priority > 0 {
            return;
        }
        let message = format!("R{server} is promoted, and has priority 0");
        self.invariants.fail(Kind::Excluded, message);
    }
}
