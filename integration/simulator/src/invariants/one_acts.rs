//! Two groups that can hear each other do not act side by side on one master for longer than a moment.
//!
//! Source: MEMBERS R8; sentinel.c has one failover leader per epoch, and no group acts without one (`sentinelGetLeader`).

use std::collections::BTreeMap;

/// Longest time, in which the other is heard (5 s), met, and the suspension committed.
const LONGEST_MS: u64 = 15_000;

/// A raft_leader that may act on a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Actor {
    pub(crate) cluster_id: u64,
    pub(crate) node: usize,
    pub(crate) name: usize,
}

#[derive(Debug, Default)]
pub(crate) struct OneActs {
    since: BTreeMap<(u64, u64, usize), u64>,
}

impl OneActs {
    /// Whether two act on one name, connected or not; and whether that went on for too long.
    pub(crate) fn acting(
        &mut self,
        now: u64,
        actors: &[Actor],
        hear: impl Fn(&Actor, &Actor) -> bool,
    ) -> (bool, Result<(), String>) {
        let mut pairs = BTreeMap::new();
        let mut side_by_side = false;
        let mut result = Ok(());
        for (at, a) in actors.iter().enumerate() {
            for b in actors.iter().skip(at + 1) {
                if a.name != b.name || a.cluster_id == b.cluster_id {
                    continue;
                }
                side_by_side = true;
                if !hear(a, b) {
                    continue;
                }
                let pair = (
                    a.cluster_id.min(b.cluster_id),
                    a.cluster_id.max(b.cluster_id),
                    a.name,
                );
                let since = self.since.get(&pair).copied().unwrap_or(now);
                pairs.insert(pair, since);
                if now - since > LONGEST_MS {
                    result = Err(format!(
                        "groups {:x} and {:x} act side by side on name {} for {} ms",
                        pair.0 >> 48,
                        pair.1 >> 48,
                        a.name,
                        now - since
                    ));
                }
            }
        }
        self.since = pairs;
        (side_by_side, result)
    }
}
