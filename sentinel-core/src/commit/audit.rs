//! The audit: who changed what, when, and through which sentinel. Every change that somebody asked for leaves an entry; what the
//! sentinels do by themselves leaves none, and neither does what changes nothing.
//!
//! ```text
//! Command::Signed { by, command } --apply--> command is applied, and done?  --> Entry
//! ```
//!
//! Invariants:
//! * an entry is made by `apply`, from the state before and the command: it is the same on every node;
//! * no password is in it;
//! * it is bounded: the oldest entries go first.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use sentinel_proto::types::{MasterName, SentinelId, WallTime};
use serde::{Deserialize, Serialize};

use super::options::{GroupOptions, OPTIONS, OptionChange};

/// Entries that are kept.
pub const AUDIT_LENGTH: usize = 1_000;
/// Bytes that all entries may take: a small part of what a snapshot may.
const AUDIT_BYTES: usize = 1024 * 1024;
/// Of a text that somebody outside chose. The rest is cut off.
const TEXT_BYTES: usize = 512;
/// Of all options in one entry. Those beyond are left out.
const OPTION_BYTES: usize = 16 * 1024;
/// What an entry, or an option in it, takes beside its texts.
const FRAME_BYTES: usize = 96;

/// Who asks for a change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    /// Name of the admin token, or the user of the Redis port (`default` = none was named).
    pub name: String,
    /// Role of the token; empty for clients of the Redis port.
    pub role: String,
    /// Where the request came from.
    pub address: String,
    /// What was asked for: `SENTINEL SET`, `POST /v1/apply`.
    pub request: String,
}

/// Who asks, when, and which sentinel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attribution {
    /// Who.
    pub author: Author,
    /// The sentinel that was asked.
    pub sentinel: SentinelId,
    /// Its clock.
    pub at: WallTime,
}

/// An option before and after a change. A password is only known to be there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Altered {
    /// What brings back how it was.
    pub before: OptionChange,
    /// What was set.
    pub after: OptionChange,
}

/// One change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Index of its entry in the log: only grows, and tells entries apart.
    pub index: u64,
    /// Who, when, through which sentinel.
    pub by: Attribution,
    /// The master that it is about, if it is one.
    pub master: Option<MasterName>,
    /// The command that does the same, without passwords.
    pub what: String,
    /// Options that it changed.
    pub options: Vec<Altered>,
}

/// All changes that are remembered, oldest first. Cloning is cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audit {
    entries: VecDeque<Arc<Entry>>,
}

impl Audit {
    /// Newest first, if reversed.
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
    /// Takes away what is too long.
    fn trim(&mut self) {
        let author = &mut self.by.author;
        let texts = [
            &mut author.name,
            &mut author.role,
            &mut author.address,
            &mut author.request,
        ];
        texts.into_iter().for_each(cut);
        let mut left = OPTION_BYTES;
        let all = self.options.len();
        self.options.retain(|option| {
            let fits = left.checked_sub(option.bytes());
            left = fits.unwrap_or(left);
            fits.is_some()
        });
        cut(&mut self.what);
        let more = all.saturating_sub(self.options.len());
        if more > 0 {
            self.what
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
            &self.what,
        ];
        let texts: usize = texts.iter().map(|text| text.len()).sum();
        let options: usize = self.options.iter().map(Altered::bytes).sum();
        texts.saturating_add(options).saturating_add(FRAME_BYTES)
    }
}

impl Altered {
    /// `None` = nothing is different.
    pub(super) fn new(before: &OptionChange, after: &OptionChange) -> Option<Self> {
        (before != after).then(|| Self {
            before: before.without_secret(),
            after: after.without_secret(),
        })
    }

    /// All options in which two differ.
    pub(super) fn between(before: &GroupOptions, after: &GroupOptions) -> Vec<Self> {
        let rows = OPTIONS.iter().map(|row| (row.of(before), row.of(after)));
        let renamed = before.rename_commands.keys().chain(after.rename_commands.keys());
        let renamed: BTreeSet<&String> = renamed.collect();
        let renamed = renamed.into_iter().map(|old| {
            let command = OptionChange::RenameCommand(old.clone(), old.clone());
            (command.as_in(before), command.as_in(after))
        });
        let both = rows.chain(renamed);
        both.filter_map(|(before, after)| Self::new(&before, &after))
            .collect()
    }

    fn bytes(&self) -> usize {
        let values = self.before.value().len().saturating_add(self.after.value().len());
        values.saturating_add(FRAME_BYTES)
    }
}

/// Cuts a text where a character ends.
fn cut(text: &mut String) {
    if text.len() > TEXT_BYTES {
        let end = (0..=TEXT_BYTES).rev().find(|end| text.is_char_boundary(*end));
        text.truncate(end.unwrap_or(0));
        text.push_str("...");
    }
}
