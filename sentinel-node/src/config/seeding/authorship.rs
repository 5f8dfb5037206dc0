//! Distinguishes an operator's edits to the configuration file from this node's own rewrites.
//!
//! An operator may edit the rewritten file in place, or a template may replace it with only the operator's lines. The
//! baseline for finding edits is therefore whichever the file resembles more: the last rewrite or the operator's last version.
//! All texts here are in the canonical form of [`super::seed::to_lines`].

use std::collections::{BTreeMap, BTreeSet};

use sentinel_proto::conf::tokenize;

/// The baseline against which the file is compared at startup.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Comparison {
    /// The lines before the operator's edits; `None` at the first start.
    pub(crate) before: Option<String>,
    /// The operator's lines from now on; `None` if this node has never rewritten the file.
    pub(crate) operator: Option<String>,
}

/// `current` is the file now, `last` is what this node last applied or wrote, and `operator` is the operator's last version.
/// With `resets_own`, deleting a line that only this node wrote is an edit.
pub(crate) fn compare(
    current: &str,
    last: Option<String>,
    operator: Option<String>,
    resets_own: bool,
) -> Comparison {
    let (Some(last), Some(operator)) = (last.clone(), operator) else {
        return Comparison {
            before: last,
            operator: None,
        };
    };
    if distance(current, &operator) <= distance(current, &last) {
        return Comparison {
            before: Some(operator),
            operator: Some(current.to_owned()),
        };
    }
    let (now, written, theirs) = (by_subject(current), by_subject(&last), by_subject(&operator));
    let is_kept = |line: &&str| {
        let subject = subject(line);
        resets_own || now.contains_key(&subject) || theirs.contains_key(&subject)
    };
    // An edited line becomes the operator's. An untouched one keeps the operator's value, if it had one.
    let edited = current.lines().filter_map(|line| {
        let subject = subject(line);
        match written.get(&subject) == Some(&line) {
            true => theirs
                .get(&subject)
                .copied()
                .or(line.starts_with("sentinel monitor ").then_some(line)),
            false => Some(line),
        }
    });
    Comparison {
        before: Some(joined(last.lines().filter(is_kept))),
        operator: Some(joined(edited)),
    }
}

/// Returns the text from which `lines` was probably derived: the one that differs in fewer lines.
pub(crate) fn nearer(lines: &str, last: String, next: String) -> String {
    if distance(lines, &last) <= distance(lines, &next) {
        last
    } else {
        next
    }
}

fn distance(one: &str, other: &str) -> usize {
    let (one, other): (BTreeSet<&str>, BTreeSet<&str>) = (one.lines().collect(), other.lines().collect());
    one.symmetric_difference(&other).count()
}

/// The words of a line that say what it sets, without the value.
fn subject(line: &str) -> Vec<String> {
    let mut words = tokenize(line)
        .ok()
        .and_then(|mut lines| lines.pop())
        .map(|line| line.words)
        .unwrap_or_default();
    words.truncate(match words.get(1).map(String::as_str) {
        Some("known-replica" | "known-sentinel") => 5,
        Some("rename-command") => 4,
        Some("current-epoch") => 2,
        _ => 3,
    });
    words
}

fn by_subject(text: &str) -> BTreeMap<Vec<String>, &str> {
    text.lines().map(|line| (subject(line), line)).collect()
}

fn joined<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    lines.flat_map(|line| [line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEMPLATE: &str = "sentinel monitor m a 1 2\nsentinel parallel-syncs m 2\n";
    const LEARNED: &str =
        "sentinel config-epoch m 1\nsentinel known-replica m a 1\nsentinel known-replica m c 1\n";

    fn rewritten(options: &str) -> String {
        format!("sentinel monitor m b 1 2\n{options}{LEARNED}")
    }

    fn compared(current: &str, resets_own: bool) -> (String, String) {
        let last = rewritten("sentinel parallel-syncs m 5\nsentinel failover-timeout m 9\n");
        let found = compare(current, Some(last), Some(TEMPLATE.to_owned()), resets_own);
        (found.before.unwrap(), found.operator.unwrap())
    }

    #[test]
    fn a_regenerated_file_is_compared_with_the_template() {
        assert_eq!(compared(TEMPLATE, true), (TEMPLATE.into(), TEMPLATE.into()));
        let changed = TEMPLATE.replace("m 2", "m 3");
        assert_eq!(compared(&changed, false), (TEMPLATE.into(), changed));
    }

    #[test]
    fn an_edit_in_place_counts_even_if_it_restores_the_operators_value() {
        let current = rewritten("sentinel parallel-syncs m 2\nsentinel failover-timeout m 9\n");
        let (before, operator) = compared(&current, false);
        assert!(before.contains("parallel-syncs m 5"));
        assert_eq!(operator, TEMPLATE);
    }

    #[test]
    fn a_deleted_line_resets_its_option_if_the_operator_wrote_it() {
        let (before, operator) = compared(&rewritten(""), false);
        assert_eq!(before, rewritten("sentinel parallel-syncs m 5\n"));
        assert_eq!(operator, "sentinel monitor m a 1 2\n");
        assert!(compared(&rewritten(""), true).0.contains("failover-timeout"));
    }
}
