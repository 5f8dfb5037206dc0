//! Parses the text of a configuration file into a [`Config`].

use std::collections::BTreeSet;

use super::mistakes;
use super::newer::may_be_newer;
use super::plain;
use super::secrets::{self, MainFile};
use super::sentinel;
use crate::config::values::acl;
use crate::config::values::kind::BAD_DIRECTIVE;
use crate::config::values::known;
use crate::config::values::lines::{ConfigError, Includes, Line, read_lines};
use crate::config::values::tls;
use crate::config::values::types::Config;

/// Further warnings about single lines are left out.
pub(super) const MAX_WARNINGS: usize = 100;

/// Parses a configuration. `file` is only used in errors.
///
/// # Errors
/// Returns the first line that Redis Sentinel would refuse, with the same message. As in Redis Sentinel, server directives
/// are checked before any `sentinel` line.
pub fn parse(file: &str, text: &str, includes: &mut dyn Includes) -> Result<Config, ConfigError> {
    let lines = read_lines(file, text, includes)?;
    apply(Config::new(), lines, includes)
}

/// As [`parse`], for a sentinel's own file and the lines from its `arguments`. Only these may name password files.
pub(in crate::config) fn parse_file(
    file: &str,
    (text, arguments): (&str, &str),
    includes: &mut dyn Includes,
) -> Result<Config, ConfigError> {
    let mut config = Config::new();
    if !text.trim_end().contains('\n') && text.trim_end().contains('\r') {
        config.warnings.push(format!(
            "{file}, line 1: the file has CR line ends and is read as one line; save it with LF or CRLF"
        ));
    }
    let mut lines = read_lines(file, &joined(text, arguments), includes)?;
    secrets::resolve(&mut config, &MainFile::new(file, text), &mut lines, includes)?;
    apply(config, lines, includes)
}

/// The file's text, followed by the lines from arguments.
pub(super) fn joined(text: &str, arguments: &str) -> String {
    let is_separated = text.ends_with('\n') || arguments.starts_with('\n');
    format!("{text}{}{arguments}", if is_separated { "" } else { "\n" })
}

fn apply(mut config: Config, lines: Vec<Line>, includes: &dyn Includes) -> Result<Config, ConfigError> {
    let mut queued = Vec::new();
    let mut users = Vec::new();
    let mut warned = BTreeSet::new();
    for mut line in lines {
        line.split_only_value();
        let directive = line.words.first().map_or("", String::as_str);
        let located = |warning: String| format!("{}, line {}: {warning}", line.file, line.number);
        config
            .warnings
            .extend(mistakes::lookalike(&line.raw).map(located));
        config.warnings.truncate(MAX_WARNINGS);
        config.misread_numbers.truncate(MAX_WARNINGS);
        if directive == "sentinel" {
            config
                .misread_numbers
                .extend(mistakes::misread_number(&line).map(located));
            // A bare `sentinel` only selects sentinel mode.
            if !line.args().is_empty() {
                queued.push(line);
            }
            continue;
        }
        let kind = known::kind(directive);
        if let Some(kind) = kind {
            kind.check(line.args()).map_err(|reason| line.error(reason))?;
        }
        if directive == "user" {
            users.push(line);
        } else if !plain::apply(&mut config, &line)? {
            // The limit bounds the search for misspellings.
            let is_accepted =
                || warned.contains(directive) || warned.len() < MAX_WARNINGS && may_be_newer(&line.words);
            if kind.is_none() && !is_accepted() {
                return Err(line.error(BAD_DIRECTIVE));
            }
            let value = kind.is_none() || known::value_deserves_warning(directive, line.args());
            // Warn once per directive, however often it appears.
            if (value || known::deserves_warning(directive)) && warned.insert(directive.to_owned()) {
                config.warnings.push(format!(
                    "{}, line {}: '{directive}' has no effect in this version",
                    line.file, line.number
                ));
            }
        }
    }
    config.warnings.extend(config.misread_numbers.clone());
    tls::finish(&mut config)?;
    acl::declare(&mut config, &users)?;
    sentinel::apply_all(&mut config, &queued, includes)?;
    Ok(config)
}
