//! Decides whether an unknown directive may belong to a newer Redis or Valkey, whose Sentinel accepts every server directive.
//!
//! Such a line is ignored with a warning. One that may be a mistake, or may be meant to protect something, is refused.

use sentinel_core::commit::options::OPTIONS;

use super::sentinel::{GLOBALS, PER_MASTER};
use crate::config::values::known;

/// A name this close to a known one is a misspelling of it.
const MAX_EDITS: usize = 2;
const MAX_NAME_BYTES: usize = 64;
const SENSITIVE: [&str; 13] = [
    "acl", "admin", "auth", "bind", "cert", "pass", "port", "protect", "sentinel", "socket", "ssl", "tls",
    "user",
];

pub(in crate::config) fn may_be_newer(words: &[String]) -> bool {
    let [name, _, ..] = words else {
        return false;
    };
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_sensitive = |part: &str| SENSITIVE.iter().any(|word| part.starts_with(word));
    // These lack the word `sentinel` before them.
    let statements = OPTIONS
        .iter()
        .map(|option| option.name)
        .chain(GLOBALS)
        .chain(PER_MASTER);
    name.len() <= MAX_NAME_BYTES
        && name.bytes().all(is_plain)
        && name.trim_matches('-') == name
        && name.contains('-')
        && !name.split('-').any(is_sensitive)
        && !known::names().chain(statements).any(|known| {
            known.len().abs_diff(name.len()) <= MAX_EDITS && strsim::osa_distance(known, name) <= MAX_EDITS
        })
}

#[cfg(test)]
mod tests {
    use crate::config::{NoIncludes, parse};

    #[test]
    fn only_a_line_that_looks_like_a_newer_directive_is_ignored() {
        let config = parse("f", "vector-cache-size 5\nvector-cache-size 6", &mut NoIncludes).unwrap();
        assert_eq!(
            config.warnings,
            ["f, line 1: 'vector-cache-size' has no effect in this version"]
        );
        for line in [
            "vector-cache-size",
            "tcp-keepalvie 5",
            "down-after-milliseconds mymaster 5000",
            "known-replica mymaster 10.0.0.1 6379",
            "require-password secret",
            "tls-require-revocation yes",
            "monitor mymaster 10.0.0.1 6379 2",
        ] {
            assert!(parse("f", line, &mut NoIncludes).is_err(), "{line}");
        }
    }
}
