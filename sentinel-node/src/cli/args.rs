//! Parses the command line: the daemon's arguments by Redis's conventions (`server.c: main`), and subcommands with clap.

use clap::FromArgMatches as _;
use sentinel_proto::resp::split_words;

use super::commands::{Cli, SENTINELCTL, definition, sentinelctl_definition};

/// The action that the command line requests.
pub enum Invocation {
    /// Run a sentinel.
    Daemon {
        /// The configuration file; mandatory, but its absence is the daemon's error to report.
        file: Option<String>,
        /// The `--name value` options, as configuration lines to append to the file.
        extra: String,
        /// `-`: more lines come from stdin, before the options.
        stdin: bool,
    },
    /// Print the version.
    Version,
    /// Run a subcommand.
    Command(Box<Cli>),
    /// Help or a usage error: the text, and whether it is an error.
    Message(String, bool),
}

/// The output of `--version`. Through a link such as `redis-sentinel`, it has Redis's format, which scripts parse.
#[must_use]
pub fn version(program: Option<&str>) -> String {
    let (ours, theirs, bits) = (
        env!("CARGO_PKG_VERSION"),
        crate::config::REDIS_VERSION,
        usize::BITS,
    );
    let name = program
        .and_then(|path| path.rsplit('/').next())
        .unwrap_or_default();
    if name.starts_with("redis-") {
        format!(
            "Redis server v={theirs} sha=00000000:0 malloc=libc bits={bits} build=sentinel-on-raft-{ours}"
        )
    } else {
        format!(
            "Sentinel on Raft v={ours} (Redis Sentinel {theirs} compatible) bits={bits} commit={} layout={} log={} peer={}",
            env!("SENTINEL_COMMIT"),
            raft_store::codec::CODEC_VERSION,
            sentinel_proto::peer::LOG_VERSION,
            sentinel_proto::peer::PEER_VERSION
        )
    }
}

/// Whether `word` can begin a subcommand: its name, a global option or a request for help.
fn begins_command(word: &str) -> bool {
    let all = definition();
    let option = word.strip_prefix("--").and_then(|rest| rest.split('=').next());
    ["help", "-h", "--help"].contains(&word)
        || all.find_subcommand(word).is_some()
        || all.get_arguments().any(|known| known.get_long() == option)
}

/// Reads the arguments after the program's name. Under the name `sentinelctl` the program never starts a sentinel.
#[must_use]
pub fn parse(program: &str, args: &[String]) -> Invocation {
    let first = args.first().map_or("", String::as_str);
    if matches!(first, "-v" | "--version") {
        return Invocation::Version;
    }
    let is_sentinelctl = program.rsplit('/').next() == Some(SENTINELCTL);
    if is_sentinelctl || begins_command(first) {
        let is_json = args.iter().any(|arg| arg == "--json");
        super::output::ERRORS_AS_JSON.store(is_json, std::sync::atomic::Ordering::Relaxed);
        let command = if is_sentinelctl {
            sentinelctl_definition()
        } else {
            definition()
        };
        let matches =
            command.try_get_matches_from(std::iter::once(program).chain(args.iter().map(String::as_str)));
        return match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
            Ok(cli) => Invocation::Command(Box::new(cli)),
            Err(error) => Invocation::Message(error.render().to_string(), error.use_stderr()),
        };
    }
    let mut words = args;
    let mut file = None;
    let mut stdin = false;
    if let [first, rest @ ..] = words {
        if first == "-" {
            stdin = true;
            words = rest;
        } else if !first.starts_with('-') {
            file = Some(first.clone());
            words = rest;
        }
    }
    if let [rest @ .., last] = words {
        if last == "-" {
            stdin = true;
            words = rest;
        }
    }
    Invocation::Daemon {
        file,
        extra: lines(words),
        stdin,
    }
}

/// Converts `--name value value` to `name "value" "value"` lines, as `server.c: main` does. The word after a name is its
/// value even if it starts with two dashes, except after `--save` and `--sentinel`, which need no value.
/// A single argument `"--name value"` is a complete line.
fn lines(words: &[String]) -> String {
    let mut text = String::new();
    let mut value_is_due = false;
    for (at, word) in words.iter().enumerate() {
        let Some(name) = word.strip_prefix("--").filter(|_| !value_is_due) else {
            text.push_str(&sentinel_proto::conf::quoted(word));
            text.push(' ');
            value_is_due = false;
            continue;
        };
        if !text.is_empty() {
            text.push('\n');
        }
        text.push_str(name);
        text.push(' ');
        let is = |option: &str| name.eq_ignore_ascii_case(option);
        let alone = words
            .get(at.saturating_add(1))
            .is_none_or(|next| next.starts_with("--"));
        if is("save") && alone {
            text.push_str("\"\"");
        }
        let is_whole = split_words(name.as_bytes()).is_some_and(|words| words.len() > 1);
        value_is_due = !is_whole && !(alone && (is("save") || is("sentinel")));
    }
    text
}

#[cfg(test)]
#[path = "args_tests.rs"]
mod tests;
