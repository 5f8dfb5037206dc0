//! What of the log a status shows: its end, and the entries that decide whether a group may be left or made anew.
//!
//! Kept up to date by the log store, so that a status needs no look at the log itself. Bounded like the log in memory.

use std::collections::{BTreeMap, BTreeSet};

use openraft::EntryPayload;
use sentinel_core::commit::Command;
use sentinel_proto::types::NodeId;

use crate::types::{Entry, LogId, nodes};

/// An entry that is more than a command like others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Notable {
    /// `EnableFailover`.
    EnableFailover,
    /// `Dissolve`.
    Dissolve,
    /// A command that asks for `durability sync`.
    Sync,
    /// A membership; its voters, of both halves of a joint configuration.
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

/// The log since the last purge.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tail {
    /// The last entry, or the last one purged.
    pub(crate) last: Option<LogId>,
    notable: BTreeMap<u64, Notable>,
}

impl Tail {
    /// Of a log without entries after the last one that was purged.
    pub(crate) fn behind(purged: Option<LogId>) -> Self {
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

    /// Entries from `from` on are gone.
    pub(crate) fn truncate(&mut self, from: u64, last: Option<LogId>) {
        self.notable.split_off(&from);
        self.last = last;
    }

    /// Entries up to `upto` are gone.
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
