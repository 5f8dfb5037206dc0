//! Splits configuration text into directives with their source locations, expands `include` lines, and parses simple values.

use std::path::Path;
use std::rc::Rc;

use sentinel_proto::conf::tokenize;

use sentinel_proto::resp::parse_integer;

use super::kind::BAD_DIRECTIVE;
use super::known;

/// Stops include cycles. Redis has no limit and overflows its stack.
const MAX_INCLUDE_DEPTH: usize = 16;

/// Bounds the memory needed to parse a file with its includes. 2,000 masters need about a fifth of this.
const MAX_WORDS: usize = 1_000_000;

/// An invalid line that prevents startup.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{file}, line {line}: {reason}")]
pub struct ConfigError {
    /// The file's path, as it was given.
    pub file: String,
    /// The line number, starting at 1.
    pub line: usize,
    /// The line as written, trimmed.
    pub raw: String,
    /// The error message, in Redis's wording.
    pub reason: String,
}

/// The parser's access to the file system.
pub trait Includes {
    /// Returns the name and text of each file that matches a path or glob, in order. A glob may match nothing.
    ///
    /// # Errors
    /// Returns the complete message for the user.
    fn read(&mut self, pattern: &str) -> Result<Vec<(String, String)>, String>;

    /// Whether a script is executable; `path` may be relative to `dir`. The default skips the check, as stored lines require.
    fn is_executable(&self, _dir: &Path, _path: &str) -> bool {
        true
    }

    /// Reports a `dir` line, against which later relative `include` paths are resolved.
    fn enter(&mut self, _dir: &str) {}
}

/// Refuses every `include` line.
#[derive(Debug, Clone, Copy)]
pub struct NoIncludes;

impl Includes for NoIncludes {
    fn read(&mut self, pattern: &str) -> Result<Vec<(String, String)>, String> {
        Err(format!(
            "Fatal error, can't open config file '{pattern}': No such file or directory"
        ))
    }
}

/// One directive with its source location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::config) struct Line {
    pub(in crate::config) file: Rc<str>,
    pub(in crate::config) number: usize,
    pub(in crate::config) raw: String,
    /// Never empty. The first word is in lower case.
    pub(in crate::config) words: Vec<String>,
}

impl Line {
    pub(in crate::config) fn error(&self, reason: impl Into<String>) -> ConfigError {
        ConfigError {
            file: self.file.to_string(),
            line: self.number,
            raw: self.raw.clone(),
            reason: reason.into(),
        }
    }

    /// Splits the single quoted argument of a multi-valued directive, so that `bind "a b"` equals `bind a b`.
    pub(in crate::config) fn split_only_value(&mut self) {
        let [directive, value] = &self.words[..] else {
            return;
        };
        if value.contains(' ') && known::takes_several(directive) {
            let values = value.split(' ').map(str::to_owned);
            self.words = std::iter::once(directive.clone()).chain(values).collect();
        }
    }

    /// The arguments after the directive.
    pub(in crate::config) fn args(&self) -> &[String] {
        self.words.get(1..).unwrap_or_default()
    }
}

/// Starts a line that is a comment to Redis Sentinel and a directive to us.
pub(in crate::config) const EXTENSION_PREFIX: &str = "#sentinel-node: ";

/// The text with each line's `EXTENSION_PREFIX` removed.
pub(in crate::config) fn uncommented(text: &str) -> String {
    text.split_inclusive('\n')
        .map(|line| line.strip_prefix(EXTENSION_PREFIX).unwrap_or(line))
        .collect()
}

/// Returns the directives of `text`, with includes expanded inline.
pub(in crate::config) fn read_lines(
    file: &str,
    text: &str,
    includes: &mut dyn Includes,
) -> Result<Vec<Line>, ConfigError> {
    let mut lines = Vec::new();
    collect(file, text, includes, (0, &mut 0), &mut lines)?;
    Ok(lines)
}

/// Adds the word count of `text` to `words`, and enforces `MAX_WORDS` before any word is allocated.
fn count_words(file: &str, text: &str, words: &mut usize) -> Result<(), ConfigError> {
    for (line, raw) in (1..)
        .zip(text.split('\n'))
        .filter(|(_, raw)| !raw.trim_start().starts_with('#'))
    {
        *words = words.saturating_add(raw.split_whitespace().count());
        if *words > MAX_WORDS {
            return Err(ConfigError {
                file: file.to_owned(),
                line,
                raw: raw.chars().take(100).collect(),
                reason: "the configuration exceeds the limit of 1,000,000 words; check the path, or shorten the file".to_owned(),
            });
        }
    }
    Ok(())
}

fn collect(
    file: &str,
    text: &str,
    includes: &mut dyn Includes,
    (depth, words): (usize, &mut usize),
    lines: &mut Vec<Line>,
) -> Result<(), ConfigError> {
    let (text, name) = (uncommented(text), Rc::from(file));
    count_words(file, &text, words)?;
    let tokenized = tokenize(text).map_err(|error| ConfigError {
        file: file.to_owned(),
        line: error.number,
        raw: error.raw.clone(),
        reason: error.to_string(),
    })?;
    for line in tokenized {
        let line = Line {
            file: Rc::clone(&name),
            number: line.number,
            raw: line.raw,
            words: line.words,
        };
        if let [directive, dir] = &line.words[..] {
            if directive == "dir" {
                includes.enter(dir);
            }
        }
        if line.words.first().is_none_or(|first| first != "include") {
            lines.push(line);
            continue;
        }
        let [pattern] = line.args() else {
            return Err(line.error(BAD_DIRECTIVE));
        };
        if depth >= MAX_INCLUDE_DEPTH {
            return Err(line.error("files include each other too deeply"));
        }
        for (name, text) in includes.read(pattern).map_err(|reason| line.error(reason))? {
            collect(&name, &text, includes, (depth.saturating_add(1), words), lines)?;
        }
    }
    Ok(())
}

/// C's `atoll`: leading blanks, a sign, digits; anything else is 0. Out of range saturates.
pub(in crate::config) fn lenient_number(text: &str) -> i64 {
    let text = text.trim_start();
    let (negative, digits) = match text.as_bytes().first() {
        Some(b'-') => (true, text.get(1..).unwrap_or_default()),
        Some(b'+') => (false, text.get(1..).unwrap_or_default()),
        _ => (false, text),
    };
    let mut value = 0i64;
    for digit in digits.bytes().take_while(u8::is_ascii_digit) {
        value = value
            .saturating_mul(10)
            .saturating_add(i64::from(digit.saturating_sub(b'0')));
    }
    if negative { value.saturating_neg() } else { value }
}

/// The one value of a directive.
pub(in crate::config) fn value(line: &Line) -> Result<&str, ConfigError> {
    match line.args() {
        [value] => Ok(value),
        _ => Err(line.error("wrong number of arguments")),
    }
}

/// A yes/no value.
pub(in crate::config) fn is_yes(line: &Line) -> Result<bool, ConfigError> {
    let value = value(line)?;
    if value.eq_ignore_ascii_case("yes") {
        Ok(true)
    } else if value.eq_ignore_ascii_case("no") {
        Ok(false)
    } else {
        Err(line.error("argument must be 'yes' or 'no'"))
    }
}

pub(in crate::config) fn integer(line: &Line, low: i64, high: i64) -> Result<i64, ConfigError> {
    let number = parse_integer(value(line)?.as_bytes())
        .ok_or_else(|| line.error("argument couldn't be parsed into an integer"))?;
    if (low..=high).contains(&number) {
        Ok(number)
    } else {
        Err(line.error(format!("argument must be between {low} and {high} inclusive")))
    }
}

pub(in crate::config) fn port(line: &Line) -> Result<u16, ConfigError> {
    Ok(u16::try_from(integer(line, 0, 65_535)?).unwrap_or(0))
}
