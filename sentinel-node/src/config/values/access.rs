//! Who may do what through the admin port: `admin-access ROLE NAME HASH`, one line for each token.
//!
//! The file holds the SHA-256 of a token, not the token: whoever reads the file cannot use it. A plain digest is enough for what
//! `sentinel-node token` makes (256 random bits); for a password that somebody thought of it would not be.

use std::fmt;
use std::str::FromStr;

use sha2::{Digest as _, Sha256};

use super::secret::same;

/// What a token is good for. Each role may do what those before it may.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Looks.
    Reader,
    /// Also changes what happens to masters: failover, reset, resume.
    Operator,
    /// Also changes the group of sentinels.
    Admin,
}

impl Role {
    /// As in the file.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Reader => "reader",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        [Self::Reader, Self::Operator, Self::Admin]
            .into_iter()
            .find(|role| role.name().eq_ignore_ascii_case(text))
            .ok_or_else(|| format!("'{text}' is not a role: use reader, operator or admin"))
    }
}

/// A token that is accepted, without the token.
#[derive(Clone, PartialEq, Eq)]
pub struct AdminToken {
    /// Whose it is, for the log.
    pub name: String,
    /// What it is good for.
    pub role: Role,
    hash: [u8; 32],
}

impl AdminToken {
    /// Of a token in plain text, as `admin-token` has it.
    #[must_use]
    pub fn of(name: &str, role: Role, token: &str) -> Self {
        Self {
            name: name.to_owned(),
            role,
            hash: Sha256::digest(token.as_bytes()).into(),
        }
    }

    /// The words after `admin-access`.
    ///
    /// # Errors
    /// What is wrong, and what to do.
    pub fn parse(words: &[String]) -> Result<Self, String> {
        let [role, name, hash] = words else {
            return Err(format!("a role, a name and a hash are needed: {MAKE_ONE}"));
        };
        Ok(Self {
            role: role.parse()?,
            name: name.clone(),
            hash: from_hex(hash)
                .ok_or_else(|| format!("the hash is not a SHA-256 in hexadecimal digits: {MAKE_ONE}"))?,
        })
    }

    /// The line for the file.
    #[must_use]
    pub fn line(&self) -> String {
        let hash: String = self.hash.iter().map(|byte| format!("{byte:02x}")).collect();
        format!(
            "admin-access {} {} {hash}",
            self.role,
            sentinel_proto::conf::quoted(&self.name)
        )
    }

    /// Whether it is this one.
    #[must_use]
    pub fn is(&self, token: &str) -> bool {
        let given: [u8; 32] = Sha256::digest(token.as_bytes()).into();
        same(&self.hash, &given)
    }
}

const MAKE_ONE: &str = "'sentinel-node token reader NAME' creates a token and prints its line";

fn from_hex(text: &str) -> Option<[u8; 32]> {
    let mut bytes = [0; 32];
    if text.len() != 64 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    for (at, byte) in bytes.iter_mut().enumerate() {
        let start = at.saturating_mul(2);
        *byte = u8::from_str_radix(text.get(start..start.saturating_add(2))?, 16).ok()?;
    }
    Some(bytes)
}

impl fmt::Debug for AdminToken {
    /// Not even the hash reaches a log.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name, self.role)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<AdminToken, String> {
        let words: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
        AdminToken::parse(&words)
    }

    #[test]
    fn a_line_is_read_as_it_was_written() {
        let token = AdminToken::of("grafana", Role::Reader, "abc");
        let line = token.line();
        // The digest of "abc" that FIPS 180 gives.
        assert!(
            line.ends_with("ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"),
            "{line}"
        );
        let words = line.strip_prefix("admin-access ").unwrap().replace('"', "");
        let read = parse(&words).unwrap();
        assert_eq!(read, token);
        assert!(read.is("abc") && !read.is("abd") && !read.is(""));
        assert!(!format!("{read:?}").contains("ba78"));
    }

    #[test]
    fn a_wrong_line_says_what_to_do() {
        let hash = "a".repeat(64);
        for (text, reason) in [
            ("reader grafana", "sentinel-node token"),
            ("reader grafana 123", "SHA-256"),
            (&format!("reader grafana {}", "é".repeat(32)), "SHA-256"),
            (&format!("reader grafana +{}", "a".repeat(63)), "SHA-256"),
            (&format!("root grafana {hash}"), "use reader, operator or admin"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn roles_are_ordered() {
        assert!(Role::Reader < Role::Operator && Role::Operator < Role::Admin);
    }
}
