//! Invariant: the state and the request queues are bounded, and so are the rates of log entries and commands, so no retry spins.
//!
//! Source: `sentinel-core/src/commit/limits.rs`; docs/dev/ARCHITECTURE.md.

use sentinel_core::commit::HISTORY_LENGTH;
use sentinel_core::commit::limits::{MAX_REPLICAS, MAX_VALUE_BYTES};

use super::super::world::World;
use super::Kind;

const WINDOW_MS: u64 = 10_000;
/// The limits per window and group. A failover needs about ten entries and commands, and retries are at least 100 ms apart.
const MAX_ENTRIES: usize = 100;
const MAX_COMMANDS: usize = 200;
/// One INFO and one operation, and one that was given up.
const MAX_WAITING: usize = 3;

/// The numbers of entries and commands at the start of the window.
#[derive(Debug, Default)]
pub(crate) struct Resources {
    entries: usize,
    commands: usize,
}

impl World {
    pub(super) fn check_resources(&mut self) {
        if self.now % 1_000 != 0 {
            return;
        }
        let Some(group) = self.log.last().groups.get(&self.master) else {
            return;
        };
        let (entries, commands) = (self.log.len(), self.invariants.commands.len());
        let monitors = self
            .nodes
            .iter()
            .flat_map(|node| &node.memory)
            .flat_map(|m| m.monitors.values());
        let waiting = monitors.map(|monitor| monitor.commands.waiting.len()).max();
        let password = group.options.auth_pass.as_ref().map_or(0, String::len);
        let before = &self.invariants.resources;
        for (label, count, limit) in [
            ("entries in ten seconds", entries - before.entries, MAX_ENTRIES),
            ("orders in ten seconds", commands - before.commands, MAX_COMMANDS),
            (
                "requests wait for a connection",
                waiting.unwrap_or(0),
                MAX_WAITING,
            ),
            ("closed plans are kept", group.history.len(), HISTORY_LENGTH),
            ("replicas are known", group.replicas.len(), MAX_REPLICAS),
            ("bytes of password are in the state", password, MAX_VALUE_BYTES),
        ] {
            if count > limit {
                self.invariants.fail(Kind::Resources, format!("{count} {label}"));
            }
        }
        if self.now % WINDOW_MS == 0 {
            self.invariants.resources = Resources { entries, commands };
        }
    }
}
