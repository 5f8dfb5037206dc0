//! A model of the log: one agreed order, and every misbehaviour that is legal.
//!
//! `apply` is the real one and deterministic, so the states after each entry are made once and shared; a node is a number of
//! entries that it has applied. A proposal may be lost, be committed after its proposer was told nothing, or be answered with
//! nothing although it was committed. The raft_leader moves; a new one comes no earlier than the lease of the old one ends.

use std::sync::Arc;

use sentinel_core::commit::{Change, Command, Outcome, State, apply};
use sentinel_proto::types::NodeId;

/// For so long after it was in touch with a majority a raft_leader may act, and nobody else becomes one.
pub(crate) const LEASE_MS: u64 = 300;

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) command: Command,
    pub(crate) done: bool,
    pub(crate) changes: Vec<Change>,
}

#[derive(Debug)]
pub(crate) struct Log {
    pub(crate) entries: Vec<Entry>,
    /// After so many entries.
    pub(crate) states: Vec<Arc<State>>,
    pub(crate) leader: Option<usize>,
    /// Each time that somebody becomes raft_leader.
    pub(crate) term: u64,
    pub(crate) lease_until: u64,
    pub(crate) election_at: u64,
    /// Entries are committed in the order in which the raft_leader took them.
    pub(crate) commit_not_before: u64,
    base: u64,
}

impl Log {
    /// Begins with a state.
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
        // One more than there are entries.
        &self.states[self.entries.len()]
    }

    /// Log index of the state after so many entries.
    pub(crate) fn index(&self, entries: usize) -> u64 {
        self.base + entries as u64
    }

    /// Commits; whether it was done.
    pub(crate) fn commit(&mut self, command: Command) -> bool {
        let mut state = State::clone(self.last());
        let index = self.index(self.entries.len() + 1);
        let (outcome, changes) = apply(&mut state, index, &command);
        let done = outcome == Outcome::Done;
        self.states.push(Arc::new(state));
        self.entries.push(Entry {
            command,
            done,
            changes,
        });
        done
    }
}

/// Raft identity of a node.
pub(crate) fn node_id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}
