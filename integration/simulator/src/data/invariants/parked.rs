//! While a master is parked, and nobody runs who saw its end, no replica is promoted from its disk before `data-grace` is over if a
//! server that is away has saved more. That one would copy the lesser data when it starts, without an order, so `destruction` sees nothing.
//!
//! Source: docs/DATA.md, "When a master comes back as another process".

use sentinel_core::replicated::{Refusal, RefusalReason};

use super::super::world::World;
use super::Kind;

/// The log counts the time of a hold once a second, and may be late.
const UNCOUNTED_MS: u64 = 5_000;

impl World {
    /// A replica is about to be promoted from its disk, and `away` has more on its own.
    pub(super) fn judge_patience(&mut self, promoted: usize, away: usize) {
        let Some(group) = self.log.last().groups.get(&self.master) else {
            return;
        };
        let (lineage, address) = (&group.lineage, &self.servers.list[away].address);
        let is_it = |r: &Refusal| r.reason == RefusalReason::NotAwaited && r.replica == *address;
        let has_survived = |s: usize| self.servers.process(s).is_some_and(|p| self.is_recorded(s, p));
        let is_hasty = lineage.parked.is_some()
            && lineage.held_ms + UNCOUNTED_MS < group.options.data_grace_ms
            && lineage
                .servers
                .get(address)
                .is_some_and(|r| r.persists && r.keys > 0)
            && group
                .plan
                .as_deref()
                .is_some_and(|plan| plan.refused.iter().any(is_it))
            && !(0..self.servers.list.len()).any(has_survived);
        if is_hasty {
            let what = format!("R{promoted} is promoted beside a parked master, and R{away} has saved more");
            self.invariants.fail(Kind::BestData, what);
        }
    }
}
