//! Invariant: a server that refuses connections is reported to clients with an unanswered PING, because exporters alert on that.
//!
//! Source: sentinel.c `addReplySentinelRedisInstance` (`last-ping-sent`, `link-pending-commands`).

use super::super::world::World;
use super::Kind;

impl World {
    /// Checks a monitor whose connection has just been refused.
    pub(crate) fn check_unanswered(&mut self, node: usize, instance: usize) {
        let monitor = self.nodes[node]
            .memory
            .as_ref()
            .and_then(|m| m.monitors.get(&instance));
        let reported = monitor.and_then(|monitor| self.unanswered_pings(&monitor.core));
        if reported.is_none_or(|(_, pending)| pending == 0) {
            let message = format!("n{node} shows no unanswered PING of R{instance}, which is dead");
            self.invariants.fail(Kind::Unanswered, message);
        }
    }
}
