//! Models the Raft log as one agreed sequence of entries, with every anomaly that Raft allows.
//!
//! The real `apply` is deterministic, so each state is computed once and shared, and a node only tracks how many entries it has
//! applied. A proposal may be lost, be committed after it timed out, or be committed without a reply. The Raft leader can change,
//! but an election waits until the old leader's lease has expired.

use std::sync::Arc;

use sentinel_core::commit::{Change, Command, Outcome, State, apply};
use sentinel_proto::types::NodeId;

/// For this long after its last contact with a majority, a Raft leader may act and no other is elected.
pub(crate) const LEASE_MS: u64 = 300;

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) command: Command,
    pub(crate) accepted: bool,
    pub(crate) changes: Vec<Change>,
}

#[derive(Debug)]
pub(crate) struct Log {
    pub(crate) entries: Vec<Entry>,
    /// `states[n]` is the state after `n` entries.
    pub(crate) states: Vec<Arc<State>>,
    pub(crate) leader: Option<usize>,
    /// Incremented at each election.
    pub(crate) term: u64,
    pub(crate) lease_until: u64,
    pub(crate) election_at: u64,
    /// Keeps commits in the order in which the Raft leader received the proposals.
    pub(crate) commit_not_before: u64,
    /// The log index of the initial state.
    base: u64,
}

impl Log {
    pub(crate) fn new(state: State) -> Self {
        Self {
            base: state.last_applied,
            entries: Vec::new(),
            states: vec![Arc::new(state)],
            leader: None,
            term: 0,
            lease_until: 0,
            election_at: 0,
            commit_not_before: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn last(&self) -> &Arc<State> {
        // There is one more state than there are entries.
        &self.states[self.entries.len()]
    }

    /// The log index of `states[entries]`.
    pub(crate) fn index(&self, entries: usize) -> u64 {
        self.base + entries as u64
    }

    /// Commits a command, and returns whether `apply` accepted it.
    pub(crate) fn commit(&mut self, command: Command) -> bool {
        let mut state = State::clone(self.last());
        let index = self.index(self.entries.len() + 1);
        let (outcome, changes) = apply(&mut state, index, &command);
        let accepted = outcome == Outcome::Done;
        self.states.push(Arc::new(state));
        self.entries.push(Entry {
            command,
            accepted,
            changes,
        });
        accepted
    }
}

/// The Raft ID of a node.
pub(crate) fn node_id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}
