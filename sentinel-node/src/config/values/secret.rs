//! Recognises the lines that hold a secret, so that they are kept from other users, errors and generated files.

use sentinel_core::commit::options::MASK;

/// Parts of the names of directives that take a secret. They also match most misspellings.
const NAME_PARTS: [&str; 6] = ["pass", "auth", "token", "access", "rename", "secret"];

/// A part of a login, which an included file, a password file or an argument may supply.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Secret {
    /// `requirepass`.
    Requirepass,
    /// `sentinel sentinel-user`.
    SentinelUser,
    /// `sentinel sentinel-pass`.
    SentinelPass,
    /// `sentinel auth-user` of this master.
    AuthUser(String),
    /// `sentinel auth-pass` of this master.
    AuthPass(String),
}

impl Secret {
    /// What a tokenised line sets.
    pub(in crate::config) fn of(words: &[String]) -> Option<Self> {
        match words {
            [first, _] if first == "requirepass" => Some(Self::Requirepass),
            [first, name, rest @ .., _] if first == "sentinel" => match (&*name.to_ascii_lowercase(), rest) {
                ("sentinel-user", []) => Some(Self::SentinelUser),
                ("sentinel-pass", []) => Some(Self::SentinelPass),
                ("auth-user", [master]) => Some(Self::AuthUser(master.clone())),
                ("auth-pass", [master]) => Some(Self::AuthPass(master.clone())),
                _ => None,
            },
            _ => None,
        }
    }

    pub(in crate::config) fn is_password(&self) -> bool {
        !matches!(self, Self::SentinelUser | Self::AuthUser(_))
    }
}

/// Whether a tokenised line holds a password, a token, the hash of either, or the name of a renamed command.
pub(in crate::config) fn is_secret(words: &[String]) -> bool {
    let Some((first, rest)) = words.split_first() else {
        return false;
    };
    let is_secret = match first.as_str() {
        "user" => return rest.iter().any(|rule| rule.starts_with(['>', '<', '#', '!'])),
        "masterauth" | "primaryauth" | "admin-token" | "admin-access" | "rename-command" => true,
        "tls-key-file-pass" | "tls-client-key-file-pass" => true,
        "sentinel"
            if rest
                .first()
                .is_some_and(|name| name.eq_ignore_ascii_case("rename-command")) =>
        {
            true
        }
        _ => Secret::of(words).is_some_and(|secret| secret.is_password()),
    };
    is_secret && rest.last().is_some_and(|value| !value.is_empty())
}

/// The lines of a configuration that hold a secret.
pub(crate) fn secret_lines(text: &str) -> Vec<Vec<String>> {
    let text = super::lines::uncommented(text);
    let lines = text
        .lines()
        .filter_map(|line| sentinel_proto::conf::tokenize(line).ok());
    lines
        .flatten()
        .map(|line| line.words)
        .filter(|words| is_secret(words))
        .collect()
}

/// A line for an error message, cut off where a secret may begin. The line may be malformed in any way.
pub(in crate::config) fn redacted(raw: &str) -> String {
    let mut shown: Vec<&str> = Vec::new();
    // A file with CR line ends is read as one line.
    for part in raw.split('\r') {
        let mut words = part.split_whitespace();
        for (at, word) in words.by_ref().enumerate() {
            // A typographic character or `=` may join a directive to its value.
            let end = word.find(|c: char| !c.is_ascii_alphabetic() && !"-_".contains(c));
            let (name, joined) = word.split_at(end.unwrap_or(word.len()));
            let lower = name.to_ascii_lowercase();
            let is_directive = at == 0 || at == 1 && shown.last().is_some_and(|first| is_prefix(first));
            let takes_secret = lower == "user" || NAME_PARTS.iter().any(|part| lower.contains(part));
            if is_directive && takes_secret && !lower.starts_with("tls-auth") && !lower.ends_with("-file") {
                shown.push(name);
                let has_value = !joined.is_empty() || words.next().is_some();
                shown.extend(has_value.then_some(MASK));
                return shown.join(" ");
            }
            shown.push(word);
        }
    }
    raw.to_owned()
}

/// Whether the first word of a line resembles `sentinel`.
fn is_prefix(word: &str) -> bool {
    word.to_ascii_lowercase().contains("sen")
}

/// The running time depends only on the lengths.
pub(in crate::config) fn constant_time_eq(expected: &[u8], given: &[u8]) -> bool {
    subtle::ConstantTimeEq::ct_eq(expected, given).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_compared_whole() {
        assert!(constant_time_eq(b"p", b"p") && constant_time_eq(b"", b""));
        for wrong in [&b""[..], b"q", b"pp", b"p\0"] {
            assert!(!constant_time_eq(b"p", wrong));
        }
    }

    #[test]
    fn a_quoted_line_ends_before_its_secret() {
        for (raw, shown) in [
            ("sentinel auth-pass m hush", "sentinel auth-pass ******"),
            ("sentinal AUTH_PASS hush m", "sentinal AUTH_PASS ******"),
            ("requirepass \"hush", "requirepass ******"),
            ("requirepass=hush", "requirepass ******"),
            ("requirepass\u{a0}hush", "requirepass ******"),
            ("port 1\rmasterauth hush\rport 2", "port 1 masterauth ******"),
            ("user a on >hush +x", "user ******"),
            ("rename-command CONFIG hush x", "rename-command ******"),
            ("requirepass", "requirepass"),
            ("dir  /srv/passports x", "dir  /srv/passports x"),
            ("requirepass-file /run/x", "requirepass-file /run/x"),
        ] {
            assert_eq!(redacted(raw), shown);
        }
    }

    #[test]
    fn only_lines_with_a_value_are_secret() {
        let open =
            "requirepass \"\"\nuser a on nopass\nsentinel auth-user m a\nrequirepass-file f\n# requirepass x";
        assert!(secret_lines(open).is_empty());
        let secret = "RequirePass x\nuser a #00\nsentinel Auth-Pass m x\n#sentinel-node: admin-token x";
        assert_eq!(secret_lines(secret).len(), 4);
    }
}
