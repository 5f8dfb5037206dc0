//! Tracks a group's replication IDs and where each forked from an older one, so that offsets under different IDs can be compared.
//!
//! ```text
//! aaaa ----------------+----------->           A replica of aaaa was promoted at offset 700. It reports the ID bbbb,
//!                  700 |                       and shares aaaa up to that offset.
//! bbbb                 +------------->
//! ```

use sentinel_proto::info::InstanceReport;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

/// The stored form of [`Branch::end_of`]: a prefix of the ID.
const END_OF: &str = "end-of-";

/// Log version 6 marked the IDs of protected servers with this prefix. It is never written.
const MANUAL: &str = "by-hand-";

/// IDs kept per group. Each promotion and each restart of a master adds one.
const MAX_IDS: usize = 64;

/// A position in a replication stream: `master_replid` and `master_repl_offset`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The replication ID.
    pub id: SmolStr,
    /// The offset in bytes.
    pub offset: u64,
}

impl Position {
    /// Everything that was written under an ID.
    pub(crate) fn end_of(id: &str) -> Self {
        Self {
            id: id.into(),
            offset: u64::MAX,
        }
    }

    /// The last position under a process's previous ID. `None` if it has none, which Redis reports as zeroes and -1.
    pub(crate) fn before(info: &InstanceReport) -> Option<Self> {
        let id = info.replid2.clone().filter(|id| id.chars().any(|c| c != '0'))?;
        let valid_until = u64::try_from(info.second_repl_offset?).ok()?;
        Some(Self {
            id,
            offset: valid_until.saturating_sub(1),
        })
    }
}

/// Where an ID forked from an older one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    /// The last shared position, under the older ID.
    pub parent: Position,
    /// The same position under the newer ID. Redis continues the offset, unless the process started from an AOF.
    pub start: u64,
    /// The fork was inferred, not observed, so the loss across it is unknown and no other ID covers the data beyond it.
    pub is_fuzzy: bool,
}

/// One replication ID and its origin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Branch {
    /// The replication ID.
    pub id: SmolStr,
    /// `None` if the recorded history begins with this ID.
    pub fork: Option<Fork>,
}

impl Branch {
    /// An ID that forked at a position which the server reports.
    pub(crate) fn forked(id: &str, parent: &Position) -> Self {
        let fork = Fork {
            parent: parent.clone(),
            start: parent.offset,
            is_fuzzy: false,
        };
        Self {
            id: id.into(),
            fork: Some(fork),
        }
    }

    /// An ID that shows no fork. It continues from `parent` or later; without one, it starts a new history.
    pub(crate) fn assumed(id: &str, parent: Option<&Position>) -> Self {
        let fork = parent.map(|parent| Fork {
            parent: parent.clone(),
            start: 0,
            is_fuzzy: true,
        });
        Self { id: id.into(), fork }
    }

    /// Marks an ID that ended with a restart instead of a failover, so none of its writes were written off.
    pub(crate) fn end_of(id: &str) -> Self {
        Self::forked(&format!("{END_OF}{id}"), &Position::end_of(id))
    }
}

/// The replication IDs of a group, newest last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdChain {
    branches: Vec<Branch>,
}

/// What one position has beyond another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Excess {
    /// The difference in bytes of the replication stream.
    pub bytes: u64,
    /// `false` if an inferred fork lies between the positions, so that the difference may be larger.
    pub is_exact: bool,
}

impl IdChain {
    /// Whether this ID belongs to the group.
    #[must_use]
    pub fn knows(&self, id: &str) -> bool {
        self.branches.iter().rev().any(|branch| branch.id == id)
    }

    /// Whether log version 6 protected a manually promoted server with this ID.
    #[must_use]
    pub fn is_manual(&self, id: &str) -> bool {
        self.branches
            .iter()
            .any(|branch| branch.id.strip_prefix(MANUAL) == Some(id))
    }

    /// The ends marked by [`Branch::end_of`], oldest first.
    pub(crate) fn ends(&self) -> impl DoubleEndedIterator<Item = &Position> {
        let marks = self
            .branches
            .iter()
            .filter(|branch| branch.id.starts_with(END_OF));
        marks.filter_map(|mark| Some(&mark.fork.as_ref()?.parent))
    }

    /// Whether `id` was entered later than `other`.
    pub(crate) fn is_later(&self, id: &str, other: &str) -> bool {
        self.index_of(id, 0) > self.index_of(other, 0)
    }

    /// The last position that both have; `None` if they share no history.
    pub(crate) fn common(&self, one: &Position, other: &Position) -> Option<Position> {
        self.ancestry(one).find_map(|ancestor| {
            let offset = self.reach(other, ancestor.id)?.min(ancestor.offset);
            Some(Position {
                id: ancestor.id.into(),
                offset,
            })
        })
    }

    /// Whether a server reported where this ID forked from another one.
    pub(crate) fn has_seen_fork(&self, id: &str) -> bool {
        self.fork_position(id).is_some()
    }

    /// Whether no ID has been recorded.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.branches.is_empty()
    }

    /// All IDs, newest last.
    pub fn ids(&self) -> impl DoubleEndedIterator<Item = &SmolStr> {
        let ids = self.branches.iter().map(|branch| &branch.id);
        ids.filter(|id| !id.starts_with(END_OF) && !id.starts_with(MANUAL))
    }

    /// Adds an ID unless it is known, and drops the oldest above the limit. Returns whether anything changed.
    pub fn insert(&mut self, branch: Branch) -> bool {
        if branch.id.is_empty() || self.knows(&branch.id) {
            return false;
        }
        // Most chains have one ID, and there can be thousands of chains.
        self.branches.reserve_exact(1);
        self.branches.push(branch);
        let surplus = self.branches.len().saturating_sub(MAX_IDS);
        self.branches.drain(..surplus);
        true
    }

    /// The branches that `other` lacks, newest last.
    pub(crate) fn beyond(&self, other: &Self) -> Vec<Branch> {
        let missing = self.branches.iter().filter(|branch| !other.knows(&branch.id));
        missing.cloned().collect()
    }

    /// Finds an ID, searching backwards from `below` first. A parent usually comes just before its child, so walking the whole
    /// ancestry takes linear time.
    fn index_of(&self, id: &str, below: usize) -> Option<usize> {
        let has_id = |branch: &Branch| branch.id == id;
        let before = self.branches.get(..below).unwrap_or(&self.branches);
        let found = before.iter().rposition(has_id);
        found.or_else(|| self.branches.iter().rposition(has_id))
    }

    fn fork_of(&self, ancestor: &Ancestor<'_>) -> Option<&Fork> {
        self.branches.get(ancestor.index?)?.fork.as_ref()
    }

    /// Yields `from`, and then each fork point back to the start of its history.
    fn ancestry<'a>(&'a self, from: &'a Position) -> impl Iterator<Item = Ancestor<'a>> {
        let first = Ancestor {
            id: &from.id,
            index: self.index_of(&from.id, self.branches.len()),
            offset: from.offset,
            beyond: 0,
            is_exact: true,
        };
        let before = move |ancestor: &Ancestor<'a>| {
            let fork = self.fork_of(ancestor)?;
            // A position before the start of its own branch maps to an earlier offset of the parent.
            let short = fork.start.saturating_sub(ancestor.offset);
            let beyond = ancestor.offset.saturating_sub(fork.start);
            Some(Ancestor {
                id: &fork.parent.id,
                index: self.index_of(&fork.parent.id, ancestor.index?),
                offset: fork.parent.offset.saturating_sub(short),
                beyond: ancestor.beyond.saturating_add(beyond),
                is_exact: ancestor.is_exact && !fork.is_fuzzy,
            })
        };
        // The bound guards against a malformed chain with a cycle.
        let bound = self.branches.len().saturating_add(1);
        std::iter::successors(Some(first), before).take(bound)
    }

    /// The highest offset under `id` that `position` includes; `None` if `id` is not in its ancestry.
    pub(crate) fn reach(&self, position: &Position, id: &str) -> Option<u64> {
        let mut ancestors = self.ancestry(position);
        ancestors
            .find(|ancestor| ancestor.id == id)
            .map(|ancestor| ancestor.offset)
    }

    /// Where a server has reported that this ID forked.
    pub(crate) fn fork_position(&self, id: &str) -> Option<&Position> {
        let fork = self
            .branches
            .iter()
            .rev()
            .find(|branch| branch.id == id)?
            .fork
            .as_ref()?;
        (!fork.is_fuzzy).then_some(&fork.parent)
    }

    /// The bytes at the end of `of`'s stream that `over` lacks; `None` unless servers have reported the forks that this depends on.
    pub(crate) fn bytes_after_fork(&self, of: &Position, over: &Position) -> Option<u64> {
        let shared = self.common(of, over)?;
        let mut forks = self.ancestry(over).filter_map(|ancestor| self.fork_of(&ancestor));
        let is_inferred = forks.any(|fork| fork.is_fuzzy && fork.parent.id == shared.id);
        let excess = self.excess(of, over, false)?;
        (excess.is_exact && !is_inferred).then_some(excess.bytes)
    }

    /// What `of` has beyond `over`; `None` if they have no common ancestor. `owns` means that `over` comes from the master that
    /// writes its ID, which has everything under that ID however old its last report is.
    #[must_use]
    pub fn excess(&self, of: &Position, over: &Position, owns: bool) -> Option<Excess> {
        self.ancestry(of).find_map(|ancestor| {
            let reach = match owns && ancestor.id == over.id {
                true => u64::MAX,
                false => self.reach(over, ancestor.id)?,
            };
            Some(Excess {
                bytes: ancestor
                    .beyond
                    .saturating_add(ancestor.offset.saturating_sub(reach)),
                is_exact: ancestor.is_exact,
            })
        })
    }
}

/// One step in a position's ancestry.
#[derive(Debug, Clone, Copy)]
struct Ancestor<'a> {
    id: &'a str,
    /// The index of `id` in the chain; `None` if it is not recorded.
    index: Option<usize>,
    offset: u64,
    /// Bytes between this ancestor and the position at which the walk began.
    beyond: u64,
    is_exact: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(id: &str, offset: u64) -> Position {
        Position {
            id: id.into(),
            offset,
        }
    }

    fn fork(id: &str, parent: Position, start: u64, is_fuzzy: bool) -> Branch {
        let fork = Fork {
            parent,
            start,
            is_fuzzy,
        };
        Branch {
            id: id.into(),
            fork: Some(fork),
        }
    }

    /// `b` forked from `a` at 700, and `c` from `b` at 900. `k` is an inferred fork of `a` at 500 whose offset restarts at 0.
    fn chain() -> IdChain {
        let mut chain = IdChain::default();
        assert!(chain.insert(Branch {
            id: "a".into(),
            fork: None
        }));
        assert!(chain.insert(fork("b", at("a", 700), 700, false)));
        assert!(chain.insert(fork("c", at("b", 900), 900, false)));
        assert!(chain.insert(fork("k", at("a", 500), 0, true)));
        assert!(!chain.insert(fork("c", at("a", 1), 1, false)), "known");
        chain
    }

    #[test]
    fn excess_is_counted_from_the_last_common_position() {
        let chain = chain();
        let excess =
            |of: Position, over: Position| chain.excess(&of, &over, false).map(|e| (e.bytes, e.is_exact));
        assert_eq!(excess(at("a", 650), at("c", 950)), Some((0, true)), "an old copy");
        assert_eq!(
            excess(at("a", 750), at("c", 950)),
            Some((50, true)),
            "beyond the fork"
        );
        assert_eq!(excess(at("c", 950), at("a", 650)), Some((300, true)));
        assert_eq!(excess(at("c", 950), at("c", 940)), Some((10, true)));
        assert_eq!(
            excess(at("c", 800), at("b", 850)),
            Some((0, true)),
            "before its own fork"
        );
        assert_eq!(
            excess(at("k", 20), at("b", 800)),
            Some((20, false)),
            "nobody saw it fork"
        );
        assert_eq!(excess(at("b", 800), at("k", 20)), Some((300, true)));
        assert_eq!(excess(at("x", 1), at("a", 650)), None);
    }

    #[test]
    fn the_process_that_writes_an_id_has_all_of_it() {
        let chain = chain();
        let excess = chain.excess(&at("a", 9_000), &at("a", 10), true);
        assert_eq!(excess.map(|e| e.bytes), Some(0));
        let excess = chain.excess(&at("c", 950), &at("a", 10), true);
        assert_eq!(
            excess.map(|e| e.bytes),
            Some(250),
            "not what was written after a fork"
        );
    }

    #[test]
    fn a_cyclic_chain_does_not_loop_forever() {
        let mut chain = IdChain::default();
        chain.insert(fork("a", at("b", 1), 1, false));
        chain.insert(fork("b", at("a", 1), 1, false));
        assert!(chain.excess(&at("a", 5), &at("z", 5), false).is_none());
    }

    #[test]
    fn only_the_newest_ids_are_kept() {
        let mut chain = IdChain::default();
        for number in 0..1_000u32 {
            chain.insert(Branch {
                id: number.to_string().into(),
                fork: None,
            });
        }
        assert_eq!(chain.ids().count(), MAX_IDS);
        assert!(chain.knows("999") && !chain.knows("0"));
    }
}
