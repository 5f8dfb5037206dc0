//! Invariant: after an ordinary crash, restart, hang or reboot, no sentinel delays the failover for an unreachable server, and no
//! master is parked (made read-only).
//!
//! Source: docs/DATA.md, rule 2.

use sentinel_core::decide::groups::Delay;

use super::super::schedule::{Fault, Profile};
use super::super::world::World;
use super::Kind;

impl World {
    pub(super) fn check_never_delayed(&mut self) {
        let loses_several = |(_, fault): &(u64, Fault)| matches!(fault, Fault::Power { servers, .. } if servers.count_ones() > 1);
        if self.schedule.profile != Profile::Ordinary || self.schedule.events.iter().any(loses_several) {
            return;
        }
        let cores = self.nodes.iter().flat_map(|node| &node.memory);
        let mut delays = cores.filter_map(|memory| memory.groups.groups().get(&self.master)?.delay.as_ref());
        if let Some(delay) =
            delays.find(|delay| matches!(delay, Delay::Awaiting(_) | Delay::AwaitingElsewhere))
        {
            self.invariants
                .fail(Kind::NeverHeld, format!("held on an ordinary day: {delay:?}"));
        }
        if self
            .log
            .last()
            .groups
            .values()
            .any(|group| group.lineage.parked.is_some())
        {
            self.invariants
                .fail(Kind::NeverHeld, "parked on an ordinary day".to_owned());
        }
    }
}
