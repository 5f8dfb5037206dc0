//! Models data as a tree whose edges are the commands of a replication stream. A data set is a point in that tree, so the
//! difference between two servers is known exactly, whatever they report.

/// A data set: the first `depth` steps along a branch (and, before its fork, along the branches that it comes from).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Point {
    branch: u32,
    depth: u32,
}

impl Point {
    /// Nothing was ever written.
    pub const EMPTY: Self = Self { branch: 0, depth: 0 };
}

/// The kind of command in a replication stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Kind {
    /// A client's write of a new key.
    Write,
    /// A client's FLUSHALL.
    Flush,
    /// The expiry of a key. It is not a client's write, and the master does not count it as a change.
    Expiry,
    /// A master's PING to its replicas.
    #[default]
    Ping,
}

/// One command, with running totals from the root of the tree.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Step {
    /// When it was executed.
    pub(crate) at: u64,
    /// Its length in the stream.
    pub(crate) bytes: u64,
    pub(crate) keys: u64,
    /// The number of client writes so far.
    pub(crate) writes: u64,
    /// The bytes of client writes and expiries so far.
    pub(crate) written_bytes: u64,
    pub(crate) kind: Kind,
}

#[derive(Debug)]
struct Branch {
    parent: u32,
    /// The depth at which it leaves its parent.
    fork: u32,
    steps: Vec<Step>,
}

/// All that was ever written to any server.
#[derive(Debug)]
pub(crate) struct History {
    branches: Vec<Branch>,
}

impl Default for History {
    fn default() -> Self {
        let root = Branch {
            parent: 0,
            fork: 0,
            steps: Vec::new(),
        };
        Self { branches: vec![root] }
    }
}

impl History {
    pub(crate) fn step(&self, point: Point) -> Step {
        let mut branch = point.branch;
        if point.depth == 0 {
            return Step::default();
        }
        loop {
            let of = &self.branches[branch as usize];
            if point.depth > of.fork {
                return of.steps[(point.depth - of.fork - 1) as usize];
            }
            branch = of.parent;
        }
    }

    /// How much a step adds to `rdb_changes_since_last_save`. A master does not count an expiry, but a replica does, because
    /// it receives a deletion.
    pub(crate) fn changes(&self, from: Point, to: Point, replica: bool) -> u64 {
        match self.step(to).kind {
            Kind::Write => 1,
            Kind::Flush => self.keys(from) + 1,
            Kind::Expiry => u64::from(replica),
            Kind::Ping => 0,
        }
    }

    pub(crate) fn keys(&self, point: Point) -> u64 {
        self.step(point).keys
    }

    /// The last point that both have in common.
    pub(crate) fn common(&self, one: Point, other: Point) -> Point {
        let (mut one, mut other) = (one, other);
        while one.branch != other.branch {
            let younger = if one.branch > other.branch {
                &mut one
            } else {
                &mut other
            };
            let of = &self.branches[younger.branch as usize];
            *younger = Point {
                branch: of.parent,
                depth: younger.depth.min(of.fork),
            };
        }
        Point {
            branch: one.branch,
            depth: one.depth.min(other.depth),
        }
    }

    /// The number of client writes that `of` has and `than` lacks, and the difference in written bytes.
    pub(crate) fn excess(&self, of: Point, than: Point) -> (u64, u64) {
        let (all, common) = (self.step(of), self.step(self.common(of, than)));
        (
            all.writes - common.writes,
            all.written_bytes - common.written_bytes,
        )
    }

    /// Appends a command to a data set, and forks a branch if necessary.
    pub(crate) fn append(&mut self, from: Point, kind: Kind, bytes: u64, at: u64) -> Point {
        let before = self.step(from);
        let written = kind != Kind::Ping;
        let client = matches!(kind, Kind::Write | Kind::Flush);
        let step = Step {
            at,
            bytes,
            keys: match kind {
                Kind::Write => before.keys + 1,
                Kind::Flush => 0,
                Kind::Expiry => before.keys.saturating_sub(1),
                Kind::Ping => before.keys,
            },
            writes: before.writes + u64::from(client),
            written_bytes: before.written_bytes + if written { bytes } else { 0 },
            kind,
        };
        let of = &mut self.branches[from.branch as usize];
        let tip = of.fork + u32::try_from(of.steps.len()).unwrap_or(u32::MAX);
        if from.branch != 0 && from.depth == tip {
            of.steps.push(step);
            return Point {
                branch: from.branch,
                depth: from.depth + 1,
            };
        }
        self.branches.push(Branch {
            parent: from.branch,
            fork: from.depth,
            steps: vec![step],
        });
        Point {
            branch: u32::try_from(self.branches.len() - 1).unwrap_or(u32::MAX),
            depth: from.depth + 1,
        }
    }

    /// The next point on the way from a data set to one that contains it.
    pub(crate) fn towards(&self, from: Point, goal: Point) -> Point {
        let mut branch = goal.branch;
        let depth = from.depth + 1;
        while depth <= self.branches[branch as usize].fork {
            branch = self.branches[branch as usize].parent;
        }
        Point { branch, depth }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn diverged_branches_have_an_exact_difference() {
        let mut history = History::default();
        let mut base = Point::EMPTY;
        for n in 0..3 {
            base = history.append(base, Kind::Write, 10, n);
        }
        let one = history.append(base, Kind::Write, 10, 5);
        let one = history.append(one, Kind::Ping, 14, 6);
        let other = history.append(base, Kind::Write, 20, 7);
        assert_eq!(history.common(one, other), base);
        assert_eq!(history.common(one, base), base);
        assert_eq!(history.excess(other, one), (1, 20));
        assert_eq!(history.excess(base, one), (0, 0));
        assert_eq!(history.towards(base, other), other);
        let flushed = history.append(other, Kind::Flush, 18, 8);
        assert_eq!(history.keys(flushed), 0);
    }
}
