//! Defines the log entries and messages of the Raft model.

use std::collections::BTreeSet;
use std::rc::Rc;

use sentinel_core::commit::{Command, State};
use sentinel_core::membership::Config;
use sentinel_proto::types::NodeId;

/// A Raft configuration. `old` is set while it is joint.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct RaftConfig {
    pub(crate) old: Option<BTreeSet<NodeId>>,
    pub(crate) new: BTreeSet<NodeId>,
    pub(crate) learners: BTreeSet<NodeId>,
}

impl RaftConfig {
    pub(crate) fn config(&self, index: u64, committed: bool) -> Config {
        Config {
            old: self.old.clone(),
            new: self.new.clone(),
            learners: self.learners.clone(),
            index,
            committed,
        }
    }

    pub(crate) fn voters(&self) -> BTreeSet<NodeId> {
        self.new
            .iter()
            .chain(self.old.iter().flatten())
            .copied()
            .collect()
    }

    pub(crate) fn has(&self, node: NodeId) -> bool {
        self.is_voter(node) || self.learners.contains(&node)
    }

    pub(crate) fn is_voter(&self, node: NodeId) -> bool {
        self.new.contains(&node) || self.old.as_ref().is_some_and(|old| old.contains(&node))
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = NodeId> {
        self.voters()
            .into_iter()
            .chain(self.learners.iter().copied().filter(|l| !self.is_voter(*l)))
    }

    pub(crate) fn is_majority(&self, of: impl Fn(NodeId) -> bool) -> bool {
        let majority =
            |voters: &BTreeSet<NodeId>| voters.iter().filter(|v| of(**v)).count() * 2 > voters.len();
        majority(&self.new) && self.old.as_ref().is_none_or(majority)
    }
}

#[derive(Debug, Clone)]
pub(crate) enum Payload {
    /// The first entry of a Raft term.
    Blank,
    Command(Command),
    Config(RaftConfig),
    /// The initial state of a cluster, which stands in for a snapshot.
    Base(Box<State>),
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) term: u64,
    /// Identifies the entry independently of its content.
    pub(crate) id: u64,
    /// Lets the proposer recognise the entry. 0 if no proposer waits for it.
    pub(crate) proposal: u64,
    pub(crate) payload: Payload,
}

/// A Raft message between two nodes of one cluster.
#[derive(Debug, Clone)]
pub(crate) struct Envelope {
    pub(crate) cluster_id: u64,
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) term: u64,
    pub(crate) message: Message,
}

#[derive(Debug, Clone)]
pub(crate) enum Message {
    /// Term and index of the last entry.
    Vote {
        last: (u64, u64),
    },
    Voted {
        granted: bool,
    },
    Append {
        /// Term and index of the entry before.
        previous: (u64, u64),
        entries: Vec<Rc<Entry>>,
        committed: u64,
        /// By the sender's clock.
        sent_at: u64,
    },
    Appended {
        ok: bool,
        matched: u64,
        sent_at: u64,
    },
    /// A member's proposal, forwarded to the Raft leader.
    Propose {
        proposal: u64,
        command: Box<Command>,
    },
}
