//! Decides which line supplies each password, before any line is applied.
//!
//! A rewrite by Redis Sentinel or by release 0.6.0 copies passwords to the end of the main file, where they override the
//! operator's. Such copies are dropped here.

use std::collections::BTreeMap;

use sentinel_core::clients::acl::Digest;

use crate::config::values::acl::sha256;
use crate::config::values::lines::{ConfigError, Includes, Line, SIGNATURE};
use crate::config::values::secret::Secret;
use crate::config::values::types::Config;

/// The rules, apart from passwords, that a rewrite gives an unrestricted user.
const UNRESTRICTED: [&str; 5] = ["on", "sanitize-payload", "~*", "&*", "+@all"];

/// The main file, whose text the lines from arguments follow.
pub(super) struct MainFile<'a> {
    name: &'a str,
    length: usize,
    /// The number of the line after which a rewrite has appended its own.
    signature: Option<usize>,
}

impl<'a> MainFile<'a> {
    pub(super) fn new(name: &'a str, text: &str) -> Self {
        Self {
            name,
            length: text.lines().count(),
            signature: (1..)
                .zip(text.lines())
                .find(|(_, line)| line.trim() == SIGNATURE)
                .map(|(number, _)| number),
        }
    }

    fn has(&self, line: &Line) -> bool {
        *line.file == *self.name && line.number <= self.length
    }

    fn has_appended(&self, line: &Line) -> bool {
        self.has(line) && self.signature.is_some_and(|signature| line.number > signature)
    }
}

/// Reads the password files, and drops generated lines that would override the operator's passwords.
pub(super) fn resolve(
    config: &mut Config,
    main: &MainFile<'_>,
    lines: &mut Vec<Line>,
    includes: &mut dyn Includes,
) -> Result<(), ConfigError> {
    // A rewrite fills the existing lines of a directive in its own order, so one appended line makes all of them suspect.
    let appended = lines.iter().filter(|line| main.has_appended(line));
    let generated: std::collections::BTreeSet<String> = appended.filter_map(generated_directive).collect();
    let is_generated = |line: &Line| {
        main.has(line) && generated_directive(line).is_some_and(|name| generated.contains(&name))
    };

    let mut values = BTreeMap::new();
    let mut kept = Vec::with_capacity(lines.len());
    for mut line in lines.drain(..) {
        let path = read_password_file(&mut line, includes)?;
        if path.is_none() && !is_generated(&line) {
            refuse_placeholder(&line)?;
        }
        if let Some(secret) = Secret::of(&line.words) {
            let value = line.words.last().cloned().unwrap_or_default();
            if path.is_none() && is_generated(&line) && config.supplied_elsewhere.contains(&secret) {
                if values.get(&secret) != Some(&value) {
                    warn(
                        config,
                        &line,
                        "an included file or a password file gives another value",
                    );
                }
                continue;
            }
            match path.is_some() || !main.has(&line) {
                true => config.supplied_elsewhere.insert(secret.clone()),
                false => config.supplied_elsewhere.remove(&secret),
            };
            match path {
                Some(path) => config.password_files.insert(secret.clone(), path),
                None => config.password_files.remove(&secret),
            };
            values.insert(secret, value);
        }
        kept.push(line);
    }
    let requirepass = values
        .get(&Secret::Requirepass)
        .filter(|password| !password.is_empty());
    let hash = requirepass.map(|password| sha256(password.as_bytes()));
    kept.retain(|line| !is_generated(line) || keeps_user(config, line, hash));
    *lines = kept;
    Ok(())
}

/// The name of a line's directive, if a rewrite may generate a password under it.
fn generated_directive(line: &Line) -> Option<String> {
    match &line.words[..] {
        [first, ..] if first == "user" => Some(first.clone()),
        [first, name, ..] if first == "sentinel" => Some(name.to_ascii_lowercase()),
        _ => None,
    }
}

fn warn(config: &mut Config, line: &Line, why: &str) {
    let (file, number) = (&line.file, line.number);
    config.warnings.push(format!(
        "{file}, line {number}: this generated line is ignored, because {why}"
    ));
}

/// False for a `user default` line that only repeats a past or present `requirepass`, whose hash is `requirepass`.
fn keeps_user(config: &mut Config, line: &Line, requirepass: Option<Digest>) -> bool {
    let [first, name, rules @ ..] = &line.words[..] else {
        return true;
    };
    let is_password = |rule: &&str| *rule == "nopass" || rule.starts_with('#');
    let (passwords, rights): (Vec<&str>, Vec<&str>) = rules.iter().map(String::as_str).partition(is_password);
    let is_unrestricted = rights.iter().all(|rule| UNRESTRICTED.contains(rule))
        && rights.contains(&"on")
        && rights.contains(&"+@all");
    if first != "user" || name != "default" || !is_unrestricted {
        return true;
    }
    let Some(hash) = requirepass else {
        return passwords != ["nopass"];
    };
    let hash = hash
        .iter()
        .fold("#".to_owned(), |text, byte| format!("{text}{byte:02x}"));
    if !passwords.contains(&hash.as_str()) {
        warn(
            config,
            line,
            "it would override requirepass. If its password is the right one, correct requirepass",
        );
        return false;
    }
    // ACL SETUSER has added the others.
    passwords.len() > 1
}

/// Turns a line such as `requirepass-file PATH` into `requirepass PASSWORD`, and returns the path.
fn read_password_file(
    line: &mut Line,
    includes: &mut dyn Includes,
) -> Result<Option<std::path::PathBuf>, ConfigError> {
    let at = usize::from(line.words.first().is_some_and(|first| first == "sentinel"));
    let mut words = line.words.clone();
    let Some(name) = words
        .get_mut(at)
        .filter(|name| name.to_ascii_lowercase().ends_with("-file"))
    else {
        return Ok(None);
    };
    name.truncate(name.len() - "-file".len());
    let is_password = Secret::of(&words).is_some_and(|secret| secret.is_password());
    let Some(value) = words.last_mut().filter(|_| is_password) else {
        return Ok(None);
    };
    let (path, password) = includes.password(value).map_err(|reason| line.error(reason))?;
    *value = password;
    line.words = words;
    Ok(Some(path))
}

/// A template's variable that nothing has replaced would be a password that anyone can guess.
fn refuse_placeholder(line: &Line) -> Result<(), ConfigError> {
    let values: Vec<&str> = match line.words.first().map(String::as_str) {
        Some("user") => line
            .args()
            .iter()
            .filter_map(|rule| rule.strip_prefix('>'))
            .collect(),
        Some("admin-token") => line.args().iter().map(String::as_str).collect(),
        _ if Secret::of(&line.words).is_some_and(|secret| secret.is_password()) => {
            Vec::from_iter(line.words.last().map(String::as_str))
        }
        _ => Vec::new(),
    };
    match values.into_iter().any(is_placeholder) {
        true => Err(line.error(
            "the value looks like a variable, and variables are not expanded. Write the password itself, or put it in a file \
             and use requirepass-file, auth-pass-file or sentinel-pass-file",
        )),
        false => Ok(()),
    }
}

fn is_placeholder(value: &str) -> bool {
    let is_within = |(open, close)| {
        value
            .strip_prefix(open)
            .is_some_and(|rest: &str| rest.ends_with(close))
    };
    let is_name = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_uppercase())
            && name.chars().all(|c| c.is_ascii_uppercase() || c == '_')
    };
    [("${", "}"), ("$(", ")"), ("{{", "}}"), ("<%", "%>")]
        .into_iter()
        .any(is_within)
        || value.strip_prefix('$').is_some_and(is_name)
}

#[cfg(test)]
#[path = "secrets_tests.rs"]
mod tests;
