//! Summarises the log for `RaftStatus`: its last ID, and the entries that decide whether a cluster may be left or rebuilt.
//!
//! The log store updates the summary, so computing a status never reads the log. Purging the log also trims the summary.

use std::collections::{BTreeMap, BTreeSet};

use openraft::EntryPayload;
use sentinel_core::commit::Command;
use sentinel_proto::types::NodeId;

use crate::types::{Entry, LogId, nodes};

/// An entry that the status reports even before it is applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Notable {
    EnableFailover,
    /// Ends the cluster, so that its members can join another.
    Dissolve,
    /// A command that asks for `durability sync`.
    Sync,
    /// A membership entry, with the voters from both sets of a joint configuration.
    Voters(BTreeSet<NodeId>),
}

impl Notable {
    /// The voters, if it is a membership.
    pub(crate) fn voters(&self) -> Option<BTreeSet<NodeId>> {
        match self {
            Self::Voters(voters) => Some(voters.clone()),
            Self::EnableFailover | Self::Dissolve | Self::Sync => None,
        }
    }
}

/// A summary of the log since the last purge.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tail {
    /// The last entry, or the last one purged.
    pub(crate) last: Option<LogId>,
    /// By log index.
    notable: BTreeMap<u64, Notable>,
}

impl Tail {
    /// The summary of a log that has no entries after `purged`.
    pub(crate) fn empty_after(purged: Option<LogId>) -> Self {
        Self {
            last: purged,
            notable: BTreeMap::new(),
        }
    }

    pub(crate) fn append(&mut self, entry: &Entry) {
        self.last = Some(entry.log_id);
        let notable = match &entry.payload {
            EntryPayload::Normal(logged) => match &logged.0 {
                Command::EnableFailover { .. } => Notable::EnableFailover,
                Command::Dissolve { .. } => Notable::Dissolve,
                command if command.enables_sync() => Notable::Sync,
                _ => return,
            },
            EntryPayload::Membership(membership) => Notable::Voters(nodes(membership.voter_ids())),
            EntryPayload::Blank => return,
        };
        self.notable.insert(entry.log_id.index, notable);
    }

    /// Forgets the entries at `from` and later.
    pub(crate) fn truncate(&mut self, from: u64, last: Option<LogId>) {
        self.notable.split_off(&from);
        self.last = last;
    }

    /// Forgets the entries up to and including `upto`.
    pub(crate) fn purge(&mut self, upto: u64, last: Option<LogId>) {
        self.notable = self.notable.split_off(&upto.saturating_add(1));
        self.last = last;
    }

    /// Notable entries after the last applied one (`None` = nothing is applied).
    pub(crate) fn after(&self, applied: Option<u64>) -> impl Iterator<Item = &Notable> {
        let from = applied.map_or(0, |index| index.saturating_add(1));
        self.notable.range(from..).map(|(_, notable)| notable)
    }
}
