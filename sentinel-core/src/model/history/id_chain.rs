//! The line of a group: its replication ids, each with the place on an older one where it forked off.
//!
//! ```text
//! aaaa ----------------+----------->           aaaa lost its master at 700; who was promoted shows bbbb,
//!                  700 |                       with aaaa up to 700 before it
//! bbbb                 +------------->
//! ```

use sentinel_proto::info::InstanceReport;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

/// The stored form of [`Branch::end_of`]: a prefix of the ID.
const END_OF: &str = "end-of-";

/// Log version 6 marked the IDs of held servers with this prefix. It is only read.
const MANUAL: &str = "by-hand-";

/// Ids kept per group; one comes with each promotion and each restart of a master.
const MAX_IDS: usize = 64;

/// How far a process has got: `master_replid` and `master_repl_offset`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// Replication id.
    pub id: SmolStr,
    /// Bytes of its stream.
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

    /// The id that a process had before, and up to where; `None` = none, which are all zeroes and -1.
    pub(crate) fn before(info: &InstanceReport) -> Option<Self> {
        let id = info.replid2.clone().filter(|id| id.chars().any(|c| c != '0'))?;
        let valid_until = u64::try_from(info.second_repl_offset?).ok()?;
        Some(Self {
            id,
            offset: valid_until.saturating_sub(1),
        })
    }
}

/// Where an id forked off an older one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    /// The last place that both have, in the older id.
    pub parent: Position,
    /// The same place in the younger id: Redis goes on counting, unless the process started from an append-only file.
    pub start: u64,
    /// Nobody saw the fork, it was concluded: what lies beyond it is in nothing else, and a loss across it is unknown.
    pub is_fuzzy: bool,
}

/// One id of a line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Branch {
    /// Replication id.
    pub id: SmolStr,
    /// `None` = where the line begins, as far as it is remembered.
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

/// The ids of a group, the newest last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdChain {
    branches: Vec<Branch>,
}

/// What one position has beyond another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Excess {
    /// Bytes.
    pub bytes: u64,
    /// `false` = a fuzzy fork lies between: there may be more.
    pub is_exact: bool,
}

impl IdChain {
    /// Whether this id is one of the group's.
    #[must_use]
    pub fn knows(&self, id: &str) -> bool {
        self.branches.iter().rev().any(|branch| branch.id == id)
    }

    /// Whether log version 6 held a server with this ID.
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

    /// Whether a server showed where this id forked off another one.
    pub(crate) fn has_seen_fork(&self, id: &str) -> bool {
        let branch = self.branches.iter().rev().find(|branch| branch.id == id);
        branch
            .and_then(|branch| branch.fork.as_ref())
            .is_some_and(|fork| !fork.is_fuzzy)
    }

    /// Whether no id was ever recorded.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.branches.is_empty()
    }

    /// All ids, the newest last.
    pub fn ids(&self) -> impl DoubleEndedIterator<Item = &SmolStr> {
        let ids = self.branches.iter().map(|branch| &branch.id);
        ids.filter(|id| !id.starts_with(END_OF) && !id.starts_with(MANUAL))
    }

    /// Adds an id, unless it is known; forgets the oldest above the limit. Returns whether anything changed.
    pub fn enter(&mut self, branch: Branch) -> bool {
        if branch.id.is_empty() || self.knows(&branch.id) {
            return false;
        }
        // Most lines have one, and there are thousands.
        self.branches.reserve_exact(1);
        self.branches.push(branch);
        let surplus = self.branches.len().saturating_sub(MAX_IDS);
        self.branches.drain(..surplus);
        true
    }

    /// The ids that another line does not know, the newest last.
    pub(crate) fn beyond(&self, other: &Self) -> Vec<Branch> {
        let news = self.branches.iter().filter(|branch| !other.knows(&branch.id));
        news.cloned().collect()
    }

    /// Where an id is in the line. Looked for from `below` backwards: mostly it is the one before, so a way back through all ids
    /// costs a step for each.
    fn index_of(&self, id: &str, below: usize) -> Option<usize> {
        let is_it = |branch: &Branch| branch.id == id;
        let before = self.branches.get(..below).unwrap_or(&self.branches);
        let found = before.iter().rposition(is_it);
        found.or_else(|| self.branches.iter().rposition(is_it))
    }

    fn fork_of(&self, ancestor: &Ancestor<'_>) -> Option<&Fork> {
        self.branches.get(ancestor.index?)?.fork.as_ref()
    }

    /// The places on the way from a position to where its line begins: the position, then each fork in turn.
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
            // One that did not get as far as the fork is an older place of the parent, if that is where it forked off.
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
        // A line has no circles; should one say that it has, its length is the bound.
        let bound = self.branches.len().saturating_add(1);
        std::iter::successors(Some(first), before).take(bound)
    }

    /// How far `position` goes on this id; `None` = it has nothing of it.
    pub(crate) fn reach(&self, position: &Position, id: &str) -> Option<u64> {
        let mut way = self.ancestry(position);
        way.find(|ancestor| ancestor.id == id)
            .map(|ancestor| ancestor.offset)
    }

    /// What `of` has beyond `over`; `None` = they have no ancestor in common. `owns`: `over` is of the process that writes that
    /// id, so all that anybody has of it is there, however old its last report is.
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

/// A place on the way back.
#[derive(Debug, Clone, Copy)]
struct Ancestor<'a> {
    id: &'a str,
    /// Of that id in the line; `None` = it is not remembered.
    index: Option<usize>,
    offset: u64,
    /// Bytes between the position that the way began at and this place.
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

    /// `b` forked off `a` at 700, `c` off `b` at 900, `k` was entered for a kin that had `a` up to 500 and counts from 0.
    fn line() -> IdChain {
        let mut line = IdChain::default();
        assert!(line.enter(Branch {
            id: "a".into(),
            fork: None
        }));
        assert!(line.enter(fork("b", at("a", 700), 700, false)));
        assert!(line.enter(fork("c", at("b", 900), 900, false)));
        assert!(line.enter(fork("k", at("a", 500), 0, true)));
        assert!(!line.enter(fork("c", at("a", 1), 1, false)), "known");
        line
    }

    #[test]
    fn what_one_has_beyond_another_is_counted_from_the_last_place_that_both_have() {
        let line = line();
        let excess =
            |of: Position, over: Position| line.excess(&of, &over, false).map(|e| (e.bytes, e.is_exact));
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
        let line = line();
        let excess = line.excess(&at("a", 9_000), &at("a", 10), true);
        assert_eq!(excess.map(|e| e.bytes), Some(0));
        let excess = line.excess(&at("c", 950), &at("a", 10), true);
        assert_eq!(
            excess.map(|e| e.bytes),
            Some(250),
            "not what was written after a fork"
        );
    }

    #[test]
    fn a_circle_ends_somewhere() {
        let mut line = IdChain::default();
        line.enter(fork("a", at("b", 1), 1, false));
        line.enter(fork("b", at("a", 1), 1, false));
        assert!(line.excess(&at("a", 5), &at("z", 5), false).is_none());
    }

    #[test]
    fn only_the_newest_ids_are_kept() {
        let mut line = IdChain::default();
        for number in 0..1_000u32 {
            line.enter(Branch {
                id: number.to_string().into(),
                fork: None,
            });
        }
        assert_eq!(line.ids().count(), MAX_IDS);
        assert!(line.knows("999") && !line.knows("0"));
    }
}
