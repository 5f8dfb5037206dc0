//! Diagnoses common editing mistakes, such as pasted typographic characters, trailing comments and units after numbers.
//! They are reported but not corrected, so that Redis Sentinel reads the same values from the same file.

use sentinel_core::commit::options::{ValueKind, option_named};

use crate::config::values::lines::{Line, lenient_number};

const EXCERPT_CHARS: usize = 400;

/// Part of a file, shortened and safe to print on a terminal.
pub(super) fn excerpt(text: &str) -> String {
    let mut chars = text
        .chars()
        .map(|c| if c.is_control() && c != '\t' { '?' } else { c });
    let head: String = chars.by_ref().take(EXCERPT_CHARS).collect();
    head + chars.next().map_or("", |_| "...")
}

/// Describes the first character that is invisible or looks like syntax, but is parsed as part of a value.
pub(super) fn lookalike(raw: &str) -> Option<String> {
    raw.chars().find_map(|c| {
        let (name, remedy) = match c {
            '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a no-break space", "use an ordinary space"),
            '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' | '\u{ad}' => {
                ("an invisible character", "retype the line")
            }
            '\u{2018}'..='\u{201f}' => ("a typographic quote", "use a straight quote"),
            '\u{2010}'..='\u{2015}' => ("a typographic dash", "use a hyphen"),
            '\r' => ("a carriage return", "save the file with LF or CRLF line ends"),
            '\0' | '\u{1a}' => ("a control character", "save the file as UTF-8 text"),
            c if c.is_whitespace() && !c.is_ascii() => ("a typographic space", "use an ordinary space"),
            _ => return None,
        };
        Some(format!(
            "the line contains {name} (U+{:04X}); {remedy}",
            u32::from(c)
        ))
    })
}

/// Why a refused line may look right to its author.
pub(crate) fn likely_cause(raw: &str) -> Option<String> {
    // In a `user` line, `#` followed by text is a password hash.
    let is_comment = |word: &str| word == "#" || word.starts_with('#') && !raw.starts_with("user ");
    let comment = raw
        .split_whitespace()
        .any(is_comment)
        .then(|| "a trailing comment is read as arguments; move it to its own line".to_owned());
    lookalike(raw).or(comment)
}

/// A number in a `sentinel` line of which Redis reads only the leading digits, such as `5s` or `30,000`.
pub(super) fn misread_number(line: &Line) -> Option<String> {
    let (name, values) = line.args().split_first()?;
    let name = name.to_ascii_lowercase();
    let (positions, unit) = match (name.as_str(), option_named(&name).map(|option| option.kind)) {
        (_, Some(ValueKind::Ms(..))) => (1..2, " ms"),
        ("config-epoch" | "leader-epoch", _) | (_, Some(ValueKind::Count(_))) => (1..2, ""),
        ("announce-port" | "current-epoch", _) => (0..1, ""),
        ("known-replica" | "known-slave" | "known-sentinel", _) => (2..3, ""),
        ("monitor", _) => (2..4, ""),
        _ => return None,
    };
    let is_misread = |value: &&String| {
        value
            .trim()
            .trim_end_matches(unit.trim())
            .parse::<i128>()
            .is_err()
    };
    let value = values.get(positions)?.iter().find(is_misread)?;
    Some(format!(
        "'{}' is read as {}{unit}; write digits only, without a unit or separators",
        excerpt(value),
        lenient_number(value)
    ))
}
