//! The audit log records who changed what, when, and through which sentinel.
//!
//! Applying a `Command::Attributed` adds an entry. The sentinels' automatic actions add none, and neither do commands that are
//! rejected or change nothing.
//!
//! Invariants:
//! * `apply` derives each entry from the command and the previous state, so it is the same on every node.
//! * No entry contains a password.
//! * The log is bounded, and drops its oldest entries first.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use sentinel_proto::types::{MasterName, SentinelId, WallTime};
use serde::{Deserialize, Serialize};

use super::options::{GroupOptions, OPTIONS, OptionChange};

/// The maximum number of entries.
pub const AUDIT_LENGTH: usize = 1_000;
/// The maximum total size, a small fraction of the limit for a snapshot.
const AUDIT_BYTES: usize = 1024 * 1024;
/// User-supplied text is truncated to this length.
const TEXT_BYTES: usize = 512;
/// The maximum size of the options in one entry. Those that do not fit are omitted.
const OPTION_BYTES: usize = 16 * 1024;
/// The overhead of an entry or an option, excluding its text.
const OVERHEAD_BYTES: usize = 96;

/// The user who requested a change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    /// Name of the admin token, or the user of the Redis port (`default` = none was named).
    pub name: String,
    /// Role of the token; empty for clients of the Redis port.
    pub role: String,
    /// Where the request came from.
    pub address: String,
    /// The request, such as `SENTINEL SET` or `POST /v1/apply`.
    pub request: String,
}

/// Who requested a change, when, and through which sentinel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attribution {
    /// The requesting user.
    pub author: Author,
    /// The sentinel that received the request.
    pub sentinel: SentinelId,
    /// The time by that sentinel's clock.
    pub at: WallTime,
}

/// An option before and after a change, with passwords masked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OptionDiff {
    /// The change that restores the previous value.
    pub before: OptionChange,
    /// The new value.
    pub after: OptionChange,
}

/// One change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The index in the Raft log, which increases and identifies the entry.
    pub index: u64,
    /// Who, when, through which sentinel.
    pub by: Attribution,
    /// The affected master, if there is exactly one.
    pub master: Option<MasterName>,
    /// The equivalent command, without passwords.
    pub summary: String,
    /// Options that it changed.
    pub options: Vec<OptionDiff>,
}

/// The most recent changes, oldest first. Cloning is cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audit {
    entries: VecDeque<Arc<Entry>>,
}

impl Audit {
    /// Iterates over the entries, oldest first.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &Arc<Entry>> {
        self.entries.iter()
    }

    pub(crate) fn push(&mut self, mut entry: Entry) {
        entry.trim();
        self.entries.push_back(Arc::new(entry));
        let mut bytes: usize = self.entries.iter().map(|entry| entry.bytes()).sum();
        while self.entries.len() > AUDIT_LENGTH || bytes > AUDIT_BYTES {
            let Some(oldest) = self.entries.pop_front() else {
                return;
            };
            bytes = bytes.saturating_sub(oldest.bytes());
        }
    }
}

impl Entry {
    /// The summary without the names of renamed commands, which release 0.6.0 has stored in it.
    #[must_use]
    pub fn shown_summary(&self) -> String {
        let renamed = self
            .options
            .iter()
            .map(|option| &option.after)
            .filter(|change| change.row().is_none());
        renamed.fold(self.summary.clone(), |text, change| {
            text.replace(&change.value(), &change.shown_value())
        })
    }

    /// Enforces the size limits on text and options.
    fn trim(&mut self) {
        let author = &mut self.by.author;
        let texts = [
            &mut author.name,
            &mut author.role,
            &mut author.address,
            &mut author.request,
        ];
        texts.into_iter().for_each(truncate);
        let mut left = OPTION_BYTES;
        let all = self.options.len();
        self.options.retain(|option| {
            let fits = left.checked_sub(option.bytes());
            left = fits.unwrap_or(left);
            fits.is_some()
        });
        truncate(&mut self.summary);
        let more = all.saturating_sub(self.options.len());
        if more > 0 {
            self.summary
                .push_str(&format!(" ({more} options are too long for the audit)"));
        }
    }

    fn bytes(&self) -> usize {
        let author = &self.by.author;
        let texts = [
            &author.name,
            &author.role,
            &author.address,
            &author.request,
            &self.summary,
        ];
        let texts: usize = texts.iter().map(|text| text.len()).sum();
        let options: usize = self.options.iter().map(OptionDiff::bytes).sum();
        texts.saturating_add(options).saturating_add(OVERHEAD_BYTES)
    }
}

impl OptionDiff {
    /// Returns `None` if the values are equal.
    pub(super) fn new(before: &OptionChange, after: &OptionChange) -> Option<Self> {
        (before != after).then(|| Self {
            before: before.without_secret(),
            after: after.without_secret(),
        })
    }

    /// Lists the options that differ between `before` and `after`.
    pub(super) fn between(before: &GroupOptions, after: &GroupOptions) -> Vec<Self> {
        let rows = OPTIONS
            .iter()
            .map(|row| (row.value_in(before), row.value_in(after)));
        let renamed = before.rename_commands.keys().chain(after.rename_commands.keys());
        let renamed: BTreeSet<&String> = renamed.collect();
        let renamed = renamed.into_iter().map(|old| {
            let command = OptionChange::RenameCommand(old.clone(), old.clone());
            (command.value_in(before), command.value_in(after))
        });
        let both = rows.chain(renamed);
        both.filter_map(|(before, after)| Self::new(&before, &after))
            .collect()
    }

    fn bytes(&self) -> usize {
        let values = self.before.value().len().saturating_add(self.after.value().len());
        values.saturating_add(OVERHEAD_BYTES)
    }
}

/// Truncates long text at a character boundary.
fn truncate(text: &mut String) {
    if text.len() > TEXT_BYTES {
        let end = (0..=TEXT_BYTES).rev().find(|end| text.is_char_boundary(*end));
        text.truncate(end.unwrap_or(0));
        text.push_str("...");
    }
}
