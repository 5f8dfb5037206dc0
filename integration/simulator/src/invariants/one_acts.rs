//! Invariant: two clusters that can hear each other act on (may fail over) the same master only briefly.
//!
//! Source: docs/dev/MEMBERSHIP.md, R8. In sentinel.c, a failover needs the one leader of its epoch (`sentinelGetLeader`).

use std::collections::BTreeMap;

/// The time allowed to hear the other cluster's hello (5 s), connect to it, and commit the suspension.
const MAX_OVERLAP_MS: u64 = 15_000;

/// A Raft leader that may act on a master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ActingLeader {
    pub(crate) cluster_id: u64,
    pub(crate) node: usize,
    /// The index of the master.
    pub(crate) name: usize,
}

#[derive(Debug, Default)]
pub(crate) struct OneActs {
    /// When each overlap began, by the two cluster IDs and the master's index.
    since: BTreeMap<(u64, u64, usize), u64>,
}

impl OneActs {
    /// Returns whether two clusters act on one master, and an error if two connected ones have done so for too long.
    pub(crate) fn acting(
        &mut self,
        now: u64,
        actors: &[ActingLeader],
        hear: impl Fn(&ActingLeader, &ActingLeader) -> bool,
    ) -> (bool, Result<(), String>) {
        let mut pairs = BTreeMap::new();
        let mut overlaps = false;
        let mut result = Ok(());
        for (at, a) in actors.iter().enumerate() {
            for b in actors.iter().skip(at + 1) {
                if a.name != b.name || a.cluster_id == b.cluster_id {
                    continue;
                }
                overlaps = true;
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
                if now - since > MAX_OVERLAP_MS {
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
        (overlaps, result)
    }
}
