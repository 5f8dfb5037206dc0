//! Merges the wanted lines into a configuration file's text, using the algorithm of Redis's `CONFIG REWRITE`.
//!
//! Each wanted line replaces the first unused line of the same option, or is appended if there is none. Leftover lines of
//! the options that this node maintains are blanked, and consecutive blank lines collapse into one.
//!
//! Comments, line order, other options, and the lines of masters defined in included files are preserved. An unrecognised
//! line is commented out.
//!
//! References: config.c `rewriteConfig`, `rewriteConfigReadOldFile`, `rewriteConfigRewriteLine`,
//! `rewriteConfigRemoveOrphaned`, `rewriteConfigGetContentFromState`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use sentinel_core::commit::options::option_named;
use sentinel_proto::conf::tokenize;

use crate::config::values::known;
use crate::config::values::lines::SIGNATURE;
use sentinel_proto::conf::quoted;

/// The prefix that comments out an unrecognised line.
const UNKNOWN: &str = "# ??? ";

/// A line that the file should contain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::config) struct WantedLine {
    /// Its option, see [`key_of`].
    pub(in crate::config) key: String,
    pub(in crate::config) line: String,
    /// If false, the line only replaces an existing one and is never appended.
    pub(in crate::config) needed: bool,
}

/// The desired contents of the file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(in crate::config) struct Content {
    /// In the order in which they are appended.
    pub(in crate::config) wanted: Vec<WantedLine>,
    /// Options whose lines become blank when no wanted line takes their place.
    pub(in crate::config) owned: BTreeSet<String>,
    /// Masters defined in an included file or on the command line. Their lines are left unchanged.
    pub(in crate::config) foreign_masters: BTreeSet<String>,
}

/// Tokenises one line. Returns `None` for a blank line, a comment or a syntax error.
pub(in crate::config) fn words_of(line: &str) -> Option<Vec<String>> {
    let mut lines = tokenize(line).ok()?;
    (!lines.is_empty()).then(|| lines.remove(0).words)
}

/// The canonical name of the option that a line sets, including the subcommand of a `sentinel` line.
/// Returns `None` for an unknown directive.
pub(in crate::config) fn key_of(words: &[String]) -> Option<String> {
    let first = words.first()?;
    if first == "sentinel" {
        let sub = words.get(1)?.to_ascii_lowercase();
        let sub = match sub.as_str() {
            "known-slave" => "known-replica",
            other => option_named(other).map_or(other, |row| row.name),
        };
        return Some(format!("sentinel {sub}"));
    }
    let known = first == "include"
        || first == "requirepass-file"
        || first.starts_with("admin-")
        || known::kind(first).is_some()
        || crate::config::reading::newer::may_be_newer(words);
    known.then(|| known::canonical(first).to_owned())
}

/// Quotes a word only if it would not parse back otherwise.
pub(in crate::config) fn quote_if_needed(text: &str) -> String {
    let plain = |c: char| !c.is_whitespace() && !c.is_control() && !"\"'\\".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        text.to_owned()
    } else {
        quoted(text)
    }
}

/// The file's lines and, for each option, the indexes of those not yet replaced.
#[derive(Default)]
struct ExistingLines {
    lines: Vec<String>,
    free: BTreeMap<String, VecDeque<usize>>,
    has_signature: bool,
}

impl ExistingLines {
    fn read(old: &str, content: &Content) -> Self {
        let mut present = Self::default();
        for raw in old.lines() {
            let raw = raw.trim_matches([' ', '\t', '\r', '\n']);
            if raw.is_empty() || raw.starts_with('#') {
                present.has_signature |= raw == SIGNATURE;
                present.lines.push(raw.to_owned());
                continue;
            }
            let words = words_of(raw);
            let Some(key) = words.as_deref().and_then(key_of) else {
                present.lines.push(format!("{UNKNOWN}{raw}"));
                continue;
            };
            if !is_foreign(words.as_deref().unwrap_or_default(), content) {
                let at = present.lines.len();
                present.free.entry(key).or_default().push_back(at);
            }
            present.lines.push(raw.to_owned());
        }
        present
    }

    /// Takes the option's next line that has not been replaced.
    fn take(&mut self, key: &str) -> Option<&mut String> {
        let at = self.free.get_mut(key)?.pop_front()?;
        self.lines.get_mut(at)
    }

    fn append(&mut self, line: &str) {
        if !self.has_signature {
            self.lines.extend([String::new(), SIGNATURE.to_owned()]);
            self.has_signature = true;
        }
        self.lines.push(line.to_owned());
    }

    fn blank_leftovers(&mut self, owned: &BTreeSet<String>) {
        let left = self.free.iter().filter(|(key, _)| owned.contains(*key));
        for at in left.flat_map(|(_, left)| left) {
            if let Some(line) = self.lines.get_mut(*at) {
                line.clear();
            }
        }
    }
}

/// Whether the line belongs to a master that is defined outside this file.
fn is_foreign(words: &[String], content: &Content) -> bool {
    let [first, _, name, ..] = words else {
        return false;
    };
    first == "sentinel" && content.foreign_masters.contains(name)
}

#[must_use]
pub(in crate::config) fn rewrite(old: &str, content: &Content) -> String {
    let mut present = ExistingLines::read(old, content);
    for wanted in &content.wanted {
        if let Some(line) = present.take(&wanted.key) {
            line.clone_from(&wanted.line);
        } else if wanted.needed {
            present.append(&wanted.line);
        }
    }
    present.blank_leftovers(&content.owned);
    let mut text = String::new();
    let mut after_blank = false;
    for line in &present.lines {
        if !(line.is_empty() && after_blank) {
            text.push_str(line);
            text.push('\n');
        }
        after_blank = line.is_empty();
    }
    text
}

#[cfg(test)]
#[path = "rewrite_tests.rs"]
mod tests;
