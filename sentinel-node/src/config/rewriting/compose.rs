//! Produces the rewritten configuration file, taking includes and the command line into account, and checks that it parses.
//! Also detects changes that other programs made to the file.

use sentinel_core::commit::State;

use super::rewrite::{key_of, rewrite, words_of};
use super::wanted::{self, LocalSettings, content};
use crate::config::reading::load::FileIncludes;
use crate::config::reading::parse::parse_file;
use crate::config::seeding::seed;
use crate::config::values::lines::{Line, read_lines};
use crate::config::values::secret::Secret;
use crate::config::values::types::Config;

/// The result of a rewrite, not yet written to disk.
#[derive(Clone, PartialEq, Eq)]
pub struct Rewritten {
    /// The new contents of the file.
    pub text: String,
    /// The output of [`crate::config::seed::to_lines`] for the masters in `text`.
    pub seed_lines: String,
}

impl std::fmt::Debug for Rewritten {
    /// Omits the text, which may contain passwords.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rewritten").finish_non_exhaustive()
    }
}

/// Rewrites `present`, the current text of `config.path`. Reads included files.
///
/// # Errors
/// The result would not load at the next start, so the file must be left unchanged.
pub fn rewritten(
    config: &Config,
    present: &str,
    own: &LocalSettings<'_>,
    state: &State,
) -> Result<Rewritten, String> {
    let present = &crate::config::values::lines::uncommented(present);
    let name = config.path.display().to_string();
    // An included file that was edited since the start must still load beside the new text. Its edits apply at the next start,
    // so they are not among the lines that are recorded as applied.
    let (as_loaded, as_now) = (
        || FileIncludes::of(config, false),
        || FileIncludes::of(config, true),
    );
    // Ignore errors here: `rewrite` comments out unparsable lines, and a missing include contributes none.
    let all =
        [as_loaded(), as_now()].map(|mut files| read_lines(&name, present, &mut files).unwrap_or_default());
    let included = all
        .into_iter()
        .flatten()
        .filter(|line| *line.file != *name)
        .map(words);
    let elsewhere: Vec<Vec<String>> = included
        .chain(config.extra.lines().filter_map(words_of))
        .collect();
    let mut content = content(present, &elsewhere, own, state);
    content
        .wanted
        .retain(|wanted| !is_supplied_elsewhere(config, &wanted.line));
    let text = rewrite(present, &content);
    let load = |mut files| {
        parse_file(&name, (&text, &config.extra), &mut files).map_err(|error| {
            format!(
                "the new text would not load: line {}: {}",
                error.line, error.reason
            )
        })
    };
    let mut again = load(as_now())?;
    if !config.included.texts.is_empty() {
        again = load(as_loaded()).unwrap_or(again);
    }
    Ok(Rewritten {
        seed_lines: seed::to_lines(&again.masters),
        text,
    })
}

/// A `requirepass` line is never generated, so one that the main file has stays in it.
fn is_supplied_elsewhere(config: &Config, line: &str) -> bool {
    let secret = words_of(line).and_then(|words| Secret::of(&words));
    secret.is_some_and(|secret| secret != Secret::Requirepass && config.supplied_elsewhere.contains(&secret))
}

fn words(line: Line) -> Vec<String> {
    line.words
}

/// Whether configuration management has merely restored the operator's version of the file. That is so if `present`, the text
/// on disk, has the masters of `operator_lines`, and every other line that this node maintains was already in `known`, the
/// text last read or written, or in the file at startup.
#[must_use]
pub fn is_regenerated(config: &Config, known: &str, present: &str, operator_lines: &str) -> bool {
    let name = config.path.display().to_string();
    parse_file(
        &name,
        (present, &config.extra),
        &mut FileIncludes::of(config, false),
    )
    .is_ok_and(|new| {
        let is_about_a_master = |words: &Vec<String>| {
            new.masters
                .iter()
                .any(|master| words.get(2).is_some_and(|name| name == master.name.as_str()))
        };
        let known = wanted::owned_lines(known);
        let is_old = |words: &Vec<String>| {
            known.contains(words) || wanted::owned_lines(&config.main_text).contains(words)
        };
        seed::to_lines(&new.masters) == operator_lines
            && wanted::owned_lines(present)
                .iter()
                .all(|words| is_about_a_master(words) || is_old(words))
    })
}

/// Whether a sentinel wrote this text. Templates may list replicas and sentinels, but have no reason to give a master's epoch.
#[must_use]
pub fn is_rewritten(text: &str) -> bool {
    let mut keys = text.lines().filter_map(|line| key_of(&words_of(line)?));
    keys.any(|key| key == "sentinel config-epoch")
}

/// Whether the two texts differ in a line that this node maintains, which indicates an external edit.
#[must_use]
pub fn was_edited(known: &str, present: &str) -> bool {
    wanted::owned_lines(known) != wanted::owned_lines(present)
}
