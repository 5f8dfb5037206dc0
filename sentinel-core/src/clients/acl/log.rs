//! Keeps the latest denials for ACL LOG, and groups similar ones (`acl.c: addACLLogEntry`).

use std::collections::VecDeque;

use crate::time::MonoTime;

/// Similar denials within this time share an entry.
const GROUPING_MS: u64 = 60_000;
/// How many of the newest entries are searched for a similar one.
const GROUPING_DEPTH: usize = 10;
/// Names are truncated to this length, because the client chooses them.
const MAX_NAME_BYTES: usize = 1024;

/// What was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// A command.
    Command,
    /// A channel.
    Channel,
    /// Authentication.
    Auth,
}

impl Reason {
    /// As ACL LOG shows it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Channel => "channel",
            Self::Auth => "auth",
        }
    }
}

/// One refusal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Denial {
    /// The kind of denial.
    pub reason: Reason,
    /// The command as in the table, the channel, or the word AUTH or HELLO as it was sent.
    pub object: Vec<u8>,
    /// The user, or the name that was tried.
    pub username: Vec<u8>,
}

impl Denial {
    /// Creates a denial, truncating long names.
    #[must_use]
    pub fn new(reason: Reason, object: &[u8], username: &[u8]) -> Self {
        let cut = |text: &[u8]| {
            text.get(..MAX_NAME_BYTES.min(text.len()))
                .unwrap_or_default()
                .to_vec()
        };
        Self {
            reason,
            object: cut(object),
            username: cut(username),
        }
    }
}

/// A group of similar denials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// What was refused.
    pub denial: Denial,
    /// The number of occurrences.
    pub count: u64,
    /// The time of the latest occurrence.
    pub at: MonoTime,
    /// The client of the latest occurrence, in the format of CLIENT LIST.
    pub client: String,
}

/// The log, newest first.
#[derive(Debug, Default)]
pub struct AclLog {
    entries: VecDeque<LogEntry>,
    max_entries: usize,
}

impl AclLog {
    /// Creates a log that keeps at most `max_entries` entries (`acllog-max-len`).
    #[must_use]
    pub fn new(max_entries: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            max_entries,
        }
    }

    /// Records a denial.
    pub fn add(&mut self, denial: Denial, client: String, at: MonoTime) {
        let similar = |entry: &LogEntry| entry.denial == denial && at.ms_since(entry.at) <= GROUPING_MS;
        let known = self.entries.iter().take(GROUPING_DEPTH).position(similar);
        let count = known
            .and_then(|index| self.entries.remove(index))
            .map_or(0, |entry| entry.count);
        self.entries.push_front(LogEntry {
            denial,
            count: count.saturating_add(1),
            at,
            client,
        });
        self.entries.truncate(self.max_entries);
    }

    /// The newest entries.
    #[must_use]
    pub fn newest(&self, count: usize) -> Vec<LogEntry> {
        self.entries.iter().take(count).cloned().collect()
    }

    /// Clears the log.
    pub fn reset(&mut self) {
        self.entries.clear();
    }
}
